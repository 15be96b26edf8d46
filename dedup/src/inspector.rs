//! The view into payloads that the caller lends to a merge and a retention; payloads are otherwise opaque.

use crate::{Distinct, Frame, Shape};

/// Functions that read a payload. Without them every frame counts as part of the live stream, a number identifies a message whatever
/// its content, and a takeover knows no receive times.
#[derive(Debug)]
pub struct Inspector<P> {
    /// [`Shape::of`] the payload.
    pub shape: fn(&P) -> Shape,
    /// A hash of the payload's bytes; 0 if they are not available.
    pub content: fn(&P) -> u64,
    /// When this node received the frame, in milliseconds on the clock of [`Takeover`](crate::Takeover).
    pub received_ms: fn(&P) -> u64,
}

impl<P> Clone for Inspector<P> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<P> Copy for Inspector<P> {}

impl<P> Default for Inspector<P> {
    fn default() -> Self {
        Self { shape: |_| Shape::UNKNOWN, content: |_| 0, received_ms: |_| 0 }
    }
}

impl<P> Inspector<P> {
    /// What tells two messages with the same number apart; 0 for a message without a number.
    #[inline]
    pub(crate) fn content_of(&self, frame: &Frame<P>, distinct: Distinct) -> u64 {
        if distinct.is_numbered(frame.fingerprint) { (self.content)(&frame.payload) } else { 0 }
    }
}
