//! The owner's side of a writer: merge, batches, and what the standby must be told.

mod outside;
mod stand_in;

use std::sync::Arc;

use twinfeed_dedup::{FrameCounts, Identity, Merge, Notice, Observed, Record, Side, SubscriptionId, TailRecord};

use crate::{
    Epoch, NodeId, StreamId,
    coverage::{Coverage, Gap},
    differences::Differences,
    frame::FrameKind,
    holdback::{HoldBack, Said, Wanted},
    order::Order,
    outbox::Outbox,
    payload::{self, Payload},
    port::{Now, Offsets},
    record::OutRecord,
    relay::{OwnerMessage, StandbyMessage},
    settings::Settings,
    trail::Trail,
};

/// A standby without a session for this long is forgotten: it must come back as a new one.
const STANDBY_SILENT_MAX_MS: u64 = 10_000;
/// Between two questions whether the standby has sent all it has.
const QUESTION_EVERY_MS: u64 = 200;
/// The same while both are aligned and neither has delivered: a thousand streams that wait for their first message cost next to nothing.
const IDLE_QUESTION_EVERY_MS: u64 = 1_000;

/// State of an owner between opening and losing its role.
#[derive(Debug)]
pub(crate) struct Owner {
    pub(crate) epoch: Epoch,
    stream: StreamId,
    identity: Identity,
    pub(crate) merge: Merge<Payload>,
    /// What Kafka has confirmed, per partition.
    pub(crate) offsets: Arc<Offsets>,
    /// The batch that the producer has, kept until its outcome is definite.
    pub(crate) in_flight: Arc<Vec<OutRecord>>,
    /// Largest payload that Kafka takes.
    pub(crate) payload_bytes_max: usize,
    pub(crate) coverage: Coverage,
    /// The merge's counters as they were last reported.
    counted: FrameCounts,
    pub(crate) differences: Differences,
    standby: Option<Standby>,
    held_back: HoldBack,
    wanted: Option<Wanted>,
    /// Where messages have numbers.
    pub(crate) order: Option<Order>,
    /// The own connection.
    own: Option<SubscriptionId>,
    /// Whoever is at the other end of the relay is to say who it is.
    greet_due: bool,
    /// The standby's side of the merge is that of this node's stand-in, and tells a standby nothing.
    has_stand_in: bool,
    /// For how long the standby's line is not to connect again.
    pub(crate) away_ms: u64,
    pub(crate) resubscription: Option<Resubscription>,
    /// What the topic held last, where a third node reads the feed.
    pub(crate) trail: Option<Trail>,
}

/// The steps of a change of the subscription messages. Meanwhile the two subscriptions are meant to have different channels: one that
/// lacks a channel is no gap, and the standby must not reconnect for it, as it is about to carry the stream alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resubscription {
    StandbyFirst,
    /// Until the own new subscription is aligned.
    OwnerReconnects,
}

/// The standby as the owner knows it.
#[derive(Debug)]
struct Standby {
    node: NodeId,
    incarnation: u64,
    subscription: Option<SubscriptionId>,
    outbox: Outbox,
    session: Session,
    asked_at_ms: u64,
    question_due: bool,
}

/// The relay session with the standby.
#[derive(Debug)]
enum Session {
    /// The standby has to be told first where it goes on.
    Greeting,
    Standing,
    Ended {
        since_ms: u64,
    },
}

impl Standby {
    fn has_ended(&self) -> bool {
        matches!(self.session, Session::Ended { .. })
    }
}

/// What the standby has sent is not enough to go on with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Missing {
    Frames { expected: u64, first_index: u64 },
    Content { index: u64 },
}

impl std::fmt::Display for Missing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Frames { expected, first_index } => {
                write!(f, "the standby went on with frame {first_index} instead of {expected}")
            }
            Self::Content { index } => write!(f, "the standby has had to drop frame {index}, which it alone had"),
        }
    }
}

impl Owner {
    /// An owner whose merge already holds what this node retained and what the topic's tail shows.
    pub(crate) fn new(
        (epoch, settings): (Epoch, &Settings),
        merge: Merge<Payload>,
        offsets: Offsets,
        payload_bytes_max: usize,
    ) -> Self {
        let (offsets, in_flight) = (Arc::new(offsets), Arc::default());
        Self {
            epoch,
            stream: settings.stream,
            identity: settings.identity.clone(),
            merge,
            offsets,
            in_flight,
            payload_bytes_max,
            coverage: Coverage::default(),
            counted: FrameCounts::default(),
            differences: Differences::default(),
            standby: None,
            held_back: HoldBack::default(),
            wanted: None,
            order: Order::of(&settings.identity, settings.order),
            own: None,
            greet_due: false,
            has_stand_in: false,
            away_ms: 0,
            resubscription: None,
            trail: (settings.feeds > 2).then(Trail::default),
        }
    }

    pub(crate) fn configure(&mut self, settings: &Settings) {
        self.resubscription = self.resubscription.map(|_| Resubscription::OwnerReconnects);
        self.merge.configure(settings.merge.clone());
        self.trail = (settings.feeds > 2).then(|| self.trail.take().unwrap_or_default());
        if let Some(order) = &mut self.order {
            order.configure(settings.order);
        }
    }

    /// What the own connection has brought waits for nothing any longer.
    pub(crate) fn end_waits(&mut self, now_ms: u64) {
        if let Some(order) = &mut self.order {
            order.end_waits(now_ms);
        }
        self.merge_in_turn(now_ms);
    }

    /// The own connection came up, or ended.
    pub(crate) fn own_subscription(&mut self, subscription: Option<SubscriptionId>, now_ms: u64) {
        self.end_waits(now_ms);
        self.own = subscription;
        self.merge.own_subscription(subscription, now_ms);
    }

    /// Frames of the own line.
    pub(crate) fn frames(&mut self, frames: impl Iterator<Item = twinfeed_dedup::Frame<Payload>>, now_ms: u64) {
        for frame in frames {
            match &mut self.order {
                Some(order) if self.merge.is_replayed(&frame) => order.pass(frame),
                Some(order) => order.push(frame, now_ms),
                None => self.frame(Side::Own, frame, now_ms),
            }
        }
        self.release(now_ms);
    }

    /// Merges what the own line has brought as far as it is its turn.
    fn merge_in_turn(&mut self, now_ms: u64) {
        while let Some(mut frame) = self.order.as_mut().and_then(|order| order.next(now_ms)) {
            // To the merge a connection's frames are in order by definition.
            frame.index = self.merge.next_index(frame.subscription).unwrap_or(frame.index);
            self.frame(Side::Own, frame, now_ms);
        }
    }

    fn frame(&mut self, side: Side, frame: twinfeed_dedup::Frame<Payload>, now_ms: u64) {
        let subscription = frame.subscription;
        self.differences.take_in(side, &frame, now_ms);
        self.coverage.received(side, &frame);
        if matches!(self.merge.frame(frame, now_ms), Observed::Fresh | Observed::Duplicate) {
            self.coverage.written(subscription, 0);
        }
    }

    /// The merge's counters at the last call, and now.
    pub(crate) fn take_counts(&mut self) -> (FrameCounts, FrameCounts) {
        let now = self.merge.counts();
        (std::mem::replace(&mut self.counted, now), now)
    }

    /// What the merge has noticed since the last call, and the gap that has become known.
    pub(crate) fn take_notices(&mut self, now: Now) -> (Vec<Notice>, Option<Gap>) {
        let (mut notices, mut duplicates_max) = (self.merge.take_notices(), 0);
        notices.retain(|notice| match *notice {
            Notice::MayDuplicate { frames, .. } => {
                duplicates_max = frames;
                false
            }
            Notice::AlignedByFiat { subscription, last_before_ms: Some(from_ms), first_after_ms } => {
                let (from_ms, to_ms) =
                    (self.coverage.received_by(now.wall_ms_at(from_ms)), now.wall_ms_at(first_after_ms));
                self.coverage.open(Gap { from_ms, to_ms, duplicates_max, subscription: Some(subscription) }, None);
                false
            }
            Notice::Aligned { subscription, .. } | Notice::AlignedByFiat { subscription, .. } => {
                self.coverage.written(subscription, now.wall_ms());
                true
            }
            Notice::Unproven { .. } => self.resubscription.is_none(),
            _ => true,
        });
        if notices.iter().any(|notice| matches!(notice, Notice::Aligned { .. }))
            && let Some(by_messages) = self.merge.is_aligned_by_messages()
        {
            self.coverage.aligned(by_messages, now.wall_ms());
        }
        if self.resubscription == Some(Resubscription::OwnerReconnects) && self.merge.status().own_aligned {
            self.resubscription = None;
        }
        (notices, self.coverage.take_gap(now.wall_ms()))
    }

    /// Takes in what the standby has said as far as its content is here now, and asks for what is missing.
    pub(crate) fn release(&mut self, now_ms: u64) {
        self.merge_in_turn(now_ms);
        if self.held_back.is_empty() || self.stand_in_carries(now_ms) {
            return;
        }
        while let Some(said) = self.held_back.pop(&mut self.merge) {
            self.take_in(said, now_ms);
        }
        let is_here = |fingerprint| self.order.as_ref().is_some_and(|order| order.holds(fingerprint));
        let wanted = self.held_back.wants(self.merge.expects_own(), is_here, now_ms);
        self.wanted = wanted.or(self.wanted);
    }

    /// The standby's words count in the order in which it says them.
    fn hear(&mut self, said: Said, now_ms: u64) {
        let is_its_turn = self.held_back.is_empty() && !self.stand_in_carries(now_ms);
        if is_its_turn && HoldBack::is_complete(&said, &mut self.merge) {
            self.take_in(said, now_ms);
        } else {
            self.held_back.push(said, &self.merge, now_ms);
        }
    }

    fn take_in(&mut self, said: Said, now_ms: u64) {
        match said {
            Said::Frame(frame) => self.frame(Side::Standby, frame, now_ms),
            Said::AllSent { .. } if self.has_stand_in => {}
            Said::AllSent { asked_at_ms } => self.merge.caught_up(Side::Standby, asked_at_ms),
            Said::Subscription(subscription) => {
                if subscription.is_some() {
                    self.stand_in_makes_room();
                }
                if let Some(standby) = self.standby.as_mut().filter(|standby| standby.subscription != subscription) {
                    standby.subscription = subscription;
                    self.merge.standby_subscription(subscription, now_ms);
                }
            }
        }
    }

    /// The session must end then, and the standby stays known: in the next one it sends in full what is asked for piece by piece now.
    pub(crate) fn holds_back_too_much(&self) -> bool {
        self.held_back.is_full()
    }

    /// What waits is sent again, or is nobody's any more.
    fn forget_held_back(&mut self) {
        (self.held_back, self.wanted) = (HoldBack::default(), None);
    }

    /// A relay session stands that began before this owner did.
    pub(crate) fn ask_who(&mut self) {
        self.greet_due = true;
    }

    /// The standby says who it is, at the beginning of a session or asked for it; true for one that is not the one known so far.
    pub(crate) fn standby_greets(&mut self, node: NodeId, incarnation: u64) -> bool {
        self.forget_held_back();
        if let Some(known) = self.standby.as_mut().filter(|standby| standby.incarnation == incarnation) {
            known.outbox.rewind();
            known.session = Session::Greeting;
            return false;
        }
        if !self.has_stand_in {
            self.merge.standby_joined();
        }
        self.standby = Some(Standby {
            node,
            incarnation,
            subscription: None,
            outbox: Outbox::default(),
            session: Session::Greeting,
            asked_at_ms: 0,
            question_due: false,
        });
        true
    }

    /// The standby's session is gone.
    pub(crate) fn session_ended(&mut self, now_ms: u64) {
        self.forget_held_back();
        if let Some(standby) = self.standby.as_mut().filter(|standby| !standby.has_ended()) {
            standby.session = Session::Ended { since_ms: now_ms };
        }
    }

    /// Acts on a message of the standby. After an error the session must end, and the standby starts over.
    pub(crate) fn heard(&mut self, message: StandbyMessage, now_ms: u64) -> Result<(), Missing> {
        let Some(standby) = self.standby.as_mut().filter(|standby| !standby.has_ended()) else {
            // What it was told by another owner, or by this one before the stream left and came again, is no more.
            self.greet_due = true;
            return Ok(());
        };
        match message {
            // `standby_greets` is asked for it.
            StandbyMessage::Hello { .. } => {}
            StandbyMessage::ReceivedThrough(number) => standby.outbox.confirm(number),
            StandbyMessage::AllSent { asked_at_ms } => {
                // Nobody can have been asked later than now.
                self.hear(Said::AllSent { asked_at_ms: asked_at_ms.min(now_ms) }, now_ms);
            }
            StandbyMessage::Subscription(subscription) => {
                self.hear(Said::Subscription(subscription.map(SubscriptionId)), now_ms);
            }
            StandbyMessage::Frames { subscription, first_index, frames } => {
                let subscription = SubscriptionId(subscription);
                self.misses_none_before(subscription, first_index)?;
                for (frame, index) in frames.into_iter().zip(first_index..) {
                    let frame = payload::numbered(&self.identity, (subscription, index), frame);
                    self.hear(Said::Frame(frame), now_ms);
                }
            }
            StandbyMessage::Digests { subscription, first_index, received_at_ns, fingerprints } => {
                let subscription = SubscriptionId(subscription);
                self.misses_none_before(subscription, first_index)?;
                for (index, fingerprint) in (first_index..).zip(fingerprints) {
                    let frame = payload::unsent(subscription, index, fingerprint, received_at_ns);
                    self.hear(Said::Frame(frame), now_ms);
                }
            }
            StandbyMessage::Contents { subscription, first_index, frames } if frames.is_empty() => {
                if !self.held_back.can_do_without((SubscriptionId(subscription), first_index), &mut self.merge) {
                    return Err(Missing::Content { index: first_index });
                }
            }
            StandbyMessage::Contents { subscription, first_index, frames } => {
                for (frame, index) in frames.into_iter().zip(first_index..) {
                    let place = (SubscriptionId(subscription), index);
                    self.held_back.fill(payload::numbered(&self.identity, place, frame));
                }
            }
        }
        self.release(now_ms);
        Ok(())
    }

    fn misses_none_before(&self, subscription: SubscriptionId, first_index: u64) -> Result<(), Missing> {
        let next = self.held_back.next_index(subscription).or_else(|| self.merge.next_index(subscription));
        match next {
            Some(expected) if first_index > expected => Err(Missing::Frames { expected, first_index }),
            Some(_) | None => Ok(()),
        }
    }

    /// Cuts the next batch, if something is ready, of at most so many records and bytes; it is in flight then. Returns what was
    /// left out of it because Kafka would not take it; `None` without a batch.
    pub(crate) fn cut(&mut self, (records_max, bytes_max): (usize, usize), now_ms: u64) -> Option<Vec<OutRecord>> {
        let records = self.merge.cut(now_ms, records_max, bytes_max)?;
        let mut oversize = Vec::new();
        let mut in_flight = Vec::with_capacity(records.len());
        let is_own = |record: &Record<Payload>| self.own == Some(record.subscription) || record.payload.is_notice;
        for record in records {
            if let Some(order) = self.order.as_mut().filter(|_| !is_own(&record)) {
                order.written(&record.payload, now_ms);
            }
            let Payload { bytes, received_at_ns, kind, is_notice } = record.payload;
            let out = OutRecord {
                stream: self.stream.0,
                sub_index: 0,
                epoch: record.id.epoch,
                sequence: record.id.sequence,
                fingerprint: record.fingerprint.as_u128(),
                mode: self.identity.mode(),
                subscription: record.subscription.0,
                index: record.index,
                received_at_ns,
                // Unless Kafka refuses it; see `timestamps`.
                timestamp_ms: (received_at_ns / 1_000_000) as i64,
                is_text: kind == FrameKind::Text,
                is_notice,
                payload: bytes,
                converted: None,
            };
            // One that Kafka never takes would fail all others of its transaction.
            if out.payload.len() > self.payload_bytes_max {
                oversize.push(out);
            } else {
                in_flight.push(out);
            }
        }
        self.in_flight = Arc::new(in_flight);
        Some(oversize)
    }

    /// Kafka has the batch in flight: a fingerprint counts as seen, and a frame as resolved, only from here on.
    /// Returns the records for the meters.
    pub(crate) fn committed(&mut self, next_offsets: impl IntoIterator<Item = (i32, i64)>) -> Arc<Vec<OutRecord>> {
        self.number_messages();
        let mut next_offsets = next_offsets.into_iter().peekable();
        if next_offsets.peek().is_some() {
            // They are smaller than those known where the topic was deleted and made anew.
            Arc::make_mut(&mut self.offsets).extend(next_offsets);
        }
        if let Some(trail) = &mut self.trail {
            trail.committed(&self.in_flight);
        }
        self.merge.committed();
        std::mem::take(&mut self.in_flight)
    }

    /// The topic was read to its end, and ends here: whoever reads it from here on misses nothing that was not acked. What is said from
    /// here on speaks of that.
    pub(crate) fn looked_at(&mut self, offsets: Offsets) {
        self.number_messages();
        self.offsets = Arc::new(offsets);
    }

    /// After a producer was lost with a batch in flight: the tail says whether the batch is in the topic. A
    /// transaction is whole or absent, so one of its records decides for all. Any one: others may have been filtered.
    pub(crate) fn landed(&self, tail: &[TailRecord]) -> bool {
        let (Some(first), Some(last)) = (self.in_flight.first(), self.in_flight.last()) else {
            // All its records were refused: there is nothing left to write.
            return true;
        };
        let sequences = first.sequence..=last.sequence;
        tail.iter().any(|record| record.id.epoch == first.epoch && sequences.contains(&record.id.sequence))
    }

    /// Takes a record out of the batch in flight.
    pub(crate) fn leave_out(&mut self, sequence: u64) -> Option<OutRecord> {
        let position = self.in_flight.iter().position(|record| record.sequence == sequence)?;
        Some(Arc::make_mut(&mut self.in_flight).remove(position))
    }

    /// Gives what the merge has to say its numbers and the offsets that it speaks of. With the offsets of a later commit, a
    /// standby that hears this message and not that commit's ack would read the tail from behind records it knows nothing of.
    fn number_messages(&mut self) {
        let messages = self.merge.take_messages();
        if let Some(standby) = self.standby.as_mut().filter(|_| !self.has_stand_in) {
            messages.into_iter().for_each(|message| standby.outbox.push(message, Arc::clone(&self.offsets)));
        }
    }

    /// Numbers what the merge has to say, and forgets a standby that does not listen any more.
    pub(crate) fn look(&mut self, now_ms: u64) {
        self.differences.look(&self.merge, &self.identity, now_ms);
        self.number_messages();
        let is_lost = |standby: &Standby| {
            let silent = matches!(standby.session, Session::Ended { since_ms } if now_ms.saturating_sub(since_ms) > STANDBY_SILENT_MAX_MS);
            silent || standby.outbox.overflowed()
        };
        if self.standby.as_ref().is_some_and(is_lost) {
            self.forget_standby();
        }
        let is_due = |asked_at_ms| {
            let since_ms = now_ms.saturating_sub(asked_at_ms);
            let is_idle = || {
                let status = self.merge.status();
                !status.at_risk && status.own_frames + status.standby_frames == 0
            };
            since_ms >= IDLE_QUESTION_EVERY_MS || (since_ms >= QUESTION_EVERY_MS && !is_idle())
        };
        if let Some(standby) = &mut self.standby
            && is_due(standby.asked_at_ms)
        {
            (standby.asked_at_ms, standby.question_due) = (now_ms, true);
        }
    }

    /// The next message for the standby's session, if there is one.
    pub(crate) fn next_message(&mut self) -> Option<OwnerMessage> {
        self.number_messages();
        if std::mem::take(&mut self.greet_due) && self.connected_standby().is_none() {
            return Some(OwnerMessage::Greet);
        }
        let standby = self.standby.as_mut()?;
        if let Session::Standing = standby.session
            && let Some(Wanted { subscription, first_index, frames }) = self.wanted.take()
        {
            return Some(OwnerMessage::Want { subscription: subscription.0, first_index, frames });
        }
        match standby.session {
            Session::Ended { .. } => None,
            Session::Standing if std::mem::take(&mut standby.question_due) => {
                let asked_at_ms = standby.asked_at_ms;
                let since_ms = self.merge.status().standby_behind_since_ms.filter(|_| self.resubscription.is_none());
                Some(OwnerMessage::Question {
                    asked_at_ms,
                    subscription: standby.subscription.map_or(0, |subscription| subscription.0),
                    behind_ms: since_ms.map_or(0, |since_ms| asked_at_ms.saturating_sub(since_ms).max(1)),
                    away_ms: self.away_ms,
                })
            }
            Session::Standing => standby.outbox.next(),
            Session::Greeting => {
                standby.session = Session::Standing;
                let next = self.merge.standby_next_indices().filter(|_| !self.has_stand_in);
                let next = next.map(|(subscription, index)| (subscription.0, index));
                Some(OwnerMessage::Welcome { next: next.collect() })
            }
        }
    }

    /// The standby whose relay session is open.
    pub(crate) fn connected_standby(&self) -> Option<NodeId> {
        self.standby.as_ref().filter(|standby| !standby.has_ended()).map(|standby| standby.node)
    }

    /// The connection of the standby's line.
    pub(crate) fn standby_subscription(&self) -> Option<SubscriptionId> {
        self.standby.as_ref().filter(|standby| !standby.has_ended())?.subscription
    }

    /// When the standby comes back, it is welcomed as one that was never met.
    pub(crate) fn forget_standby(&mut self) {
        self.forget_held_back();
        self.standby = None;
        if !self.has_stand_in {
            self.merge.standby_left();
        }
    }
}
