//! Compares the records of one symbol with the messages that the venue had for it.

use std::{
    collections::{BTreeMap, HashMap},
    ops::{AddAssign, RangeInclusive},
};

use serde_json::Value;

/// An order book as a consumer keeps it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Book {
    /// The number of the last update that it includes.
    number: u64,
    /// The quantities by price. The venue's bids and asks have no price in common.
    levels: BTreeMap<u64, u64>,
}

impl Book {
    pub(crate) fn of_snapshot(snapshot: &Value) -> Self {
        let mut book = Self { number: number(&snapshot["lastUpdateId"]), ..Self::default() };
        book.set([&snapshot["bids"], &snapshot["asks"]]);
        book
    }

    pub(crate) fn apply(&mut self, update: &Value) {
        self.number = number(&update["u"]);
        self.set([&update["b"], &update["a"]]);
    }

    fn set(&mut self, sides: [&Value; 2]) {
        for level in sides.into_iter().flat_map(|side| side.as_array().unwrap()) {
            match [0, 1].map(|at| level[at].as_str().unwrap().parse().unwrap()) {
                [price, 0] => self.levels.remove(&price),
                [price, quantity] => self.levels.insert(price, quantity),
            };
        }
    }
}

/// A record of one symbol, or a gap that its stream has reported at this place.
#[derive(Debug, Clone)]
pub(crate) enum Entry {
    Message(String),
    Snapshot(String),
    Gap,
}

/// What the topic must contain of one symbol.
pub(crate) struct Expected<'a> {
    pub(crate) history: &'a [Value],
    /// The time since which the symbol has been subscribed.
    pub(crate) from_ms: u64,
    /// The gaps of its connector, in which book updates may be missing.
    pub(crate) gaps: &'a [RangeInclusive<u64>],
    /// Whether it is still listed, so that its book must be known at the end.
    pub(crate) is_listed: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Audit {
    pub(crate) faults: Vec<String>,
    pub(crate) trades: u64,
    pub(crate) snapshots: u64,
    /// The updates after which the rebuilt book was compared with the venue's.
    pub(crate) updates_compared: u64,
    /// The updates between the start or a gap and the next snapshot.
    pub(crate) updates_without_book: u64,
}

impl AddAssign for Audit {
    fn add_assign(&mut self, other: Self) {
        self.faults.extend(other.faults);
        self.trades += other.trades;
        self.snapshots += other.snapshots;
        self.updates_compared += other.updates_compared;
        self.updates_without_book += other.updates_without_book;
    }
}

impl Audit {
    pub(crate) fn of(entries: &[Entry], expected: &Expected<'_>) -> Self {
        let mut audit = Self::default();
        audit.count_messages(entries, expected);
        audit.rebuild_book(entries, expected);
        audit
    }

    /// Every record is one of the venue's messages and occurs once. Only a book update in a gap may be missing.
    fn count_messages(&mut self, entries: &[Entry], expected: &Expected<'_>) {
        let mut counts: HashMap<Value, u64> = HashMap::new();
        for entry in entries {
            if let Entry::Message(text) = entry {
                *counts.entry(text.parse().unwrap()).or_default() += 1;
            }
        }
        for message in expected.history {
            let at_ms = number(&message["T"]);
            let is_trade = message["e"] == "trade";
            let is_excused = !is_trade && expected.gaps.iter().any(|gap| gap.contains(&at_ms));
            match counts.remove(message).unwrap_or(0) {
                0 if at_ms < expected.from_ms || is_excused => {}
                0 => self.faults.push(format!("{message} is missing")),
                1 => self.trades += u64::from(is_trade),
                count => self.faults.push(format!("{message} is written {count} times")),
            }
        }
        self.faults.extend(counts.keys().map(|message| format!("{message} is not a message of the venue")));
    }

    /// Follows the records as a consumer does: it drops its book at a gap, and starts again at the next snapshot.
    fn rebuild_book(&mut self, entries: &[Entry], expected: &Expected<'_>) {
        let truth = true_books(expected.history);
        let mut book: Option<Book> = None;
        let mut newest = 0;
        for entry in entries {
            let (text, number_now) = match entry {
                Entry::Gap => {
                    book = None;
                    continue;
                }
                Entry::Snapshot(text) => {
                    self.snapshots += 1;
                    (text, book.insert(Book::of_snapshot(&text.parse::<Value>().unwrap()["snapshot"])).number)
                }
                Entry::Message(text) => {
                    let update: Value = text.parse().unwrap();
                    if update["e"] != "depth" {
                        continue;
                    }
                    if number(&update["U"]) <= newest {
                        self.faults.push(format!("{text} follows a record that includes number {newest}"));
                    }
                    book.iter_mut().for_each(|book| book.apply(&update));
                    self.updates_compared += u64::from(book.is_some());
                    self.updates_without_book += u64::from(book.is_none());
                    (text, number(&update["u"]))
                }
            };
            if number_now < newest {
                self.faults.push(format!("{text} is older than number {newest}, which precedes it"));
            }
            newest = newest.max(number_now);
            if book.take_if(|book| truth.get(&book.number) != Some(book)).is_some() {
                self.faults.push(format!("the book is wrong after {text}"));
            }
        }
        let last = truth.values().next_back();
        if expected.is_listed && book.as_ref() != last {
            self.faults.push(format!("the last book is {book:?} instead of {last:?}"));
        }
    }
}

/// Returns the venue's book before its first update and after each one, by update number.
fn true_books(history: &[Value]) -> BTreeMap<u64, Book> {
    let mut updates = history.iter().filter(|message| message["e"] == "depth").peekable();
    let mut book = Book { number: updates.peek().map_or(0, |first| number(&first["U"]) - 1), ..Book::default() };
    let mut books = BTreeMap::from([(book.number, book.clone())]);
    for update in updates {
        book.apply(update);
        books.insert(book.number, book.clone());
    }
    books
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap()
}

#[test]
fn the_audit_finds_each_kind_of_fault() {
    use serde_json::json;
    let update = |n: u64| json!({ "e": "depth", "U": n, "u": n, "b": [[n.to_string(), "5"]], "a": [], "T": n });
    let history = [update(1), update(2), json!({ "e": "trade", "T": 2 }), update(3)];
    let message = |at: usize| Entry::Message(history[at].to_string());
    let snapshot = |n: u64| {
        let bids: Vec<Value> = (1..=n).map(|price| json!([price.to_string(), "5"])).collect();
        Entry::Snapshot(json!({ "snapshot": { "lastUpdateId": n, "bids": bids, "asks": [] } }).to_string())
    };
    let faults = |entries: &[Entry], gaps: &[RangeInclusive<u64>]| {
        Audit::of(entries, &Expected { history: &history, from_ms: 0, gaps, is_listed: true }).faults.join("\n")
    };
    let gap = [2..=2];
    assert_eq!(faults(&[message(0), snapshot(1), message(1), message(2), message(3)], &[]), "");
    assert_eq!(faults(&[snapshot(0), message(0), Entry::Gap, message(3), snapshot(3), message(2)], &gap), "");
    for (entries, gaps, fault) in [
        (vec![snapshot(0), message(0), Entry::Gap, message(3), snapshot(3)], &gap[..], "\"trade\"} is missing"),
        (vec![message(0), message(2), message(3), snapshot(3)], &[], "\"u\":2} is missing"),
        (vec![snapshot(0), message(0), message(1), message(2), message(2), message(3)], &[], "written 2 times"),
        (vec![snapshot(0), message(0), message(2), message(3)], &gap, "the book is wrong"),
        (vec![snapshot(1), message(0), message(1), message(2), message(3)], &[], "follows a record"),
        (vec![message(0), message(1), snapshot(1), message(2), message(3)], &[], "is older than"),
        (vec![snapshot(0), message(0), Entry::Gap, message(2), message(3)], &gap, "the last book is None"),
    ] {
        let found = faults(&entries, gaps);
        assert!(found.contains(fault), "{fault}: {found}");
    }
}
