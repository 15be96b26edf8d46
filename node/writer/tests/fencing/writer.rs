//! The driver of one production writer in the simulation, in place of `node/src/pipeline/actor.rs`. The writer's outputs
//! go to the simulated network, and events from the network become its inputs.
//!
//! The driver makes no decisions. It implements seeded bugs by falsifying the writer's inputs or outputs.

mod ledger;
mod pings;
mod relay;
mod relay_bugs;
mod subscription;
pub(crate) mod takeover;

use std::collections::BTreeMap;
use std::rc::Rc;

use twinfeed_dedup::{MessageIdentity, SubscriptionId};
use twinfeed_writer::event::Event as ReportedEvent;
use twinfeed_writer::reader::PartitionNames;
use twinfeed_writer::{
    AssignedRole, CommittedBatch, Epoch, Remedy, SequenceWaits, StreamConfig, StreamId, TickSnapshot, WriterFailure,
    WriterOutput,
};

use super::broker::{PartitionNo, Stamped};
use super::bug::Bug;
use super::journal::Report;
use super::net::{Actor, Event, Input, Net, StreamNo};
use super::plan::{Step, WriterSetup};
use super::producer::{Batch, Next, Outcome, Producer, Stage};
use super::register::Streams;
use relay_bugs::RelayBugs;
use subscription::SimulatedSubscription;
use takeover::{Sequence, TailLookup};

const TICK_MS: (f64, f64) = (50.0, 51.0);

pub(crate) struct Writer {
    pub(crate) actor: Actor,
    core: twinfeed_writer::Writer,
    /// Epoch of the last assigned role.
    epoch: Epoch,
    setup: WriterSetup,
    bug: Bug,
    /// The writer's streams, each with the log index at which it joined.
    wanted: Streams,
    joined: BTreeMap<StreamNo, u64>,
    lines: BTreeMap<StreamNo, SimulatedSubscription>,
    lies: BTreeMap<StreamNo, RelayBugs>,
    session: Option<u64>,
    /// The owner's session with the second standby.
    reserve: Option<u64>,
    /// The owner has sent a message in this session.
    stood: bool,
    producer: Option<Producer>,
    /// A stream has left, so another with the same name may join.
    has_left: bool,
    findings: Vec<TailLookup>,
    /// The subscription whose frames the standby relayed last.
    frames_of: BTreeMap<StreamNo, u64>,
    is_writing: bool,
    /// Streams with records in the current batch.
    written: Vec<StreamNo>,
    sequence: Option<Sequence>,
    /// The clients for a takeover are connected.
    is_warm: bool,
    is_flush_planned: bool,
    is_draining: bool,
    promoted_itself: bool,
}

impl Writer {
    pub(crate) fn start(
        actor: Actor,
        streams: &Streams,
        assigned: AssignedRole,
        setup: &WriterSetup,
        net: &mut Net,
    ) -> Self {
        let core = twinfeed_writer::Writer::with_streams([], net.prng.next());
        let mut writer = Self {
            actor,
            core: if setup.has_marks { core.with_marks() } else { core },
            epoch: Epoch(0),
            setup: setup.clone(),
            bug: setup.bug,
            wanted: Streams::clone(streams),
            joined: BTreeMap::new(),
            lines: BTreeMap::new(),
            lies: BTreeMap::new(),
            has_left: false,
            findings: Vec::new(),
            frames_of: BTreeMap::new(),
            session: None,
            reserve: None,
            stood: false,
            producer: None,
            is_writing: false,
            written: Vec::new(),
            sequence: None,
            is_warm: false,
            is_flush_planned: false,
            is_draining: false,
            promoted_itself: false,
        };
        net.after_ms(TICK_MS, Event::To(actor, Input::Tick));
        writer.join_wanted(net);
        writer.assume(assigned, net);
        writer
    }

    /// Sets the writer's streams.
    pub(crate) fn has_streams(&mut self, streams: &Streams, net: &mut Net) {
        self.wanted = Streams::clone(streams);
        let gone = |(stream, since): &(&StreamNo, &u64)| !streams.contains(&(**stream, **since));
        let leaving: Vec<StreamNo> = self.joined.iter().filter(gone).map(|(stream, _)| *stream).collect();
        for stream in leaving {
            if let Some(subscription) = self.lines.get_mut(&stream) {
                subscription.stop();
            }
            let stream = StreamId(identity(stream));
            self.step(twinfeed_writer::WriterInput::Leave { stream, at_once: false }, net);
        }
        self.join_wanted(net);
    }

    fn join_wanted(&mut self, net: &mut Net) {
        let is_new = |(stream, _): &&(StreamNo, u64)| !self.joined.contains_key(stream) && !self.is_draining;
        let new: Vec<_> = self.wanted.iter().filter(is_new).copied().collect();
        for (stream, since) in new {
            self.joined.insert(stream, since);
            self.lines.insert(stream, SimulatedSubscription::new(self.setup.pace));
            self.lies.insert(stream, RelayBugs::new(self.bug));
            net.after_ms((5.0, 30.0), Event::To(self.actor, Input::Connect { stream }));
            let settings = settings(self.actor, stream, since, &self.setup);
            self.step(twinfeed_writer::WriterInput::Join(Box::new(settings)), net);
            #[cfg(feature = "faults")]
            if let Bug::Ledger(bug) = self.bug {
                let mut experiment = twinfeed_dedup::Experiment::default();
                experiment.bug = Some(bug);
                self.core.experiment(experiment);
            }
            self.resume(stream, net);
        }
    }

    /// Returns true if this is an owner that can write and is redundant. Part of the world's health check.
    pub(crate) fn owns(&self, epoch: u64) -> bool {
        let is_healthy = |(stream, line): (&StreamNo, &SimulatedSubscription)| {
            let status = self.core.merge_status(StreamId(identity(*stream)));
            status.is_some_and(|status| status.own_aligned && status.redundant) && line.is_known()
        };
        self.core.accepts_standby(Epoch(epoch))
            && self.lines.iter().all(is_healthy)
            && self.session.is_some()
            && self.producer.is_some()
    }

    pub(crate) fn stands_redundant(&self, epoch: u64) -> bool {
        let is_healthy = |(stream, line): (&StreamNo, &SimulatedSubscription)| {
            let report = self.core.report(StreamId(identity(*stream)));
            report.is_some_and(|report| report.redundant) && line.is_reported()
        };
        self.core.accepts_owner(Epoch(epoch)) && self.lines.iter().all(is_healthy) && self.session.is_some()
    }

    /// Returns true if this is a standby that reports it could take over without loss.
    pub(crate) fn holds(&self) -> bool {
        let is_redundant =
            |stream: &StreamNo| self.core.report(StreamId(identity(*stream))).is_some_and(|report| report.redundant);
        self.stands() && self.lines.keys().all(is_redundant)
    }

    pub(crate) fn welcomes_standby(&self, epoch: u64) -> bool {
        self.core.accepts_standby(Epoch(epoch))
    }

    /// Returns the epoch of the owner that this standby needs to connect to.
    pub(crate) fn dials(&self) -> Option<u64> {
        let Epoch(epoch) = self.epoch;
        (self.session.is_none() && self.core.accepts_owner(Epoch(epoch))).then_some(epoch)
    }

    fn streams(&self) -> Vec<StreamNo> {
        self.lines.keys().copied().collect()
    }

    fn stands(&self) -> bool {
        self.core.accepts_owner(self.epoch)
    }

    fn owns_merges(&self) -> bool {
        self.lines.keys().any(|stream| self.core.merge_status(StreamId(identity(*stream))).is_some())
    }

    pub(crate) fn assume(&mut self, assigned: AssignedRole, net: &mut Net) {
        net.trace(|| format!("{}: assumes {assigned:?}", self.actor));
        let (AssignedRole::Owner { epoch } | AssignedRole::Standby { epoch }) = assigned;
        self.epoch = epoch;
        self.step(twinfeed_writer::WriterInput::Assume(assigned), net);
        self.streams().into_iter().for_each(|stream| self.resume(stream, net));
    }

    /// Stops permanently: reads no more frames and, as owner, commits what it holds if possible.
    pub(crate) fn drain(&mut self, net: &mut Net) {
        self.is_draining = true;
        self.lines.values_mut().for_each(SimulatedSubscription::stop);
        self.sequence = None;
        if self.stands() {
            self.end_session(net);
        }
        self.step(twinfeed_writer::WriterInput::Drain, net);
    }

    pub(crate) fn is_drained(&self) -> bool {
        self.core.is_drained()
    }

    // --- the step --------------------------------------------------------------------------------------------------

    fn step(&mut self, input: twinfeed_writer::WriterInput, net: &mut Net) {
        for output in self.core.handle(input, net.now()) {
            self.act(output, net);
        }
        if std::mem::take(&mut self.has_left) {
            self.join_wanted(net);
        }
        self.send_pending(net);
        if let Some(at_us) = self.core.flush_at_us().filter(|_| !self.is_flush_planned) {
            self.is_flush_planned = true;
            net.at(at_us.max(net.now_us), Event::To(self.actor, Input::Flush));
        }
    }

    fn act(&mut self, output: WriterOutput, net: &mut Net) {
        match output {
            WriterOutput::Open(plan) => {
                self.is_warm = false;
                self.begin_sequence(plan, net);
            }
            WriterOutput::Find(plans) => self.find(plans, net),
            WriterOutput::Left(stream) => {
                let stream = number(stream);
                self.has_left = true;
                self.joined.remove(&stream);
                self.lines.remove(&stream);
            }
            WriterOutput::WarmUp => self.is_warm = true,
            WriterOutput::Write(batches) => {
                let records = batches.iter().flat_map(|batch| self.stamp(batch, net)).collect();
                self.write(records, net);
            }
            WriterOutput::Close => {
                self.sequence = None;
                self.producer = None;
                self.is_writing = false;
                self.findings.clear();
            }
            WriterOutput::EndRelay => {
                if let Some(session) = self.reserve.take() {
                    net.end_session(session);
                }
                self.end_session(net);
            }
            WriterOutput::Reconnect { stream, reason } => {
                let journal = net.journal(number(stream));
                if !journal.is_scrambled {
                    journal.violations.push(format!("a healthy subscription was reconnected: {reason}"));
                }
            }
            WriterOutput::Ping { stream, subscription } => self.request_ping(number(stream), subscription, net),
            WriterOutput::Record { stream, epoch, entries } => self.record(stream, epoch, entries, net),
            WriterOutput::Recall { stream, plan } => self.recall(stream, plan, net),
            // No simulated stream has books or an archive; `evidence_simulation` covers those.
            WriterOutput::AwaitBookTurn { .. }
            | WriterOutput::FetchBook { .. }
            | WriterOutput::RequestSnapshots { .. }
            | WriterOutput::AskArchive { .. }
            | WriterOutput::Scan { .. }
            | WriterOutput::FillEnded { .. } => {}
            // No outage is long enough for a spill; `steps/spilling.rs` covers those.
            WriterOutput::Spill { .. } => {}
            // A local secondary never connects here, and no buffer fills; `steps/local_secondary.rs` covers the former.
            WriterOutput::Connect { .. } | WriterOutput::Disconnect { .. } | WriterOutput::Block { .. } => {}
            // Random disconnects may resemble an exclusive session for a while. Only reporting one is a violation.
            WriterOutput::StayAway { .. } => {}
            WriterOutput::AskKafka => net.after_ms((0.5, 2.0), Event::To(self.actor, Input::KafkaAnswers)),
            WriterOutput::Event(reported) => self.record_event(&reported, net),
        }
    }

    fn end_session(&mut self, net: &mut Net) {
        if let Some(session) = self.session.take() {
            net.end_session(session);
            if self.stands() {
                net.after_ms((20.0, 60.0), Event::To(self.actor, Input::Dial));
            }
        }
    }

    /// Records an event in the journal. The verdict relies on the same events as an operator.
    fn record_event(&self, reported: &ReportedEvent, net: &mut Net) {
        net.trace(|| format!("{}: {} {}", self.actor, reported.kind, reported.message));
        let stream: StreamNo = reported.connector[1..].parse().expect("a stream's connector");
        let journal = net.journal(stream);
        match reported.kind.as_str() {
            "line.excluded" => journal
                .violations
                .push("an exclusive session was reported for a server that allows both subscriptions".to_owned()),
            "subscription.gave_up" => journal.has_given_up = true,
            // The verdict still has the records of a deleted topic, so their loss excuses nothing.
            "gap" if reported.attributes.contains_key("offsets") => {}
            "gap" => journal.reports.push(Report::Gap),
            "takeover.started" => {
                journal.takeovers += 1;
                if reported.attributes["redundant"] == "false" {
                    journal.reports.push(Report::TakeoverBeforeRedundancy);
                }
            }
            "aligned" => {
                let id = u64::from_str_radix(&reported.attributes["subscription"], 16).expect("a subscription's name");
                journal.aligned.insert(SubscriptionId(id));
            }
            "record.rejected" => journal.violations.push("a record was left out, though all are small".to_owned()),
            _ => {}
        }
    }

    // --- writing ---------------------------------------------------------------------------------------------------

    /// Starts a write. Like librdkafka, it sends a partition's records in one request or in several.
    fn write(&mut self, batch: Vec<Stamped>, net: &mut Net) {
        self.written = self.lines.keys().copied().filter(|stream| holds(&batch, *stream)).collect();
        let mut partitions: BTreeMap<PartitionNo, Vec<Stamped>> = BTreeMap::new();
        for stamped in batch {
            partitions.entry(self.setup.partitions[stamped.stream as usize - 1]).or_default().push(stamped);
        }
        let mut batches: Vec<Batch> = Vec::new();
        for (partition, records) in partitions {
            let length = records.len().div_ceil(1 + net.prng.below(3)).max(1);
            batches.extend(records.chunks(length).map(|records| (partition, Rc::from(records))));
        }
        let is_hasty = net.prng.chance(self.setup.hasty_rate);
        let Some(producer) = &mut self.producer else { return };
        producer.write(batches.into(), is_hasty);
        depart(self.actor, producer, net);
        self.is_writing = true;
        net.reach(self.actor, Step::Begun);
    }

    fn written(&mut self, outcome: Outcome, net: &mut Net) {
        let outcome = match outcome {
            Outcome::Unknown if self.bug == Bug::UnknownIsSuccess => Outcome::Committed { slow: true },
            Outcome::Committed { .. } if self.bug == Bug::NoRecycle => Outcome::Committed { slow: false },
            other => other,
        };
        self.is_writing = false;
        let failure = |text: &str, remedy| Err(takeover::failure(text, remedy));
        let result = match outcome {
            Outcome::Committed { slow } => Ok(self.committed(slow, net)),
            Outcome::Aborted => {
                self.abandon(net);
                failure("not written", Remedy::Wait)
            }
            Outcome::Fenced => {
                self.lines.keys().for_each(|stream| net.journal(*stream).fenced += 1);
                failure("fenced", Remedy::Fenced)
            }
            Outcome::Unknown if self.bug == Bug::UnknownIsUndone => {
                Err(WriterFailure { undone: true, ..takeover::failure("unknown", Remedy::Wait) })
            }
            Outcome::Unknown | Outcome::Opened => failure("unknown", Remedy::Reopen),
            Outcome::Refused { partition, undone } => Err(self.refused(partition, undone, net)),
        };
        net.trace(|| format!("{}: written {outcome:?}", self.actor));
        let flagged = if result.is_ok() { self.flagged() } else { Vec::new() };
        self.step(twinfeed_writer::WriterInput::Written(result), net);
        flagged.into_iter().for_each(|input| self.step(input, net));
    }

    fn committed(&mut self, slow: bool, net: &mut Net) -> CommittedBatch {
        net.reach(self.actor, Step::Committed);
        let offsets: BTreeMap<PartitionNo, i64> =
            self.producer.iter().flat_map(Producer::next_offsets).map(|(of, next)| (of, next as i64)).collect();
        let mut next_offsets = Vec::new();
        for stream in &self.written {
            let partition = self.setup.partitions[*stream];
            let next = (partition as i32, offsets.get(&partition).copied().unwrap_or(0));
            let messages = self.lies.get_mut(stream).map(|lies| lies.committed(next)).unwrap_or_default();
            if let Some(session) = self.session {
                messages.into_iter().for_each(|message| net.send_down(session, *stream, message));
            }
            next_offsets.push((StreamId(identity(*stream)), vec![next]));
        }
        CommittedBatch {
            next_offsets,
            timestamp_ms_max: -1,
            took_us: 0,
            settled_us: 0,
            recycle: slow,
            unwritten: Vec::new(),
        }
    }

    /// Handles a refusal by one partition. The node usually knows which streams are at fault.
    fn refused(&mut self, partition: PartitionNo, undone: bool, net: &mut Net) -> WriterFailure {
        let is_named = !net.prng.chance(self.setup.unnamed_rate) && self.bug != Bug::NobodyAtFault;
        // Streams that are not named retry without reading their topic. So no records may remain in the refusing partition:
        // the abort could not be verified there, and without a leader its marker is lost.
        let is_left = self.producer.as_ref().is_some_and(|producer| producer.has_written_to(partition));
        let undone = undone && (is_named || !is_left);
        if !undone {
            self.abandon(net);
        }
        let at_fault = self.written.iter().filter(|stream| is_named && self.setup.partitions[**stream] == partition);
        let failure = || takeover::failure("a partition refuses", Remedy::Wait);
        let at_fault = at_fault.map(|stream| (StreamId(identity(*stream)), failure())).collect();
        WriterFailure { at_fault, undone, ..failure() }
    }

    /// Sends a best-effort abort for the abandoned transaction.
    fn abandon(&mut self, net: &mut Net) {
        if let Some(producer) = self.producer.take()
            && let Some(request) = producer.abandon()
        {
            let Producer { transactional_id: id, object, attempt, .. } = producer;
            let abandoned = Input::Depart { id, object, attempt, request };
            net.after_ms((0.05, 0.3), Event::To(self.actor, abandoned));
        }
    }

    // --- Kafka's responses -----------------------------------------------------------------------------------------

    fn with_producer(&mut self, object: u64, attempt: Option<u64>) -> Option<&mut Producer> {
        let init_number = self.sequence.as_mut().and_then(|sequence| sequence.producer.as_mut());
        let known = |p: &&mut Producer| p.object == object && attempt.is_none_or(|attempt| p.attempt == attempt);
        init_number.into_iter().chain(self.producer.as_mut()).find(known)
    }

    fn proceed(&mut self, object: u64, next: Next, net: &mut Net) {
        let actor = self.actor;
        match next {
            Next::Send => {
                if let Some(producer) = self.with_producer(object, None) {
                    depart(actor, producer, net);
                    let step = match producer.stage() {
                        Stage::Committing { .. } => Step::Produced,
                        _ => return,
                    };
                    net.reach(actor, step);
                }
            }
            Next::SendAfter { delay_us } => {
                if let Some(producer) = self.with_producer(object, None) {
                    producer.attempt += 1;
                    let attempt = producer.attempt;
                    net.at(net.now_us + delay_us, Event::To(actor, Input::Retry { object, attempt }));
                }
            }
            Next::Over(Outcome::Opened) => self.initialised(net),
            Next::Over(outcome) if self.is_initialising(object) => self.not_initialised(outcome, net),
            Next::Over(outcome) => self.written(outcome, net),
        }
    }

    // --- input dispatch --------------------------------------------------------------------------------------------

    pub(crate) fn handle(&mut self, input: Input, net: &mut Net) {
        match input {
            Input::Reply { object, attempt, reply } => {
                let now_us = net.now_us;
                let next = self.with_producer(object, Some(attempt)).map(|producer| producer.answered(reply, now_us));
                if let Some(next) = next {
                    self.proceed(object, next, net);
                }
            }
            Input::Cut { object, attempt } => {
                let gives_up = net.prng.chance(0.4);
                let jitter_us = net.prng.between_ms(0.0, 200.0);
                let next = self.with_producer(object, Some(attempt)).map(|producer| producer.cut(gives_up, jitter_us));
                if let Some(next) = next {
                    self.proceed(object, next, net);
                }
            }
            Input::Retry { object, attempt } if self.with_producer(object, Some(attempt)).is_some() => {
                self.proceed(object, Next::Send, net);
            }
            Input::OutOfPatience { object } => self.init_timed_out(object, net),
            Input::Confirmed { init_number, holds } => self.confirmed(init_number, holds, net),
            Input::Tail { init_number, partition, records, ends } => {
                self.tail(init_number, takeover::PartitionTail { partition, records, ends }, net)
            }
            Input::TailHidden { init_number, partition, trouble } => {
                self.tail_hidden(init_number, partition, trouble, net)
            }
            Input::TakeFeed { stream } => self.take_feed(stream, net),
            Input::GiveUp { stream } => self.give_up(stream, net),
            Input::Result(input) => self.step(*input, net),
            Input::KafkaAnswers => self.step(twinfeed_writer::WriterInput::KafkaAnswered(true), net),
            Input::Flush => {
                self.is_flush_planned = false;
                self.step(twinfeed_writer::WriterInput::Flush, net);
            }
            Input::Tick => {
                net.after_ms(TICK_MS, Event::To(self.actor, Input::Tick));
                self.streams().into_iter().for_each(|stream| self.ping_if_due(stream, net));
                let lines = self.lines.iter().map(|(stream, line)| (StreamId(identity(*stream)), line.snapshot()));
                let snapshot = TickSnapshot { kafka_connected: self.is_warm, lines: lines.collect() };
                self.step(twinfeed_writer::WriterInput::Tick(snapshot), net);
                self.lines.values_mut().for_each(SimulatedSubscription::ticked);
            }
            Input::Up { session, stream, message } => self.receive_from_standby(session, stream, message, net),
            Input::Down { session, stream, message } if self.session == Some(session) => {
                self.receive_from_owner(stream, message, net);
            }
            Input::Ledger { session, stream, body } if self.session == Some(session) && !self.is_draining => {
                self.step(twinfeed_writer::WriterInput::Ledger { stream, body }, net);
            }
            Input::Capacity { session } if self.session == Some(session) => self.send_pending(net),
            Input::SessionEnded { session } if self.session == Some(session) => self.session_ended(net),
            Input::SessionEnded { session } if self.reserve == Some(session) => self.reserve = None,
            // Handled by the world, or stale.
            _ => {}
        }
    }
}

fn settings(actor: Actor, stream: StreamNo, since: u64, setup: &WriterSetup) -> StreamConfig {
    StreamConfig {
        connector: format!("c{stream}"),
        topic: "t".to_owned(),
        stream: StreamId(identity(stream)),
        since: Epoch(if setup.bug == Bug::OldEpochAgain { 0 } else { since }),
        feeds: setup.feeds,
        node: format!("n{}", actor.node),
        revision: 1,
        identity: if setup.bug == Bug::TagsMatter && actor.node == 0 {
            MessageIdentity::Content
        } else {
            setup.identity.clone()
        },
        merge: setup.options.clone(),
        commit_interval_us: None,
        read_delay_ms: 0,
        order: SequenceWaits::default(),
        behind_ms_max: 5_000,
        age_ms_max: 0,
        buffer_bytes_max: setup.buffer_bytes_max,
        when_full: twinfeed_writer::WhenFull::DropOldest,
        tells_gaps: false,
        symbol_gaps: Default::default(),
        has_history: setup.has_marks,
        partitions: Some(PartitionNames::new(|partition| Some(("t".to_owned(), partition)))),
        symbols: Vec::new(),
        symbol: None,
        event_times: None,
        cursor: None,
        archive: None,
        books: None,
        refresh: None,
        description: None,
    }
}

/// Hands the producer's current request to the network.
fn depart(actor: Actor, producer: &mut Producer, net: &mut Net) {
    producer.attempt += 1;
    let Producer { transactional_id: id, object, attempt, .. } = *producer;
    if let Some(request) = producer.request() {
        net.after_ms((0.05, 0.3), Event::To(actor, Input::Depart { id, object, attempt, request }));
    }
}

/// Returns the stream id that record headers carry.
pub(super) fn identity(stream: StreamNo) -> u64 {
    stream as u64 + 1
}

pub(super) fn number(stream: StreamId) -> StreamNo {
    stream.0 as StreamNo - 1
}

fn holds(batch: &[Stamped], stream: StreamNo) -> bool {
    batch.iter().any(|stamped| stamped.stream == identity(stream))
}
