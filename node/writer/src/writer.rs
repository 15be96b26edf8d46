//! The writer: one fencing domain. It has one role, one producer and one relay session for all its streams, which move together;
//! what a single stream does with its frames is in `stream`.
//!
//! Stages: `Standing` (the streams retain and relay), `Opening` (the takeover sequence, still retaining), `Owning` (they merge, the
//! writer commits), `Deposed` (fenced; waits for the worker's word). A producer that was fenced never reopens by itself: the
//! assignment is confirmed first. Here are the step, the relay and the look; `roles` changes stages, `membership` lets streams come
//! and go, `opening` opens producers, `writing` cuts and commits, `apart` keeps a stream that Kafka refuses from harming the others.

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

/// Where the producer stands, as far as the writer has been told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Producer {
    None,
    /// Open, with nothing to do.
    Idle,
    /// A batch is with it.
    Writing,
}

/// What the writer is at this node, and so each of its streams.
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
    /// Boxed: a stream has kilobytes, and half of the places in a tree are empty.
    streams: BTreeMap<StreamId, Box<Stream>>,
    entropy: Entropy,
    stage: Stage,
    producer: Producer,
    /// Streams with records in the batch that the producer has, and how much it is.
    in_flight: Vec<StreamId>,
    records_in_flight: usize,
    timestamps: Timestamps,
    /// When to try opening again after a failure.
    reopen_at_us: Option<u64>,
    /// Streams that are in no batch with the others.
    outsiders: Outsiders,
    pace: Pace,
    /// The shortest time between two transactions that a stream asks for.
    asked_interval_us: Option<u64>,
    interval: Interval,
    next_cut_us: u64,
    /// Streams with something to write, outsiders left out.
    ready: BTreeSet<StreamId>,
    /// The node at the other end of the relay session.
    standby: Option<NodeId>,
    /// The same for a standby: a session with its owner stands.
    has_owner: bool,
    /// Streams that may have something to say in the relay session.
    speakers: Turns,
    /// The same for the session with a reserve.
    followed: Turns,
    /// A standby whose feeds have said nothing so far connects to Kafka with their first message: until then no takeover is in a
    /// hurry, and its clients would be most of what an idle writer costs.
    has_read: bool,
    is_draining: bool,
    outputs: Vec<Output>,
}

impl Writer {
    /// A writer of these streams without a role yet. `seed` makes its names and its jitter; two writers never have the same one.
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

    /// Takes in what has happened, and returns what is to be done about it, in this order.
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

    /// When [`Input::Cut`] is due; `None` while there is nothing to write or nobody to write it.
    pub fn cut_at_us(&self) -> Option<u64> {
        let has_work = !self.ready.is_empty() || self.outsiders.have_candidates() || self.outsiders.need_opening();
        (self.producer == Producer::Idle && has_work).then_some(self.next_cut_us)
    }

    /// The next message for the relay session that is open, of each stream in turn. Asked whenever the session has room: what is not
    /// taken out is kept, and repeated in the next session until the other side has it.
    pub fn next_message(&mut self) -> Option<Message> {
        while let Some(id) = self.speakers.next() {
            if let Some(message) = self.streams.get_mut(&id).and_then(|stream| stream.next_message()) {
                self.speakers.add(id);
                return Some(message);
            }
        }
        None
    }

    /// The same for the session with a standby in reserve. What is not taken out is out of date soon.
    pub fn next_for_reserve(&mut self, now: Now) -> Option<Message> {
        while let Some(id) = self.followed.next() {
            if let Some(message) = self.streams.get_mut(&id).and_then(|stream| stream.next_for_reserve(now)) {
                return Some(message);
            }
        }
        None
    }

    /// What it says of a stream.
    pub fn report(&self, stream: StreamId) -> Option<&WriterReport> {
        self.streams.get(&stream).map(|stream| stream.account.report())
    }

    /// A draining writer has nothing left that it could commit.
    pub fn is_drained(&self) -> bool {
        match (self.stage, self.producer) {
            (Stage::Owning(_), Producer::Writing) => false,
            (Stage::Owning(_), Producer::Idle) => self.ready.is_empty(),
            _ => true,
        }
    }

    /// Whether a relay session of this epoch with its standby is welcome: one of another epoch or role is ended, and the standby
    /// tries again until both agree.
    pub fn welcomes_standby(&self, epoch: Epoch) -> bool {
        self.stage == Stage::Owning(epoch) && !self.is_draining
    }

    /// Whether such a session will be welcome once the producer is open, if nothing else happens before.
    pub fn expects_standby(&self, epoch: Epoch) -> bool {
        self.stage == Stage::Opening(epoch) && !self.is_draining
    }

    /// The same as [`Writer::welcomes_standby`] for one with its owner.
    pub fn welcomes_owner(&self, epoch: Epoch) -> bool {
        self.stage == Stage::Standing(epoch) && !self.is_draining
    }

    /// The state of a stream's merge while it owns one.
    pub fn merge_status(&self, stream: StreamId) -> Option<MergeStatus> {
        self.streams.get(&stream)?.merge_status()
    }

    /// What has become of the frames that a stream's merge has received, while it owns one.
    pub fn frame_counts(&self, stream: StreamId) -> Option<FrameCounts> {
        self.streams.get(&stream)?.frame_counts()
    }

    // --- streams ---------------------------------------------------------------------------------------------------

    /// Whatever concerns one stream, and what follows from it.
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

    /// What one stream has heard cannot be, or is too much, so none can go on with the session.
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
