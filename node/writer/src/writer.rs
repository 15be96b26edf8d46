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
    deprecated::Released,
    frame::SubscriptionEvent,
    io::{ConnectionSlot, KafkaNotice, Now, PeerMessage, TickSnapshot, WriterInput, WriterOutput},
    report::WriterReport,
    settings::StreamConfig,
    stream::{WriterStream, holds::Traffic, tick::TickActions},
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
    /// The streams of a drained writer have been given their last checkpoints.
    has_last_checkpoints: bool,
    /// This node's connections supply marks.
    has_marks: bool,
    pub(crate) released: Released,
    /// The time of the latest input.
    now: Now,
    outputs: Vec<WriterOutput>,
}

impl Writer {
    /// Creates a writer with these streams and no role. `seed` drives its ids and jitter, and must be unique per writer.
    #[doc(hidden)]
    pub fn with_streams(streams: impl IntoIterator<Item = StreamConfig>, seed: u64) -> Self {
        let streams: Vec<StreamConfig> = streams.into_iter().collect();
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
            has_last_checkpoints: false,
            has_marks: false,
            released: Released::default(),
            now: Now { us: 0, wall_ns: 0 },
            outputs: Vec::new(),
        }
    }

    /// Declares that this node's connections supply marks. Otherwise a connection is presumed to be alive when a frame is
    /// read, and a loss on a half-open connection or behind a paused process can lie outside its gap.
    #[must_use]
    pub fn with_marks(mut self) -> Self {
        self.has_marks = true;
        for stream in self.streams.values_mut() {
            stream.expect_marks();
        }
        self
    }

    /// Applies a change that tests the ledger to the streams that this writer has now.
    #[cfg(feature = "faults")]
    pub fn experiment(&mut self, experiment: twinfeed_dedup::Experiment) {
        for stream in self.streams.values_mut() {
            stream.experiment(experiment);
        }
    }

    /// Processes one input and returns the outputs, which must be executed in order.
    #[doc(hidden)]
    pub fn handle(&mut self, input: WriterInput, now: Now) -> Vec<WriterOutput> {
        self.now = now;
        self.release_holds_for(&input, now);
        match input {
            WriterInput::Assume(assigned) => self.assume(assigned, now),
            WriterInput::Join(settings) => self.join(*settings, now),
            WriterInput::Resumes { stream, since_ms } => self.with(stream, now, |stream, _| stream.resumes(since_ms)),
            WriterInput::Evidence { stream, found } => {
                self.with(stream, now, |stream, _| stream.take_evidence(*found, now))
            }
            WriterInput::Configure(settings) => self.configure(*settings, now),
            WriterInput::Revise(settings) => self.revise(*settings, now),
            WriterInput::NamesAdded { stream, names } => self.with(stream, now, |stream, _| stream.names_added(&names)),
            WriterInput::Resubscribes(stream) => self.with(stream, now, |stream, _| stream.resubscribes()),
            WriterInput::Retarget { stream, topic } => self.retarget(stream, topic, now),
            WriterInput::Leave { stream, at_once } => self.leave(stream, at_once, now),
            WriterInput::Fed { stream, slot, event } => self.fed(stream, slot, event, now),
            WriterInput::BookTurn { stream, result } => self.with(stream, now, |it, _| it.book_turn(result, now)),
            WriterInput::BookFetched { stream, hold, result } => {
                self.with(stream, now, |it, _| it.book_fetched(hold, result, now))
            }
            WriterInput::ArchiveAnswered { stream, ticket, result } => {
                self.with(stream, now, |it, _| {
                    it.note_pause(result.as_ref().err(), now);
                    it.with_filler(now, |filler, context| filler.fetched(ticket, result, context))
                });
            }
            WriterInput::Scanned { stream, ticket, result } => {
                self.with(stream, now, |it, _| {
                    it.with_filler(now, |filler, context| filler.scanned(ticket, result, context))
                });
            }
            WriterInput::Fill { stream, request, period_ms } => self.fill(stream, request, period_ms, now),
            WriterInput::Recorded { stream, epoch, result } => {
                self.with(stream, now, |it, _| it.recorded(epoch, result, now))
            }
            WriterInput::Recalled { stream, epoch, result } => {
                self.with(stream, now, |it, _| it.recalled(epoch, result, now))
            }
            WriterInput::Flagged { stream, entries, partition, offset } => {
                self.with(stream, now, |stream, _| stream.flagged(&entries, partition, offset));
            }
            WriterInput::AnnounceCompleteness(stream) => self.with(stream, now, |it, _| it.announce_completeness(now)),
            WriterInput::Spilled { stream, news } => self.with(stream, now, |stream, _| stream.spilled(news, now)),
            WriterInput::StandbyConnected { node } => {
                self.standby = Some(node);
                self.all(now, |stream, _| stream.standby_connected(now));
            }
            WriterInput::OwnerConnected { in_reserve } => {
                self.has_owner = true;
                self.all(now, |stream, _| stream.owner_connected(in_reserve));
            }
            WriterInput::ReserveConnected => self.all(now, |stream, _| stream.second_standby_connected()),
            WriterInput::FromStandby { stream, message } => {
                if let Some(node) = self.standby {
                    self.with(stream, now, |stream, _| stream.receive(Traffic::FromStandby(message, node), now));
                }
            }
            WriterInput::Ledger { stream, body } => {
                self.with(stream, now, |it, _| it.receive(Traffic::Ledger(body), now))
            }
            WriterInput::FromOwner { stream, message } => {
                self.with(stream, now, |it, random| {
                    it.must_end_relay |= !it.handle_owner_message(message, random, now)
                });
            }
            WriterInput::RelayEnded => self.relay_ended(now),
            WriterInput::Opened(result) => self.opened(result, now),
            WriterInput::Found(found) => self.handle_lookups(found, now),
            WriterInput::Written(result) => self.written(result, now),
            WriterInput::KafkaNotice(notice) => self.kafka_notice(notice, now),
            WriterInput::KafkaAnswered(reached) => self.all(now, |stream, _| stream.kafka_answered(reached, now)),
            WriterInput::Hold { stream, is_held } => self.hold(stream, is_held, now),
            WriterInput::Flush => self.flush(now),
            WriterInput::Tick(snapshot) => self.tick(&snapshot, now),
            WriterInput::Drain => {
                self.is_draining = true;
                self.all(now, |stream, _| stream.end_waits(now));
            }
        }
        if self.is_draining && self.is_drained() && !std::mem::replace(&mut self.has_last_checkpoints, true) {
            self.all(now, |stream, _| stream.write_checkpoint(now));
        }
        self.take_outputs()
    }

    pub(crate) fn take_outputs(&mut self) -> Vec<WriterOutput> {
        std::mem::take(&mut self.outputs)
    }

    /// Passes on the traffic that waits for a snapshot, before an input changes the state that it belongs to.
    fn release_holds_for(&mut self, input: &WriterInput, now: Now) {
        use WriterInput::{
            Assume, Configure, Drain, Hold, Leave, NamesAdded, RelayEnded, Resubscribes, Revise, StandbyConnected,
        };
        match input {
            Assume(_) | StandbyConnected { .. } | RelayEnded | Drain => {
                self.all(now, |stream, _| stream.release_holds(now))
            }
            Configure(settings) | Revise(settings) => {
                self.with(settings.stream, now, |stream, _| stream.release_holds(now))
            }
            Leave { stream, .. } | Hold { stream, .. } | NamesAdded { stream, .. } | Resubscribes(stream) => {
                self.with(*stream, now, |stream, _| stream.release_holds(now));
            }
            _ => {}
        }
    }

    /// Returns when [`WriterInput::Flush`] is due, or `None` while there is nothing to write or no idle producer.
    pub fn flush_at_us(&self) -> Option<u64> {
        let has_work = !self.ready.is_empty() || self.excluded.have_candidates() || self.excluded.any_needs_reinit();
        (self.producer == WriterProducerState::Idle && has_work).then_some(self.next_flush_us)
    }

    /// Returns the next message for the open relay session, serving the streams in turn. Call it whenever the session
    /// has capacity. Messages are kept until they are taken, and resent in later sessions until the peer has them.
    #[doc(hidden)]
    pub fn next_for_peer(&mut self) -> Option<PeerMessage> {
        while let Some(id) = self.relay_queue.next() {
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            let ledger = stream.next_ledger_message(self.now).map(|body| PeerMessage::Ledger(id, body));
            if let Some(message) = ledger.or_else(|| stream.next_message()) {
                self.relay_queue.add(id);
                return Some(message);
            }
        }
        None
    }

    /// Returns the next message for the second standby. A message that is not taken is soon superseded.
    #[doc(hidden)]
    pub fn next_for_second_peer(&mut self, now: Now) -> Option<PeerMessage> {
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

    /// Returns the time through which the stream is complete or its gaps are reported, in Unix ms; on an owner.
    pub fn complete_through_ms(&self, stream: StreamId) -> Option<u64> {
        self.streams.get(&stream)?.complete_through_ms(self.now)
    }

    // --- streams ---------------------------------------------------------------------------------------------------

    pub(crate) fn stream(&self, id: StreamId) -> Option<&WriterStream> {
        self.streams.get(&id).map(Box::as_ref)
    }

    /// Applies `action` to one stream, then collects its outputs and updates the writer's bookkeeping.
    pub(crate) fn with(&mut self, id: StreamId, now: Now, action: impl FnOnce(&mut WriterStream, &mut SplitMix64)) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.observe_clock(now);
        action(stream, &mut self.random);
        stream.take_notices(now);
        self.outputs.extend(stream.take_local_secondary_output(now));
        self.outputs.extend(stream.take_block_output());
        self.outputs.extend(stream.take_spill_requests(now).map(|order| WriterOutput::Spill { stream: id, order }));
        self.outputs.append(&mut stream.outputs);
        self.outputs.extend(stream.take_events(now).into_iter().map(WriterOutput::Event));
        if std::mem::take(&mut stream.must_end_relay) {
            return self.end_relay(now);
        }
        if stream.has_left() {
            return self.remove(id, now);
        }
        if stream.has_ready() && !self.excluded.contains(id) && !self.held.contains(&id) {
            self.ready.insert(id);
        } else {
            self.ready.remove(&id);
        }
        self.relay_queue.add(id);
    }

    fn fed(&mut self, id: StreamId, slot: ConnectionSlot, event: SubscriptionEvent, now: Now) {
        let has_frames = slot == ConnectionSlot::Primary && matches!(event, SubscriptionEvent::Frames { .. });
        self.with(id, now, |stream, _| stream.receive(Traffic::Fed(slot, event), now));
        if has_frames {
            self.note_first_frames();
        }
    }

    fn fill(&mut self, stream: StreamId, request: u64, period_ms: (u64, u64), now: Now) {
        if !self.streams.contains_key(&stream) {
            self.outputs.push(WriterOutput::FillEnded {
                stream,
                request,
                result: Err(crate::fill::FillError::Interrupted),
            });
        }
        self.with(stream, now, |stream, _| stream.request_fill(request, period_ms, now));
    }

    fn note_first_frames(&mut self) {
        if !std::mem::replace(&mut self.has_read, true) && matches!(self.stage, WriterStage::Standby(_)) {
            self.outputs.push(WriterOutput::WarmUp);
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
        self.outputs.push(WriterOutput::EndRelay);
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
        for (id, connection) in &snapshot.lines {
            let mut actions = TickActions::default();
            self.with(*id, now, |stream, _| {
                actions = stream.tick(connection, snapshot.kafka_connected, producing, now)
            });
            if actions.notify_second_standby {
                self.second_standby_queue.add(*id);
            }
            probe_kafka |= actions.probe_kafka;
            let pings = actions.pings.into_iter().flatten();
            self.outputs.extend(pings.map(|subscription| WriterOutput::Ping { stream: *id, subscription }));
            // One stream at a time has a further connection.
            if actions.is_refresh_due && !self.streams.values().any(|stream| stream.is_refreshing()) {
                self.with(*id, now, |stream, _| stream.begin_refresh(now));
            }
            self.reconnect(*id, actions.reconnect);
            self.outputs.extend(actions.away_ms.map(|for_ms| WriterOutput::StayAway { stream: *id, for_ms }));
        }
        if probe_kafka {
            self.outputs.push(WriterOutput::AskKafka);
        }
    }

    fn reconnect(&mut self, stream: StreamId, reason: Option<String>) {
        self.outputs.extend(reason.map(|reason| WriterOutput::Reconnect { stream, reason }));
    }
}
