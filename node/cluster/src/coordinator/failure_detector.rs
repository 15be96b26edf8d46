//! The leader's failure detector. Pure: time is an argument, and the caller runs the probes.
//!
//! A node is silent when its presence stream has sent nothing for `cluster.dead_after` (frozen or partitioned), or as
//! soon as its connection is lost and one probe goes unanswered. It is dead when that probe is refused, which means that
//! the process is gone, or after twice that silence. The distinction matters because a silent node may return with
//! messages that no other node has.

use std::collections::BTreeMap;

use twinfeed_model::ids::NodeId;

use crate::{control::Liveness, raft::ProbeResult};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct NodeHealth {
    reported_at_ms: u64,
    /// The live presence stream, 0 when there is none.
    stream: u64,
    /// The result of the last probe since the last report.
    probed: ProbeResult,
    probing: bool,
}

impl NodeHealth {
    fn record_report(now_ms: u64, stream: u64, probing: bool) -> Self {
        Self { reported_at_ms: now_ms, stream, probed: ProbeResult::Alive, probing }
    }
}

/// The liveness of all members, as the leader sees it.
#[derive(Debug)]
pub(super) struct FailureDetector {
    silent_ms_max: u64,
    nodes: BTreeMap<NodeId, NodeHealth>,
    ticked_at_ms: u64,
}

/// A longer interval between checks means that the leader itself was frozen; it checks at least every 250 ms.
const TICK_GAP_MS_MAX: u64 = 500;
/// A node counts as dead after this multiple of `dead_after`.
const DEAD_SILENCES: u64 = 2;

impl FailureDetector {
    /// `silent_ms_max` is the silence after which a node counts as down, by default 1.5 s. Six missed reports would be
    /// 600 ms, but a one-second pause is common on a loaded machine, and a false positive costs a takeover.
    pub(super) fn new(silent_ms_max: u64) -> Self {
        Self { silent_ms_max, nodes: BTreeMap::new(), ticked_at_ms: 0 }
    }

    /// Resets the detector when this node becomes the leader. No node has reported yet, so each gets a full timeout and
    /// a probe. Returns the nodes to probe.
    pub(super) fn lead(&mut self, members: impl IntoIterator<Item = NodeId>, now_ms: u64) -> Vec<NodeId> {
        self.nodes.clear();
        self.ticked_at_ms = now_ms;
        for id in members {
            self.nodes.insert(id, NodeHealth::record_report(now_ms, 0, true));
        }
        self.nodes.keys().copied().collect()
    }

    /// Must be called before liveness is evaluated. Time during which this node was frozen does not count as silence,
    /// since reports from that time may still be unread. If a quorum continued, there is a new leader by now. If not, a
    /// leader that resumes must not declare every node dead, itself included, and cause needless moves.
    pub(super) fn tick(&mut self, now_ms: u64) {
        let elapsed_ms = now_ms.saturating_sub(self.ticked_at_ms);
        if elapsed_ms > TICK_GAP_MS_MAX {
            for node in self.nodes.values_mut() {
                node.reported_at_ms = (node.reported_at_ms + elapsed_ms).min(now_ms);
            }
        }
        self.ticked_at_ms = now_ms;
    }

    /// Updates the set of members.
    pub(super) fn members(&mut self, members: &[NodeId], now_ms: u64) {
        self.nodes.retain(|id, _| members.contains(id));
        for &id in members {
            self.nodes.entry(id).or_insert(NodeHealth::record_report(now_ms, 0, false));
        }
    }

    /// Records a report received on a presence stream.
    pub(super) fn record_report(&mut self, id: NodeId, stream: u64, now_ms: u64) {
        if let Some(node) = self.nodes.get_mut(&id) {
            *node = NodeHealth::record_report(now_ms, stream, node.probing);
        }
    }

    /// Records the end of a presence stream. Returns true if the node should be probed now.
    pub(super) fn stream_ended(&mut self, id: NodeId, stream: u64) -> bool {
        match self.nodes.get_mut(&id) {
            Some(node) if node.stream == stream => {
                node.stream = 0;
                start_probe(node)
            }
            _ => false,
        }
    }

    /// Records that another node lost its connection to this one. Returns true if it should be probed now.
    pub(super) fn suspected(&mut self, id: NodeId) -> bool {
        self.nodes.get_mut(&id).is_some_and(start_probe)
    }

    /// Records a probe result. An answer proves only that the process runs, so it does not reset the silence timer.
    pub(super) fn probed(&mut self, id: NodeId, probed: ProbeResult) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.probing = false;
            // A report that arrived during the probe is stronger evidence.
            if probed != ProbeResult::Alive && node.stream == 0 {
                node.probed = probed;
            }
        }
    }

    /// Returns the liveness of a node. A non-member counts as dead.
    pub(super) fn liveness(&self, id: NodeId, now_ms: u64) -> Liveness {
        let silent_ms = self.silent_ms(id, now_ms);
        let Some(node) = self.nodes.get(&id) else { return Liveness::Dead };
        match node.probed {
            ProbeResult::Refused => Liveness::Dead,
            _ if silent_ms > self.silent_ms_max.saturating_mul(DEAD_SILENCES) => Liveness::Dead,
            ProbeResult::Unanswered => Liveness::Silent,
            ProbeResult::Alive if silent_ms > self.silent_ms_max => Liveness::Silent,
            ProbeResult::Alive => Liveness::Up,
        }
    }

    /// Returns the first time after the last [`Self::tick`] at which silence alone changes the liveness of a node.
    pub(super) fn next_timeout_ms(&self) -> u64 {
        let limits = [self.silent_ms_max, self.silent_ms_max.saturating_mul(DEAD_SILENCES)];
        let timeouts = self.nodes.values().flat_map(|node| limits.map(|ms| node.reported_at_ms.saturating_add(ms) + 1));
        timeouts.filter(|at_ms| *at_ms > self.ticked_at_ms).min().unwrap_or(u64::MAX)
    }

    /// Returns whether the node is up.
    pub(super) fn is_up(&self, id: NodeId, now_ms: u64) -> bool {
        self.liveness(id, now_ms) == Liveness::Up
    }

    /// Returns the milliseconds since the node's last report.
    pub(super) fn silent_ms(&self, id: NodeId, now_ms: u64) -> u64 {
        self.nodes.get(&id).map_or(u64::MAX, |n| now_ms.saturating_sub(n.reported_at_ms))
    }
}

fn start_probe(node: &mut NodeHealth) -> bool {
    let ask = !node.probing && node.probed != ProbeResult::Refused;
    node.probing |= ask;
    ask
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENT_MAX_MS: u64 = 1_500;

    fn leading() -> FailureDetector {
        let mut health = FailureDetector::new(SILENT_MAX_MS);
        assert_eq!(health.lead([1, 2, 3], 1_000), [1, 2, 3]);
        for id in [1, 2, 3] {
            health.probed(id, ProbeResult::Alive);
            health.record_report(id, id * 10, 1_000);
        }
        health
    }

    #[test]
    fn a_lost_connection_and_a_refused_probe_are_enough() {
        let mut health = leading();
        assert!(health.stream_ended(2, 20));
        assert!(health.is_up(2, 1_001), "one lost connection alone proves nothing");
        health.probed(2, ProbeResult::Refused);
        assert_eq!(health.liveness(2, 1_001), Liveness::Dead);
        health.record_report(2, 21, 1_500);
        assert!(health.is_up(2, 1_501), "a report brings it back");
    }

    #[test]
    fn a_probe_without_an_answer_proves_silence_and_not_death() {
        let mut health = leading();
        assert!(health.stream_ended(2, 20));
        health.probed(2, ProbeResult::Unanswered);
        assert_eq!(health.liveness(2, 1_001), Liveness::Silent);
        assert_eq!(health.liveness(2, 1_000 + 2 * SILENT_MAX_MS), Liveness::Silent);
        assert_eq!(health.liveness(2, 1_001 + 2 * SILENT_MAX_MS), Liveness::Dead, "the wait is limited");
        assert!(health.suspected(2), "it may be probed again");
        health.probed(2, ProbeResult::Refused);
        assert_eq!(health.liveness(2, 1_002), Liveness::Dead);
        assert!(!health.suspected(2), "a node that refused is not probed again");
    }

    #[test]
    fn silence_counts_even_while_the_process_answers_probes() {
        let mut health = leading();
        assert!(health.suspected(3));
        health.probed(3, ProbeResult::Alive);
        assert!(health.is_up(3, 1_000 + SILENT_MAX_MS));
        assert_eq!(health.liveness(3, 1_001 + SILENT_MAX_MS), Liveness::Silent);
    }

    #[test]
    fn each_timeout_is_announced_for_the_millisecond_in_which_it_changes_the_liveness() {
        let mut health = leading();
        for (before, after) in [(Liveness::Up, Liveness::Silent), (Liveness::Silent, Liveness::Dead)] {
            let at_ms = health.next_timeout_ms();
            assert_eq!([health.liveness(2, at_ms - 1), health.liveness(2, at_ms)], [before, after]);
            (health.ticked_at_ms..=at_ms).for_each(|now_ms| health.tick(now_ms));
        }
        assert_eq!(health.next_timeout_ms(), u64::MAX);
    }

    #[test]
    fn the_end_of_an_old_stream_does_not_affect_the_new_one() {
        let mut health = leading();
        health.record_report(2, 22, 1_100);
        assert!(!health.stream_ended(2, 20));
        assert!(health.suspected(2));
        assert!(!health.suspected(2), "one probe at a time");
        health.probed(2, ProbeResult::Refused);
        assert!(health.is_up(2, 1_200), "a live stream is stronger than a failed probe");
    }

    #[test]
    fn a_leader_that_was_frozen_declares_no_node_dead() {
        let mut health = leading();
        health.tick(1_050);
        health.tick(1_050 + 60_000);
        assert!([1, 2, 3].into_iter().all(|id| health.is_up(id, 1_050 + 60_000)));
        let mut now_ms = 1_050 + 60_000;
        while now_ms < 1_000 + 60_000 + SILENT_MAX_MS {
            now_ms += TICK_GAP_MS_MAX;
            health.tick(now_ms);
        }
        assert!(!health.is_up(2, now_ms), "from then on silence counts");
    }

    #[test]
    fn a_new_leader_gives_every_node_a_probe_and_a_full_timeout() {
        let mut health = FailureDetector::new(SILENT_MAX_MS);
        health.lead([1, 2], 5_000);
        health.probed(1, ProbeResult::Refused);
        assert!(!health.is_up(1, 5_001));
        assert!(health.is_up(2, 5_001));
        assert!(!health.is_up(2, 5_001 + SILENT_MAX_MS));
    }
}
