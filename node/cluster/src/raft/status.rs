//! This node's Raft status, as one small value for other modules.

use std::{collections::BTreeSet, sync::Arc};

use openraft::{ServerState, error::Fatal};
use tokio::sync::watch;
use twinfeed_model::ids::{ClusterId, NodeId};

use super::{error::Error, member::Member};

/// This node's view of Raft; it may be stale on a node that others cannot reach.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RaftStatus {
    pub node_id: NodeId,
    /// None while no leader is known, and on a leader that has been without a quorum for long enough for another to be
    /// elected: Raft lets it remain leader, but it cannot commit anything.
    pub leader: Option<NodeId>,
    /// Raft's own state: also true on a leader without a quorum.
    pub is_leader: bool,
    pub term: u64,
    pub last_log_index: u64,
    pub applied_index: u64,
    /// Without a node that is still joining or leaving: until that is complete, the quorum must also be met without it.
    pub voters: BTreeSet<NodeId>,
    /// Empty before the node belongs to a cluster.
    pub cluster_id: ClusterId,
}

impl RaftStatus {
    pub(super) fn of(member: &Member) -> Self {
        let me = member.me();
        let metrics = member.raft.metrics().borrow().clone();
        let quorums = metrics.membership_config.membership().get_joint_config();
        let is_working = |&leader: &NodeId| !member.is_removed() && (leader != me.node_id || member.is_followed());
        Self {
            node_id: me.node_id,
            leader: metrics.current_leader.filter(is_working),
            is_leader: metrics.state == ServerState::Leader && metrics.running_state.is_ok(),
            term: metrics.current_term,
            last_log_index: metrics.last_log_index.unwrap_or(0),
            applied_index: metrics.last_applied.map_or(0, |id| id.index),
            voters: metrics.membership_config.voter_ids().filter(|id| quorums.iter().all(|q| q.contains(id))).collect(),
            cluster_id: member.public_cluster_id(),
        }
    }

    /// Publishes changes until Raft stops.
    pub(super) async fn follow(member: &Arc<Member>, status: &watch::Sender<Self>) -> Result<(), Error> {
        let mut metrics = member.raft.metrics();
        loop {
            let next = Self::of(member);
            status.send_if_modified(|present| {
                let changed = *present != next;
                *present = next;
                changed
            });
            let running = metrics.borrow_and_update().running_state.clone();
            match running {
                Ok(()) => {}
                Err(Fatal::Stopped) => return Ok(()),
                Err(fatal) => return Err(Error::fatal(&fatal)),
            }
            if metrics.changed().await.is_err() {
                return Ok(());
            }
        }
    }
}
