//! A node whose clock is a minute ahead vouches for no message that is lost after it has gone.

use std::fs;

use twinfeed_chaos::{harness::build_shim, testing::TestCluster};

use crate::providers::recorded::{NO_KEYS, Recorded, by_period, let_messages_pass};

const SHIM: &str = include_str!("../../src/scenarios/clock_shim.c");
const NODES: [&str; 3] = ["n1", "n2", "n3"];
const AHEAD: &str = "n3";
const AHEAD_S: i64 = 60;

/// Moves the stream to the node whose clock is ahead, and lets that write records and checkpoints.
fn write_with_the_wrong_clock(cluster: &TestCluster, recorded: &Recorded) {
    cluster.wait_until("the move", || {
        let is_moved =
            cluster.is_redundant(&recorded.name).and_then(|it| it.status).is_some_and(|it| it.owner == AHEAD);
        // A move is refused until the stream is redundant.
        let _ = (!is_moved).then(|| cluster.admin.failover(&recorded.name, AHEAD));
        is_moved
    });
    recorded.wait_history(cluster, "a warning about the clock", |history| {
        let is_named = |note: &String| note.contains(&format!("the clock of {AHEAD} is")) && note.contains("ahead");
        history.clock_ahead_ms.abs_diff(AHEAD_S * 1_000) <= 2_000 && history.notes.iter().any(is_named)
    });
    let records = cluster.records(&recorded.name).len();
    cluster.wait_until("more records", || cluster.records(&recorded.name).len() > records + 100);
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_loss_is_a_gap_after_a_takeover_from_a_clock_that_is_ahead_and_after_that_clock_is_corrected() {
    let clocks = tempfile::tempdir().unwrap();
    let library = build_shim(clocks.path(), SHIM).unwrap().display().to_string();
    let offset = clocks.path().join(AHEAD);
    fs::write(&offset, AHEAD_S.to_ne_bytes()).unwrap();
    let offsets = clocks.path().join("{node}").display().to_string();
    let mut cluster = TestCluster::start_with(NODES.len(), &[("LD_PRELOAD", &library), ("CLOCK_OFFSET", &offsets)]);
    let recorded = Recorded::create(&cluster, "clocks", NO_KEYS, by_period).trading(&cluster, 1);

    write_with_the_wrong_clock(&cluster, &recorded);
    recorded.provider.set_down(true);
    cluster.kill(AHEAD).unwrap();
    let lost_in_takeover = let_messages_pass(&cluster, &[&recorded]);
    recorded.provider.set_down(false);
    recorded.wait_gap(&cluster, &lost_in_takeover);

    cluster.start_node(AHEAD).unwrap();
    write_with_the_wrong_clock(&cluster, &recorded);
    recorded.provider.set_down(true);
    NODES.iter().for_each(|node| cluster.kill(node).unwrap());
    fs::write(&offset, 0_i64.to_ne_bytes()).unwrap();
    let lost_in_restart = let_messages_pass(&cluster, &[&recorded]);
    recorded.provider.set_down(false);
    NODES.iter().for_each(|node| cluster.start_node(node).unwrap());
    for lost in [lost_in_restart, lost_in_takeover] {
        recorded.wait_gap(&cluster, &lost);
        recorded.assert_none_written(&cluster, &lost);
    }
}
