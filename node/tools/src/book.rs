//! The order book of `twinfeed feed --book`: its updates, its state at any position, and its snapshot message. Pure,
//! and shared by the feed and the verifier.

use serde::{Deserialize, Serialize};

use super::pattern::{Identity, Pattern, mix};

/// Every snapshot starts with these bytes, and no other message of the feed does.
const SNAPSHOT_PREFIX: &[u8] = b"{\"snapshot\":";
/// One in this many updates empties its level.
const REMOVAL_ONE_IN: u64 = 8;
/// Large enough that a stale quantity almost never equals the current one.
const QUANTITY_MAX: u64 = 1_000_000;

/// Sets the quantity of one price level; 0 empties it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Update {
    pub level: usize,
    pub quantity: u64,
}

impl Update {
    /// The update that numbered message `n` carries; None if the feed has no book.
    pub fn of(pattern: &Pattern, n: u64) -> Option<Self> {
        let levels = u64::from(pattern.args().book?);
        let draw = mix(mix(n) ^ !pattern.args().seed);
        let quantity = if mix(draw).is_multiple_of(REMOVAL_ONE_IN) { 0 } else { 1 + (draw >> 32) % QUANTITY_MAX };
        (pattern.identity(n) == Identity::Unique(n)).then_some(Self { level: (draw % levels) as usize, quantity })
    }
}

/// The whole book. Two connections that subscribe at the same position get the same bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Snapshot {
    /// Number of the first message that the snapshot does not include.
    #[serde(rename = "snapshot")]
    pub position: u64,
    pub seed: u64,
    /// Quantities by level.
    pub levels: Vec<u64>,
}

impl Snapshot {
    /// The book before message `position`; None if the feed has no book.
    pub fn at(pattern: &Pattern, position: u64) -> Option<Self> {
        let mut levels = vec![None; pattern.args().book? as usize];
        let mut unknown = levels.len();
        // Backwards, so that the cost depends on the size of the book and not on the age of the feed.
        for Update { level, quantity } in (0..position).rev().filter_map(|n| Update::of(pattern, n)) {
            if levels[level].is_none() {
                levels[level] = Some(quantity);
                unknown -= 1;
            }
            if unknown == 0 {
                break;
            }
        }
        let levels = levels.into_iter().map(Option::unwrap_or_default).collect();
        Some(Self { position, seed: pattern.args().seed, levels })
    }

    pub fn payload(&self) -> String {
        serde_json::to_string(self).expect("numbers always encode")
    }

    /// Parses a snapshot of this feed; None for anything else.
    pub fn recognise(payload: &[u8], pattern: &Pattern) -> Option<Self> {
        let snapshot: Self = serde_json::from_slice(payload.starts_with(SNAPSHOT_PREFIX).then_some(payload)?).ok()?;
        let args = pattern.args();
        (snapshot.seed == args.seed && snapshot.levels.len() == args.book? as usize).then_some(snapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pattern::PatternArgs;

    #[test]
    fn a_snapshot_equals_all_earlier_updates_as_their_payloads_state_them() {
        let pattern = Pattern::new(PatternArgs { book: Some(10), repeats: 0.3, ..PatternArgs::default() }).unwrap();
        let mut levels = vec![0; 10];
        for n in 0..500 {
            let snapshot = Snapshot::at(&pattern, n).unwrap();
            assert_eq!(snapshot.levels, levels, "before message {n}");
            assert_eq!(Snapshot::recognise(snapshot.payload().as_bytes(), &pattern), Some(snapshot));
            let message: serde_json::Value = serde_json::from_slice(&pattern.payload(n)).unwrap();
            if let Some(level) = message["level"].as_u64() {
                levels[level as usize] = message["quantity"].as_u64().unwrap();
            }
        }
        assert!(levels.iter().any(|quantity| *quantity > 0));
    }
}
