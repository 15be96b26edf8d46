//! The records in which the leader says which symbols a market was to record in a period, and which revisions its connectors had
//! (docs/contributing/checkpoints.md). Persisted: never rename a field.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{HistoryEntry, HistoryRecord};

/// A new symbol counts from its first subscription if that takes effect within this time. Otherwise the time between is a gap.
pub const LISTING_MS_MAX: u64 = 60_000;

/// One list of a market. Times are Unix milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DueList {
    pub cluster: String,
    pub market: String,
    /// Since when the cluster has stored the market. Only such records say what was due after that.
    pub since_ms: u64,
    /// The epoch in which this cluster created, adopted or restored the market.
    pub origin: u64,
    /// The period in which the list is known to have held. The leader extends it while the list holds.
    pub from_ms: u64,
    pub through_ms: u64,
    pub definitions: BTreeMap<String, DueSymbols>,
}

/// The symbols of one definition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DueSymbols {
    pub symbols: Vec<String>,
    /// Those that the list before did not have. It is empty in a definition's first list.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub added: Vec<String>,
    /// The symbols of the list before that the venue's own list no longer had.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub delisted: Vec<String>,
}

impl DueList {
    pub fn entry(self: Arc<Self>) -> HistoryEntry {
        HistoryEntry { key: format!("due/{}/{}", self.origin, self.from_ms), value: Some(HistoryRecord::Due(self)) }
    }
}

/// The revisions that a market's connectors still had at a time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MarketRevisions {
    pub cluster: String,
    pub market: String,
    /// The leader advances this time while the revisions last.
    pub through_ms: u64,
    pub connectors: BTreeMap<String, u64>,
}

impl MarketRevisions {
    /// Each set of revisions has its own key, so a changed connector does not erase how long its former revision has lasted.
    pub fn entry(self: Arc<Self>) -> HistoryEntry {
        let lines: String = self.connectors.iter().map(|(name, revision)| format!("{name} {revision}\n")).collect();
        let key = format!("revisions/{:016x}", xxh3_64(lines.as_bytes()));
        HistoryEntry { key, value: Some(HistoryRecord::Revisions(self)) }
    }
}
