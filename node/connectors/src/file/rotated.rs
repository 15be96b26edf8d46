//! Which files in a directory are rotated versions of a file, and in which order they were written.

use std::{
    ffi::{OsStr, OsString},
    fs::Metadata,
    os::unix::fs::MetadataExt,
    path::Path,
};

use super::identity::{Identity, microseconds};

/// A number with this many digits is a date, such as 2026-01, and not the index of a rotation.
const DATE_DIGITS_MIN: usize = 6;

/// A regular file in a directory.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) name: OsString,
    pub(super) identity: Identity,
    pub(super) length: u64,
    pub(super) modified_us: u64,
    /// When it was last written, renamed or deleted.
    pub(super) changed_us: u64,
}

impl Entry {
    pub(super) fn new(name: OsString, metadata: &Metadata) -> Self {
        let changed_us = metadata.ctime().saturating_mul(1_000_000).saturating_add(metadata.ctime_nsec() / 1000);
        Self {
            name,
            identity: Identity::of(metadata),
            length: metadata.len(),
            modified_us: metadata.modified().map_or(0, microseconds),
            changed_us: changed_us.try_into().unwrap_or(0),
        }
    }

    /// Returns the time by which rotated files are ordered.
    pub(super) fn time_us(&self) -> u64 {
        self.identity.created_us.unwrap_or(self.modified_us)
    }
}

/// Returns None unless `name` is a rotated name of `file`. Among files of equal age, a lower rank means an earlier file:
/// indexes count down towards the present, and dates count up.
///
/// For `a.log` these are `a.log.1`, `a.log-20260131`, `a.log.old`, `a.1.log` and `a-2026-01-31.log`. `a-2.log` is not
/// one, because it is more likely the log of a second process.
pub(super) fn rank(file: &Path, name: &OsStr) -> Option<i64> {
    let name = name.as_encoded_bytes();
    let suffix = name.strip_prefix(file.file_name()?.as_encoded_bytes());
    let infix = || {
        let rest = name.strip_prefix(file.file_stem()?.as_encoded_bytes())?;
        rest.strip_suffix(file.extension()?.as_encoded_bytes())?.strip_suffix(b".")
    };
    let [separator @ (b'.' | b'-' | b'_'), label @ ..] = suffix.or_else(infix)? else { return None };
    if label == b"old" {
        return Some(-1);
    }
    if !label.first()?.is_ascii_digit() || !label.iter().all(|byte| b"0123456789.-_:TZ".contains(byte)) {
        return None;
    }
    if label.iter().filter(|byte| byte.is_ascii_digit()).count() >= DATE_DIGITS_MIN {
        return Some(0);
    }
    let index: i64 = std::str::from_utf8(label).ok()?.parse().ok()?;
    (suffix.is_some() || *separator == b'.').then_some(-index)
}
