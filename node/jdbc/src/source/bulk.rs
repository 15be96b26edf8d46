//! When a table is next copied in bulk mode. Pure.
//!
//! The time of the last poll is stored like an offset, so that a task that reconnects does not copy the table again. It counts
//! only within the task's epoch: a connector that is restarted or changed polls at once.

use std::time::Duration;

use serde_json::json;
use twinfeed_connectors::JsonObject;

/// The member that tells a schedule's partition from that of the table's offset. Persisted.
const MODE: (&str, &str) = ("mode", "bulk");
/// A poll that is interrupted more often waits for its interval, because each attempt repeats the first rows.
const ATTEMPTS_MAX: u64 = 2;

pub(super) struct Schedule {
    epoch: u64,
    /// When the last poll ended, or began if it was interrupted, in milliseconds since 1970.
    polled_ms: Option<i64>,
    /// How many polls in a row have sent rows and not ended.
    unfinished: u64,
}

/// Returns the partition under which the schedule of a table's partition is stored.
pub(super) fn partition(mut of_table: JsonObject) -> JsonObject {
    of_table.insert(MODE.0.to_owned(), MODE.1.into());
    of_table
}

pub(super) fn is_partition(partition: &JsonObject) -> bool {
    partition.get(MODE.0).is_some_and(|mode| mode == MODE.1)
}

impl Schedule {
    pub(super) fn new(epoch: u64, stored: Option<&JsonObject>) -> Self {
        let stored = stored.filter(|stored| stored.get("epoch").is_some_and(|stored| *stored == epoch));
        let member = |name: &str| stored?.get(name);
        Self {
            epoch,
            polled_ms: member("polled_ms").and_then(serde_json::Value::as_i64),
            unfinished: member("unfinished").and_then(serde_json::Value::as_u64).unwrap_or_default(),
        }
    }

    pub(super) fn to_json(&self) -> JsonObject {
        let members = [
            ("epoch", json!(self.epoch)),
            ("polled_ms", json!(self.polled_ms)),
            ("unfinished", json!(self.unfinished)),
        ];
        members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// Records that a poll sends its first rows.
    pub(super) fn begin(&mut self, now_ms: i64) {
        self.polled_ms = Some(now_ms);
        self.unfinished = self.unfinished.saturating_add(1);
    }

    /// Records that a poll sends its last rows.
    pub(super) fn finish(&mut self, now_ms: i64) {
        self.polled_ms = Some(now_ms);
        self.unfinished = 0;
    }

    /// Returns whether the last poll is incomplete, and will not be repeated before its interval has passed.
    pub(super) fn has_given_up(&self) -> bool {
        self.unfinished >= ATTEMPTS_MAX
    }

    /// Returns the time until the next poll.
    pub(super) fn delay(&self, interval: Duration, now_ms: i64) -> Duration {
        match self.polled_ms {
            Some(polled_ms) if self.unfinished == 0 || self.has_given_up() => {
                interval.saturating_sub(Duration::from_millis(now_ms.saturating_sub(polled_ms).max(0) as u64))
            }
            _ => Duration::ZERO,
        }
    }
}
