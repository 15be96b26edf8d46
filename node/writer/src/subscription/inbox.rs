//! Tracks the time up to which the writer has consumed a connection's events. The subscription's clock stands still
//! while older events are queued. A busy feed's inbox is rarely empty at a tick, so emptiness is not a usable test.

use std::collections::VecDeque;

/// Maximum number of ticks (some seconds) remembered while the writer lags. Later ones are skipped until it catches up.
const TICKS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct InboxProgress {
    /// Number of events that the writer has consumed.
    given: u64,
    /// The time of each tick and the number of events received by then, oldest first.
    ticks: VecDeque<(u64, u64)>,
    through_ms: u64,
}

impl InboxProgress {
    pub(crate) fn consumed(&mut self) {
        self.given += 1;
    }

    /// Notes that `waiting` events are queued now. Returns the time up to which the writer has consumed all events.
    pub(crate) fn tick(&mut self, waiting: u64, now_ms: u64) -> u64 {
        if self.ticks.len() < TICKS_MAX {
            self.ticks.push_back((now_ms, self.given + waiting));
        }
        while let Some((at_ms, _)) = self.ticks.pop_front_if(|(_, brought)| *brought <= self.given) {
            self.through_ms = at_ms;
        }
        self.through_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inbox_that_is_never_empty_lags_by_the_age_of_its_queued_events() {
        let mut inbox = InboxProgress::default();
        assert_eq!(inbox.tick(0, 1_000), 1_000, "nothing waits");
        // Fifty events between two ticks, of which the last three are still queued.
        let through: Vec<u64> = (1..=4)
            .map(|n| {
                (0..50).for_each(|_| inbox.consumed());
                inbox.tick(3, 1_000 + n * 50)
            })
            .collect();
        assert_eq!(through, [1_000, 1_050, 1_100, 1_150]);
        assert_eq!(inbox.tick(3, 9_000), 1_150, "nothing was consumed meanwhile");
        (0..3).for_each(|_| inbox.consumed());
        assert_eq!(inbox.tick(0, 9_050), 9_050);
    }

    #[test]
    fn a_long_lag_keeps_the_oldest_ticks() {
        let mut inbox = InboxProgress::default();
        for n in 0..2 * TICKS_MAX as u64 {
            assert_eq!(inbox.tick(n + 1, n * 50), 0);
        }
        (0..TICKS_MAX).for_each(|_| inbox.consumed());
        assert_eq!(inbox.tick(TICKS_MAX as u64, 60_000), (TICKS_MAX as u64 - 1) * 50);
    }
}
