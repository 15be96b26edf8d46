//! What a node reports when it cannot see the others, and which nodes export a stream's risk.

use std::sync::Arc;

use twinfeed_model::{
    command::Command,
    ids::{NodeId, WriterId},
    report::ClusterView,
};

use super::{
    condition_test::{Case, OWNER, SPARE, STANDBY},
    *,
};

/// Returns the snapshot of node `me`, whose last view is that of `case`, while it takes `leader` for the leader.
fn seen_by(case: &Case, me: NodeId, leader: Option<NodeId>) -> ClusterSnapshot {
    let view: ClusterView = case.snapshot.view.clone();
    let own = Arc::unwrap_or_clone(view.nodes[&me].report.clone());
    let raft = RaftPosition { node_id: me, leader, ..RaftPosition::default() };
    ClusterSnapshot::new(case.snapshot.state.clone(), raft, view, || own)
}

/// Makes the spare node a second standby that holds everything.
fn add_second_standby(case: &mut Case) {
    let writer = WriterId("trades".to_owned());
    let expected_epoch = case.report(OWNER).epoch;
    case.apply(Command::Reserve { writer, expected_epoch, node: Some(SPARE) });
    let report = case.streams(STANDBY).clone();
    *case.streams(SPARE) = report;
}

#[test]
fn without_the_current_leaders_view_a_node_reports_only_what_it_sees_itself() {
    let case = Case::new();
    for (me, state, visible, message) in [
        (OWNER, ConnectorState::Running, [true, false], "the state of standby n2 is unknown; nothing lost"),
        (STANDBY, ConnectorState::Unknown, [false, true], "state unknown: n2 cannot see owner n1; n2 reads the feed"),
        (SPARE, ConnectorState::Unknown, [false, false], "state unknown: n3 cannot see owner n1"),
    ] {
        // No leader, or one whose view has not arrived.
        for leader in [None, Some(OWNER)] {
            let snapshot = seen_by(&case, me, leader);
            let condition = Condition::of(&snapshot, case.connector());
            assert_eq!((condition.state, condition.at_risk, condition.faults_covered), (state, true, 0));
            assert!(condition.message().starts_with(message), "{}", condition.message());
            let reported: Vec<bool> = condition.subscriptions().iter().map(|it| it.report.is_some()).collect();
            assert_eq!(reported, visible);
            for member in members(&snapshot) {
                assert_eq!(member.state, if member.record.id == me { NodeState::Up } else { NodeState::Unknown });
            }
            let problems = cluster_problems(&snapshot).join("\n");
            assert!(problems.ends_with("is unknown") && !problems.contains("node remove"), "{problems}");
        }
    }
}

#[test]
fn a_second_standby_covers_a_fault_only_while_another_node_reads_the_feed() {
    let mut case = Case::new();
    add_second_standby(&mut case);
    let covered = |case: &Case, leader| Condition::of(&seen_by(case, SPARE, leader), case.connector()).faults_covered;
    assert_eq!((covered(&case, Some(SPARE)), covered(&case, None)), (2, 0));
    case.node(OWNER).up = false;
    assert_eq!(covered(&case, Some(SPARE)), 1);
    case.node(STANDBY).up = false;
    assert_eq!(covered(&case, Some(SPARE)), 0);
}

#[test]
fn an_owners_report_on_a_former_standby_proves_nothing() {
    let mut case = Case::new();
    case.report(OWNER).standby = Some(SPARE);
    assert!(Condition::of(&case.snapshot, case.connector()).at_risk);
}

#[test]
fn the_risk_is_exported_by_the_owner_and_in_its_absence_by_the_others() {
    type Change = fn(&mut Case);
    let cases: [(Change, Option<NodeId>, [Option<bool>; 3]); 5] = [
        (|_| {}, Some(SPARE), [Some(false), None, None]),
        // Only the standby knows that its buffer has overflowed.
        (|case| case.report(STANDBY).redundant = false, Some(SPARE), [Some(true), None, None]),
        (|case| case.node(OWNER).up = false, Some(SPARE), [Some(true); 3]),
        (|case| case.assign(None, None), Some(SPARE), [None, None, Some(true)]),
        (|_| {}, None, [Some(true), Some(true), None]),
    ];
    for (number, (change, leader, expected)) in cases.into_iter().enumerate() {
        let mut case = Case::new();
        change(&mut case);
        let exported = [OWNER, STANDBY, SPARE].map(|me| {
            let snapshot = seen_by(&case, me, leader);
            let condition = Condition::of(&snapshot, case.connector());
            condition.is_risk_exported().then_some(condition.at_risk)
        });
        assert_eq!(exported, expected, "case {number}");
    }
}
