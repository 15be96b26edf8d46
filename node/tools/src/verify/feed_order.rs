//! The check behind `--in-order`: records must be a subsequence of the feed, whichever subscription delivered them. Pure. Missing
//! messages are counted elsewhere.

use crate::pattern::{Identity, Pattern};

/// Maximum number of messages searched ahead for a repeated payload. Rarer payloads are not checked.
const SEARCH_MAX: u64 = 1 << 20;

/// The progress of one stream in one partition.
#[derive(Debug, Default)]
pub(super) struct FeedOrder {
    /// One past the highest numbered message.
    numbered_end: u64,
    /// The lowest position that the next record can have. A repeated payload takes the earliest position that fits, so a correct topic
    /// never fails; a misplaced one pushes this too far, which the next numbered message or the end of the feed reveals.
    next: u64,
}

impl FeedOrder {
    /// Adds a record, and returns whether it can follow the preceding records.
    pub(super) fn record(&mut self, pattern: &Pattern, identity: Identity) -> bool {
        let Identity::Unique(n) = identity else {
            let found = (self.next..self.next.saturating_add(SEARCH_MAX)).find(|n| pattern.identity(*n) == identity);
            self.next = found.map_or(self.next, |n| n + 1);
            return true;
        };
        let in_order = n >= self.next;
        if n >= self.numbered_end {
            self.numbered_end = n.saturating_add(1);
            self.next = self.numbered_end;
        }
        in_order
    }

    /// Returns true if the repeated payloads after the last numbered message fit before position `end`.
    pub(super) fn fits_before(&self, end: u64) -> bool {
        self.next <= end.max(self.numbered_end)
    }
}
