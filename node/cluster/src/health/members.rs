//! The cluster's nodes, with their state and load.

use std::collections::BTreeMap;

use twinfeed_model::{connector::NodeRecord, ids::NodeId, report::NodeReport};

use super::snapshot::{ClusterSnapshot, NodeState};

/// One node, as far as the responding node can see it.
pub struct Member<'a> {
    pub record: &'a NodeRecord,
    /// Its last report; `None` if its state is unknown.
    pub report: Option<&'a NodeReport>,
    pub state: NodeState,
    /// "leader", "follower", "learner" or "unknown".
    pub role: &'static str,
    pub is_voter: bool,
    pub is_draining: bool,
    /// The number of connectors for which it is the owner, and the standby.
    pub owned: u32,
    pub standing_by: u32,
    pub last_contact_ms: u64,
}

/// Lists the members, sorted by name.
pub fn members(snapshot: &ClusterSnapshot) -> Vec<Member<'_>> {
    let mut loads: BTreeMap<NodeId, (u32, u32)> = BTreeMap::new();
    for writer in snapshot.state.writers().values() {
        let Some(now) = &writer.assignment else { continue };
        let connectors = writer.connectors.len() as u32;
        loads.entry(now.owner).or_default().0 += connectors;
        if let Some(standby) = now.standby {
            loads.entry(standby).or_default().1 += connectors;
        }
    }
    for node in snapshot.state.running_tasks().filter_map(|task| task.node()) {
        loads.entry(node).or_default().0 += 1;
    }
    let mut members = Vec::new();
    for (id, record) in snapshot.state.nodes() {
        let view = snapshot.node(*id);
        let state = snapshot.node_state(*id);
        let is_voter = snapshot.raft.voters.contains(id);
        let role = match state {
            _ if snapshot.raft.leader == Some(*id) => "leader",
            NodeState::Down | NodeState::Unknown => "unknown",
            NodeState::Up if is_voter => "follower",
            NodeState::Up => "learner",
        };
        let (owned, standing_by) = loads.get(id).copied().unwrap_or_default();
        members.push(Member {
            record,
            report: view.map(|view| &*view.report),
            state,
            role,
            is_voter,
            is_draining: record.draining || view.is_some_and(|view| view.report.leaving),
            owned,
            standing_by,
            last_contact_ms: view.map_or(0, |view| view.last_contact_ms),
        });
    }
    members.sort_by(|a, b| a.record.name.cmp(&b.record.name));
    members
}
