//! Sends the leader's heartbeats while openraft does not: its core sends none while it waits for the disk, and a
//! replication task none while an append is open. Followers would otherwise elect another leader during any large entry.
//!
//! These heartbeats name no log position and no commit index, so they only renew the leader's lease.

use std::{convert::Infallible, sync::atomic::Ordering, time::Duration};

use futures_util::future::join_all;
use openraft::{
    RaftNetwork as _, ServerState,
    network::RPCOption,
    raft::{AppendEntriesRequest, AppendEntriesResponse},
};
use tokio::time::{Instant, MissedTickBehavior, interval};
use twinfeed_model::ids::NodeId;

use super::{member::Member, type_config::Vote};

/// A leader whose core has been blocked for this long is left to be replaced, as its disk may hang. The largest
/// configuration is written in less on a disk that takes 200 kB a second.
const BLOCKED_MAX: Duration = Duration::from_secs(2);

impl Member {
    /// Starts or stops all heartbeats of this node.
    pub(super) fn send_heartbeats(&self, is_on: bool) {
        self.raft.runtime_config().heartbeat(is_on);
        self.is_silent.store(!is_on, Ordering::Relaxed);
    }

    /// Sends a heartbeat to each follower that has missed one, for as long as it is polled.
    pub(super) async fn fill_in_heartbeats(&self) -> Infallible {
        let beat = Duration::from_millis(self.options.heartbeat_ms);
        let mut tick = interval(beat);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut metrics = self.raft.metrics();
        let mut role = self.raft.server_metrics();
        let mut ran_at = Instant::now();
        loop {
            // An error means that Raft has stopped, which the metrics below show too.
            let _ = role.wait_for(|role| role.state == ServerState::Leader).await.map(drop);
            tick.tick().await;
            let vote = {
                // The core publishes its metrics in each turn of its loop.
                let metrics = metrics.borrow_and_update();
                if metrics.has_changed() {
                    ran_at = Instant::now();
                }
                Some(metrics.vote).filter(|vote| metrics.state == ServerState::Leader && vote.is_committed())
            };
            let is_able = ran_at.elapsed() < BLOCKED_MAX && !self.is_silent.load(Ordering::Relaxed);
            let Some(vote) = vote.filter(|_| is_able) else { continue };
            // openraft checks for a due heartbeat every one and a half intervals.
            let due = self.addresses().into_iter().filter(|(id, _)| !self.network.contacts.was_sent(*id, 2 * beat));
            // The link notes an acceptance, and openraft learns of a newer leader from its own messages.
            join_all(due.map(|(id, address)| self.send_heartbeat(id, address, vote, beat))).await;
        }
    }

    /// Returns the follower's response, if it arrives within `limit`.
    pub(super) async fn send_heartbeat(
        &self,
        id: NodeId,
        address: String,
        vote: Vote,
        limit: Duration,
    ) -> Option<AppendEntriesResponse<NodeId>> {
        let rpc = AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
        self.network.link(id, address).append_entries(rpc, RPCOption::new(limit)).await.ok()
    }
}
