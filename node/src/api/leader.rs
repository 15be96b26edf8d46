//! Reaches the node that has a role, for the internal services whose state the leader keeps.

use std::time::Duration;

use tonic::{Status, transport::Channel};
use twinfeed_cluster::raft::RaftHandle;
use twinfeed_model::ids::NodeId;
use twinfeed_proto::internal::Envelope;

/// How long a report to the leader may take. A lost report only delays the other nodes.
pub(super) const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn channel(raft: &RaftHandle, node: Option<NodeId>) -> Result<(Channel, Option<Envelope>), Status> {
    let state = raft.state().borrow().clone();
    let node =
        node.and_then(|id| state.nodes().get(&id)).ok_or_else(|| Status::unavailable("no node has that role now"))?;
    let peers = raft.peers();
    Ok((peers.channel(&node.internal_address)?, Some(peers.envelope(node.id))))
}

pub(super) struct Leader(pub(super) RaftHandle);

impl Leader {
    /// Asks the leader, and asks again whenever the leader changes. If no leader answers, the error is the number of nodes.
    pub(super) async fn until_answered<T, F>(&self, ask: impl Fn(Option<NodeId>) -> F) -> Result<T, u32>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let mut status = self.0.status();
        loop {
            let leader = status.borrow_and_update().leader;
            let is_replaced = async { status.wait_for(|now| now.leader != leader).await.is_ok() };
            tokio::select! {
                biased;
                answer = ask(leader) => return answer.map_err(|_| self.0.state().borrow().nodes().len().max(1) as u32),
                true = is_replaced => {}
            }
        }
    }

    /// Returns a channel to the leader, unless that is this node.
    pub(super) fn other(&self) -> Option<(Channel, Option<Envelope>)> {
        let leader = self.0.status().borrow().leader.filter(|leader| *leader != self.0.node_id());
        channel(&self.0, leader).ok()
    }
}
