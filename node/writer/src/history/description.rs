//! The record that says what a stream is and how to read its messages, for programs that have only Kafka
//! (docs/checkpoints.md). Persisted: never rename a field. It has no secret.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{HistoryEntry, HistoryRecord};

/// One revision of a connector. Times are Unix milliseconds, and the fields of messages are JSON pointers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Description {
    pub cluster: String,
    pub connector: String,
    pub market: Option<String>,
    pub created_ms: u64,
    pub revision: u64,
    /// When this revision was stored, or the connector deleted.
    pub since_ms: u64,
    pub deleted: bool,
    /// The topics of its messages, except those whose names depend on the time.
    pub topics: Vec<String>,
    pub gap_topic: Option<String>,
    pub dead_letter_topic: Option<String>,
    pub symbols: Vec<String>,
    /// A record's key is its symbol.
    pub keyed: bool,
    /// The first of these that a message has is its symbol, and its event time.
    pub symbol_fields: Vec<String>,
    pub time_fields: Vec<String>,
    /// A message's sequence number, and what identifies its sequence.
    pub number_field: Option<String>,
    pub channel_fields: Vec<String>,
    /// Its records include snapshots. If those come by HTTP, only the messages with `update_field` change a book.
    pub has_snapshots: bool,
    pub update_field: Option<String>,
}

impl Description {
    pub fn entry(self: Arc<Self>) -> HistoryEntry {
        let key =
            if self.deleted { "description/deleted".to_owned() } else { format!("description/{}", self.revision) };
        HistoryEntry { key, value: Some(HistoryRecord::Description(self)) }
    }
}
