//! The frame buffer of a subscription that is not aligned yet, and the schedule of its alignment attempts.
//!
//! The merge fills the buffer and drains it on alignment. Attempts are spaced in proportion to their cost, so the cost
//! per frame is constant however long the alignment takes.

use std::collections::VecDeque;

use crate::evidence::{FrameSample, PREAMBLE_FRAMES_MAX};
use crate::{Fingerprint, Frame, MergeOptions};

/// While either subscription delivers, an attempt is made after a quarter more frames, or after this time and one more frame.
const ATTEMPT_FRAMES_MIN: u64 = 4;
const ATTEMPT_MS_MIN: u64 = 100;
/// Interval between attempts while no frame arrives: silence is evidence too.
const ATTEMPT_MS_IDLE: u64 = 250;
/// Timed attempts are at least one millisecond apart per this many buffered frames.
const FRAMES_PER_MS: u64 = 4;
/// Minimum number of ring frames to compare; four times the buffer length is used if that is more.
const COMPARED_FRAMES_MIN: usize = 400;
/// A shuffled replay has this many written messages in order by chance less than once in a million times.
const ORDERED_MESSAGES_MIN: u64 = 10;

/// How far a subscription has replayed messages that are written already. Only messages with a cursor count.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ReplayProgress {
    /// The latest such message.
    pub(crate) last: Option<Fingerprint>,
    /// When the first message arrived that follows it and was not written.
    pub(crate) new_since_ms: Option<u64>,
    /// The number of such messages, and whether one of them was written before its predecessor in the replay.
    pub(crate) known: u64,
    pub(crate) is_disordered: bool,
    /// A message that is not known to be written has preceded them all.
    pub(crate) begins_unknown: bool,
}

impl ReplayProgress {
    /// Returns whether the replay comes oldest first, as far as that matters. Unknown messages at its start are older than the
    /// written ones only if so many of those are in order that it cannot be chance.
    pub(crate) fn ascends(self) -> bool {
        !self.is_disordered && (!self.begins_unknown || self.known >= ORDERED_MESSAGES_MIN)
    }
}

/// What is known about a subscription that was read beside its predecessor; see `merge::handover`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Overlap {
    /// How far the stream was complete when the predecessor ended.
    pub(crate) complete_through_ms: u64,
    /// The frames that were set aside have reached the merge by this time.
    pub(crate) delivered_by_ms: u64,
}

#[derive(Debug)]
pub(crate) struct Joining<P> {
    frames: VecDeque<(FrameSample, Frame<P>)>,
    bytes: usize,
    frames_max: usize,
    bytes_max: usize,
    received: u64,
    attempt_at: u64,
    attempted_ms: u64,
    /// Frames of both subscriptions at the last attempt.
    attempted_frames: u64,
    /// A mark has arrived since the last attempt.
    has_new_evidence: bool,
    /// Set while the reference is silent although the feed is not: when it delivered its last new message.
    pub(crate) reference_silent_since_ms: Option<u64>,
    /// The window entries of the frames that were written without alignment, because their channel was added.
    pub(crate) written: Vec<u64>,
    /// Start of the period in which every attempt has found that one side omits messages.
    pub(crate) lacking_since_ms: Option<u64>,
    /// Start of the period without a live reference.
    pub(crate) no_reference_since_ms: Option<u64>,
    /// When the subscription started to wait for alignment.
    pub(crate) since_ms: u64,
    /// It lost its alignment by falling too far behind. Its frames are a backlog until its side is known to have caught up.
    pub(crate) lags: bool,
    pub(crate) replay: ReplayProgress,
    pub(crate) overlap: Option<Overlap>,
}

impl<P> Joining<P> {
    pub(crate) fn new(options: &MergeOptions, since_ms: u64) -> Self {
        Self {
            frames: VecDeque::new(),
            bytes: 0,
            frames_max: options.joining_frames_max,
            bytes_max: options.joining_bytes_max,
            received: 0,
            attempt_at: ATTEMPT_FRAMES_MIN,
            attempted_frames: 0,
            has_new_evidence: false,
            reference_silent_since_ms: None,
            written: Vec::new(),
            attempted_ms: since_ms,
            lacking_since_ms: None,
            no_reference_since_ms: None,
            since_ms,
            lags: false,
            replay: ReplayProgress::default(),
            overlap: None,
        }
    }

    /// Returns whether a frame fits without an eviction. The first frame always fits.
    pub(crate) fn has_capacity(&self, frame_bytes: usize) -> bool {
        self.frames.is_empty()
            || (self.frames.len() < self.frames_max && self.bytes.saturating_add(frame_bytes) <= self.bytes_max)
    }

    pub(crate) fn push(&mut self, sample: FrameSample, frame: Frame<P>) {
        self.bytes += frame.bytes;
        self.frames.push_back((sample, frame));
        self.received += 1;
    }

    /// Removes the oldest frame.
    pub(crate) fn evict(&mut self) -> Option<(FrameSample, Frame<P>)> {
        let (sample, frame) = self.frames.pop_front()?;
        self.bytes -= frame.bytes;
        Some((sample, frame))
    }

    /// Removes all buffered frames, as if they had not arrived.
    pub(crate) fn take_frames(&mut self) -> VecDeque<(FrameSample, Frame<P>)> {
        self.received -= self.frames.len() as u64;
        self.bytes = 0;
        std::mem::take(&mut self.frames)
    }

    /// Brings the next attempt forward, because a mark has arrived.
    pub(crate) fn note_evidence(&mut self) {
        self.has_new_evidence = true;
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the newest `frames` frames, in arrival order.
    pub(crate) fn newest(&self, frames: usize) -> impl Iterator<Item = &Frame<P>> {
        self.frames.range(self.frames.len().saturating_sub(frames)..).map(|(_, frame)| frame)
    }

    pub(crate) fn len(&self) -> usize {
        self.frames.len()
    }

    pub(crate) fn received(&self) -> u64 {
        self.received
    }

    /// Returns when the oldest buffered frame arrived.
    pub(crate) fn first_ms(&self) -> Option<u64> {
        self.frames.front().map(|(sample, _)| sample.at_ms)
    }

    /// Returns when its node received the oldest buffered frame, at the latest. That precedes [`Self::first_ms`] if the frame has
    /// waited for a relay. `received_ms` is on that node's clock, so only its differences are used.
    pub(crate) fn first_received_ms(&self, received_ms: fn(&P) -> u64) -> Option<u64> {
        let ((_, first), (sample, last)) = self.frames.front().zip(self.frames.back())?;
        Some(sample.at_ms.saturating_sub(received_ms(&last.payload).saturating_sub(received_ms(&first.payload))))
    }

    /// Returns whether an alignment attempt is due, and if so schedules the next. `reference_frames` is the other
    /// subscription's frame count.
    pub(crate) fn attempts(&mut self, reference_frames: u64, now_ms: u64) -> bool {
        let frames = self.received + reference_frames;
        let pause_ms = if frames == self.attempted_frames { ATTEMPT_MS_IDLE } else { ATTEMPT_MS_MIN };
        let pause_ms = if self.has_new_evidence { 0 } else { pause_ms };
        let pause_ms = pause_ms.max(self.frames.len() as u64 / FRAMES_PER_MS);
        // Subscriptions that started together can be distinguished from equal preambles only while their counts are equal.
        let is_level = self.received == reference_frames
            && frames != self.attempted_frames
            && self.received <= PREAMBLE_FRAMES_MAX;
        let is_due = is_level || self.received >= self.attempt_at || now_ms >= self.attempted_ms + pause_ms;
        if is_due {
            self.has_new_evidence = false;
            self.attempted_ms = now_ms;
            self.attempted_frames = frames;
            self.attempt_at = self.received + ATTEMPT_FRAMES_MIN.max(self.received / 4);
        }
        is_due
    }

    /// Returns the number of frames at the end of the ring that an attempt compares.
    pub(crate) fn compared_frames(&self) -> usize {
        COMPARED_FRAMES_MIN.max(4 * self.frames.len())
    }

    pub(crate) fn samples(&self) -> impl Iterator<Item = FrameSample> {
        self.frames.iter().map(|(sample, _)| *sample)
    }

    /// Returns the buffered frames, oldest first.
    pub(crate) fn into_frames(self) -> VecDeque<(FrameSample, Frame<P>)> {
        self.frames
    }
}
