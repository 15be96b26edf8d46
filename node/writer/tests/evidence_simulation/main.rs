//! `complete` and `filled` rest on evidence: two real writers run against a venue whose archive misbehaves at random.
//!
//! `plan` draws the venue and the faults from a seed, `venue`, `archive` and `kafka` are the models, `cluster` and `connections`
//! drive the writers, and `oracle` judges. `TWINFEED_SEEDS` sets the number of seeds and `TWINFEED_SEEDS_FROM` the first.
//! `TWINFEED_SEED` runs one and prints its trace, and with `TWINFEED_FRAMES=1` also every record.

#[path = "../../../../dedup/tests/simulation/agenda.rs"]
mod agenda;
mod archive;
mod cluster;
mod connections;
mod examples;
mod kafka;
mod oracle;
mod plan;
#[path = "../../../../dedup/tests/simulation/prng.rs"]
mod prng;
mod venue;

use std::{env, ops::Range};

use cluster::Cluster;
use oracle::Tally;
use plan::Mode;

const SEEDS: u64 = 200;

fn seeds() -> Range<u64> {
    let setting = |name| env::var(name).ok().map(|value| value.parse::<u64>().expect("a number"));
    let from = setting("TWINFEED_SEED").or(setting("TWINFEED_SEEDS_FROM")).unwrap_or(0);
    from..from + setting("TWINFEED_SEED").map_or(setting("TWINFEED_SEEDS").unwrap_or(SEEDS), |_| 1)
}

fn run(mode: Mode, test: &str) {
    let mut total = Tally::default();
    let mut failed = Vec::new();
    for seed in seeds() {
        let mut cluster = Cluster::new(mode, seed);
        cluster.run();
        total.add(&cluster.oracle.tally);
        if let Some(violation) = cluster.oracle.violations.first() {
            println!("    seed {seed}: {violation} ({:?})", cluster.plan.access);
            failed.push(seed);
        }
    }
    let runs = seeds().count() as u64;
    println!("{mode:?}: {runs} runs, {} failed: {total:?}", failed.len());
    assert!(
        failed.is_empty(),
        "repeat the first failure with TWINFEED_SEED={} ./dev cargo test --test evidence_simulation {test} -- --nocapture",
        failed[0]
    );
    if runs >= SEEDS {
        assert!(total.complete_s > 60 * runs && total.books > runs, "too little was claimed to test anything");
        assert!(total.filled_gaps > runs / 2 && total.written > runs, "too little was filled to test anything");
    }
}

#[test]
fn a_misbehaving_archive_causes_no_false_claim_and_no_duplicate() {
    run(Mode::Misbehaving, "a_misbehaving");
}

#[test]
fn the_seeds_that_have_exposed_a_defect_pass() {
    for (mode, seed, case) in [
        (Mode::Misbehaving, 3_905, "a second outage ends with a subscription that has not written yet"),
        (Mode::Misbehaving, 17_687, "retention has removed the records of a requested period"),
        (Mode::Misbehaving, 19_897, "an answer ends before the last record that precedes the gap"),
        (Mode::Recovering, 9_423, "a divided request by cursor reaches to the present"),
        (Mode::Recovering, 23_421, "another fill writes lower numbers after the survey"),
        (Mode::LosingEvidence, 3_298, "a page goes back to before the records that the one before has joined"),
        (Mode::WrongClocks, 301, "a gap is extended beyond a record whose time was ahead"),
        (Mode::WrongClocks, 712, "the records around missing numbers have the times of two clocks"),
        (Mode::WrongClocks, 1_840, "a standby's record from before a refusal has a time after it"),
        (Mode::WrongClocks, 3_416, "Kafka stamps a checkpoint at the end of the round trip"),
        (Mode::WrongClocks, 3_512, "no record precedes the gap, and two answers begin long after it"),
        (Mode::WrongClocks, 6_101, "a gap has many undated records, and two answers lack the first"),
        (Mode::WrongClocks, 9_159, "an early answer has records that a former owner has dated a minute back"),
        (Mode::WrongClocks, 10_122, "a node whose clock is behind takes over just after a refusal"),
        (Mode::WrongClocks, 17_594, "a standby's record from after a refusal has a time before it"),
        (Mode::WrongClocks, 18_359, "a gap without stored positions has records within it, and two answers lack them"),
        (Mode::WrongClocks, 21_867, "a former owner's clock was behind, and was set before its last checkpoint"),
        (Mode::WrongClocks, 25_306, "the server accepts a symbol on the standby's connection before the owner's"),
        (Mode::Greeting, 11_366, "a greeting that is received before a gap repeats the last record"),
    ] {
        let mut cluster = Cluster::new(mode, seed);
        cluster.run();
        assert_eq!(cluster.oracle.violations.first(), None, "{case}");
    }
}

#[test]
fn every_gap_is_filled_once_the_archive_behaves() {
    run(Mode::Recovering, "every_gap");
}

#[test]
fn the_next_owner_fills_a_gap_again_whose_record_is_lost() {
    // With the first seed, the headers list two adjacent gaps as one gap. With the others, earlier records are dated after the gap.
    let misdated = [1_508, 2_276, 3_036, 3_784].map(|seed| (Mode::WrongClocks, seed));
    let regressions = [(Mode::Recovering, 1_916)].into_iter().chain(misdated);
    let runs = seeds().step_by(4).flat_map(|seed| [(Mode::Recovering, seed), (Mode::WrongClocks, seed)]);
    for (mode, seed) in runs.chain(regressions) {
        let mut cluster = Cluster::new(mode, seed);
        cluster.run();
        cluster.kafka.checkpoints.retain(|entry| !entry.key.starts_with("gap/"));
        cluster.restart_all(300);
        cluster.settle();
        assert_eq!(cluster.oracle.violations.first(), None, "{mode:?}, seed {seed}");
    }
}

#[test]
fn overlapping_pages_and_long_runs_of_one_time_keep_no_gap_open() {
    run(Mode::Overlapping, "overlapping");
}

#[test]
fn old_trades_in_a_greeting_keep_no_gap_open() {
    run(Mode::Greeting, "old_trades");
}

#[test]
fn lost_checkpoints_and_wrong_clocks_never_make_a_lost_message_complete() {
    run(Mode::LosingEvidence, "lost_checkpoints");
}

#[test]
fn a_gap_that_is_filled_while_clocks_are_set_has_its_messages() {
    run(Mode::WrongClocks, "clocks_are_set");
}
