//! The retention's interface for a caller that spills a backlog to disk (docs/adr/0031). An evicted frame stays retained
//! until the owner resolves it, but it can no longer be relayed, and a takeover needs a [`SpillReconciler`](super::Sieve) for it.

use std::ops::Range;

use super::Retention;
use crate::{Frame, SubscriptionId};

impl<P> Retention<P> {
    /// Returns the frames that the caller has not copied, oldest first. Empty while the subscription has its own position,
    /// because tracking that needs the oldest frames.
    pub fn uncopied(&self) -> impl Iterator<Item = &Frame<P>> {
        let held = self.held.iter().filter(|_| !self.has_position());
        held.flat_map(|held| held.frames.range(held.copied_through + 1..).map(|(_, frame)| frame))
    }

    /// Reports that the caller has copies of this subscription's frames up to and including this index.
    pub fn copied(&mut self, subscription: SubscriptionId, through: u64) {
        self.held.iter_mut().filter(|held| held.id == subscription).for_each(|held| held.copied_through = through);
    }

    /// Evicts the oldest frame in memory if the caller has a copy; returns whether it did.
    pub fn evict(&mut self) -> bool {
        let oldest = self.held.iter_mut().find(|held| !held.frames.is_empty());
        let Some(held) = oldest.filter(|_| self.position.is_none()) else { return false };
        let Some(first) = held.frames.first_entry().filter(|first| *first.key() <= held.copied_through) else {
            return false;
        };
        let frame = first.remove();
        held.evicted.push(frame.index);
        self.bytes -= frame.bytes;
        true
    }

    /// Returns whether any retained frame has been evicted.
    pub fn has_evicted(&self) -> bool {
        self.held.iter().any(|held| !held.evicted.is_empty())
    }

    /// Returns how many of these frames are retained but evicted.
    pub fn evicted(&self, subscription: SubscriptionId, indices: &Range<u64>) -> u64 {
        let held = self.held.iter().filter(|held| held.id == subscription);
        held.flat_map(|held| held.evicted.within(indices.clone())).map(|range| range.end - range.start).sum()
    }

    /// Returns whether any of these frames is retained.
    pub fn needs(&self, subscription: SubscriptionId, indices: &Range<u64>) -> bool {
        self.evicted(subscription, indices) > 0
            || self.retained_from(subscription, indices.start).next().is_some_and(|frame| frame.index < indices.end)
    }
}
