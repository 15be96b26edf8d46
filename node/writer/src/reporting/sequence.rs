//! Events about the feed's sequence numbers.

use super::{StreamReporter, bounds};
use crate::{
    completeness::{GapCause, ReportedGap},
    gaps::sequence::SequenceReport,
    io::Now,
};

impl StreamReporter {
    /// Reports sequence numbers that are missing, or that have arrived after being reported missing.
    pub(crate) fn numbers(&mut self, reported: &SequenceReport, now: Now) {
        let kind = if reported.is_gap { "gap" } else { "gap.filled" };
        if reported.is_gap {
            self.count_gap(now);
        }
        let gap = ReportedGap::new(reported.read_ms.0, reported.read_ms.1, GapCause::MissingNumbers);
        self.gaps.add(ReportedGap { filled: !reported.is_gap, ..gap }, 0);
        let [from, to] = bounds(reported.read_ms.0, reported.read_ms.1);
        let attributes = [("count", reported.count.to_string()), ("numbers", reported.numbers.clone()), from, to];
        self.event(kind, reported.text.clone(), &attributes, now);
    }

    /// Reports a failed backfill request.
    pub(crate) fn not_backfilled(&mut self, why: &str, now: Now) {
        let text = format!("could not fetch missing messages from twinfeed.backfill.url: {why}");
        self.event("backfill.failed", text, &[], now);
    }
}
