//! The writer: one fencing domain. It has one role, one producer and one relay session for all its streams, which move
//! together. `stream` handles the frames of a single stream.
//!
//! Stages: `Standby` (the streams retain and relay), `Initialising` (the takeover sequence, still retaining), `Owner` (the
//! streams merge, the writer commits) and `Fenced` (fenced; waits for a role from the worker). A fenced producer is
//! never reinitialised without first confirming the assignment.
//!
//! This file has the step function, the relay and the tick. `roles` changes stages, `membership` adds and removes
//! streams, `producer_init` handles producer initialisation, `writing` builds and commits batches, `quarantine` quarantines a
//! stream that Kafka refuses, and `splitting` moves one to another writer.

pub(crate) mod backoff;
pub(crate) mod batch_limit;
pub(crate) mod commit_interval;
mod completeness;
mod excluded;
mod membership;
mod producer_init;
mod quarantine;
pub(crate) mod rng;
mod roles;
mod round_robin;
mod splitting;
pub(crate) mod timestamps;
mod writing;

use std::collections::{BTreeMap, BTreeSet};

use twinfeed_dedup::{FrameCounts, MergeStatus};

use self::{excluded::ExcludedStreams, round_robin::RoundRobin};
use crate::{
    Epoch, NodeId, StreamId,
    frame::FeedEvent,
    frame::Frame,
    io::{Input, KafkaNotice, Now, Output, RelayMessage, TickSnapshot},
    report::WriterReport,
    settings::StreamSettings,
    stream::{WriterStream, tick::TickActions},
    writer::backoff::ProducerLosses,
    writer::batch_limit::{BatchLimit, SentBatch},
    writer::commit_interval::CommitInterval,
    writer::rng::SplitMix64,
    writer::timestamps::TimestampPolicy,
};

/// The state of the producer, according to the inputs so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WriterProducerState {
    None,
    /// Initialised, with no batch.
    Idle,
    /// A batch is in flight.
    Writing,
}

/// The writer's stage at this node, which all its streams share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WriterStage {
    Fenced,
    Standby(Epoch),
    Initialising(Epoch),
    Owner(Epoch),
}

/// One writer at one node.
#[derive(Debug)]
pub struct Writer {
    /// Boxed: a stream takes kilobytes, and half of a B-tree's slots are empty.
    streams: BTreeMap<StreamId, Box<WriterStream>>,
    random: SplitMix64,
    stage: WriterStage,
    producer: WriterProducerState,
    /// The streams with records in the batch in flight, and its size.
    in_flight: Vec<StreamId>,
    sent: SentBatch,
    batch_limit: BatchLimit,
    timestamps: TimestampPolicy,
    /// When to retry producer initialisation after a failure.
    reopen_at_us: Option<u64>,
    /// Streams excluded from the shared batches.
    excluded: ExcludedStreams,
    /// Streams that are not written, because they are about to move to another writer.
    held: BTreeSet<StreamId>,
    backoff: ProducerLosses,
    /// The shortest commit interval configured by any stream.
    asked_interval_us: Option<u64>,
    interval: CommitInterval,
    next_flush_us: u64,
    /// Streams with records to write, except excluded and held ones.
    ready: BTreeSet<StreamId>,
    /// On an owner: the node at the other end of the relay session.
    standby: Option<NodeId>,
    /// On a standby: a session with the owner is open.
    has_owner: bool,
    /// Streams that may have a message for the relay session.
    relay_queue: RoundRobin,
    /// Streams that may have a message for the second standby.
    second_standby_queue: RoundRobin,
    /// Some feed has delivered a message. A standby connects to Kafka only then: before that no takeover is urgent, and
    /// the Kafka clients would be most of an idle writer's cost.
    has_read: bool,
    is_draining: bool,
    /// This node's connections supply marks.
    has_marks: bool,
    /// The connections that the last tick has found should send a ping.
    ping_requests: Vec<(StreamId, u64)>,
    /// The time of the latest input.
    now: Now,
    outputs: Vec<Output>,
}

impl Writer {
    /// Creates a writer with these streams and no role. `seed` drives its ids and jitter, and must be unique per writer.
    pub fn new(streams: impl IntoIterator<Item = StreamSettings>, seed: u64) -> Self {
        let streams: Vec<StreamSettings> = streams.into_iter().collect();
        let asked_interval_us = streams.iter().filter_map(|settings| settings.commit_interval_us).min();
        Self {
            streams: streams
                .into_iter()
                .map(|settings| (settings.stream, Box::new(WriterStream::new(settings))))
                .collect(),
            random: SplitMix64::new(seed),
            stage: WriterStage::Fenced,
            producer: WriterProducerState::None,
            in_flight: Vec::new(),
            sent: SentBatch::default(),
            batch_limit: BatchLimit::default(),
            timestamps: TimestampPolicy::default(),
            reopen_at_us: None,
            excluded: ExcludedStreams::default(),
            held: BTreeSet::new(),
            backoff: ProducerLosses::default(),
            asked_interval_us,
            interval: CommitInterval::default(),
            next_flush_us: 0,
            ready: BTreeSet::new(),
            standby: None,
            has_owner: false,
            relay_queue: RoundRobin::default(),
            second_standby_queue: RoundRobin::default(),
            has_read: false,
            is_draining: false,
            has_marks: false,
            ping_requests: Vec::new(),
            now: Now { us: 0, wall_ns: 0 },
            outputs: Vec::new(),
        }
    }

    /// Processes one input and returns the outputs, which must be executed in order.
    pub fn step(&mut self, input: Input, now: Now) -> Vec<Output> {
        self.now = now;
        match input {
            Input::Assume(assigned) => self.assume(assigned, now),
            Input::Join(settings) => self.join(*settings, now),
            Input::Resumes { stream, since_ms } => self.with(stream, now, |stream, _| stream.resumes(since_ms)),
            Input::TopicPause { .. } => {}
            Input::Configure(settings) => self.configure(*settings, now),
            Input::Revise { stream, revision } => {
                self.with(stream, now, |stream, _| stream.revise(revision));
                self.retry_failed(stream, now);
            }
            Input::Feeds { stream, feeds } => self.with(stream, now, |stream, _| stream.set_feeds(feeds)),
            Input::Resubscribes(stream) => self.with(stream, now, |stream, _| stream.resubscribes()),
            Input::Retarget { stream, topic } => self.retarget(stream, topic, now),
            Input::Leave { stream, at_once } => self.leave(stream, at_once, now),
            Input::Fed { stream, event } => self.fed(stream, event, now),
            Input::Backfilled { stream, found } => self.with(stream, now, |stream, _| stream.backfilled(found, now)),
            Input::Spilled { stream, news } => self.with(stream, now, |stream, _| stream.spilled(news, now)),
            Input::StandInFed { stream, event } => {
                self.with(stream, now, |stream, _| stream.handle_local_secondary_event(event, now))
            }
            Input::StandbyConnected { node } => {
                self.standby = Some(node);
                self.all(now, |stream, _| stream.standby_connected(now));
            }
            Input::OwnerConnected { in_reserve } => {
                self.has_owner = true;
                self.all(now, |stream, _| stream.owner_connected(in_reserve));
            }
            Input::ReserveConnected => self.all(now, |stream, _| stream.second_standby_connected()),
            Input::FromStandby { stream, message } => {
                let Some(node) = self.standby else { return Vec::new() };
                let mut makes_sense = true;
                self.with(stream, now, |stream, _| makes_sense = stream.handle_standby_message(message, node, now));
                if !makes_sense {
                    self.end_relay(now);
                }
            }
            Input::FromOwner { stream, message } => {
                let mut makes_sense = true;
                self.with(stream, now, |stream, random| {
                    makes_sense = stream.handle_owner_message(message, random, now)
                });
                if !makes_sense {
                    self.end_relay(now);
                }
            }
            Input::RelayEnded => self.relay_ended(now),
            Input::Opened(result) => self.opened(result, now),
            Input::Found(found) => self.handle_lookups(found, now),
            Input::Written(result) => self.written(result, now),
            Input::KafkaNotice(notice) => self.kafka_notice(notice, now),
            Input::KafkaAnswered(reached) => self.all(now, |stream, _| stream.kafka_answered(reached, now)),
            Input::Hold { stream, is_held } => self.hold(stream, is_held, now),
            Input::Cut => self.flush(now),
            Input::Look(snapshot) => self.tick(&snapshot, now),
            Input::Drain => {
                self.is_draining = true;
                self.all(now, |stream, _| stream.end_waits(now));
            }
        }
        std::mem::take(&mut self.outputs)
    }

    /// Returns when [`Input::Cut`] is due, or `None` while there is nothing to write or no idle producer.
    pub fn flush_at_us(&self) -> Option<u64> {
        let has_work = !self.ready.is_empty() || self.excluded.have_candidates() || self.excluded.any_needs_reinit();
        (self.producer == WriterProducerState::Idle && has_work).then_some(self.next_flush_us)
    }

    /// Returns the next message for the open relay session, serving the streams in turn. Call it whenever the session
    /// has capacity. Messages are kept until they are taken, and resent in later sessions until the peer has them.
    pub fn next_message(&mut self) -> Option<RelayMessage> {
        while let Some(id) = self.relay_queue.next() {
            if let Some(message) = self.streams.get_mut(&id).and_then(|stream| stream.next_message()) {
                self.relay_queue.add(id);
                return Some(message);
            }
        }
        None
    }

    /// Returns the next message for the second standby. A message that is not taken is soon superseded.
    pub fn next_for_second_standby(&mut self, now: Now) -> Option<RelayMessage> {
        while let Some(id) = self.second_standby_queue.next() {
            if let Some(message) = self.streams.get_mut(&id).and_then(|stream| stream.next_for_second_standby(now)) {
                return Some(message);
            }
        }
        None
    }

    /// Returns a stream's report.
    pub fn report(&self, stream: StreamId) -> Option<&WriterReport> {
        self.streams.get(&stream).map(|stream| stream.reporter.report())
    }

    /// Returns whether a draining writer has nothing left that it could commit.
    pub fn is_drained(&self) -> bool {
        match (self.stage, self.producer) {
            (WriterStage::Owner(_), WriterProducerState::Writing) => false,
            (WriterStage::Owner(_), WriterProducerState::Idle) => self.ready.is_empty(),
            _ => true,
        }
    }

    /// Returns whether to accept a standby's relay session for this epoch. A session for another epoch or role is
    /// ended, and the standby retries until both agree.
    pub fn accepts_standby(&self, epoch: Epoch) -> bool {
        self.stage == WriterStage::Owner(epoch) && !self.is_draining
    }

    /// Returns whether such a session will be accepted once the producer is initialised, unless the role changes first.
    pub fn expects_standby(&self, epoch: Epoch) -> bool {
        self.stage == WriterStage::Initialising(epoch) && !self.is_draining
    }

    /// Like [`Writer::accepts_standby`], for a standby's session with its owner.
    pub fn accepts_owner(&self, epoch: Epoch) -> bool {
        self.stage == WriterStage::Standby(epoch) && !self.is_draining
    }

    /// Returns the status of a stream's merge, on an owner.
    pub fn merge_status(&self, stream: StreamId) -> Option<MergeStatus> {
        self.streams.get(&stream)?.merge_status()
    }

    /// Returns the frame counters of a stream's merge, on an owner.
    pub fn frame_counts(&self, stream: StreamId) -> Option<FrameCounts> {
        self.streams.get(&stream)?.frame_counts()
    }

    /// Takes the receive times, in nanoseconds, of the messages that have been committed since the last call. Only a
    /// stream with [`twinfeed_dedup::Delivery::Distributed`] keeps them, and its caller must take them.
    pub fn take_committed(&mut self, stream: StreamId) -> Vec<u64> {
        self.streams.get_mut(&stream).map(|stream| stream.take_committed()).unwrap_or_default()
    }

    /// Merges the first frames of an event of this node's subscription, and then writes `frame`, which comes from another
    /// connection, directly after them. Returns false if it cannot be written there. The rest of the event must follow as
    /// [`Input::Fed`].
    pub fn insert(&mut self, stream: StreamId, before: (u64, Vec<Frame>), frame: Frame, now: Now) -> bool {
        let (subscription, frames) = before;
        let mut is_written = false;
        self.with(stream, now, |stream, _| is_written = stream.insert(subscription, frames, frame, now));
        is_written
    }

    // --- streams ---------------------------------------------------------------------------------------------------

    /// Applies `action` to one stream, then collects its outputs and updates the writer's bookkeeping.
    fn with(&mut self, id: StreamId, now: Now, action: impl FnOnce(&mut WriterStream, &mut SplitMix64)) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        action(stream, &mut self.random);
        stream.take_notices(now);
        self.outputs.extend(stream.take_local_secondary_output(now));
        self.outputs.extend(stream.take_block_output());
        self.outputs.extend(stream.take_spill_requests(now).map(|order| Output::Spill { stream: id, order }));
        self.outputs.extend(stream.next_backfill(now));
        self.outputs.extend(stream.take_events(now).into_iter().map(Output::Event));
        if stream.has_left() {
            return self.remove(id);
        }
        if stream.has_ready() && !self.excluded.contains(id) && !self.held.contains(&id) {
            self.ready.insert(id);
        } else {
            self.ready.remove(&id);
        }
        self.relay_queue.add(id);
    }

    fn fed(&mut self, id: StreamId, event: FeedEvent, now: Now) {
        let has_frames = matches!(event, FeedEvent::Frames { .. });
        self.with(id, now, |stream, _| stream.handle_feed_event(event, now));
        if has_frames {
            self.note_first_frames();
        }
    }

    fn note_first_frames(&mut self) {
        if !std::mem::replace(&mut self.has_read, true) && matches!(self.stage, WriterStage::Standby(_)) {
            self.outputs.push(Output::WarmUp);
        }
    }

    fn kafka_notice(&mut self, notice: KafkaNotice, now: Now) {
        match notice {
            KafkaNotice::Throttled => {
                self.batch_limit.throttled(now.ms());
                for id in self.in_flight.clone() {
                    self.with(id, now, |stream, _| stream.reporter.throttled(now));
                }
            }
            KafkaNotice::OldTimestamps { stream, records, topic } => {
                self.with(stream, now, |stream, _| stream.reporter.old_timestamps(records, &topic, now));
            }
            KafkaNotice::RecordsLost { stream, partition, offsets, after_ms } => {
                self.with(stream, now, |stream, _| stream.reporter.records_lost(&partition, offsets, after_ms, now));
            }
            KafkaNotice::UnusedPartitions { stream, partitions } => {
                self.with(stream, now, |stream, _| stream.reporter.unused_partitions(partitions, now));
            }
        }
    }

    fn all(&mut self, now: Now, mut action: impl FnMut(&mut WriterStream, &mut SplitMix64)) {
        let ids: Vec<StreamId> = self.streams.keys().copied().collect();
        ids.into_iter().for_each(|id| self.with(id, now, &mut action));
    }

    // --- relay -----------------------------------------------------------------------------------------------------

    /// Ends the shared relay session after a protocol error or an overflow in one stream.
    fn end_relay(&mut self, now: Now) {
        self.outputs.push(Output::EndRelay);
        self.relay_ended(now);
    }

    fn relay_ended(&mut self, now: Now) {
        self.standby = None;
        self.has_owner = false;
        self.all(now, |stream, _| stream.relay_ended(now));
    }

    // --- time ------------------------------------------------------------------------------------------------------

    fn tick(&mut self, snapshot: &TickSnapshot, now: Now) {
        if self.reopen_at_us.is_some_and(|at_us| at_us <= now.us) {
            self.reopen();
        }
        self.request_lookups(now);
        let producing = self.producer != WriterProducerState::None;
        let mut probe_kafka = false;
        self.ping_requests.clear();
        for (id, connection) in &snapshot.lines {
            let mut actions = TickActions::default();
            self.with(*id, now, |stream, _| {
                actions = stream.tick(connection, snapshot.kafka_connected, producing, now)
            });
            if actions.notify_second_standby {
                self.second_standby_queue.add(*id);
            }
            probe_kafka |= actions.probe_kafka;
            self.ping_requests.extend(actions.pings.into_iter().flatten().map(|socket| (*id, socket)));
            self.reconnect(*id, actions.reconnect);
            self.outputs.extend(actions.away_ms.map(|for_ms| Output::StayAway { stream: *id, for_ms }));
        }
        if probe_kafka {
            self.outputs.push(Output::AskKafka);
        }
    }

    fn reconnect(&mut self, stream: StreamId, reason: Option<String>) {
        self.outputs.extend(reason.map(|reason| Output::Reconnect { stream, reason }));
    }
}
