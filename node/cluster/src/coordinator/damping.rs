//! Damping of moves: how long a writer stays in place after it was moved off a live owner. Pure: time is an argument.
//!
//! A flapping network would otherwise move the writer on every flap, and each move is a takeover. The first hold is
//! 10 s, and each further move before the history expires doubles it, up to 5 min. A crash is never damped: `facts` asks
//! only about live owners. A new leader starts without history, which costs at most one extra move per election.

use std::collections::BTreeMap;

use twinfeed_model::ids::WriterId;
use twinfeed_writer::Backoff;

/// Longer than the interruption of a move (a second or two) plus the time that the new pair needs to align.
const HOLD_FIRST_MS: u64 = 10_000;
const HOLDS: Backoff = Backoff::from_millis(HOLD_FIRST_MS, 300_000);
/// A writer's history expires this long after its last hold ends.
const CALM_MS: u64 = 600_000;

#[derive(Debug, Clone, Copy)]
struct Hold {
    length_ms: u64,
    until_ms: u64,
}

/// The holds of all recently moved writers.
#[derive(Debug, Default)]
pub(super) struct Damping {
    holds: BTreeMap<WriterId, Hold>,
}

impl Damping {
    /// Records that the writer was moved off a live owner.
    pub(super) fn moved(&mut self, writer: &WriterId, now_ms: u64) {
        let length_ms = match self.holds.get(writer) {
            Some(hold) if now_ms < hold.until_ms + CALM_MS => HOLDS.after_ms(hold.length_ms),
            _ => HOLD_FIRST_MS,
        };
        self.holds.insert(writer.clone(), Hold { length_ms, until_ms: now_ms + length_ms });
        self.holds.retain(|_, hold| now_ms < hold.until_ms + CALM_MS);
    }

    /// Returns whether the writer must stay in place for now, even if its owner does not deliver.
    pub(super) fn holds(&self, writer: &WriterId, now_ms: u64) -> bool {
        self.holds.get(writer).is_some_and(|hold| now_ms < hold.until_ms)
    }

    /// Returns whether no writer was recently moved off a live owner. Until then that node's fault may recur, so
    /// balancing must not give it work.
    pub(super) fn is_calm(&self, now_ms: u64) -> bool {
        self.holds.values().all(|hold| now_ms >= hold.until_ms + CALM_MS)
    }

    /// Drops the history. Called when this node becomes the leader.
    pub(super) fn clear(&mut self) {
        self.holds.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writer(name: &str) -> WriterId {
        WriterId(name.to_owned())
    }

    #[test]
    fn each_move_holds_twice_as_long_up_to_the_limit() {
        let mut damping = Damping::default();
        let flapping = writer("flapping");
        let mut now_ms = 1_000;
        let mut holds_ms = Vec::new();
        for _ in 0..8 {
            assert!(!damping.holds(&flapping, now_ms));
            damping.moved(&flapping, now_ms);
            let moved_at_ms = now_ms;
            while damping.holds(&flapping, now_ms) {
                now_ms += 100;
            }
            holds_ms.push(now_ms - moved_at_ms);
        }
        assert_eq!(holds_ms, [10_000, 20_000, 40_000, 80_000, 160_000, 300_000, 300_000, 300_000]);
    }

    #[test]
    fn the_hold_resets_after_a_calm_period_and_other_writers_are_not_held() {
        let mut damping = Damping::default();
        let calm = writer("calm");
        damping.moved(&calm, 0);
        damping.moved(&calm, HOLD_FIRST_MS);
        assert!(damping.holds(&calm, HOLD_FIRST_MS * 3 - 1) && !damping.holds(&calm, HOLD_FIRST_MS * 3));
        assert!(!damping.holds(&writer("other"), 1));
        let later_ms = HOLD_FIRST_MS * 3 + CALM_MS;
        damping.moved(&calm, later_ms);
        assert!(!damping.holds(&calm, later_ms + HOLD_FIRST_MS));
    }

    #[test]
    fn expired_holds_are_dropped() {
        let mut damping = Damping::default();
        (0..100).for_each(|n| damping.moved(&writer(&n.to_string()), n));
        damping.moved(&writer("late"), HOLD_FIRST_MS + CALM_MS + 100);
        assert_eq!(damping.holds.len(), 1);
        let calm_ms = 2 * (HOLD_FIRST_MS + CALM_MS) + 100;
        assert!(!damping.is_calm(calm_ms - 1) && damping.is_calm(calm_ms));
    }
}
