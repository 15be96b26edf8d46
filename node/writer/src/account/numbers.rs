//! Events about the feed's sequence numbers.

use super::{Account, bounds};
use crate::{order::Told, port::Now};

impl Account {
    /// Reports sequence numbers that are missing, or that have arrived after being reported missing.
    pub(crate) fn numbers(&mut self, told: &Told, now: Now) {
        let kind = if told.is_gap { "gap" } else { "gap.filled" };
        if told.is_gap {
            self.count_gap(now);
        }
        let [from, to] = bounds(told.read_ms.0, told.read_ms.1);
        let attributes = [("count", told.count.to_string()), ("numbers", told.numbers.clone()), from, to];
        self.event(kind, told.text.clone(), &attributes, now);
    }

    /// Reports a failed backfill request.
    pub(crate) fn not_backfilled(&mut self, why: &str, now: Now) {
        let text = format!("could not fetch missing messages from twinfeed.backfill.url: {why}");
        self.event("backfill.failed", text, &[], now);
    }
}
