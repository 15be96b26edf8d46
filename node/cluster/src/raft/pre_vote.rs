//! Pre-vote: a node stands for election only while a quorum agrees that there is no leader (docs/adr/0039).
//!
//! openraft 0.9 has none, so one follower that restarts, is cut off or gets no CPU would raise the term and depose a
//! working leader. This module leaves the election timer to openraft, and enables it only after a successful poll.

use std::{
    collections::{BTreeSet, VecDeque},
    convert::Infallible,
    sync::atomic::Ordering,
    time::Duration,
};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::{Instant, sleep};
use twinfeed_model::ids::NodeId;

use super::member::Member;

/// How long a scheduling delay is remembered.
const DELAY_WINDOW: Duration = Duration::from_secs(20);
/// The longest delays of a window that are ignored. A process that was frozen once is not starved.
const DELAYS_IGNORED: usize = 2;
/// A heartbeat waits for a processor several times: the leader's timer, core and connection, and the follower's.
const DELAYS_PER_HEARTBEAT: u32 = 8;
const PATIENCE_MAX: Duration = Duration::from_secs(3);

/// How late this node's timers have fired recently. On a starved machine, a silent leader is probably starved too.
#[derive(Default)]
struct SchedulingDelays(VecDeque<(Instant, Duration)>);

impl SchedulingDelays {
    fn note(&mut self, now: Instant, delay: Duration) {
        self.0.retain(|(at, _)| now.duration_since(*at) < DELAY_WINDOW);
        self.0.push_back((now, delay));
    }

    /// Returns how long the leader must have been silent before a poll.
    fn election_delay(&self, lease: Duration) -> Duration {
        let mut delays: Vec<Duration> = self.0.iter().map(|(_, delay)| *delay).collect();
        delays.sort_unstable();
        let recurring = delays.into_iter().nth_back(DELAYS_IGNORED).unwrap_or_default();
        (recurring * DELAYS_PER_HEARTBEAT).min(PATIENCE_MAX).max(lease)
    }
}

/// Returns whether these nodes are a majority of every set of voters. A joint membership has two sets.
pub(super) fn is_quorum(voter_sets: &[BTreeSet<NodeId>], counts: impl Fn(NodeId) -> bool) -> bool {
    voter_sets.iter().all(|voters| 2 * voters.iter().filter(|id| counts(**id)).count() > voters.len())
}

impl Member {
    /// Enables and disables openraft's election timer, for as long as it is polled.
    pub(super) async fn gate_elections(&self) -> Infallible {
        let beat = Duration::from_millis(self.options.heartbeat_ms);
        let lease = self.lease();
        let mut delays = SchedulingDelays::default();
        loop {
            let election_delay = delays.election_delay(lease);
            let is_needed = || !self.leads() && !self.network.contacts.has_leader_contact(election_delay);
            let may_stand = is_needed() && self.poll_voters(election_delay).await && is_needed();
            self.raft.runtime_config().elect(may_stand && !self.is_silent.load(Ordering::Relaxed));
            // No election can be needed before the leader has been silent for a lease.
            let silence = if self.leads() { Duration::ZERO } else { self.network.contacts.leader_silence() };
            let pause = lease.checked_sub(silence).unwrap_or(beat);
            let slept_at = Instant::now();
            sleep(pause).await;
            delays.note(Instant::now(), slept_at.elapsed().saturating_sub(pause));
        }
    }

    /// Returns whether a quorum is without a leader. Nodes of a release without pre-vote always say so.
    pub(super) async fn poll_voters(&self, limit: Duration) -> bool {
        let membership = self.raft.metrics().borrow().membership_config.clone();
        let voter_sets = membership.membership().get_joint_config();
        let poll = async |(id, address): (NodeId, String)| {
            let hello = self.peers.hello(&address, limit.as_millis() as u64).await.ok()?;
            (hello.node_id == id && !hello.has_leader).then_some(id)
        };
        let mut answers: FuturesUnordered<_> = self.addresses().into_iter().map(poll).collect();
        let mut agreed = BTreeSet::from([self.me().node_id]);
        while !is_quorum(voter_sets, |id| agreed.contains(&id)) {
            let Some(answer) = answers.next().await else { return false };
            agreed.extend(answer);
        }
        true
    }

    /// Returns this node's answer to a poll. It does not wait for Raft, which may be waiting for the disk.
    pub(super) fn has_leader(&self) -> bool {
        if self.leads() {
            return !self.is_silent.load(Ordering::Relaxed) && self.is_followed();
        }
        self.network.contacts.has_leader_contact(self.lease())
    }

    /// Returns whether a quorum has accepted this node as its leader recently. openraft's own record lacks the
    /// heartbeats that are filled in during a long append.
    pub(super) fn is_followed(&self) -> bool {
        let me = self.me().node_id;
        let membership = self.raft.metrics().borrow().membership_config.clone();
        let follows = |id| id == me || self.network.contacts.has_accepted(id, 2 * self.lease());
        is_quorum(membership.membership().get_joint_config(), follows)
    }

    pub(super) fn lease(&self) -> Duration {
        Duration::from_millis(self.options.election_ms.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_millis(260);

    #[test]
    fn only_recurring_delays_make_a_node_more_patient_and_only_for_a_while() {
        let mut delays = SchedulingDelays::default();
        let began = Instant::now();
        let mut patience_after = |second, delay_ms| {
            delays.note(began + Duration::from_secs(second), Duration::from_millis(delay_ms));
            delays.election_delay(LEASE).as_millis()
        };
        assert_eq!([patience_after(0, 9_000), patience_after(1, 9_000), patience_after(2, 5)], [260; 3]);
        assert_eq!(patience_after(3, 100), 800);
        assert_eq!(patience_after(4, 9_000), 3_000);
        assert_eq!(patience_after(30, 0), 260);
    }

    #[test]
    fn a_joint_membership_needs_both_majorities() {
        let sets = [BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 2, 3, 4, 5])];
        assert!(is_quorum(&sets[..1], |id| id < 3) && is_quorum(&sets, |id| id < 4));
        assert!(!is_quorum(&sets, |id| id < 3) && !is_quorum(&sets, |id| id > 2));
    }
}
