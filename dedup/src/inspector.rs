//! Payload accessors that the caller provides to a merge and a retention. Payloads are otherwise opaque.

use xxhash_rust::xxh3::xxh3_64;

use crate::{Distinct, Frame, Shape};

/// Functions that read a payload. Without them every frame counts as part of the live stream, a number identifies a message whatever
/// its content, and a takeover knows no receive times.
#[derive(Debug)]
pub struct Inspector<P> {
    /// The payload's bytes; empty if they are not available.
    pub bytes: fn(&P) -> &[u8],
    /// [`Shape::of`] the payload.
    pub shape: fn(&P) -> Shape,
    /// When this node received the frame, in milliseconds on the clock of [`TakeoverTimes`](crate::Takeover).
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
        Self { bytes: |_| &[], shape: |_| Shape::UNKNOWN, received_ms: |_| 0 }
    }
}

impl<P> Inspector<P> {
    /// Hashes the content, to distinguish messages with the same number; 0 if there is no number or the bytes are absent.
    #[inline]
    pub(crate) fn content_of(&self, frame: &Frame<P>, distinct: Distinct) -> u64 {
        let bytes = if distinct.is_numbered(frame.fingerprint) { (self.bytes)(&frame.payload) } else { &[] };
        if bytes.is_empty() { 0 } else { xxh3_64(bytes) }
    }
}
