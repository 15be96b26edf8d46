//! The market recipes, through killed nodes and an outage of the exchange.

use std::time::Duration;

use serde_json::{Value, json};
use twinfeed_chaos::{
    broker::Broker,
    harness::{Cluster, records, sleep_for},
    testing::TestCluster,
};

use super::{exchange::Exchange, readers::wait_started};
use crate::providers::provider::now_ms;

pub(super) const OUTAGE: Duration = Duration::from_secs(3);
pub(super) const QUICK: [(&str, &str); 2] =
    [("websocket.reconnect.interval.ms", "200"), ("websocket.reconnect.backoff.max.ms", "2000")];

/// Waits until every connector is redundant without the node `dead`.
pub(super) fn wait_redundant(cluster: &TestCluster, dead: &str) {
    cluster.wait_until("redundant connectors", || {
        cluster.admin.status().is_ok_and(|status| {
            status.connectors.iter().all(|connector| {
                let is_moved = connector.status.as_ref().is_some_and(|it| it.owner != dead && it.standby != dead);
                is_moved && Cluster::shows_redundant(connector)
            })
        })
    });
}

pub(super) fn kill_and_restart(cluster: &mut TestCluster, node: &str) {
    cluster.kill(node).unwrap();
    wait_redundant(cluster, node);
    cluster.start_node(node).unwrap();
    cluster.wait_answering(node).unwrap();
    cluster.wait_settled().unwrap();
    wait_redundant(cluster, "");
}

/// Every connector's owner is among the nodes, and so is the leader, which keeps the budgets.
fn kill_each_node(cluster: &mut TestCluster) {
    ["n1", "n2", "n3"].into_iter().for_each(|node| kill_and_restart(cluster, node));
}

/// Returns a time near the end of the outage.
pub(super) fn outage(cluster: &TestCluster, exchanges: &[&Exchange], length: Duration) -> u64 {
    exchanges.iter().for_each(|exchange| drop(exchange.control("down")));
    sleep_for(length);
    let end_ms = now_ms();
    exchanges.iter().for_each(|exchange| drop(exchange.control("up")));
    wait_redundant(cluster, "");
    end_ms
}

#[track_caller]
pub(super) fn assert_books_are_right(audit: &Value) {
    assert!(audit["without_book"] == 0 && audit["wrong_books"] == 0 && audit["compared"] != 0, "{audit}");
}

/// Returns the topic.
fn record_binance(
    mut cluster: TestCluster,
    (symbols, flags): (u64, &str),
    keys: &[(&str, &str)],
    length: Duration,
) -> String {
    let exchange = Exchange::start(&cluster, &format!("binance --symbols {symbols} {flags}"));
    exchange.apply(&cluster, keys);
    wait_redundant(&cluster, "");
    let from_ms = now_ms();
    let leader = cluster.leader().unwrap();
    kill_and_restart(&mut cluster, &leader);
    let books_before = exchange.requests("books");
    let in_outage_ms = outage(&cluster, &[&exchange], length);
    let is_quiet = |cluster: &TestCluster, words| {
        sleep_for(Duration::from_secs(1));
        !exchange.status(cluster).contains::<&str>(words)
    };
    cluster.wait_until("all books", || {
        exchange.requests("books") >= books_before + symbols && is_quiet(&cluster, "without a valid order book")
    });
    println!("every symbol has a book {} s after the outage", (now_ms() - in_outage_ms) / 1_000);

    // The fills are running now.
    let books = exchange.requests("books");
    kill_each_node(&mut cluster);
    cluster.wait_until("the fills", || is_quiet(&cluster, "open gap"));
    println!("the gaps are filled {} s after the outage", (now_ms() - in_outage_ms) / 1_000);
    let period = from_ms..now_ms();
    exchange.wait_covered(&cluster, "-*", &period);
    let again = exchange.requests("books") - books;
    assert!(again < symbols / 4, "the takeovers have fetched {again} books again");
    let audit = exchange.audit(&cluster, &period, "parquet", 0);
    assert_books_are_right(&audit);
    assert!(audit["missing_trades"] == 0 && audit["filled"] != 0, "{audit}");

    // As on the day before an outage at midnight, the filled trades were written after the period.
    let audit = exchange.audit(&cluster, &(from_ms..in_outage_ms), "jsonl.zst", 0);
    assert!(audit["missing_trades"] == 0 && audit["filled"] != 0 && audit["without_book"] == symbols, "{audit}");
    if symbols < 100 {
        exchange.check_tables(&cluster, &period);
    }
    exchange.name.clone()
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_small_binance_is_exported_whole_within_its_weights() {
    let keys =
        [&QUICK[..], &[("twinfeed.market.symbols.per.connection", "8"), ("topic.creation.default.partitions", "3")]]
            .concat();
    let topic = record_binance(TestCluster::start(3), (24, "--window 20"), &keys, OUTAGE);
    let records = records(Broker::shared().bootstrap(), &topic).unwrap();
    let lists_numbers = |name: &str| {
        let mut headers = records.iter().flat_map(|record| &record.headers);
        headers.any(|(key, list)| key == name && String::from_utf8_lossy(list).contains("missing_numbers"))
    };
    assert_eq!(["tf.gap", "tf.gap.all"].map(lists_numbers), [false, true]);
}

#[test]
#[ignore = "takes half an hour, because of the exchange's limit"]
fn a_whole_market_of_binance_is_exported_whole_within_its_weights() {
    let cluster = TestCluster::start(3).waiting_at_most(Duration::from_secs(1_800));
    record_binance(cluster, (1_400, "--busy-every 140"), &[], 10 * OUTAGE);
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn the_other_markets_are_exact_through_kills_and_have_true_gaps_after_an_outage() {
    let mut cluster = TestCluster::start(3);
    let exchanges = ["coinbase", "kraken", "okx", "bybit"].map(|name| Exchange::start(&cluster, name));
    exchanges.iter().for_each(|exchange| exchange.apply(&cluster, &QUICK));
    wait_redundant(&cluster, "");
    let from_ms = now_ms();
    kill_each_node(&mut cluster);
    let with_kills = from_ms..now_ms();
    for exchange in &exchanges {
        let audit = exchange.audit(&cluster, &with_kills, "jsonl", 0);
        assert_books_are_right(&audit);
        assert!(audit["missing_trades"] == 0 && audit["missing_updates"] == 0 && audit["trades"] != 0, "{audit}");
    }
    outage(&cluster, &exchanges.each_ref(), OUTAGE);
    let whole = from_ms..now_ms();
    for exchange in &exchanges {
        let has_archive = !exchange.name.starts_with("bybit");
        if has_archive {
            exchange.wait_covered(&cluster, "-trades-*", &whole);
        }
        // No archive has the updates of the books.
        let audit = exchange.audit(&cluster, &whole, "parquet", 1);
        assert_books_are_right(&audit);
        assert_eq!((audit["missing_trades"] == 0, audit["filled"] != 0), (has_archive, has_archive), "{audit}");
        exchange.check_tables(&cluster, &whole);
    }
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn the_recipes_for_binances_books_and_trades_keep_to_its_weights_with_many_symbols() {
    let cluster = &TestCluster::start(1);
    let [books, trades] = [("binance-book", 1_400), ("binance-trades", 300)].map(|(recipe, count)| {
        let mut exchange = Exchange::start(cluster, &format!("binance --symbols {count} --busy-every 200 --window 20"));
        recipe.clone_into(&mut exchange.recipe);
        let symbols = Vec::from_iter((0..count).map(|number| format!("C{number:04}USDT"))).join(",");
        let keys = [("twinfeed.symbols", &*symbols), ("twinfeed.market.symbols.per.connection", "200")];
        exchange.apply(cluster, &[keys, QUICK].concat());
        exchange
    });
    wait_started(cluster, &format!("{}-1", trades.name));
    ["down", "up"].into_iter().for_each(|command| drop(trades.control(command)));
    // Each count has a greater weight than the exchange allows in its window.
    for (exchange, kind, count) in [(&books, "books", 45), (&trades, "trades", 90)] {
        let violations = || exchange.control("state")["violations"].take();
        cluster.wait_until(kind, || exchange.requests(kind) >= count || violations() != json!([]));
        assert_eq!(violations(), json!([]));
    }
}
