//! Tests of the decisions to merge writers and to separate a stream.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use twinfeed_cluster::control;
use twinfeed_model::{
    command::{Command, Proposal},
    connector::{Config, NodeRecord, TargetState},
    ids::{ClusterId, Epoch},
};

use super::*;

/// Returns a cluster of one node, which owns the eight writers of these connectors. Each connector has its own topic.
/// The cluster has version 3, in which slow connectors do not start together.
fn cluster(connectors: usize) -> State {
    let mut state = State::default();
    let mut log_index = 0;
    let mut apply = |state: &mut State, command| {
        log_index += 1;
        state.apply(log_index, &Proposal { request_id: String::new(), asked: 0, proposed_at_ms: 1, command });
    };
    apply(
        &mut state,
        Command::InitCluster {
            id: ClusterId("id".to_owned()),
            name: "x".to_owned(),
            version: 3,
            epoch_floor: Epoch(0),
        },
    );
    apply(&mut state, Command::PutNode { node: NodeRecord { id: 1, name: "n1".to_owned(), ..NodeRecord::default() } });
    for name in (0..connectors).map(|number| format!("c{number}")) {
        let config = Config::from([("kafka.topic".to_owned(), name.clone())]);
        apply(&mut state, Command::CreateConnector { name, config, target: TargetState::Running });
    }
    for writer in state.writers().clone().into_keys() {
        let assign =
            Command::Assign { writer, expected_epoch: Epoch(0), expected_standby: None, owner: Some(1), standby: None };
        apply(&mut state, assign);
    }
    state
}

/// Returns the first step within a minute, and its second. `report` gives a connector's report at a second.
fn first_step(state: &State, report: impl Fn(&str, u64) -> WriterReport) -> Option<(u64, Step)> {
    let roles: Vec<_> = state.writers().keys().map(|id| (id, control::role(state, 1, id).unwrap())).collect();
    let mut regrouping = Regrouping::default();
    (0..60).find_map(|second| {
        let reports =
            |spec: &RoleSpec| spec.streams.keys().map(|name| (name.clone(), report(name, second).into())).collect();
        let owned: Vec<_> = roles.iter().map(|(id, spec)| OwnedWriter { id, spec, reports: reports(spec) }).collect();
        Some((second, regrouping.next(state, &owned, second * 1_000)?))
    })
}

fn received(messages: u64, bytes: u64) -> WriterReport {
    let mut report = WriterReport { delivering: true, ..WriterReport::default() };
    report.tally.received = messages;
    report.tally.received_bytes = bytes;
    report
}

#[test]
fn the_smallest_slow_writers_merge_after_ten_seconds() {
    let Some((10, Step::Merge(merge))) = first_step(&cluster(14), |_, second| received(20 * second, 0)) else {
        panic!("no merge at the tenth second");
    };
    assert_eq!(merge.connectors().collect::<Vec<_>>(), ["c7"], "only c6 and c7 have a writer to themselves");
}

#[test]
fn a_burst_restarts_the_wait() {
    let step = first_step(&cluster(7), |_, second| received(if second < 7 { 0 } else { 9_000 }, 0));
    assert!(matches!(step, Some((17, Step::Merge(_)))), "{step:?}");
}

#[test]
fn writers_stay_apart_if_they_are_few_busy_large_spilling_aligning_or_not_writing() {
    assert_eq!(first_step(&cluster(6), |_, _| received(0, 0)), None);
    assert_eq!(first_step(&cluster(8), |_, second| received(6_000 * second, 0)), None);
    assert_eq!(first_step(&cluster(8), |_, second| received(10 * second, 6_000_000 * second)), None, "large messages");
    assert_eq!(first_step(&cluster(8 * 17), |_, _| received(0, 0)), None, "34 connectors");
    assert_eq!(first_step(&cluster(8), |_, _| WriterReport::default()), None);
    let mut spilling = received(0, 0);
    spilling.tally.spilled_bytes_max = 1;
    assert_eq!(first_step(&cluster(8), |_, _| spilling.clone()), None);
    assert_eq!(first_step(&cluster(8), |_, _| WriterReport { standby: Some(2), ..received(0, 0) }), None, "aligning");
}

#[test]
fn a_fast_stream_leaves_a_writer_only_if_it_shares_it() {
    let report = |name: &str, second| received(if name == "c8" || name == "c1" { 60_000 * second } else { 0 }, 0);
    assert_eq!(first_step(&cluster(9), report), Some((3, Step::Separate("c8".to_owned()))));
    assert!(matches!(first_step(&cluster(8), report), Some((10, Step::Merge(_)))));
}

#[test]
fn a_writer_that_is_fast_with_many_moderate_streams_gives_one_up() {
    let step = first_step(&cluster(8 * 32), |_, second| received(2_000 * second, 0));
    assert!(matches!(step, Some((3, Step::Separate(_)))), "{step:?}");
}
