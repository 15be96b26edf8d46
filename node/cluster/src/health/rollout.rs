//! Whether the next node of a rolling restart may stop, and whether a node may leave for good.

use twinfeed_model::ids::NodeId;

use super::{
    condition::{Condition, ConnectorState},
    snapshot::{ClusterSnapshot, NodeState},
};

/// Whether this node is a voter that the leader sees as up.
pub fn is_full_member(snapshot: &ClusterSnapshot) -> bool {
    let me = snapshot.raft.node_id;
    snapshot.has_leader_view() && snapshot.raft.voters.contains(&me) && snapshot.node_state(me) == NodeState::Up
}

/// Returns the names of the connectors that are starting or at risk. On a single node every stream is always at risk.
pub fn unsettled_connectors(snapshot: &ClusterSnapshot) -> Vec<&str> {
    let has_other_nodes = snapshot.state.nodes().len() > 1;
    let is_unsettled = |it: &Condition<'_>| it.state == ConnectorState::Starting || (it.at_risk && has_other_nodes);
    Condition::all(snapshot).filter(is_unsettled).map(|it| it.connector.name.as_str()).collect()
}

/// Whether the other voters have a quorum that is up.
pub fn has_quorum_without(snapshot: &ClusterSnapshot, node: NodeId) -> bool {
    let others = snapshot.raft.voters.iter().filter(|id| **id != node);
    2 * others.clone().filter(|id| snapshot.node_state(**id) == NodeState::Up).count() > others.count()
}
