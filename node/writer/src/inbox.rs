//! Tracks the time up to which the writer has consumed a connection's events. The subscription's clock stands still
//! while older events are queued. A busy feed's inbox is rarely empty at a tick, so emptiness is not a usable test.

use std::collections::VecDeque;

/// Maximum number of ticks (some seconds) remembered while the writer lags. Later ones are skipped until it catches up.
const LOOKS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Inbox {
    /// Number of events that the writer has consumed.
    given: u64,
    /// The time of each tick and the number of events received by then, oldest first.
    looks: VecDeque<(u64, u64)>,
    through_ms: u64,
}

impl Inbox {
    pub(crate) fn given(&mut self) {
        self.given += 1;
    }

    /// Notes that `waiting` events are queued now. Returns the time up to which the writer has consumed all events.
    pub(crate) fn look(&mut self, waiting: u64, now_ms: u64) -> u64 {
        if self.looks.len() < LOOKS_MAX {
            self.looks.push_back((now_ms, self.given + waiting));
        }
        while let Some((at_ms, _)) = self.looks.pop_front_if(|(_, brought)| *brought <= self.given) {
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
        let mut inbox = Inbox::default();
        assert_eq!(inbox.look(0, 1_000), 1_000, "nothing waits");
        // Fifty events between two ticks, of which the last three are still queued.
        let through: Vec<u64> = (1..=4)
            .map(|n| {
                (0..50).for_each(|_| inbox.given());
                inbox.look(3, 1_000 + n * 50)
            })
            .collect();
        assert_eq!(through, [1_000, 1_050, 1_100, 1_150]);
        assert_eq!(inbox.look(3, 9_000), 1_150, "nothing was consumed meanwhile");
        (0..3).for_each(|_| inbox.given());
        assert_eq!(inbox.look(0, 9_050), 9_050);
    }

    #[test]
    fn a_long_lag_keeps_the_oldest_ticks() {
        let mut inbox = Inbox::default();
        for n in 0..2 * LOOKS_MAX as u64 {
            assert_eq!(inbox.look(n + 1, n * 50), 0);
        }
        (0..LOOKS_MAX).for_each(|_| inbox.given());
        assert_eq!(inbox.look(LOOKS_MAX as u64, 60_000), (LOOKS_MAX as u64 - 1) * 50);
    }
}
