//! Tests of `books`, with a list of labels in place of the topic.

use twinfeed_dedup::Confirmation;

use super::{placing::HOLD_MS_MAX, *};
use crate::{frame::FrameKind, reader::Reader};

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

    fn complete_through_ms(&self) -> Option<u64> {
        None
    }

    fn insert(&mut self, _: Side, book: Frame) -> bool {
        self.records.push(label(&book));
        true
    }
}

fn frame(json: String) -> Frame {
    Frame { kind: FrameKind::Text, payload: json.into(), received_at_ns: 0 }
}

fn frames(labels: &str) -> Vec<Frame> {
    let message = |label: &str| match label[1..].split_once('-') {
        Some((first, last)) => format!(r#"{{"label":"{label}","s":"{}","U":{first},"u":{last}}}"#, &label[..1]),
        None => format!(r#"{{"label":"{label}"}}"#),
    };
    labels.split(' ').map(message).map(frame).collect()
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

    fn now(&self) -> Now {
        Now { us: self.now_ms * 1_000, wall_ns: self.now_ms * 1_000_000 }
    }

    fn read(&mut self, labels: &str) {
        let passed = self.books.take(frames(labels), self.now_ms);
        self.topic.pass(passed);
        self.wait(0);
    }

    fn request(&mut self) -> Option<(u64, String)> {
        if self.books.wanted_turn(self.now_ms).is_some() {
            self.books.turn_given(Ok(()), true, self.now_ms);
        }
        self.books.next_request(self.now_ms)
    }

    fn request_at(&mut self, now_ms: u64) -> Option<(u64, String)> {
        self.now_ms = now_ms;
        self.request()
    }

    /// Answers each request of the next minute with a book of this number, and returns the symbols.
    fn serve(&mut self, number: u64) -> String {
        let mut symbols = String::new();
        for _ in 0..60 {
            if let Some((hold, symbol)) = self.request() {
                self.answer(hold, number);
                symbols += &symbol;
            }
            self.books.mark(Mark::Alive { at_ms: self.now_ms + 1 });
            self.wait(1_000);
        }
        symbols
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
        assert!(!market.written().contains("book"), "{case}");
        market.wait(1_000);
        assert_eq!(market.request(), Some((1, "A".to_owned())), "{case}");
        market.answer(1, 7);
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
    let times = (0..20).map(|tick| tick * 50).filter(|now_ms| market.request_at(*now_ms).is_some());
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
    let requested: Vec<_> = (1..5).filter_map(|second| market.request_at(second * 1_000)).collect();
    assert_eq!(requested, [(1, "B".to_owned())]);
}

#[test]
fn a_book_from_a_cache_is_requested_only_after_its_symbol_has_been_held_for_as_long() {
    for age in [5, 30] {
        let mut market = Market::with_limits("A", 10, 0);
        for number in 100..400 {
            market.read(&format!("a{number}-{number}"));
            if let Some((hold, _)) = market.request() {
                market.answer(hold, number - age);
            }
            market.wait(100);
        }
        let records = &market.topic.records;
        let at = records.iter().position(|it| it.starts_with("book")).expect("a book");
        assert!(records[at - 1].ends_with(&records[at].replace("book", "-")), "{:?}", &records[at - 1..=at]);
        assert_eq!(market.books.status(), BookStatus { symbols: 1, ..BookStatus::default() });
    }
}

#[test]
fn a_quiet_symbol_gets_a_book_with_a_lower_number_only_if_the_numbers_may_have_restarted() {
    let after = |event: fn(&mut Market)| {
        let mut market = Market::subscribed("A,B");
        market.read("a900-900 b900-900");
        assert_eq!(market.serve(900), "AB");
        event(&mut market);
        market.serve(3);
        (market.written().matches("book3").count(), market.books.status())
    };
    assert_eq!(after(|market| market.read("a1-3")).0, 2);
    assert_eq!(after(|market| market.books.gap_found(&GapRecord::new(1, 2, GapCause::NotSubscribed))).0, 2);
    let (books, status) = after(|market| market.books.want_all());
    assert_eq!((books, status.missing), (0, 2));
    assert_eq!(status.problem.unwrap(), "A: the provider's book is older than the updates that are written");
}

#[test]
fn a_successor_fetches_only_the_books_that_are_not_known_to_be_valid() {
    let mut owner = Market::subscribed("A,B,C");
    owner.serve(5);
    let none = ValidBooks::default();
    assert_eq!(owner.books.next_handover(&none, false, owner.now()), None, "the books are not committed yet");
    let all = owner.books.next_handover(&none, true, owner.now()).unwrap();
    owner.read("c9-9");
    let listed = owner.books.next_handover(&all, false, owner.now()).unwrap();
    let mut successor = Market::subscribed("A,B,C");
    successor.books.observe(&frames("a1-1 a4-5 a6-6 b6-6 b8-8"), 0);
    successor.books.begin_epoch(true, &listed, successor.now());
    assert_eq!(successor.serve(9), "BC");
}

#[test]
fn a_refresh_of_all_books_leaves_them_valid_and_follows_the_missing_ones() {
    let mut market = Market::subscribed("A,B,C");
    market.serve(5);
    market.read("c9-9");
    market.books.refresh_all();
    assert_eq!(market.books.status().missing, 1);
    assert_eq!(market.serve(9), "CAB");
}

#[test]
fn a_missing_book_is_urgent_and_a_refresh_is_not() {
    let mut market = Market::with_limits("A", 60, 60_000);
    market.serve(5);
    let turns = [(); 2].map(|()| market.books.wanted_turn(market.now_ms));
    assert_eq!(turns, [Some(false), None]);
    market.read("a9-9");
    assert_eq!(market.books.wanted_turn(market.now_ms), Some(true));
}

#[test]
fn the_other_subscription_stops_at_the_first_update_that_a_book_lacks() {
    let mut market = Market::subscribed("A,B");
    market.books.follow(Side::Standby);
    market.request();
    let admitted =
        |market: &mut Market, labels| frames(labels).iter().take_while(|it| market.books.admits(it, 0)).count();
    assert_eq!(admitted(&mut market, "b1-1 a4-5 a6-6"), 1);
    market.answer(0, 5);
    assert_eq!((admitted(&mut market, "a4-5 a6-6"), market.written()), (1, String::new()));
    market.wait(0);
    assert_eq!((market.written(), admitted(&mut market, "a6-6")), ("book5".to_owned(), 1));
}
