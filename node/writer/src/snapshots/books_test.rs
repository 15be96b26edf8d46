//! Tests of `books`, with a list of labels in place of the topic.

use twinfeed_dedup::Confirmation;

use super::*;
use crate::{frame::FrameKind, reader::Reader, snapshots::UpdateNumbers};

/// The topic so far. An update is written as `a2-3`: its symbol, and its first and last number.
#[derive(Default)]
struct Topic {
    records: Vec<String>,
    from_standby: Vec<String>,
}

impl BookSink for Topic {
    fn pass(&mut self, frames: Vec<Frame>) {
        self.records.extend(frames.iter().map(label));
    }

    fn has(&self, update: &Frame) -> bool {
        self.from_standby.contains(&label(update))
    }

    fn insert(&mut self, book: Frame) -> bool {
        self.records.push(label(&book));
        true
    }
}

fn frame(json: String) -> Frame {
    Frame { kind: FrameKind::Text, payload: json.into(), received_at_ns: 0 }
}

fn label(frame: &Frame) -> String {
    serde_json::from_slice::<serde_json::Value>(&frame.payload).unwrap()["label"].as_str().unwrap().to_owned()
}

struct Market {
    books: Books,
    topic: Topic,
    now_ms: u64,
}

impl Market {
    fn subscribed(symbols: &str) -> Self {
        Self::with_limits(symbols, 60, 0)
    }

    fn with_limits(symbols: &str, requests_per_minute: u64, interval_ms: u64) -> Self {
        let update = Reader::new(|message| {
            let update: serde_json::Value = serde_json::from_slice(message).ok()?;
            Some(UpdateNumbers {
                symbol: update["s"].as_str()?.to_owned(),
                first: update["U"].as_u64(),
                last: update["u"].as_u64()?,
            })
        });
        let rules = BookRules { update, requests_per_minute, interval_ms, digest: 0 };
        let mut books = Books::new(rules.clone());
        books.configure(rules, &symbols.split(',').map(Into::into).collect::<Vec<_>>());
        books.mark(Mark::Subscribed { at_ms: 0, confirmation: Confirmation::Acknowledged });
        books.mark(Mark::Alive { at_ms: 0 });
        Self { books, topic: Topic::default(), now_ms: 0 }
    }

    fn read(&mut self, labels: &str) {
        let message = |label: &str| match label[1..].split_once('-') {
            Some((first, last)) => format!(r#"{{"label":"{label}","s":"{}","U":{first},"u":{last}}}"#, &label[..1]),
            None => format!(r#"{{"label":"{label}"}}"#),
        };
        let passed = self.books.take(labels.split(' ').map(message).map(frame).collect(), self.now_ms);
        self.topic.pass(passed);
        self.wait(0);
    }

    fn request(&mut self) -> Option<(u64, String)> {
        self.books.next_request(self.now_ms)
    }

    fn answer(&mut self, hold: u64, number: u64) {
        self.books.answered(hold, Ok((number, frame(format!(r#"{{"label":"book{number}"}}"#)))), self.now_ms);
        self.wait(0);
    }

    fn wait(&mut self, ms: u64) {
        self.now_ms += ms;
        self.books.advance(&mut self.topic, self.now_ms);
    }

    fn written(&self) -> String {
        self.topic.records.join(" ")
    }
}

#[test]
fn a_book_goes_before_the_first_update_that_it_lacks_and_only_its_symbol_waits() {
    let mut market = Market::subscribed("A,B");
    market.read("a1-1");
    assert_eq!(market.request(), Some((0, "A".to_owned())));
    market.read("a2-3 b1-1 trade a4-6 a7-7");
    assert_eq!(market.written(), "a1-1 b1-1 trade");
    assert_eq!(market.books.oldest_hold(), 0);
    market.answer(0, 5);
    assert_eq!(market.written(), "a1-1 b1-1 trade a2-3 book5 a4-6 a7-7");
    assert_eq!(market.books.oldest_hold(), 1);
}

#[test]
fn the_book_of_a_quiet_symbol_waits_for_a_ping_that_was_sent_after_it_arrived() {
    let mut market = Market::subscribed("A");
    market.request();
    market.wait(100);
    market.answer(0, 5);
    market.books.mark(Mark::Alive { at_ms: 90 });
    market.read("a4-5");
    assert!(market.books.wants_ping());
    market.books.mark(Mark::Alive { at_ms: 110 });
    market.wait(0);
    assert_eq!(market.written(), "a4-5 book5");
}

#[test]
fn an_outdated_book_is_not_written_and_another_one_is_requested() {
    for (before, from_standby, case) in [
        ("a1-6", "", "own update"),
        ("a1-1", "", "updates between it and the next"),
        ("a1-5", "a6-7", "standby's update"),
    ] {
        let mut market = Market::subscribed("A");
        market.topic.from_standby.push(from_standby.to_owned());
        market.read(before);
        market.request();
        market.read(if from_standby.is_empty() { "a7-7" } else { from_standby });
        market.answer(0, 5);
        assert_eq!(market.written(), before, "{case}");
        market.wait(1_000);
        assert_eq!(market.request(), Some((0, "A".to_owned())), "{case}");
        market.answer(0, 7);
        market.read("a8-8");
        assert!(market.written().ends_with("-7 book7 a8-8"), "{case}: {}", market.written());
    }
}

#[test]
fn a_book_is_fetched_again_after_a_gap_a_break_or_its_interval_and_within_the_rate_limit() {
    let mut market = Market::with_limits("A", 60, 60_000);
    let mut next = 1;
    let mut fetch = |market: &mut Market| {
        let (hold, _) = market.request().expect("a book is due");
        next += 10;
        market.answer(hold, next);
        market.read(&format!("a{}-{}", next - 9, next + 1));
        market.wait(1_000);
        assert_eq!(market.request(), None);
    };
    fetch(&mut market);
    market.books.want_all();
    fetch(&mut market);
    market.read("a24-24");
    fetch(&mut market);
    market.wait(59_000);
    fetch(&mut market);

    let mut market = Market::with_limits("A,B,C", 120, 0);
    let times = (0..20).map(|tick| tick * 50).filter(|now_ms| market.books.next_request(*now_ms).is_some());
    assert_eq!(times.collect::<Vec<_>>(), [0, 500]);
}

#[test]
fn a_failure_releases_the_updates_and_honours_the_providers_pause() {
    let mut market = Market::subscribed("A");
    market.request();
    market.read("a1-1");
    market.books.answered(
        0,
        Err(FetchError { reason: "429".into(), concerns_all: true, retry_after_ms: Some(9_000) }),
        0,
    );
    market.wait(0);
    market.wait(8_000);
    assert_eq!((market.written(), market.books.take_failures()), ("a1-1".to_owned(), vec!["A: 429".to_owned()]));
    assert_eq!(market.request(), None);
    market.wait(1_000);
    assert!(market.request().is_some());
    market.read("a2-2");
    market.wait(HOLD_MS_MAX);
    assert_eq!(market.written(), "a1-1 a2-2", "the request has not been answered");
}

#[test]
fn no_book_is_requested_while_no_message_is_recognised_as_an_update() {
    let mut market = Market::subscribed("A");
    market.read(&["trade"; UNRECOGNISED_MAX as usize].join(" "));
    assert_eq!((market.request(), market.books.take_failures().len()), (None, 0));
    market.wait(UNRECOGNISED_REPORT_MS);
    assert_eq!(market.request(), None);
    assert!(market.books.take_failures()[0].contains("twinfeed.symbol.field"));
    market.read("a1-1");
    assert!(market.request().is_some());
}

#[test]
fn a_changed_list_fetches_only_the_new_symbols() {
    let mut market = Market::subscribed("A");
    market.request();
    market.read("a6-6");
    market.answer(0, 5);
    market.books.configure(market.books.rules.clone(), &["B".into(), "A".into()]);
    let requested: Vec<_> = (1..5).filter_map(|second| market.books.next_request(second * 1_000)).collect();
    assert_eq!(requested, [(1, "B".to_owned())]);
}
