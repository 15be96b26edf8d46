//! The source offset: a position, the file it belongs to, and the rotated files that are done.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::lines::Skip;
use crate::{
    JsonObject,
    file::{identity::Identity, rotated::Entry},
};

/// The source offset. Only `position` is required, as in Connect. It is flat, because Connect allows only primitive values
/// in an offset. Persisted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Cursor {
    /// In bytes.
    pub(super) position: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    inode: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    created_us: Option<u64>,
    /// The fingerprint of the content before `position`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) fingerprint: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) skip: Option<Skip>,
    /// The inode of a file that was truncated, and is to be read from its start after its copies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) truncated_inode: Option<u64>,
    /// Rotated files that are older than this have been read, or were there before the first start.
    #[serde(skip_serializing_if = "Option::is_none")]
    seen_us: Option<u64>,
    /// The same for files of exactly that time, separated by commas: the clock of a file system is coarse.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    seen_inodes: String,
}

/// Why an offset is not a [`Cursor`].
#[derive(Debug, thiserror::Error)]
pub(super) enum CursorError {
    #[error("the offset needs \"position\", a whole number of bytes that is not negative")]
    NoPosition,
    #[error(transparent)]
    Malformed(#[from] serde_json::Error),
}

impl Cursor {
    pub(super) fn parse(offset: &JsonObject) -> Result<Self, CursorError> {
        if offset.get("position").and_then(Value::as_i64).is_none_or(i64::is_negative) {
            return Err(CursorError::NoPosition);
        }
        let mut cursor: Self = serde_json::from_value(offset.clone().into())?;
        // An operator changed the position and kept the rest, which describes the old position.
        if cursor.fingerprint.as_ref().is_some_and(|it| !it.starts_with(&format!("{}:", cursor.position))) {
            cursor.fingerprint = None;
            cursor.skip = None;
        }
        Ok(cursor)
    }

    pub(super) fn to_json(&self) -> JsonObject {
        match serde_json::to_value(self) {
            Ok(Value::Object(object)) => object,
            _ => unreachable!("a struct of numbers and strings is a JSON object"),
        }
    }

    pub(super) fn identity(&self) -> Option<Identity> {
        Some(Identity { inode: self.inode?, created_us: self.created_us })
    }

    /// Moves to another file and keeps the position.
    pub(super) fn attach(&mut self, file: &Entry) {
        self.inode = Some(file.identity.inode);
        self.created_us = file.identity.created_us;
        self.mark_seen(file);
    }

    /// Moves to the start of a file that is not chosen yet.
    pub(super) fn detach(&mut self) {
        self.inode = None;
        self.created_us = None;
        self.fingerprint = None;
        self.skip = None;
        self.position = 0;
    }

    /// Returns whether the rotated files of the time before the first start have been noted.
    pub(super) const fn is_started(&self) -> bool {
        self.seen_us.is_some()
    }

    pub(super) fn start(&mut self, rotated: &[Entry]) {
        self.seen_us = Some(0);
        rotated.iter().for_each(|file| self.mark_seen(file));
    }

    pub(super) fn is_seen(&self, file: &Entry) -> bool {
        let time = Some(file.time_us());
        let is_listed = || self.seen_inodes.split(',').any(|inode| inode.parse() == Ok(file.identity.inode));
        time < self.seen_us || (time == self.seen_us && is_listed())
    }

    pub(super) fn mark_seen(&mut self, file: &Entry) {
        if Some(file.time_us()) > self.seen_us {
            self.seen_us = Some(file.time_us());
            self.seen_inodes = file.identity.inode.to_string();
        } else if !self.is_seen(file) {
            self.seen_inodes = format!("{},{}", self.seen_inodes, file.identity.inode);
        }
    }
}
