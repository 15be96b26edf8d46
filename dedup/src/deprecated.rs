//! Released names of public items that have since been renamed. Nothing in this workspace uses them.
//!
//! A type alias cannot stand for a trait, a function, a constructor or an imported variant, so such items are re-exported.

#![allow(missing_docs, reason = "each deprecation note names the documented item")]

#[cfg(feature = "faults")]
#[deprecated(note = "renamed to `MergeBug`")]
pub use crate::MergeBug as Bug;
#[deprecated(note = "renamed to `MessageIdentity`")]
pub use crate::MessageIdentity as Identity;
#[deprecated(note = "renamed to `Predecessor`")]
pub use crate::Predecessor as Before;
#[deprecated(note = "renamed to `UnmatchedMessage`")]
pub type Alone = crate::UnmatchedMessage;
#[deprecated(note = "renamed to `TakeoverContinuity`")]
pub type Handover = crate::TakeoverContinuity;
#[deprecated(note = "renamed to `SequenceFields`")]
pub type Numbered = crate::SequenceFields;
#[deprecated(note = "renamed to `MergeOptions`")]
pub type Options = crate::MergeOptions;
#[deprecated(note = "renamed to `SequenceRange`")]
pub type Place = crate::SequenceRange;
#[deprecated(note = "renamed to `MessageShare`")]
pub type Share = crate::MessageShare;
#[deprecated(note = "renamed to `SpillReconciler`")]
pub type Sieve = crate::SpillReconciler;
#[deprecated(note = "renamed to `ReconciledSpill`")]
pub type Sifted = crate::ReconciledSpill;
#[deprecated(note = "renamed to `TakeoverTimes`")]
pub type Takeover = crate::TakeoverTimes;

impl crate::MessageIdentity {
    #[deprecated(note = "renamed to `compares_field`")]
    pub fn regards(&self, pointer: &str) -> bool {
        self.compares_field(pointer)
    }
}

impl crate::SequenceFields {
    #[deprecated(note = "renamed to `range`")]
    pub fn place(&self, payload: &[u8]) -> Option<crate::SequenceRange> {
        self.range(payload)
    }
}

impl<P> crate::Merge<P> {
    #[deprecated(note = "renamed to `set_shape_fn`")]
    pub fn look_at_shapes(&mut self, shape_of: fn(&P) -> crate::Shape) {
        self.set_shape_fn(shape_of)
    }

    #[deprecated(note = "renamed to `next_batch`")]
    pub fn cut(&mut self, now_ms: u64, records_max: usize, bytes_max: usize) -> Option<Vec<crate::Record<P>>> {
        self.next_batch(now_ms, records_max, bytes_max)
    }

    #[deprecated(note = "renamed to `idle_flush`")]
    pub fn idle_cut(&mut self, now_ms: u64) {
        self.idle_flush(now_ms)
    }

    #[deprecated(note = "renamed to `unmatched`")]
    pub fn alone(&self, side: crate::Side) -> impl Iterator<Item = &crate::UnmatchedMessage> {
        self.unmatched(side)
    }

    #[deprecated(note = "renamed to `add_generated`")]
    pub fn say(&mut self, fingerprint: crate::Fingerprint, bytes: usize, payload: P) {
        self.add_generated(fingerprint, bytes, payload)
    }
}

impl<P> crate::Retention<P> {
    #[deprecated(note = "renamed to `has_unaligned`")]
    pub fn has_unplaced(&self) -> bool {
        self.has_unaligned()
    }

    #[deprecated(note = "renamed to `has_delivered`")]
    pub fn has_numbered(&self, subscription: crate::SubscriptionId) -> bool {
        self.has_delivered(subscription)
    }

    #[deprecated(note = "renamed to `has_position`")]
    pub fn has_place(&self) -> bool {
        self.has_position()
    }

    #[deprecated(note = "renamed to `has_live_position`")]
    pub fn keeps_place(&self) -> bool {
        self.has_live_position()
    }

    #[deprecated(note = "renamed to `become_second_standby`")]
    pub fn in_reserve(&mut self) {
        self.become_second_standby()
    }
}

impl crate::SpillReconciler {
    #[deprecated(note = "renamed to `observe_leftover`")]
    pub fn see_left<P>(&mut self, frame: &crate::Frame<P>, record: Option<crate::RecordId>, read_ms: u64) {
        self.observe_leftover(frame, record, read_ms)
    }

    #[deprecated(note = "renamed to `observe_copy`")]
    pub fn see_copy<P>(&mut self, retention: &crate::Retention<P>, frame: &crate::Frame<P>, read_ms: u64) -> bool {
        self.observe_copy(retention, frame, read_ms)
    }
}
