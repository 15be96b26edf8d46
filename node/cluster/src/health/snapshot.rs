//! What one node knows about the cluster at one moment, and which nodes it can see.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use twinfeed_model::{
    connector::{Assignment, Connector},
    ids::NodeId,
    report::{ClusterView, NodeReport, NodeView},
};
use twinfeed_wire::expiry::Expiry;

use crate::control::State;

/// The `leader` of a view that no leader with a quorum keeps up to date. Node ids are never 0.
pub(crate) const NO_LEADER: NodeId = 0;

/// Everything that one response or scrape is built from.
pub struct ClusterSnapshot {
    pub state: Arc<State>,
    pub raft: RaftPosition,
    /// The current leader's view, or else only this node's own report.
    pub(super) view: ClusterView,
    /// How far the nodes' clocks are ahead of the leader's.
    pub(super) clocks_ahead_ms: BTreeMap<NodeId, i64>,
    /// A sentence for each node whose certificates expire soon, the earliest first.
    pub(super) certificate_problems: Vec<String>,
}

/// This node's position in Raft.
#[derive(Debug, Clone, Default)]
pub struct RaftPosition {
    pub node_id: NodeId,
    /// None while no leader with a quorum is known.
    pub leader: Option<NodeId>,
    pub term: u64,
    pub applied_index: u64,
    pub voters: BTreeSet<NodeId>,
}

/// A node's state, as far as this node can tell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeState {
    Up,
    /// The leader receives no reports from it.
    Down,
    /// This node has no current information about it.
    Unknown,
}

impl ClusterSnapshot {
    /// Combines the sources. `view` is the last one received. Unless it comes from the current leader, it describes the
    /// past, and only the report that `own` returns is used.
    pub fn new(state: Arc<State>, raft: RaftPosition, view: ClusterView, own: impl FnOnce() -> NodeReport) -> Self {
        let mut snapshot =
            Self { state, raft, view, clocks_ahead_ms: BTreeMap::new(), certificate_problems: Vec::new() };
        if !snapshot.has_leader_view() {
            let me = NodeView { report: own().into(), up: true, last_contact_ms: 0 };
            snapshot.view = ClusterView { leader: NO_LEADER, nodes: [(snapshot.raft.node_id, me)].into() };
        }
        snapshot
    }

    /// Adds the leader's last comparison of the nodes' clocks.
    #[doc(hidden)]
    pub fn with_clocks(self, clocks_ahead_ms: BTreeMap<NodeId, i64>) -> Self {
        if self.has_leader_view() { Self { clocks_ahead_ms, ..self } } else { self }
    }

    /// Adds the expiries that the nodes have announced.
    #[doc(hidden)]
    pub fn with_expiries(self, expiries: BTreeMap<NodeId, Expiry>, now_s: u64) -> Self {
        let name = |id| self.state.nodes().get(&id).map_or("this node", |node| node.name.as_str());
        let is_known = |id| id == self.raft.node_id || self.has_leader_view() && self.state.nodes().contains_key(&id);
        let known: BTreeSet<_> =
            expiries.into_iter().filter(|(id, _)| is_known(*id)).map(|(id, it)| (it, name(id))).collect();
        let certificate_problems = known.into_iter().filter_map(|(it, name)| it.problem(name, now_s)).collect();
        Self { certificate_problems, ..self }
    }

    /// Whether the snapshot has the current leader's reports on all nodes, rather than only this node's own.
    pub fn has_leader_view(&self) -> bool {
        self.raft.leader == Some(self.view.leader)
    }

    /// Returns the node's name, or its id if it is no longer a member.
    pub fn node_name(&self, id: NodeId) -> String {
        self.state.nodes().get(&id).map_or_else(|| format!("node {id}"), |node| node.name.clone())
    }

    /// Returns the leader's name; empty while there is none.
    pub fn leader_name(&self) -> String {
        self.raft.leader.map(|leader| self.node_name(leader)).unwrap_or_default()
    }

    /// Returns a node's last report, if this node can see it.
    pub fn node(&self, id: NodeId) -> Option<&NodeView> {
        self.view.nodes.get(&id)
    }

    pub fn node_state(&self, id: NodeId) -> NodeState {
        self.node(id).map_or(NodeState::Unknown, |node| if node.up { NodeState::Up } else { NodeState::Down })
    }

    /// True unless the leader reports the node as down.
    pub fn may_be_up(&self, id: NodeId) -> bool {
        self.node_state(id) != NodeState::Down
    }

    /// Whether the node is hidden from this one for lack of a leader's view.
    pub(super) fn cannot_see(&self, id: NodeId) -> bool {
        !self.has_leader_view() && id != self.raft.node_id
    }

    /// Returns the assignment of a connector's writer.
    pub fn assignment(&self, connector: &Connector) -> Option<&Assignment> {
        self.state.writers().get(&connector.writer)?.assignment.as_ref()
    }
}
