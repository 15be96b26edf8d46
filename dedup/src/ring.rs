//! The ring of an aligned subscription's recent frames, in order. Joining subscriptions are aligned against it.
//!
//! Bounded by frames and, above a minimum, by age. Alignment reads it; the merge pushes into it.

use std::collections::VecDeque;

use crate::{Fingerprint, MergeOptions};

/// A delivered frame and the ordinal of its window entry.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RingFrame {
    pub(crate) fingerprint: Fingerprint,
    pub(crate) ordinal: u64,
    /// Position within its subscription.
    pub(crate) index: u64,
    pub(crate) at_ms: u64,
}

#[derive(Debug)]
pub(crate) struct Ring {
    frames: VecDeque<RingFrame>,
    /// Monotonic queue for the sliding minimum of the ordinals; the front is the lowest. Ordinals are not sorted, especially
    /// after a takeover, where the entries of the topic's tail precede those of all frames.
    lows: VecDeque<u64>,
    frames_max: usize,
    span_ms: u64,
}

impl Ring {
    pub(crate) fn new(options: &MergeOptions) -> Self {
        Self {
            frames: VecDeque::new(),
            lows: VecDeque::new(),
            frames_max: options.ring_frames_max,
            span_ms: options.span_ms,
        }
    }

    pub(crate) fn push(&mut self, past: RingFrame) {
        // Remove at most two per push, to shrink without a stall. Remove first: exceeding a power of two doubles the capacity.
        for _ in 0..2 {
            let Some(front) = self.frames.front() else { break };
            let is_old = front.at_ms.saturating_add(self.span_ms) < past.at_ms;
            if self.frames.len() >= self.frames_max || (is_old && self.frames.len() >= MergeOptions::RING_FRAMES_MIN) {
                self.lows.pop_front_if(|low| *low == front.ordinal);
                self.frames.pop_front();
            }
        }
        self.frames.push_back(past);
        while self.lows.pop_back_if(|low| *low > past.ordinal).is_some() {}
        self.lows.push_back(past.ordinal);
    }

    pub(crate) fn len(&self) -> usize {
        self.frames.len()
    }

    /// Returns the frames from position `from` on.
    pub(crate) fn since(&self, from: usize) -> impl Iterator<Item = &RingFrame> {
        self.frames.range(from.min(self.frames.len())..)
    }

    /// Returns the lowest ordinal in the ring. The ring needs no older entries.
    pub(crate) fn floor(&self) -> Option<u64> {
        self.lows.front().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FrameKind;

    #[test]
    fn the_floor_is_the_lowest_ordinal_at_every_moment() {
        let options = MergeOptions { ring_frames_max: MergeOptions::RING_FRAMES_MIN, ..MergeOptions::default() };
        let mut ring = Ring::new(&options);
        let fingerprint = Fingerprint::of(FrameKind::Text, b"x");
        // A permutation, because 7 and 1,000 are coprime.
        for step in 0..1_000 {
            ring.push(RingFrame { fingerprint, ordinal: step * 7 % 1_000, index: step, at_ms: step });
            let lowest = ring.since(0).map(|past| past.ordinal).min();
            assert_eq!(ring.floor(), lowest, "after {step} steps");
        }
        assert_eq!([ring.len(), ring.frames.capacity()], [MergeOptions::RING_FRAMES_MIN; 2]);
    }
}
