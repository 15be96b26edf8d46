//! Failover and drain. Each request is one command, which the coordinator carries out make-before-break. This module
//! only rejects impossible requests, and waits until the new owner reports that it delivers.

use std::time::Duration;

use tokio::time::Instant;
use twinfeed_cluster::health::{ClusterSnapshot, Condition};
use twinfeed_model::{
    command::{Command, request_digest},
    connector::{Assignment, Redundancy, TargetState},
    ids::{NodeId, WriterId},
};

use super::{Admin, Caller, Error, RequestKey, Subject, find_connector, nodes::find_node};

/// How long a move is awaited for a caller that sets no deadline.
pub(crate) const MOVE_WAIT: Duration = Duration::from_secs(60);

/// A completed failover.
pub(crate) struct Failover {
    /// The cluster after it.
    pub(crate) snapshot: ClusterSnapshot,
    pub(crate) from_node: String,
    pub(crate) to_node: String,
    pub(crate) from_epoch: u64,
    pub(crate) to_epoch: u64,
    pub(crate) duration_ms: u64,
    /// The other running connectors of the writer that the caller may access.
    pub(crate) also_moved: Vec<String>,
}

/// A validated failover.
struct FailoverPlan {
    connector: String,
    writer: WriterId,
    from: Assignment,
    from_epoch: u64,
    to: NodeId,
}

impl Admin {
    /// Moves the owner to `to_node`, or to the standby if that is empty, and returns when the new owner delivers.
    pub(crate) async fn failover(
        &self,
        caller: &Caller,
        name: &str,
        to_node: &str,
        request_id: &str,
        deadline: Instant,
    ) -> Result<Failover, Error> {
        caller.access(name)?;
        let snapshot = self.confirmed_snapshot().await?;
        if snapshot.state.task_sets().contains_key(name) {
            return self.move_tasks(caller, name, to_node, request_id, deadline).await;
        }
        let plan = plan(&snapshot, name, to_node)?;
        let began = Instant::now();
        let subject = Subject::connector(name);
        let command = Command::WantOwner { writer: plan.writer.clone(), node: Some(plan.to) };
        let digest = request_digest(&("failover", name, to_node));
        self.change_as(caller, RequestKey { id: request_id, digest }, command, subject).await?;
        let Some(to_epoch) = self.wait_for(deadline, |snapshot| delivering(snapshot, &plan)).await else {
            return Err(self.withdraw(caller, name, &plan).await);
        };
        let duration_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let snapshot = self.snapshot_after_change().await;
        Ok(Failover {
            from_node: snapshot.node_name(plan.from.owner),
            to_node: snapshot.node_name(plan.to),
            from_epoch: plan.from_epoch,
            to_epoch,
            duration_ms,
            also_moved: neighbours(&snapshot, &plan)
                .filter(|name| caller.principal.can_access(name))
                .cloned()
                .collect(),
            snapshot,
        })
    }

    /// Withdraws the failover request, so that the move cannot happen unexpectedly much later.
    async fn withdraw(&self, caller: &Caller, name: &str, plan: &FailoverPlan) -> Error {
        let command = Command::WantOwner { writer: plan.writer.clone(), node: None };
        let withdrawn = self.change(caller, command, "", Subject::connector(name)).await.is_ok();
        let snapshot = self.snapshot_after_change().await;
        let target = snapshot.node_name(plan.to);
        let condition = snapshot.state.connectors().get(name).map(|connector| Condition::of(&snapshot, connector));
        let moved = condition.as_ref().and_then(Condition::assignment).is_some_and(|now| now.owner == plan.to);
        let why = condition
            .map(|condition| condition.message())
            .filter(|why| !why.is_empty())
            .map(|why| format!(": {why}"))
            .unwrap_or_default();
        Error::unfinished(match (moved, withdrawn) {
            (true, _) => format!("{target} is now the owner, but did not report delivery before the timeout{why}"),
            (false, true) => {
                format!("{target} was not ready to take over before the timeout; the owner is unchanged{why}")
            }
            (false, false) => {
                format!("{target} was not ready to take over before the timeout; it may still take over later{why}")
            }
        })
    }

    /// Drains a node and returns the connectors that it had.
    pub(crate) async fn drain(
        &self,
        caller: &Caller,
        node: &str,
        request_id: &str,
        deadline: Instant,
    ) -> Result<Vec<String>, Error> {
        let snapshot = self.confirmed_snapshot().await?;
        let id = find_node(&snapshot, node)?;
        let had = roles(&snapshot, id);
        let others = snapshot.state.nodes().values().filter(|node| node.id != id);
        if !had.is_empty() && !others.into_iter().any(|node| snapshot.may_be_up(node.id) && !node.draining) {
            let text = format!("no other node can take over from {node}: start or undrain one first");
            return Err(Error::precondition("NO_OTHER_NODE", text));
        }
        let command = Command::SetDraining { id, draining: true };
        self.change(caller, command, request_id, Subject::node(node)).await?;
        let empty =
            |snapshot: &ClusterSnapshot| (roles(snapshot, id).is_empty() && stopped(snapshot, id)).then_some(());
        if self.wait_for(deadline, empty).await.is_some() {
            return Ok(had);
        }
        let left = roles(&self.local_snapshot(), id).join(", ");
        Err(Error::unfinished(format!(
            "node {node} is still draining and holds: {left}; follow it with: wsctl cluster members; or cancel with: \
             wsctl node undrain {node}"
        )))
    }
}

fn plan(snapshot: &ClusterSnapshot, name: &str, to_node: &str) -> Result<FailoverPlan, Error> {
    let connector = find_connector(snapshot, name)?;
    if connector.target != TargetState::Running {
        let text = format!("connector {name} is not running; resume it with: wsctl connector resume {name}");
        return Err(Error::precondition("NOT_RUNNING", text));
    }
    let Some(from) = snapshot.assignment(connector) else {
        return Err(Error::precondition("UNASSIGNED", format!("connector {name} has no owner to fail over from")));
    };
    let to = match (to_node, from.standby) {
        ("", Some(standby)) => standby,
        ("", None) if connector.config.redundancy() == Redundancy::Single => {
            let text =
                format!("connector {name} has one subscription and no standby; choose a node with --to-node NODE");
            return Err(Error::precondition("SINGLE", text));
        }
        ("", None) => {
            let text =
                format!("connector {name} has no standby; start or undrain a node, or choose one with --to-node");
            return Err(Error::precondition("NO_STANDBY", text));
        }
        (named, _) => find_node(snapshot, named)?,
    };
    let target = snapshot.node_name(to);
    if to == from.owner {
        let text = format!("node {target} already owns connector {name}, at epoch {}", from.epoch);
        return Err(Error::precondition("ALREADY_OWNER", text));
    }
    if !snapshot.may_be_up(to) {
        return Err(Error::precondition("NODE_DOWN", format!("node {target} is not responding; choose another one")));
    }
    if snapshot.state.nodes().get(&to).is_some_and(|node| node.draining) {
        let text = format!("node {target} is draining; undrain it first with: wsctl node undrain {target}");
        return Err(Error::precondition("NODE_DRAINING", text));
    }
    Ok(FailoverPlan {
        connector: name.to_owned(),
        writer: connector.writer.clone(),
        from: from.clone(),
        from_epoch: connector.epoch(from).0,
        to,
    })
}

/// Returns the new epoch once the target itself reports that it delivers under it.
fn delivering(snapshot: &ClusterSnapshot, plan: &FailoverPlan) -> Option<u64> {
    let condition = Condition::of(snapshot, snapshot.state.connectors().get(&plan.connector)?);
    let has_moved = condition.assignment().is_some_and(|now| now.owner == plan.to && now.epoch > plan.from.epoch);
    (has_moved && condition.owner()?.delivering).then(|| condition.epoch())
}

/// Returns the other running connectors that share the writer.
fn neighbours<'a>(snapshot: &'a ClusterSnapshot, plan: &'a FailoverPlan) -> impl Iterator<Item = &'a String> {
    let connectors =
        snapshot.state.writers().get(&plan.writer).map(|writer| writer.connectors.as_slice()).unwrap_or_default();
    let runs =
        move |name: &&String| snapshot.state.connectors().get(*name).is_some_and(|c| c.target == TargetState::Running);
    connectors.iter().filter(|name| **name != plan.connector).filter(runs)
}

/// Returns the names of the connectors for which the node is owner or standby, or runs a task that can move.
fn roles(snapshot: &ClusterSnapshot, id: NodeId) -> Vec<String> {
    let has_role = |now: &Assignment| now.owner == id || now.standby == Some(id);
    let writers = snapshot.state.writers().values().filter(|writer| writer.assignment.as_ref().is_some_and(has_role));
    let tasks = snapshot.state.running_tasks().filter(|task| task.node() == Some(id) && task.set.node.is_none());
    let with_tasks: std::collections::BTreeSet<&String> = tasks.map(|task| &task.connector.name).collect();
    writers.flat_map(|writer| &writer.connectors).chain(with_tasks).cloned().collect()
}

/// Whether no stream runs on the node. A node that is down counts as stopped.
fn stopped(snapshot: &ClusterSnapshot, id: NodeId) -> bool {
    snapshot.has_leader_view() && snapshot.node(id).is_none_or(|node| !node.up || node.report.streams.is_empty())
}
