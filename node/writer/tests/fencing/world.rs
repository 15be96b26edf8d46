//! The world of a run: three nodes, Kafka, Raft with a leader that may be wrong, the feeds, and the faults.
//!
//! It takes events from the network one by one and dispatches them. All behaviour outside the writers is decided here.

mod connections;
mod faults;
mod leader;

use std::collections::BTreeMap;

use twinfeed_dedup::{RecordId, Resolved, ToStandby};
use twinfeed_writer::WriterInput;
use twinfeed_writer::history::{KafkaTime, Receipt};
use twinfeed_writer::relay::OwnerMessage;

use super::broker::{Broker, DeferredAction, PartitionFault, PartitionNo, Request};
use super::bug::Bug;
use super::net::{Actor, CheckpointWrite, Ends, Event, Input, Net, NodeId, RequestSender, StreamNo, unix_ms};
use super::node::Node;
use super::plan::{Mode, NODES, Plan, Step, WriterSetup};
use super::prng::Prng;
use super::register::Register;
use super::stream::Stream;
use super::verdict::{self, Verdict};
use super::writer::{identity, number};
use leader::TICK_MS;

/// Time after the feeds' last message for everything in flight to arrive. An owner waits up to ten seconds for a lost
/// standby before it stops relying on it.
const AFTERMATH_US: u64 = 13_000_000;
/// The same after a partition has refused. A transaction that hides its tail is ended after ten more seconds, the backoff
/// has grown to half a minute by then, and a refusal queued behind that costs another backoff.
const REFUSED_AFTERMATH_US: u64 = 80_000_000;

pub(crate) struct World {
    plan: Plan,
    net: Net,
    broker: Broker,
    register: Register,
    nodes: Vec<Node>,
    streams: Vec<Stream>,
    faults: u32,
    faults_left: u32,
    /// If set, the next marker is lost and Kafka is unresponsive for this long.
    forgets_for_us: Option<u64>,
    /// Partitions that have refused requests, and whether their records were deleted.
    refused: BTreeMap<PartitionNo, bool>,
}

/// Runs the plan of a seed and returns the verdict.
pub(crate) fn run(bug: Bug, mode: Mode, seed: u64, is_traced: bool) -> Verdict {
    let mut prng = Prng::new(seed);
    let plan = Plan::draw(bug, &mut prng).in_mode(mode, &mut prng);
    run_plan(plan, prng, is_traced)
}

/// Like `run`, with three subscriptions per stream and two nodes failing at a time.
pub(crate) fn run_in_pairs(bug: Bug, mode: Mode, seed: u64, is_traced: bool) -> Verdict {
    let mut prng = Prng::new(seed);
    let plan = Plan::draw(bug, &mut prng).with_second_standbys(&mut prng).in_mode(mode, &mut prng);
    run_plan(plan, prng, is_traced)
}

fn run_plan(plan: Plan, mut prng: Prng, is_traced: bool) -> Verdict {
    let streams = Stream::draw_all(&plan, &mut prng);
    let mut world = World::new(plan, streams, prng, is_traced);
    world.start();
    while let Some(event) = world.net.next(world.end_us()) {
        world.handle(event);
    }
    let injected = verdict::InjectedFaults { count: world.faults, refused: &world.refused };
    verdict::judge(&world.plan, &world.broker, world.net.journals(), &world.streams, injected)
}

impl World {
    fn new(plan: Plan, streams: Vec<Stream>, mut prng: Prng, is_traced: bool) -> Self {
        let setup = |pace| WriterSetup {
            bug: plan.bug,
            has_marks: plan.has_marks,
            ping_interval_ms: plan.ping_interval_ms,
            feeds: if plan.is_triple { 3 } else { 2 },
            identity: plan.identity(),
            options: plan.options.clone(),
            buffer_bytes_max: 64 << 20,
            pace,
            partitions: plan.partitions.clone(),
            hasty_rate: 0.3,
            unnamed_rate: if plan.calm { 0.0 } else { 0.2 },
        };
        let nodes = (0..NODES).map(|id| Node::new(id, plan.writers.len(), &setup(plan.paces[id]))).collect();
        let first = |writer: usize| {
            let owner = if plan.is_spread { writer % NODES } else { 0 };
            (owner, (owner + 1 + prng.below(NODES - 1)) % NODES)
        };
        let first: Vec<_> = (0..plan.writers.len()).map(first).collect();
        let present =
            |streams: &Vec<_>| streams.iter().copied().filter(|stream| plan.is_present_at_start(*stream)).collect();
        let register = Register::new(first.into_iter(), plan.writers.iter().map(present).collect());
        let feeds_end_us = streams.iter().map(Stream::ends_us).max().unwrap_or(0);
        let mut net = Net::new(prng, plan.behaviour, streams.len(), feeds_end_us, is_traced);
        net.trace(|| format!("{plan:?}"));
        for (number, stream) in streams.iter().enumerate() {
            stream.feed.iter().for_each(|message| net.trace(|| format!("feed: stream {number}: {message:?}")));
        }
        (0..streams.len()).for_each(|stream| net.journal(stream).identity = plan.identity());
        Self {
            net,
            broker: Broker::new(plan.epoch_max, plan.streams),
            register,
            nodes,
            streams,
            faults: 0,
            faults_left: plan.faults,
            forgets_for_us: None,
            refused: BTreeMap::new(),
            plan,
        }
    }

    fn feeds_end_us(&self) -> u64 {
        self.streams.iter().map(Stream::ends_us).max().unwrap_or(0)
    }

    fn end_us(&self) -> u64 {
        self.feeds_end_us() + if self.refused.is_empty() { AFTERMATH_US } else { REFUSED_AFTERMATH_US }
    }

    fn start(&mut self) {
        (0..self.plan.writers.len()).for_each(|writer| self.announce(writer, self.register.read(writer)));
        self.net.after_ms(TICK_MS, Event::LeaderTick);
        self.net.after_ms((100.0, 300.0), Event::NextFault);
        for (at_us, stream) in self.plan.turns() {
            self.net.at(at_us, Event::Turn(stream));
        }
    }

    fn handle(&mut self, event: Event) {
        self.broker.now_us = self.net.now_us;
        match event {
            Event::To(actor, input) => self.deliver(actor, input),
            Event::Arrive { from, id, request } => {
                let (reply, later) = self.broker.handle(id, &request);
                self.net.trace(|| format!("kafka: {id}: {request:?} -> {reply:?}"));
                if let Some(later) = later {
                    self.act_later(later);
                }
                if let Some((actor, object, attempt)) = from {
                    self.net.after_ms((0.2, 1.5), Event::To(actor, Input::Reply { object, attempt, reply }));
                }
            }
            Event::Broker(DeferredAction::WriteMarkers(id)) if self.forgets_for_us.is_some() => {
                let lasts_us = self.forgets_for_us.take().unwrap_or(0);
                self.net.trace(|| "kafka: loses a marker".to_owned());
                self.broker.forget_markers(id);
                self.net.kafka_answers_from_us = self.net.now_us + lasts_us;
            }
            Event::Broker(later) => {
                if let Some(later) = self.broker.act(later) {
                    self.act_later(later);
                }
            }
            Event::Checkpoint { write, is_answered } => self.write_checkpoint(write, is_answered),
            Event::ReadAssignment { by, init_number, epoch } => {
                let now = self.register.read(by.writer);
                let holds = self.plan.calm || !self.net.prng.chance(0.02);
                let holds = holds.then_some((now.owner, now.epoch) == (by.node, epoch));
                self.net.after_ms((0.3, 4.0), Event::To(by, Input::Confirmed { init_number, holds }));
            }
            Event::Turn(stream) => self.turn(stream),
            Event::Apply(node, writer, assignment, streams) => {
                if let Some(thaws_us) = self.frozen_until(node) {
                    // A zombie resumes at once; the assignments that it missed reach it later.
                    let late_us = self.net.prng.between_ms(0.0, 80.0);
                    return self.net.at(thaws_us + late_us, Event::Apply(node, writer, assignment, streams));
                }
                self.nodes[node].apply(writer, assignment, streams, &mut self.net);
            }
            Event::EndSession(session) => self.net.end_session(session),
            Event::Restart(node) => self.restart(node),
            Event::Strike(node, blow) => self.strike(node, blow),
            Event::Recognise(node) => self.nodes[node].suspected = false,
            Event::Relieve(stream) => self.relieve(stream),
            Event::LeaderTick => self.leader_tick(),
            Event::NextFault => self.next_fault(),
            Event::Refuse(partition, trouble, lasts_us) => self.refuse(partition, trouble, lasts_us),
            Event::Relent(partition) => {
                self.net.trace(|| format!("kafka: partition {partition} has recovered"));
                self.broker.trouble(partition, None);
            }
        }
    }

    fn write_checkpoint(&mut self, write: CheckpointWrite, is_answered: bool) {
        let CheckpointWrite { by, stream, epoch, entries, sent_us } = write;
        self.net.trace(|| format!("kafka: {by} records {entries:?}"));
        let offset = self.net.journal(number(stream)).checkpoints.append(entries);
        if is_answered {
            let answered_us = self.net.now_us + 1_000;
            let time = Some(KafkaTime { unix_ms: unix_ms(self.net.now_us), sent_us, answered_us });
            let recorded =
                WriterInput::Recorded { stream, epoch, result: Ok(Receipt { offset, time, too_few_replicas: None }) };
            self.net.at(answered_us, Event::To(by, Input::Result(Box::new(recorded))));
        }
    }

    fn act_later(&mut self, later: DeferredAction) {
        let delay_ms = match later {
            DeferredAction::WriteMarkers(_) => (0.2, 3.0),
            DeferredAction::Expire(..) => {
                let expires_ms = self.plan.expires_us as f64 / 1_000.0;
                (expires_ms, expires_ms + 10.0)
            }
        };
        self.net.after_ms(delay_ms, Event::Broker(later));
    }

    fn frozen_until(&self, node: NodeId) -> Option<u64> {
        Some(self.nodes[node].frozen_until_us).filter(|until_us| *until_us > self.net.now_us)
    }

    // --- writer inputs ---------------------------------------------------------------------------------------------

    fn deliver(&mut self, actor: Actor, input: Input) {
        if let Some(thaws_us) = self.frozen_until(actor.node) {
            return self.net.at(thaws_us, Event::To(actor, input));
        }
        if let Input::Up { session, .. } | Input::Down { session, .. } | Input::Ledger { session, .. } = &input {
            if !self.net.sessions.contains_key(session) {
                return;
            }
            self.net.taken(*session, actor);
        }
        if let Input::Down { stream, message, .. } = &input {
            self.check_release(actor, *stream, message);
        }
        let net = &mut self.net;
        let Some(writer) = self.nodes[actor.node].writer_of(actor) else { return };
        match input {
            Input::Depart { id, object, attempt, request } => {
                let is_commit = matches!(request, Request::EndTxn { commit: true, .. });
                net.route(RequestSender { actor, object, attempt }, id, request);
                if is_commit {
                    net.reach(actor, Step::EndTxnSent);
                }
            }
            Input::MeasureTail { init_number, partition, until } => {
                self.measure_tail(actor, init_number, partition, until)
            }
            Input::ReadTail { init_number, partition, from } => {
                if let trouble @ Some(PartitionFault::Deleted | PartitionFault::Leaderless) =
                    self.broker.troubled(partition)
                {
                    return self.deliver_tail(actor, Input::TailHidden { init_number, partition, trouble });
                }
                let read = self.broker.read_from(partition, from);
                let records = read.map(|(offset, stamped)| (offset, stamped.clone())).collect();
                let ends = self.ends(actor, partition);
                self.deliver_tail(actor, Input::Tail { init_number, partition, records, ends });
            }
            Input::Connect { stream } => self.connect(actor, stream),
            Input::Frame { stream, socket, position } => self.frame(actor, stream, socket, position),
            Input::LateFrame { stream, socket, position } if writer.socket(stream) == Some(socket) => {
                if self.streams[stream].take_late(socket, position) {
                    writer.frame(stream, self.streams[stream].payload_for(position, socket), net);
                }
            }
            Input::LateFrame { .. } => {}
            Input::Pong { stream, socket, number, answered_us } => {
                self.pong(actor, stream, socket, number, answered_us)
            }
            Input::Dial => self.dial(actor),
            other => writer.handle(other, net),
        }
        self.nodes[actor.node].members[actor.writer].after_input(&mut self.net);
    }

    /// Finds the end of the tail. Nothing can be read past other streams' open transactions, so it waits for them.
    fn measure_tail(&mut self, actor: Actor, init_number: u64, partition: PartitionNo, until: Option<(usize, u64)>) {
        let now_us = self.net.now_us;
        if let trouble @ Some(PartitionFault::Deleted | PartitionFault::Leaderless) = self.broker.troubled(partition) {
            return self.deliver_tail(actor, Input::TailHidden { init_number, partition, trouble });
        }
        let (end, since_us) = until.unwrap_or((self.broker.end_offset(partition), now_us));
        let stable = self.broker.stable_offset(partition);
        let Some(writer) = self.nodes[actor.node].writer_of(actor) else { return };
        if stable < end && writer.waits_for_others() {
            if now_us - since_us >= writer.hidden_max_us() {
                return self.deliver_tail(actor, Input::TailHidden { init_number, partition, trouble: None });
            }
            let again = Input::MeasureTail { init_number, partition, until: Some((end, since_us)) };
            return self.net.after_ms((1.0, 20.0), Event::To(actor, again));
        }
        match writer.tail_start(init_number, partition, stable) {
            Some(from) => {
                self.net.after_ms((0.5, 20.0), Event::To(actor, Input::ReadTail { init_number, partition, from }));
            }
            None => {
                let ends = self.ends(actor, partition);
                self.deliver_tail(actor, Input::Tail { init_number, partition, records: Vec::new(), ends });
            }
        }
    }

    fn ends(&self, actor: Actor, partition: PartitionNo) -> Ends {
        let is_of = |of: u64, stream| of == identity(stream) || self.plan.bug == Bug::MixedStreams;
        let last_record = |stream: &StreamNo| {
            let (_, last) =
                self.broker.read_from(partition, 0).filter(|(_, found)| is_of(found.stream, *stream)).last()?;
            Some((*stream, last.clone()))
        };
        let last_records = self.plan.writers[actor.writer].iter().filter_map(last_record).collect();
        Ends { next_offset: self.broker.stable_offset(partition), last_records }
    }

    fn deliver_tail(&mut self, actor: Actor, reported: Input) {
        if let Some(writer) = self.nodes[actor.node].writer_of(actor) {
            writer.handle(reported, &mut self.net);
        }
    }

    /// Checks I8: a frame may be released only once its content is committed. A subscription that never aligned is exempt:
    /// the stream is at risk until the next one aligns, and a takeover in the meantime is reported.
    fn check_release(&mut self, actor: Actor, stream: StreamNo, message: &OwnerMessage) {
        let OwnerMessage::Merge { message: ToStandby::Ack(ack), .. } = message else { return };
        let journal = self.net.journal(stream);
        let mut early = Vec::new();
        for resolved in ack.resolved.iter().filter(|resolved| resolved.index > 0) {
            let frames = journal.frames.get(&resolved.subscription);
            let Some(fingerprint) = frames.and_then(|frames| frames.get(&resolved.index)) else { continue };
            let is_discarded =
                resolved.record == RecordId::UNKNOWN && self.streams[stream].may_precede_start(*fingerprint);
            if journal.aligned.contains(&resolved.subscription)
                && !is_discarded
                && !self.broker.holds(identity(stream), resolved.record, *fingerprint)
            {
                early.push(*resolved);
            }
        }
        let (count, first) = &mut journal.released_early;
        *count += early.len() as u64;
        *first = first.or(early.first().copied());
        early
            .iter()
            .for_each(|resolved: &Resolved| self.net.trace(|| format!("I8: {actor} gets an ack for {resolved:?}")));
    }
}
