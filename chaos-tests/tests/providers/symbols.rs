//! A fill asks for every symbol that may have lost messages, and a loss that concerns one symbol is a gap for that symbol.

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use serde_json::{Value, json};
use twinfeed_chaos::testing::{Connection, Link, Script, ScriptedServer, TestCluster};

use crate::providers::{
    cases::{Cases, sized},
    coverage::{FILLED, GAP},
    history::write_as_neighbour,
    provider::{Published, Response, Ticker, list, now_ms, parameter},
    recorded::{Recorded, TRADE_INTERVAL, in_period, let_messages_pass, outage, recipe_keys, trade, wait_all_complete},
};

const BINANCE: &str = include_str!("../../../deploy/examples/feeds/binance-trades.json");
const BINANCE_ARCHIVE: &str = "https://api.binance.com";
const BUSY_SYMBOLS: usize = 12;

/// Binance's archive, which has no upper bound but the number of trades.
fn historical_trades(target: &str, published: Vec<Published>) -> Response {
    let from: Option<u64> = target.contains("fromId").then(|| parameter(target, "fromId").parse().unwrap());
    let trades = published.iter().map(Published::json);
    let trades = trades.filter(|it| it["s"] == parameter(target, "symbol") && it["t"].as_u64() >= from);
    let older = if from.is_some() { 0 } else { trades.clone().count().saturating_sub(1_000) };
    let item =
        |it: Value| json!({"id": it["t"], "price": it["p"], "qty": it["q"], "time": it["T"], "isBuyerMaker": it["m"]});
    ("200 OK", Value::from_iter(trades.skip(older).take(1_000).map(item)).to_string())
}

fn binance(cluster: &TestCluster, name: &str) -> Recorded {
    Recorded::create(cluster, name, &recipe_keys(BINANCE, BINANCE_ARCHIVE), historical_trades).trading(cluster, 1)
}

/// Each symbol trades at least twice between two requests. Setting the flag halts S0 until the archive is asked for it, so that
/// its fill begins without a record after the gap.
fn busy_symbols(cluster: &TestCluster, is_halted: Arc<AtomicBool>) -> Recorded {
    let mut keys = recipe_keys(BINANCE, BINANCE_ARCHIVE);
    keys.push(("twinfeed.backfill.requests.per.minute".to_owned(), sized("120", "40").to_owned()));
    let halt = Arc::clone(&is_halted);
    let recorded = Recorded::create(cluster, "busy-symbols", &keys, move |target, published| {
        halt.fetch_and(parameter(target, "symbol") != "S0", Ordering::SeqCst);
        historical_trades(target, published)
    });
    let mut numbers = [0; BUSY_SYMBOLS];
    recorded.publishing(cluster, move |provider, count| {
        let symbol = count % BUSY_SYMBOLS;
        if symbol > 0 || !is_halted.load(Ordering::SeqCst) || provider.feed.script().is_refusing {
            numbers[symbol] += 1;
            provider.publish(trade(&format!("S{symbol}"), numbers[symbol]), false);
        }
    })
}

/// The trades from before a symbol was subscribed are in no gap, so only an operator can ask for them.
fn fill_a_new_symbol_on_request(cluster: &TestCluster, recorded: &Recorded, period: &Range<u64>) {
    let time = |at_ms| humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(at_ms));
    let bounds = format!("--from {} --to {}", time(period.start), time(period.end));
    let command = format!("-q --timeout 2m connector backfill {} {bounds} -o json", recorded.name);
    let (code, text) = cluster.wsctl("n1", None, &command).unwrap();
    let written = serde_json::from_str::<Value>(&text).ok().map(|mut counts| counts["written"].take());
    assert_eq!((code, written), (0, Some(json!("20"))), "{text}");
    assert!(recorded.missing(cluster, period).is_empty());
}

#[test]
fn a_fill_by_number_includes_new_and_quiet_symbols_and_does_not_follow_busy_ones() {
    let cluster = &TestCluster::start(1);
    let rare = binance(cluster, "rare-symbols");
    let is_halted = Arc::new(AtomicBool::new(false));
    let busy = busy_symbols(cluster, Arc::clone(&is_halted));
    let added = binance(cluster, "added-symbol");
    wait_all_complete(cluster, &[&rare, &added]);
    rare.provider.publish(trade("QUIET", 1), false);
    let from_ms = now_ms();
    (1..=20).for_each(|number| added.provider.publish(trade("NEW", number), true));
    let before_subscription = from_ms..now_ms() + 1;
    wait_all_complete(cluster, &[&rare, &added]);
    added.provider.publish(trade("NEW", 21), false);
    write_as_neighbour(cluster, &rare.name, 110_000);

    let lost = outage(cluster, &[&rare, &busy], || {
        is_halted.store(true, Ordering::SeqCst);
        rare.provider.publish(trade("QUIET", 2), false);
        (1..=5).for_each(|number| rare.provider.publish(trade("NEW", number), false));
    });
    rare.wait_connected(cluster);
    rare.provider.publish(trade("NEW", 6), false);

    let mut cases = Cases::default();
    cases.check("a new symbol on request", || {
        fill_a_new_symbol_on_request(cluster, &added, &before_subscription);
    });
    cases.check("busy symbols", || {
        busy.wait_filled(cluster, &lost);
        assert!(busy.requests().len() <= BUSY_SYMBOLS * 3 / 2, "{:#?}", busy.requests());
    });
    rare.wait_filled(cluster, &lost);
}

/// A feed that sends each connection the symbols to which it has subscribed.
#[derive(Default)]
struct Subscriptions {
    accepted: Vec<(Connection, String)>,
    refused: Option<&'static str>,
}

impl Script for Subscriptions {
    fn open(&mut self, _connection: Connection) -> Result<(), u16> {
        Ok(())
    }

    fn receive(&mut self, connection: &Connection, text: &str) {
        let request: Value = serde_json::from_str(text).unwrap();
        let symbol = request["subscribe"][0].as_str().unwrap();
        if self.refused == Some(symbol) {
            connection.send(json!({"error": format!("cannot subscribe to {symbol}"), "id": request["id"]}).to_string());
        } else {
            connection.send(json!({"result": "subscribed", "id": request["id"]}).to_string());
            self.accepted.push((connection.clone(), symbol.to_owned()));
        }
    }

    fn close(&mut self, connection: &Connection) {
        self.accepted.retain(|(open, _)| open != connection);
    }
}

/// Publishes updates of the books AAA and BBB. Setting the flag withholds one of BBB from both connections.
fn books(cluster: &TestCluster, omits_one: Arc<AtomicBool>) -> Recorded {
    let keys = [
        ("twinfeed.symbols", "AAA,BBB"),
        ("twinfeed.symbol.field", "/s"),
        ("twinfeed.snapshot.url", "HTTP/depth?symbol={symbol}"),
        ("twinfeed.snapshot.requests.per.minute", "600"),
        ("twinfeed.snapshot.sequence.field", "/lastUpdateId"),
        ("twinfeed.snapshot.update.first.field", "/U"),
        ("twinfeed.snapshot.update.sequence.field", "/u"),
    ];
    let recorded = Recorded::create(cluster, "broken-book", &keys, |target, published| {
        let updates = published.iter().filter(|it| it.json()["s"] == parameter(target, "symbol")).count();
        ("200 OK", json!({"lastUpdateId": updates}).to_string())
    });
    recorded.publishing(cluster, move |provider, count| {
        let (symbol, number) = (["AAA", "BBB"][count % 2], count / 2 + 1);
        let is_withheld = symbol == "BBB" && omits_one.swap(false, Ordering::SeqCst);
        provider.publish(json!({"s": symbol, "U": number, "u": number}).to_string(), is_withheld);
    })
}

#[test]
fn a_refused_symbol_and_a_break_in_a_book_are_gaps_of_that_symbol() {
    let cluster = &TestCluster::start(1);
    let omits_one = Arc::new(AtomicBool::new(false));
    let book = books(cluster, Arc::clone(&omits_one));
    let feed = Arc::new(ScriptedServer::start(Subscriptions::default()));
    let url = feed.url("");
    let keys = [
        ("websocket.url", url.as_str()),
        ("twinfeed.symbols", "AAA,BBB"),
        ("twinfeed.symbol.field", "/s"),
        ("twinfeed.symbols.subscribe", r#"{"subscribe":{symbols},"id":{id}}"#),
        ("twinfeed.symbols.per.message", "1"),
        ("twinfeed.websocket.subscription.ack.match", "/result"),
        ("twinfeed.websocket.subscription.reject.match", "/error"),
        ("twinfeed.websocket.subscription.reject.action", "skip"),
        ("twinfeed.backfill.url", "HTTP/trades?symbol={symbol}&from={from_ms}&to={to_ms}"),
    ];
    let trades = Recorded::create(cluster, "refused-trades", &keys, |target, published| {
        ("200 OK", list(in_period(target, published).filter(|it| it.json()["s"] == parameter(target, "symbol"))))
    });
    let wait_subscriptions = |count| cluster.wait_until("the subscriptions", || feed.script().accepted.len() == count);
    wait_subscriptions(4);
    let (provider, server) = (Arc::clone(&trades.provider), Arc::clone(&feed));
    let _trading = Ticker::start(TRADE_INTERVAL, move |count| {
        let symbol = ["AAA", "BBB"][count % 2];
        let text = trade(symbol, count / 2 + 1);
        provider.publish(text.clone(), true);
        let script = server.script();
        script
            .accepted
            .iter()
            .filter(|(_, it)| it == symbol)
            .for_each(|(connection, _)| connection.send(text.as_str()));
    });
    wait_all_complete(cluster, &[&book, &trades]);

    omits_one.store(true, Ordering::SeqCst);
    {
        let mut script = feed.script();
        script.refused = Some("BBB");
        script.accepted.drain(..).for_each(|(connection, _)| connection.set(Link::Dropped));
    }
    wait_subscriptions(2);
    let lost = let_messages_pass(cluster, &[&trades]);
    feed.script().refused = None;

    let is_of_bbb = |period: &Value, cause: &str| period["cause"] == cause && period["symbols"] == json!(["BBB"]);
    let mut cases = Cases::default();
    cases.check("a refused symbol", || {
        let coverage = trades.wait_filled(cluster, &lost);
        assert!(coverage.periods(FILLED).any(|gap| is_of_bbb(gap, "symbol_refused")), "{coverage:?}");
    });
    let coverage = book.wait_coverage(cluster, "a gap after which the book is valid again", |it| {
        it.periods(GAP).any(|gap| is_of_bbb(gap, "missing_updates") && gap["booksValidTime"].is_string())
    });
    assert_eq!(coverage.exit_code, 1);
}
