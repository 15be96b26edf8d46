//! The checks of `/readyz` that follow Raft: the node is a member, a leader is known, the log is applied, and the node is
//! not drained.

use std::time::Duration;

use twinfeed_cluster::raft::{REMOVED, RaftHandle};
use twinfeed_runtime::supervise::JobError;

use crate::api::http::Checks;

/// Interval between two proofs that the log is applied. Each costs the leader one round of heartbeats, so this many in a
/// row are left out while the Raft status is unchanged and the leader is in contact.
const CONFIRM_EVERY: Duration = Duration::from_secs(1);
const PROOFS_SKIPPED_MAX: usize = 4;
/// Pause after a failed proof, so that a starting node is ready soon after it has caught up.
const RETRY: Duration = Duration::from_millis(100);
const BEHIND: &str = "no leader has confirmed that this node has applied the Raft log";

/// Adds the checks, which fail at first, and returns the job that keeps them up to date.
pub(super) fn follow(raft: RaftHandle, ready: &Checks) -> impl Future<Output = Result<(), JobError>> + use<> {
    let [member, leader, applied, undrained] = ["member", "leader", "applied", "undrained"].map(|name| ready.add(name));
    member.pass();
    async move {
        let mut status = raft.status();
        let mut state = raft.state();
        let watch_raft = async {
            loop {
                let has_leader = status.borrow_and_update().leader.is_some();
                leader.set(has_leader, "no Raft leader is known");
                if !has_leader {
                    applied.fail(BEHIND);
                }
                let is_drained = state.borrow_and_update().nodes().get(&raft.node_id()).is_some_and(|me| me.draining);
                undrained.set(!is_drained, "the node is draining; undrain it with: wsctl node undrain NODE");
                tokio::select! { changed = status.changed() => changed?, changed = state.changed() => changed? }
            }
        };
        let confirm = async {
            loop {
                // A linearizable read returns once this node has applied all that the leader has committed.
                let is_current = raft.read().await.is_ok_and(|state| state.nodes().contains_key(&raft.node_id()));
                applied.set(is_current, BEHIND);
                member.set(!raft.is_removed(), REMOVED);
                let mut status = raft.status();
                let proven = status.borrow().clone();
                tokio::time::sleep(RETRY).await;
                for _ in (0..=PROOFS_SKIPPED_MAX).filter(|_| is_current) {
                    let leaderless = async { drop(status.wait_for(|now| now.leader.is_none()).await) };
                    let is_led = tokio::time::timeout(CONFIRM_EVERY, leaderless).await.is_err();
                    if !is_led || *status.borrow() != proven || !raft.is_in_contact() {
                        break;
                    }
                }
            }
        };
        tokio::select! { ended = watch_raft => ended, ended = confirm => ended }
    }
}
