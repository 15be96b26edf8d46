//! Chooses the second standby of writers whose streams have three subscriptions. Pure and stable.
//!
//! `placement` chooses owner and standby, and prefers the second standby when one of them is gone; this module refills
//! the third role. Nothing waits for it, so it runs once everything else has settled.

use std::collections::BTreeMap;

use twinfeed_model::{
    connector::Redundancy,
    ids::{Epoch, NodeId, WriterId},
};

use super::placement_model::{Liveness, NodeFacts, WriterFacts};

/// A change of a writer's second standby to another node or to none, valid under this epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecondStandbyChange {
    pub writer: WriterId,
    pub epoch: Epoch,
    pub node: Option<NodeId>,
}

/// Returns the writers whose second standby must change. One that may be alive is kept. A new one is chosen from a
/// separate zone if possible, and then by the fewest second-standby roles.
pub fn second_standby_changes(nodes: &[NodeFacts], writers: &[WriterFacts]) -> Vec<SecondStandbyChange> {
    let mut roles: BTreeMap<NodeId, usize> = BTreeMap::new();
    let assigned = || writers.iter().filter_map(|writer| Some((writer, writer.assignment.as_ref()?)));
    for reserve in assigned().filter_map(|(_, current)| current.reserve) {
        *roles.entry(reserve).or_default() += 1;
    }
    let zone = |id: NodeId| nodes.iter().find(|node| node.id == id).map_or("", |node| node.zone.as_str());
    let mut changes = Vec::new();
    for (writer, current) in assigned() {
        let wants_one = writer.running && writer.redundancy == Redundancy::Triple && current.standby.is_some();
        let may_live = |id: &NodeId| nodes.iter().any(|n| n.id == *id && n.liveness != Liveness::Dead && !n.draining);
        let kept = current.reserve.filter(|reserve| wants_one && may_live(reserve));
        let is_free =
            |node: &&NodeFacts| node.takes_work() && node.id != current.owner && Some(node.id) != current.standby;
        let is_near = |node: &NodeFacts| {
            let zones = [Some(current.owner), current.standby].into_iter().flatten().map(zone);
            !node.zone.is_empty() && zones.into_iter().any(|zone| zone == node.zone)
        };
        let rank = |node: &&NodeFacts| (is_near(node), roles.get(&node.id).copied().unwrap_or(0), node.id);
        let next = || nodes.iter().filter(is_free).min_by_key(rank).map(|node| node.id);
        let node = kept.or_else(|| if wants_one { next() } else { None });
        if node != current.reserve {
            if let Some(node) = node {
                *roles.entry(node).or_default() += 1;
            }
            changes.push(SecondStandbyChange { writer: writer.id.clone(), epoch: current.epoch, node });
        }
    }
    changes
}
