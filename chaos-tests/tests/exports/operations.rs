//! A market under a seeded schedule of faults and operations. Random windows of `twinfeed export` and `wsctl connector coverage` are
//! then compared with the exchange's own ledger.
//!
//! `TWINFEED_SEEDS_FROM` and `TWINFEED_SEEDS` select the schedules of the long test.

use std::{fs, process::Command, time::Duration};

use rand::{SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use twinfeed_chaos::harness::{build_shim, sleep_for};

use super::{
    schedule::{CLOCK_SHIM, EVENTS, Event, Run, shift_s},
    watcher::{Watcher, are_fills_listed},
};
use crate::providers::provider::now_ms;

const VENUES: [&str; 3] = ["binance", "okx", "kraken"];

/// The calls that change something and are not drawn, each with the reason.
const EXCUSED: [(&str, &str); 5] = [
    ("CreateToken RevokeToken SetLogLevel", "it changes no stream"),
    ("ProbeFeed ProbeRecipe", "it writes nothing"),
    ("AlterConnectorOffsets", "no recipe of a market has a cursor"),
    ("RemoveNode RetireNode", "it moves streams as a kill or a drain does"),
    ("UpgradeCluster", "a new cluster has the highest version"),
];

#[test]
fn every_call_that_changes_something_is_drawn_or_excused() {
    let api = include_str!("../../../proto/twinfeed/admin/v1/admin.proto");
    let calls = api.lines().filter_map(|line| Some(line.trim().strip_prefix("rpc ")?.split_once('(')?.0));
    let reads = ["Get", "List", "Examine", "Judge", "Compare", "Watch", "Stream", "Tap", "WhoAmI"];
    let mut changes: Vec<&str> = calls.filter(|call| !reads.iter().any(|verb| call.starts_with(verb))).collect();
    let known = EVENTS.iter().map(|event| event.2).chain(EXCUSED.iter().map(|excused| excused.0));
    let mut known: Vec<&str> = known.flat_map(str::split_whitespace).collect();
    changes.sort_unstable();
    known.sort_unstable();
    assert_eq!(changes, known);
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn listings_and_delistings_spoil_no_window_and_a_deleted_connector_gives_no_false_verdict() {
    let mut run = Run::start("binance", StdRng::seed_from_u64(0), true, &[]);
    run.happen(Event::Listing);
    let newest = run.listed().pop();
    run.delist(newest);
    run.settle();
    [Event::Outage, Event::OtherTopic, Event::Backfill].into_iter().for_each(|event| run.happen(event));
    run.judge(8);
    let before_ms = now_ms();
    run.happen(Event::DeleteAndApply);
    let window = before_ms..now_ms();
    run.wait_filled();
    let [trades, books] = ["trades", "books"].map(|kind| run.checker().check(&window, None, Some(kind)));
    assert!(trades.faults.is_empty(), "{:?} {}", trades.faults, trades.printed);
    assert!(books.faults.is_empty() && !books.is_complete, "{:?} {}", books.faults, books.printed);
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_window_that_only_headers_show_stays_complete_while_a_delisting_changes_its_connectors() {
    let mut run = Run::start("binance", StdRng::seed_from_u64(0), true, &[]);
    // The owners have written a checkpoint at their start, and write the next checkpoint a minute later.
    let window = run.from_ms + 2_000..run.from_ms + 4_000;
    sleep_for(Duration::from_secs(4));
    run.cluster.wait_until("a complete window", || run.checker().check(&window, None, None).is_complete);
    run.delist(None);
    // The time after the change includes the leader's next record, and the start of the new subscriptions.
    let mut changed_ms = None;
    run.cluster.wait_until("the connectors' change", || {
        let checked = run.checker().check(&window, None, None);
        assert!(checked.is_complete && checked.faults.is_empty(), "{:?} {}", checked.faults, checked.printed);
        changed_ms = changed_ms.or_else(|| run.has_listed_symbols().then(now_ms));
        changed_ms.is_some_and(|changed_ms| now_ms() > changed_ms + 7_000)
    });
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_dataset_is_kept_through_kills_and_across_midnight() {
    const DAY_S: i64 = 86_400;
    const UNTIL_MIDNIGHT_S: i64 = 50;
    // The test runs itself again, with a clock that Kafka, the nodes, the exchange and the export inherit.
    if shift_s() == 0 {
        let directory = tempfile::tempdir().unwrap();
        let (library, offset) = (build_shim(directory.path(), CLOCK_SHIM).unwrap(), directory.path().join("offset"));
        fs::write(&offset, (2 * DAY_S - UNTIL_MIDNIGHT_S - now_ms().cast_signed() / 1_000 % DAY_S).to_ne_bytes())
            .unwrap();
        let mut again = Command::new(std::env::current_exe().unwrap());
        again.args(["operations::a_dataset_is_kept_through_kills_and_across_midnight", "--ignored", "--nocapture"]);
        return assert!(again.env("LD_PRELOAD", library).env("CLOCK_OFFSET", offset).status().unwrap().success());
    }
    let midnight_ms = now_ms().next_multiple_of(DAY_S.unsigned_abs() * 1_000);
    let mut run = Run::start("binance", StdRng::seed_from_u64(1), true, &[]);
    let mut watcher = Watcher::start(&run, 1);
    [Event::Outage, Event::Listing, Event::NodeRestart].into_iter().for_each(|event| run.happen(event));
    run.cluster.wait_until("midnight", || now_ms() > midnight_ms);
    run.happen(Event::Outage);
    run.cluster.wait_until("the end of a part", || now_ms() > midnight_ms + 10_000);
    watcher.finish(&run);
    run.cluster.wait_until("the checkpoints of the fills", || are_fills_listed(&run));
    let printed = watcher.judge(&mut run);
    assert_eq!(printed.matches("trades complete, books ").count(), 2, "{printed}");
}

#[test]
#[ignore = "takes about five minutes for each schedule"]
fn a_whole_market_under_random_schedules_has_only_true_verdicts() {
    let number = |name: &str, default: u64| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number("TWINFEED_SEEDS_FROM", 1);
    for seed in first..first + number("TWINFEED_SEEDS", 2) {
        let (venue, is_ordinary) = (VENUES[(seed % 3) as usize], seed % 2 == 0);
        println!("seed {seed}: {venue}");
        let mut random = StdRng::seed_from_u64(seed);
        let events: Vec<Event> = EVENTS.iter().filter(|event| event.1 || !is_ordinary).map(|event| event.0).collect();
        // A schedule has no event twice, and so a wider mix.
        let events = Vec::from_iter(events.sample(&mut random, if is_ordinary { 8 } else { 10 }).copied());
        let mut run = Run::start(venue, random, is_ordinary, &events);
        let mut watcher = Watcher::start(&run, seed);
        events.into_iter().for_each(|event| run.happen(event));
        run.correct_clocks();
        watcher.finish(&run);
        run.judge(125);
        watcher.judge(&mut run);
    }
}
