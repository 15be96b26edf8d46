//! The writer: one fencing domain. It has one role, one producer and one relay session for all its streams, which move
//! together. `stream` handles the frames of a single stream.
//!
//! Stages: `Standing` (the streams retain and relay), `Opening` (the takeover sequence, still retaining), `Owning` (the
//! streams merge, the writer commits) and `Deposed` (fenced; waits for a role from the worker). A fenced producer is
//! never reinitialised without first confirming the assignment.
//!
//! This file has the step function, the relay and the tick. `roles` changes stages, `membership` adds and removes
//! streams, `opening` handles producer initialisation, `writing` builds and commits batches, and `apart` quarantines a
//! stream that Kafka refuses.

mod apart;
mod membership;
mod opening;
mod outsiders;
mod roles;
mod turns;
mod writing;

use std::collections::{BTreeMap, BTreeSet};

use twinfeed_dedup::{FrameCounts, MergeStatus};

use self::{outsiders::Outsiders, turns::Turns};
use crate::{
    Epoch, NodeId, StreamId,
    entropy::Entropy,
    frame::FeedEvent,
    interval::Interval,
    pace::Pace,
    port::{Input, Message, Now, Output, Sight},
    report::WriterReport,
    settings::Settings,
    stream::{Stream, Wishes},
    timestamps::Timestamps,
};

/// The state of the producer, according to the inputs so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Producer {
    None,
    /// Initialised, with no batch.
    Idle,
    /// A batch is in flight.
    Writing,
}

/// The writer's stage at this node, which all its streams share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Deposed,
    Standing(Epoch),
    Opening(Epoch),
    Owning(Epoch),
}

/// One writer at one node.
#[derive(Debug)]
pub struct Writer {
    /// Boxed: a stream takes kilobytes, and half of a B-tree's slots are empty.
    streams: BTreeMap<StreamId, Box<Stream>>,
    entropy: Entropy,
    stage: Stage,
    producer: Producer,
    /// The streams with records in the batch in flight, and the number of records.
    in_flight: Vec<StreamId>,
    records_in_flight: usize,
    timestamps: Timestamps,
    /// When to retry producer initialisation after a failure.
    reopen_at_us: Option<u64>,
    /// Streams excluded from the shared batches.
    outsiders: Outsiders,
    pace: Pace,
    /// The shortest commit interval configured by any stream.
    asked_interval_us: Option<u64>,
    interval: Interval,
    next_cut_us: u64,
    /// Streams with records to write, except excluded ones.
    ready: BTreeSet<StreamId>,
    /// On an owner: the node at the other end of the relay session.
    standby: Option<NodeId>,
    /// On a standby: a session with the owner is open.
    has_owner: bool,
    /// Streams that may have a message for the relay session.
    speakers: Turns,
    /// Streams that may have a message for the second standby.
    followed: Turns,
    /// Some feed has delivered a message. A standby connects to Kafka only then: before that no takeover is urgent, and
    /// the Kafka clients would be most of an idle writer's cost.
    has_read: bool,
    is_draining: bool,
    outputs: Vec<Output>,
}

impl Writer {
    /// Creates a writer with these streams and no role. `seed` drives its ids and jitter, and must be unique per writer.
    pub fn new(streams: impl IntoIterator<Item = Settings>, seed: u64) -> Self {
        let streams: Vec<Settings> = streams.into_iter().collect();
        let asked_interval_us = streams.iter().filter_map(|settings| settings.commit_interval_us).min();
        Self {
            streams: streams.into_iter().map(|settings| (settings.stream, Box::new(Stream::new(settings)))).collect(),
            entropy: Entropy::new(seed),
            stage: Stage::Deposed,
            producer: Producer::None,
            in_flight: Vec::new(),
            records_in_flight: 0,
            timestamps: Timestamps::default(),
            reopen_at_us: None,
            outsiders: Outsiders::default(),
            pace: Pace::default(),
            asked_interval_us,
            interval: Interval::default(),
            next_cut_us: 0,
            ready: BTreeSet::new(),
            standby: None,
            has_owner: false,
            speakers: Turns::default(),
            followed: Turns::default(),
            has_read: false,
            is_draining: false,
            outputs: Vec::new(),
        }
    }

    /// Processes one input and returns the outputs, which must be executed in order.
    pub fn step(&mut self, input: Input, now: Now) -> Vec<Output> {
        match input {
            Input::Assume(assigned) => self.assume(assigned, now),
            Input::Join(settings) => self.join(*settings, now),
            Input::Resumes { stream, since_ms } => self.with(stream, now, |stream, _| stream.resumes(since_ms)),
            Input::Configure(settings) => self.configure(*settings, now),
            Input::Revise { stream, revision } => self.with(stream, now, |stream, _| stream.revise(revision)),
            Input::Feeds { stream, feeds } => self.with(stream, now, |stream, _| stream.set_feeds(feeds)),
            Input::Resubscribes(stream) => self.with(stream, now, |stream, _| stream.resubscribes()),
            Input::Retarget { stream, topic } => self.retarget(stream, topic, now),
            Input::Leave { stream, at_once } => self.leave(stream, at_once, now),
            Input::Fed { stream, event } => self.fed(stream, event, now),
            Input::Backfilled { stream, found } => self.with(stream, now, |stream, _| stream.backfilled(found, now)),
            Input::Spilled { stream, news } => self.with(stream, now, |stream, _| stream.spilled(news, now)),
            Input::StandInFed { stream, event } => self.with(stream, now, |stream, _| stream.stand_in_fed(event, now)),
            Input::StandbyConnected { node } => {
                self.standby = Some(node);
                self.all(now, |stream, _| stream.standby_connected(now));
            }
            Input::OwnerConnected { in_reserve } => {
                self.has_owner = true;
                self.all(now, |stream, _| stream.owner_connected(in_reserve));
            }
            Input::ReserveConnected => self.all(now, |stream, _| stream.reserve_connected()),
            Input::FromStandby { stream, message } => {
                let Some(node) = self.standby else { return Vec::new() };
                let mut makes_sense = true;
                self.with(stream, now, |stream, _| makes_sense = stream.hear_standby(message, node, now));
                if !makes_sense {
                    self.end_relay(now);
                }
            }
            Input::FromOwner { stream, message } => {
                let mut makes_sense = true;
                self.with(stream, now, |stream, entropy| makes_sense = stream.hear_owner(message, entropy, now));
                if !makes_sense {
                    self.end_relay(now);
                }
            }
            Input::RelayEnded => self.relay_ended(now),
            Input::Opened(result) => self.opened(result, now),
            Input::Found(found) => self.found(found, now),
            Input::Written(result) => self.written(result, now),
            Input::KafkaAnswered(reached) => self.all(now, |stream, _| stream.kafka_answered(reached, now)),
            Input::Cut => self.cut(now),
            Input::Look(sight) => self.look(&sight, now),
            Input::Drain => {
                self.is_draining = true;
                self.all(now, |stream, _| stream.end_waits(now));
            }
        }
        std::mem::take(&mut self.outputs)
    }

    /// Returns when [`Input::Cut`] is due, or `None` while there is nothing to write or no idle producer.
    pub fn cut_at_us(&self) -> Option<u64> {
        let has_work = !self.ready.is_empty() || self.outsiders.have_candidates() || self.outsiders.need_opening();
        (self.producer == Producer::Idle && has_work).then_some(self.next_cut_us)
    }

    /// Returns the next message for the open relay session, serving the streams in turn. Call it whenever the session
    /// has capacity. Messages are kept until they are taken, and resent in later sessions until the peer has them.
    pub fn next_message(&mut self) -> Option<Message> {
        while let Some(id) = self.speakers.next() {
            if let Some(message) = self.streams.get_mut(&id).and_then(|stream| stream.next_message()) {
                self.speakers.add(id);
                return Some(message);
            }
        }
        None
    }

    /// Returns the next message for the second standby. A message that is not taken is soon superseded.
    pub fn next_for_reserve(&mut self, now: Now) -> Option<Message> {
        while let Some(id) = self.followed.next() {
            if let Some(message) = self.streams.get_mut(&id).and_then(|stream| stream.next_for_reserve(now)) {
                return Some(message);
            }
        }
        None
    }

    /// Returns a stream's report.
    pub fn report(&self, stream: StreamId) -> Option<&WriterReport> {
        self.streams.get(&stream).map(|stream| stream.account.report())
    }

    /// Returns whether a draining writer has nothing left that it could commit.
    pub fn is_drained(&self) -> bool {
        match (self.stage, self.producer) {
            (Stage::Owning(_), Producer::Writing) => false,
            (Stage::Owning(_), Producer::Idle) => self.ready.is_empty(),
            _ => true,
        }
    }

    /// Returns whether to accept a standby's relay session for this epoch. A session for another epoch or role is
    /// ended, and the standby retries until both agree.
    pub fn welcomes_standby(&self, epoch: Epoch) -> bool {
        self.stage == Stage::Owning(epoch) && !self.is_draining
    }

    /// Returns whether such a session will be accepted once the producer is initialised, unless the role changes first.
    pub fn expects_standby(&self, epoch: Epoch) -> bool {
        self.stage == Stage::Opening(epoch) && !self.is_draining
    }

    /// Like [`Writer::welcomes_standby`], for a standby's session with its owner.
    pub fn welcomes_owner(&self, epoch: Epoch) -> bool {
        self.stage == Stage::Standing(epoch) && !self.is_draining
    }

    /// Returns the status of a stream's merge, on an owner.
    pub fn merge_status(&self, stream: StreamId) -> Option<MergeStatus> {
        self.streams.get(&stream)?.merge_status()
    }

    /// Returns the frame counters of a stream's merge, on an owner.
    pub fn frame_counts(&self, stream: StreamId) -> Option<FrameCounts> {
        self.streams.get(&stream)?.frame_counts()
    }

    // --- streams ---------------------------------------------------------------------------------------------------

    /// Applies `act` to one stream, then collects its outputs and updates the writer's bookkeeping.
    fn with(&mut self, id: StreamId, now: Now, act: impl FnOnce(&mut Stream, &mut Entropy)) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        act(stream, &mut self.entropy);
        stream.take_notices(now);
        self.outputs.extend(stream.order_stand_in(now));
        self.outputs.extend(stream.order_reading());
        self.outputs.extend(stream.order_spill(now).map(|order| Output::Spill { stream: id, order }));
        self.outputs.extend(stream.ask_for_missing(now));
        self.outputs.extend(stream.take_events(now).into_iter().map(Output::Event));
        if stream.has_left() {
            return self.remove(id);
        }
        if stream.has_ready() && !self.outsiders.contains(id) {
            self.ready.insert(id);
        } else {
            self.ready.remove(&id);
        }
        self.speakers.add(id);
    }

    fn fed(&mut self, id: StreamId, event: FeedEvent, now: Now) {
        let is_first = matches!(event, FeedEvent::Frames { .. }) && !std::mem::replace(&mut self.has_read, true);
        self.with(id, now, |stream, _| stream.fed(event, now));
        if is_first && matches!(self.stage, Stage::Standing(_)) {
            self.outputs.push(Output::WarmUp);
        }
    }

    fn all(&mut self, now: Now, mut act: impl FnMut(&mut Stream, &mut Entropy)) {
        let ids: Vec<StreamId> = self.streams.keys().copied().collect();
        ids.into_iter().for_each(|id| self.with(id, now, &mut act));
    }

    // --- relay -----------------------------------------------------------------------------------------------------

    /// Ends the shared relay session after a protocol error or an overflow in one stream.
    fn end_relay(&mut self, now: Now) {
        self.outputs.push(Output::EndRelay);
        self.relay_ended(now);
    }

    fn relay_ended(&mut self, now: Now) {
        (self.standby, self.has_owner) = (None, false);
        self.all(now, |stream, _| stream.relay_ended(now));
    }

    // --- time ------------------------------------------------------------------------------------------------------

    fn look(&mut self, sight: &Sight, now: Now) {
        if self.reopen_at_us.is_some_and(|at_us| at_us <= now.us) {
            self.reopen();
        }
        self.find(now);
        let state = (sight.kafka_connected, self.producer != Producer::None);
        let mut ask_kafka = false;
        for (id, line) in &sight.lines {
            let mut wishes = Wishes::default();
            self.with(*id, now, |stream, _| wishes = stream.look(line, state, now));
            if wishes.tell_reserve {
                self.followed.add(*id);
            }
            ask_kafka |= wishes.ask_kafka;
            self.reconnect(*id, wishes.reconnect);
            self.outputs.extend(wishes.away_ms.map(|for_ms| Output::StayAway { stream: *id, for_ms }));
        }
        if ask_kafka {
            self.outputs.push(Output::AskKafka);
        }
    }

    fn reconnect(&mut self, stream: StreamId, reason: Option<String>) {
        self.outputs.extend(reason.map(|reason| Output::Reconnect { stream, reason }));
    }
}
