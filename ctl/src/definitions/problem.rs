//! An error in a definition file, or a warning about it. It may name a key but never quotes a value, which may be secret.

use std::{fmt, path::Path};

use twinfeed_properties::encoding::DecodeError;

use crate::error::Error;

pub(super) const SAVE_AS_UTF8: &str = "save the file as UTF-8";
/// The hint for a file that holds something else.
pub(super) const FORMATS: &str = "expected Kafka Connect JSON, YAML or .properties";

/// What is wrong, where, and what to do.
#[derive(Debug)]
pub(super) struct Problem {
    line: Option<usize>,
    what: String,
    pub(super) hint: &'static str,
}

impl Problem {
    pub(super) fn new(what: impl Into<String>, hint: &'static str) -> Self {
        Self { line: None, what: what.into(), hint }
    }

    pub(super) fn at(line: usize, what: impl Into<String>, hint: &'static str) -> Self {
        Self { line: Some(line), ..Self::new(what, hint) }
    }

    pub(super) fn in_file(self, path: &Path) -> Error {
        Error::usage(format!("{}: {self}", path.display()), self.hint)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "line {line}: {}", self.what),
            None => f.write_str(&self.what),
        }
    }
}

impl From<DecodeError> for Problem {
    fn from(error: DecodeError) -> Self {
        let hint = if matches!(error, DecodeError::NotText { .. }) { FORMATS } else { SAVE_AS_UTF8 };
        Self::at(error.line(), error.to_string(), hint)
    }
}
