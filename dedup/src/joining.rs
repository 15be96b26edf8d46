//! A joining subscription: the buffered frames of a subscription that is not aligned yet, and when to look again.
//!
//! The merge fills it and drains it on alignment. Attempts are spaced in proportion to their cost, so that a frame costs the same
//! however long the alignment takes.

use std::collections::VecDeque;

use crate::evidence::{PREAMBLE_FRAMES_MAX, Sample};
use crate::{Frame, Options};

/// While either subscription delivers, an attempt is made after a quarter more frames, or after this time and one more frame.
const ATTEMPT_FRAMES_MIN: u64 = 4;
const ATTEMPT_MS_MIN: u64 = 100;
/// Without a frame, an attempt is made this often: a silence is evidence too.
const ATTEMPT_MS_IDLE: u64 = 250;
/// An attempt is not repeated for time alone before a millisecond has passed for every so many buffered frames.
const FRAMES_PER_MS: u64 = 4;
/// Frames of the ring that are compared: this many, or four times the buffer if that is more.
const COMPARED_FRAMES_MIN: usize = 400;

#[derive(Debug)]
pub(crate) struct Joining<P> {
    frames: VecDeque<(Sample, Frame<P>)>,
    bytes: usize,
    frames_max: usize,
    bytes_max: usize,
    received: u64,
    attempt_at: u64,
    attempted_ms: u64,
    /// Frames of both subscriptions at the last attempt.
    attempted_frames: u64,
    /// The reference was found silent while this was its next index.
    pub(crate) silent_reference: Option<u64>,
    /// Since when all attempts have found that one of the two leaves messages out.
    pub(crate) lacking_since_ms: Option<u64>,
    /// Since when no live reference has been there to align with.
    pub(crate) alone_since_ms: Option<u64>,
    /// Since when it has been waiting for its place.
    pub(crate) since_ms: u64,
    /// It was aligned and fell too far behind: what it delivers first is old, until its side is known to be caught up.
    pub(crate) lags: bool,
}

impl<P> Joining<P> {
    pub(crate) fn new(options: &Options, since_ms: u64) -> Self {
        Self {
            frames: VecDeque::new(),
            bytes: 0,
            frames_max: options.joining_frames_max,
            bytes_max: options.joining_bytes_max,
            received: 0,
            attempt_at: ATTEMPT_FRAMES_MIN,
            attempted_frames: 0,
            silent_reference: None,
            attempted_ms: since_ms,
            lacking_since_ms: None,
            alone_since_ms: None,
            since_ms,
            lags: false,
        }
    }

    /// Whether a frame has room without another one leaving. The first always has.
    pub(crate) fn has_room(&self, frame_bytes: usize) -> bool {
        self.frames.is_empty()
            || (self.frames.len() < self.frames_max && self.bytes.saturating_add(frame_bytes) <= self.bytes_max)
    }

    pub(crate) fn push(&mut self, sample: Sample, frame: Frame<P>) {
        self.bytes += frame.bytes;
        self.frames.push_back((sample, frame));
        self.received += 1;
    }

    /// Removes the oldest frame.
    pub(crate) fn evict(&mut self) -> Option<Frame<P>> {
        let (_, frame) = self.frames.pop_front()?;
        self.bytes -= frame.bytes;
        Some(frame)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The newest frames, oldest of them first.
    pub(crate) fn newest(&self, frames: usize) -> impl Iterator<Item = &Frame<P>> {
        self.frames.range(self.frames.len().saturating_sub(frames)..).map(|(_, frame)| frame)
    }

    pub(crate) fn len(&self) -> usize {
        self.frames.len()
    }

    pub(crate) fn received(&self) -> u64 {
        self.received
    }

    /// When the oldest buffered frame arrived.
    pub(crate) fn first_ms(&self) -> Option<u64> {
        self.frames.front().map(|(sample, _)| sample.at_ms)
    }

    /// Whether an attempt to align is due; if so, plans the next. `reference_frames` counts the other subscription's frames.
    pub(crate) fn attempts(&mut self, reference_frames: u64, now_ms: u64) -> bool {
        let frames = self.received + reference_frames;
        let pause_ms = if frames == self.attempted_frames { ATTEMPT_MS_IDLE } else { ATTEMPT_MS_MIN };
        let pause_ms = pause_ms.max(self.frames.len() as u64 / FRAMES_PER_MS);
        // Subscriptions that started together are told from equal preambles while they are level.
        let is_level = self.received == reference_frames
            && frames != self.attempted_frames
            && self.received <= PREAMBLE_FRAMES_MAX;
        let is_due = is_level || self.received >= self.attempt_at || now_ms >= self.attempted_ms + pause_ms;
        if is_due {
            (self.attempted_ms, self.attempted_frames) = (now_ms, frames);
            self.attempt_at = self.received + ATTEMPT_FRAMES_MIN.max(self.received / 4);
        }
        is_due
    }

    /// Frames of the ring's end that an attempt compares with.
    pub(crate) fn compared_frames(&self) -> usize {
        COMPARED_FRAMES_MIN.max(4 * self.frames.len())
    }

    pub(crate) fn samples(&self) -> impl Iterator<Item = Sample> {
        self.frames.iter().map(|(sample, _)| *sample)
    }

    /// Hands out the buffered frames, oldest first.
    pub(crate) fn into_frames(self) -> VecDeque<(Sample, Frame<P>)> {
        self.frames
    }
}
