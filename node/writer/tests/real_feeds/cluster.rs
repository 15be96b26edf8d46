//! Two nodes that run the real writer, with the relay between them, one topic, and the faults and planned changes that a test asks for.
//!
//! Kafka is well-behaved here and the leader is always right; `fencing_simulation` covers the opposite.

use std::collections::BTreeMap;

use twinfeed_dedup::{
    Delivery, Distinct, Fields, Fingerprint, MergeOptions, MessageIdentity, Predecessor, RecordId, SequenceFields,
    SubscriptionId, TailRecord,
};
use twinfeed_writer::{
    AssignedRole, CommittedBatch, ConnectionSlot, ConnectionSnapshot, Epoch, InitPlan, Now, PeerMessage, SequenceWaits,
    StreamBatch, StreamConfig, StreamId, StreamTopicState, TailFrom, TickSnapshot, TopicEvidence, TopicLookups,
    WhenFull, Writer, WriterInput, WriterOutput, completeness::ReportedGap, event::Event, feed_lag::EventTimeReader,
    frame::SubscriptionEvent, record::OutRecord, report::WriterReport,
};

use crate::{
    agenda::EventQueue,
    connections::{ConnectionStep, RECONNECT_US},
    prng::Prng,
    server::{Content, Feed, Health, Server, published_ms},
};

pub(crate) const STREAM: StreamId = StreamId(1);
/// The wall clock at the start of a run.
pub(crate) const START_MS: u64 = 1_800_000_000_000;
const TICK_US: u64 = 50_000;

#[derive(Debug)]
pub(crate) enum Step {
    Publish,
    /// A captured message is published.
    #[allow(dead_code, reason = "only the test of the captures has any")]
    Send(String),
    Connection(u64, ConnectionStep),
    /// A step of one incarnation of a node.
    Node(usize, u64, NodeStep),
    Dial,
    Relayed(u64, usize, PeerMessage),
}

#[derive(Debug)]
pub(crate) enum NodeStep {
    Connect,
    Tick,
    Flush,
    Open(InitPlan),
    Commit(u64, Vec<StreamBatch>),
}

#[derive(Debug, Default)]
pub(crate) struct Node {
    writer: Option<Writer>,
    incarnation: u64,
    pub(crate) socket: Option<u64>,
    /// The producer that the node initialised last.
    producer: u64,
    is_cut_planned: bool,
    is_ping_requested: bool,
}

pub(crate) struct Cluster {
    pub(crate) server: Server,
    pub(crate) prng: Prng,
    pub(crate) now_us: u64,
    pub(crate) options: MergeOptions,
    pub(crate) topic: Vec<OutRecord>,
    /// Retention has removed the records before this offset.
    pub(crate) log_start: usize,
    pub(crate) events: Vec<Event>,
    pub(crate) owner: usize,
    /// When each subscription took effect.
    pub(crate) subscribed_us: Vec<u64>,
    /// Number of times that the frame counters of a merge did not add up.
    pub(crate) unaccounted: u64,
    pub(crate) is_verbose: bool,
    /// The first offset of each transaction that raised the topic's "complete through" time, and that time.
    pub(crate) claims: Vec<(usize, u64)>,
    /// The gaps that records carry.
    pub(crate) recorded_gaps: Vec<ReportedGap>,
    /// A connection has omitted or delayed messages although it answered pings. They may then be written late.
    pub(crate) may_be_late: bool,
    /// The number of nodes that read the feed.
    pub(crate) feeds: u8,
    pub(crate) pings: u64,
    /// Kafka answers nothing before this time.
    pub(crate) kafka_hangs_until_us: u64,
    /// The time between two attempts to open the relay.
    pub(crate) dial_interval_us: u64,
    /// No attempt succeeds while this is set.
    pub(crate) is_partitioned: bool,
    #[cfg(feature = "faults")]
    pub(crate) experiment: twinfeed_dedup::Experiment,
    pub(crate) nodes: [Node; 2],
    pub(crate) agenda: EventQueue<Step>,
    epoch: u64,
    producer: u64,
    /// The relay session, and whether it is open.
    session: (u64, bool),
    away_until_us: u64,
    is_publishing: bool,
}

impl Cluster {
    /// Creates a cluster whose feed starts at once; no node runs yet.
    pub(crate) fn new(feed: Feed, seed: u64) -> Self {
        let mut agenda = EventQueue::default();
        agenda.enter(0, Step::Dial);
        if feed.interval_us > 0 {
            agenda.enter(feed.interval_us / 3, Step::Publish);
        }
        Self {
            server: Server::new(feed),
            prng: Prng::new(seed),
            now_us: 0,
            options: MergeOptions::default(),
            topic: Vec::new(),
            log_start: 0,
            events: Vec::new(),
            owner: 0,
            subscribed_us: Vec::new(),
            unaccounted: 0,
            is_verbose: std::env::var_os("TWINFEED_SEED").is_some(),
            claims: Vec::new(),
            recorded_gaps: Vec::new(),
            may_be_late: false,
            feeds: 2,
            pings: 0,
            kafka_hangs_until_us: 0,
            dial_interval_us: 40_000,
            is_partitioned: false,
            #[cfg(feature = "faults")]
            experiment: Default::default(),
            nodes: Default::default(),
            agenda,
            epoch: 1,
            producer: 0,
            session: (0, false),
            away_until_us: 0,
            is_publishing: true,
        }
    }

    /// Starts both nodes, the standby `lead_ms` before the owner or, if that is negative, after it.
    pub(crate) fn create(&mut self, lead_ms: i64) {
        let first = usize::from(lead_ms > 0);
        self.start(first);
        self.run_ms(lead_ms.unsigned_abs());
        self.start(1 - first);
    }

    pub(crate) fn start(&mut self, node: usize) {
        let mut merge = self.options.clone();
        let mut identity = MessageIdentity::Content;
        if let Content::Numbered { .. } | Content::Recounted { .. } = self.server.feed.content {
            identity = MessageIdentity::Numbered(
                SequenceFields::new("/n", Predecessor::Nothing, &[]).expect("a pointer").into(),
            );
            merge.distinct = Distinct::Numbered;
        }
        if self.server.feed.rewind.is_some() {
            merge.delivery = Delivery::Replayed(Fields::only(&["/id"]).expect("a pointer").into());
        }
        let settings = StreamConfig {
            connector: "feed".to_owned(),
            topic: "feed".to_owned(),
            feeds: self.feeds,
            stream: STREAM,
            since: Epoch(0),
            node: format!("n{node}"),
            revision: 1,
            identity,
            merge,
            order: SequenceWaits { holdback_ms: 0, lost_wait_ms: 5_000 },
            commit_interval_us: Some(20_000),
            read_delay_ms: 0,
            behind_ms_max: 5_000,
            age_ms_max: 0,
            buffer_bytes_max: 1 << 28,
            when_full: WhenFull::DropOldest,
            tells_gaps: false,
            symbol_gaps: Default::default(),
            has_history: false,
            partitions: None,
            symbols: Vec::new(),
            symbol: None,
            event_times: self.server.feed.has_timestamps.then(|| EventTimeReader::new(published_ms)),
            cursor: None,
            archive: None,
            books: None,
            refresh: None,
            description: None,
        };
        self.nodes[node].writer = Some(Writer::with_streams([settings], self.prng.next()).with_marks());
        #[cfg(feature = "faults")]
        if let Some(writer) = &mut self.nodes[node].writer {
            writer.experiment(self.experiment);
        }
        self.assume(node);
        self.plan(node, 0, NodeStep::Connect);
        self.plan(node, TICK_US, NodeStep::Tick);
    }

    // --- faults and planned changes ---

    pub(crate) fn kill(&mut self, node: usize) {
        self.note(|| format!("kill n{node}"));
        if let Some(socket) = self.nodes[node].socket {
            self.server.connections.remove(&socket);
        }
        self.nodes[node] = Node { incarnation: self.nodes[node].incarnation + 1, ..Node::default() };
        self.break_relay();
    }

    /// Kills the owner. The standby takes over, and the node returns as the new standby.
    pub(crate) fn kill_owner(&mut self) {
        let node = self.owner;
        self.kill(node);
        let noticed_ms = self.prng.between_ms(10.0, 400.0) / 1_000;
        self.run_ms(noticed_ms);
        self.fail_over();
        self.run_ms(300);
        self.start(node);
    }

    pub(crate) fn restart_standby(&mut self) {
        self.kill(1 - self.owner);
        self.run_ms(300);
        self.start(1 - self.owner);
    }

    /// Swaps owner and standby. Both keep their connections.
    pub(crate) fn fail_over(&mut self) {
        self.note(|| "fail over".to_owned());
        self.owner = 1 - self.owner;
        self.epoch += 1;
        self.assume(1 - self.owner);
        self.assume(self.owner);
    }

    /// Restarts all nodes, which is also equivalent to a pause and a resume.
    pub(crate) fn restart_all(&mut self, down_ms: u64) {
        (0..2).for_each(|node| self.kill(node));
        self.run_ms(down_ms);
        self.epoch += 1;
        (0..2).for_each(|node| self.start(node));
    }

    pub(crate) fn refuse_connections(&mut self, ms: u64) {
        self.away_until_us = self.now_us + ms * 1_000;
    }

    /// Makes the server close all connections and refuse new ones, while its stream continues.
    pub(crate) fn outage(&mut self, ms: u64) {
        self.refuse_connections(ms);
        (0..2).for_each(|node| self.disconnect(node));
        self.run_ms(ms);
    }

    pub(crate) fn break_relay(&mut self) {
        if std::mem::take(&mut self.session.1) {
            (0..2).for_each(|node| self.give(node, WriterInput::RelayEnded));
        }
    }

    /// Makes a node's connection omit live messages, although it still answers pings.
    pub(crate) fn omit(&mut self, node: usize, health: Health) {
        self.may_be_late = true;
        self.set_health(node, health);
    }

    /// Sends one message of a rare kind to the other node only.
    pub(crate) fn omit_rare_message(&mut self, node: usize) {
        self.omit(node, Health::Silent);
        self.send(&format!(r#"{{"type":"halt","id":{}}}"#, self.server.sent.len() + 1));
        self.omit(node, Health::Good);
    }

    // --- the feed ---

    /// Stops the live stream, and lets everything settle.
    pub(crate) fn finish(&mut self) {
        // A half-open connection has to time out, and its successor to subscribe.
        let is_half_open = self.server.connections.values().any(|connection| connection.health == Health::HalfOpen);
        let feed = &self.server.feed;
        let subscribing_ms = feed.requests as u64 * feed.pace_ms + feed.stagger_ms;
        self.run_ms(if is_half_open { 26_000 } else { 0 } + subscribing_ms);
        self.is_publishing = false;
        self.run_ms(16_000);
        // A wrong guess is a fault, and the faults are over.
        #[cfg(feature = "faults")]
        for writer in self.nodes.iter_mut().filter_map(|node| node.writer.as_mut()) {
            writer.experiment(twinfeed_dedup::Experiment::default());
        }
        // Without pongs, the client would end its connections after 25 s of silence.
        self.run_ms(if self.server.feed.answers_pings { 60_000 } else { 0 });
    }

    // --- observing and running ---

    pub(crate) fn report(&self, node: usize) -> Option<&WriterReport> {
        self.nodes[node].writer.as_ref()?.report(STREAM)
    }

    /// Returns whether the merge makes its decisions at random.
    pub(crate) fn guesses(&self) -> bool {
        #[cfg(feature = "faults")]
        return self.experiment.guess_seed.is_some();
        #[cfg(not(feature = "faults"))]
        false
    }

    /// Returns the time through which the owner calls the stream complete, in Unix milliseconds.
    pub(crate) fn complete_through_ms(&self) -> Option<u64> {
        self.nodes[self.owner].writer.as_ref()?.complete_through_ms(STREAM)
    }

    pub(crate) fn is_redundant(&self) -> bool {
        let owner = self.report(self.owner);
        let standby = self.report(1 - self.owner);
        owner.is_some_and(|owner| owner.covered) && standby.is_some_and(|standby| standby.redundant)
    }

    /// Runs until both nodes report the stream as redundant; false if they have not within the time.
    pub(crate) fn await_redundant(&mut self, ms_max: u64) -> bool {
        let until_us = self.now_us + ms_max * 1_000;
        self.run_ms(120);
        while !self.is_redundant() && self.now_us < until_us {
            self.run_ms(50);
        }
        self.is_redundant()
    }

    pub(crate) fn events(&self, kind: &str) -> Vec<&Event> {
        self.events.iter().filter(|event| event.kind == kind).collect()
    }

    pub(crate) fn run_ms(&mut self, ms: u64) {
        let until_us = self.now_us + ms * 1_000;
        while let Some((at_us, step)) = self.agenda.pop_until(until_us) {
            self.now_us = at_us;
            self.handle(step);
        }
        self.now_us = until_us;
    }

    pub(crate) fn note(&self, text: impl Fn() -> String) {
        if self.is_verbose {
            println!("{:>8} {}", self.now_us / 1_000, text());
        }
    }

    pub(crate) fn trace(&self, text: impl Fn() -> String) {
        if self.is_verbose && std::env::var_os("TWINFEED_FRAMES").is_some() {
            self.note(text);
        }
    }

    pub(crate) fn plan(&mut self, node: usize, after_us: u64, step: NodeStep) {
        self.agenda.enter(self.now_us + after_us, Step::Node(node, self.nodes[node].incarnation, step));
    }

    fn handle(&mut self, step: Step) {
        match step {
            Step::Publish if self.is_publishing => {
                self.publish(1);
                self.agenda
                    .enter(self.now_us + self.server.next_interval_us(&mut self.prng, self.now_us), Step::Publish);
            }
            Step::Send(payload) => self.send(&payload),
            Step::Connection(socket, step) => self.handle_connection(socket, step),
            Step::Node(node, incarnation, step) if self.nodes[node].incarnation == incarnation => {
                self.handle_node(node, step)
            }
            Step::Dial => self.dial(),
            Step::Relayed(session, to, message) if self.session == (session, true) => match message {
                PeerMessage::ToStandby(stream, message) => self.give(to, WriterInput::FromOwner { stream, message }),
                PeerMessage::ToOwner(stream, message) => self.give(to, WriterInput::FromStandby { stream, message }),
                PeerMessage::Ledger(stream, body) => self.give(to, WriterInput::Ledger { stream, body }),
            },
            Step::Publish | Step::Node(..) | Step::Relayed(..) => {}
        }
    }

    fn handle_node(&mut self, node: usize, step: NodeStep) {
        match step {
            NodeStep::Connect if self.now_us < self.away_until_us => self.plan(node, RECONNECT_US, NodeStep::Connect),
            NodeStep::Connect => self.connect(node),
            NodeStep::Tick => {
                let mut snapshot = ConnectionSnapshot::default();
                snapshot.subscription.connected = self.nodes[node].socket.is_some();
                let lines = vec![(STREAM, snapshot)];
                self.give(node, WriterInput::Tick(TickSnapshot { kafka_connected: true, lines }));
                self.audit(node);
                let is_ping_requested = std::mem::take(&mut self.nodes[node].is_ping_requested);
                self.check_connection(node, is_ping_requested);
                self.plan(node, TICK_US, NodeStep::Tick);
            }
            NodeStep::Flush => {
                self.nodes[node].is_cut_planned = false;
                self.give(node, WriterInput::Flush);
            }
            NodeStep::Open(_) | NodeStep::Commit(..) if self.now_us < self.kafka_hangs_until_us => {
                self.plan(node, self.kafka_hangs_until_us - self.now_us, step);
            }
            NodeStep::Open(plan) if plan.epoch == Epoch(self.epoch) => self.open(node, &plan),
            NodeStep::Commit(producer, batch) if producer == self.producer => {
                let completeness = batch.first().map(|batch| batch.completeness.clone()).unwrap_or_default();
                if self.claims.last().is_none_or(|(_, through_ms)| *through_ms < completeness.complete_through_ms) {
                    self.claims.push((self.topic.len(), completeness.complete_through_ms));
                }
                self.recorded_gaps.extend(completeness.new_gaps);
                for record in batch.iter().flat_map(|batch| batch.records.iter()) {
                    self.trace(|| format!("n{node} writes {}", String::from_utf8_lossy(&record.payload)));
                }
                self.topic.extend(batch.iter().flat_map(|batch| batch.records.iter().cloned()));
                let next_offsets = vec![(STREAM, vec![(0, self.topic.len() as i64)])];
                let recycle = false;
                let unwritten = Vec::new();
                let done = CommittedBatch {
                    next_offsets,
                    timestamp_ms_max: 1,
                    took_us: 5_000,
                    settled_us: 0,
                    recycle,
                    unwritten,
                };
                if self.nodes[node].producer == producer {
                    self.give(node, WriterInput::Written(Ok(done)));
                }
            }
            NodeStep::Open(_) | NodeStep::Commit(..) => {}
        }
    }

    /// Checks rule 5: the frame counters add up.
    fn audit(&mut self, node: usize) {
        let Some(counts) = self.nodes[node].writer.as_ref().and_then(|writer| writer.frame_counts(STREAM)) else {
            return;
        };
        let decided = counts.accepted + counts.duplicate.iter().chain(&counts.discarded).sum::<u64>();
        self.unaccounted += u64::from(counts.received.iter().sum::<u64>() != decided + counts.pending);
    }

    fn open(&mut self, node: usize, plan: &InitPlan) {
        self.producer += 1;
        self.nodes[node].producer = self.producer;
        let tail_from = &plan.streams[0].tail_from;
        let end = self.topic.len();
        let offsets = BTreeMap::from([(0, end as i64)]);
        let from = match tail_from {
            TailFrom::End if self.server.feed.rewind.is_some() => end.saturating_sub(10_000),
            TailFrom::End => end.saturating_sub(1),
            TailFrom::Offsets(acked) if acked.contains_key(&0) => acked[&0] as usize,
            TailFrom::Offsets(_) | TailFrom::Recent(_) => end.saturating_sub(10_000),
        };
        let tail = self.topic.iter().enumerate().skip(from.max(self.log_start)).map(|(offset, record)| TailRecord {
            id: RecordId { epoch: record.epoch, sequence: record.sequence },
            fingerprint: Fingerprint::from_u128(record.fingerprint),
            subscription: SubscriptionId(record.subscription),
            index: record.index,
            acknowledged: tail_from.is_acknowledged((0, offset as i64), &offsets),
        });
        let last_received_at_ms = self.topic[self.log_start..].last().map(|record| record.received_at_ns / 1_000_000);
        let found = StreamTopicState { tail: tail.collect(), offsets, last_received_at_ms, payload_bytes_max: 1 << 20 };
        if let Some((_, at_ms)) = self.claims.last().copied().filter(|_| from.max(self.log_start) < end) {
            let found = Box::new(TopicEvidence { complete_through_ms: at_ms, ..TopicEvidence::default() });
            self.give(node, WriterInput::Evidence { stream: STREAM, found });
        }
        self.give(node, WriterInput::Opened(Ok(TopicLookups { streams: vec![(STREAM, Ok(found))] })));
    }

    fn dial(&mut self) {
        let epoch = Epoch(self.epoch);
        let standby = 1 - self.owner;
        let welcomes = self.nodes[self.owner].writer.as_ref().is_some_and(|writer| writer.accepts_standby(epoch));
        if !self.session.1
            && !self.is_partitioned
            && welcomes
            && self.nodes[standby].writer.as_ref().is_some_and(|writer| writer.accepts_owner(epoch))
        {
            self.session = (self.session.0 + 1, true);
            self.give(self.owner, WriterInput::StandbyConnected { node: standby as u64 });
            self.give(standby, WriterInput::OwnerConnected { in_reserve: false });
        }
        self.agenda.enter(self.now_us + self.dial_interval_us, Step::Dial);
    }

    fn assume(&mut self, node: usize) {
        let epoch = Epoch(self.epoch);
        if self.epoch > 1 {
            self.give(node, WriterInput::Resumes { stream: STREAM, since_ms: START_MS });
        }
        self.give(
            node,
            WriterInput::Assume(if node == self.owner {
                AssignedRole::Owner { epoch }
            } else {
                AssignedRole::Standby { epoch }
            }),
        );
    }

    pub(crate) fn feed(&mut self, node: usize, event: SubscriptionEvent) {
        self.give(node, WriterInput::Fed { stream: STREAM, slot: ConnectionSlot::Primary, event });
    }

    pub(crate) fn now(&self) -> Now {
        Now { us: self.now_us + 1_000_000, wall_ns: (START_MS * 1_000 + self.now_us) * 1_000 }
    }

    pub(crate) fn give(&mut self, node: usize, input: WriterInput) {
        let now = self.now();
        let Some(writer) = &mut self.nodes[node].writer else { return };
        let outputs = writer.handle(input, now);
        self.execute(node, outputs);
    }

    fn execute(&mut self, node: usize, outputs: Vec<WriterOutput>) {
        let now = self.now();
        for output in outputs {
            match output {
                WriterOutput::Open(plan) => self.plan(node, 30_000, NodeStep::Open(plan)),
                WriterOutput::Write(batch) => {
                    self.plan(node, 5_000, NodeStep::Commit(self.nodes[node].producer, batch))
                }
                WriterOutput::Ping { .. } => self.nodes[node].is_ping_requested = true,
                WriterOutput::Close => self.nodes[node].producer = 0,
                WriterOutput::EndRelay => self.break_relay(),
                WriterOutput::Reconnect { .. } => self.disconnect(node),
                WriterOutput::Event(event) => {
                    self.note(|| format!("n{node} {}: {}", event.kind, event.message));
                    self.events.push(event);
                }
                _ => {}
            }
        }
        let Some(writer) = &mut self.nodes[node].writer else { return };
        while let Some(message) = self.session.1.then(|| writer.next_for_peer()).flatten() {
            self.agenda.enter(self.now_us + 1_000, Step::Relayed(self.session.0, 1 - node, message));
        }
        if let Some(at_us) = writer.flush_at_us()
            && !std::mem::replace(&mut self.nodes[node].is_cut_planned, true)
        {
            self.plan(node, at_us.saturating_sub(now.us), NodeStep::Flush);
        }
    }
}
