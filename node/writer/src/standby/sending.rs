//! Chooses what a standby sends to the owner next: its greeting, confirmations, answers, and the frames or fingerprints
//! of its subscriptions.

use std::ops::Range;

use twinfeed_dedup::{Fingerprint, SubscriptionId};

use super::{PendingAnswer, StandbySessionState, StreamStandby};
use crate::{frame::Frame, relay::StandbyMessage};

/// Maximum number of frames in one relay message: about 64 KiB of typical frames.
const RELAY_FRAMES_MAX: usize = 256;
const RELAY_BYTES_MAX: usize = 512 * 1024;
/// Maximum number of fingerprints in one relay message.
const DIGESTS_MAX: usize = 2_048;

/// The relay state of one of this node's subscriptions. Its start, its frames and its end are sent in that order.
#[derive(Debug)]
pub(super) struct QueuedSubscription {
    pub(super) id: SubscriptionId,
    pub(super) ended: bool,
    pub(super) announced: bool,
    pub(super) end_announced: bool,
    /// The next index to send in this session. `None`: start at the first retained frame.
    pub(super) cursor: Option<u64>,
}

/// The change that sending a message makes to the queue.
#[derive(Debug)]
enum QueueProgress {
    Announced,
    Frames { next: u64 },
    End,
}

impl QueuedSubscription {
    pub(super) fn new(id: SubscriptionId) -> Self {
        Self { id, ended: false, announced: false, end_announced: false, cursor: None }
    }

    fn advance(&mut self, sent: QueueProgress) {
        match sent {
            QueueProgress::Announced => self.announced = true,
            QueueProgress::Frames { next } => self.cursor = Some(next),
            QueueProgress::End => self.end_announced = true,
        }
    }
}

impl StreamStandby {
    /// Returns the next message for the owner: first `Hello`, then confirmations, then the data that the owner lacks.
    pub(crate) fn next_message(&mut self) -> Option<StandbyMessage> {
        match self.session {
            StandbySessionState::None => return None,
            StandbySessionState::Greeting => {
                self.session = StandbySessionState::Greeted;
                self.confirmation_due = true;
                return Some(StandbyMessage::Hello { incarnation: self.incarnation });
            }
            StandbySessionState::Greeted | StandbySessionState::Established => {}
        }
        // Before frames: an owner whose acks are not confirmed drops its standby, however many frames it receives.
        if std::mem::take(&mut self.confirmation_due) {
            self.confirmed = self.received_through;
            return Some(StandbyMessage::ReceivedThrough(self.received_through));
        }
        if self.session == StandbySessionState::Greeted {
            return None;
        }
        while self.queue.front().is_some_and(|queued| queued.end_announced) {
            self.queue.pop_front();
        }
        // Before later frames: on a busy feed the answer would otherwise never be sent.
        if self.answer.as_ref().is_some_and(|answer| self.has_sent(answer.through)) {
            return self.answer.take().map(|PendingAnswer { asked_at_ms, .. }| StandbyMessage::AllSent { asked_at_ms });
        }
        if let Some((id, wanted)) = self.wanted.take() {
            return Some(self.contents(id, wanted));
        }
        let next = (0..self.queue.len()).find_map(|position| Some((position, self.message_of(position)?)));
        let (position, (message, after)) = next?;
        self.queue[position].advance(after);
        Some(message)
    }

    /// Returns whether every frame before this subscription and index has been sent.
    pub(super) fn has_sent(&self, through: Option<(SubscriptionId, u64)>) -> bool {
        let Some(queued) = self.queue.front() else { return true };
        match through {
            // An earlier subscription has not been sent completely.
            Some((id, _)) if queued.id != id => !self.queue.iter().any(|queued| queued.id == id),
            Some((id, index)) => {
                let mut waiting = self.retention.retained_from(id, queued.cursor.unwrap_or(0));
                queued.announced && waiting.next().is_none_or(|frame| frame.index >= index)
            }
            None => !queued.ended,
        }
    }

    fn message_of(&self, position: usize) -> Option<(StandbyMessage, QueueProgress)> {
        let queued = &self.queue[position];
        if !queued.announced {
            return Some((StandbyMessage::Subscription(Some(queued.id.0)), QueueProgress::Announced));
        }
        if let Some((message, next)) = self.frames_from(queued.id, queued.cursor.unwrap_or(0)) {
            return Some((message, QueueProgress::Frames { next }));
        }
        (queued.ended && !queued.end_announced).then_some((StandbyMessage::Subscription(None), QueueProgress::End))
    }

    /// Returns the next part of the requested payloads. The rest follows in further messages.
    fn contents(&mut self, id: SubscriptionId, wanted: Range<u64>) -> StandbyMessage {
        let limit = usize::try_from(wanted.end - wanted.start).unwrap_or(RELAY_FRAMES_MAX);
        let (first_index, mut frames) = self.whole_frames(id, wanted.start, limit.min(RELAY_FRAMES_MAX));
        if first_index != wanted.start {
            frames.clear(); // the first was dropped because the buffer is full
        }
        let next = first_index + frames.len() as u64;
        self.wanted = (!frames.is_empty() && next < wanted.end).then_some((id, next..wanted.end));
        StandbyMessage::Contents { subscription: id.0, first_index: wanted.start, frames }
    }

    /// Returns the next frames to send. Once aligned, fingerprints suffice, as the owner has most payloads itself.
    fn frames_from(&self, id: SubscriptionId, from: u64) -> Option<(StandbyMessage, u64)> {
        let is_aligned = self.retention.is_aligned() && self.retention.subscription() == Some(id);
        if is_aligned && self.in_full_until_ms.is_none() && !self.owner_ledger.wants_payloads {
            return self.digests_from(id, from);
        }
        let (first_index, frames) = self.whole_frames(id, from, RELAY_FRAMES_MAX);
        let next = first_index + frames.len() as u64;
        (!frames.is_empty()).then_some((StandbyMessage::Frames { subscription: id.0, first_index, frames }, next))
    }

    fn digests_from(&self, id: SubscriptionId, from: u64) -> Option<(StandbyMessage, u64)> {
        let mut frames = self.retention.retained_from(id, from).peekable();
        let first = frames.peek()?;
        let first_index = first.index;
        let received_at_ns = first.payload.received_at_ns;
        let in_a_row = (first_index..).zip(frames).take_while(|(index, frame)| frame.index == *index);
        let fingerprints: Vec<Fingerprint> = in_a_row.map(|(_, frame)| frame.fingerprint).take(DIGESTS_MAX).collect();
        let next = first_index + fingerprints.len() as u64;
        Some((StandbyMessage::Digests { subscription: id.0, first_index, received_at_ns, fingerprints }, next))
    }

    /// Returns the index of the first frame, and up to `frames_max` consecutive frames.
    fn whole_frames(&self, id: SubscriptionId, from: u64, frames_max: usize) -> (u64, Vec<Frame>) {
        let mut frames = Vec::new();
        let mut bytes = 0;
        let mut first_index = from;
        for frame in self.retention.retained_from(id, from).take(frames_max) {
            if frames.is_empty() {
                first_index = frame.index;
            } else if frame.index != first_index + frames.len() as u64 {
                break; // a resolved frame between: the owner has it already
            }
            bytes += frame.payload.bytes.len();
            frames.push(Frame {
                kind: frame.payload.kind,
                payload: frame.payload.bytes.clone(),
                received_at_ns: frame.payload.received_at_ns,
            });
            if bytes > RELAY_BYTES_MAX {
                break;
            }
        }
        (first_index, frames)
    }
}
