//! Converts the times of an owner's ledger, which are on the writer's monotonic clock, to Unix milliseconds.

use crate::io::Now;

/// The Unix times that must convert exactly, each with its time in the ledger.
#[derive(Debug, Default)]
pub(crate) struct LedgerClock {
    /// Where the former owner's ledger ended. That may be before the monotonic clock began.
    inherited: Option<(u64, u64)>,
    /// The end of the last gap, so that rounding leaves no hole before the gap that continues it.
    gap_end: Option<(u64, u64)>,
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
            None => now.wall_ms_at(ledger_ms) + ledger_ms.saturating_sub(now.ms()),
        }
    }

    /// Converts the bounds of a gap.
    pub(crate) fn gap(&mut self, from_ms: u64, to_ms: u64, now: Now) -> (u64, u64) {
        let from_wall_ms = self.wall_ms(from_ms, now);
        let to_wall_ms = self.wall_ms(to_ms, now).max(from_wall_ms);
        self.gap_end = Some((to_ms, to_wall_ms));
        (from_wall_ms, to_wall_ms)
    }
}
