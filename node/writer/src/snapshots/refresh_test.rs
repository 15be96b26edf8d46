//! A refresh against a venue that answers late. A message is `book N@SYMBOL` or `up N@SYMBOL`, where N counts the symbol's updates.

use twinfeed_dedup::Side;

use super::*;
use crate::{frame::FrameKind, reader::Reader};

const STEP_MS: u64 = 10;
const INTERVAL_MS: u64 = 600_000;

/// The written messages, each with its time.
#[derive(Default)]
struct Topic(Vec<(u64, Frame)>, u64);

impl BookSink for Topic {
    fn pass(&mut self, frames: Vec<Frame>) {
        self.0.extend(frames.into_iter().map(|frame| (self.1, frame)));
    }

    fn has(&self, update: &Frame) -> bool {
        self.0.iter().any(|(_, frame)| frame.payload == update.payload)
    }

    fn complete_through_ms(&self) -> Option<u64> {
        None
    }

    fn insert(&mut self, _: Side, book: Frame) -> bool {
        self.pass(vec![book]);
        true
    }
}

enum Step {
    Own(SubscriptionEvent),
    Further(SubscriptionEvent),
    Subscribe(usize),
}

/// Every fourth symbol has an update every 100 ms, and the others have none.
struct Venue {
    refresher: Refresher,
    topic: Topic,
    /// The delays in each direction of the own and of the further connection.
    delays_ms: [u64; 2],
    agenda: BTreeMap<u64, Vec<Step>>,
    numbers: Vec<u64>,
    subscribed: BTreeSet<usize>,
    /// These symbols get no snapshot.
    mute: BTreeSet<usize>,
    now_ms: u64,
}

fn name(symbol: usize) -> Symbol {
    format!("S{symbol:03}").into()
}

fn parse(frame: &Frame) -> (&str, u64, &str) {
    let (kind, rest) = str::from_utf8(&frame.payload).unwrap().split_once(' ').unwrap();
    let (number, symbol) = rest.split_once('@').unwrap();
    (kind, number.parse().unwrap(), symbol)
}

impl Venue {
    fn new(symbols: usize, symbols_per_message: usize, delays_ms: [u64; 2]) -> Self {
        let is_snapshot = Reader::new(|message| message.starts_with(b"book"));
        let rules = RefreshRules { is_snapshot, interval_ms: INTERVAL_MS, symbols_per_message };
        let mut refresher = Refresher::new(rules.clone(), MessageIdentity::Content);
        let reader = TextReader::new(|message| Some(str::from_utf8(message).ok()?.split_once('@')?.1.into()));
        refresher.configure(rules, Some(reader), &Vec::from_iter((0..symbols).map(name)));
        refresher.gap_found(0);
        let (topic, agenda, subscribed, mute) = Default::default();
        Self { refresher, topic, delays_ms, agenda, numbers: vec![0; symbols], subscribed, mute, now_ms: AFTER_GAP_MS }
    }

    fn after(&mut self, ms: u64, step: Step) {
        self.agenda.entry(self.now_ms + ms).or_default().push(step);
    }

    fn message(&self, kind: &str, symbol: usize) -> SubscriptionEvent {
        let payload = format!("{kind} {}@{}", self.numbers[symbol], name(symbol)).into();
        let frame = Frame { kind: FrameKind::Text, payload, received_at_ns: self.now_ms + self.delays_ms[0] };
        SubscriptionEvent::Frames { subscription: 1, frames: vec![frame] }
    }

    fn run(&mut self, seconds: u64) {
        let [own_ms, further_ms] = self.delays_ms;
        for _ in 0..seconds * 1_000 / STEP_MS {
            self.now_ms += STEP_MS;
            let now_ms = self.now_ms;
            self.topic.1 = now_ms;
            for step in self.agenda.remove(&now_ms).unwrap_or_default() {
                self.take(step);
            }
            for symbol in (0..self.numbers.len()).step_by(4).filter(|it| now_ms % 100 == *it as u64 / 4 % 10 * 10) {
                self.numbers[symbol] += 1;
                self.after(own_ms, Step::Own(self.message("up", symbol)));
                if self.subscribed.contains(&symbol) {
                    self.after(further_ms, Step::Further(self.message("up", symbol)));
                }
            }
            if self.refresher.review(true, Now { us: now_ms * 1_000, wall_ns: now_ms * 1_000_000 }) {
                self.connect();
            }
            for symbol in self.refresher.next_request(now_ms).unwrap_or_default() {
                self.after(further_ms, Step::Subscribe(symbol[1..].parse().unwrap()));
            }
            let alive = || SubscriptionEvent::Marked { subscription: 1, mark: Mark::Alive { at_ms: now_ms } };
            let (own, further) = self.refresher.wanted_pings(now_ms);
            if own {
                self.after(2 * own_ms, Step::Own(alive()));
            }
            if further.is_some() {
                self.after(2 * further_ms, Step::Further(alive()));
            }
            if self.refresher.advance(&mut self.topic, now_ms) {
                self.subscribed.clear();
            }
        }
    }

    /// Without a template, the connection subscribes to one symbol after the other by itself.
    fn connect(&mut self) {
        let round_trip_ms = 2 * self.delays_ms[1];
        self.refresher.begin(self.now_ms);
        self.after(3 * round_trip_ms, Step::Further(SubscriptionEvent::Opened { subscription: 2, connect_ms: 0 }));
        let unasked = if self.refresher.rules.symbols_per_message == 0 { self.numbers.len() } else { 0 };
        (0..unasked).for_each(|symbol| self.after((3 + symbol as u64) * round_trip_ms, Step::Subscribe(symbol)));
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Own(mut event) => {
                self.refresher.own_event(&mut event, self.now_ms);
                if let SubscriptionEvent::Frames { frames, .. } = event {
                    self.topic.pass(frames);
                }
            }
            Step::Further(event) => self.refresher.further_event(event, self.now_ms),
            Step::Subscribe(symbol) if self.mute.contains(&symbol) => {}
            Step::Subscribe(symbol) => {
                self.subscribed.insert(symbol);
                self.after(self.delays_ms[1], Step::Further(self.message("book", symbol)));
            }
        }
    }

    /// Checks that every snapshot follows its last update and that no update is missing, and counts the snapshots.
    fn books(&self) -> usize {
        let mut last: BTreeMap<&str, u64> = BTreeMap::new();
        for (kind, number, symbol) in self.topic.0.iter().map(|(_, frame)| parse(frame)) {
            let last = last.entry(symbol).or_default();
            *last += u64::from(kind == "up");
            assert_eq!(number, *last, "{kind} of {symbol}");
        }
        self.topic.0.iter().filter(|(_, frame)| parse(frame).0 == "book").count()
    }

    fn overdue(&self) -> u64 {
        self.refresher.status(self.now_ms).overdue
    }
}

#[test]
fn every_book_is_renewed_at_any_distance_and_only_its_own_updates_wait() {
    for (per_message, delays_ms) in [(1, [50, 50]), (50, [120, 120]), (10, [170, 20]), (25, [10, 170])] {
        let mut venue = Venue::new(200, per_message, delays_ms);
        venue.run(25);
        assert_eq!((venue.books(), venue.overdue(), venue.refresher.is_running()), (200, 0, false), "{delays_ms:?}");
        let updates = venue.topic.0.iter().filter(|(_, frame)| parse(frame).0 == "up");
        let waits: Vec<u64> = updates.map(|(at_ms, frame)| at_ms - frame.received_at_ns).collect();
        assert!(waits.iter().all(|wait_ms| *wait_ms < 500), "{:?} ms with {delays_ms:?}", waits.iter().max());
        assert!(waits.iter().filter(|wait_ms| **wait_ms > 0).count() <= 50 * 5);
    }
}

#[test]
fn a_book_without_a_snapshot_is_overdue_and_is_asked_for_again_alone() {
    let mut venue = Venue::new(40, 10, [50, 50]);
    venue.mute = [4, 27].into();
    venue.run(30);
    assert_eq!((venue.books(), venue.overdue()), (38, 2));
    assert!(venue.refresher.take_failure().unwrap().starts_with("S004: the connection delivered no message"));
    venue.mute.clear();
    venue.run(30);
    assert_eq!((venue.books(), venue.overdue(), venue.refresher.take_failure()), (40, 0, None));
}

#[test]
fn hand_written_messages_may_take_longer_than_a_hold_and_a_snapshot_that_is_too_late_is_not_written() {
    let mut venue = Venue::new(100, 0, [100, 50]);
    venue.run(15);
    assert_eq!((venue.books(), venue.overdue()), (100, 0));

    let mut venue = Venue::new(40, 0, [10, 170]);
    venue.run(20);
    assert!(venue.overdue() > 0 && venue.books() as u64 + venue.overdue() == 40, "{}", venue.books());
}
