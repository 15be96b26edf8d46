//! Reconciles the spill with the topic in a takeover: before the stream goes live, every segment is read once and
//! compared with the tail. The producer has fenced all others, so the topic does not change meanwhile. The writer's
//! other streams do not wait.

use std::ops::Range;

use bytes::Bytes;
use twinfeed_dedup::SpillReconciler;

use super::{WriterStream, takeover::TopicReading};
use crate::{
    io::{Now, StreamTopicState},
    spill::{self, SegmentContents, SpilledFrame, UNWRITTEN_BYTES_MAX},
    stream::phase::{InitPhase, StreamPhase},
};

#[derive(Debug)]
pub(super) struct SpillReconciliation {
    reconciler: SpillReconciler,
    /// The lookup result, whose tail has moved into the sieve.
    found: StreamTopicState,
    tail_records: usize,
    /// The sieve positions of each segment processed so far.
    seen: Vec<Range<u64>>,
    /// Receive time of the first frame left by an earlier role or process.
    left_from_ms: Option<u64>,
    /// For each damaged segment: the number of missing frames, and the range of their receive times.
    damaged: Vec<(u64, (u64, u64))>,
}

impl SpillReconciliation {
    pub(super) fn segments(&self) -> usize {
        self.seen.len()
    }
}

impl WriterStream {
    pub(super) fn begin_reconciliation(&mut self, init: &InitPhase, mut topic_state: StreamTopicState) {
        self.cancel_reconciliation();
        let tail_records = topic_state.tail.len();
        let tail = std::mem::take(&mut topic_state.tail);
        let reconciler = SpillReconciler::new(&init.retention, tail, topic_state.last_received_at_ms.unwrap_or(0));
        let seen = Vec::new();
        let damaged = Vec::new();
        self.reconciliation = Some(Box::new(SpillReconciliation {
            reconciler,
            found: topic_state,
            tail_records,
            seen,
            left_from_ms: None,
            damaged,
        }));
    }

    /// Cancels the reconciliation, as its view of the topic is obsolete.
    pub(super) fn cancel_reconciliation(&mut self) {
        if self.reconciliation.take().is_some() {
            self.spill.give_up_reading();
        }
    }

    /// Returns by how much the buffer limit may be exceeded now. No new segment is started while the last one is being
    /// read, or the reconciliation might never catch up with a fast feed.
    pub(super) fn grace_bytes(&self) -> usize {
        let is_at_end = self
            .reconciliation
            .as_ref()
            .is_some_and(|reconciliation| reconciliation.segments() + 1 >= self.spill.segments.len());
        let has_space = self.held_bytes() <= self.settings.buffer_bytes_max.saturating_add(UNWRITTEN_BYTES_MAX);
        if is_at_end && has_space { UNWRITTEN_BYTES_MAX } else { 0 }
    }

    /// Processes the next segment.
    pub(super) fn reconcile_segment(&mut self, bytes: Bytes, now: Now) {
        // Frames on disk must be written from there, or the owner would spill them again and a restart would find them twice.
        while self.evict() {}
        let (Some(segment), Some(reconciliation), StreamPhase::Initialising(init)) =
            (self.spill.was_read(), &mut self.reconciliation, &self.phase)
        else {
            return;
        };
        let (frames, is_whole) = spill::decode(bytes);
        let from = reconciliation.reconciler.position();
        let mut found = 0;
        if segment.contents == SegmentContents::Leftover {
            let times = || frames.iter().map(SpilledFrame::read_ms);
            segment.read_ms = times().min().zip(times().max()).unwrap_or_default();
            reconciliation.left_from_ms = reconciliation.left_from_ms.or(times().min());
        }
        for spilled in frames {
            let record = spilled.record;
            let read_ms = spilled.read_ms();
            let frame = spilled.into_frame(&self.settings.identity);
            if segment.contents == SegmentContents::Leftover {
                reconciliation.reconciler.observe_leftover(&frame, record, read_ms);
            } else if reconciliation.reconciler.observe_copy(&init.retention, &frame, read_ms) {
                found += 1;
            }
        }
        reconciliation.seen.push(from..reconciliation.reconciler.position());
        if let SegmentContents::Frames(subscription, indices) = &segment.contents {
            let missing = init.retention.evicted(*subscription, indices).saturating_sub(found);
            reconciliation.damaged.extend((missing > 0).then_some((missing, segment.read_ms)));
        } else if !is_whole {
            self.reporter.spill_torn(segment.number, now);
        }
        if reconciliation.segments() == self.spill.segments.len() {
            self.adopt(now);
        }
    }

    /// Goes live, with the spilled frames that the topic lacks as the first records of the epoch.
    fn adopt(&mut self, now: Now) {
        let (Some(reconciliation), StreamPhase::Initialising(mut init)) =
            (self.reconciliation.take(), std::mem::replace(&mut self.phase, StreamPhase::Fenced))
        else {
            unreachable!("a spill is only reconciled in the Opening phase");
        };
        let SpillReconciliation { reconciler, found, tail_records, seen, left_from_ms, damaged } = *reconciliation;
        let through_ms = self.complete_through(&init, &found, now).or(left_from_ms).or(self.read_since_ms);
        let reconciled = reconciler.finish(&mut init.retention, |payload| payload.received_at_ns / 1_000_000);
        // Frames on disk that continue the topic without a hole are as good as written.
        let through_ms = through_ms.map(|through_ms| match reconciled.whole_until_ms {
            Some(whole_until_ms) => whole_until_ms,
            None => through_ms.min(reconciled.doubt_from_ms.unwrap_or(u64::MAX)),
        });
        let mut next = 1;
        for (segment, seen) in self.spill.segments.iter_mut().zip(seen) {
            let within = |kept: Range<u64>| kept.start - seen.start..kept.end - seen.start;
            let positions: Vec<Range<u64>> = reconciled.kept.within(seen.clone()).map(within).collect();
            let sequences = next..next + positions.iter().map(|kept| kept.end - kept.start).sum::<u64>();
            next = sequences.end;
            segment.contents = if sequences.is_empty() {
                SegmentContents::Leftover
            } else {
                SegmentContents::Adopted { positions, sequences }
            };
        }
        self.spill.keep(|contents| *contents != SegmentContents::Leftover);
        for (missing, (from_ms, to_ms)) in damaged {
            self.reporter.spill_damaged(missing, from_ms, to_ms, now);
        }
        self.reporter.spill_reconciled(reconciled.kept.len(), now);
        init.is_reconciled = true;
        self.go_live(init, TopicReading { found, tail_records }, through_ms, now);
        // A standby may have sent `Hello` meanwhile.
        self.request_hello();
    }
}
