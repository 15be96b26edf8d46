//! An owner of a feed with sequence numbers, where each subscription misses some messages. Messages that either one has
//! are written once and in order, and those that neither has are reported by number.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use twinfeed_dedup::{
    Distinct, FrameKind as Kind, MergeOptions, MessageIdentity, Predecessor, SequenceFields, ToStandby,
};
use twinfeed_writer::{
    AssignedRole, BackfillRange, Epoch, Input, Now, OrderSettings, Output, RelayMessage, StreamConfig, StreamSettings,
    Writer,
    event::Event,
    frame::{FeedEvent, Frame, FrameKind},
    relay::{OwnerMessage, StandbyMessage},
};

use crate::{defaults, owner_fixture::nothing};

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
    writer: Writer,
    identity: MessageIdentity,
    now_ms: u64,
    /// Frames that the standby has sent, by index.
    sent: Vec<Frame>,
    /// The standby sends fingerprints once an ack reports its subscription as aligned.
    aligned: bool,
    written: Vec<Bytes>,
    events: Vec<Event>,
    /// Numbers of unanswered backfill requests.
    asked: Vec<BackfillRange>,
}

impl Fixture {
    fn new() -> Self {
        Self::with(|settings| settings)
    }

    fn with<S: Into<StreamConfig>>(change: impl Fn(StreamSettings) -> S) -> Self {
        let identity = MessageIdentity::Numbered(numbered().into());
        let order = OrderSettings { holdback_ms: HOLDBACK_MS, lost_wait_ms: LOST_WAIT_MS, backfills: true };
        let merge = MergeOptions { distinct: Distinct::Numbered, ..MergeOptions::default() };
        let buffer_bytes_max = 64 << 20;
        let settings =
            StreamSettings { identity: identity.clone(), merge, order, buffer_bytes_max, ..defaults::settings() };
        let writer = Writer::with_streams([change(settings).into()], 7);
        let sent = Vec::new();
        let written = Vec::new();
        let events = Vec::new();
        let asked = Vec::new();
        let mut fixture = Self { writer, identity, now_ms: 1_000, sent, aligned: false, written, events, asked };
        fixture.put(Input::Assume(AssignedRole::Owner { epoch: Epoch(1) }));
        fixture.put(defaults::fed(FeedEvent::Opened { subscription: OWN, connect_ms: 1 }));
        defaults::standby_connected(2, 9).into_iter().for_each(|input| fixture.put(input));
        fixture.put(defaults::from_standby(StandbyMessage::Subscription(Some(STANDBY))));
        fixture
    }

    fn put(&mut self, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let now = Now { us: self.now_ms * 1_000, wall_ns: self.now_ms * 1_000_000 };
            for output in self.writer.step(input, now) {
                match output {
                    Output::Open(_) => inputs.push_back(defaults::opened(nothing())),
                    Output::Write(batch) => {
                        let records = batch.iter().flat_map(|records| records.iter());
                        self.written.extend(records.map(|record| record.payload.clone()));
                        inputs.push_back(defaults::written(1));
                    }
                    Output::Event(event) => self.events.push(event),
                    Output::Backfill { numbers, .. } => self.asked.push(numbers),
                    _ => {}
                }
            }
            while let Some(message) = self.writer.next_message() {
                let RelayMessage::ToStandby(_, message) = message else { panic!("an owner") };
                inputs.extend(self.answer(message).map(defaults::from_standby));
            }
        }
    }

    fn answer(&mut self, message: OwnerMessage) -> Option<StandbyMessage> {
        match message {
            OwnerMessage::Merge { number, message, .. } => {
                if let ToStandby::Ack(ack) = message {
                    self.aligned = ack.aligned;
                }
                Some(StandbyMessage::ReceivedThrough(number))
            }
            OwnerMessage::Want { subscription, first_index, frames } => {
                let first = first_index as usize - 1;
                let frames = self.sent[first..first + frames as usize].to_vec();
                Some(StandbyMessage::Contents { subscription, first_index, frames })
            }
            _ => None,
        }
    }

    fn frame(&self, payload: &Bytes) -> Frame {
        Frame { kind: FrameKind::Text, payload: payload.clone(), received_at_ns: self.now_ms * 1_000_000 }
    }

    fn deliver_own(&mut self, payload: &Bytes) {
        let frames = vec![self.frame(payload)];
        self.put(defaults::fed(FeedEvent::Frames { subscription: OWN, frames }));
    }

    fn deliver_standby(&mut self, payload: &Bytes) {
        let frame = self.frame(payload);
        self.sent.push(frame.clone());
        let first_index = self.sent.len() as u64;
        let received_at_ns = frame.received_at_ns;
        self.put(defaults::from_standby(if self.aligned {
            let fingerprints = vec![self.identity.of(Kind::Text, payload)];
            StandbyMessage::Digests { subscription: STANDBY, first_index, received_at_ns, fingerprints }
        } else {
            StandbyMessage::Frames { subscription: STANDBY, first_index, frames: vec![frame] }
        }));
    }

    fn passes(&mut self, ms: u64) {
        for _ in 0..ms {
            self.now_ms += 1;
            if self.writer.flush_at_us().is_some_and(|at_us| at_us <= self.now_ms * 1_000) {
                self.put(Input::Cut);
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

#[test]
fn messages_of_either_subscription_are_written_in_order_and_the_missing_are_reported() {
    let feed = feed();
    let mut fixture = Fixture::new();
    fixture.run_feed(&feed, |n| is_lost(n).map(|lost| !lost));
    assert!(fixture.aligned);
    let is_there = |n: &usize| is_lost(*n) != [true; 2];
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
    let found = |frames: &[&Bytes], fixture: &Fixture| Input::Backfilled {
        stream: defaults::STREAM,
        found: Ok(frames.iter().map(|payload| fixture.frame(payload)).collect()),
    };
    for n in [0, 1, 4, 5, 7] {
        fixture.deliver_own(&feed[n]);
        fixture.passes(EVERY_MS);
    }
    assert!(fixture.asked.is_empty(), "the messages may still arrive");
    fixture.passes(HOLDBACK_MS + LOST_WAIT_MS + 100);
    let numbers = |n: usize, m: usize| {
        let range = |n: usize| numbered().range(&feed[n]).expect("a number");
        BackfillRange { channel: "s3@depth@100ms".into(), from: range(n).from, to: range(m).to }
    };
    let asked = |fixture: &mut Fixture| {
        fixture.passes(300);
        std::mem::take(&mut fixture.asked)
    };
    assert_eq!(asked(&mut fixture), [numbers(2, 3)], "one after the other");
    // A partial response that also has messages which were not requested.
    fixture.put(found(&[&feed[1], &feed[2], &feed[5], &Bytes::from_static(b"{}")], &fixture));
    assert_eq!(asked(&mut fixture), [numbers(3, 3)], "the rest");
    fixture.put(found(&[&feed[2], &feed[3]], &fixture));
    assert_eq!(asked(&mut fixture), [numbers(6, 6)]);
    fixture.put(found(&[], &fixture));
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
        let mut fixture = Fixture::with(|settings| StreamSettings { tells_gaps, ..settings });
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
    fixture.put(Input::Drain);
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
        let mut fixture = Fixture::with(|settings| StreamConfig { read_delay_ms, ..settings.into() });
        let feed = feed();
        for payload in &feed[..1_000] {
            fixture.deliver_own(payload);
            fixture.deliver_standby(payload);
            fixture.passes(EVERY_MS);
        }
        assert!(fixture.aligned);
        fixture.deliver_standby(&feed[1_000]);
        fixture.passes(ms);
        fixture.written.len()
    };
    assert_eq!([written_after(0, 150), written_after(150, 150), written_after(150, 300)], [1_001, 1_000, 1_001]);
}
