//! The condition of the tasks of a file or database connector.

use std::collections::BTreeSet;

use twinfeed_model::{
    connector::TargetState,
    ids::NodeId,
    task::{TaskPhase, TaskReport},
};

use super::{condition::ConnectorState, snapshot::ClusterSnapshot};
use crate::control::Task;

/// The health of one task.
#[non_exhaustive]
pub struct TaskCondition<'a> {
    pub index: u32,
    pub node: Option<NodeId>,
    /// Empty without a node.
    pub node_name: String,
    /// 0 without a node.
    pub epoch: u64,
    /// A task that waits for Kafka or its external system is `Starting`, like a stream that cannot write.
    pub state: ConnectorState,
    /// One line on what is wrong; empty when healthy.
    pub message: String,
    /// What a running task waits for, or what limits its guarantee.
    pub note: String,
    /// Its node's report for the current epoch.
    pub report: Option<&'a TaskReport>,
}

impl<'a> TaskCondition<'a> {
    pub fn of(snapshot: &'a ClusterSnapshot, task: &Task<'_>) -> Self {
        let view = task.node().and_then(|id| snapshot.node(id)).filter(|node| node.up);
        let report = view.and_then(|node| node.report.tasks.get(&task.id().to_string())).map(AsRef::as_ref);
        let report: Option<&TaskReport> = report.filter(|report: &&TaskReport| report.epoch == task.epoch());
        let (state, message) = match task.connector.target {
            TargetState::Paused => (ConnectorState::Paused, String::new()),
            TargetState::Stopped => (ConnectorState::Stopped, String::new()),
            TargetState::Running => judge(snapshot, task, report),
        };
        let note = report.filter(|_| state == ConnectorState::Running).map(|it| it.message.clone()).unwrap_or_default();
        let node_name = task.node().map(|id| snapshot.node_name(id)).unwrap_or_default();
        Self { index: task.index, node: task.node(), node_name, epoch: task.epoch().0, state, message, note, report }
    }

    /// Whether it has met an error, and is retrying.
    pub fn is_waiting(&self) -> bool {
        self.state == ConnectorState::Starting && self.report.is_some_and(|report| report.phase == TaskPhase::Waiting)
    }

    /// Returns when it began to wait, in milliseconds since 1970.
    pub fn waiting_since_ms(&self) -> Option<u64> {
        self.report.filter(|_| self.is_waiting())?.waiting_since_ms()
    }
}

/// The sums over the tasks of a connector.
#[derive(Debug, Default)]
pub struct TaskTotals {
    pub(crate) records_committed: u64,
    pub(crate) records_per_second: f64,
    /// None unless every task knows its own.
    pub lag: Option<u64>,
    pub topics: BTreeSet<String>,
}

impl TaskTotals {
    pub fn of(tasks: &[TaskCondition<'_>]) -> Self {
        let reports = || tasks.iter().filter_map(|task| task.report);
        Self {
            records_committed: reports().map(|report| report.records_committed).sum(),
            records_per_second: reports().fold(0.0, |sum, report| sum + report.records_per_second),
            lag: tasks.iter().map(|task| task.report?.lag).sum::<Option<u64>>().filter(|_| !tasks.is_empty()),
            topics: reports().flat_map(|report| report.topics.iter().cloned()).collect(),
        }
    }
}

/// Returns a text about one of a connector's tasks, with the task's number if there are several.
pub(super) fn about(tasks: &[TaskCondition<'_>], task: &TaskCondition<'_>, text: &str) -> String {
    if tasks.len() > 1 && !text.is_empty() { format!("task {}: {text}", task.index) } else { text.to_owned() }
}

fn judge(snapshot: &ClusterSnapshot, task: &Task<'_>, report: Option<&TaskReport>) -> (ConnectorState, String) {
    if task.node().map_or(!snapshot.has_leader_view(), |id| snapshot.cannot_see(id)) {
        return (ConnectorState::Unknown, "its state is unknown, as this node has no reports from a leader".to_owned());
    }
    let Some(id) = task.node().filter(|id| snapshot.may_be_up(*id)) else {
        let takes_work = snapshot.state.nodes().values().any(|node| snapshot.may_be_up(node.id) && !node.draining);
        return match &task.set.node {
            Some(name) if snapshot.state.node_named(name).is_none() => (
                ConnectorState::Unassigned,
                format!("it runs only on {name}, which is not a member; set twinfeed.node"),
            ),
            Some(name) if task.node().is_some() => (
                ConnectorState::Unassigned,
                format!("it runs only on {name}, which is not responding; restart that node"),
            ),
            None if !takes_work => {
                (ConnectorState::Unassigned, "no node accepts work; start or undrain a node".to_owned())
            }
            _ => (ConnectorState::Starting, "waiting to be assigned to a node".to_owned()),
        };
    };
    let node = snapshot.node_name(id);
    match report.map(|report| (report.phase, &report.message)) {
        None | Some((TaskPhase::Starting, _)) => (ConnectorState::Starting, format!("starting on {node}")),
        Some((TaskPhase::Running, _)) => (ConnectorState::Running, String::new()),
        Some((TaskPhase::Waiting, why)) => {
            (ConnectorState::Starting, format!("waiting {}; {node} keeps retrying", why.trim_end_matches('.')))
        }
        Some((TaskPhase::Failed, why)) => {
            let name = &task.connector.name;
            (ConnectorState::Failed, format!("failed: {why}; fix that, then: wsctl connector restart {name}"))
        }
    }
}

/// Returns the task that determines the connector's state and message.
pub(super) fn worst<'a, 'b>(tasks: &'b [TaskCondition<'a>]) -> Option<&'b TaskCondition<'a>> {
    let severity = |task: &&TaskCondition<'_>| match task.state {
        ConnectorState::Failed => 6,
        ConnectorState::Unassigned => 5,
        ConnectorState::Unknown => 4,
        ConnectorState::Starting if task.is_waiting() => 3,
        ConnectorState::Starting => 2,
        _ => u8::from(!task.note.is_empty()),
    };
    tasks.iter().rev().max_by_key(severity)
}
