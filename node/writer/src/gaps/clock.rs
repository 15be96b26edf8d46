//! Converts the times of an owner's ledger, which are on the writer's monotonic clock, to Unix milliseconds.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::io::Now;

/// The two clocks are read one after the other and rounded, so their difference varies by this much without being set.
const JITTER_MS_MAX: u64 = 2;

/// The Unix times that must convert exactly, each with its time in the ledger.
#[derive(Debug, Default)]
pub(crate) struct LedgerClock {
    /// Where the former owner's ledger ended. That may be before the monotonic clock began.
    inherited: Option<(u64, u64)>,
    /// The end of the last gap, so that rounding leaves no hole before the gap that continues it.
    gap_end: Option<(u64, u64)>,
    /// The Unix time at which the monotonic clock began. If it varied, a header and a checkpoint could give one time of the
    /// ledger differently, and leave a millisecond between them that neither covers. It is atomic because the released
    /// `Writer` is `Sync`.
    origin_ms: AtomicU64,
}

impl LedgerClock {
    /// Notes the Unix time through which the topic is complete, and returns it as a time of the ledger.
    pub(crate) fn inherit(&mut self, wall_ms: u64, now: Now) -> u64 {
        let ledger_ms = now.ms_at(wall_ms);
        self.inherited = Some((ledger_ms, wall_ms.min(now.wall_ms())));
        ledger_ms
    }

    pub(crate) fn wall_ms(&self, ledger_ms: u64, now: Now) -> u64 {
        let mut exact = [self.inherited, self.gap_end].into_iter().flatten();
        match exact.find(|(known_ms, _)| *known_ms == ledger_ms) {
            Some((_, wall_ms)) => wall_ms,
            None => self.origin_ms(now).wrapping_add(ledger_ms),
        }
    }

    fn origin_ms(&self, now: Now) -> u64 {
        let read_ms = now.wall_ms().wrapping_sub(now.ms());
        let known_ms = self.origin_ms.load(Ordering::Relaxed);
        let origin_ms = if known_ms.abs_diff(read_ms) <= JITTER_MS_MAX { known_ms } else { read_ms };
        self.origin_ms.store(origin_ms, Ordering::Relaxed);
        origin_ms
    }

    /// Converts the bounds of a gap.
    pub(crate) fn gap(&mut self, from_ms: u64, to_ms: u64, now: Now) -> (u64, u64) {
        let from_wall_ms = self.wall_ms(from_ms, now);
        let to_wall_ms = self.wall_ms(to_ms, now).max(from_wall_ms);
        self.gap_end = Some((to_ms, to_wall_ms));
        (from_wall_ms, to_wall_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_converts_alike_whenever_it_is_asked_for_until_the_clock_is_set() {
        let clock = LedgerClock::default();
        let at = |us: u64, set_ms: u64| Now { us, wall_ns: (1_000_000_400 + set_ms * 1_000 + us) * 1_000 };
        let converted = [5_000_100, 5_000_700, 6_000_500].map(|us| clock.wall_ms(4_000, at(us, 0)));
        assert_eq!(converted, [1_004_000; 3]);
        assert_eq!(clock.wall_ms(4_000, at(7_000_100, 50)), 1_004_050);
    }
}
