//! Leadership transfer on request, for example before the leader's machine is stopped.
//!
//! openraft 0.9 cannot transfer leadership: voters refuse a candidate while the leader's lease lasts. So the leader stays
//! silent until its lease expires, and the target node stands for election before any other would. A leader that serves
//! `LeaderRequest::Yield` stops its heartbeats only while that request is open, whatever happens to the requesting node. No data
//! path waits for a leader.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use openraft::ServerState;
use tokio::time::{Instant, sleep, timeout};

use super::{error::Error, handle::RaftHandle, leader::LeaderRequest, member::Member};

/// Margin after the lease: the last heartbeat may have been in flight.
const SLACK_MS: u64 = 40;
/// An election takes two syncs and a round trip.
const ELECTED_MS_MAX: u64 = 1_000;
/// Allows for the longest wait of `pre_vote`, and the election.
const STEP_DOWN_SLACK: Duration = Duration::from_secs(4);
/// Several attempts are needed because a command that is still being replicated renews the lease.
const ATTEMPTS_MAX: usize = 3;

/// A guard that suppresses the leader's heartbeats until it is dropped.
struct Silence(Arc<Member>);

impl Silence {
    fn begin(member: Arc<Member>) -> Self {
        member.send_heartbeats(false);
        Self(member)
    }
}

impl Drop for Silence {
    fn drop(&mut self) {
        self.0.send_heartbeats(true);
    }
}

/// Suppresses heartbeats until the requesting node has had time to be elected, or cancels the request.
pub(super) async fn keep_silent(member: Arc<Member>) {
    let limit = Duration::from_millis(member.options.election_ms.1 + SLACK_MS + ELECTED_MS_MAX);
    let _silence = Silence::begin(member);
    sleep(limit).await;
}

impl Member {
    /// Returns whether this node leads, and is silent so that another is elected.
    pub(super) fn is_yielding(&self) -> bool {
        self.is_silent.load(Ordering::Relaxed) && self.leads() && !self.addresses().is_empty()
    }

    /// Stays silent until any other node is elected, or should have been.
    pub(super) async fn step_down(self: &Arc<Self>) {
        let _silence = Silence::begin(self.clone());
        let mut metrics = self.raft.metrics();
        let replaced = async { drop(metrics.wait_for(|now| now.state != ServerState::Leader).await) };
        let _ = timeout(3 * self.lease() + STEP_DOWN_SLACK, replaced).await;
    }
}

impl RaftHandle {
    /// Makes this node the leader. Returns false if it is not elected, for example because its log is behind.
    ///
    /// # Errors
    /// [`Error::NotMember`], [`Error::Fatal`].
    pub async fn lead(&self) -> Result<bool, Error> {
        let lease = Duration::from_millis(self.member.options.election_ms.1 + SLACK_MS);
        let elected_max = Duration::from_millis(ELECTED_MS_MAX);
        for _ in 0..ATTEMPTS_MAX {
            if self.member.leads() {
                return Ok(true);
            }
            let standing = async {
                sleep(lease).await;
                if let Err(error) = self.member.raft.trigger().elect().await {
                    tracing::debug!(%error, "raft has stopped");
                }
                let mut metrics = self.member.raft.metrics();
                let me = self.member.me().node_id;
                let over = metrics.wait_for(|m| m.current_leader == Some(me) || m.running_state.is_err());
                let _ = timeout(elected_max, over).await;
            };
            // The request is dropped when the election ends, which also resumes the leader's heartbeats.
            tokio::select! {
                asked = self.ask(&LeaderRequest::Yield, Instant::now() + lease + elected_max) => drop(asked?),
                () = standing => {}
            }
        }
        Ok(self.member.leads())
    }
}
