//! An owner of a feed with sequence numbers, where each subscription misses some messages. Messages that either one has
//! are written once and in order, and those that neither has are reported by number.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use twinfeed_dedup::{Distinct, MergeOptions, MessageIdentity, Predecessor, SequenceFields};
use twinfeed_writer::{
    AssignedRole, Epoch, Now, SequenceWaits, StreamConfig, WriterInput, WriterOutput,
    event::Event,
    fill::{ArchiveItem, ArchivePage, ArchiveRange, ArchiveRequest, ArchiveRules},
    frame::{Frame, FrameKind, SubscriptionEvent},
};

use crate::{
    defaults,
    node::{ALLOWANCE_MS, Mode, Node},
    owner_fixture::nothing,
};

const OWN: u64 = 1;
const STANDBY: u64 = 2;
/// Interval between two messages of the feed.
const EVERY_MS: u64 = 5;
/// Number of messages by which the standby's subscription lags.
const SKEW: usize = 3;
const HOLDBACK_MS: u64 = 250;
const LOST_WAIT_MS: u64 = 1_000;

/// Returns book updates of eight symbols in turn. Each covers a range of numbers, and names the previous update.
fn feed() -> Vec<Bytes> {
    let mut number = 1_000;
    let mut previous = [0; 8];
    let update = |position: usize| {
        let symbol = position % previous.len();
        number += 100 + position % 7 * 50;
        let before = std::mem::replace(&mut previous[symbol], number);
        Bytes::from(format!(r#"{{"stream":"s{symbol}@depth@100ms","data":{{"u":{number},"pu":{before}}}}}"#))
    };
    (0..2_000).map(update).collect()
}

fn numbered() -> SequenceFields {
    SequenceFields::new("/data/u", Predecessor::Number("/data/pu"), &["/stream"]).expect("pointers")
}

struct Fixture {
    node: Node,
    now_ms: u64,
    written: Vec<Bytes>,
    events: Vec<Event>,
    /// The unanswered requests to the archive, and the ticket of the last request.
    asked: Vec<ArchiveRequest>,
    ticket: u64,
}

impl Fixture {
    fn new() -> Self {
        Self::with(|settings| settings)
    }

    fn with(change: impl Fn(StreamConfig) -> StreamConfig) -> Self {
        Self::in_mode(Mode::WithMarks, change)
    }

    /// Creates an owner with changed settings, and its standby.
    fn in_mode(mode: Mode, change: impl Fn(StreamConfig) -> StreamConfig) -> Self {
        let settings = StreamConfig {
            identity: MessageIdentity::Numbered(numbered().into()),
            merge: MergeOptions { distinct: Distinct::Numbered, ..MergeOptions::default() },
            order: SequenceWaits { holdback_ms: HOLDBACK_MS, lost_wait_ms: LOST_WAIT_MS },
            archive: Some(Arc::new(ArchiveRules { fills_only_holes: true, ..ArchiveRules::by_numbers() })),
            buffer_bytes_max: 64 << 20,
            ..defaults::settings()
        };
        let mut node = Node::in_mode(mode, change(settings.clone()), 7);
        node.round_trip_ms = (SKEW as u64 + 1) * EVERY_MS;
        let mut fixture =
            Self { node, now_ms: 1_000, written: Vec::new(), events: Vec::new(), asked: Vec::new(), ticket: 0 };
        fixture.put(WriterInput::Assume(AssignedRole::Owner { epoch: Epoch(1) }));
        fixture.put(defaults::fed(defaults::connected(OWN)));
        let outputs = fixture.node.standby_joins(settings, Epoch(1), defaults::connected(STANDBY), fixture.now());
        fixture.execute(outputs);
        fixture
    }

    fn now(&self) -> Now {
        Now { us: self.now_ms * 1_000, wall_ns: self.now_ms * 1_000_000 }
    }

    fn put(&mut self, input: WriterInput) {
        let outputs = self.node.handle(input, self.now());
        self.execute(outputs);
    }

    fn execute(&mut self, outputs: Vec<WriterOutput>) {
        for output in outputs {
            match output {
                WriterOutput::Open(_) => self.put(defaults::opened(nothing())),
                WriterOutput::Write(batch) => {
                    let records = batch.iter().flat_map(|stream| stream.records.iter());
                    self.written.extend(records.map(|record| record.payload.clone()));
                    self.put(defaults::written(1));
                }
                WriterOutput::Event(event) => self.events.push(event),
                WriterOutput::AskArchive { ticket, request, .. } => {
                    self.ticket = ticket;
                    self.asked.push(request);
                }
                _ => {}
            }
        }
    }

    /// Answers the last request to the archive.
    fn archive_answers(&mut self, messages: &[&Bytes]) {
        let item = |message: &&Bytes| ArchiveItem { digest: 0, message: Some(Bytes::clone(message)), page_value: None };
        let page = ArchivePage { items: messages.iter().map(item).collect(), ..ArchivePage::default() };
        self.put(WriterInput::ArchiveAnswered { stream: defaults::STREAM, ticket: self.ticket, result: Ok(page) });
    }

    /// Returns whether the last ack reports the standby's subscription as aligned, so that the standby sends fingerprints.
    fn is_aligned(&self) -> bool {
        self.node.last_ack.as_ref().is_some_and(|ack| ack.aligned)
    }

    fn frames(&self, subscription: u64, payload: &Bytes) -> SubscriptionEvent {
        let frame = Frame { kind: FrameKind::Text, payload: payload.clone(), received_at_ns: self.now().wall_ns };
        SubscriptionEvent::Frames { subscription, frames: vec![frame] }
    }

    fn deliver_own(&mut self, payload: &Bytes) {
        self.put(defaults::fed(self.frames(OWN, payload)));
    }

    fn deliver_standby(&mut self, payload: &Bytes) {
        let outputs = self.node.standby_reads(self.frames(STANDBY, payload), self.now());
        self.execute(outputs);
    }

    fn passes(&mut self, ms: u64) {
        for _ in 0..ms {
            self.now_ms += 1;
            if self.node.writer.flush_at_us().is_some_and(|at_us| at_us <= self.now_ms * 1_000) {
                self.put(WriterInput::Flush);
            }
            if self.now_ms.is_multiple_of(50) {
                self.put(defaults::tick());
            }
        }
    }

    /// Runs the feed. `has` returns whether the owner's and the standby's subscriptions deliver a message.
    fn run_feed(&mut self, feed: &[Bytes], has: impl Fn(usize) -> [bool; 2]) {
        for n in 0..feed.len() + SKEW {
            if let Some(payload) = feed.get(n).filter(|_| has(n)[0]) {
                self.deliver_own(payload);
            }
            if let Some(late) = n.checked_sub(SKEW).filter(|late| has(*late)[1]) {
                self.deliver_standby(&feed[late]);
            }
            self.passes(EVERY_MS);
        }
        self.passes(12_000);
    }

    /// Returns the numbers reported in events of this kind.
    fn reported(&self, kind: &str) -> BTreeSet<String> {
        let events = self.events.iter().filter(|event| event.kind == kind);
        events.flat_map(|event| event.attributes["numbers"].split(", ").map(ToOwned::to_owned)).collect()
    }
}

fn name(payload: &Bytes) -> String {
    let range = numbered().range(payload).expect("a number");
    let document: serde_json::Value = serde_json::from_slice(payload).expect("JSON");
    let stream = document["stream"].as_str().expect("a stream");
    if range.from == range.to {
        format!("{stream} {}", range.to)
    } else {
        format!("{stream} {} to {}", range.from, range.to)
    }
}

/// Returns whether each subscription misses message `n`. Holes are not adjacent, so each is one message.
fn is_lost(n: usize) -> [bool; 2] {
    let by_both = n > 400 && n.is_multiple_of(97);
    [by_both || n > 400 && n.is_multiple_of(11), by_both || n > 400 && n.is_multiple_of(13)]
}

/// Asserts that the messages that `is_there` selects are written in order, and that exactly the others are reported.
fn assert_written_or_reported(fixture: &Fixture, feed: &[Bytes], is_there: impl Fn(&usize) -> bool + Copy) {
    let expected: Vec<&Bytes> = (0..feed.len()).filter(is_there).map(|n| &feed[n]).collect();
    let by_stream = |messages: &mut dyn Iterator<Item = &Bytes>| {
        let mut streams: BTreeMap<u128, Vec<u64>> = BTreeMap::new();
        for message in messages {
            let range = numbered().range(message).expect("a number");
            streams.entry(range.channel).or_default().push(range.to);
        }
        streams
    };
    assert_eq!(fixture.written.len(), expected.len());
    assert_eq!(by_stream(&mut fixture.written.iter()), by_stream(&mut expected.into_iter()));
    let missing: BTreeSet<String> = (0..feed.len()).filter(|n| !is_there(n)).map(|n| name(&feed[n])).collect();
    assert!(missing.len() > 10);
    assert_eq!(fixture.reported("gap"), missing);
    assert_eq!(fixture.reported("gap.filled"), BTreeSet::new());
}

#[test]
fn messages_of_either_subscription_are_written_in_order_and_the_missing_are_reported() {
    let feed = feed();
    for (mode, subscribing_ms) in [(Mode::WithMarks, ALLOWANCE_MS), (Mode::WithoutMarks, 0)] {
        let mut fixture = Fixture::in_mode(mode, |settings| settings);
        fixture.passes(subscribing_ms);
        fixture.run_feed(&feed, |n| is_lost(n).map(|lost| !lost));
        assert!(fixture.is_aligned());
        assert_written_or_reported(&fixture, &feed, |n| is_lost(*n) != [true; 2]);
    }
}

/// Reports are summed, so the second hole waits about ten seconds for its report.
#[test]
fn the_stream_is_not_complete_beyond_a_hole_until_the_hole_is_reported() {
    const HOLES: [usize; 2] = [100, 500];
    let feed = feed();
    let mut fixture = Fixture::new();
    fixture.passes(ALLOWANCE_MS);
    let through_ms = |fixture: &Fixture| fixture.node.writer.complete_through_ms(defaults::STREAM).unwrap_or(0);
    let (start_ms, mut former_ms) = (fixture.now_ms, 0);
    // The server answers a ping in that time.
    for n in 0..feed.len() + 2_000 {
        if let Some(payload) = feed.get(n).filter(|_| !HOLES.contains(&n)) {
            fixture.deliver_own(payload);
            fixture.deliver_standby(payload);
        }
        fixture.passes(EVERY_MS);
        let reported = fixture.reported("gap");
        for hole in HOLES.into_iter().filter(|hole| !reported.contains(&name(&feed[*hole]))) {
            assert!(through_ms(&fixture) <= start_ms + hole as u64 * EVERY_MS, "the hole {hole} at the message {n}");
        }
        assert!(through_ms(&fixture) >= std::mem::replace(&mut former_ms, through_ms(&fixture)));
    }
    assert_eq!(fixture.reported("gap").len(), 2);
    assert!(through_ms(&fixture) > start_ms + feed.len() as u64 * EVERY_MS);
}

/// The holes begin during the allowance, and leave no run of equal messages that is long enough for an alignment.
#[test]
fn messages_that_only_an_unaligned_standby_has_are_reported_as_missing() {
    // The events can name all holes of this part of the feed, and each hole has a later message that reveals it.
    let feed = &feed()[..1_198];
    let mut fixture = Fixture::new();
    let has = |n: usize| [11, 13].map(|every| n <= 400 || !n.is_multiple_of(every));
    fixture.run_feed(feed, has);
    assert_written_or_reported(&fixture, feed, |n| has(*n)[0]);
}

#[test]
fn a_late_message_is_reordered_or_reported_once_the_holdback_has_expired() {
    let feed = feed();
    let is_of = |message: &&Bytes| name(message).starts_with("s3@");
    let feed: Vec<Bytes> = feed.iter().filter(is_of).take(8).cloned().collect();
    assert_eq!(feed.len(), 8);
    let mut fixture = Fixture::new();
    let order = [0, 2, 3, 1, 4, 6, 7];
    for n in order {
        fixture.deliver_own(&feed[n]);
        fixture.passes(EVERY_MS);
    }
    fixture.passes(HOLDBACK_MS + LOST_WAIT_MS + 100);
    let position = |message: &Bytes| feed.iter().position(|other| other == message).expect("a message of the feed");
    assert_eq!(fixture.written.iter().map(position).collect::<Vec<_>>(), [0, 1, 2, 3, 4, 6, 7]);
    assert_eq!(fixture.reported("gap"), BTreeSet::from([name(&feed[5])]));
    fixture.deliver_own(&feed[5]);
    fixture.deliver_own(&feed[5]);
    fixture.passes(100);
    assert_eq!(fixture.written.last(), Some(&feed[5]));
    assert_eq!(fixture.reported("gap.filled"), BTreeSet::from([name(&feed[5])]));
}

/// Returns `count` updates of one symbol.
fn of_one(count: usize) -> Vec<Bytes> {
    let feed = feed();
    feed.iter().filter(|message| name(message).starts_with("s3@")).take(count).cloned().collect()
}

#[test]
fn messages_that_neither_subscription_has_are_backfilled_and_written_once() {
    let feed = of_one(8);
    let mut fixture = Fixture::new();
    for n in [0, 1, 4, 5, 7] {
        fixture.deliver_own(&feed[n]);
        fixture.passes(EVERY_MS);
    }
    assert!(fixture.asked.is_empty(), "the messages may still arrive");
    fixture.passes(HOLDBACK_MS + LOST_WAIT_MS + 100);
    let numbers = |n: usize, m: usize| {
        let range = |n: usize| numbered().range(&feed[n]).expect("a number");
        (Arc::from("s3@depth@100ms"), ArchiveRange::Numbers(range(n).from, range(m).to))
    };
    let asked = |fixture: &mut Fixture| {
        fixture.passes(300);
        fixture.asked.drain(..).map(|request| (request.symbol, request.range)).collect::<Vec<_>>()
    };
    assert_eq!(asked(&mut fixture), [numbers(2, 3)], "one after the other");
    // A partial response that also has messages which were not requested.
    fixture.archive_answers(&[&feed[1], &feed[2], &feed[5], &Bytes::from_static(b"{}")]);
    assert_eq!(asked(&mut fixture), [numbers(3, 3)], "the rest");
    fixture.archive_answers(&[&feed[2], &feed[3]]);
    assert_eq!(asked(&mut fixture), [numbers(6, 6)]);
    fixture.archive_answers(&[]);
    assert_eq!(asked(&mut fixture), [], "the archive lacks the last one");
    let position = |message: &Bytes| feed.iter().position(|other| other == message).expect("a message of the feed");
    assert_eq!(fixture.written.iter().map(position).collect::<Vec<_>>(), [0, 1, 4, 5, 7, 2, 3]);
    assert_eq!(fixture.events.iter().filter(|event| event.kind == "backfill.failed").count(), 1);
    fixture.deliver_own(&feed[3]);
    fixture.deliver_own(&feed[6]);
    fixture.passes(100);
    assert_eq!(fixture.written.last(), Some(&feed[6]));
    assert_eq!(fixture.written.len(), 8, "a duplicate, although no subscription had delivered it before");
}

#[test]
fn gaps_are_written_as_records_if_configured() {
    let feed = of_one(4);
    for tells_gaps in [true, false] {
        let mut fixture = Fixture::with(|settings| StreamConfig { tells_gaps, ..settings });
        for n in [0, 1, 3] {
            fixture.deliver_own(&feed[n]);
        }
        fixture.passes(HOLDBACK_MS + LOST_WAIT_MS + 100);
        let reported: Vec<Event> =
            fixture.written.iter().filter_map(|payload| serde_json::from_slice(payload).ok()).collect();
        let gaps: Vec<Event> = fixture.events.iter().filter(|event| event.kind == "gap").cloned().collect();
        assert_eq!(gaps.len(), 1);
        assert_eq!(reported, if tells_gaps { gaps } else { Vec::new() });
    }
}

#[test]
fn a_message_without_a_number_is_written_each_time_it_arrives() {
    let mut fixture = Fixture::new();
    let notice = Bytes::from_static(br#"{"event":"auction"}"#);
    let first = &feed()[0];
    for message in [&notice, first, &notice, first, &notice] {
        fixture.deliver_own(message);
        fixture.passes(EVERY_MS);
    }
    fixture.passes(100);
    assert_eq!(fixture.written, [&notice, first, &notice, &notice].map(Clone::clone));
}

#[test]
fn held_back_messages_are_written_when_the_node_stops() {
    let mut fixture = Fixture::new();
    let feed = feed();
    let of_one: Vec<&Bytes> = feed.iter().filter(|message| name(message).starts_with("s3@")).take(3).collect();
    fixture.deliver_own(of_one[0]);
    fixture.deliver_own(of_one[2]);
    fixture.passes(HOLDBACK_MS / 2);
    assert_eq!(fixture.written, [of_one[0].clone()]);
    fixture.put(WriterInput::Drain);
    fixture.passes(HOLDBACK_MS / 2 - 1);
    assert_eq!(fixture.written, [of_one[0].clone(), of_one[2].clone()]);
}

#[test]
fn a_feed_whose_numbers_cannot_be_read_is_reported_once() {
    let cases = [
        (r#""u":1844674407370955162N"#, "2^64 or more"),
        (r#""u":"34028236692093846346337460743176821145N""#, "2^64 or more"),
        (r#""u":"id-N""#, "no sequence number was found"),
        (r#""v":N"#, "no sequence number was found"),
    ];
    for (field, expected) in cases {
        let mut fixture = Fixture::new();
        for n in [1, 2, 6, 7, 8, 9] {
            let field = field.replace('N', &n.to_string());
            fixture.deliver_own(&Bytes::from(format!(r#"{{"stream":"s","data":{{{field}}}}}"#)));
            fixture.passes(2_000);
        }
        let events: Vec<&Event> = fixture.events.iter().filter(|event| event.kind == "sequence.unreadable").collect();
        let [event] = events[..] else { panic!("{field}: {events:?}") };
        assert!(event.message.contains(expected) && event.attributes["pointer"] == "/data/u", "{event:?}");
        assert_eq!(fixture.written.len(), 6);
    }
}

#[test]
fn a_payload_is_not_requested_while_the_owner_delays_its_own_reads() {
    let written_after = |read_delay_ms, ms| {
        let mut fixture = Fixture::with(|settings| StreamConfig { read_delay_ms, ..settings });
        let feed = feed();
        for payload in &feed[..1_000] {
            fixture.deliver_own(payload);
            fixture.deliver_standby(payload);
            fixture.passes(EVERY_MS);
        }
        assert!(fixture.is_aligned());
        fixture.deliver_standby(&feed[1_000]);
        fixture.passes(ms);
        fixture.written.len()
    };
    assert_eq!([written_after(0, 150), written_after(150, 150), written_after(150, 300)], [1_001, 1_000, 1_001]);
}
