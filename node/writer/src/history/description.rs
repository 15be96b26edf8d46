//! The record that says what a stream is and how to read its messages, for programs that have only Kafka
//! (docs/contributing/checkpoints.md). Persisted: never rename a field. It has no secret.

use std::{collections::BTreeMap, sync::Arc};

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
    /// [`DueList::since_ms`](super::DueList::since_ms) of its market. Release 0.3.0 writes neither this nor the following members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub due_since_ms: Option<u64>,
    /// If it has an archive: the age up to which a gap is filled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive_age_ms: Option<u64>,
    /// Each message becomes one record of `topics`, so the checkpoints count the records of those topics.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub writes_all: bool,
    /// The number at `number_field` rises by one with each message of a sequence.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub counts_by_one: bool,
    /// Where a book update has its first number or the one before that, and what to add to get the first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub update_start: Option<(String, u64)>,
    /// Where a snapshot that came by HTTP has the number of its last update.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub book_number_field: Option<String>,
    /// Since when its market has had each of its newest symbols. Only the writer needs this.
    #[serde(skip)]
    pub due_ms: BTreeMap<String, u64>,
}

impl Description {
    pub fn entry(self: Arc<Self>) -> HistoryEntry {
        let key =
            if self.deleted { "description/deleted".to_owned() } else { format!("description/{}", self.revision) };
        HistoryEntry { key, value: Some(HistoryRecord::Description(self)) }
    }
}
