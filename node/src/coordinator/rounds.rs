//! When the leader goes through all streams again. With ten thousand of them a round takes a while, and reports come all the time,
//! most of which say nothing new. Pure.

use crate::{control::Liveness, model::ids::NodeId};

/// Between two rounds lies so many times what the last one took.
const REST_SHARE: u64 = 5;
/// But no more than this, and as much where nothing has happened: all that only time brings about may be so late.
const REST_MS_MAX: u64 = 250;

#[derive(Debug, Default)]
pub(super) struct Rounds {
    /// Those of the last round.
    verdicts: Vec<(NodeId, Liveness)>,
    has_work: bool,
    ended_ms: u64,
    rest_ms: u64,
}

impl Rounds {
    /// Something has changed since the last round, or that one has left something to do.
    pub(super) fn want(&mut self) {
        self.has_work = true;
    }

    /// Whether one begins now. What may be somebody's death is never kept waiting.
    pub(super) fn begins(&mut self, verdicts: Vec<(NodeId, Liveness)>, now_ms: u64) -> bool {
        let rest_ms = if self.has_work { self.rest_ms } else { REST_MS_MAX };
        let is_due = verdicts != self.verdicts || now_ms >= self.ended_ms + rest_ms;
        if is_due {
            (self.verdicts, self.has_work) = (verdicts, false);
        }
        is_due
    }

    pub(super) fn ended(&mut self, began_ms: u64, now_ms: u64) {
        (self.ended_ms, self.rest_ms) = (now_ms, ((now_ms - began_ms) * REST_SHARE).min(REST_MS_MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When the next begins, after a round that took so long and ended at 1,000.
    fn next_ms(took_ms: u64, is_wanted: bool, then: Liveness) -> Option<u64> {
        let mut rounds = Rounds::default();
        rounds.want();
        assert!(rounds.begins(vec![(1, Liveness::Up)], 1_000 - took_ms));
        rounds.ended(1_000 - took_ms, 1_000);
        if is_wanted {
            rounds.want();
        }
        (1_000..2_000).find(|now_ms| rounds.begins(vec![(1, then)], *now_ms))
    }

    #[test]
    fn a_death_waits_for_nothing_news_for_the_rest_and_time_for_the_longest() {
        assert_eq!(next_ms(10, false, Liveness::Dead), Some(1_000));
        assert_eq!(next_ms(10, true, Liveness::Up), Some(1_050));
        assert_eq!(next_ms(900, true, Liveness::Up), Some(1_250));
        assert_eq!(next_ms(10, false, Liveness::Up), Some(1_250));
    }
}
