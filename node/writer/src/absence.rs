//! A hole in the stream whose end is not known yet: nobody delivers what may be missing, until a line does.

use twinfeed_dedup::{Side, SubscriptionId};

/// After a takeover without redundancy, while no line has delivered that could be trusted to be whole. Times are milliseconds since 1970.
///
/// It is told as soon as any line speaks, and is over when one counts. That may be the other one: the first is then matched with it, and what
/// it has brought before is taken for copies and never written.
#[derive(Debug)]
pub(crate) struct Absence {
    /// What comes before has been told.
    from_ms: u64,
    /// It lasts so long at least.
    until_ms: u64,
    /// Lacks what the former owner's line delivered; what it says is no end.
    lacking: Option<SubscriptionId>,
    /// The latest subscription of each side that has brought something, and when it read the first.
    firsts: Vec<(Side, SubscriptionId, u64)>,
    is_over: bool,
}

impl Absence {
    pub(crate) fn new(from_ms: u64, lacking: Option<SubscriptionId>) -> Self {
        Self { from_ms, until_ms: from_ms, lacking, firsts: Vec::new(), is_over: false }
    }

    /// A frame goes to the merge. One that was read before the takeover adds nothing to the hole.
    pub(crate) fn heard(&mut self, side: Side, subscription: SubscriptionId, received_at_ms: u64) {
        if self.lacking == Some(subscription) || self.first_ms(subscription).is_some() {
            return;
        }
        if self.firsts.is_empty() {
            self.until_ms = self.until_ms.max(received_at_ms);
        }
        self.firsts.retain(|(of, ..)| *of != side);
        self.firsts.push((side, subscription, received_at_ms));
    }

    /// What this subscription brings is written, as far as it is new.
    pub(crate) fn counts(&mut self, subscription: SubscriptionId) {
        if let Some(first_ms) = self.first_ms(subscription).filter(|_| !self.is_over) {
            (self.until_ms, self.is_over) = (self.until_ms.max(first_ms), true);
        }
    }

    /// The bounds of what has yet to be told.
    pub(crate) fn take_hole(&mut self) -> Option<(u64, u64)> {
        let from_ms = std::mem::replace(&mut self.from_ms, self.until_ms);
        (from_ms < self.until_ms).then_some((from_ms, self.until_ms))
    }

    pub(crate) fn is_over(&self) -> bool {
        self.is_over
    }

    fn first_ms(&self, subscription: SubscriptionId) -> Option<u64> {
        self.firsts.iter().find(|(_, id, _)| *id == subscription).map(|(.., first_ms)| *first_ms)
    }
}
