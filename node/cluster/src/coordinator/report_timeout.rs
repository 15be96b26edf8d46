//! Timeout for the reports of a writer's two standbys. When the owner is gone the better of the two takes over, but a
//! new leader has no report from either. A live node that never reports on the writer must not block the other for ever.

use std::collections::BTreeMap;

use twinfeed_model::ids::WriterId;

use crate::control::WriterFacts;

/// Reports arrive every few hundred milliseconds, and at once on a change.
const REPORT_WAIT_MS_MAX: u64 = 5_000;

/// Since when a standby's report has been missing, by writer.
#[derive(Debug, Default)]
pub(super) struct StandbyReportTimeout {
    since: BTreeMap<WriterId, u64>,
}

impl StandbyReportTimeout {
    /// Marks the writers whose wait has timed out.
    pub(super) fn mark_timed_out(&mut self, writers: &mut [WriterFacts], now_ms: u64) {
        let is_missing = |writer: &&mut WriterFacts| {
            let has_reserve = writer.assignment.as_ref().is_some_and(|now| now.reserve.is_some());
            has_reserve && (writer.standby_holds.is_none() || writer.reserve_holds.is_none())
        };
        let before = std::mem::take(&mut self.since);
        for writer in writers.iter_mut().filter(is_missing) {
            let since = before.get(&writer.id).copied().unwrap_or(now_ms);
            writer.waited_enough = now_ms.saturating_sub(since) >= REPORT_WAIT_MS_MAX;
            self.since.insert(writer.id.clone(), since);
        }
    }

    pub(super) fn clear(&mut self) {
        self.since.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::facts::{self, tests::fixture};

    #[test]
    fn a_missing_report_is_awaited_for_a_limited_time() {
        let (state, reports) = fixture(|_, _| {});
        let mut silent = facts::writers(&state, &reports, |_| false).remove(0);
        silent.assignment.as_mut().expect("it has an owner").reserve = Some(9);
        silent.standby_holds = Some(false);
        silent.reserve_holds = None;
        let received = WriterFacts { reserve_holds: Some(false), ..silent.clone() };
        let mut timeout = StandbyReportTimeout::default();
        let mut waited = |writer: &WriterFacts, now_ms: u64| {
            let mut writers = [writer.clone()];
            timeout.mark_timed_out(&mut writers, now_ms);
            writers[0].waited_enough
        };
        assert!(!waited(&silent, 1_000) && !waited(&silent, 1_000 + REPORT_WAIT_MS_MAX - 1));
        assert!(waited(&silent, 1_000 + REPORT_WAIT_MS_MAX));
        assert!(!waited(&received, 7_000) && !waited(&silent, 7_100), "a report resets the timer");
    }
}
