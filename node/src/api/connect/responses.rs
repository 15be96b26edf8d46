//! Connectors in Kafka Connect's response format: configuration, tasks and states. Pure.
//!
//! A WebSocket connector is one stream with two subscriptions. The owner is task 0. If `tasks.max` is above 1, the secondary
//! subscription appears as task 1, so that UIs for Connect show it.

use serde::Serialize;
use twinfeed_cluster::health::{ClusterSnapshot, Condition, ConnectorState, TaskCondition};
use twinfeed_model::{
    access::AccessRole,
    classes::connector_class,
    connector::{Config, Connector, Redundancy, TargetState},
    ids::NodeId,
    redaction::{echoed_config, redacted_config},
    spec_keys::{CONNECTOR_CLASS, CONNECTOR_CLASSES, TASKS_MAX},
};

use super::VERSION;
use crate::{admin::Caller, api::plugins::connector_type};

const FAILED: &str = "FAILED";
const RUNNING: &str = "RUNNING";
const RESTARTING: &str = "RESTARTING";
const UNASSIGNED: &str = "UNASSIGNED";

/// `ConnectorInfo`.
#[derive(Debug, Serialize)]
pub(super) struct ConnectorInfo {
    name: String,
    config: Config,
    pub(super) tasks: Vec<TaskId>,
    #[serde(rename = "type")]
    kind: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct TaskId {
    connector: String,
    task: u32,
}

/// `ConnectorStateInfo`.
#[derive(Debug, Serialize)]
pub(super) struct ConnectorStateInfo {
    name: String,
    connector: WorkerState,
    pub(super) tasks: Vec<TaskState>,
    #[serde(rename = "type")]
    kind: &'static str,
    /// False for a WebSocket connector, whose tasks only stand for its subscriptions.
    #[serde(skip)]
    pub(super) has_own_tasks: bool,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct TaskState {
    pub(super) id: u32,
    #[serde(flatten)]
    part: WorkerState,
    /// What holds a running task back, or limits its guarantee. Kafka Connect has no such field.
    #[serde(skip_serializing_if = "String::is_empty")]
    note: String,
}

/// The state and worker of a connector or task.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct WorkerState {
    state: &'static str,
    /// The admin address of the node.
    worker_id: String,
    version: &'static str,
    #[serde(skip_serializing_if = "String::is_empty")]
    trace: String,
}

impl ConnectorInfo {
    pub(super) fn of(snapshot: &ClusterSnapshot, connector: &Connector, caller: &Caller) -> Self {
        let ConnectorStateInfo { tasks, kind, .. } = ConnectorStateInfo::of(snapshot, connector);
        let tasks = tasks.into_iter().map(|task| TaskId { connector: connector.name.clone(), task: task.id });
        Self { name: connector.name.clone(), config: config(connector, caller), tasks: tasks.collect(), kind }
    }
}

/// Returns the submitted configuration plus `name`, as Connect does, and the class, which a `PUT` requires.
/// Only a caller who could send a URL elsewhere by changing the connector sees all of its harmless-looking query.
pub(super) fn config(connector: &Connector, caller: &Caller) -> Config {
    let shown = if caller.principal.role >= AccessRole::Operate { echoed_config } else { redacted_config };
    let mut config = shown(&connector.config);
    config.insert("name".to_owned(), connector.name.clone());
    config.entry(CONNECTOR_CLASS.to_owned()).or_insert_with(|| CONNECTOR_CLASSES[0].to_owned());
    config
}

impl ConnectorStateInfo {
    pub(super) fn of(snapshot: &ClusterSnapshot, connector: &Connector) -> Self {
        let condition = Condition::of(snapshot, connector);
        let has_own_tasks = !condition.tasks.is_empty();
        let node = condition.assignment().map(|now| now.owner).or_else(|| condition.tasks.first()?.node);
        let state = match condition.state {
            // In Connect's model a task fails, and its connector goes on.
            ConnectorState::Failed if has_own_tasks => ConnectorState::Running,
            state => state,
        };
        let has_trace = matches!(state, ConnectorState::Failed | ConnectorState::Unknown);
        let trace = if has_trace { condition.message() } else { String::new() };
        Self {
            name: connector.name.clone(),
            connector: part(snapshot, connector_state(state), node, trace),
            tasks: tasks(snapshot, connector, &condition),
            kind: connector_type(connector_class(&connector.config)),
            has_own_tasks,
        }
    }

    /// Marks the connector and all its tasks as restarting, or only those that have failed.
    pub(super) fn restarting(mut self, only_failed: bool) -> Self {
        let parts = self.tasks.iter_mut().map(|task| &mut task.part).chain([&mut self.connector]);
        parts.filter(|part| !only_failed || part.state == FAILED).for_each(|part| part.state = RESTARTING);
        self
    }

    pub(super) fn has_failed(&self) -> bool {
        self.connector.state == FAILED || (self.has_own_tasks && self.tasks.iter().any(TaskState::has_failed))
    }
}

impl TaskState {
    fn of(snapshot: &ClusterSnapshot, task: &TaskCondition<'_>) -> Self {
        let state = if task.is_waiting() { RESTARTING } else { connector_state(task.state) };
        let trace = if state == RUNNING { String::new() } else { task.message.clone() };
        Self { id: task.index, part: part(snapshot, state, task.node, trace), note: task.note.clone() }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.part.state == FAILED
    }
}

fn part(snapshot: &ClusterSnapshot, state: &'static str, node: Option<NodeId>, trace: String) -> WorkerState {
    let address = node.and_then(|id| snapshot.state.nodes().get(&id)).map(|node| node.admin_address.clone());
    WorkerState { state, worker_id: address.unwrap_or_default(), version: VERSION, trace }
}

/// Maps to Connect's six states, the only ones that its tools know.
fn connector_state(state: ConnectorState) -> &'static str {
    match state {
        // In Connect's model the connector is running, and only its task is starting.
        ConnectorState::Running | ConnectorState::Starting => RUNNING,
        ConnectorState::Paused => "PAUSED",
        ConnectorState::Stopped => "STOPPED",
        ConnectorState::Failed => FAILED,
        ConnectorState::Unassigned | ConnectorState::Unknown => UNASSIGNED,
    }
}

fn tasks(snapshot: &ClusterSnapshot, connector: &Connector, condition: &Condition<'_>) -> Vec<TaskState> {
    // A stopped connector has no tasks, and one that was created paused has none yet.
    let is_as_created =
        connector.revision == connector.configured && connector.updated_at_ms == connector.created_at_ms;
    let is_placed = condition.assignment().is_some() || !condition.tasks.is_empty();
    if connector.target == TargetState::Stopped
        || (connector.target == TargetState::Paused && (is_as_created || !is_placed))
    {
        return Vec::new();
    }
    if !condition.tasks.is_empty() {
        return condition.tasks.iter().map(|task| TaskState::of(snapshot, task)).collect();
    }
    // Connect reports a task as RUNNING from the start, and strict clients reject any other state for that.
    let state = if condition.is_waiting() { RESTARTING } else { connector_state(condition.state) };
    // Without a leader's reports, RUNNING alone would hide that the stream is at risk.
    let why = if state == RUNNING && snapshot.has_leader_view() { String::new() } else { condition.message() };
    let mut tasks = vec![TaskState {
        id: 0,
        part: part(snapshot, state, condition.assignment().map(|now| now.owner), why),
        note: String::new(),
    }];
    let asks_for_two =
        connector.config.get(TASKS_MAX).and_then(|max| max.trim().parse().ok()).is_some_and(|max: u32| max > 1);
    if asks_for_two && condition.redundancy == Redundancy::Dual {
        let state = match condition.standby() {
            _ if connector.target == TargetState::Paused => "PAUSED",
            Some(standby) if standby.failed.is_some() => FAILED,
            Some(standby) if standby.subscription.connected => RUNNING,
            Some(standby) if standby.subscription.last_error.is_empty() => RUNNING,
            Some(_) => RESTARTING,
            None => UNASSIGNED,
        };
        let trace = condition.standby().and_then(|standby| standby.failed.clone()).unwrap_or_default();
        let standby = condition.assignment().and_then(|now| now.standby);
        tasks.push(TaskState { id: 1, part: part(snapshot, state, standby, trace), note: String::new() });
    }
    tasks
}
