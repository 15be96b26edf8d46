//! Collects what the checks of files, secrets and Kafka clients find. A file or variable that does not exist is kept
//! apart from an invalid one, because a configuration may be checked on another machine than the node's.

use std::{
    fs::{self, File},
    io::ErrorKind,
    path::Path,
};

use twinfeed_telemetry::cause;

use super::source::{Problem, ValueOrigin, Values};

/// The results of the checks so far.
pub(super) struct Findings<'a> {
    values: &'a Values,
    /// Settings that cannot work, whichever machine has these files.
    pub(super) invalid: Vec<Problem>,
    /// Files and variables that this machine does not have.
    pub(super) missing: Vec<Problem>,
    pub(super) warnings: Vec<String>,
}

impl<'a> Findings<'a> {
    pub(super) fn new(values: &'a Values) -> Self {
        Self { values, invalid: Vec::new(), missing: Vec::new(), warnings: Vec::new() }
    }

    /// Records an invalid setting. `setting` is a key or, if there is no such key, an environment variable.
    pub(super) fn add_invalid(&mut self, setting: &str, what: impl Into<String>) {
        self.invalid.push(self.problem(setting, what.into()));
    }

    /// Records that this machine lacks something that `setting` refers to.
    pub(super) fn add_missing(&mut self, setting: &str, what: impl Into<String>) {
        self.missing.push(self.problem(setting, what.into()));
    }

    /// Returns whether `path` can be opened, and otherwise records why not.
    pub(super) fn is_readable(&mut self, setting: &str, path: &Path) -> bool {
        self.is_readable_as(setting, path, &format!("`{}`", path.display()))
    }

    /// Does the same for a path that may come from a secret, and calls it `subject` in messages.
    pub(super) fn is_readable_as(&mut self, setting: &str, path: &Path, subject: &str) -> bool {
        // Opening a FIFO would block.
        let is_plain = |kind: fs::Metadata| kind.is_file() || kind.is_dir();
        let opened = fs::metadata(path).and_then(|kind| is_plain(kind).then(|| File::open(path)).transpose());
        match opened {
            Ok(Some(_)) => return true,
            Ok(None) => self.add_invalid(setting, format!("{subject} is not a regular file")),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.add_missing(setting, format!("{subject} does not exist on this machine"));
            }
            Err(error) => self.add_invalid(setting, format!("{subject} cannot be read: {}", cause::describe(&error))),
        }
        false
    }

    /// Returns whether the file or the environment sets a key.
    pub(super) fn is_set(&self, key: &str) -> bool {
        self.values.get(key).is_some_and(|(_, origin)| *origin != ValueOrigin::Default)
    }

    fn problem(&self, setting: &str, what: String) -> Problem {
        match self.values.get(setting) {
            Some((_, origin)) => Problem { origin: origin.clone(), key: setting.to_owned(), what },
            None => Problem::of_variable(setting, what),
        }
    }
}
