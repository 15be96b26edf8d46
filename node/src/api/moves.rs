//! Failover and drain. Each request is one command, which the coordinator carries out make-before-break. This module
//! only rejects impossible requests, and waits until the new owner reports that it delivers.

use tokio::time::Instant;
use tonic::Status;
use twinfeed_proto::admin;

use super::{
    admin::{Admin, RequestKey},
    admin_cluster::node_named,
    admin_connectors::show,
    caller::Caller,
    condition::{ClusterSnapshot, Condition},
    status::{self, Subject, precondition},
};
use crate::model::{
    command::{Command, request_digest},
    connector::{Assignment, Redundancy, TargetState},
    ids::{Epoch, NodeId, WriterId},
    report::Role,
};

/// A validated failover.
struct FailoverPlan {
    connector: String,
    writer: WriterId,
    from: Assignment,
    from_epoch: Epoch,
    to: NodeId,
}

impl Admin {
    /// Moves the owner and returns when the new one delivers.
    pub(super) async fn failover(
        &self,
        caller: &Caller,
        request: admin::FailoverConnectorRequest,
        deadline: Instant,
    ) -> Result<admin::FailoverConnectorResponse, Status> {
        let snapshot = self.linearizable_snapshot().await?;
        let plan = plan(&snapshot, &request)?;
        let began = Instant::now();
        let subject = Subject::connector(&request.name);
        let wish = Command::WantOwner { writer: plan.writer.clone(), node: Some(plan.to) };
        let digest = request_digest(&("failover", &request.name, &request.to_node));
        self.change_as(caller, RequestKey { id: &request.request_id, digest }, wish, subject).await?;
        let Some(to_epoch) = self.wait_for(deadline, |snapshot| delivering(snapshot, &plan)).await else {
            return Err(self.withdraw(caller, &request.name, &plan).await);
        };
        let duration_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let snapshot = self.snapshot_after_change().await;
        Ok(admin::FailoverConnectorResponse {
            connector: Some(show(&snapshot, &request.name)?),
            from_node: snapshot.node_name(plan.from.owner),
            to_node: snapshot.node_name(plan.to),
            from_epoch: plan.from_epoch.0,
            to_epoch,
            duration_ms,
            also_moved: neighbours(&snapshot, &plan)
                .filter(|name| caller.principal.can_access(name))
                .cloned()
                .collect(),
        })
    }

    /// Withdraws the failover request, so that the move cannot happen unexpectedly much later.
    async fn withdraw(&self, caller: &Caller, name: &str, plan: &FailoverPlan) -> Status {
        let wish = Command::WantOwner { writer: plan.writer.clone(), node: None };
        let withdrawn = self.change(caller, wish, "", Subject::connector(name)).await.is_ok();
        let snapshot = self.snapshot_after_change().await;
        let target = snapshot.node_name(plan.to);
        let moved = assignment(&snapshot, &plan.writer).is_some_and(|now| now.owner == plan.to);
        let why = snapshot.state.connectors().get(name).map(|connector| Condition::of(&snapshot, connector).message);
        let why = why.filter(|why| !why.is_empty()).map(|why| format!(": {why}")).unwrap_or_default();
        status::unfinished(match (moved, withdrawn) {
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
    pub(super) async fn drain(
        &self,
        caller: &Caller,
        request: admin::DrainNodeRequest,
        deadline: Instant,
    ) -> Result<admin::DrainNodeResponse, Status> {
        let snapshot = self.linearizable_snapshot().await?;
        let id = node_named(&snapshot, &request.node)?.id;
        let had = roles(&snapshot, id);
        let others = snapshot.state.nodes().values().filter(|node| node.id != id);
        if !had.is_empty() && !others.into_iter().any(|node| snapshot.may_be_up(node.id) && !node.draining) {
            let text = format!("no other node can take over from {}: start or undrain one first", request.node);
            return Err(precondition("NO_OTHER_NODE", text));
        }
        let command = Command::SetDraining { id, draining: true };
        self.change(caller, command, &request.request_id, Subject::node(&request.node)).await?;
        let empty =
            |snapshot: &ClusterSnapshot| (roles(snapshot, id).is_empty() && stopped(snapshot, id)).then_some(());
        if self.wait_for(deadline, empty).await.is_some() {
            return Ok(admin::DrainNodeResponse { moved: had });
        }
        let left = roles(&self.local_snapshot(), id).join(", ");
        Err(status::unfinished(format!(
            "node {name} is still draining and holds: {left}; follow it with: wsctl cluster members; or cancel with: \
             wsctl node undrain {name}",
            name = request.node
        )))
    }
}

fn plan(snapshot: &ClusterSnapshot, request: &admin::FailoverConnectorRequest) -> Result<FailoverPlan, Status> {
    let name = &request.name;
    let connector = snapshot.state.connectors().get(name).ok_or_else(|| status::not_found(Subject::connector(name)))?;
    if connector.target != TargetState::Running {
        let text = format!("connector {name} is not running; resume it with: wsctl connector resume {name}");
        return Err(precondition("NOT_RUNNING", text));
    }
    let Some(from) = assignment(snapshot, &connector.writer) else {
        return Err(precondition("UNASSIGNED", format!("connector {name} has no owner to fail over from")));
    };
    let to = match (request.to_node.as_str(), from.standby) {
        ("", Some(standby)) => standby,
        ("", None) if Condition::of(snapshot, connector).redundancy == Redundancy::Single => {
            let text =
                format!("connector {name} has one subscription and no standby; choose a node with --to-node NODE");
            return Err(precondition("SINGLE", text));
        }
        ("", None) => {
            let text =
                format!("connector {name} has no standby; start or undrain a node, or choose one with --to-node");
            return Err(precondition("NO_STANDBY", text));
        }
        (named, _) => node_named(snapshot, named)?.id,
    };
    let target = snapshot.node_name(to);
    if to == from.owner {
        let text = format!("node {target} already owns connector {name}, at epoch {}", from.epoch);
        return Err(precondition("ALREADY_OWNER", text));
    }
    if !snapshot.may_be_up(to) {
        return Err(precondition("NODE_DOWN", format!("node {target} is not responding; choose another one")));
    }
    if snapshot.state.nodes().get(&to).is_some_and(|node| node.draining) {
        let text = format!("node {target} is draining; undrain it first with: wsctl node undrain {target}");
        return Err(precondition("NODE_DRAINING", text));
    }
    Ok(FailoverPlan {
        connector: name.clone(),
        writer: connector.writer.clone(),
        from: from.clone(),
        from_epoch: connector.epoch(from),
        to,
    })
}

fn assignment<'a>(snapshot: &'a ClusterSnapshot, writer: &WriterId) -> Option<&'a Assignment> {
    snapshot.state.writers().get(writer)?.assignment.as_ref()
}

/// Returns the new epoch once the target itself reports that it delivers under it.
fn delivering(snapshot: &ClusterSnapshot, plan: &FailoverPlan) -> Option<u64> {
    let now = assignment(snapshot, &plan.writer).filter(|now| now.owner == plan.to && now.epoch > plan.from.epoch)?;
    let epoch = snapshot.state.connectors().get(&plan.connector)?.epoch(now);
    let report = snapshot.node(plan.to)?.report.streams.get(&plan.connector)?;
    (report.is_of(Role::Owner, epoch) && report.delivering).then_some(epoch.0)
}

/// Returns the other running connectors that share the writer.
fn neighbours<'a>(snapshot: &'a ClusterSnapshot, plan: &'a FailoverPlan) -> impl Iterator<Item = &'a String> {
    let connectors =
        snapshot.state.writers().get(&plan.writer).map(|writer| writer.connectors.as_slice()).unwrap_or_default();
    let runs =
        move |name: &&String| snapshot.state.connectors().get(*name).is_some_and(|c| c.target == TargetState::Running);
    connectors.iter().filter(|name| **name != plan.connector).filter(runs)
}

/// Returns the names of the connectors for which the node is owner or standby.
fn roles(snapshot: &ClusterSnapshot, id: NodeId) -> Vec<String> {
    let has_role = |now: &Assignment| now.owner == id || now.standby == Some(id);
    let writers = snapshot.state.writers().values().filter(|writer| writer.assignment.as_ref().is_some_and(has_role));
    writers.flat_map(|writer| writer.connectors.iter().cloned()).collect()
}

/// Whether no stream runs on the node. A node that is down counts as stopped.
fn stopped(snapshot: &ClusterSnapshot, id: NodeId) -> bool {
    snapshot.node(id).is_none_or(|node| !node.up || node.report.streams.is_empty())
}
