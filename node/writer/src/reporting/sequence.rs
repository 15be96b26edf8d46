//! Events about the feed's sequence numbers.

use super::{StreamReporter, bounds};
use crate::{
    completeness::{GapCause, ReportedGap},
    gaps::sequence::{SequenceReport, Unnumbered},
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
        if reported.is_gap || reported.is_filled {
            self.gaps.add(ReportedGap { filled: reported.is_filled, ..gap }, 0);
        }
        let [from, to] = bounds(reported.read_ms.0, reported.read_ms.1);
        let attributes = [("count", reported.count.to_string()), ("numbers", reported.numbers.clone()), from, to];
        self.event(kind, reported.text.clone(), &attributes, now);
    }

    /// Reports that no sequence numbers are found at `pointer`.
    pub(crate) fn unnumbered(&mut self, why: Unnumbered, pointer: &str, now: Now) {
        let text = match why {
            Unnumbered::TooLarge => format!(
                "a sequence number at {pointer} is 2^64 or more, so such messages count as having no number and missing ones \
                 are not reported; use twinfeed.dedup.mode=fields with that field"
            ),
            Unnumbered::NotFound { messages } => format!(
                "no sequence number was found at {pointer} in the last {messages} messages, so missing ones are not \
                 reported; unless the feed is idle, check that twinfeed.dedup.sequence.field names a whole number below 2^64"
            ),
        };
        self.event("sequence.unreadable", text, &[("pointer", pointer.to_owned())], now);
    }

    /// Reports a failed backfill request.
    pub(crate) fn not_backfilled(&mut self, why: &str, now: Now) {
        let text = format!("could not fetch missing messages from twinfeed.backfill.url: {why}");
        self.event("backfill.failed", text, &[], now);
    }
}
