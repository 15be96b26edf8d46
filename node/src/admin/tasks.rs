//! What differs for connectors that run as tasks: their validation, their layout, and moving or restarting a task.

use tokio::time::Instant;
use twinfeed_cluster::{
    control::{State, Task},
    health::{ClusterSnapshot, ConnectorState, TaskCondition},
};
use twinfeed_connectors::ConnectorClass;
use twinfeed_kafka::kafka;
use twinfeed_model::{
    command::{Command, request_digest},
    connector::{Config, TargetState},
    framework_keys::NODE,
    ids::NodeId,
    spec::{FieldError, TaskSpec, Warning},
    task::TaskLayout,
};

use super::{Admin, Caller, Error, RequestKey, Subject, find_connector, moves::Failover, nodes::find_node};

/// Parses and checks the configuration of a class that runs as tasks.
pub(super) fn validate(
    class: &'static ConnectorClass,
    name: &str,
    config: &Config,
) -> Result<(TaskSpec, Vec<Warning>), Vec<FieldError>> {
    let (spec, mut warnings) = TaskSpec::parse(class, name, config, &Config::new())?;
    warnings.extend(kafka::overrides(&spec.producer_overrides, 0)?.warnings);
    warnings.extend(kafka::task::consumer_settings(name, &spec.consumer_overrides)?.1);
    Ok((spec, warnings))
}

/// Returns how many tasks a connector has and where they may run. One that uses a file stays on the node that it has.
pub(super) fn layout(state: &State, name: &str, spec: &TaskSpec) -> Result<TaskLayout, Error> {
    let names: Vec<&str> = state.nodes().values().map(|node| node.name.as_str()).collect();
    let invalid = |message: String| {
        let hint = format!("the nodes are {}", names.join(", "));
        Error::invalid_config(name, vec![FieldError { key: NODE.name.to_owned(), message, hint }])
    };
    let present = state.task_sets().get(name).and_then(|set| set.node.clone());
    let node = match (&spec.node, names.as_slice()) {
        (Some(node), _) if !names.contains(&node.as_str()) => return Err(invalid(format!("There is no node {node}"))),
        (Some(node), _) => Some(node.clone()),
        (None, _) if !spec.connector.is_local() => None,
        (None, _) if present.is_some() => present,
        (None, [only]) => Some((*only).to_owned()),
        (None, _) => return Err(invalid(format!("The connector uses a file, so {} must name its node", NODE.name))),
    };
    Ok(TaskLayout { count: spec.task_count, node })
}

impl Admin {
    /// Restarts one task on its node.
    pub(crate) async fn restart_task(&self, caller: &Caller, name: &str, index: u32) -> Result<(), Error> {
        caller.access(name)?;
        let snapshot = self.confirmed_snapshot().await?;
        find_connector(&snapshot, name)?;
        let task = snapshot.state.tasks_of(name).nth(index as usize);
        let task = task.ok_or_else(|| Error::not_found(Subject { kind: "task", name: &format!("{name}-{index}") }))?;
        // A task without a node starts anyway.
        let Some(now) = task.assignment else { return Ok(()) };
        self.change(caller, assign(&task, now.node, now.by_hand), "", Subject::connector(name)).await
    }

    /// Moves all tasks of a connector to a node, and returns when they run there. Without `to_node`, that is any node other
    /// than the first task's.
    pub(super) async fn move_tasks(
        &self,
        caller: &Caller,
        name: &str,
        to_node: &str,
        request_id: &str,
        deadline: Instant,
    ) -> Result<Failover, Error> {
        let before = self.snapshot_of_all_nodes().await?;
        let began = Instant::now();
        let to = move_target(&before, name, to_node)?;
        let moved: Vec<_> = before.state.tasks_of(name).filter(|task| task.node() != Some(to)).collect();
        let Some(first) = moved.first() else {
            let text = format!("node {} already runs all tasks of connector {name}", before.node_name(to));
            return Err(Error::precondition("ALREADY_OWNER", text));
        };
        let digest = request_digest(&("failover", name, to_node));
        for (task, id) in moved.iter().zip(std::iter::once(request_id).chain(std::iter::repeat(""))) {
            self.change_as(caller, RequestKey { id, digest }, assign(task, to, true), Subject::connector(name)).await?;
        }
        let running = |now: &ClusterSnapshot| {
            let runs = |task: Task<'_>| {
                task.node() == Some(to) && TaskCondition::of(now, &task).state == ConnectorState::Running
            };
            now.state
                .tasks_of(name)
                .all(runs)
                .then(|| now.state.tasks_of(name).nth(first.index as usize).map(|it| it.epoch().0))?
        };
        let to_node = before.node_name(to);
        let Some(to_epoch) = self.wait_for(deadline, running).await else {
            return Err(Error::unfinished(format!(
                "the tasks are now on {to_node}, but were not running before the timeout"
            )));
        };
        Ok(Failover {
            snapshot: self.snapshot_after_change().await,
            from_node: first.node().map(|id| before.node_name(id)).unwrap_or_default(),
            to_node,
            from_epoch: first.epoch().0,
            to_epoch,
            duration_ms: u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX),
            also_moved: Vec::new(),
        })
    }
}

fn move_target(snapshot: &ClusterSnapshot, name: &str, to_node: &str) -> Result<NodeId, Error> {
    if find_connector(snapshot, name)?.target != TargetState::Running {
        let text = format!("connector {name} is not running; resume it with: wsctl connector resume {name}");
        return Err(Error::precondition("NOT_RUNNING", text));
    }
    let first = snapshot.state.tasks_of(name).next();
    if let Some(node) = first.and_then(|task| task.set.node.as_ref()) {
        let text = format!("connector {name} runs only on {node}; to move it, change {}", NODE.name);
        return Err(Error::precondition("PINNED", text));
    }
    let named = if to_node.is_empty() { None } else { Some(find_node(snapshot, to_node)?) };
    let is_wanted = |id| named.map_or(first.and_then(|task| task.node()) != Some(id), |named| named == id);
    let mut nodes = snapshot.state.nodes().values();
    let found = nodes.find(|node| is_wanted(node.id) && snapshot.may_be_up(node.id) && !node.draining);
    let text = "the tasks need another node that is up and not draining; see: wsctl cluster members";
    found.map(|node| node.id).ok_or_else(|| Error::precondition("NO_OTHER_NODE", text))
}

fn assign(task: &Task<'_>, node: NodeId, by_hand: bool) -> Command {
    let expected_epoch = task.assignment.map(|now| now.epoch).unwrap_or_default();
    Command::AssignTask { task: task.id(), expected_epoch, node, by_hand }
}
