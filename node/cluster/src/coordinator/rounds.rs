//! Pacing of the leader's rounds over all streams. With ten thousand streams a round takes a while, and reports arrive
//! constantly, most of them unchanged. Pure.

use twinfeed_model::ids::NodeId;

use crate::control::Liveness;

/// The pause between rounds is this multiple of the last round's duration.
const REST_SHARE: u64 = 5;
/// Interval at which a round that leaves work to do is repeated, if no input arrives sooner.
const REPEAT_MS: u64 = 50;
/// Maximum pause, also used when nothing has changed. A timeout may be noticed this much later.
const REST_MS_MAX: u64 = 250;

#[derive(Debug, Default)]
pub(super) struct Rounds {
    /// Liveness of the members in the last round.
    liveness: Vec<(NodeId, Liveness)>,
    has_work: bool,
    ended_ms: u64,
    rest_ms: u64,
}

impl Rounds {
    /// Requests a round, because something has changed or the last round left work to do.
    pub(super) fn want(&mut self) {
        self.has_work = true;
    }

    /// Returns when to start the next round, if no input arrives before.
    pub(super) fn wake_at_ms(&self) -> u64 {
        self.due_ms().max(self.ended_ms + REPEAT_MS)
    }

    fn due_ms(&self) -> u64 {
        self.ended_ms + if self.has_work { self.rest_ms } else { REST_MS_MAX }
    }

    /// Returns whether a round starts now. A change in liveness starts one at once.
    pub(super) fn begins(&mut self, liveness: Vec<(NodeId, Liveness)>, now_ms: u64) -> bool {
        let is_due = liveness != self.liveness || now_ms >= self.due_ms();
        if is_due {
            self.liveness = liveness;
            self.has_work = false;
        }
        is_due
    }

    pub(super) fn ended(&mut self, began_ms: u64, now_ms: u64) {
        self.ended_ms = now_ms;
        self.rest_ms = ((now_ms - began_ms) * REST_SHARE).min(REST_MS_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns when the next round starts, after one that took `took_ms` and ended at 1,000.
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
    fn a_death_starts_a_round_at_once_a_change_after_the_pause_and_time_after_the_maximum() {
        assert_eq!(next_ms(10, false, Liveness::Dead), Some(1_000));
        assert_eq!(next_ms(10, true, Liveness::Up), Some(1_050));
        assert_eq!(next_ms(900, true, Liveness::Up), Some(1_250));
        assert_eq!(next_ms(10, false, Liveness::Up), Some(1_250));
    }
}
