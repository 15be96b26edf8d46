//! The pending messages for the standby, and the commit that each of its frames is waiting for.
//!
//! The merge keeps one per standby. Frames are resolved individually, because a later frame can reach the topic first.
//! The cost of an ack is proportional to its size, not to the number of waiting frames.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::{Ack, Fingerprint, RecordId, Resolved, SubscriptionId, ToStandby, shrink};

#[derive(Debug, Default)]
pub(crate) struct PendingAcks {
    /// Frames by the sequence that has to be committed before they are resolved.
    waiting: BinaryHeap<Reverse<UnresolvedRun>>,
    /// The most recent run, while it can still grow.
    latest: Option<UnresolvedRun>,
    waiting_frames: usize,
    resolved: Vec<Resolved>,
    messages: Vec<ToStandby>,
    last_sent: Option<StandbyState>,
}

/// A run of consecutive frames with consecutive records. A backlog of any length is usually a single run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct UnresolvedRun {
    sequence: u64,
    subscription: SubscriptionId,
    index: u64,
    record: RecordId,
    frames: u64,
}

impl UnresolvedRun {
    /// Returns the run without its first `frames` frames.
    fn after(self, frames: u64) -> Self {
        Self {
            sequence: self.sequence + frames,
            index: self.index + frames,
            record: RecordId { sequence: self.record.sequence + frames, ..self.record },
            frames: self.frames - frames,
            ..self
        }
    }
}

/// The state of the standby's subscription, as reported in an ack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StandbyState {
    pub(crate) subscription: SubscriptionId,
    pub(crate) aligned: bool,
    pub(crate) whole: bool,
    pub(crate) redundant: bool,
}

impl PendingAcks {
    /// Resolves the frame as soon as `sequence` is committed.
    pub(crate) fn resolve_after(&mut self, sequence: u64, frame: Resolved) {
        let Resolved { subscription, index, record } = frame;
        let next = UnresolvedRun { sequence, subscription, index, record, frames: 0 };
        self.waiting_frames += 1;
        match &mut self.latest {
            Some(run) if run.after(run.frames) == next => run.frames += 1,
            latest => self.waiting.extend(latest.replace(UnresolvedRun { frames: 1, ..next }).map(Reverse)),
        }
    }

    /// Resolves the frame now. Index 0 removes the record from the surplus.
    pub(crate) fn resolve(&mut self, frame: Resolved) {
        self.resolved.push(frame);
    }

    pub(crate) fn send_surplus(&mut self, subscription: SubscriptionId, snapshot: Vec<u8>) {
        self.messages.push(ToStandby::Surplus { subscription, snapshot });
    }

    /// Queues an ack. An ack without changes is skipped, unless it reports a commit (`unseen` is `Some`).
    pub(crate) fn ack(&mut self, standing: StandbyState, committed: u64, unseen: Option<Vec<(RecordId, Fingerprint)>>) {
        self.waiting.extend(self.latest.take_if(|run| run.sequence <= committed).map(Reverse));
        while let Some(&Reverse(run)) = self.waiting.peek()
            && run.sequence <= committed
        {
            self.waiting.pop();
            let done = run.frames.min(committed - run.sequence + 1);
            let resolved = |UnresolvedRun { subscription, index, record, .. }| Resolved { subscription, index, record };
            self.resolved.extend((0..done).map(|frames| resolved(run.after(frames))));
            self.waiting.extend((done < run.frames).then(|| Reverse(run.after(done))));
            self.waiting_frames -= done as usize;
        }
        if let Some(capacity) = shrink::shrunk_capacity(self.waiting.len(), self.waiting.capacity()) {
            self.waiting.shrink_to(capacity);
        }
        if unseen.is_none() && self.resolved.is_empty() && self.last_sent == Some(standing) {
            return;
        }
        self.last_sent = Some(standing);
        let StandbyState { subscription, aligned, whole, redundant } = standing;
        let resolved = std::mem::take(&mut self.resolved);
        let unseen = unseen.unwrap_or_default();
        self.messages.push(ToStandby::Ack(Ack { subscription, unseen, resolved, aligned, whole, redundant }));
    }

    /// Returns whether this state differs from the last one sent to the standby.
    pub(crate) fn has_changed(&self, standing: StandbyState) -> bool {
        self.last_sent.is_some_and(|reported| reported != standing)
    }

    pub(crate) fn has_resolved(&self) -> bool {
        !self.resolved.is_empty()
    }

    pub(crate) fn take_messages(&mut self) -> Vec<ToStandby> {
        std::mem::take(&mut self.messages)
    }

    pub(crate) fn unacked_frames(&self) -> usize {
        self.waiting_frames + self.resolved.len()
    }
}
