//! What is written though no line has brought it: messages from elsewhere, and words of the owner's own.

use super::Merge;
use crate::queue::NO_ENTRY;
use crate::slots::SlotSet;
use crate::window::Entry;
use crate::{Fingerprint, Frame, SubscriptionId};

impl<P> Merge<P> {
    /// Writes a message that was found elsewhere, unless it is known; returns whether it does. A line that brings it later brings a copy. Only
    /// where nothing may come twice: elsewhere nobody could tell whether it is a repeat.
    pub fn add(&mut self, fingerprint: Fingerprint, bytes: usize, payload: P, now_ms: u64) -> bool {
        self.advance(now_ms);
        if !self.options.distinct.holds_for(fingerprint) || self.window.has(fingerprint) {
            return false;
        }
        let ordinal =
            self.window.insert(Entry::new(fingerprint, self.queue.next_record(), self.now_ms, SlotSet::EMPTY));
        self.push(fingerprint, bytes, payload, ordinal);
        true
    }

    /// Writes what is no message of the feed, so that nothing can be a copy of it.
    pub fn say(&mut self, fingerprint: Fingerprint, bytes: usize, payload: P) {
        self.push(fingerprint, bytes, payload, NO_ENTRY);
    }

    fn push(&mut self, fingerprint: Fingerprint, bytes: usize, payload: P, ordinal: u64) {
        let index = self.queue.next_record().sequence;
        self.queue.push(Frame { subscription: SubscriptionId::NONE, index, fingerprint, bytes, payload }, ordinal);
    }
}
