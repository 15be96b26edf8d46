//! `wsctl connector probe --recipe` against each exchange, and against exchanges that break one assumption.

use serde_json::Value;
use twinfeed_chaos::testing::TestCluster;

use super::{exchange::Exchange, readers::run};

/// A node runs four probes at once.
const AT_ONCE: usize = 4;

/// Starts an exchange, and returns it with the arguments of `wsctl` that probe one part of its recipe.
fn prepare(cluster: &TestCluster, part: &str, flags: &str, keys: &str) -> (Exchange, String) {
    let venue = part.split('-').next().unwrap();
    let exchange = Exchange::start(cluster, format!("{venue} --symbols 20 --busy-every 2 {flags}").trim());
    let definitions = exchange.definitions(|arguments| cluster.wsctl("n1", None, arguments).unwrap(), &[]);
    let name = part.replace(&exchange.recipe, &exchange.name);
    let config = definitions.iter().find(|it| it["name"] == name).unwrap()["config"].as_object().unwrap();
    let urls = config.iter().filter(|(key, _)| key.rsplit('.').next() == Some("url"));
    let hosts: String = urls.map(|(key, url)| format!(" --set {key}={}", url.as_str().unwrap())).collect();
    let admin = &cluster.node("n1").unwrap().admin;
    let arguments = format!("--endpoints {admin} connector probe --recipe {part} --seconds 7 -o json{hosts} {keys}");
    (exchange, arguments.trim().to_owned())
}

/// Returns the subject and the key of each assumption that does not hold.
fn failed_assumptions(printed: &str) -> Vec<String> {
    let start = printed.find("[\n").unwrap_or_else(|| panic!("{printed}"));
    let parts: Value = serde_json::Deserializer::from_str(&printed[start..]).into_iter().next().unwrap().unwrap();
    let failed = parts[0]["assumptions"].as_array().unwrap().iter().filter(|it| it["state"] != "holds");
    failed.map(|it| format!("{}: {}", it["subject"].as_str().unwrap(), it["key"].as_str().unwrap())).collect()
}

/// Each case has a part of a recipe, the flags of its exchange, further arguments, and the assumptions that must fail.
fn probe_all(cases: &[(&str, &str, &str, &[&str])]) {
    let cluster = &TestCluster::start(1);
    let (dir, mut surprises) = (cluster.dir(), Vec::new());
    for group in cases.chunks(AT_ONCE) {
        let prepared = Vec::from_iter(group.iter().map(|(part, flags, keys, _)| prepare(cluster, part, flags, keys)));
        let results = std::thread::scope(|scope| {
            let probes = prepared.iter().map(|(_, arguments)| scope.spawn(move || run(dir, "wsctl", arguments)));
            Vec::from_iter(Vec::from_iter(probes).into_iter().map(|probe| probe.join().unwrap()))
        });
        for ((part, flags, keys, expected), (code, printed)) in group.iter().zip(results) {
            let is_advised =
                !flags.contains("country") || printed.contains("coinbase-spot and kraken-spot serve the US");
            if failed_assumptions(&printed) != *expected || code != i32::from(!expected.is_empty()) || !is_advised {
                surprises.push(format!("{part} {flags} {keys}: exit {code}\n{printed}"));
            }
        }
    }
    assert!(surprises.is_empty(), "{}", surprises.join("\n"));
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn the_assumptions_of_every_market_recipe_hold() {
    let parts =
        ["bybit", "coinbase", "kraken", "okx"].map(|venue| ["trades", "books"].map(|it| format!("{venue}-spot-{it}")));
    let parts = parts.iter().flatten().map(String::as_str).chain(["binance-spot"]);
    probe_all(&Vec::from_iter(parts.map(|part| (part, "", "", &[][..]))));
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_broken_assumption_is_named_with_its_key() {
    let wrong = |key: &str| format!("--set {key}=/moved");
    let [ack, symbol, time] =
        ["twinfeed.websocket.subscription.ack.match", "twinfeed.symbol.field", "twinfeed.timestamp.field"].map(wrong);
    probe_all(&[
        ("binance-spot", "--breaks country", "", &["list of symbols: twinfeed.market.symbols.url"]),
        ("okx-spot-trades", "", &ack, &["acknowledgements: twinfeed.websocket.subscription.ack.match"]),
        ("bybit-spot-books", "--breaks copies", "", &["equal messages: twinfeed.dedup.fields.exclude", "snapshots: "]),
        ("bybit-spot-trades", "", &symbol, &["symbol field: twinfeed.symbol.field"]),
        ("coinbase-spot-books", "", &time, &["time field: twinfeed.timestamp.field"]),
        ("okx-spot-books", "--breaks clock", "", &["clock: twinfeed.timestamp.field"]),
        ("coinbase-spot-trades", "--breaks numbers", "", &["numbers: twinfeed.dedup.sequence.field"]),
        ("kraken-spot-books", "--breaks snapshots", "", &["snapshots: twinfeed.snapshot.match"]),
        ("binance-spot", "--breaks snapshots", "", &["snapshots: twinfeed.snapshot.sequence.field"]),
        ("kraken-spot-trades", "--breaks archive", "", &["archive: twinfeed.backfill.message"]),
    ]);
}
