//! Order books by HTTP from an exchange that refuses requests, serves old books, restarts its numbers or moves its price.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use serde_json::Value;
use twinfeed_chaos::{harness::sleep_for, testing::TestCluster};

use super::{exchange::Exchange, readers::wait_started};
use crate::providers::provider::now_ms;

/// A symbol with several updates a second, and one without any.
const BUSY_AND_QUIET: &str = "C0000USDT,C0002USDT";

fn create(cluster: &TestCluster, flags: &str, keys: &[(&str, &str)]) -> Exchange {
    let exchange = Exchange::start(cluster, format!("binance {flags}").trim());
    let common = [
        ("websocket.url", "ws://HOST/ws"),
        ("twinfeed.websocket.secondary.url", "ws://HOST/ws?secondary"),
        ("kafka.topic", &exchange.name),
        ("twinfeed.symbols", BUSY_AND_QUIET),
        ("twinfeed.symbols.subscribe", r#"{"method":"SUBSCRIBE","params":{symbols},"id":{id}}"#),
        ("twinfeed.symbols.items", r#"["{symbol_lower}@depth@100ms"]"#),
        ("twinfeed.websocket.subscription.ack.match", "/result"),
        ("twinfeed.symbol.field", "/s"),
        ("twinfeed.snapshot.url", "http://HOST/api/v3/depth?symbol={symbol}"),
        ("twinfeed.snapshot.sequence.field", "/lastUpdateId"),
        ("twinfeed.snapshot.update.first.field", "/U"),
        ("twinfeed.snapshot.update.sequence.field", "/u"),
    ];
    let keys = common.iter().chain(keys).map(|(key, value)| (key, value.replace("HOST", &exchange.address)));
    cluster.create(&exchange.name, &Vec::from_iter(keys));
    exchange
}

/// Waits until both symbols have a book after the first `skipped` records, and the busy one has an update that continues it.
fn wait_books(cluster: &TestCluster, exchange: &Exchange, skipped: usize) {
    cluster.wait_until("a book of each symbol", || {
        let records = cluster.records(&exchange.name);
        let values: Vec<Value> =
            records[skipped..].iter().map(|it| serde_json::from_slice(&it.value).unwrap()).collect();
        let symbols: BTreeSet<&str> = values.iter().filter_map(|it| it["symbol"].as_str()).collect();
        let Some(at) = values.iter().rposition(|it| it["symbol"] == "C0000USDT") else { return false };
        let next = values[at]["snapshot"]["lastUpdateId"].as_u64().unwrap() + 1;
        symbols.len() == 2 && values[at..].iter().any(|it| it["U"] == next)
    });
    cluster.wait_until("a status without missing books", || !exchange.status(cluster).contains("order book"));
}

/// Takes the exchange down, sends it these commands, and waits for new books.
fn recover(cluster: &TestCluster, commands: &[&str]) {
    let exchange = create(cluster, "", &[]);
    cluster.wait_redundant(&exchange.name).unwrap();
    wait_books(cluster, &exchange, 0);
    // The nodes must know a number of the quiet symbol, which a later book can fall short of.
    exchange.control("update-all");
    let is_quiet = |value: &[u8]| serde_json::from_slice::<Value>(value).unwrap()["s"] == "C0002USDT";
    cluster.wait_until("the update", || cluster.records(&exchange.name).iter().any(|it| is_quiet(&it.value)));
    exchange.control("down");
    sleep_for(Duration::from_secs(3));
    let before = cluster.records(&exchange.name).len();
    commands.iter().for_each(|command| drop(exchange.control(command)));
    wait_books(cluster, &exchange, before);
}

#[test]
fn books_follow_an_outage_after_which_only_the_standby_connects() {
    recover(&TestCluster::start(3), &["up-for-secondary"]);
}

#[test]
fn a_quiet_symbol_gets_a_book_after_the_numbers_have_restarted() {
    recover(&TestCluster::start(3), &["restart-numbers", "up"]);
}

#[test]
fn a_refusal_without_retry_after_pauses_the_requests_and_is_a_problem() {
    let cluster = &TestCluster::start(1);
    let exchange = create(cluster, "--forbidden", &[("twinfeed.snapshot.requests.per.minute", "600")]);
    let began = Instant::now();
    cluster.wait_until("a request", || exchange.requests("books") > 0);
    sleep_for(Duration::from_secs(8));
    // The pauses last 2 s, 4 s and so on. Before each, the requests of both symbols can be on their way.
    let requests = exchange.requests("books");
    let pauses_max = (began.elapsed().as_secs() + 3).ilog2();
    assert!(requests <= u64::from(2 * pauses_max), "{requests} requests in {:?}", began.elapsed());
    cluster.wait_until("a problem", || {
        let status = exchange.status(cluster);
        status.contains("requests are paused until") && status.contains("403")
    });
    exchange.control("allow");
    wait_books(cluster, &exchange, 0);
    cluster.wait_until("the end of the pause", || !exchange.status(cluster).contains("paused"));
}

#[test]
fn old_books_are_written_at_ten_requests_a_minute_and_counted_until_then() {
    let cluster = &TestCluster::start(1);
    let exchange = create(cluster, "--book-age-ms 500", &[("twinfeed.snapshot.requests.per.minute", "10")]);
    cluster.wait_until("a count", || exchange.status(cluster).contains("symbols without a valid order book: 1 of 2"));
    wait_books(cluster, &exchange, 0);
}

#[test]
fn a_book_is_right_after_the_refresh_that_follows_a_move_past_its_levels() {
    let cluster = &TestCluster::start(1);
    let exchange = Exchange::start(cluster, "binance --symbols 2 --levels 1200");
    exchange.apply(cluster, &[("twinfeed.snapshot.interval.ms", "8000")]);
    let books = || {
        let records = cluster.records(&exchange.name);
        let is_book = |value: &[u8]| value.starts_with(br#"{"e":"depthSnapshot","s":"C0000USDT""#);
        records.iter().filter(|record| is_book(&record.value)).count()
    };
    wait_started(cluster, &format!("{}-1", exchange.name));
    let before = books();
    cluster.wait_until("a book, so that the next one is far off", || books() > before);
    let from_ms = now_ms();
    exchange.control("crash");
    let before = books();
    cluster.wait_until("a refresh", || books() > before);
    // The audit has no fault only if the book is right in the end.
    let audit = exchange.audit(cluster, &(from_ms..now_ms()), "parquet", 0);
    assert!(audit["wrong_books"] != 0 && audit["without_book"] == 0, "{audit}");
}

#[test]
fn books_that_come_in_the_feed_are_refreshed_after_a_gap_for_quiet_symbols_too() {
    let cluster = &TestCluster::start(1);
    let exchange = Exchange::start(cluster, "okx");
    exchange.apply(cluster, &[("twinfeed.redundancy", "single"), ("websocket.reconnect.interval.ms", "200")]);
    let quiet = br#"{"arg":{"channel":"books","instId":"C0002-USDT"},"action":"snapshot""#;
    let books = || cluster.records(&exchange.name).iter().filter(|record| record.value.starts_with(quiet)).count();
    cluster.wait_until("a book", || books() > 0);
    ["down", "up"].into_iter().for_each(|command| drop(exchange.control(command)));
    cluster.wait_until("the books of the new connection and of a refresh", || books() > 2);
    let from_ms = now_ms();
    sleep_for(Duration::from_secs(1));
    let audit = exchange.audit(cluster, &(from_ms..now_ms()), "parquet", 0);
    assert!(audit["wrong_books"] == 0 && audit["without_book"] == 0, "{audit}");
}
