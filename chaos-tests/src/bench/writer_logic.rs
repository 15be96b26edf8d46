//! CPU cost of the writer logic in isolation: owner and standby of one stream run on one thread, the relay is a function
//! call, and a simulated Kafka accepts everything. As in the daemon, the writers get marks and keep a ledger and checkpoints.
//! The rest of a node's CPU time goes to sockets, threads and clients.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use bytes::Bytes;
use twinfeed_dedup::{MergeOptions, MessageIdentity};
use twinfeed_writer::{
    AssignedRole, CommittedBatch, ConnectionSlot, ConnectionSnapshot, Epoch, Now, PeerMessage, SequenceWaits,
    StreamConfig, StreamId, StreamTopicState, TickSnapshot, TopicLookups, Writer, WriterInput, WriterOutput,
    frame::{Frame, FrameKind, SubscriptionEvent},
    history::Receipt,
    marks::{Confirmation, MarkSource},
};

use super::figure::Figure;

const STREAM: StreamId = StreamId(1);
const EPOCH: Epoch = Epoch(1);
const OWNER: usize = 0;
const STANDBY: usize = 1;
/// 80,000 messages a second, batched as a socket would deliver them.
const FRAMES_PER_MS: u64 = 80;
/// Time from a flush until its records are in the topic.
const COMMIT_MS: u64 = 5;
const TICK_EVERY_MS: u64 = 50;
/// The wall clock at the start. A ledger takes the time 0 to be unknown.
const START_UNIX_MS: u64 = 1_800_000_000_000;
/// The default of `twinfeed.websocket.ping.interval.ms`.
const PING_EVERY_MS: u64 = 10_000;
/// Marks prove a subscription four seconds after it began, and the stream is covered about a second later.
const WARM_UP_MS: u64 = 6_000;
const ROUNDS: usize = 5;
const ROUND_MS: u64 = 1_000;

/// Microseconds per message. There is no standby figure with a single subscription.
#[derive(Debug, Clone, Copy)]
pub(super) struct WriterLogicCost {
    pub(super) owner_us: Option<Figure>,
    pub(super) standby_us: Option<Figure>,
}

/// Measures the writer logic on unique messages of `size_bytes` that arrive on one or two subscriptions.
pub(super) fn measure(lines: usize, size_bytes: usize) -> Result<WriterLogicCost> {
    let mut fixture = WriterPair::new(lines, size_bytes);
    // Warm up: until the subscriptions are aligned, the standby retains and the owner compares more than usual.
    fixture.run_for(WARM_UP_MS);
    let report = fixture.writers[OWNER].report(STREAM);
    ensure!(report.is_some_and(|report| report.records_committed > 0), "nothing was written: {report:?}");
    ensure!(lines == 1 || report.is_some_and(|report| report.covered), "the subscriptions do not align: {report:?}");
    let mut costs = [const { Vec::new() }; 2];
    for _ in 0..ROUNDS {
        fixture.spent = [Duration::ZERO; 2];
        fixture.run_for(ROUND_MS);
        let messages = (ROUND_MS * FRAMES_PER_MS) as f64;
        costs.iter_mut().zip(fixture.spent).for_each(|(costs, spent)| costs.push(spent.as_secs_f64() * 1e6 / messages));
    }
    let [owner, standby] = costs;
    Ok(WriterLogicCost { owner_us: Figure::of(owner), standby_us: Figure::of(standby).filter(|_| lines > 1) })
}

struct WriterPair {
    /// The owner, and the standby if there is one.
    writers: Vec<Writer>,
    /// The pings and marks of each writer's connection.
    marks: [MarkSource; 2],
    /// Kafka's answers about the checkpoint topic, which the owner gets in the next millisecond.
    answers: Vec<WriterInput>,
    spent: [Duration; 2],
    at_ms: u64,
    sent: u64,
    size_bytes: usize,
    /// Commit time of the batch in flight.
    committed_at_ms: Option<u64>,
}

impl WriterPair {
    fn new(lines: usize, size_bytes: usize) -> Self {
        let writer = |seed| Writer::with_streams([settings(lines as u8)], seed).with_marks();
        let writers = (1..=lines as u64).map(writer).collect();
        let mut fixture = Self {
            writers,
            marks: Default::default(),
            answers: Vec::new(),
            spent: [Duration::ZERO; 2],
            at_ms: 1,
            sent: 0,
            size_bytes,
            committed_at_ms: None,
        };
        fixture.step(OWNER, WriterInput::Assume(AssignedRole::Owner { epoch: EPOCH }));
        fixture.step(OWNER, WriterInput::Opened(Ok(TopicLookups { streams: vec![(STREAM, Ok(empty()))] })));
        if lines > 1 {
            fixture.step(STANDBY, WriterInput::Assume(AssignedRole::Standby { epoch: EPOCH }));
            fixture.step(OWNER, WriterInput::StandbyConnected { node: 2 });
            fixture.step(STANDBY, WriterInput::OwnerConnected { in_reserve: false });
        }
        for side in 0..lines {
            let subscription = 1 + side as u64;
            let event = SubscriptionEvent::Opened { subscription, connect_ms: 1 };
            fixture.step(side, WriterInput::Fed { stream: STREAM, slot: ConnectionSlot::Primary, event });
            fixture.marks[side].requests_sent(Confirmation::SingleRequest, fixture.at_ms);
        }
        fixture.relay();
        fixture
    }

    fn run_for(&mut self, ms: u64) {
        for _ in 0..ms {
            self.at_ms += 1;
            self.feed();
            self.answer_pings();
            self.relay();
            self.write();
            for answer in std::mem::take(&mut self.answers) {
                self.step(OWNER, answer);
            }
            if self.at_ms.is_multiple_of(TICK_EVERY_MS) {
                for side in 0..self.writers.len() {
                    let lines = vec![(STREAM, ConnectionSnapshot::default())];
                    self.step(side, WriterInput::Tick(TickSnapshot { kafka_connected: true, lines }));
                }
            }
        }
    }

    /// Delivers the same frames to both subscriptions.
    fn feed(&mut self) {
        let received_at_ns = self.now().wall_ns;
        let frame = |n: u64| {
            let mut payload = vec![b'x'; self.size_bytes];
            payload[..8].copy_from_slice(&n.to_le_bytes());
            Frame { kind: FrameKind::Binary, payload: Bytes::from(payload), received_at_ns }
        };
        let frames: Vec<Frame> = (self.sent..self.sent + FRAMES_PER_MS).map(frame).collect();
        self.sent += FRAMES_PER_MS;
        for side in 0..self.writers.len() {
            let event = SubscriptionEvent::Frames { subscription: 1 + side as u64, frames: frames.clone() };
            self.step(side, WriterInput::Fed { stream: STREAM, slot: ConnectionSlot::Primary, event });
        }
    }

    /// Sends the pings that are due, which the server answers at once, and delivers the resulting marks.
    fn answer_pings(&mut self) {
        for side in 0..self.writers.len() {
            let marks = &mut self.marks[side];
            if self.at_ms.is_multiple_of(PING_EVERY_MS)
                || marks.ping_due_ms().is_some_and(|due_ms| due_ms <= self.at_ms)
            {
                let number = marks.ping_sent(self.at_ms);
                marks.pong_received(number, self.at_ms);
            }
            while let Some(mark) = self.marks[side].next_mark() {
                let event = SubscriptionEvent::Marked { subscription: 1 + side as u64, mark };
                self.step(side, WriterInput::Fed { stream: STREAM, slot: ConnectionSlot::Primary, event });
            }
        }
    }

    /// Exchanges relay messages until neither side has any left.
    fn relay(&mut self) {
        if self.writers.len() == 1 {
            return;
        }
        loop {
            let relayed: Vec<(usize, PeerMessage)> =
                [STANDBY, OWNER].into_iter().filter_map(|side| Some((side, self.next_message(side)?))).collect();
            if relayed.is_empty() {
                return;
            }
            for (side, message) in relayed {
                match message {
                    PeerMessage::ToOwner(stream, message) => {
                        self.step(OWNER, WriterInput::FromStandby { stream, message })
                    }
                    PeerMessage::Ledger(stream, body) => self.step(1 - side, WriterInput::Ledger { stream, body }),
                    PeerMessage::ToStandby(stream, message) => {
                        self.step(STANDBY, WriterInput::FromOwner { stream, message })
                    }
                };
            }
        }
    }

    fn write(&mut self) {
        if self.committed_at_ms.take_if(|at_ms| *at_ms <= self.at_ms).is_some() {
            let committed = CommittedBatch {
                next_offsets: vec![(STREAM, vec![(0, self.sent as i64)])],
                timestamp_ms_max: (START_UNIX_MS + self.at_ms) as i64,
                took_us: COMMIT_MS * 1_000,
                settled_us: 0,
                recycle: false,
                unwritten: Vec::new(),
            };
            self.step(OWNER, WriterInput::Written(Ok(committed)));
            self.relay();
        }
        if self.writers[OWNER].flush_at_us().is_some_and(|at_us| at_us <= self.at_ms * 1_000) {
            let outputs = self.step(OWNER, WriterInput::Flush);
            let writes = outputs.iter().any(|output| matches!(output, WriterOutput::Write(_)));
            self.committed_at_ms = writes.then_some(self.at_ms + COMMIT_MS);
        }
    }

    fn step(&mut self, side: usize, input: WriterInput) -> Vec<WriterOutput> {
        let now = self.now();
        let outputs = self.timed(side, |writer| writer.handle(input, now));
        for output in &outputs {
            match *output {
                WriterOutput::Ping { .. } => self.marks[side].request_ping(),
                WriterOutput::Record { stream, epoch, .. } => {
                    let result = Ok(Receipt { offset: self.at_ms as i64, time: None, too_few_replicas: None });
                    self.answers.push(WriterInput::Recorded { stream, epoch, result });
                }
                WriterOutput::Recall { stream, plan } => {
                    self.answers.push(WriterInput::Recalled { stream, epoch: plan.epoch, result: Ok(Box::default()) });
                }
                _ => {}
            }
        }
        outputs
    }

    fn now(&self) -> Now {
        Now { us: self.at_ms * 1_000, wall_ns: (START_UNIX_MS + self.at_ms) * 1_000_000 }
    }

    fn next_message(&mut self, side: usize) -> Option<PeerMessage> {
        self.timed(side, Writer::next_for_peer)
    }

    fn timed<T>(&mut self, side: usize, act: impl FnOnce(&mut Writer) -> T) -> T {
        let began = Instant::now();
        let outcome = act(&mut self.writers[side]);
        self.spent[side] += began.elapsed();
        outcome
    }
}

fn settings(feeds: u8) -> StreamConfig {
    StreamConfig {
        connector: "bench".to_owned(),
        topic: "bench".to_owned(),
        feeds,
        stream: STREAM,
        since: Epoch(0),
        node: "n1".to_owned(),
        revision: 1,
        identity: MessageIdentity::Content,
        merge: MergeOptions::default(),
        commit_interval_us: None,
        read_delay_ms: 0,
        order: SequenceWaits::default(),
        behind_ms_max: 5_000,
        age_ms_max: 0,
        buffer_bytes_max: 256 << 20,
        when_full: twinfeed_writer::WhenFull::DropOldest,
        tells_gaps: false,
        symbol_gaps: Default::default(),
        has_history: true,
        description: None,
        partitions: None,
        symbols: Vec::new(),
        symbol: None,
        event_times: None,
        cursor: None,
        archive: None,
        books: None,
        refresh: None,
    }
}

fn empty() -> StreamTopicState {
    StreamTopicState {
        tail: Vec::new(),
        offsets: BTreeMap::new(),
        last_received_at_ms: None,
        payload_bytes_max: 1 << 20,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The measured stream must be flowing, provably complete, and redundant if it has two subscriptions.
    #[test]
    fn single_and_dual_streams_flow() {
        for lines in [1, 2] {
            let mut fixture = WriterPair::new(lines, 100);
            fixture.run_for(500);
            let report = fixture.writers[OWNER].report(STREAM).expect("a stream");
            assert!(report.records_committed > 300 * FRAMES_PER_MS, "{lines} subscriptions: {report:?}");
            fixture.run_for(WARM_UP_MS - 500);
            let report = fixture.writers[OWNER].report(STREAM).expect("a stream");
            assert_eq!(report.covered, lines == 2, "{report:?}");
            let through_ms = fixture.writers[OWNER].complete_through_ms(STREAM);
            assert!(through_ms > Some(START_UNIX_MS + WARM_UP_MS / 2), "{lines} subscriptions: {through_ms:?}");
        }
    }
}
