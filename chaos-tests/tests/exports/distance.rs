//! The market recipes against exchanges that are 250 ms away, have many symbols, and limit the attempts to connect.

use std::time::Duration;

use serde_json::json;
use twinfeed_chaos::{harness::sleep_for, testing::TestCluster};

use super::{
    exchange::Exchange,
    markets::{assert_books_are_right, kill_and_restart, outage, wait_redundant},
};
use crate::providers::provider::now_ms;

const INTERVAL: &str = "twinfeed.snapshot.interval.ms";

/// Applies a recipe, with this interval for its books.
fn apply(cluster: &TestCluster, exchange: &Exchange, interval_ms: u64) {
    let wsctl = |arguments: &str| cluster.wsctl("n1", None, arguments).unwrap();
    let mut definitions = exchange.definitions(wsctl, &[]);
    for interval in definitions.iter_mut().filter_map(|definition| definition["config"].get_mut(INTERVAL)) {
        *interval = interval_ms.to_string().into();
    }
    exchange.apply_with(cluster, wsctl, definitions);
}

/// Waits until each exchange has sent two more snapshots for each of its symbols, and the last snapshots are written.
fn wait_two_refreshes(cluster: &TestCluster, markets: &[(&Exchange, u64)]) {
    let sent = |exchange: &Exchange| exchange.requests("snapshots") + exchange.requests("books");
    let goals = Vec::from_iter(markets.iter().map(|(exchange, symbols)| (exchange, sent(exchange) + 2 * symbols)));
    cluster.wait_until("two refreshes", || {
        sleep_for(Duration::from_secs(1));
        goals.iter().all(|(exchange, goal)| sent(exchange) >= *goal)
    });
    sleep_for(Duration::from_secs(5));
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn every_book_is_renewed_although_each_answer_is_late() {
    let cluster = &TestCluster::start(1);
    let markets = [("kraken", 200), ("okx", 25), ("bybit", 30)].map(|(venue, symbols)| {
        let exchange =
            Exchange::start(cluster, &format!("{venue} --symbols {symbols} --busy-every 12 --round-trip-ms 250"));
        apply(cluster, &exchange, 8_000);
        (exchange, symbols)
    });
    markets.iter().for_each(|(exchange, _)| exchange.wait_recording(cluster));
    let from_ms = now_ms();
    wait_two_refreshes(cluster, &markets.each_ref().map(|(exchange, symbols)| (exchange, *symbols)));
    let period = from_ms..now_ms();
    for (exchange, _) in &markets {
        let audit = exchange.audit(cluster, &period, "jsonl", 0);
        assert_books_are_right(&audit);
        // The first snapshot of each symbol is the one from before the period.
        assert!(audit["fewest_snapshots"].as_u64() >= Some(2), "{audit}\n{}", exchange.status(cluster));
    }
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn symbols_are_subscribed_in_lists_where_the_exchange_takes_lists() {
    let cluster = &TestCluster::start(1);
    let exchanges = ["kraken", "okx"].map(|venue| {
        let exchange = Exchange::start(cluster, &format!("{venue} --symbols 50 --busy-every 12 --round-trip-ms 250"));
        exchange.apply(cluster, &[]);
        exchange
    });
    for exchange in &exchanges {
        exchange.wait_recording(cluster);
        let (messages, connections) = (exchange.requests("subscriptions"), exchange.requests("connections"));
        // A connection for OKX's trades also subscribes to a candle as its heartbeat.
        assert!(
            (1..=2 * connections).contains(&messages),
            "{}: {messages} messages, {connections} connections",
            exchange.name
        );
    }
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_market_starts_and_returns_within_the_limit_on_connections() {
    let cluster = &TestCluster::start(3);
    let okx = Exchange::start(cluster, "okx --symbols 100 --busy-every 25 --round-trip-ms 250");
    okx.apply(cluster, &[]);
    wait_redundant(cluster, "");
    assert_eq!(okx.control("state")["violations"], json!([]));
    outage(cluster, &[&okx], Duration::from_secs(10));
    assert_eq!(okx.control("state")["violations"], json!([]));
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn an_outage_leaves_room_within_the_limit_on_connections() {
    let cluster = &TestCluster::start(3);
    let kraken = Exchange::start(cluster, "kraken --symbols 12 --round-trip-ms 250 --connections 45 30");
    let keys = [
        ("twinfeed.host.connections.max", "45"),
        ("twinfeed.host.connections.window.ms", "30000"),
        ("twinfeed.market.symbols.per.connection", "4"),
        ("websocket.reconnect.interval.ms", "200"),
        ("websocket.reconnect.backoff.max.ms", "500"),
    ];
    kraken.apply(cluster, &keys);
    wait_redundant(cluster, "");
    outage(cluster, &[&kraken], Duration::from_secs(10));
    assert_eq!(kraken.control("state")["violations"], json!([]));
}

/// Records a market of the real size through a kill, a reset of all connections, an outage of two minutes, and two refreshes.
fn record_whole(venue: &str, symbols: u64, interval_ms: u64) {
    // Kraken's limit allows 54 requests a minute. A fill of 1,400 quiet pairs needs 2,800 requests, and a second fill as many.
    let mut cluster = TestCluster::start(3).waiting_at_most(Duration::from_secs(6_600));
    let busy_every = symbols / 10;
    let exchange = Exchange::start(
        &cluster,
        &format!("{venue} --symbols {symbols} --busy-every {busy_every} --round-trip-ms 250"),
    );
    let began_ms = now_ms();
    apply(&cluster, &exchange, interval_ms);
    wait_redundant(&cluster, "");
    let from_ms = now_ms();
    println!(
        "{venue}: redundant after {} ms, with {} connections",
        from_ms - began_ms,
        exchange.requests("connections")
    );
    let leader = cluster.leader().unwrap();
    kill_and_restart(&mut cluster, &leader);
    let reset_ms = now_ms();
    ["down", "up"].into_iter().for_each(|command| drop(exchange.control(command)));
    // The status shows the reset only with the owners' next reports.
    sleep_for(Duration::from_secs(3));
    wait_redundant(&cluster, "");
    println!("{venue}: redundant {} ms after a reset", now_ms() - reset_ms);
    let books_before = exchange.requests("books");
    let end_ms = outage(&cluster, &[&exchange], Duration::from_secs(120));
    println!("{venue}: redundant {} ms after the outage", now_ms() - end_ms);
    let after_ms = now_ms();
    cluster.wait_until("all books", || {
        sleep_for(Duration::from_secs(1));
        venue != "binance" || exchange.requests("books") >= books_before + symbols
    });
    wait_two_refreshes(&cluster, &[(&exchange, symbols)]);
    println!("{venue}: two refreshes {} s after the outage", (now_ms() - end_ms) / 1_000);
    let has_archive = venue != "bybit";
    if has_archive {
        exchange.wait_covered(&cluster, " --kinds trades", &(from_ms..after_ms));
    }
    let to_ms = now_ms();
    let audit = exchange.audit(&cluster, &(from_ms..to_ms), "parquet", i32::from(venue != "binance"));
    assert_books_are_right(&audit);
    assert_eq!(audit["missing_trades"] == 0, has_archive, "{audit}");
    // Each book has a snapshot from the end of the outage, and a snapshot from each refresh.
    assert!(audit["fewest_snapshots"].as_u64() >= Some(3), "{audit}\n{}", exchange.status(&cluster));
}

#[test]
#[ignore = "takes about an hour, because of the exchange's limit on requests"]
fn a_whole_market_of_binance_keeps_to_its_limits() {
    record_whole("binance", 1_400, 900_000);
}

#[test]
#[ignore = "takes about ten minutes"]
fn a_whole_market_of_bybit_keeps_to_its_limits() {
    record_whole("bybit", 500, 120_000);
}

#[test]
#[ignore = "takes about ten minutes"]
fn a_whole_market_of_coinbase_keeps_to_its_limits() {
    record_whole("coinbase", 500, 120_000);
}

#[test]
#[ignore = "takes about an hour, because of the exchange's limit on requests"]
fn a_whole_market_of_kraken_keeps_to_its_limits() {
    record_whole("kraken", 1_400, 600_000);
}

#[test]
#[ignore = "takes about ten minutes"]
fn a_whole_market_of_okx_keeps_to_its_limits() {
    record_whole("okx", 500, 120_000);
}
