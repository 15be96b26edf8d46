//! The leader's part of a linearizable read: the index to wait for, once a quorum has confirmed the leadership.
//!
//! openraft waits only one heartbeat interval for that confirmation. On a starved machine or a slow link it would never
//! arrive, and no stream could be taken over, so it is repeated here with the caller's timeout.

use std::{collections::BTreeSet, time::Duration};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use openraft::{
    ServerState,
    error::{CheckIsLeaderError, RaftError},
    raft::AppendEntriesResponse,
};
use tokio::time::timeout;

use super::{leader::LeaderResponse, member::Member, pre_vote::is_quorum};

impl Member {
    /// Returns the index that a node must have applied for a linearizable read.
    pub(super) async fn read_index(&self, limit: Duration) -> LeaderResponse {
        let confirm = async {
            match self.raft.get_read_log_id().await {
                Ok((read, _)) => Some(LeaderResponse::ReadIndex(read.map_or(0, |id| id.index))),
                Err(RaftError::APIError(CheckIsLeaderError::ForwardToLeader(to))) => {
                    Some(LeaderResponse::NotLeader { leader: to.leader_id })
                }
                Err(RaftError::APIError(CheckIsLeaderError::QuorumNotEnough(_))) => self.confirm_slowly(limit).await,
                Err(RaftError::Fatal(fatal)) => Some(LeaderResponse::Unknown { why: fatal.to_string() }),
            }
        };
        let response = timeout(limit, confirm).await.ok().flatten();
        response.unwrap_or_else(|| LeaderResponse::Unknown { why: "no quorum answered in time".to_owned() })
    }

    /// Returns None without a quorum, and while a new leader has not committed an entry of its own.
    async fn confirm_slowly(&self, limit: Duration) -> Option<LeaderResponse> {
        // The index is taken before the heartbeats are sent: their acceptance proves that it was the latest then.
        let taken = self.raft.with_raft_state(|state| {
            let voter_sets = state.membership_state.effective().membership().get_joint_config().clone();
            (state.server_state == ServerState::Leader).then_some((*state.vote_ref(), state.committed?, voter_sets))
        });
        let (vote, committed, voter_sets) = taken.await.ok()??;
        if committed.leader_id != vote.leader_id {
            return None;
        }
        let ask = async |(id, address)| {
            let response = self.send_heartbeat(id, address, vote, limit).await?;
            (!matches!(response, AppendEntriesResponse::HigherVote(_))).then_some(id)
        };
        let mut responses: FuturesUnordered<_> = self.addresses().into_iter().map(ask).collect();
        let mut confirmed = BTreeSet::from([self.me().node_id]);
        while !is_quorum(&voter_sets, |id| confirmed.contains(&id)) {
            confirmed.extend(responses.next().await?);
        }
        Some(LeaderResponse::ReadIndex(committed.index))
    }
}
