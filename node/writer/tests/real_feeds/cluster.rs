//! Two nodes that run the real writer, with the relay between them, one topic, and the faults and planned changes that a test asks for.
//!
//! Kafka is well-behaved here and the leader is always right; `fencing_simulation` covers the opposite.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use twinfeed_dedup::{
    Distinct, Fingerprint, MergeOptions, MessageIdentity, Predecessor, RecordId, SequenceFields, SubscriptionId,
    TailRecord,
};
use twinfeed_writer::{
    AssignedRole, CommittedBatch, ConnectionSnapshot, Epoch, InitPlan, Input, Now, OrderSettings, Output, RelayMessage,
    StreamId, StreamSettings, StreamTopicState, TailFrom, TickSnapshot, TopicLookups, WhenFull, Writer,
    event::Event,
    frame::{EndKind, FeedEvent, Frame, FrameKind},
    record::OutRecord,
    report::WriterReport,
};

use crate::{
    agenda::EventQueue,
    prng::Prng,
    server::{self, Connection, Content, Feed, Health, Server},
};

pub(crate) const STREAM: StreamId = StreamId(1);
/// The wall clock at the start of a run.
pub(crate) const START_MS: u64 = 1_800_000_000_000;
const TICK_US: u64 = 50_000;
const RECONNECT_US: u64 = 200_000;

#[derive(Debug)]
enum Step {
    Publish,
    Subscribe(u64),
    Heartbeat(u64),
    Arrive(u64, Bytes),
    /// A step of one incarnation of a node.
    Node(usize, u64, NodeStep),
    Dial,
    Relayed(u64, usize, RelayMessage),
}

#[derive(Debug)]
enum NodeStep {
    Connect,
    Look,
    Cut,
    Open(InitPlan),
    Commit(u64, Vec<Arc<Vec<OutRecord>>>),
}

#[derive(Debug, Default)]
struct Node {
    writer: Option<Writer>,
    incarnation: u64,
    socket: Option<u64>,
    /// The producer that the node initialised last.
    producer: u64,
    is_cut_planned: bool,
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
    nodes: [Node; 2],
    agenda: EventQueue<Step>,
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
        let settings = StreamSettings {
            connector: "feed".to_owned(),
            topic: "feed".to_owned(),
            feeds: 2,
            stream: STREAM,
            since: Epoch(0),
            node: format!("n{node}"),
            revision: 1,
            identity,
            merge,
            order: OrderSettings { holdback_ms: 0, lost_wait_ms: 5_000, backfills: false },
            commit_interval_us: Some(20_000),
            behind_ms_max: 5_000,
            age_ms_max: 0,
            buffer_bytes_max: 1 << 28,
            when_full: WhenFull::DropOldest,
            tells_gaps: false,
        };
        self.nodes[node].writer = Some(Writer::new([settings], self.prng.next()));
        self.assume(node);
        self.plan(node, 0, NodeStep::Connect);
        self.plan(node, TICK_US, NodeStep::Look);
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
        (self.owner, self.epoch) = (1 - self.owner, self.epoch + 1);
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

    pub(crate) fn disconnect(&mut self, node: usize) {
        let Some(subscription) = self.nodes[node].socket.take() else { return };
        self.server.connections.remove(&subscription);
        self.feed(node, FeedEvent::Closed { subscription, kind: EndKind::Restart, reason: "closed".to_owned() });
        self.plan(node, RECONNECT_US, NodeStep::Connect);
    }

    /// Makes the server close all connections and refuse new ones, while its stream continues.
    pub(crate) fn outage(&mut self, ms: u64) {
        self.away_until_us = self.now_us + ms * 1_000;
        (0..2).for_each(|node| self.disconnect(node));
        self.run_ms(ms);
    }

    pub(crate) fn break_relay(&mut self) {
        if std::mem::take(&mut self.session.1) {
            (0..2).for_each(|node| self.give(node, Input::RelayEnded));
        }
    }

    pub(crate) fn set_health(&mut self, node: usize, health: Health) {
        self.note(|| format!("n{node} is {health:?}"));
        let connection = self.nodes[node].socket.and_then(|socket| self.server.connections.get_mut(&socket));
        connection.into_iter().for_each(|connection| connection.health = health);
    }

    // --- the feed ---

    /// Sends the next events of the live stream now.
    pub(crate) fn publish(&mut self, events: usize) {
        for _ in 0..events {
            self.server.next_event(&mut self.prng).into_iter().for_each(|payload| self.send(&payload));
        }
    }

    /// Sends a message that is not part of the judged stream to one node.
    pub(crate) fn send_to(&mut self, node: usize, payload: &str) {
        self.nodes[node]
            .socket
            .into_iter()
            .for_each(|socket| self.transmit(socket, Bytes::copy_from_slice(payload.as_bytes())));
    }

    pub(crate) fn send(&mut self, payload: &str) {
        self.server
            .sent
            .push(server::Message { sent_us: self.now_us, payload: Bytes::copy_from_slice(payload.as_bytes()) });
        let subscribed = self.server.connections.iter().filter(|(_, connection)| connection.is_subscribed);
        for (socket, health) in subscribed.map(|(socket, connection)| (*socket, connection.health)).collect::<Vec<_>>()
        {
            let position = match health {
                Health::Good => self.server.sent.len() - 1,
                Health::Silent => continue,
                Health::Stuck(position) => position,
            };
            self.transmit(socket, self.server.sent[position].payload.clone());
        }
    }

    /// Stops the live stream, and lets everything settle.
    pub(crate) fn finish(&mut self) {
        self.is_publishing = false;
        self.run_ms(16_000);
    }

    fn transmit(&mut self, socket: u64, payload: Bytes) {
        let Some(connection) = self.server.connections.get_mut(&socket) else { return };
        let delay_us = self.server.feed.latency_ms[connection.node] * 1_000 + self.prng.between_ms(0.0, 3.0);
        connection.last_arrival_us = connection.last_arrival_us.max(self.now_us + delay_us);
        self.agenda.enter(connection.last_arrival_us, Step::Arrive(socket, payload));
    }

    // --- observing and running ---

    pub(crate) fn report(&self, node: usize) -> Option<&WriterReport> {
        self.nodes[node].writer.as_ref()?.report(STREAM)
    }

    pub(crate) fn is_redundant(&self) -> bool {
        let (owner, standby) = (self.report(self.owner), self.report(1 - self.owner));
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

    fn note(&self, text: impl Fn() -> String) {
        if self.is_verbose {
            println!("{:>8} {}", self.now_us / 1_000, text());
        }
    }

    fn trace(&self, text: impl Fn() -> String) {
        if self.is_verbose && std::env::var_os("TWINFEED_FRAMES").is_some() {
            self.note(text);
        }
    }

    fn plan(&mut self, node: usize, after_us: u64, step: NodeStep) {
        self.agenda.enter(self.now_us + after_us, Step::Node(node, self.nodes[node].incarnation, step));
    }

    fn handle(&mut self, step: Step) {
        match step {
            Step::Publish if self.is_publishing => {
                self.publish(1);
                self.agenda
                    .enter(self.now_us + self.server.next_interval_us(&mut self.prng, self.now_us), Step::Publish);
            }
            Step::Subscribe(socket) => {
                let Some(connection) = self.server.connections.get_mut(&socket) else { return };
                connection.is_subscribed = true;
                self.subscribed_us.push(self.now_us);
                self.server.preamble().into_iter().for_each(|payload| self.transmit(socket, payload));
            }
            Step::Heartbeat(socket) if self.server.connections.contains_key(&socket) => {
                let Some((payload, every_ms)) = self.server.heartbeat(socket, self.now_us) else { return };
                self.transmit(socket, payload);
                self.agenda.enter(self.now_us + every_ms * 1_000, Step::Heartbeat(socket));
            }
            Step::Arrive(subscription, payload) => {
                let Some(node) = self.server.connections.get(&subscription).map(|connection| connection.node) else {
                    return;
                };
                self.trace(|| format!("n{node} receives {}", String::from_utf8_lossy(&payload)));
                let frames = vec![Frame { kind: FrameKind::Text, payload, received_at_ns: self.now().wall_ns }];
                self.feed(node, FeedEvent::Frames { subscription, frames });
            }
            Step::Node(node, incarnation, step) if self.nodes[node].incarnation == incarnation => {
                self.handle_node(node, step)
            }
            Step::Dial => self.dial(),
            Step::Relayed(session, to, message) if self.session == (session, true) => match message {
                RelayMessage::ToStandby(stream, message) => self.give(to, Input::FromOwner { stream, message }),
                RelayMessage::ToOwner(stream, message) => self.give(to, Input::FromStandby { stream, message }),
            },
            Step::Publish | Step::Heartbeat(_) | Step::Node(..) | Step::Relayed(..) => {}
        }
    }

    fn handle_node(&mut self, node: usize, step: NodeStep) {
        match step {
            NodeStep::Connect if self.now_us < self.away_until_us => self.plan(node, RECONNECT_US, NodeStep::Connect),
            NodeStep::Connect => self.connect(node),
            NodeStep::Look => {
                let lines = vec![(STREAM, ConnectionSnapshot::default())];
                self.give(node, Input::Look(TickSnapshot { kafka_connected: true, lines }));
                self.audit(node);
                self.plan(node, TICK_US, NodeStep::Look);
            }
            NodeStep::Cut => {
                self.nodes[node].is_cut_planned = false;
                self.give(node, Input::Cut);
            }
            NodeStep::Open(plan) if plan.epoch == Epoch(self.epoch) => self.open(node, &plan),
            NodeStep::Commit(producer, batch) if producer == self.producer => {
                for record in batch.iter().flat_map(|records| records.iter()) {
                    self.trace(|| format!("n{node} writes {}", String::from_utf8_lossy(&record.payload)));
                }
                self.topic.extend(batch.iter().flat_map(|records| records.iter().cloned()));
                let next_offsets = vec![(STREAM, vec![(0, self.topic.len() as i64)])];
                let (recycle, unwritten) = (false, Vec::new());
                let done = CommittedBatch {
                    next_offsets,
                    timestamp_ms_max: 1,
                    took_us: 5_000,
                    settled_us: 0,
                    recycle,
                    unwritten,
                };
                if self.nodes[node].producer == producer {
                    self.give(node, Input::Written(Ok(done)));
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

    fn connect(&mut self, node: usize) {
        let socket = self.prng.next() >> 20 | 1;
        let connection = Connection { node, is_subscribed: false, health: Health::Good, last_arrival_us: 0 };
        self.server.connections.insert(socket, connection);
        self.nodes[node].socket = Some(socket);
        self.feed(node, FeedEvent::Opened { subscription: socket, connect_ms: 1 });
        self.server.welcome(socket).into_iter().for_each(|payload| self.transmit(socket, payload));
        self.agenda.enter(self.now_us + self.server.feed.subscribe_ms * 1_000, Step::Subscribe(socket));
        if let Some((_, every_ms)) = self.server.heartbeat(socket, 0) {
            self.agenda.enter(self.now_us + every_ms * 1_000, Step::Heartbeat(socket));
        }
    }

    fn open(&mut self, node: usize, plan: &InitPlan) {
        self.producer += 1;
        self.nodes[node].producer = self.producer;
        let (tail_from, end) = (&plan.streams[0].tail_from, self.topic.len());
        let offsets = BTreeMap::from([(0, end as i64)]);
        let from = match tail_from {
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
        self.give(node, Input::Opened(Ok(TopicLookups { streams: vec![(STREAM, Ok(found))] })));
    }

    fn dial(&mut self) {
        let (epoch, standby) = (Epoch(self.epoch), 1 - self.owner);
        let welcomes = self.nodes[self.owner].writer.as_ref().is_some_and(|writer| writer.accepts_standby(epoch));
        if !self.session.1
            && welcomes
            && self.nodes[standby].writer.as_ref().is_some_and(|writer| writer.accepts_owner(epoch))
        {
            self.session = (self.session.0 + 1, true);
            self.give(self.owner, Input::StandbyConnected { node: standby as u64 });
            self.give(standby, Input::OwnerConnected { in_reserve: false });
        }
        self.agenda.enter(self.now_us + 40_000, Step::Dial);
    }

    fn assume(&mut self, node: usize) {
        let epoch = Epoch(self.epoch);
        if self.epoch > 1 {
            self.give(node, Input::Resumes { stream: STREAM, since_ms: START_MS });
        }
        self.give(
            node,
            Input::Assume(if node == self.owner {
                AssignedRole::Owner { epoch }
            } else {
                AssignedRole::Standby { epoch }
            }),
        );
    }

    fn feed(&mut self, node: usize, event: FeedEvent) {
        self.give(node, Input::Fed { stream: STREAM, event });
    }

    fn now(&self) -> Now {
        Now { us: self.now_us + 1_000_000, wall_ns: (START_MS * 1_000 + self.now_us) * 1_000 }
    }

    fn give(&mut self, node: usize, input: Input) {
        let now = self.now();
        let Some(writer) = &mut self.nodes[node].writer else { return };
        for output in writer.step(input, now) {
            match output {
                Output::Open(plan) => self.plan(node, 30_000, NodeStep::Open(plan)),
                Output::Write(batch) => self.plan(node, 5_000, NodeStep::Commit(self.nodes[node].producer, batch)),
                Output::Close => self.nodes[node].producer = 0,
                Output::EndRelay => self.break_relay(),
                Output::Reconnect { .. } => self.disconnect(node),
                Output::Event(event) => {
                    self.note(|| format!("n{node} {}: {}", event.kind, event.message));
                    self.events.push(event);
                }
                _ => {}
            }
        }
        let Some(writer) = &mut self.nodes[node].writer else { return };
        while let Some(message) = self.session.1.then(|| writer.next_message()).flatten() {
            self.agenda.enter(self.now_us + 1_000, Step::Relayed(self.session.0, 1 - node, message));
        }
        if let Some(at_us) = writer.flush_at_us()
            && !std::mem::replace(&mut self.nodes[node].is_cut_planned, true)
        {
            self.plan(node, at_us.saturating_sub(now.us), NodeStep::Cut);
        }
    }
}
