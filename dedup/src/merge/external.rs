//! Records that no subscription delivered: messages from another source, and records that the owner generates.

use super::Merge;
use crate::member::{MergeInput, Side};
use crate::queue::NO_ENTRY;
use crate::slots::SlotSet;
use crate::window::WindowEntry;
use crate::{Fingerprint, Frame, Record, SubscriptionId};

impl<P> Merge<P> {
    /// Writes a message from another source unless it is already known; returns whether it was queued. If a subscription
    /// delivers it later, that frame is a duplicate. Only messages that never repeat are accepted: others are ambiguous.
    pub fn add(&mut self, fingerprint: Fingerprint, bytes: usize, payload: P, now_ms: u64) -> bool {
        self.advance(now_ms);
        if !self.options.distinct.holds_for(fingerprint) || self.window.has(fingerprint) {
            return false;
        }
        let ordinal =
            self.window.insert(WindowEntry::new(fingerprint, self.queue.next_record(), self.now_ms, SlotSet::EMPTY));
        self.push(fingerprint, bytes, payload, ordinal);
        true
    }

    /// Writes a record that is not a feed message, so no frame can ever match it.
    pub fn add_generated(&mut self, fingerprint: Fingerprint, bytes: usize, payload: P) {
        self.push(fingerprint, bytes, payload, NO_ENTRY);
    }

    /// Returns the sequence that the next record will get.
    pub fn next_sequence(&self) -> u64 {
        self.queue.next_record().sequence
    }

    /// Undoes [`Merge::drop_oldest`] or [`Merge::drop_newest`] for generated records that were just dropped. They must be
    /// in the order of their sequences.
    pub fn put_back(&mut self, records: Vec<Record<P>>) {
        self.queue.put_back(records);
    }

    /// Returns whether a record generated now would directly follow the last frame of the owner's subscription.
    pub fn is_level_with_own(&self) -> bool {
        self.is_level_with(Side::Own)
    }

    /// Like [`Self::is_level_with_own`], for either subscription.
    #[doc(hidden)]
    pub fn is_level_with(&self, side: Side) -> bool {
        let member = self.members[side.index()].as_ref().filter(|member| member.held.is_empty());
        member.and_then(MergeInput::aligned).is_some_and(|member| !self.window.is_lagging(member.slot))
    }

    fn push(&mut self, fingerprint: Fingerprint, bytes: usize, payload: P, ordinal: u64) {
        let index = self.queue.next_record().sequence;
        self.queue.push(Frame { subscription: SubscriptionId::NONE, index, fingerprint, bytes, payload }, ordinal);
    }
}
