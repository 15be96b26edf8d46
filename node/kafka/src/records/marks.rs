//! The headers that mark a record by its message, before any transform: its cursor, and whether it is a snapshot.

use std::sync::Arc;

use bytes::Bytes;

use crate::model::{
    message_match::MessageMatch,
    spec::{CursorSpec, FeedRules},
};

/// Persisted in records: never rename.
pub(crate) const CURSOR_HEADER: &str = "tf.cursor";
const SNAPSHOT_HEADER: &str = "tf.snapshot";

#[derive(Debug)]
pub struct RecordMarks {
    cursor: Option<(Arc<str>, CursorSpec)>,
    snapshot: Option<(Arc<str>, MessageMatch)>,
}

impl RecordMarks {
    /// Returns `None` if no record of the feed is marked.
    pub fn of(rules: &FeedRules) -> Option<Self> {
        let cursor = rules.cursor.clone().map(|spec| (CURSOR_HEADER.into(), spec));
        let snapshot = rules.snapshot.as_ref().map(|spec| (SNAPSHOT_HEADER.into(), spec.is_snapshot.clone()));
        (cursor.is_some() || snapshot.is_some()).then_some(Self { cursor, snapshot })
    }

    pub(super) fn headers(&self, message: &[u8]) -> impl Iterator<Item = (Arc<str>, Option<Bytes>)> {
        let cursor =
            self.cursor.as_ref().and_then(|(key, spec)| Some((key, Bytes::from(spec.of(message)?.into_owned()))));
        let snapshot =
            self.snapshot.as_ref().filter(|(_, it)| it.is(message)).map(|(key, _)| (key, Bytes::from_static(b"true")));
        cursor.into_iter().chain(snapshot).map(|(key, value)| (Arc::clone(key), Some(value)))
    }
}
