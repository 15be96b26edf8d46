//! Tests of the steps by which node 3 replaces node 2 as the standby of node 1.

use std::sync::Arc;

use twinfeed_model::{
    command::{Command, Proposal},
    connector::NodeRecord,
    report::{NodeReport, WriterReport},
};

use super::*;
use crate::coordinator::facts::{
    self,
    tests::{fixture, outdated},
};

struct Case {
    state: State,
    reports: Reports,
    handovers: Handovers,
    dead: Option<NodeId>,
    need: MoveNecessity,
}

impl Case {
    /// A busy, redundant stream, and a third node without a role.
    fn new(need: MoveNecessity) -> Self {
        let (state, mut reports) = fixture(|owner, standby| {
            outdated(owner, standby);
            owner.delivering = true;
            owner.records_per_second = 100.0;
        });
        reports.insert(3, NodeReport { id: 3, make_before_break: true, ..NodeReport::default() }.into());
        let mut case = Self { state, reports, handovers: Handovers::default(), dead: None, need };
        case.apply(Command::PutNode { node: NodeRecord { id: 3, name: "n3".to_owned(), ..NodeRecord::default() } });
        case
    }

    /// Like `new`, with the third node as second standby, connected but without a position.
    fn with_reserve(need: MoveNecessity) -> Self {
        let mut case = Self::new(need);
        let HandoverStep::Reserve(SecondStandbyChange { writer, epoch, node }) = case.replace(0) else {
            panic!("no second standby was chosen")
        };
        assert_eq!(node, Some(3));
        case.apply(Command::Reserve { writer, expected_epoch: epoch, node });
        assert_eq!(case.replace(0), HandoverStep::Wait);
        let report = WriterReport { redundant: false, ..case.stream(2).clone() };
        case.node(3).streams.insert("prices".to_owned(), Arc::new(report));
        case
    }

    fn apply(&mut self, command: Command) {
        self.state.apply(100, &Proposal { request_id: String::new(), asked: 0, proposed_at_ms: 0, command });
    }

    fn node(&mut self, id: NodeId) -> &mut NodeReport {
        Arc::make_mut(self.reports.get_mut(&id).expect("a member"))
    }

    fn stream(&mut self, id: NodeId) -> &mut WriterReport {
        Arc::make_mut(self.node(id).streams.get_mut("prices").expect("it runs there"))
    }

    fn step(&mut self, placement: Placement, now_ms: u64) -> HandoverStep {
        let liveness = |id| if self.dead == Some(id) { Liveness::Dead } else { Liveness::Up };
        let nodes = facts::nodes(&self.state, &self.reports, 1, liveness);
        let writer = facts::writers(&self.state, &self.reports, |_| false).remove(0);
        let cluster = HandoverInputs { state: &self.state, reports: &self.reports, nodes: &nodes, now_ms };
        self.handovers.begin_round();
        self.handovers.step(&cluster, &writer, placement, self.need)
    }

    fn replace(&mut self, now_ms: u64) -> HandoverStep {
        self.step(placed(1, Some(3)), now_ms)
    }
}

fn placed(owner: NodeId, standby: Option<NodeId>) -> Placement {
    Placement { writer: WriterId("prices".to_owned()), owner: Some(owner), standby }
}

fn replaced() -> HandoverStep {
    HandoverStep::Assign(placed(1, Some(3)))
}

#[test]
fn a_standby_is_closed_when_its_successor_has_a_position_and_the_stream_is_not_at_risk() {
    let mut case = Case::with_reserve(MoveNecessity::Optional);
    assert_eq!([case.replace(0), case.replace(OVERLAP_MS)], [HandoverStep::Wait, HandoverStep::Wait]);
    case.stream(3).redundant = true;
    case.stream(1).covered = false;
    assert_eq!(case.replace(OVERLAP_MS), HandoverStep::Wait);
    case.stream(1).covered = true;
    assert_eq!(case.replace(OVERLAP_MS), replaced());
}

#[test]
fn on_a_slow_feed_an_unbroken_overlap_is_enough() {
    let mut case = Case::with_reserve(MoveNecessity::Optional);
    case.stream(1).records_per_second = 0.1;
    assert_eq!(case.replace(0), HandoverStep::Wait);
    case.stream(3).subscription.connected = false;
    assert_eq!(case.replace(500), HandoverStep::Wait);
    case.stream(3).subscription.connected = true;
    let steps = [1_000, 1_000 + OVERLAP_MS - 1, 1_000 + OVERLAP_MS].map(|now_ms| case.replace(now_ms));
    assert_eq!(steps, [HandoverStep::Wait, HandoverStep::Wait, replaced()]);
}

#[test]
fn a_successor_that_never_gets_ready_ends_a_move_for_balance_and_only_delays_a_drain() {
    for (need, last) in [(MoveNecessity::Optional, HandoverStep::Abandon), (MoveNecessity::Required, replaced())] {
        let mut case = Case::with_reserve(need);
        assert_eq!([case.replace(WAIT_MS_MAX - 1), case.replace(WAIT_MS_MAX)], [HandoverStep::Wait, last]);
        assert_eq!(
            case.handovers.is_empty(),
            need == MoveNecessity::Optional,
            "an abandoned second standby is released"
        );
    }
    let mut case = Case::with_reserve(MoveNecessity::Required);
    case.node(2).leaving = true;
    assert_eq!(case.replace(STOPPING_WAIT_MS_MAX), replaced());
}

#[test]
fn the_only_connected_subscription_is_never_closed() {
    let mut case = Case::with_reserve(MoveNecessity::Required);
    case.stream(1).subscription.connected = false;
    case.stream(1).covered = false;
    case.stream(3).subscription.connected = false;
    assert_eq!(case.replace(10 * WAIT_MS_MAX), HandoverStep::Wait);
    case.stream(3).subscription.connected = true;
    assert_eq!(case.replace(10 * WAIT_MS_MAX), replaced());
    assert_eq!(case.step(placed(1, None), 10 * WAIT_MS_MAX), HandoverStep::Wait, "also without a successor");
    case.stream(1).subscription.connected = true;
    assert_eq!(case.step(placed(1, None), 10 * WAIT_MS_MAX), HandoverStep::Assign(placed(1, None)));
}

#[test]
fn a_drained_owner_swaps_roles_with_its_standby_first() {
    assert_eq!(
        Case::new(MoveNecessity::Required).step(placed(2, Some(3)), 0),
        HandoverStep::Assign(placed(2, Some(1)))
    );
}

#[test]
fn the_reaction_to_a_fault_is_not_delayed() {
    for (dead, to) in [(2, placed(1, Some(3))), (1, placed(2, Some(3)))] {
        let mut case = Case { dead: Some(dead), ..Case::new(MoveNecessity::Required) };
        assert_eq!(case.step(to.clone(), 0), HandoverStep::Assign(to));
    }
    let mut case = Case::new(MoveNecessity::Required);
    case.stream(1).stalled_ms = facts::STALLED_MS_MAX;
    assert_eq!(case.step(placed(2, Some(3)), 0), HandoverStep::Assign(placed(2, Some(3))));
}

#[test]
fn a_node_of_an_older_release_is_not_waited_for() {
    for (need, step) in [(MoveNecessity::Optional, HandoverStep::Abandon), (MoveNecessity::Required, replaced())] {
        let mut case = Case::new(need);
        case.node(3).make_before_break = false;
        assert_eq!(case.replace(0), step);
    }
}
