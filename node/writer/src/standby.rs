//! A stream's state at a standby: retains every frame until the owner resolves it, and relays it (see `sending`). A
//! second standby relays nothing; see `second_standby`.

pub(crate) mod kafka_probe;
mod marks;
mod second_standby;
mod sending;

use std::{collections::VecDeque, ops::Range};

use twinfeed_dedup::{Dropped, RecordId, Retention, SnapshotError, SubscriptionId, ToStandby};

use self::{
    marks::{MarkRelay, ReleasedMark},
    second_standby::SecondStandby,
    sending::QueuedSubscription,
};
use crate::{
    Epoch, gaps::messages::OwnerLedger, io::Offsets, relay::OwnerMessage, report::FailoverReason,
    standby::kafka_probe::KafkaProbe, stream::payload::Payload,
};

/// Time for which whole frames are sent after the owner has requested a payload: its subscription is behind or down.
const IN_FULL_MS: u64 = 1_000;
/// A frozen owner is replaced within this time of its last ack; one that merely cannot reach Kafka is replaced later.
const REACHED_MS_MIN: u64 = 1_000;
/// Silence after which the owner is presumed gone. A live owner sends several messages a second.
const OWNER_SILENT_MS_MAX: u64 = 5_000;
/// Maximum number of queued `Question`s. Further ones are dropped, as the owner sends about five a second.
const QUESTIONS_MAX: usize = 16;

/// State of a standby.
#[derive(Debug)]
pub(crate) struct StreamStandby {
    pub(crate) epoch: Epoch,
    pub(crate) retention: Retention<Payload>,
    /// Offsets of the last ack: where a takeover starts reading.
    pub(crate) acked: Option<Offsets>,
    pub(crate) kafka_probe: KafkaProbe,
    incarnation: u64,
    received_through: u64,
    session: StandbySessionState,
    /// A `ReceivedThrough` message is due.
    confirmation_due: bool,
    /// The last message number confirmed in this session.
    confirmed: u64,
    /// The owner's unanswered `Question`s, oldest first: when each was asked, and when it arrived.
    questions: VecDeque<(u64, u64)>,
    answer: Option<PendingAnswer>,
    /// When the last message from the owner arrived.
    pub(crate) received_at_ms: Option<u64>,
    /// The payloads that the owner has requested: a subscription and its indices.
    wanted: Option<(SubscriptionId, Range<u64>)>,
    in_full_until_ms: Option<u64>,
    /// The subscription that the owner reported as behind, and for how long.
    behind: Option<(SubscriptionId, u64)>,
    /// The time until which the owner has suspended reconnects.
    away_until_ms: Option<u64>,
    /// This node's subscriptions whose frames the owner may still need, oldest first. Only the last can be live.
    queue: VecDeque<QueuedSubscription>,
    second_standby: SecondStandby,
    /// For how long a second standby's subscription has been behind the topic.
    late_ms: u64,
    marks: MarkRelay,
    pub(crate) released_mark: ReleasedMark,
    pub(crate) owner_ledger: OwnerLedger,
    /// The time through which the owner has accounted for the refused symbols, on this node's monotonic clock.
    pub(crate) refused_through_ms: Option<u64>,
    /// The connection may still lack channels.
    pub(crate) is_subscribing: bool,
    /// When an owner last released a frame without naming a record for it.
    pub(crate) discarded_at_ms: u64,
}

/// A pending answer to a `Question`. Due once all frames before `through` (subscription and index) have been sent.
#[derive(Debug)]
struct PendingAnswer {
    asked_at_ms: u64,
    through: Option<(SubscriptionId, u64)>,
}

/// The state of the relay session with the owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StandbySessionState {
    None,
    /// `Hello` must be sent first.
    Greeting,
    /// `Hello` has been sent; waiting for the `Welcome` that says where to resume.
    Greeted,
    Established,
}

impl StreamStandby {
    /// Creates a standby with the frames that an earlier role on this node retained, if any.
    pub(crate) fn new(
        epoch: Epoch,
        retention: Retention<Payload>,
        live: Option<SubscriptionId>,
        incarnation: u64,
    ) -> Self {
        Self {
            epoch,
            retention,
            acked: None,
            kafka_probe: KafkaProbe::default(),
            incarnation,
            received_through: 0,
            session: StandbySessionState::None,
            confirmation_due: false,
            confirmed: 0,
            questions: VecDeque::new(),
            answer: None,
            received_at_ms: None,
            wanted: None,
            in_full_until_ms: None,
            behind: None,
            away_until_ms: None,
            queue: live.map(QueuedSubscription::new).into_iter().collect(),
            second_standby: SecondStandby::default(),
            late_ms: 0,
            marks: MarkRelay::default(),
            released_mark: ReleasedMark::default(),
            owner_ledger: OwnerLedger::default(),
            refused_through_ms: None,
            is_subscribing: false,
            discarded_at_ms: 0,
        }
    }

    /// Switches to a new owner or epoch. Retained frames stay; the former owner's guarantees no longer hold.
    pub(crate) fn new_owner(&mut self, epoch: Epoch, incarnation: u64) {
        self.epoch = epoch;
        self.incarnation = incarnation;
        self.received_through = 0;
        self.session = StandbySessionState::None;
        self.retention.new_owner();
        self.owner_ledger.mark_wanted_ms = None;
    }

    /// Switches to a new owner with a subscription whose position in the topic is known: it continues as `id`, from
    /// shortly before that position. Returns the number of frames that `id` already has.
    pub(crate) fn renamed(&mut self, id: SubscriptionId) -> u64 {
        self.queue.clear();
        self.queue.push_back(QueuedSubscription::new(id));
        self.marks.continuing = (!self.is_subscribing && self.late_ms == 0).then_some(id);
        self.retention.renamed(id)
    }

    /// Returns the offsets from which a takeover reads, if known: the topic's end when the retention was last updated.
    pub(crate) fn tail_offsets(&self) -> Option<&Offsets> {
        if self.retention.has_position() { Some(&self.second_standby.offsets) } else { self.acked.as_ref() }
    }

    /// Returns whether losing the owner now would lose nothing.
    pub(crate) fn is_redundant(&self) -> bool {
        self.retention.is_redundant() && self.late_ms == 0 && (self.retention.is_confirmed() || !self.is_subscribing)
    }

    /// Starts a relay session with the owner.
    pub(crate) fn owner_connected(&mut self) {
        self.session = StandbySessionState::Greeting;
        self.questions.clear();
        self.answer = None;
        self.behind = None;
        self.wanted = None;
    }

    /// Ends the session. Returns whether it had been established: an owner that is still initialising refuses sessions.
    pub(crate) fn session_ended(&mut self) -> bool {
        std::mem::replace(&mut self.session, StandbySessionState::None) == StandbySessionState::Established
    }

    /// Handles a message from the owner.
    pub(crate) fn handle_owner_message(
        &mut self,
        message: OwnerMessage,
        now_ms: u64,
    ) -> Result<OwnerMessageEffect, OwnerProtocolError> {
        self.received_at_ms = Some(now_ms);
        match message {
            OwnerMessage::Welcome { next } => return Ok(self.welcome(&next)),
            OwnerMessage::Greet => self.session = StandbySessionState::Greeting,
            OwnerMessage::Trail { committed, records } => {
                self.kafka_probe.progressed(now_ms);
                self.second_standby.receive(committed.into_iter().collect(), records, now_ms);
                self.second_standby.follow(&mut self.retention, now_ms);
            }
            // Meant for an earlier stream with this id. Unconfirmed messages are resent after the `Welcome`.
            OwnerMessage::Question { .. } | OwnerMessage::Merge { .. } | OwnerMessage::Want { .. }
                if self.session != StandbySessionState::Established => {}
            OwnerMessage::Want { subscription, first_index, frames } => {
                self.wanted = Some((SubscriptionId(subscription), first_index..first_index.saturating_add(frames)));
                self.in_full_until_ms = Some(now_ms + IN_FULL_MS);
            }
            OwnerMessage::Question { asked_at_ms, subscription, behind_ms, away_ms } => {
                self.away_until_ms = (away_ms > 0).then(|| now_ms.saturating_add(away_ms));
                self.marks.note_owner_clock(asked_at_ms, now_ms);
                if self.questions.len() < QUESTIONS_MAX {
                    self.questions.push_back((asked_at_ms, now_ms));
                }
                self.behind = (behind_ms > 0).then_some((SubscriptionId(subscription), behind_ms));
            }
            OwnerMessage::Merge { number, committed, message } => {
                // Resent after a broken session, although it had arrived.
                if number <= self.received_through {
                    return Ok(OwnerMessageEffect::Nothing);
                }
                // A lost ack breaks the protocol, so end the session: the next one resends it.
                let expected = self.received_through + 1;
                if number != expected {
                    return Err(OwnerProtocolError::Missing { expected, number });
                }
                if matches!(&message, ToStandby::Ack(ack) if ack.resolved.iter().any(|it| it.record == RecordId::UNKNOWN))
                {
                    self.discarded_at_ms = now_ms;
                }
                if matches!(&message, ToStandby::Ack(ack) if ack.redundant) {
                    self.behind = None;
                }
                self.retention.receive(message).map_err(OwnerProtocolError::Damaged)?;
                self.received_through = number;
                let committed = Some(committed.into_iter().collect());
                if committed != self.acked {
                    self.kafka_probe.progressed(now_ms);
                    self.acked = committed;
                }
                if self.retention.is_confirmed() || self.retention.is_redundant() {
                    // The owner holds or has written everything from before this subscription. Frames of ended
                    // subscriptions that it never knew would otherwise stay for ever, as would the count of dropped
                    // frames.
                    let queue = &self.queue;
                    self.retention.forget_except(|id| queue.iter().any(|queued| queued.id == id));
                }
            }
        }
        Ok(OwnerMessageEffect::Nothing)
    }

    /// Resumes at the indices in the owner's `Welcome`. Everything before a subscription that the owner knows has
    /// reached it, as the channel is ordered. Ended subscriptions that it does not know can never be aligned, and are
    /// not sent.
    fn welcome(&mut self, next: &[(u64, u64)]) -> OwnerMessageEffect {
        let known = |id: SubscriptionId| next.iter().find(|(subscription, _)| *subscription == id.0).map(|&(_, i)| i);
        if let Some(last_known) = self.queue.iter().rposition(|q| known(q.id).is_some()) {
            self.queue.drain(..last_known);
        }
        self.queue.retain(|q| !q.ended || known(q.id).is_some());
        for queued in &mut self.queue {
            queued.cursor = known(queued.id);
            queued.announced = false;
            queued.end_announced = false;
        }
        self.session = StandbySessionState::Established;
        self.marks = MarkRelay::default();
        self.second_standby.end();
        // The owner knows none of this standby's subscriptions, so it numbers its messages from 1 again. Without a
        // reset they would be ignored as repeats: acks would be lost while offsets advance, and a takeover would write
        // frames again.
        if next.is_empty() {
            self.received_through = 0;
            self.confirmed = 0;
        }
        // An owner that has forgotten this standby expects the live subscription from its first frame on, which may
        // have been resolved and released long ago.
        let forgotten = self.queue.back().filter(|live| {
            let first = self.retention.retained_from(live.id, 0).next().map(|frame| frame.index);
            !live.ended && live.cursor.is_none() && first.is_none_or(|first| first > 1)
        });
        let is_placed = next.is_empty() && self.retention.has_live_position();
        if is_placed || forgotten.is_some_and(|live| self.retention.has_delivered(live.id)) {
            OwnerMessageEffect::Forgotten
        } else {
            OwnerMessageEffect::Nothing
        }
    }

    /// Starts over after the owner has forgotten this standby, with the live connection as subscription `renewed`.
    pub(crate) fn start_over(&mut self, renewed: Option<SubscriptionId>) {
        self.queue.clear();
        self.retention.forgotten();
        if let Some(id) = renewed {
            self.retention.subscribed(id);
            self.queue.push_back(QueuedSubscription::new(id));
        }
    }

    /// Notes that a connection has opened.
    pub(crate) fn subscribed(&mut self, id: SubscriptionId) {
        self.disconnected();
        self.retention.subscribed(id);
        self.queue.push_back(QueuedSubscription::new(id));
    }

    /// Notes that the live connection has ended.
    pub(crate) fn disconnected(&mut self) {
        self.retention.disconnected();
        if let Some(live) = self.queue.back_mut() {
            live.ended = true;
        }
    }

    /// Drops the newest frame that has been sent to the owner, since a hole among the unsent frames would end the
    /// session. If none has been sent, drops the oldest.
    pub(crate) fn drop_newest(&mut self) -> Option<Dropped<Payload>> {
        let sent = self
            .queue
            .back()
            .filter(|_| self.session == StandbySessionState::Established)
            .map(|live| live.cursor.unwrap_or(0));
        self.retention.drop_newest(sent).or_else(|| self.retention.drop_oldest())
    }

    /// On each tick: schedules answers and confirmations, and returns whether to probe Kafka because acks are overdue.
    /// The retention holds every frame that this node's connection had received by `read_through_ms`.
    pub(crate) fn tick(&mut self, read_through_ms: u64, now_ms: u64) -> bool {
        let is_read = |(_, received_at_ms): &mut (u64, u64)| *received_at_ms <= read_through_ms;
        if self.answer.is_none() {
            while let Some((asked_at_ms, _)) = self.questions.pop_front_if(is_read) {
                self.answer = Some(PendingAnswer { asked_at_ms, through: self.retention.received() });
            }
        }
        self.confirmation_due =
            self.session == StandbySessionState::Established && self.confirmed != self.received_through;
        self.in_full_until_ms.take_if(|until_ms| *until_ms <= now_ms);
        self.second_standby.follow(&mut self.retention, now_ms);
        self.late_ms = self.second_standby.behind_ms(now_ms);
        // A second standby gets no acks, so none can be overdue.
        self.kafka_probe
            .tick(self.session != StandbySessionState::Greeted && self.retention.retained_frames() > 0, now_ms)
    }

    /// Returns for how long the live subscription has been behind, as last reported by the owner; 0 while it keeps up.
    pub(crate) fn behind_ms(&self) -> u64 {
        if self.retention.has_position() {
            return self.late_ms;
        }
        self.behind.filter(|(id, _)| self.retention.subscription() == Some(*id)).map_or(0, |(_, behind_ms)| behind_ms)
    }

    /// Returns the time until which reconnects are suspended. A silent owner's suspension is ignored.
    pub(crate) fn suspended_until_ms(&self, now_ms: u64) -> Option<u64> {
        let is_reporting = self.received_at_ms.is_some_and(|at_ms| now_ms.saturating_sub(at_ms) < OWNER_SILENT_MS_MAX);
        self.away_until_ms.filter(|_| is_reporting)
    }

    /// Returns the live subscription if it is behind the owner's.
    pub(crate) fn lacking(&self) -> Option<SubscriptionId> {
        self.retention.subscription().filter(|_| self.behind_ms() > 0)
    }

    /// Returns why the owner is being replaced, as far as this node can tell.
    pub(crate) fn reason(&self, now_ms: u64) -> FailoverReason {
        match (self.session != StandbySessionState::None, self.kafka_probe.reached_ms(now_ms)) {
            (true, reached_ms) if reached_ms >= REACHED_MS_MIN => FailoverReason::CannotDeliver,
            (true, 0) => FailoverReason::Requested,
            // Gone, or frozen: its connection is open but its acks are overdue.
            (false | true, _) => FailoverReason::OwnerDead,
        }
    }
}

/// The action that a message from the owner requires of the writer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum OwnerMessageEffect {
    Nothing,
    /// Renew the live subscription.
    Forgotten,
}

/// An error in the owner's messages. It ends the session, and the next session resends the message.
#[derive(Debug)]
pub(crate) enum OwnerProtocolError {
    Missing { expected: u64, number: u64 },
    Damaged(SnapshotError),
}

impl std::fmt::Display for OwnerProtocolError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Missing { expected, number } => {
                write!(
                    f,
                    "the relay lost a message from the owner: received {number} instead of {expected}; it will be resent"
                )
            }
            Self::Damaged(error) => error.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use twinfeed_dedup::{Ack, MergeOptions, MessageIdentity, ToStandby};

    use super::*;
    use crate::relay::StandbyMessage;

    fn merge(number: u64, offset: i64) -> OwnerMessage {
        let subscription = SubscriptionId(1);
        let unseen = Vec::new();
        let resolved = Vec::new();
        let message =
            ToStandby::Ack(Ack { subscription, unseen, resolved, aligned: true, whole: true, redundant: false });
        OwnerMessage::Merge { number, committed: vec![(0, offset)], message }
    }

    fn acked(standby: &mut StreamStandby, message: OwnerMessage) -> Option<i64> {
        standby.handle_owner_message(message, 0).expect("neither missing nor damaged");
        standby.acked.as_ref().and_then(|acked| acked.get(&0).copied())
    }

    fn standby() -> StreamStandby {
        StreamStandby::new(Epoch(1), Retention::new(MergeOptions::default()), Some(SubscriptionId(1)), 9)
    }

    fn welcomed() -> StreamStandby {
        let mut standby = standby();
        standby.owner_connected();
        acked(&mut standby, OwnerMessage::Welcome { next: Vec::new() });
        standby
    }

    /// The owner is still sending to a stream that has left, and another with the same id has joined.
    #[test]
    fn messages_for_an_earlier_stream_are_ignored_before_the_welcome() {
        let mut standby = standby();
        standby.owner_connected();
        assert_eq!(acked(&mut standby, merge(7, 70)), None);
        assert!(matches!(standby.next_message(), Some(StandbyMessage::Hello { .. })));
        acked(&mut standby, OwnerMessage::Welcome { next: Vec::new() });
        assert_eq!(acked(&mut standby, merge(1, 80)), Some(80));
        acked(&mut standby, OwnerMessage::Greet);
        assert!(matches!(standby.next_message(), Some(StandbyMessage::Hello { .. })), "Greet triggers another Hello");
    }

    #[test]
    fn a_repeated_message_is_ignored_unless_the_owner_has_forgotten_this_standby() {
        let mut standby = welcomed();
        assert_eq!(acked(&mut standby, merge(1, 70)), Some(70));
        acked(&mut standby, OwnerMessage::Welcome { next: vec![(1, 5)] });
        assert_eq!(acked(&mut standby, merge(1, 71)), Some(70), "a session later, the same message");
        acked(&mut standby, OwnerMessage::Welcome { next: Vec::new() });
        assert_eq!(
            acked(&mut standby, merge(1, 80)),
            Some(80),
            "the first message of an owner that does not know this standby"
        );
    }

    #[test]
    fn a_missing_message_ends_the_session_and_confirms_nothing() {
        let mut standby = welcomed();
        acked(&mut standby, merge(1, 70));
        assert!(matches!(
            standby.handle_owner_message(merge(3, 90), 0),
            Err(OwnerProtocolError::Missing { expected: 2, number: 3 })
        ));
        assert_eq!(standby.received_through, 1);
        assert_eq!(acked(&mut standby, merge(2, 80)), Some(80), "the next session resends it");
    }

    /// A busy feed always has frames to send: the answer waits only for those read before the question arrived.
    #[test]
    fn an_answer_comes_before_later_frames() {
        let mut standby = standby();
        let bring = |standby: &mut StreamStandby, index| {
            let payload = bytes::Bytes::from_static(b"x");
            let frame = crate::frame::Frame { kind: crate::frame::FrameKind::Text, payload, received_at_ns: 1 };
            standby.retention.frame(crate::stream::payload::numbered(
                &MessageIdentity::Content,
                SubscriptionId(1),
                index,
                frame,
            ));
        };
        standby.retention.subscribed(SubscriptionId(1));
        standby.owner_connected();
        let _hello = standby.next_message();
        acked(&mut standby, OwnerMessage::Welcome { next: Vec::new() });
        let question = OwnerMessage::Question { asked_at_ms: 99, subscription: 0, behind_ms: 0, away_ms: 0 };
        standby.handle_owner_message(question, 100).expect("a question");
        bring(&mut standby, 1);
        standby.tick(99, 150);
        let sent = std::iter::from_fn(|| standby.next_message()).collect::<Vec<_>>();
        assert!(
            !sent.iter().any(|message| matches!(message, StandbyMessage::AllSent { .. })),
            "more may wait: {sent:?}"
        );
        bring(&mut standby, 2);
        standby.tick(100, 200);
        let second = standby.next_message();
        assert!(matches!(second, Some(StandbyMessage::Frames { first_index: 2, .. })), "{second:?}");
        bring(&mut standby, 3);
        let answer = standby.next_message();
        assert!(matches!(answer, Some(StandbyMessage::AllSent { asked_at_ms: 99 })), "{answer:?}");
        assert!(matches!(standby.next_message(), Some(StandbyMessage::Frames { first_index: 3, .. })));
        assert!(standby.next_message().is_none(), "it is answered once");
    }

    #[test]
    fn drop_newest_only_drops_frames_that_were_sent_to_the_owner() {
        let mut standby = welcomed();
        standby.retention.subscribed(SubscriptionId(1));
        let bring = |standby: &mut StreamStandby, index| {
            let payload = bytes::Bytes::from_static(b"x");
            let frame = crate::frame::Frame { kind: crate::frame::FrameKind::Text, payload, received_at_ns: 1 };
            standby.retention.frame(crate::stream::payload::numbered(
                &MessageIdentity::Content,
                SubscriptionId(1),
                index,
                frame,
            ));
        };
        (1..=3).for_each(|index| bring(&mut standby, index));
        while standby.next_message().is_some() {}
        (4..=5).for_each(|index| bring(&mut standby, index));
        let mut dropped = || standby.drop_newest().map(|dropped| dropped.frame.index);
        assert_eq!([dropped(), dropped(), dropped()], [Some(3), Some(2), Some(1)]);
        assert!(matches!(standby.next_message(), Some(StandbyMessage::Frames { first_index: 4, .. })));
        standby.session_ended();
        assert_eq!(standby.drop_newest().map(|dropped| dropped.frame.index), Some(5), "no session is open");
    }

    #[test]
    fn a_confirmation_comes_before_frames() {
        let mut standby = standby();
        standby.retention.subscribed(SubscriptionId(1));
        let frame = crate::frame::Frame {
            kind: crate::frame::FrameKind::Text,
            payload: bytes::Bytes::from_static(b"x"),
            received_at_ns: 1,
        };
        standby.retention.frame(crate::stream::payload::numbered(
            &MessageIdentity::Content,
            SubscriptionId(1),
            1,
            frame,
        ));
        standby.owner_connected();
        assert!(matches!(standby.next_message(), Some(StandbyMessage::Hello { incarnation: 9 })));
        assert!(matches!(standby.next_message(), Some(StandbyMessage::ReceivedThrough(0))));
        assert!(standby.next_message().is_none(), "the owner has not sent its Welcome");
        acked(&mut standby, OwnerMessage::Welcome { next: Vec::new() });
        assert!(matches!(standby.next_message(), Some(StandbyMessage::Subscription(Some(1)))));
        acked(&mut standby, merge(1, 70));
        standby.tick(0, 0);
        assert!(matches!(standby.next_message(), Some(StandbyMessage::ReceivedThrough(1))));
        assert!(matches!(standby.next_message(), Some(StandbyMessage::Digests { first_index: 1, .. })));
        standby.tick(0, 50);
        assert!(standby.next_message().is_none(), "it has been confirmed");
    }
}
