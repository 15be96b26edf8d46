//! Starts an election as soon as it can be won. `coordinator` calls it on a follower whose connection to the leader
//! broke; openraft's own timer still handles a leader that goes silent without a reset.
//!
//! openraft waits for the leader's lease plus a random timeout, to distinguish a dead leader from a slow one and to
//! separate candidates. A killed process is evident sooner: its connections are reset and a probe is refused. Then only
//! the lease, which no voter would break, has to expire, and ranks separate the candidates. A false positive costs a
//! needless election, which no data path waits for.

use std::{collections::BTreeSet, time::Duration};

use openraft::{RaftMetrics, ServerState};
use tokio::time::{Instant, timeout, timeout_at};
use twinfeed_model::ids::NodeId;

use super::{handle::RaftHandle, peers::ProbeResult};

/// Timeout for the probe. If the leader is merely slow, the voters still honour its lease.
const PROBE_MS_MAX: u64 = 200;
/// Margin after the lease: another voter may have received the last heartbeat slightly later.
const SLACK_MS: u64 = 20;
/// Delay between candidates: two fsyncs and a round trip, so that the second sees the votes for the first.
const CANDIDATE_INTERVAL_MS: u64 = 60;

impl RaftHandle {
    /// Replaces a leader that has just become unreachable: probes it, waits for its lease to end, and stands for election
    /// unless it answers, or another leader or candidate is seen first.
    pub async fn replace_leader(&self, leader: NodeId, address: &str) {
        let (me, voters, term) = {
            let status = self.status();
            let status = status.borrow();
            (status.node_id, status.voters.clone(), status.term)
        };
        let Some(wait) = wait(&voters, leader, me, self.member.options.election_ms.1) else { return };
        let mut metrics = self.member.raft.metrics();
        let broken_at = Instant::now();
        let probed = self.member.peers.probe(leader, address, PROBE_MS_MAX).await;
        if probed == ProbeResult::Alive {
            return;
        }
        // The lease starts at the leader's last message. If that is older than a heartbeat, others may have a later one.
        let received_at = timeout(wait, self.member.raft.with_raft_state(|state| state.vote_last_modified())).await;
        let received_at = received_at.ok().and_then(Result::ok).flatten();
        // openraft checks for a due heartbeat every one and a half intervals.
        let beat = Duration::from_millis(self.member.options.heartbeat_ms * 3 / 2);
        let lease_from = received_at.filter(|at| broken_at.duration_since(*at) <= beat).unwrap_or(broken_at);
        let changed = async {
            // A candidate retries by itself, and yields to others if a voter's log was ahead of its own. An error means
            // that Raft has stopped on this node.
            let over = |m: &RaftMetrics<_, _>| {
                m.current_term != term || m.state == ServerState::Candidate || m.running_state.is_err()
            };
            let _ = metrics.wait_for(over).await;
        };
        // A leader that did not answer may still reach the others.
        if timeout_at(lease_from + wait, changed).await.is_err()
            && (probed == ProbeResult::Refused || self.member.poll_voters(self.member.lease()).await)
        {
            tracing::info!(leader, term, "raft.campaign: the leader is gone");
            if let Err(error) = self.member.raft.trigger().elect().await {
                tracing::debug!(%error, "raft has stopped");
            }
        }
    }
}

/// Returns how long this node waits, or None if it must not stand. The highest id goes first, as it wins ties.
fn wait(voters: &BTreeSet<NodeId>, leader: NodeId, me: NodeId, lease_ms: u64) -> Option<Duration> {
    let rank = voters.iter().rev().filter(|id| **id != leader).position(|id| *id == me)?;
    Some(Duration::from_millis(lease_ms + SLACK_MS + CANDIDATE_INTERVAL_MS * rank as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn candidates_wait_for_the_lease_and_then_one_after_the_other() {
        let voters = BTreeSet::from([1, 2, 3]);
        let ms = |me| wait(&voters, 2, me, 400).map(|wait| wait.as_millis() as u64);
        assert_eq!(ms(3), Some(400 + SLACK_MS));
        assert_eq!(ms(1), Some(400 + SLACK_MS + CANDIDATE_INTERVAL_MS));
        assert_eq!(ms(2), None, "the leader itself");
        assert_eq!(ms(9), None, "not a voter");
    }
}
