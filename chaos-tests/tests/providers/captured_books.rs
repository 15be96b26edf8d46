//! Replays captures of real order books on two connections while the owner is killed. After every record, a book that is
//! rebuilt from the topic, or from its export, must equal the one that is rebuilt from the capture alone.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use serde_json::{Value, json};

use crate::{
    exports::readers::{export, rows},
    providers::{
        provider::{Provider, parameter},
        stream::Stream,
    },
};

/// The quantity by side and price.
type Levels = BTreeMap<(&'static str, String), String>;

/// Where a venue's messages have their parts, as JSON pointers.
struct Format {
    name: &'static str,
    /// In a response: the object with the levels, and the book's number.
    book: &'static str,
    number: &'static str,
    /// In an update.
    symbol: &'static str,
    last: &'static str,
    sides: [&'static str; 2],
    keys: &'static [(&'static str, &'static str)],
}

const BINANCE: Format = Format {
    name: "binance-futures",
    book: "",
    number: "/lastUpdateId",
    symbol: "/data/s",
    last: "/data/u",
    sides: ["/data/b", "/data/a"],
    keys: &[
        ("twinfeed.snapshot.update.match", "/data/e=depthUpdate"),
        ("twinfeed.snapshot.update.previous.field", "/data/pu"),
    ],
};

const KUCOIN: Format = Format {
    name: "kucoin",
    book: "/data",
    number: "/data/sequence",
    symbol: "/data/symbol",
    last: "/data/sequenceEnd",
    sides: ["/data/changes/bids", "/data/changes/asks"],
    keys: &[("twinfeed.snapshot.update.first.field", "/data/sequenceStart")],
};

#[derive(Debug, Clone, PartialEq)]
struct Book {
    number: u64,
    levels: Levels,
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_else(|| value.as_str().unwrap().parse().unwrap())
}

impl Book {
    fn set(&mut self, sides: [&Value; 2]) {
        for (side, levels) in ["bids", "asks"].into_iter().zip(sides) {
            for level in levels.as_array().unwrap() {
                let [price, quantity] = [0, 1].map(|index| level[index].as_str().unwrap().to_owned());
                if quantity.parse::<f64>().unwrap() == 0.0 {
                    self.levels.remove(&(side, price));
                } else {
                    self.levels.insert((side, price), quantity);
                }
            }
        }
    }
}

impl Format {
    fn book(&self, response: &Value) -> Book {
        let mut book = Book { number: number(response.pointer(self.number).unwrap()), levels: Levels::new() };
        let levels = response.pointer(self.book).unwrap();
        book.set([&levels["bids"], &levels["asks"]]);
        book
    }

    fn response(&self, book: &Book) -> Value {
        let side = |name: &str| {
            let levels = book.levels.iter().filter(|((side, _), _)| *side == name);
            Value::from_iter(levels.map(|((_, price), quantity)| json!([price, quantity])))
        };
        let mut levels = json!({"bids": side("bids"), "asks": side("asks")});
        if self.book.is_empty() {
            levels["lastUpdateId"] = book.number.into();
            return levels;
        }
        levels["sequence"] = book.number.to_string().into();
        json!({"data": levels})
    }

    /// Returns the symbol and the last number of a book update.
    fn update<'a>(&self, message: &'a Value) -> Option<(&'a str, u64)> {
        message.pointer(self.sides[0]).filter(|side| side.is_array())?;
        Some((message.pointer(self.symbol)?.as_str()?, number(message.pointer(self.last)?)))
    }

    /// Applies an update unless the book contains it.
    fn apply(&self, book: &mut Book, update: &Value, last: u64) {
        if last > book.number {
            book.number = last;
            book.set(self.sides.map(|side| update.pointer(side).unwrap()));
        }
    }
}

/// A capture, which is third-party data and so is in `../shared/feeds/books` beside the repository.
struct Capture {
    format: Format,
    /// Each message with its time in seconds.
    messages: Vec<(f64, String)>,
    snapshots: BTreeMap<String, Book>,
    /// By symbol, each update with its position among the messages and its last number.
    updates: BTreeMap<String, Vec<(usize, u64, Value)>>,
}

impl Capture {
    fn read(format: Format) -> Self {
        let read = |ending: &str| {
            let path = Path::new(env!("CARGO_MANIFEST_DIR"))
                .join(format!("../../shared/feeds/books/{}.{ending}", format.name));
            std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
        };
        let message = |line: &str| line.split_once('\t').map(|(time, text)| (time.parse().unwrap(), text.to_owned()));
        let messages: Vec<(f64, String)> = read("tsv").lines().filter_map(message).collect();
        let snapshot = |line: &str| {
            let columns: Vec<&str> = line.splitn(3, '\t').collect();
            (parameter(columns[1], "symbol").to_owned(), format.book(&serde_json::from_str(columns[2]).unwrap()))
        };
        let snapshots = read("snapshots.tsv").lines().map(snapshot).collect();
        let mut updates: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for (position, (_, text)) in messages.iter().enumerate() {
            let message: Value = serde_json::from_str(text).unwrap();
            if let Some((symbol, last)) = format.update(&message) {
                updates.entry(symbol.to_owned()).or_default().push((position, last, message.clone()));
            }
        }
        Self { format, messages, snapshots, updates }
    }

    /// Returns a symbol's book after its updates whose position and last number satisfy `is_applied`.
    fn book(&self, symbol: &str, is_applied: impl Fn(usize, u64) -> bool) -> Book {
        let mut book = self.snapshots[symbol].clone();
        for (_, last, update) in self.updates[symbol].iter().filter(|(position, last, _)| is_applied(*position, *last))
        {
            self.format.apply(&mut book, update, *last);
        }
        book
    }
}

fn replay_with_kills(format: Format) {
    let capture = Arc::new(Capture::read(format));
    let served = Arc::clone(&capture);
    let provider = Arc::new(Provider::start(move |target, published| {
        let count = published().len();
        // The venue answers with the present book, and the answer takes long enough for updates to overtake it.
        let book = served.book(parameter(target, "symbol"), |position, _| position < count);
        thread::sleep(Duration::from_millis(150));
        ("200 OK", served.format.response(&book).to_string())
    }));
    let format = &capture.format;
    let keys = [
        ("twinfeed.symbol.field", format.symbol),
        ("twinfeed.snapshot.url", "HTTP/depth?symbol={symbol}"),
        ("twinfeed.snapshot.sequence.field", format.number),
        ("twinfeed.snapshot.update.sequence.field", format.last),
        ("twinfeed.snapshot.requests.per.minute", "600"),
        ("twinfeed.snapshot.interval.ms", "3000"),
    ];
    let mut stream = Stream::start(format.name, &provider, &[&keys, format.keys].concat());
    let replay = thread::scope(|scope| {
        let replay = scope.spawn(|| {
            let start = Instant::now();
            for (time, text) in &capture.messages {
                thread::sleep(
                    Duration::from_secs_f64((time - capture.messages[0].0).max(0.0)).saturating_sub(start.elapsed()),
                );
                provider.publish(text.clone(), false);
            }
        });
        for share in [4, 2] {
            stream.cluster.wait_until("more messages", || provider.published().len() > capture.messages.len() / share);
            let (killed, _) = stream.kill_owner();
            stream.cluster.start_node(&killed).unwrap();
        }
        replay.join()
    });
    replay.unwrap();
    let last = capture.messages.last().unwrap().1.clone();
    stream.cluster.wait_until("the last message", || stream.values().contains(&last));
    let sent = capture.messages.len();
    stream.cluster.wait_until("the held messages", || {
        stream.values().iter().filter(|it| !it.contains(r#""snapshot":"#)).count() >= sent
    });
    assert_eq!(stream.events("gap"), [""; 0]);
    println!("failures: {:?}", stream.events("snapshot.failed"));
    let records = stream.records().into_iter();
    check(&capture, records.map(|it| (it.headers.iter().any(|(key, _)| key == "tf.snapshot"), it.value)).collect());
    export(&stream.cluster, &format!("{} -o books.parquet", stream.name), 0);
    let rows = rows(&stream.cluster, "books.parquet");
    check(&capture, rows.iter().map(|it| (it["kind"] == "snapshot", it["payload"].as_str().unwrap().into())).collect());
}

/// Takes each value with whether it is a snapshot.
fn check(capture: &Capture, values: Vec<(bool, Vec<u8>)>) {
    let format = &capture.format;
    let mut books: BTreeMap<String, Book> = BTreeMap::new();
    let mut last_updates: BTreeMap<String, u64> = BTreeMap::new();
    let mut messages = Vec::new();
    let mut snapshots = 0;
    for (is_snapshot, value) in values {
        let message: Value = serde_json::from_slice(&value).unwrap();
        if is_snapshot {
            let symbol = message["symbol"].as_str().unwrap();
            let book = format.book(&message["snapshot"]);
            assert!(last_updates.get(symbol) <= Some(&book.number), "{symbol}: the book {} is too late", book.number);
            assert!(
                books.get(symbol).is_none_or(|known| *known == book),
                "{symbol}: the book {} is too early",
                book.number
            );
            books.insert(symbol.to_owned(), book);
            snapshots += 1;
            continue;
        }
        if let Some((symbol, last)) = format.update(&message) {
            assert!(last_updates.insert(symbol.to_owned(), last) < Some(last), "{symbol}: {last} is out of order");
            if let Some(book) = books.get_mut(symbol) {
                format.apply(book, &message, last);
                assert!(
                    *book == capture.book(symbol, |_, number| number <= last),
                    "{symbol}: the book differs at {last}"
                );
            }
        }
        messages.push(String::from_utf8(value).unwrap());
    }
    let mut sent: Vec<String> = capture.messages.iter().map(|(_, text)| text.clone()).collect();
    sent.sort();
    messages.sort();
    assert!(sent == messages, "{} messages were sent, and {} written", sent.len(), messages.len());
    assert_eq!(books.keys().collect::<BTreeSet<_>>(), capture.snapshots.keys().collect());
    assert!(snapshots > 2 * books.len(), "only {snapshots} books");
    println!("{}: {} messages, {snapshots} books", format.name, sent.len());
}

#[test]
#[ignore = "needs the captures in ../shared/feeds/books"]
fn the_books_of_binance_futures_equal_those_of_the_capture() {
    replay_with_kills(BINANCE);
}

#[test]
#[ignore = "needs the captures in ../shared/feeds/books"]
fn the_books_of_kucoin_equal_those_of_the_capture() {
    replay_with_kills(KUCOIN);
}
