//! Placement of tasks on nodes. A task's input can be read again and its output is fenced, so it needs no standby, and a
//! move only stops it on one node and starts it on another.

use std::collections::BTreeMap;

use twinfeed_model::{command::Command, ids::NodeId};

use super::{
    placement_model::{Liveness, NodeFacts},
    state::{State, Task},
};

/// Returns the assignments for tasks without a node, and for those whose node is dead or draining. If there are none and
/// `may_balance` is set, returns at most one move from the busiest node to the least busy one.
pub(crate) fn place_tasks(state: &State, nodes: &[NodeFacts], may_balance: bool) -> Vec<Command> {
    let mut loads: BTreeMap<NodeId, usize> = nodes.iter().filter(|it| it.takes_work()).map(|it| (it.id, 0)).collect();
    for node in state.running_tasks().filter_map(|task| task.node()) {
        loads.entry(node).and_modify(|load| *load += 1);
    }
    let keeps_work = |id| nodes.iter().any(|it| it.id == id && it.liveness != Liveness::Dead && !it.draining);
    let mut commands = Vec::new();
    for task in state.running_tasks() {
        let to = match &task.set.node {
            // Its files are there, so it waits for that node, and stays on it during a drain.
            Some(name) => state.node_named(name).map(|node| node.id).filter(|id| task.node() != Some(*id)),
            None if task.node().is_some_and(keeps_work) => None,
            None => least_busy(&loads, nodes),
        };
        if let Some(to) = to {
            loads.entry(to).and_modify(|load| *load += 1);
            commands.push(assign(&task, to));
        }
    }
    if commands.is_empty() && may_balance {
        commands.extend(balancing_move(state, &loads, nodes));
    }
    commands
}

/// On a tie it avoids the leader, whose tasks would also wait for an election when it dies.
fn least_busy(loads: &BTreeMap<NodeId, usize>, nodes: &[NodeFacts]) -> Option<NodeId> {
    nodes.iter().filter_map(|node| Some((loads.get(&node.id)?, node.leads, node.id))).min().map(|(.., id)| id)
}

fn balancing_move(state: &State, loads: &BTreeMap<NodeId, usize>, nodes: &[NodeFacts]) -> Option<Command> {
    let to = least_busy(loads, nodes)?;
    let movable = state.running_tasks().filter(|task| task.set.node.is_none());
    let loaded =
        movable.filter_map(|task| Some((*loads.get(&task.assignment.filter(|now| !now.by_hand)?.node)?, task)));
    let (load, task) = loaded.max_by_key(|(load, _)| *load)?;
    (load > loads[&to] + 1).then(|| assign(&task, to))
}

fn assign(task: &Task<'_>, node: NodeId) -> Command {
    let expected_epoch = task.assignment.map(|now| now.epoch).unwrap_or_default();
    Command::AssignTask { task: task.id(), expected_epoch, node, by_hand: false }
}

#[cfg(test)]
mod tests {
    use twinfeed_model::{
        command::{Outcome, Proposal},
        connector::{Config, NodeRecord, TargetState},
        ids::{ClusterId, Epoch},
        task::TaskLayout,
    };

    use super::*;

    struct Cluster {
        state: State,
        index: u64,
        nodes: Vec<NodeFacts>,
    }

    impl Cluster {
        /// Three nodes, and a connector `c` with this layout.
        fn new(count: u32, node: Option<&str>) -> Self {
            let facts =
                |id| NodeFacts { id, zone: String::new(), liveness: Liveness::Up, draining: false, leads: id == 1 };
            let mut cluster = Self { state: State::default(), index: 0, nodes: [1, 2, 3].map(facts).into() };
            cluster.apply(Command::bootstrap(ClusterId("c".to_owned()), "c".to_owned(), Epoch(0)));
            for id in 1..=3 {
                cluster
                    .apply(Command::PutNode { node: NodeRecord { id, name: format!("n{id}"), ..Default::default() } });
            }
            let name = "c".to_owned();
            let layout = TaskLayout { count, node: node.map(str::to_owned) };
            cluster.apply(Command::CreateTaskConnector {
                name,
                config: Config::new(),
                target: TargetState::Running,
                layout,
            });
            cluster
        }

        fn apply(&mut self, command: Command) -> Outcome {
            self.index += 1;
            self.state.apply(self.index, &Proposal { request_id: String::new(), asked: 0, proposed_at_ms: 0, command })
        }

        /// Applies placements until there are none, and returns the number of tasks on each node.
        fn settle(&mut self, may_balance: bool) -> [usize; 3] {
            for _ in 0..20 {
                for command in place_tasks(&self.state, &self.nodes, may_balance) {
                    assert!(matches!(self.apply(command), Outcome::Done { .. }));
                }
            }
            assert_eq!(place_tasks(&self.state, &self.nodes, may_balance), []);
            [1, 2, 3].map(|id| self.state.running_tasks().filter(|task| task.node() == Some(id)).count())
        }
    }

    #[test]
    fn tasks_spread_leave_dead_and_draining_nodes_and_return_only_for_balance() {
        let mut cluster = Cluster::new(6, None);
        assert_eq!(cluster.settle(false), [2, 2, 2]);
        cluster.nodes[0].liveness = Liveness::Silent;
        assert_eq!(cluster.settle(false), [2, 2, 2]);
        cluster.nodes[0].liveness = Liveness::Dead;
        assert_eq!(cluster.settle(false), [0, 3, 3]);
        cluster.nodes[1].draining = true;
        assert_eq!(cluster.settle(false), [0, 0, 6]);
        cluster.nodes[0].liveness = Liveness::Up;
        cluster.nodes[1].draining = false;
        assert_eq!(cluster.settle(false), [0, 0, 6]);
        assert_eq!(cluster.settle(true), [2, 2, 2]);
    }

    #[test]
    fn a_task_that_is_tied_to_a_node_runs_nowhere_else() {
        let mut cluster = Cluster::new(3, Some("n2"));
        assert_eq!(cluster.settle(true), [0, 3, 0]);
        cluster.nodes[1].liveness = Liveness::Dead;
        cluster.nodes[1].draining = true;
        assert_eq!(cluster.settle(true), [0, 3, 0]);
        let elsewhere = assign(&cluster.state.running_tasks().next().unwrap(), 1);
        assert!(matches!(cluster.apply(elsewhere), Outcome::Refused { .. }));
        cluster.apply(Command::RemoveNode { id: 2 });
        assert_eq!(cluster.settle(true), [0, 0, 0]);
    }

    #[test]
    fn every_move_and_change_raises_the_epoch_and_a_stale_decision_is_refused() {
        let mut cluster = Cluster::new(1, None);
        let stale = place_tasks(&cluster.state, &cluster.nodes, false).remove(0);
        cluster.settle(false);
        assert!(matches!(cluster.apply(stale), Outcome::Conflict { .. }));
        let epoch = |cluster: &Cluster| cluster.state.running_tasks().next().unwrap().epoch();
        let first = epoch(&cluster);
        let config = [("a".to_owned(), "b".to_owned())].into();
        let layout = TaskLayout { count: 2, node: None };
        cluster.apply(Command::UpdateTaskConnector { name: "c".to_owned(), config, expected_revision: 0, layout });
        let second = epoch(&cluster);
        assert_eq!(cluster.settle(false), [0, 1, 1]);
        cluster.nodes[1].liveness = Liveness::Dead;
        cluster.settle(false);
        assert!(first < second && second < epoch(&cluster));
        assert_eq!(State::from_json(&cluster.state.to_json()).unwrap(), cluster.state);
        cluster.apply(Command::DeleteConnector { name: "c".to_owned(), expected_revision: 0 });
        assert!(cluster.state.task_sets().is_empty());
    }
}
