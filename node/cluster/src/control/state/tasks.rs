//! The commands of connectors that run as tasks. Such a connector belongs to no writer.

use std::collections::BTreeMap;

use twinfeed_model::{
    command::Outcome,
    connector::{Config, Connector, TargetState},
    ids::{Epoch, NodeId, WriterId},
    task::{TaskAssignment, TaskId, TaskLayout, TaskSet},
};

use super::{Stamp, State, no_node, refused};
use crate::control::limits::TASKS_PER_CONNECTOR_MAX;

/// A task of a connector that should be running.
#[derive(Debug, Clone, Copy)]
pub struct Task<'a> {
    pub connector: &'a Connector,
    pub set: &'a TaskSet,
    pub index: u32,
    pub assignment: Option<TaskAssignment>,
}

impl Task<'_> {
    pub fn id(&self) -> TaskId {
        TaskId { connector: self.connector.name.clone(), index: self.index }
    }

    pub fn node(&self) -> Option<NodeId> {
        self.assignment.map(|now| now.node)
    }

    /// Returns the epoch under which it runs: that of its assignment, or of the connector's last change if that is later.
    pub fn epoch(&self) -> Epoch {
        self.assignment.map_or(Epoch(0), |now| now.epoch.max(self.connector.reopened))
    }
}

impl State {
    /// Returns the tasks by connector. A connector without an entry is a WebSocket stream.
    pub fn task_sets(&self) -> &BTreeMap<String, TaskSet> {
        &self.tasks
    }

    /// Returns the tasks of one connector, whatever its target state.
    pub fn tasks_of<'a>(&'a self, name: &str) -> impl Iterator<Item = Task<'a>> + use<'a> {
        let found = self.connectors.get(name).zip(self.tasks.get(name));
        found.into_iter().flat_map(|(connector, set)| {
            (0..).zip(&set.assignments).map(move |(index, now)| Task { connector, set, index, assignment: *now })
        })
    }

    /// Returns the tasks that should be running.
    pub fn running_tasks(&self) -> impl Iterator<Item = Task<'_>> {
        let all = self.tasks.keys().flat_map(|name| self.tasks_of(name));
        all.filter(|task| task.connector.target == TargetState::Running)
    }

    pub(super) fn create_task_connector(
        &mut self,
        name: &str,
        config: &Config,
        stamp: Stamp,
        target: TargetState,
        layout: &TaskLayout,
    ) -> Outcome {
        if let Err(outcome) = self.check_new_connector(name, config).and_then(|()| check_layout(layout)) {
            return outcome;
        }
        self.insert_connector(name, config, stamp, target, WriterId(String::new()));
        self.lay_out(name, layout);
        Outcome::Done { revision: stamp.log_index }
    }

    pub(super) fn update_task_connector(
        &mut self,
        name: &str,
        config: &Config,
        stamp: Stamp,
        expected_revision: u64,
        layout: &TaskLayout,
    ) -> Outcome {
        match self.connector_at(name, expected_revision) {
            Ok(_) if !self.tasks.contains_key(name) => return other_kind(name),
            Ok(now) if now.config == *config => return Outcome::Done { revision: now.revision },
            Ok(_) => {}
            Err(outcome) => return outcome,
        }
        if let Err(outcome) = self.check_config(name, config).and_then(|()| check_layout(layout)) {
            return outcome;
        }
        self.lay_out(name, layout);
        self.reopen_connector(name, stamp, |connector| {
            connector.config.clone_from(config);
            connector.configured = stamp.log_index;
        })
    }

    /// Sets the number of tasks. Those that remain stay on their nodes, unless the connector is tied to another one.
    pub(super) fn lay_out(&mut self, name: &str, layout: &TaskLayout) {
        let kept = self.tasks.remove(name).filter(|before| before.node == layout.node);
        let mut assignments = kept.map(|before| before.assignments).unwrap_or_default();
        assignments.resize(layout.count as usize, None);
        self.tasks.insert(name.to_owned(), TaskSet { node: layout.node.clone(), assignments });
    }

    pub(super) fn assign_task(
        &mut self,
        log_index: u64,
        task: &TaskId,
        expected_epoch: Epoch,
        node: NodeId,
        by_hand: bool,
    ) -> Outcome {
        let epoch = self.epoch_at(log_index);
        let Some(record) = self.nodes.get(&node) else { return no_node(node) };
        let set = self.tasks.get_mut(&task.connector);
        let Some((tied, now)) = set.and_then(|set| Some((&set.node, set.assignments.get_mut(task.index as usize)?)))
        else {
            return Outcome::NotFound { what: format!("task `{task}`") };
        };
        if let Some(tied) = tied.as_ref().filter(|tied| **tied != record.name) {
            return refused(format!("`{}` runs only on node `{tied}`", task.connector));
        }
        let actual = now.map_or(Epoch(0), |now| now.epoch);
        if actual != expected_epoch {
            return Outcome::Conflict { expected: expected_epoch.0, actual: actual.0 };
        }
        *now = Some(TaskAssignment { node, epoch, by_hand });
        Outcome::Done { revision: log_index }
    }

    pub(super) fn unassign_tasks_of(&mut self, node: NodeId) {
        for assignment in self.tasks.values_mut().flat_map(|set| &mut set.assignments) {
            assignment.take_if(|now| now.node == node);
        }
    }
}

pub(super) fn check_layout(layout: &TaskLayout) -> Result<(), Outcome> {
    if (1..=TASKS_PER_CONNECTOR_MAX).contains(&layout.count) {
        return Ok(());
    }
    Err(refused(format!("a connector has 1 to {TASKS_PER_CONNECTOR_MAX} tasks, not {}", layout.count)))
}

pub(super) fn other_kind(name: &str) -> Outcome {
    refused(format!("`{name}` cannot change between a WebSocket connector and another class: delete it first"))
}
