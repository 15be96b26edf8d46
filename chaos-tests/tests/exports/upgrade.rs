//! Compares this release with the last: its recordings export as before, and the judge finds its false verdicts.

use std::{collections::BTreeSet, fs, ops::Range, time::Duration};

use serde_json::{Value, json};
use twinfeed_chaos::{
    harness::{OLD_NODE, sleep_for},
    testing::TestCluster,
};

use super::{
    exchange::{Exchange, bounds},
    markets::{OUTAGE, QUICK, outage, wait_redundant},
    readers::run,
    tampering,
};
use crate::providers::provider::now_ms;

const BACKUP_KEY: (&str, &str) = ("TWINFEED_SECRETS__BACKUP_KEY", "0123456789abcdef0123456789abcdef");
/// The last release takes a list to be in effect after a minute.
const IN_EFFECT: Duration = Duration::from_secs(62);

const FILL_MS_MAX: u64 = 120_000;

/// The names of a release's binaries.
#[derive(Clone, Copy)]
struct Release {
    twinfeed: &'static str,
    wsctl: &'static str,
}

const LAST: Release = Release { twinfeed: OLD_NODE, wsctl: "wsctl-old" };
const PRESENT: Release = Release { twinfeed: "twinfeed", wsctl: "wsctl" };

impl Release {
    fn wsctl(self, cluster: &TestCluster, arguments: &str) -> (i32, String) {
        run(cluster.dir(), self.wsctl, &format!("--endpoints {} {arguments}", cluster.node("n1").unwrap().admin))
    }

    fn export(self, cluster: &TestCluster, question: &str, file: &str) -> (i32, String) {
        let arguments = format!("export --bootstrap {} {question} --quiet --force -o {file}", cluster.bootstrap());
        run(cluster.dir(), self.twinfeed, &arguments)
    }
}

/// The trades of some symbols of an exchange, whose even symbols are busy. The last release never ends a fill of a busy symbol that has left.
struct Market<'a> {
    cluster: &'a TestCluster,
    release: Release,
    exchange: Exchange,
    definition: String,
}

impl<'a> Market<'a> {
    fn start(cluster: &'a TestCluster, release: Release, venue: &str, symbols: &[usize]) -> Self {
        // The last release keeps to no limit on connections.
        let exchange = Exchange::start(cluster, &format!("{venue} --symbols 4 --busy-every 2 --connections 100 1"));
        let definitions = exchange.definitions(|arguments| release.wsctl(cluster, arguments), &[]);
        let market =
            Self { cluster, release, definition: definitions[0]["name"].as_str().unwrap().to_owned(), exchange };
        market.apply(symbols, 2);
        wait_redundant(cluster, "");
        sleep_for(Duration::from_secs(6));
        market
    }

    fn symbol(&self, number: usize) -> String {
        self.exchange.control("state")["symbols"][number].as_str().unwrap().to_owned()
    }

    fn apply(&self, symbols: &[usize], per_connection: usize) {
        let wsctl = |arguments: &str| self.release.wsctl(self.cluster, arguments);
        let mut definition = self.exchange.definitions(wsctl, &QUICK).remove(0);
        let config = definition["config"].as_object_mut().unwrap();
        config.retain(|key, _| !key.starts_with("twinfeed.market.symbols."));
        config.insert(
            "twinfeed.symbols".into(),
            Vec::from_iter(symbols.iter().map(|it| self.symbol(*it))).join(",").into(),
        );
        config.insert("twinfeed.market.symbols.per.connection".into(), per_connection.to_string().into());
        self.exchange.apply_with(self.cluster, wsctl, vec![definition]);
    }

    /// Runs a command in which `{}` stands for the name of the definition.
    fn wsctl(&self, arguments: &str) {
        let arguments = arguments.replace("{}", &self.definition);
        let (code, printed) = self.release.wsctl(self.cluster, &arguments);
        assert_eq!(code, 0, "{arguments}: {printed}");
    }

    /// Returns the time that `action` takes.
    fn during(action: impl FnOnce()) -> Range<u64> {
        let from_ms = now_ms();
        action();
        from_ms..now_ms()
    }

    fn false_verdict_on_an_outage(self, symbol: usize) -> Option<String> {
        sleep_for(IN_EFFECT);
        let window = Self::during(|| _ = outage(self.cluster, &[&self.exchange], 4 * OUTAGE));
        self.false_verdict(&window, symbol)
    }

    /// Returns what is wrong with a symbol's trades in an export that is called complete, and deletes the market.
    fn false_verdict(self, window: &Range<u64>, symbol: usize) -> Option<String> {
        wait_redundant(self.cluster, "");
        let (name, file) = (&self.exchange.name, self.cluster.dir().join(format!("{}.jsonl", self.exchange.name)));
        let deadline_ms = now_ms() + FILL_MS_MAX;
        let (code, printed) = loop {
            sleep_for(Duration::from_secs(10));
            let question = format!("{name} {}", bounds(window));
            let (code, printed) = self.release.export(self.cluster, &question, file.to_str().unwrap());
            if !printed.contains("has a gap") || now_ms() > deadline_ms {
                break (code, printed);
            }
        };
        assert!(code < 2, "{printed}");
        self.wsctl("connector delete {}-* --yes");
        let query = format!("judge?kind=trades&symbol={}&file={}", self.symbol(symbol), file.display());
        let faults = (code == 0).then(|| self.exchange.control(&query)["faults"].take());
        println!("{printed}{faults:?}");
        faults.filter(|faults| *faults != json!([])).map(|faults| faults.to_string())
    }
}

type Case = fn(&TestCluster, Release) -> Option<String>;

fn a_symbol_is_added_while_the_venue_refuses_connections(cluster: &TestCluster, release: Release) -> Option<String> {
    let market = Market::start(cluster, release, "binance", &[0]);
    market.exchange.control("refuse");
    market.apply(&[0, 2], 2);
    sleep_for(IN_EFFECT);
    let window = Market::during(|| sleep_for(Duration::from_secs(15)));
    market.exchange.control("up");
    market.false_verdict(&window, 2)
}

fn a_connector_is_deleted_and_applied_again(cluster: &TestCluster, release: Release) -> Option<String> {
    let market = Market::start(cluster, release, "binance", &[0, 1, 2]);
    market.wsctl("connector delete {}-2 --yes");
    let window = Market::during(|| sleep_for(Duration::from_secs(10)));
    market.apply(&[0, 1, 2], 2);
    market.false_verdict(&window, 2)
}

fn a_connector_is_deleted_and_restored(cluster: &TestCluster, release: Release) -> Option<String> {
    let market = Market::start(cluster, release, "binance", &[0, 1, 2]);
    ["cluster backup {}.backup", "connector delete {}-2 --yes", "cluster restore {}.backup --yes"]
        .into_iter()
        .for_each(|command| market.wsctl(command));
    wait_redundant(cluster, "");
    let window = Market::during(|| sleep_for(Duration::from_secs(5)));
    market.false_verdict(&window, 2)
}

fn a_new_connector_cannot_write_checkpoints(cluster: &TestCluster, release: Release) -> Option<String> {
    let market = Market::start(cluster, release, "binance", &[0, 1]);
    let topic = format!("twinfeed-checkpoints-{}", cluster.admin.status().unwrap().cluster_id);
    assert!(tampering::limit_batches(cluster.bootstrap(), &topic, "20"));
    market.apply(&[0, 1, 2], 2);
    sleep_for(IN_EFFECT);
    let window = Market::during(|| sleep_for(Duration::from_secs(5)));
    let fault = market.false_verdict(&window, 2);
    assert!(tampering::limit_batches(cluster.bootstrap(), &topic, "1048588"));
    fault
}

fn the_key_of_the_market_is_removed(cluster: &TestCluster, release: Release) -> Option<String> {
    let market = Market::start(cluster, release, "binance", &[0, 1, 2]);
    market.wsctl("connector unset {}-2 wsctl.market");
    wait_redundant(cluster, "");
    let window = Market::during(|| sleep_for(Duration::from_secs(5)));
    market.false_verdict(&window, 2)
}

fn a_symbol_returns_in_another_connector_before_an_outage(cluster: &TestCluster, release: Release) -> Option<String> {
    let market = Market::start(cluster, release, "binance", &[0, 1, 2]);
    for symbols in [&[0, 2, 3][..], &[0, 1, 2, 3]] {
        market.apply(symbols, 2);
        wait_redundant(cluster, "");
    }
    market.false_verdict_on_an_outage(1)
}

fn the_symbols_per_connection_are_lowered(cluster: &TestCluster, release: Release) -> Option<String> {
    let market = Market::start(cluster, release, "binance", &[0, 1]);
    market.apply(&[0, 1], 1);
    wait_redundant(cluster, "");
    market.false_verdict_on_an_outage(1)
}

fn a_symbol_is_removed_during_a_pause(cluster: &TestCluster, release: Release) -> Option<String> {
    let market = Market::start(cluster, release, "kraken", &[0, 2]);
    market.wsctl("connector pause {}-1");
    let window = Market::during(|| sleep_for(Duration::from_secs(5)));
    market.apply(&[0], 2);
    market.wsctl("connector resume {}-1");
    market.false_verdict(&window, 2)
}

const CASES: [Case; 8] = [
    a_symbol_is_added_while_the_venue_refuses_connections,
    a_connector_is_deleted_and_applied_again,
    a_connector_is_deleted_and_restored,
    a_new_connector_cannot_write_checkpoints,
    the_key_of_the_market_is_removed,
    a_symbol_returns_in_another_connector_before_an_outage,
    the_symbols_per_connection_are_lowered,
    a_symbol_is_removed_during_a_pause,
];

#[test]
#[ignore = "runs in `./dev step upgrade`"]
fn the_judge_finds_each_false_verdict_of_the_last_release() {
    let cluster = TestCluster::of_older_release(2, &[BACKUP_KEY]);
    let faults = CASES.map(|case| case(&cluster, LAST));
    assert!(faults.iter().all(Option::is_some), "{faults:#?}");
}

#[test]
#[ignore = "runs in `./dev step upgrade`"]
fn this_release_gives_none_of_those_false_verdicts() {
    let cluster = TestCluster::start_with(2, &[BACKUP_KEY]);
    let faults = CASES.map(|case| case(&cluster, PRESENT));
    assert!(faults.iter().all(Option::is_none), "{faults:#?}");
}

#[test]
#[ignore = "runs in `./dev step upgrade`"]
fn a_market_of_the_last_release_is_adopted_without_a_reconnect_and_exports_as_before() {
    let mut cluster = TestCluster::of_older_release(3, &[]);
    let exchange = Exchange::start(&cluster, "binance --symbols 4 --busy-every 2");
    let apply_as_before = |cluster: &TestCluster| {
        let wsctl = |arguments: &str| LAST.wsctl(cluster, arguments);
        let keys = [&QUICK[..], &[("twinfeed.market.symbols.per.connection", "2")]].concat();
        exchange.apply_with(cluster, wsctl, exchange.definitions(wsctl, &keys));
        wait_redundant(cluster, "");
    };
    apply_as_before(&cluster);
    sleep_for(Duration::from_secs(6));
    let old = Market::during(|| _ = outage(&cluster, &[&exchange], OUTAGE));
    exchange.wait_covered(&cluster, "-*", &old);
    let export = |cluster: &TestCluster, release: Release, period: &Range<u64>| {
        let (code, printed) = release.export(cluster, &format!("{} {}", exchange.name, bounds(period)), "a.jsonl");
        assert_eq!(code, 0, "{printed}");
        let file = cluster.dir().join("a.jsonl");
        assert_eq!(exchange.control(&format!("judge?kind=trades&file={}", file.display()))["faults"], json!([]));
        // The last release may put a filled trade behind later book updates.
        BTreeSet::from_iter(fs::read_to_string(file).unwrap().lines().map(str::to_owned))
    };
    let rows = export(&cluster, LAST, &old);
    assert!(rows.iter().any(|row| row.contains(r#""kind":"filled""#)) && export(&cluster, PRESENT, &old) == rows);

    for release in [PRESENT, LAST, PRESENT] {
        cluster.use_binary(release.twinfeed);
        for node in ["n1", "n2", "n3"] {
            assert_eq!(cluster.terminate(node).unwrap(), 0);
            cluster.start_node(node).unwrap();
            cluster.wait_answering(node).unwrap();
            cluster.wait_settled().unwrap();
            wait_redundant(&cluster, "");
        }
    }
    let connected_since = |cluster: &TestCluster| {
        let connectors = cluster.admin.status().unwrap().connectors.into_iter();
        Vec::from_iter(connectors.flat_map(|it| it.status.unwrap().subscriptions).map(|it| it.connected_since))
    };
    let before = connected_since(&cluster);
    assert_eq!(PRESENT.wsctl(&cluster, "cluster upgrade").0, 0);
    let listed: Value = serde_json::from_str(&PRESENT.wsctl(&cluster, "market ls -o json").1).unwrap();
    assert_eq!(listed["items"].as_array().unwrap().len(), 1, "{listed}");
    sleep_for(Duration::from_secs(5));
    assert_eq!(connected_since(&cluster), before);

    exchange.control("list");
    apply_as_before(&cluster);
    assert_eq!(export(&cluster, PRESENT, &old), rows);
    export(&cluster, PRESENT, &(old.start..now_ms()));
}
