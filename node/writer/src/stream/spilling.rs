//! Decides when a stream's backlog is copied to disk, evicted from memory, and read back (docs/adr/0031).
//!
//! Once spilling has begun, the whole backlog is copied, so that a restart finds it. The newest frames stay in memory,
//! as the relay may need them.

use bytes::Bytes;
use twinfeed_dedup::{RecordId, SubscriptionId};

use super::WriterStream;
use crate::{
    io::{Now, SpillRequest, SpillResult},
    settings::WhenFull,
    spill::{self, Segment, SegmentContents, SpilledFrame},
    stream::phase::StreamPhase,
};

/// Time after which a waiting frame starts a spill; far longer than a normal commit.
const STALE_MS: u64 = 1_000;
/// Interval between copies, which bounds what a killed process loses of its spill.
const COPY_EVERY_MS: u64 = 200;

/// The state that schedules the next copy.
#[derive(Debug, Default)]
pub(super) struct CopySchedule {
    at_ms: u64,
    /// The oldest waiting frame at `at_ms`.
    oldest: Option<(SubscriptionId, u64)>,
}

impl WriterStream {
    pub(crate) fn spilled(&mut self, result: SpillResult, now: Now) {
        match result {
            SpillResult::Found(segments) => self.spill.found(segments),
            SpillResult::Written(bytes) => self.spill.written(bytes),
            SpillResult::Refused(why) => self.reporter.spill_failed(&why, now),
            SpillResult::Read(Ok(bytes)) if self.reconciliation.is_some() => self.reconcile_segment(bytes, now),
            SpillResult::Read(Ok(bytes)) => self.restore(bytes, now),
            SpillResult::Read(Err(why)) => {
                self.spill.was_not_read(now.ms());
                self.reporter.spill_failed(&why, now);
            }
        }
    }

    /// Takes the pending file operations, including the next read.
    pub(crate) fn take_spill_requests(&mut self, now: Now) -> impl Iterator<Item = SpillRequest> {
        let holder = |sequence| self.spill.segments.partition_point(|of| of.contents.last_sequence() < Some(sequence));
        let next = match (&self.reconciliation, &self.phase) {
            (Some(reconciliation), _) => Some(reconciliation.segments()),
            (None, StreamPhase::Owner(owner)) if !self.is_leaving => owner.merge.awaited().map(holder),
            (None, _) => None,
        };
        if let Some(position) = next {
            self.spill.read(position, now.ms());
        }
        self.spill.take_requests()
    }

    /// Brings memory use within the buffer limit, as far as the spill has space.
    pub(super) fn tick_spill(&mut self, now: Now) {
        self.release_spilled();
        let bytes_max = self.spill_bytes_max();
        if bytes_max > 0 && self.is_copy_due(now.ms()) {
            self.copy();
        }
        while self.held_bytes() > self.settings.buffer_bytes_max && self.evict() {}
        self.reporter.spilling(self.spill.bytes(), bytes_max, now);
    }

    /// Copies the rest of the backlog to a spill in use, as no more frames will arrive.
    pub(super) fn complete_spill(&mut self) {
        self.release_spilled();
        if self.spill.is_in_use() {
            self.copy();
        }
    }

    fn spill_bytes_max(&self) -> u64 {
        if let WhenFull::Spill { bytes_max } = self.settings.when_full { bytes_max } else { 0 }
    }

    fn is_copy_due(&mut self, now_ms: u64) -> bool {
        // Start at half the limit, so that the disk has time to write before the buffer overflows.
        let is_pressed = self.held_bytes() > self.settings.buffer_bytes_max / 2;
        if self.reconciliation.is_some() {
            return is_pressed && self.grace_bytes() == 0;
        }
        let is_in_use = self.spill.is_in_use();
        if !is_pressed && now_ms < self.copying.at_ms + if is_in_use { COPY_EVERY_MS } else { STALE_MS } {
            return false;
        }
        let oldest = uncopied(&self.phase, 0).next().map(|frame| (frame.subscription, frame.index));
        let before = std::mem::replace(&mut self.copying, CopySchedule { at_ms: now_ms, oldest });
        is_pressed || is_in_use || before.oldest == oldest
    }

    fn copy(&mut self) {
        let bytes_max = self.spill_bytes_max();
        let buffer_bytes_max = self.settings.buffer_bytes_max;
        let mut frames = uncopied(&self.phase, self.spill.last_sequence()).peekable();
        let ends: Vec<SpilledFrame> =
            std::iter::from_fn(|| self.spill.append(&mut frames, bytes_max, buffer_bytes_max)).collect();
        drop(frames);
        if let Some(retention) = self.phase.retention() {
            ends.iter().for_each(|last| retention.copied(last.subscription, last.index));
        }
    }

    /// Evicts the next spilled data from memory. Returns whether there was any.
    pub(super) fn evict(&mut self) -> bool {
        match &mut self.phase {
            StreamPhase::Owner(owner) => owner.merge.evict(self.spill.last_sequence()),
            phase => phase.retention().is_some_and(|retention| retention.evict()),
        }
    }

    /// Removes the segments whose frames are all in the topic.
    pub(super) fn release_spilled(&mut self) {
        match &self.phase {
            StreamPhase::Owner(owner) => {
                self.spill.keep(|contents| contents.last_sequence() > Some(owner.merge.committed_through()))
            }
            StreamPhase::Standby(standby) => self.spill.keep(|contents| match contents {
                SegmentContents::Frames(subscription, indices) => standby.retention.needs(*subscription, indices),
                // Once the topic has reached this node's subscription, it is past everything read earlier.
                _ => !standby.retention.is_redundant() && !standby.retention.has_position(),
            }),
            StreamPhase::Initialising(_) | StreamPhase::Fenced => {}
        }
    }

    fn restore(&mut self, bytes: Bytes, now: Now) {
        let (Some(Segment { contents, read_ms, .. }), StreamPhase::Owner(owner)) =
            (self.spill.was_read(), &mut self.phase)
        else {
            return;
        };
        let (frames, _) = spill::decode(bytes);
        let numbered: Vec<(u64, SpilledFrame)> = match &*contents {
            SegmentContents::Adopted { positions, sequences } => {
                let kept = positions.iter().cloned().flatten().map_while(|at| frames.get(at as usize).cloned());
                sequences.clone().zip(kept).collect()
            }
            _ => frames.into_iter().filter_map(|frame| Some((frame.record?.sequence, frame))).collect(),
        };
        let frames =
            numbered.into_iter().map(|(sequence, frame)| (sequence, frame.into_frame(&self.settings.identity)));
        let missing = owner.merge.restore(contents.last_sequence().unwrap_or(0), frames);
        let (from_ms, to_ms) = *read_ms;
        self.reporter.spill_damaged(missing, from_ms, to_ms, now);
    }
}

/// Returns the pending frames that are not on disk, oldest first, including the batch in flight: its commit may fail.
fn uncopied(phase: &StreamPhase, last_sequence: u64) -> Box<dyn Iterator<Item = SpilledFrame> + '_> {
    let retention = match phase {
        StreamPhase::Standby(standby) => &standby.retention,
        StreamPhase::Initialising(init) => &init.retention,
        StreamPhase::Owner(owner) => {
            let in_flight = owner.in_flight.iter().filter(move |record| record.sequence > last_sequence);
            let record = |sequence| Some(RecordId { epoch: owner.epoch.0, sequence });
            let waiting = owner.merge.waiting_after(last_sequence);
            let waiting = waiting.map(move |(sequence, frame)| SpilledFrame::of_frame(frame, record(sequence)));
            return Box::new(in_flight.map(SpilledFrame::of_record).chain(waiting));
        }
        StreamPhase::Fenced => return Box::new(std::iter::empty()),
    };
    Box::new(retention.uncopied().map(|frame| SpilledFrame::of_frame(frame, None)))
}
