//! What the records of one stream claim about its completeness. The headers are decoded here as docs/records.md describes
//! them, and not with the product's code, so that an error in that code cannot hide itself.

use std::{collections::BTreeSet, ops::Range};

use serde::Deserialize;

use super::contents::StoredRecord;

/// The first version of the header `tf` that claims anything, and the positions of its fields.
const CLAIMS_SINCE_VERSION: u8 = 3;
const RECEIVED_NS_AT: Range<usize> = 49..57;
const COMPLETE_THROUGH_MS_AT: Range<usize> = 82..90;
const FLAGS_AT: usize = 102;
/// The flag of the first record of a partition after a gap.
const AFTER_GAP: u8 = 1;
const AFTER_SYMBOL_GAP: u8 = 2;

/// Tolerance of all bounds: a path lags by its skew and jitter, and a frame is timestamped when read, not when sent.
pub const LATENCY_SLACK_MS: u64 = 250;

/// The claim that every message sent between the start of a stream and a time is in the topic or within a listed gap.
#[derive(Debug, Clone, Default)]
pub struct CompletenessClaims {
    /// The earliest receive time of a record with a claim.
    started_ms: Option<u64>,
    complete_through_ms: u64,
    /// The bounds of all listed gaps, and of those that were withdrawn because their messages have been written since.
    listed: BTreeSet<(u64, u64)>,
    filled: BTreeSet<(u64, u64)>,
    malformed: Option<String>,
}

/// An entry of the header `tf.gap`.
#[derive(Debug, Clone, Copy, Deserialize)]
struct ClaimedGap {
    from_ms: u64,
    to_ms: u64,
    #[serde(default)]
    filled: bool,
}

impl CompletenessClaims {
    /// Adds the claims of a record. One whose header is absent or older than version 3 claims nothing.
    pub fn add(&mut self, record: &StoredRecord) {
        let Some(stamp) = header(record, "tf") else { return };
        if stamp.first().is_none_or(|version| *version < CLAIMS_SINCE_VERSION) {
            return;
        }
        let Some(flags) = stamp.get(FLAGS_AT) else {
            self.malformed = Some(format!("a header `tf` of version {} has only {} bytes", stamp[0], stamp.len()));
            return;
        };
        let received_ms = big_endian(&stamp[RECEIVED_NS_AT]) / 1_000_000;
        self.started_ms = Some(self.started_ms.map_or(received_ms, |started_ms| started_ms.min(received_ms)));
        self.complete_through_ms = self.complete_through_ms.max(big_endian(&stamp[COMPLETE_THROUGH_MS_AT]));
        if flags & (AFTER_GAP | AFTER_SYMBOL_GAP) != 0 {
            let key = if flags & AFTER_SYMBOL_GAP == 0 { "tf.gap" } else { "tf.gap.all" };
            match serde_json::from_slice::<Vec<ClaimedGap>>(header(record, key).unwrap_or_default()) {
                Ok(gaps) => self.add_gaps(&gaps),
                Err(error) => self.malformed = Some(format!("a record after a gap has no valid `{key}`: {error}")),
            }
        }
    }

    fn add_gaps(&mut self, gaps: &[ClaimedGap]) {
        for gap in gaps {
            let bounds = if gap.filled { &mut self.filled } else { &mut self.listed };
            bounds.insert((gap.from_ms, gap.to_ms));
        }
    }

    /// Returns the highest "complete through" in milliseconds since 1970, or `None` if no header has that field.
    pub fn complete_through_ms(&self) -> Option<u64> {
        self.started_ms.map(|_| self.complete_through_ms)
    }

    /// Returns the bounds of the listed gaps that were not filled.
    pub fn gaps(&self) -> Vec<(u64, u64)> {
        self.listed.difference(&self.filled).copied().collect()
    }

    /// Describes a header that could not be decoded.
    pub fn malformed(&self) -> Option<&str> {
        self.malformed.as_deref()
    }

    /// Returns whether the records claim that a message which the feed sent at this time is in the topic.
    pub fn is_called_complete(&self, sent_ms: u64) -> bool {
        let is_claimed = self.started_ms.is_some_and(|started_ms| started_ms <= sent_ms)
            && sent_ms + LATENCY_SLACK_MS <= self.complete_through_ms;
        let contains = |&(from_ms, to_ms): &(u64, u64)| {
            from_ms <= sent_ms + LATENCY_SLACK_MS && sent_ms <= to_ms.saturating_add(LATENCY_SLACK_MS)
        };
        is_claimed && !self.listed.difference(&self.filled).any(contains)
    }
}

fn header<'a>(record: &'a StoredRecord, key: &str) -> Option<&'a [u8]> {
    record.headers.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_slice())
}

fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}
