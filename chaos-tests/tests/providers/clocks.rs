//! A node whose clock is wrong by a minute vouches for no lost message, whether it hands a stream over or takes one.

use std::{fs, time::Duration};

use tempfile::TempDir;
use twinfeed_chaos::{harness::build_shim, testing::TestCluster};

use crate::providers::{
    cases::Cases,
    provider::now_ms,
    recorded::{BY_PERIOD, NO_KEYS, Recorded, by_period, let_messages_pass, wait_all_complete},
};

const SHIM: &str = include_str!("../../src/scenarios/clock_shim.c");
const NODES: [&str; 3] = ["n1", "n2", "n3"];
const WRONG: &str = "n3";
const MINUTE_S: i64 = 60;

/// Returns a directory with a file that sets the wrong clock, and the cluster.
fn start(ahead_s: i64) -> (TempDir, TestCluster) {
    let clocks = tempfile::tempdir().unwrap();
    let library = build_shim(clocks.path(), SHIM).unwrap().display().to_string();
    fs::write(clocks.path().join(WRONG), ahead_s.to_ne_bytes()).unwrap();
    let offsets = clocks.path().join("{node}").display().to_string();
    (clocks, TestCluster::start_with(NODES.len(), &[("LD_PRELOAD", &library), ("CLOCK_OFFSET", &offsets)]))
}

fn move_to(cluster: &TestCluster, recorded: &Recorded, node: &str) {
    cluster.wait_until("the move", || {
        let is_moved = cluster.is_redundant(&recorded.name).and_then(|it| it.status).is_some_and(|it| it.owner == node);
        // The request is refused while the node is down, or is the owner already.
        let _ = (!is_moved).then(|| cluster.admin.failover(&recorded.name, node));
        is_moved
    });
}

fn wait_warning(cluster: &TestCluster, recorded: &Recorded, ahead_s: i64) {
    let direction = if ahead_s > 0 { "ahead" } else { "behind" };
    recorded.wait_history(cluster, "a warning about the clock", |history| {
        let is_named = |note: &String| note.contains(&format!("the clock of {WRONG} is")) && note.contains(direction);
        history.clock_ahead_ms.abs_diff(ahead_s * 1_000) <= 2_000 && history.notes.iter().any(is_named)
    });
}

/// Moves the stream to the node whose clock is ahead, and lets that write records and checkpoints.
fn write_with_the_wrong_clock(cluster: &TestCluster, recorded: &Recorded, cases: &mut Cases) {
    move_to(cluster, recorded, WRONG);
    cases.check("the warning", || wait_warning(cluster, recorded, MINUTE_S));
    let records = cluster.records(&recorded.name).len();
    cluster.wait_until("more records", || cluster.records(&recorded.name).len() > records + 100);
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_loss_is_a_gap_after_a_takeover_from_a_clock_that_is_ahead_and_after_that_clock_is_corrected() {
    let (clocks, mut cluster) = start(MINUTE_S);
    let recorded = Recorded::create(&cluster, "clocks", NO_KEYS, by_period).trading(&cluster, 1);
    let mut cases = Cases::default();

    write_with_the_wrong_clock(&cluster, &recorded, &mut cases);
    recorded.provider.set_down(true);
    cluster.kill(WRONG).unwrap();
    let lost_in_takeover = let_messages_pass(&cluster, &[&recorded]);
    recorded.provider.set_down(false);
    cases.check("a takeover", || recorded.wait_gap(&cluster, &lost_in_takeover));

    cluster.start_node(WRONG).unwrap();
    write_with_the_wrong_clock(&cluster, &recorded, &mut cases);
    recorded.provider.set_down(true);
    NODES.iter().for_each(|node| cluster.kill(node).unwrap());
    fs::write(clocks.path().join(WRONG), 0_i64.to_ne_bytes()).unwrap();
    let lost_in_restart = let_messages_pass(&cluster, &[&recorded]);
    recorded.provider.set_down(false);
    NODES.iter().for_each(|node| cluster.start_node(node).unwrap());
    for lost in [lost_in_restart, lost_in_takeover] {
        recorded.wait_gap(&cluster, &lost);
        recorded.assert_none_written(&cluster, &lost);
    }
}

/// Kills the owner of two streams during an outage. Their standby has the wrong clock, and one of them has an archive.
fn take_over_with_the_wrong_clock(ahead_s: i64) {
    let (_clocks, cluster) = start(ahead_s);
    // The gap has to end by both clocks before it is filled.
    let mut cluster = cluster.waiting_at_most(Duration::from_secs(240));
    cluster.admin.drain("n1").unwrap();
    let plain = Recorded::create(&cluster, "taken", NO_KEYS, by_period).trading(&cluster, 1);
    let archived = Recorded::create(&cluster, "taken-archived", BY_PERIOD, by_period).trading(&cluster, 1);
    let both = [&plain, &archived];
    both.iter().for_each(|recorded| move_to(&cluster, recorded, "n2"));
    wait_all_complete(&cluster, &both);

    both.iter().for_each(|recorded| recorded.provider.set_down(true));
    cluster.kill("n2").unwrap();
    let lost = let_messages_pass(&cluster, &both);
    both.iter().for_each(|recorded| recorded.provider.set_down(false));
    let mut cases = Cases::default();
    cases.check("the gap", || {
        plain.wait_gap(&cluster, &lost);
        plain.wait_complete(&cluster, now_ms());
        plain.wait_gap(&cluster, &lost);
    });
    cases.check("the fill", || archived.wait_filled(&cluster, &lost));
    wait_warning(&cluster, &plain, ahead_s);
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn a_successor_whose_clock_is_ahead_reports_and_fills_the_gap() {
    take_over_with_the_wrong_clock(MINUTE_S);
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn a_successor_whose_clock_is_behind_reports_and_fills_the_gap() {
    take_over_with_the_wrong_clock(-MINUTE_S);
}
