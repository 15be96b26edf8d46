//! The test venue behaves as its help says. Otherwise a recording of it would prove nothing.

use std::{net::TcpStream, time::Duration};

use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::{Message, WebSocket, client};
use twinfeed_chaos::harness::wait_for;

use crate::market::{audit::Book, venue::Venue};

const PATIENCE: Duration = Duration::from_secs(60);

struct Client(WebSocket<TcpStream>);

impl Client {
    fn connect(venue: &Venue) -> Option<Self> {
        let stream = TcpStream::connect(&venue.address).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        client(format!("ws://{}/ws", venue.address), stream).ok().map(|(socket, _)| Self(socket))
    }

    /// Returns None once the connection has ended.
    fn read(&mut self) -> Option<Value> {
        match self.0.read().ok()? {
            Message::Text(text) => Some(text.parse().unwrap()),
            _ => None,
        }
    }

    /// Returns the error in the answer, which is null for an acknowledgement, or None if the connection ends.
    fn ask(&mut self, method: &str, streams: &[&str]) -> Option<Value> {
        self.0.send(Message::text(json!({ "method": method, "params": streams, "id": 7 }).to_string())).ok()?;
        std::iter::from_fn(|| self.read()).find(|message| message["id"] == 7).map(|answer| answer["error"].clone())
    }
}

#[test]
fn the_stream_the_archive_and_the_snapshot_agree_across_an_outage() {
    let venue = Venue::start(&[("interval-ms", 2), ("page-size", 7), ("requests-per-second", 100_000)]);
    let mut client = Client::connect(&venue).unwrap();
    assert_eq!(client.ask("SUBSCRIBE", &["s0002@trade", "s0002@depth"]), Some(Value::Null));
    let mut streamed: Vec<Value> = (0..60).map(|_| client.read().unwrap()).collect();

    venue.control("/down");
    streamed.extend(std::iter::from_fn(|| client.read()));
    assert!(Client::connect(&venue).is_none() && venue.get("/depth?symbol=S0002").status == 503);
    let before = venue.history("S0002").len();
    wait_for("trading in the outage", PATIENCE, || (venue.history("S0002").len() > before).then_some(())).unwrap();
    venue.control("/up");
    venue.control("/finish");

    let history = venue.history("S0002");
    assert!(history.windows(streamed.len()).any(|part| part == streamed));
    let (trades, updates): (Vec<Value>, Vec<Value>) = history.into_iter().partition(|it| it["e"] == "trade");
    let period = format!("/trades?symbol=S0002&from={}&to={}", trades[3]["T"], trades[24]["T"]);
    assert_eq!(venue.all_pages(&period, "trades"), trades[3..=24]);
    assert!(updates.windows(2).all(|pair| pair[1]["U"] == pair[0]["u"].as_u64().unwrap() + 1));
    let mut book = Book::default();
    updates.iter().for_each(|update| book.apply(update));
    assert_eq!(Book::of_snapshot(&venue.get("/depth?symbol=S0002").body), book);
}

#[test]
fn the_seed_decides_everything_but_the_time() {
    let first_messages = |seed| {
        let venue = Venue::start(&[("interval-ms", 1), ("seed", seed)]);
        let history = wait_for("messages", PATIENCE, || Some(venue.history("S0001")).filter(|all| all.len() >= 10));
        let mut messages = history.unwrap()[..10].to_vec();
        messages.iter_mut().for_each(|message| message["T"] = Value::Null);
        messages
    };
    let messages = first_messages(5);
    assert_eq!(first_messages(5), messages);
    assert_ne!(first_messages(6), messages);
}

#[test]
fn subscriptions_must_name_listed_symbols_within_the_limits() {
    let venue = Venue::start(&[("symbols", 4), ("symbols-per-message", 2), ("symbols-per-connection", 3)]);
    venue.control("/delist/S0004");
    venue.control("/list/NEW");
    let symbols = venue.get("/symbols").body;
    assert_eq!([&symbols["symbols"][3]["status"], &symbols["symbols"][4]["status"]], ["DELISTED", "TRADING"]);
    let mut client = Client::connect(&venue).unwrap();
    for (method, streams, error) in [
        ("SUBSCRIBE", &["s0003@trade", "s0004@trade"][..], json!("unknown symbol s0004")),
        ("SUBSCRIBE", &["s0001@trade", "s0002@trade", "s0003@trade"], json!("the limit is 2 symbols per message")),
        ("SUBSCRIBE", &["s0001@trade", "s0001@depth", "s0002@trade"], Value::Null),
        ("SUBSCRIBE", &["s0003@trade", "new@trade"], json!("the limit is 3 symbols per connection")),
        ("UNSUBSCRIBE", &["s0002@trade"], Value::Null),
        ("SUBSCRIBE", &["s0003@trade", "new@trade"], Value::Null),
    ] {
        assert_eq!(client.ask(method, streams), Some(error), "{streams:?}");
    }
}

#[test]
fn a_client_that_is_too_fast_is_refused() {
    let venue = Venue::start(&[("messages-per-second", 1), ("requests-per-second", 1)]);
    let mut client = Client::connect(&venue).unwrap();
    assert!((0..100).any(|_| client.ask("SUBSCRIBE", &["s0001@trade"]).is_none()));
    for path in ["/depth?symbol=S0001", "/trades?symbol=S0001"] {
        assert_eq!(venue.get(path).status, 200);
        assert!((0..100).any(|_| venue.get(path).status == 429), "{path}");
    }
}
