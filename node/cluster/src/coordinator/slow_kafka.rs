//! Keeps writers with their owners while Kafka is slow for several nodes. A takeover then cures nothing, and adds to the
//! brokers' load. Called by `actor`. Pure: time is an argument.
//!
//! An overloaded broker still answers a standby's probe, and now and then a commit is quick. So the evidence is that
//! commits of two nodes wait at the same time, and it is remembered for a while.

use std::collections::{BTreeMap, BTreeSet};

use twinfeed_model::ids::NodeId;

use super::facts::{Reports, pairs, pairs_of, stall_limit_ms, stalls};
use crate::control::{State, WriterFacts};

/// Time for which a node counts as slow after the last evidence.
const SLOW_FOR_MS: u64 = 60_000;
/// An owner that has waited this long is replaced even by a slow node. Kafka has aborted its transaction by then.
const STALLED_MS_MAX: u64 = 20_000;

/// Until when Kafka counts as slow for each node.
#[derive(Debug, Default)]
pub(super) struct SlowKafka {
    until_ms: BTreeMap<NodeId, u64>,
}

impl SlowKafka {
    /// Looks for evidence in the reports of the nodes that are up.
    pub(super) fn observe(&mut self, state: &State, reports: &Reports, is_up: impl Fn(NodeId) -> bool, now_ms: u64) {
        self.until_ms.retain(|_, until_ms| now_ms < *until_ms);
        let mut waiting = BTreeSet::new();
        let mut committing = BTreeSet::new();
        let mut has_stall = false;
        for pair in pairs(state, reports).filter(|pair| is_up(pair.assignment.owner)) {
            // An owner that has yet to write may wait for other reasons, such as the creation of its topic.
            let Some(owner) = pair.owner.filter(|owner| owner.records_committed > 0) else { continue };
            has_stall |= stalls(owner);
            if owner.stalled_ms >= stall_limit_ms(owner) / 2 {
                waiting.insert(pair.assignment.owner);
            } else if owner.records_per_second >= 1.0 {
                committing.insert(pair.assignment.owner);
            }
        }
        if !has_stall || waiting.len() < 2 {
            return;
        }
        // Only a node that keeps committing shows that it would do better.
        for node in state.nodes().keys().filter(|node| waiting.contains(*node) || !committing.contains(*node)) {
            self.until_ms.insert(*node, now_ms + SLOW_FOR_MS);
        }
    }

    /// Holds the writers whose standby is on a slow node. An owner that has restarted is never held.
    pub(super) fn hold_writers(&self, state: &State, reports: &Reports, writers: &mut [WriterFacts]) {
        for facts in writers.iter_mut().filter(|facts| facts.owner_delivers == Some(false) && !facts.owner_forgot) {
            let Some(writer) = state.writers().get(&facts.id) else { continue };
            let standby = writer.assignment.as_ref().and_then(|now| now.standby);
            let is_standby_slow = standby.is_some_and(|standby| self.until_ms.contains_key(&standby));
            let mut owners = pairs_of(state, reports, writer).filter_map(|pair| pair.owner);
            facts.hold |= is_standby_slow && owners.all(|owner| owner.stalled_ms < STALLED_MS_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use twinfeed_model::{
        command::{Command, Proposal},
        connector::{NodeRecord, TargetState},
        ids::{ClusterId, Epoch, WriterId},
        report::{NodeReport, Role, WriterReport},
    };

    use super::*;
    use crate::{
        control::{Liveness, solve},
        coordinator::facts,
    };

    /// The writers, each with its owner and standby.
    const ROLES: [(&str, NodeId, NodeId); 3] = [("a", 1, 2), ("b", 2, 3), ("c", 3, 1)];

    fn cluster() -> State {
        let mut commands = vec![Command::bootstrap(ClusterId("c".to_owned()), "c".to_owned(), Epoch::default())];
        for id in 1..=3 {
            commands.push(Command::PutNode { node: NodeRecord { id, name: format!("n{id}"), ..Default::default() } });
        }
        for (name, owner, standby) in ROLES {
            let config = [("websocket.url", "ws://feed"), ("kafka.topic", name), ("twinfeed.writer", "own")];
            let config = config.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
            commands.push(Command::CreateConnector { name: name.to_owned(), config, target: TargetState::Running });
            commands.push(Command::Assign {
                writer: WriterId(name.to_owned()),
                expected_epoch: Epoch::default(),
                expected_standby: None,
                owner: Some(owner),
                standby: Some(standby),
            });
        }
        let mut state = State::default();
        for (index, command) in (1..).zip(commands) {
            state.apply(index, &Proposal { request_id: String::new(), asked: 0, proposed_at_ms: 0, command });
        }
        state
    }

    /// Returns the owners after a round in which the writers have waited so long, and every standby reaches Kafka.
    fn owners_after(slow: &mut SlowKafka, stalled_ms: [u64; 3], now_ms: u64) -> Vec<NodeId> {
        let state = cluster();
        let mut nodes: BTreeMap<NodeId, NodeReport> = BTreeMap::new();
        for ((name, owner, standby), stalled_ms) in ROLES.into_iter().zip(stalled_ms) {
            let epoch = state.writers()[&WriterId(name.to_owned())].assignment.as_ref().unwrap().epoch;
            let mut report = WriterReport { epoch, redundant: true, ..WriterReport::default() };
            report.subscription.connected = true;
            let of_standby = WriterReport { role: Role::Standby, kafka_reached_ms: stalled_ms, ..report.clone() };
            let of_owner = WriterReport {
                role: Role::Owner,
                records_committed: 1,
                records_per_second: 50.0,
                stalled_ms,
                ..report
            };
            nodes.entry(standby).or_default().streams.insert(name.to_owned(), Arc::new(of_standby));
            nodes.entry(owner).or_default().streams.insert(name.to_owned(), Arc::new(of_owner));
        }
        let reports: Reports = nodes.into_iter().map(|(id, report)| (id, Arc::new(report))).collect();
        let mut writers = facts::writers(&state, &reports, |_| false);
        slow.observe(&state, &reports, |_| true, now_ms);
        slow.hold_writers(&state, &reports, &mut writers);
        let placed = solve(&facts::nodes(&state, &reports, 1, |_| Liveness::Up), &writers);
        placed.iter().map(|placement| placement.owner.unwrap()).collect()
    }

    #[test]
    fn no_owner_is_replaced_while_kafka_is_slow_for_all_nodes_or_was_a_moment_ago() {
        let mut slow = SlowKafka::default();
        assert_eq!(owners_after(&mut slow, [3_000, 1_000, 2_000], 0), [1, 2, 3]);
        assert_eq!(owners_after(&mut slow, [3_000, 0, 0], SLOW_FOR_MS - 1), [1, 2, 3]);
        assert_eq!(owners_after(&mut slow, [STALLED_MS_MAX, 0, 0], SLOW_FOR_MS - 1), [2, 2, 3]);
        assert_eq!(owners_after(&mut slow, [3_000, 0, 0], SLOW_FOR_MS), [2, 2, 3]);
    }

    #[test]
    fn a_standby_whose_node_keeps_committing_takes_over() {
        assert_eq!(owners_after(&mut SlowKafka::default(), [3_000, 0, 0], 0), [2, 2, 3]);
        assert_eq!(owners_after(&mut SlowKafka::default(), [3_000, 3_000, 0], 0), [1, 3, 3]);
    }
}
