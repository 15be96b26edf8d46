//! A market under a seeded schedule of faults and operations. Random windows of `twinfeed export` and `wsctl connector coverage` are
//! then compared with the exchange's own ledger.
//!
//! `TWINFEED_SEEDS_FROM` and `TWINFEED_SEEDS` select the schedules of the long test.

use rand::{SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};

use super::schedule::{EVENTS, Event, Run};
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
        let events = Vec::from_iter(events.choose_multiple(&mut random, if is_ordinary { 8 } else { 10 }).copied());
        let mut run = Run::start(venue, random, is_ordinary, &events);
        events.into_iter().for_each(|event| run.happen(event));
        run.correct_clocks();
        run.judge(125);
    }
}
