//! Operations on the cluster itself: membership, leadership, its version, and this node's log levels.

use tokio::time::Instant;
use tracing::level_filters::LevelFilter;
use twinfeed_cluster::{
    control::{Upgrade, upgrade},
    health::{ClusterSnapshot, NodeState, has_quorum_without},
};
use twinfeed_model::{command::Command, ids::NodeId};
use twinfeed_runtime::clock::wall_ms;

use super::{
    Admin, Caller, Error, Subject,
    audit::{self, AuditedChange},
    changes::check_request_id,
};

impl Admin {
    /// Lets a drained node take work again.
    pub(crate) async fn undrain(&self, caller: &Caller, node: &str, request_id: &str) -> Result<(), Error> {
        caller.note_subject(Subject::node(node));
        let id = find_node(&self.confirmed_snapshot().await?, node)?;
        self.change(caller, Command::SetDraining { id, draining: false }, request_id, Subject::node(node)).await
    }

    /// Removes a dead node permanently.
    pub(crate) async fn remove(&self, caller: &Caller, node: &str, request_id: &str) -> Result<(), Error> {
        caller.note_subject(Subject::node(node));
        check_request_id(request_id)?;
        let snapshot = self.snapshot_of_all_nodes().await?;
        let id = find_node(&snapshot, node)?;
        if snapshot.node_state(id) == NodeState::Up {
            let text = format!(
                "node {node} is alive, and only a node that is permanently gone can be removed: stop it first, or move \
                 its connectors away and remove it with: wsctl node retire {node}"
            );
            return Err(Error::precondition("NODE_ALIVE", text));
        }
        caller.note_change(audit::change(&snapshot.state, &Command::RemoveNode { id }));
        Error::check_outcome(self.raft.remove_node(id).await?, Subject::node(node))
    }

    /// Drains a node and removes it permanently, also if it is alive or leads. Returns the connectors that it had.
    pub(crate) async fn retire(&self, caller: &Caller, node: &str, deadline: Instant) -> Result<Vec<String>, Error> {
        caller.note_subject(Subject::node(node));
        let snapshot = self.snapshot_of_all_nodes().await?;
        let id = find_node(&snapshot, node)?;
        check_may_leave(&snapshot, id)?;
        caller.note_change(audit::change(&snapshot.state, &Command::RemoveNode { id }));
        let moved = match snapshot.node_state(id) {
            NodeState::Up => self.drain(caller, node, "", deadline).await?,
            NodeState::Down | NodeState::Unknown => Vec::new(),
        };
        // Another node may have failed during the drain.
        check_may_leave(&self.snapshot_of_all_nodes().await?, id)?;
        Error::check_outcome(self.raft.remove_node(id).await?, Subject::node(node))?;
        Ok(moved)
    }

    /// Makes this node the leader, and returns the name of the former one.
    pub(crate) async fn lead(&self, caller: &Caller) -> Result<String, Error> {
        let me = self.raft.node_name();
        caller.note_subject(Subject::node(&me));
        let former = self.confirmed_snapshot().await?.leader_name();
        if !self.raft.lead().await? {
            let text = format!(
                "{me} was not elected: its log may be behind the leader's, or a quorum is unreachable; see: wsctl \
                 cluster members"
            );
            return Err(Error::precondition("NOT_ELECTED", text));
        }
        caller.note_change(AuditedChange { before: former.clone(), after: me });
        Ok(former)
    }

    /// Raises the cluster version as far as all members allow. Returns the cluster before that, and the new version.
    pub(crate) async fn upgrade(
        &self,
        caller: &Caller,
        request_id: &str,
        is_dry_run: bool,
    ) -> Result<(ClusterSnapshot, u32), Error> {
        caller.note_dry_run(is_dry_run);
        check_request_id(request_id)?;
        let snapshot = self.confirmed_snapshot().await?;
        let from = snapshot.state.cluster_version();
        let to = match upgrade(from, snapshot.state.nodes()) {
            Upgrade::Newest => from,
            Upgrade::To(to) => to,
            Upgrade::HeldBy(names) => {
                let text = format!(
                    "the cluster stays at version {from}: no newer version is supported by {}; install the new release there first",
                    names.join(", ")
                );
                return Err(Error::precondition("HELD_BACK", text));
            }
        };
        if to > from && !is_dry_run {
            let cluster = Subject { kind: "cluster", name: snapshot.state.cluster_name() };
            self.change(caller, Command::RaiseVersion { to }, request_id, cluster).await?;
        }
        Ok((snapshot, to))
    }

    /// Sets the level of a logger and its descendants on this node, and returns their names: none for an unknown one.
    pub(crate) fn set_level(&self, caller: &Caller, logger: &str, level: LevelFilter) -> Vec<&'static str> {
        caller.note_subject(Subject { kind: "logger", name: logger });
        caller.note_change(AuditedChange { before: String::new(), after: level.to_string() });
        self.levels.set(logger, level, wall_ms())
    }
}

/// Refuses to retire a node that the cluster cannot do without.
fn check_may_leave(snapshot: &ClusterSnapshot, id: NodeId) -> Result<(), Error> {
    let name = snapshot.node_name(id);
    if !has_quorum_without(snapshot, id) {
        let text = format!(
            "without {name}, too few nodes would be up for a quorum: start or add a node, or remove the dead ones first"
        );
        return Err(Error::precondition("NO_QUORUM_LEFT", text));
    }
    let tied = snapshot.state.running_tasks().find(|task| task.set.node.as_ref() == Some(&name));
    match tied.filter(|_| snapshot.node_state(id) == NodeState::Up) {
        None => Ok(()),
        Some(task) => Err(Error::precondition(
            "PINNED",
            format!("connector {} runs only on {name}: change its twinfeed.node, or stop it", task.connector.name),
        )),
    }
}

/// Looks up a member by name.
pub(super) fn find_node(snapshot: &ClusterSnapshot, name: &str) -> Result<NodeId, Error> {
    snapshot.state.node_named(name).map(|node| node.id).ok_or_else(|| Error::not_found(Subject::node(name)))
}
