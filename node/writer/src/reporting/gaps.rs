//! Events about periods without a subscription, and the bookkeeping that all gaps share.

use super::{StreamReporter, bounds};
use crate::{
    completeness::{GapCause, ReportedGap},
    event::Event,
    io::Now,
    owner::ledger::Gap,
    reporting::texts::{between, rfc3339},
};

impl StreamReporter {
    pub(crate) fn gap(&mut self, gap: Gap, now: Now) {
        let Gap { from_ms, to_ms, after_sequence, duplicates_max, subscription } = gap;
        self.count_gap(now);
        self.gaps.add(ReportedGap::new(from_ms, to_ms, GapCause::NotSubscribed), after_sequence);
        let mut text = format!(
            "no subscription is known to have covered the feed {}: messages may be missing",
            between(from_ms, to_ms)
        );
        let mut attributes = Vec::from(bounds(from_ms, to_ms));
        attributes.extend(subscription.map(|id| ("subscription", format!("{:016x}", id.0))));
        if duplicates_max > 0 {
            text += &format!(
                "; the subscriptions could not be aligned, so at most {duplicates_max} messages are duplicated if their skew is within \
                 500 ms; if copies differ in some fields, set twinfeed.dedup.mode=fields"
            );
            attributes.push(("duplicates_max", duplicates_max.to_string()));
        }
        self.event("gap", text, &attributes, now);
    }

    pub(super) fn count_gap(&mut self, now: Now) {
        self.report.tally.gap_events += 1;
        self.report.tally.last_gap_at_ms = now.wall_ms();
    }

    /// Reports that a period has been filled from the archive.
    pub(crate) fn backfilled(&mut self, period_ms: (u64, u64), written: u64, message: String, now: Now) {
        let (from_ms, to_ms) = period_ms;
        let [from, to] = bounds(from_ms, to_ms);
        let text = format!("the period {} is filled from the archive: {message}", between(from_ms, to_ms));
        self.event("gap.filled", text, &[("count", written.to_string()), from, to], now);
    }

    /// Has the next record carry a gap.
    pub(super) fn log_gap(&mut self, cause: GapCause, from_ms: u64, to_ms: u64) {
        self.gaps.add(ReportedGap::new(from_ms, to_ms, cause), 0);
    }

    /// Returns the notice of an idle stream. It goes only to the gap topic.
    pub(crate) fn completeness_notice(&self, through_ms: u64, now: Now) -> Event {
        Event {
            at_ms: now.wall_ms(),
            kind: "complete".to_owned(),
            node: self.node.clone(),
            connector: self.connector.clone(),
            epoch: self.report.epoch.0,
            message: format!("every message until {} is in the topic or in a reported gap", rfc3339(through_ms)),
            attributes: [("complete_through_ms".to_owned(), through_ms.to_string())].into(),
        }
    }
}
