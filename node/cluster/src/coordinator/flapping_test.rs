//! Simulates ten minutes of a cluster with facts, damping, placement, balance and state combined as in the actor. In the
//! first test the network to Kafka flaps: each flap would move every affected stream, and damping allows only a few
//! moves. In the second the cluster is healthy but unbalanced, as after restarts.

use std::{collections::BTreeMap, sync::Arc};

use twinfeed_model::{
    command::{Command, Outcome, Proposal},
    connector::{Assignment, Config, Connector, NodeRecord, TargetState},
    ids::{NodeId, WriterId},
    report::{NodeReport, Role, SubscriptionReport, WriterReport},
};

use super::{balance::Balance, damping::Damping, facts};
use crate::control::{Liveness, Placement, State, WriterFacts, solve};

const NODES: NodeId = 9;
const STEP_MS: u64 = 1_000;
const LASTS_MS: u64 = 600_000;
/// Flap period. Each node cannot reach Kafka for a third of it, one node after the other.
const TURN_MS: u64 = 30_000;
const ALIGNED_AFTER_MS: u64 = 2_000;
/// Holds of 10, 20, 40, 80, 160 and 300 s end after more than ten minutes.
const MOVES_MAX: usize = 6;

/// Returns for how long the node has been able (`Ok`) or unable (`Err`) to reach Kafka.
fn reach(node: NodeId, now_ms: u64) -> Result<u64, u64> {
    let in_turn_ms = (now_ms + node * TURN_MS / NODES) % TURN_MS;
    if in_turn_ms < TURN_MS / 3 { Err(in_turn_ms) } else { Ok(in_turn_ms - TURN_MS / 3) }
}

struct Cluster {
    state: State,
    network_turns: bool,
    balance: Balance,
    log_index: u64,
    assigned_at_ms: BTreeMap<WriterId, u64>,
}

impl Cluster {
    fn new(network_turns: bool) -> Self {
        let state = State::default();
        let assigned_at_ms = BTreeMap::new();
        let mut cluster = Self { state, network_turns, balance: Balance::default(), log_index: 0, assigned_at_ms };
        for id in 1..=NODES {
            cluster
                .apply(Command::PutNode { node: NodeRecord { id, name: format!("n{id}"), ..NodeRecord::default() } });
        }
        for n in 0..100 {
            let name = format!("c{n}");
            let config = Config::new();
            cluster.apply(Command::CreateConnector { name, config, target: TargetState::Running });
        }
        cluster
    }

    fn apply(&mut self, command: Command) {
        self.log_index += 1;
        let proposal = Proposal { request_id: String::new(), asked: 0, proposed_at_ms: 0, command };
        assert_eq!(self.state.apply(self.log_index, &proposal), Outcome::Done { revision: self.log_index });
    }

    /// Returns the reports of a stream's owner and standby.
    fn reports_of(&self, connector: &Connector, current: &Assignment, now_ms: u64) -> [(NodeId, WriterReport); 2] {
        let redundant = now_ms >= self.assigned_at_ms[&connector.writer] + ALIGNED_AFTER_MS;
        let report = |role| WriterReport {
            role,
            epoch: connector.epoch(current),
            revision: connector.revision,
            subscription: SubscriptionReport { connected: true, ..SubscriptionReport::default() },
            standby: current.standby,
            redundant,
            covered: redundant,
            kafka_connected: true,
            delivering: true,
            ..WriterReport::default()
        };
        let standby = current.standby.expect("there are enough nodes");
        let reach = |node| if self.network_turns { reach(node, now_ms) } else { Ok(now_ms) };
        let stalled_ms = reach(current.owner).err();
        let kafka_reached_ms = reach(standby).ok();
        let owner = WriterReport { stalled_ms: stalled_ms.unwrap_or(0), ..report(Role::Owner) };
        let other_side = WriterReport { kafka_reached_ms: kafka_reached_ms.unwrap_or(0), ..report(Role::Standby) };
        [(current.owner, owner), (standby, other_side)]
    }

    fn reports(&self, now_ms: u64) -> facts::Reports {
        let mut reports: BTreeMap<NodeId, NodeReport> =
            (1..=NODES).map(|id| (id, NodeReport { id, ..NodeReport::default() })).collect();
        for connector in self.state.connectors().values() {
            let Some(now) = &self.state.writers()[&connector.writer].assignment else { continue };
            for (node, report) in self.reports_of(connector, now, now_ms) {
                let streams = &mut reports.get_mut(&node).expect("a member").streams;
                streams.insert(connector.name.clone(), Arc::new(report));
            }
        }
        reports.into_iter().map(|(id, report)| (id, Arc::new(report))).collect()
    }

    fn assign(&mut self, facts: &WriterFacts, placement: Placement, now_ms: u64) {
        let now = facts.assignment.as_ref();
        self.assigned_at_ms.insert(facts.id.clone(), now_ms);
        self.apply(Command::Assign {
            writer: placement.writer,
            expected_epoch: now.map(|now| now.epoch).unwrap_or_default(),
            expected_standby: now.and_then(|now| now.standby),
            owner: placement.owner,
            standby: placement.standby,
        });
    }

    /// Returns the writers that were moved off a live owner.
    fn decide(&mut self, damping: &Damping, now_ms: u64) -> Vec<WriterId> {
        let reports = self.reports(now_ms);
        let nodes = facts::nodes(&self.state, &reports, 1, |_| Liveness::Up);
        let writers = facts::writers(&self.state, &reports, |writer| damping.holds(writer, now_ms));
        let is_calm = self.balance.is_calm(&nodes, &writers, now_ms) && damping.is_calm(now_ms);
        let mut is_settled = true;
        let mut moved = Vec::new();
        for (placement, facts) in solve(&nodes, &writers).into_iter().zip(&writers) {
            let now = facts.assignment.as_ref();
            let owner = now.map(|now| now.owner);
            let standby = now.and_then(|now| now.standby);
            if (owner, standby) == (placement.owner, placement.standby) {
                continue;
            }
            is_settled = false;
            moved.extend(owner.filter(|_| owner != placement.owner).map(|_| facts.id.clone()));
            self.assign(facts, placement, now_ms);
        }
        if let Some(step) = self.balance.next(&nodes, &writers, is_settled && is_calm, now_ms) {
            self.balance.assigned(now_ms);
            let facts = writers.iter().find(|facts| facts.id == step.writer).expect("one of them");
            moved.extend(facts.assignment.iter().filter(|now| Some(now.owner) != step.owner).map(|_| facts.id.clone()));
            self.assign(facts, step, now_ms);
        }
        moved
    }

    /// Returns each node's number of owner roles and standby roles.
    fn carried(&self) -> Vec<(usize, usize)> {
        let now: Vec<&Assignment> = self.state.writers().values().filter_map(|w| w.assignment.as_ref()).collect();
        let owned = |id| now.iter().filter(|now| now.owner == id).count();
        (1..=NODES).map(|id| (owned(id), now.iter().filter(|now| now.standby == Some(id)).count())).collect()
    }
}

/// Returns how often each writer was moved.
fn moves(is_damped: bool) -> Vec<usize> {
    let mut cluster = Cluster::new(true);
    let mut damping = Damping::default();
    let mut moves: BTreeMap<WriterId, usize> = BTreeMap::new();
    for now_ms in (0..LASTS_MS).step_by(STEP_MS as usize) {
        for writer in cluster.decide(&damping, now_ms) {
            if is_damped {
                damping.moved(&writer, now_ms);
            }
            *moves.entry(writer).or_default() += 1;
        }
    }
    moves.into_values().collect()
}

#[test]
fn a_flapping_network_moves_each_stream_only_a_few_times() {
    let damped = moves(true);
    let undamped = moves(false);
    assert!(damped.len() > 8 * NODES as usize / 2, "a standby that reaches Kafka helps");
    assert!(damped.iter().all(|moves| *moves <= MOVES_MAX), "{damped:?}");
    assert!(undamped.iter().any(|moves| *moves > 3 * MOVES_MAX), "the scenario causes too few moves: {undamped:?}");
}

#[test]
fn after_restarts_owners_spread_out_again_one_after_the_other() {
    let mut cluster = Cluster::new(false);
    let damping = Damping::default();
    // It shares its writer with a connector that has two subscriptions.
    let name = "c99".to_owned();
    let config = [("twinfeed.redundancy".to_owned(), "single".to_owned())];
    let config = config.into_iter().collect();
    cluster.apply(Command::UpdateConnector { name, config, expected_revision: 0, rolls_from: 0, keeps_lines: false });
    let read_once = cluster.state.connectors()["c99"].writer.clone();
    cluster.decide(&damping, 0);
    for facts in facts::writers(&cluster.state, &cluster.reports(0), |_| false) {
        let to = Placement { writer: facts.id.clone(), owner: Some(1), standby: Some(2) };
        cluster.assign(&facts, to, 0);
    }
    let writers = cluster.state.writers().len();
    let mut moves: BTreeMap<WriterId, usize> = BTreeMap::new();
    for now_ms in (0..LASTS_MS).step_by(STEP_MS as usize) {
        for writer in cluster.decide(&damping, now_ms) {
            assert!(now_ms >= 60_000, "moved before the calm period ended");
            *moves.entry(writer).or_default() += 1;
        }
        let in_move =
            cluster.assigned_at_ms.values().filter(|at_ms| **at_ms > 0 && **at_ms + ALIGNED_AFTER_MS > now_ms);
        assert!(in_move.count() <= 1, "a second writer is at risk");
    }
    assert_eq!(cluster.carried(), vec![(writers / NODES as usize, writers / NODES as usize); NODES as usize]);
    assert!(moves.values().all(|moves| *moves == 1), "{moves:?}");
    assert!(!moves.contains_key(&read_once), "a single subscription would miss messages");
}
