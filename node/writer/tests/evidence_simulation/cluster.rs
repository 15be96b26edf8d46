//! Two nodes that run the real writer, the relay between them, and the execution of their outputs.

use twinfeed_writer::{
    AssignedRole, CommittedBatch, ConnectionSnapshot, Epoch, InitPlan, Now, PeerMessage, RecallPlan, StreamBatch,
    StreamId, TickSnapshot, TopicLookups, Writer, WriterInput, WriterOutput,
    fill::{Addressing, ArchiveRequest, FetchError, TopicScan},
    frame::{Frame, FrameKind},
    history::{HistoryEntry, HistoryRecord, KafkaTime, Receipt},
};

use crate::{
    agenda::EventQueue,
    archive::Archive,
    connections::{Connection, Packet},
    kafka::Kafka,
    oracle::Oracle,
    plan::{Mode, Plan, pick},
    prng::Prng,
    venue::{Venue, number, symbol_named},
};

pub(crate) const STREAM: StreamId = StreamId(1);
/// The true Unix time at the start of a run.
pub(crate) const START_MS: u64 = 1_800_000_000_000;
/// The longest time between two ticks of a real node.
const TICK_MS: u64 = 200;

#[derive(Debug)]
pub(crate) enum Step {
    Publish {
        symbol: usize,
        is_trade: bool,
    },
    /// A step of one incarnation of a node.
    Node(usize, u64, NodeStep),
}

#[derive(Debug)]
pub(crate) enum NodeStep {
    Connect,
    Arrive(u64, Packet),
    Tick,
    Flush,
    /// A message of this relay session.
    Relayed(u64, PeerMessage),
    Open(InitPlan),
    /// A transaction of this producer.
    Commit(u64, Vec<StreamBatch>),
    Record(Epoch, Vec<HistoryEntry>, u64),
    Recall(RecallPlan),
    Scan(u64, Box<TopicScan>),
    AskArchive(u64, ArchiveRequest),
    FetchBook(u64, usize),
    /// The result of some work.
    Give(WriterInput),
}

#[derive(Debug, Default)]
pub(crate) struct Node {
    writer: Option<Writer>,
    incarnation: u64,
    started_ms: u64,
    pub(crate) connection: Option<Connection>,
    /// The producer that the node initialised last.
    producer: u64,
    is_cut_planned: bool,
}

pub(crate) struct Cluster {
    pub(crate) plan: Plan,
    pub(crate) prng: Prng,
    pub(crate) venue: Venue,
    pub(crate) archive: Archive,
    pub(crate) kafka: Kafka,
    pub(crate) oracle: Oracle,
    /// The times of these three count from the start of the run.
    pub(crate) agenda: EventQueue<Step>,
    pub(crate) now_ms: u64,
    pub(crate) away_until_ms: u64,
    pub(crate) nodes: [Node; 2],
    /// How far each node's clock is ahead.
    pub(crate) ahead_ms: [i64; 2],
    pub(crate) owner: usize,
    epoch: u64,
    producer: u64,
    /// The relay session, and whether it is open.
    session: (u64, bool),
    /// The periods that an operator has asked for, by the ids of the requests.
    requested: Vec<(u64, u64)>,
    is_verbose: bool,
}

impl Cluster {
    pub(crate) fn new(mode: Mode, seed: u64) -> Self {
        let mut prng = Prng::new(seed * 3 + mode as u64);
        Self::with_plan(Plan::draw(mode, &mut prng), prng)
    }

    pub(crate) fn with_plan(plan: Plan, prng: Prng) -> Self {
        let mut cluster = Self {
            venue: Venue::new(&plan),
            kafka: Kafka::new(plan.partitions),
            plan,
            prng,
            archive: Archive::default(),
            oracle: Oracle::default(),
            agenda: EventQueue::default(),
            now_ms: 0,
            away_until_ms: 0,
            nodes: Default::default(),
            ahead_ms: [0; 2],
            owner: 0,
            epoch: 1,
            producer: 0,
            session: (0, false),
            requested: Vec::new(),
            is_verbose: std::env::var_os("TWINFEED_SEED").is_some(),
        };
        for symbol in 0..cluster.plan.symbols.len() {
            cluster.plan_message(symbol, true);
            if cluster.plan.has_books {
                cluster.plan_message(symbol, false);
            }
        }
        cluster
    }

    // --- faults and planned changes ---

    /// Starts the nodes that should read the feed, and do not.
    pub(crate) fn start_all(&mut self) {
        for node in [self.owner, 1 - self.owner].into_iter().take(self.plan.feeds.into()) {
            if self.nodes[node].writer.is_none() {
                let writer = Writer::with_streams([self.plan.config(node)], self.prng.next()).with_marks();
                self.nodes[node].writer = Some(writer);
                self.nodes[node].started_ms = self.now_ms;
                self.assume(node);
                self.after(node, 0, NodeStep::Connect);
                self.after(node, TICK_MS, NodeStep::Tick);
            }
        }
    }

    fn kill(&mut self, node: usize) {
        self.note(|| format!("kill n{node}"));
        self.nodes[node] = Node { incarnation: self.nodes[node].incarnation + 1, ..Node::default() };
        self.break_relay();
    }

    pub(crate) fn kill_owner(&mut self) {
        self.kill(self.owner);
        let noticed_ms = 10 + self.prng.below(1_500) as u64;
        self.run_ms(noticed_ms);
        self.fail_over();
    }

    /// Gives the stream to the other node. If both read the feed, they keep their connections.
    pub(crate) fn fail_over(&mut self) {
        self.note(|| "fail over".to_owned());
        if self.plan.feeds == 1 {
            self.give(self.owner, WriterInput::Drain);
            self.run_ms(300);
            self.kill(self.owner);
        }
        self.owner = 1 - self.owner;
        self.epoch += 1;
        self.break_relay();
        self.assume(1 - self.owner);
        self.assume(self.owner);
        self.run_ms(300);
        self.start_all();
    }

    pub(crate) fn restart_all(&mut self, down_ms: u64) {
        (0..2).for_each(|node| self.kill(node));
        self.run_ms(down_ms);
        self.owner = self.prng.below(2);
        self.epoch += 1;
        self.start_all();
    }

    pub(crate) fn request_fill(&mut self, period_ms: (u64, u64)) {
        self.note(|| format!("an operator asks for {period_ms:?}"));
        self.requested.push(period_ms);
        self.give(
            self.owner,
            WriterInput::Fill { stream: STREAM, request: self.requested.len() as u64 - 1, period_ms },
        );
    }

    fn break_relay(&mut self) {
        if std::mem::take(&mut self.session.1) {
            (0..2).for_each(|node| self.give(node, WriterInput::RelayEnded));
        }
    }

    fn assume(&mut self, node: usize) {
        let epoch = Epoch(self.epoch);
        if self.epoch > 1 {
            self.give(node, WriterInput::Resumes { stream: STREAM, since_ms: START_MS });
        }
        let role = if node == self.owner { AssignedRole::Owner { epoch } } else { AssignedRole::Standby { epoch } };
        self.give(node, WriterInput::Assume(role));
    }

    // --- running ---

    pub(crate) fn run_ms(&mut self, ms: u64) {
        let until_ms = self.now_ms + ms;
        while let Some((at_ms, step)) = self.agenda.pop_until(until_ms) {
            self.now_ms = at_ms;
            match step {
                Step::Publish { symbol, is_trade } => self.publish(symbol, is_trade),
                Step::Node(node, incarnation, step) if self.nodes[node].incarnation == incarnation => {
                    self.handle(node, step)
                }
                Step::Node(..) => {}
            }
        }
        self.now_ms = until_ms;
    }

    pub(crate) fn note(&self, text: impl Fn() -> String) {
        if self.is_verbose {
            println!("{:>8} {}", self.now_ms, text());
        }
    }

    pub(crate) fn after(&mut self, node: usize, ms: u64, step: NodeStep) {
        self.agenda.enter(self.now_ms + ms, Step::Node(node, self.nodes[node].incarnation, step));
    }

    /// Returns a node's clocks. The monotonic one begins with its process.
    pub(crate) fn now(&self, node: usize) -> Now {
        let wall_ms = (START_MS + self.now_ms).saturating_add_signed(self.ahead_ms[node]);
        Now { us: (self.now_ms - self.nodes[node].started_ms + 1_000) * 1_000, wall_ns: wall_ms * 1_000_000 }
    }

    fn handle(&mut self, node: usize, step: NodeStep) {
        let stream = STREAM;
        match step {
            NodeStep::Connect => self.connect(node),
            NodeStep::Arrive(subscription, packet) => self.arrive(node, subscription, packet),
            NodeStep::Tick => self.tick(node),
            NodeStep::Flush => {
                self.nodes[node].is_cut_planned = false;
                self.give(node, WriterInput::Flush);
            }
            NodeStep::Relayed(session, message) if self.session == (session, true) => {
                let input = match message {
                    PeerMessage::ToStandby(stream, message) => WriterInput::FromOwner { stream, message },
                    PeerMessage::ToOwner(stream, message) => WriterInput::FromStandby { stream, message },
                    PeerMessage::Ledger(stream, body) => WriterInput::Ledger { stream, body },
                };
                self.give(node, input);
            }
            NodeStep::Open(plan) if plan.epoch == Epoch(self.epoch) => {
                self.producer += 1;
                self.nodes[node].producer = self.producer;
                let (found, state) = self.kafka.look_up(&plan.streams[0].tail_from, self.now(node).wall_ns / 1_000_000);
                self.give(node, WriterInput::Evidence { stream, found: Box::new(found) });
                self.give(node, WriterInput::Opened(Ok(TopicLookups { streams: vec![(stream, Ok(state))] })));
            }
            NodeStep::Commit(producer, batches) if producer == self.producer => self.commit(node, &batches),
            NodeStep::Record(epoch, entries, sent_us) => self.record(node, epoch, entries, sent_us),
            NodeStep::Recall(plan) => {
                let result = Ok(Box::new(self.kafka.recall(plan)));
                self.give(node, WriterInput::Recalled { stream, epoch: plan.epoch, result });
            }
            NodeStep::Scan(ticket, mut scan) => {
                self.kafka.scan(&mut scan, self.plan.access.addressing == Addressing::Cursor, START_MS + self.now_ms);
                self.note(|| format!("n{node} scans from {} {:?}: {:?}", scan.from_ms, scan.offsets, scan.retained));
                let result = if self.prng.chance(0.97) { Ok(scan) } else { Err("Kafka did not answer".to_owned()) };
                let after_ms = pick(&mut self.prng, &[5, 100, 1_500]);
                self.after(node, after_ms, NodeStep::Give(WriterInput::Scanned { stream, ticket, result }));
            }
            NodeStep::AskArchive(ticket, request) => self.ask_archive(node, ticket, &request),
            NodeStep::FetchBook(hold, symbol) => self.fetch_book(node, hold, symbol),
            NodeStep::Give(input) => self.give(node, input),
            NodeStep::Relayed(..) | NodeStep::Open(_) | NodeStep::Commit(..) => {}
        }
    }

    fn tick(&mut self, node: usize) {
        let mut snapshot = ConnectionSnapshot::default();
        snapshot.subscription.connected = self.nodes[node].connection.is_some();
        self.give(node, WriterInput::Tick(TickSnapshot { kafka_connected: true, lines: vec![(STREAM, snapshot)] }));
        self.tick_connection(node);
        self.after(node, TICK_MS, NodeStep::Tick);
        let (epoch, standby) = (Epoch(self.epoch), 1 - self.owner);
        if !self.session.1
            && self.nodes[self.owner].writer.as_ref().is_some_and(|writer| writer.accepts_standby(epoch))
            && self.nodes[standby].writer.as_ref().is_some_and(|writer| writer.accepts_owner(epoch))
        {
            self.session = (self.session.0 + 1, true);
            self.give(self.owner, WriterInput::StandbyConnected { node: standby as u64 });
            self.give(standby, WriterInput::OwnerConnected { in_reserve: false });
        }
    }

    fn commit(&mut self, node: usize, batches: &[StreamBatch]) {
        for batch in batches {
            if self.is_verbose && std::env::var_os("TWINFEED_FRAMES").is_some() {
                for record in batch.records.iter() {
                    let source = if record.subscription == 0 { "adds" } else { "writes" };
                    self.note(|| format!("n{node} {source} {}", String::from_utf8_lossy(&record.payload)));
                }
            }
            self.kafka.commit(batch);
            batch.records.iter().for_each(|record| self.judge_record(record));
        }
        let committed = CommittedBatch {
            next_offsets: vec![(STREAM, self.kafka.offsets().into_iter().filter(|(_, end)| *end > 0).collect())],
            timestamp_ms_max: 1,
            took_us: 20_000,
            settled_us: 0,
            recycle: false,
            unwritten: Vec::new(),
        };
        if self.nodes[node].producer == self.producer {
            self.give(node, WriterInput::Written(Ok(committed)));
        }
    }

    fn record(&mut self, node: usize, epoch: Epoch, entries: Vec<HistoryEntry>, sent_us: u64) {
        let result = if self.now_ms < self.kafka.refuses_checkpoints_until_ms {
            Err("the topic is not available".to_owned())
        } else {
            for HistoryEntry { key, value } in entries.iter().filter(|entry| !entry.key.starts_with("positions")) {
                let text = || {
                    String::from_utf8_lossy(&value.as_ref().map(HistoryRecord::to_json).unwrap_or_default())
                        .into_owned()
                };
                self.note(|| format!("n{node} records {key} {}", text()));
            }
            let offset = self.kafka.record(entries);
            self.judge_history(false);
            let time = KafkaTime { unix_ms: START_MS + self.now_ms, sent_us, answered_us: self.now(node).us };
            Ok(Receipt { offset, time: Some(time), too_few_replicas: None })
        };
        self.give(node, WriterInput::Recorded { stream: STREAM, epoch, result });
    }

    fn ask_archive(&mut self, node: usize, ticket: u64, request: &ArchiveRequest) {
        let whim = self.archive.whim(&self.plan, &mut self.prng);
        let result =
            self.archive.answer(request, (whim, START_MS + self.now_ms), (&self.plan, &self.venue), &mut self.prng);
        self.note(|| {
            let messages = result.iter().flat_map(|page| &page.items).filter_map(|item| item.message.as_ref());
            let numbers: Vec<u64> = messages.filter_map(|message| number(message, "n")).collect();
            format!("n{node} asks {:?} {:?} {:?}: {whim:?} {numbers:?}", request.symbol, request.range, request.page)
        });
        self.oracle.tally.requests += 1;
        let after_ms = pick(&mut self.prng, &[20, 100, 600]);
        self.after(node, after_ms, NodeStep::Give(WriterInput::ArchiveAnswered { stream: STREAM, ticket, result }));
    }

    /// Answers with a book that may come from a cache, or with an error.
    fn fetch_book(&mut self, node: usize, hold: u64, symbol: usize) {
        let age_ms = pick(&mut self.prng, &[0, 0, 0, 300, 3_000]);
        let (number, payload) = self.venue.book(symbol, START_MS + self.now_ms - age_ms);
        let result = match self.archive.behaves || self.prng.chance(0.85) {
            true => Ok((number, Frame { kind: FrameKind::Text, payload, received_at_ns: self.now(node).wall_ns })),
            false => Err(FetchError { reason: "HTTP 500".to_owned(), concerns_all: true, retry_after_ms: None }),
        };
        let after_ms = pick(&mut self.prng, &[5, 100, 1_500]);
        self.after(node, after_ms, NodeStep::Give(WriterInput::BookFetched { stream: STREAM, hold, result }));
    }

    pub(crate) fn give(&mut self, node: usize, input: WriterInput) {
        let now = self.now(node);
        let Some(writer) = &mut self.nodes[node].writer else { return };
        for output in writer.handle(input, now) {
            self.execute(node, output, now);
        }
        let other = self.nodes[1 - node].incarnation;
        let Some(writer) = &mut self.nodes[node].writer else { return };
        while let Some(message) = self.session.1.then(|| writer.next_for_peer()).flatten() {
            self.agenda.enter(self.now_ms + 1, Step::Node(1 - node, other, NodeStep::Relayed(self.session.0, message)));
        }
        if let Some(at_us) = writer.flush_at_us()
            && !std::mem::replace(&mut self.nodes[node].is_cut_planned, true)
        {
            self.after(node, at_us.saturating_sub(now.us).div_ceil(1_000), NodeStep::Flush);
        }
    }

    fn execute(&mut self, node: usize, output: WriterOutput, now: Now) {
        match output {
            WriterOutput::Open(plan) => self.after(node, 30, NodeStep::Open(plan)),
            WriterOutput::Write(batches) => {
                let after_ms = 20 + self.kafka.delays_commits_until_ms.saturating_sub(self.now_ms);
                self.after(node, after_ms, NodeStep::Commit(self.nodes[node].producer, batches));
            }
            WriterOutput::Close => self.nodes[node].producer = 0,
            WriterOutput::EndRelay => self.break_relay(),
            WriterOutput::Reconnect { .. } => self.disconnect(node),
            WriterOutput::Ping { .. } => self.request_ping(node),
            WriterOutput::Record { epoch, entries, .. } => {
                self.after(node, 20, NodeStep::Record(epoch, entries, now.us))
            }
            WriterOutput::Recall { plan, .. } => self.after(node, 100, NodeStep::Recall(plan)),
            WriterOutput::Scan { ticket, scan, .. } => self.after(node, 5, NodeStep::Scan(ticket, scan)),
            WriterOutput::AskArchive { ticket, request, after_us, .. } => {
                self.after(node, 10 + after_us / 1_000, NodeStep::AskArchive(ticket, request));
            }
            WriterOutput::AwaitBookTurn { stream, .. } => {
                self.after(node, 1, NodeStep::Give(WriterInput::BookTurn { stream, result: Ok(()) }));
            }
            WriterOutput::FetchBook { hold, symbol, .. } => {
                self.after(node, 10, NodeStep::FetchBook(hold, symbol_named(&symbol).expect("a listed symbol")));
            }
            WriterOutput::FillEnded { request, result, .. } => {
                self.note(|| format!("n{node} ends the operator's fill: {result:?}"));
                if result.is_ok() {
                    self.judge_requested(self.requested[request as usize]);
                }
            }
            WriterOutput::Event(event) => self.note(|| format!("n{node} {}: {}", event.kind, event.message)),
            _ => {}
        }
    }
}
