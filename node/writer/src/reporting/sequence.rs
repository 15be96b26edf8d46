//! Events about the feed's sequence numbers.

use super::{StreamReporter, bounds};
use crate::{
    completeness::GapCause,
    gaps::sequence::{SequenceReport, Unnumbered},
    history::GapRecord,
    io::Now,
};

impl StreamReporter {
    /// Reports sequence numbers that are missing, or that have arrived after being reported missing.
    pub(crate) fn numbers(&mut self, reported: SequenceReport, now: Now) {
        let kind = if reported.is_gap { "gap" } else { "gap.filled" };
        if reported.is_gap {
            self.count_gap(now);
            let (from_ms, to_ms) = reported.read_ms;
            let symbols = reported.by_channel.keys().filter(|channel| !channel.is_empty()).cloned().collect();
            let cause = GapCause::MissingNumbers;
            self.log(
                GapRecord { from_ms, to_ms, cause, symbols, numbers: reported.by_channel, ..GapRecord::default() },
                0,
            );
        }
        let [from, to] = bounds(reported.read_ms.0, reported.read_ms.1);
        let attributes = [("count", reported.count.to_string()), ("numbers", reported.numbers), from, to];
        self.event(kind, reported.text, &attributes, now);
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
}
