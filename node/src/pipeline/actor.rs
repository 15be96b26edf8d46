//! The event loop of a writer: turns every event into an input of the pure `Writer`, and executes the outputs.
//!
//! Control has priority over traffic. Feeds and relay have equal priority: a busy feed must not starve the acks, nor a
//! busy relay this node's own subscriptions. Work that the writer has cancelled is dropped with its future, so its
//! result can no longer arrive.

mod commands;
mod fetching;
mod history;
mod ledger;
mod splitting;
mod traffic;

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::LazyLock,
    time::{Duration, Instant},
};

use futures_util::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use tokio::{
    sync::{mpsc, oneshot},
    time::MissedTickBehavior,
};
use tokio_util::sync::CancellationToken;
use twinfeed_cluster::relay_session::SessionOffer;
use twinfeed_kafka::kafka::{self, FencedProducer};
use twinfeed_model::ids::StreamId;
use twinfeed_runtime::{
    clock::{next_multiple, wall_ns},
    faults::{self, Point},
};
use twinfeed_telemetry::traces::Span;
use twinfeed_writer::{
    AssignedRole, CommittedBatch, InitPlan, KafkaNotice, LookupPlan, Now, StreamBatch, TickSnapshot, TopicLookups,
    Writer, WriterInput, WriterOutput,
};

use super::{
    connections::FeedConnections,
    failure,
    handle::{ClusterVersion, WriterCommand},
    members::StreamTable,
    options::{StreamDefinition, WriterOptions},
    pace::Pace,
    pending::{Alarm, Pending, poll},
    producer_init,
    relay_end::{RelayEnd, RelayEvent, receive, send_pending},
    requests::StreamRequests,
    scheduler::TrafficScheduler,
    spills::WriterSpills,
    tails::{self, LookupResult, SharedTailReader},
    warm_up::WarmUp,
};
use crate::taps::{BackfillReply, BackfillRequest};

/// Interval of the tick that updates reports, flushes quiet streams and checks limits.
const TICK_INTERVAL: Duration = Duration::from_millis(50);
/// Idle time after which the tail reader is closed.
const TAIL_READER_IDLE_MAX: Duration = Duration::from_secs(10);
/// Maximum number of concurrent topic lookups, each with its own reader. One may block on another producer's
/// transaction; more are not needed, as streams that join together share a lookup.
const LOOKUPS_MAX: usize = 2;
/// Timeout for a stopping owner to commit its pending messages.
const DRAIN_MAX: Duration = Duration::from_secs(5);
/// Timeout for its last checkpoints after that. Without them, the headers still say how far each stream is complete.
const LAST_CHECKPOINTS_MAX: Duration = Duration::from_secs(1);
/// The number of operators' fills that may wait for the actor.
const BACKFILLS_MAX: usize = 64;

/// The instant from which the times of streams and marks count. All writers share it, because streams move between them.
static CLOCK_ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// A topic lookup in progress. Yields the reader that it used and the result.
type PendingTopicLookup = BoxFuture<'static, (Option<SharedTailReader>, LookupResult)>;
type WriteResult = (FencedProducer, kafka::WriteOutcome);

pub(super) struct WriterActor {
    options: WriterOptions,
    pub(super) cluster_version: ClusterVersion,
    writer: Writer,
    stream_table: StreamTable,
    connections: FeedConnections,
    scheduler: TrafficScheduler,
    spills: WriterSpills,
    requests: StreamRequests,
    backfills: (mpsc::Sender<BackfillRequest>, mpsc::Receiver<BackfillRequest>),
    /// The operators who wait for a fill, by its stream and its id.
    backfill_replies: BTreeMap<(StreamId, u64), BackfillReply>,
    commands: mpsc::Receiver<WriterCommand>,
    offers: mpsc::Receiver<SessionOffer>,
    cancel: CancellationToken,
    relay: Option<RelayEnd>,
    /// An owner's relay session with its second standby.
    second_standby: Option<RelayEnd>,
    pace: Pace,
    /// When a standby next sends its pending frames, or an owner its acks, if it has any.
    relay_send_at: Option<Instant>,
    /// A standby's session that arrived before this owner's producer was ready. Held, so that the standby need not redial.
    early_offer: Option<SessionOffer>,
    warm_up: WarmUp,
    producer: Option<FencedProducer>,
    /// An owner's tail reader and when it was last used. Kept because streams usually join in groups.
    tails: Option<(SharedTailReader, Instant)>,
    /// The Kafka client options have changed since this producer was created.
    is_producer_outdated: bool,
    producer_init: Pending<Result<producer_init::ReadyProducer, producer_init::TakeoverError>>,
    lookups: FuturesUnordered<PendingTopicLookup>,
    lookup_queue: Vec<LookupPlan>,
    /// Held streams whose last write is not settled yet, and whom to notify when it is.
    settling: BTreeMap<StreamId, oneshot::Sender<()>>,
    writing: Pending<WriteResult>,
    kafka_probe: Pending<bool>,
}

impl WriterActor {
    pub(super) fn new(
        options: WriterOptions,
        role: AssignedRole,
        commands: mpsc::Receiver<WriterCommand>,
        offers: mpsc::Receiver<SessionOffer>,
        cancel: CancellationToken,
    ) -> Self {
        Self {
            writer: Writer::with_streams([], rand::random()).with_marks(),
            stream_table: StreamTable::new(role),
            connections: FeedConnections::new(options.spawner.clone()),
            scheduler: TrafficScheduler::default(),
            spills: WriterSpills::new(options.spills.clone()),
            requests: StreamRequests::default(),
            backfills: mpsc::channel(BACKFILLS_MAX),
            backfill_replies: BTreeMap::new(),
            options,
            cluster_version: ClusterVersion::default(),
            commands,
            offers,
            cancel,
            relay: None,
            second_standby: None,
            pace: Pace::of(role, 0, false, false),
            relay_send_at: None,
            early_offer: None,
            warm_up: WarmUp::default(),
            producer: None,
            tails: None,
            is_producer_outdated: false,
            producer_init: None,
            lookups: FuturesUnordered::new(),
            lookup_queue: Vec::new(),
            settling: BTreeMap::new(),
            writing: None,
            kafka_probe: None,
        }
    }

    pub(super) async fn run(mut self, streams: Vec<StreamDefinition>) {
        streams.into_iter().for_each(|stream| self.join(stream));
        // The role comes last, so that one producer initialisation covers all initial streams.
        self.handle_command(WriterCommand::Assume(self.stream_table.role));
        let mut ticks = tokio::time::interval_at(next_multiple(TICK_INTERVAL, Instant::now()).into(), TICK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let cancel = self.cancel.clone();
        let mut cancelled = pin!(cancel.cancelled());
        let mut flush_alarm = Alarm::new();
        let mut relay_alarm = Alarm::new();
        loop {
            let flush_at = self.flush_at();
            tokio::select! {
                biased;
                () = &mut cancelled => break,
                Some(command) = self.commands.recv() => self.handle_command(command),
                Some(offer) = self.offers.recv() => self.handle_offer(offer),
                result = poll(&mut self.producer_init) => self.opened(result),
                Some((tails, found)) = self.lookups.next() => {
                    self.tails = tails.map(|tails| (tails, Instant::now()));
                    self.stream_table.looked_up(&found.lookups);
                    self.pass_evidence(found.evidence);
                    self.step(WriterInput::Found(found.lookups));
                    self.note(found.notices);
                    self.start_lookup();
                }
                (producer, outcome) = poll(&mut self.writing) => self.written(producer, outcome),
                Some(spill_result) = self.spills.next() => self.step(spill_result),
                reached = poll(&mut self.kafka_probe) => self.step(WriterInput::KafkaAnswered(reached)),
                () = self.warm_up.wait_for_turn() => self.warm_up.connect(&self.options, self.stream_table.targets()),
                () = flush_alarm.at(flush_at) => self.step(WriterInput::Flush),
                _ = ticks.tick() => self.tick(),
                Some(result) = self.requests.next() => self.step(result),
                Some(request) = self.backfills.1.recv() => self.begin_backfill(request),
                () = relay_alarm.at(self.relay_send_at) => {}
                traffic = self.scheduler.next(&mut self.connections, &mut self.relay) => self.handle_ready_traffic(traffic),
                relayed = receive(&mut self.second_standby) => {
                    self.second_standby.take_if(|_| matches!(relayed, RelayEvent::Ended));
                }
            }
            self.retarget();
            self.report_settled();
            self.send_to_peers();
        }
        self.backfills.1.close();
        // Close handshakes take as long as the feed servers need; the batch in flight must not wait for them.
        let connections = std::mem::replace(&mut self.connections, FeedConnections::new(self.options.spawner.clone()));
        tokio::join!(connections.stop(), self.drain());
    }

    fn send_to_peers(&mut self) {
        let now = self.now();
        let peer_knows_ledger = self.cluster_version.has_ledger();
        send_pending(&mut self.second_standby, &mut self.writer, peer_knows_ledger, now);
        if self.relay_send_at.is_none_or(|at| at <= Instant::now()) {
            self.relay_send_at = None;
            send_pending(&mut self.relay, &mut self.writer, peer_knows_ledger, now);
        }
    }

    fn now(&self) -> Now {
        Now { us: CLOCK_ORIGIN.elapsed().as_micros() as u64, wall_ns: wall_ns() }
    }

    fn flush_at(&self) -> Option<Instant> {
        self.writer.flush_at_us().map(|at_us| *CLOCK_ORIGIN + Duration::from_micros(at_us))
    }

    fn step(&mut self, input: WriterInput) {
        let outputs = self.writer.handle(input, self.now());
        outputs.into_iter().for_each(|output| self.execute(output));
    }

    fn note(&mut self, notices: Vec<KafkaNotice>) {
        notices.into_iter().for_each(|notice| self.step(WriterInput::KafkaNotice(notice)));
    }

    // --- topics ----------------------------------------------------------------------------------------------------

    /// Switches streams to their new topics between two writes. Must run before the next flush.
    fn retarget(&mut self) {
        while self.writing.is_none()
            && let Some((stream, topic)) = self.stream_table.next_retargeted()
        {
            self.step(WriterInput::Retarget { stream, topic });
            self.update_warm_targets();
        }
    }

    /// Points the pre-connected takeover clients at the streams' current topics.
    fn update_warm_targets(&self) {
        if let Some(clients) = &self.warm_up.clients {
            clients.set_targets(self.stream_table.targets());
        }
    }

    // --- outputs of the writer -------------------------------------------------------------------------------------

    fn execute(&mut self, output: WriterOutput) {
        match output {
            WriterOutput::Open(plan) => self.open(plan),
            WriterOutput::Find(plans) => {
                self.lookup_queue.extend(plans);
                self.start_lookup();
            }
            WriterOutput::Left(stream) => {
                self.connections.disconnect(stream);
                self.spills.left(stream);
                self.requests.left(stream);
                self.options.taps.backfills().left(stream, &self.backfills.0);
                self.backfill_replies.retain(|(of, _), _| *of != stream);
                if let Some((next, since_ms)) = self.stream_table.left(stream) {
                    self.join(next);
                    if let Some(since_ms) = since_ms {
                        self.step(WriterInput::Resumes { stream, since_ms });
                    }
                }
                self.update_warm_targets();
                self.adjust_pace();
            }
            WriterOutput::WarmUp => self.warm_up = WarmUp::begin(&self.options),
            WriterOutput::Write(batches) => self.write(batches),
            WriterOutput::Close => {
                self.producer_init = None;
                self.writing = None;
                self.tails = None;
                self.lookups.clear();
                self.lookup_queue.clear();
                if let Some(producer) = self.producer.take() {
                    producer.close();
                }
            }
            WriterOutput::EndRelay => {
                self.relay = None;
                self.second_standby = None;
            }
            WriterOutput::Reconnect { stream, reason } => self.connections.reconnect(stream, &reason),
            WriterOutput::Connect { stream, slot } => self.connect(stream, slot),
            WriterOutput::Block { stream, is_blocked } => self.connections.block(stream, is_blocked),
            WriterOutput::Disconnect { stream, slot } => self.connections.disconnect_slot(stream, slot),
            WriterOutput::RequestSnapshots { stream, symbols } => self.connections.request_snapshots(stream, symbols),
            WriterOutput::Ping { stream, subscription } => self.connections.request_ping(stream, subscription),
            WriterOutput::StayAway { stream, for_ms } => {
                self.connections.suspend_reconnects(stream, Duration::from_millis(for_ms))
            }
            WriterOutput::AwaitBookTurn { stream, is_urgent } => self.await_book_turn(stream, is_urgent),
            WriterOutput::FetchBook { stream, hold, symbol } => self.fetch_book(stream, hold, symbol),
            WriterOutput::AskArchive { stream, ticket, request, after_us } => {
                self.ask_archive(stream, ticket, request, Duration::from_micros(after_us));
            }
            WriterOutput::Scan { stream, ticket, scan } => self.scan(stream, ticket, scan),
            WriterOutput::FillEnded { stream, request, result } => self.backfill_ended(stream, request, result),
            WriterOutput::Record { stream, epoch, entries } => self.record(stream, epoch, entries),
            WriterOutput::Recall { stream, plan } => self.recall(stream, plan),
            WriterOutput::Spill { stream, order } => self.spills.submit(stream, order),
            WriterOutput::AskKafka => {
                let tails = self.warm_up.clients.as_ref().map(|clients| clients.tails.clone());
                self.kafka_probe = Some(Box::pin(async move {
                    match tails {
                        Some(tails) => tails.reaches_kafka().await,
                        None => false,
                    }
                }));
            }
            WriterOutput::Event(event) => (self.options.emit)(event),
        }
    }

    fn write(&mut self, batches: Vec<StreamBatch>) {
        let ledgers = self.ledgers(&batches);
        let batches: Vec<_> = batches.into_iter().filter_map(|batch| self.stream_table.batch(batch.records)).collect();
        if let Some(mut producer) = self.producer.take() {
            let parts = batches.iter().map(|batch| (batch.target.topic.as_str(), batch.records.len()));
            let span = Span::batch(&self.options.id, parts);
            self.writing = Some(Box::pin(async move {
                let outcome = producer.transact(batches, ledgers).await;
                span.end(outcome.result.is_err().then_some("kafka"));
                (producer, outcome)
            }));
        }
    }

    /// Starts one topic lookup for all streams that are waiting for one.
    fn start_lookup(&mut self) {
        if self.lookup_queue.is_empty() || self.lookups.len() >= LOOKUPS_MAX {
            return;
        }
        let plans = std::mem::take(&mut self.lookup_queue);
        let wanted: Vec<StreamId> = plans.iter().map(|plan| plan.stream).collect();
        let requests = self.stream_table.lookup_requests(plans);
        let is_member = |id: &StreamId| requests.iter().any(|request| request.plan.stream == *id);
        let gone: Vec<StreamId> = wanted.into_iter().filter(|id| !is_member(id)).collect();
        let tails = self.tails.take().map(|(tails, _)| tails);
        let kafka = self.options.kafka.clone();
        self.lookups.push(Box::pin(async move {
            let prepared = tails::create(&kafka, requests).await;
            let targets = || prepared.requests.iter().map(|request| request.target.clone()).collect();
            let (tails, mut found) = match tails.map_or_else(|| SharedTailReader::connect(&kafka, targets()), Ok) {
                Ok(tails) => {
                    let found = tails.look_up(prepared).await;
                    (Some(tails), found)
                }
                Err(error) => {
                    let failure = failure::of(&error);
                    let failed = prepared.requests.iter().map(|request| (request.plan.stream, Err(failure.clone())));
                    (None, LookupResult::unread(TopicLookups { streams: failed.collect() }))
                }
            };
            // The writer needs a result for every stream, or it would never look up one that joins again.
            found.lookups.streams.extend(gone.into_iter().map(|id| (id, Err(failure::of(&kafka::Error::Closed)))));
            (tails, found)
        }));
    }

    fn open(&mut self, plan: InitPlan) {
        let warm_clients = std::mem::take(&mut self.warm_up).clients.filter(|_| plan.warm);
        let requests = self.stream_table.lookup_requests(plan.streams.clone());
        self.is_producer_outdated = false;
        self.producer_init = Some(Box::pin(producer_init::start(self.options.clone(), plan, requests, warm_clients)));
    }

    // --- results ---------------------------------------------------------------------------------------------------

    fn opened(&mut self, result: Result<producer_init::ReadyProducer, producer_init::TakeoverError>) {
        let mut notices = Vec::new();
        let result = result.map_err(|error| error.into_open_error()).map(|opened| {
            self.producer = Some(opened.producer);
            self.tails = Some((opened.tails, Instant::now()));
            self.stream_table.looked_up(&opened.lookups);
            self.pass_evidence(opened.evidence);
            notices = opened.notices;
            opened.lookups
        });
        self.step(WriterInput::Opened(result));
        self.note(notices);
        self.stage_changed();
    }

    fn stage_changed(&mut self) {
        if let Some(offer) = self.early_offer.take() {
            self.handle_offer(offer);
        }
        self.stream_table.publish(&self.writer);
    }

    fn written(&mut self, producer: FencedProducer, outcome: kafka::WriteOutcome) {
        let kafka::WriteOutcome { result, is_usable: is_undone, notices, flagged } = outcome;
        self.note(notices);
        self.producer = Some(producer);
        if let Ok(committed) = &result {
            self.ledgers_committed(committed);
        }
        let stops = |stream| self.stream_table.stops_at_oversize(stream);
        let result = result.map_err(|error| failure::of_write(&error, is_undone, stops)).map(|committed| {
            faults::point(Point::OwnerAfterCommit);
            CommittedBatch {
                took_us: committed.took.as_micros() as u64,
                settled_us: committed.settled.as_micros() as u64,
                timestamp_ms_max: committed.timestamp_ms_max,
                recycle: committed.recycle || self.is_producer_outdated,
                next_offsets: committed.next_offsets.into_iter().map(|(id, ends)| (StreamId(id), ends)).collect(),
                unwritten: committed.unwritten.into_iter().map(|(id, what)| (StreamId(id), what)).collect(),
            }
        });
        let written: Vec<StreamId> = result.iter().flat_map(|batch| &batch.next_offsets).map(|(id, _)| *id).collect();
        self.step(WriterInput::Written(result));
        for kafka::FlaggedRecord { stream, entries, partition, offset } in flagged {
            self.step(WriterInput::Flagged { stream, entries, partition, offset });
        }
        self.relay_by(self.pace.acks_at(Instant::now()));
        written.into_iter().for_each(|id| self.stream_table.announce_commits(id, &mut self.writer));
    }

    /// Accepts a relay session. One for another epoch or role is dropped, which ends it.
    fn handle_offer(&mut self, offer: SessionOffer) {
        match offer {
            SessionOffer::Standby { session, epoch, is_reserve: true, .. } => {
                if self.writer.accepts_standby(epoch) {
                    self.second_standby = Some(RelayEnd::with_second_standby(session));
                    self.step(WriterInput::ReserveConnected);
                }
            }
            SessionOffer::Standby { session, epoch, node, .. } if self.writer.accepts_standby(epoch) => {
                self.relay = Some(RelayEnd::with_standby(session));
                self.step(WriterInput::StandbyConnected { node });
            }
            SessionOffer::Owner { session, epoch, in_reserve } if self.writer.accepts_owner(epoch) => {
                self.relay = Some(RelayEnd::with_owner(session));
                self.step(WriterInput::OwnerConnected { in_reserve });
            }
            early @ SessionOffer::Standby { epoch, .. } if self.writer.expects_standby(epoch) => {
                self.early_offer = Some(early)
            }
            SessionOffer::Standby { .. } | SessionOffer::Owner { .. } => {}
        }
    }

    fn adjust_pace(&mut self) {
        self.pace = self.stream_table.pace();
        self.connections.set_read_period(self.pace.read_period);
    }

    /// Holds the relay's messages back until `at`, unless they are due earlier.
    fn relay_by(&mut self, at: Instant) {
        self.relay_send_at = Some(self.relay_send_at.map_or(at, |due| due.min(at)));
    }

    fn tick(&mut self) {
        // An owner's request for a frame must not wait for as long as its acks may.
        self.relay_send_at.take_if(|_| matches!(self.relay, Some(RelayEnd::Standby(_))));
        for stream in self.stream_table.overdue(Instant::now()) {
            self.step(WriterInput::Leave { stream, at_once: true });
        }
        self.tails.take_if(|(_, used)| used.elapsed() >= TAIL_READER_IDLE_MAX);
        let due = self.stream_table.due();
        let connections = due.iter().filter_map(|id| Some((*id, self.connections.snapshot(*id)?))).collect();
        let kafka_connected = self.warm_up.check();
        self.step(WriterInput::Tick(TickSnapshot { kafka_connected, lines: connections }));
        for id in due {
            self.announce_if_idle(id);
            self.stream_table.publish_checked(id, &self.writer);
            self.stream_table.announce_commits(id, &mut self.writer);
        }
    }

    /// Commits a stopping owner's pending messages. Not needed for safety: a standby holds the same frames.
    async fn drain(mut self) {
        self.step(WriterInput::Drain);
        let deadline = Instant::now() + DRAIN_MAX;
        let mut flush_alarm = Alarm::new();
        while !self.writer.is_drained() {
            let flush_at = self.flush_at();
            tokio::select! {
                (producer, outcome) = poll(&mut self.writing) => self.written(producer, outcome),
                () = flush_alarm.at(flush_at) => self.step(WriterInput::Flush),
                () = tokio::time::sleep_until(deadline.into()) => break,
            }
            self.retarget();
        }
        self.execute(WriterOutput::Close);
        let _ = tokio::time::timeout(LAST_CHECKPOINTS_MAX, self.requests.finish_records()).await;
    }
}
