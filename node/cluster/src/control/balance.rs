//! Chooses moves that balance the load across nodes: one writer at a time, and only where the move is harmless.
//! Pure and stateless: each step makes the cluster more even, so repeated calls terminate. The coordinator calls it
//! when it has nothing else to do.

use twinfeed_model::ids::NodeId;

use super::{
    load::NodeLoads,
    placement::roles,
    placement_model::{NodeFacts, Placement, WriterFacts},
};

/// Returns the step that improves the balance most, if any. Standbys move first, to nodes with few roles: no stream
/// notices that, and afterwards as few writers as possible have to swap owner and standby.
pub fn even_out(nodes: &[NodeFacts], writers: &[WriterFacts]) -> Option<Placement> {
    let load = NodeLoads::new(nodes, writers.iter().filter_map(roles));
    let free = || writers.iter().filter_map(movable);
    let replaced = free().filter_map(|(writer, owner, standby)| {
        let (gain, next) = load.better_standby(owner, standby)?;
        Some((gain, (writer, owner, next)))
    });
    let swapped = free().filter_map(|(writer, owner, standby)| {
        let gain = load.excess(owner, standby)?;
        Some((gain, (writer, standby, owner)))
    });
    let replaced = replaced.max_by_key(|(gain, _)| *gain).map(|(_, step)| step);
    let (writer, owner, standby) = replaced.or_else(|| Some(swapped.max_by_key(|(gain, _)| *gain)?.1))?;
    Some(Placement { writer: writer.id.clone(), owner: Some(owner), standby: Some(standby) })
}

/// Returns owner and standby of a writer that balancing may move. A writer that an operator placed stays where it is.
fn movable(writer: &WriterFacts) -> Option<(&WriterFacts, NodeId, NodeId)> {
    let current = writer.assignment.as_ref()?;
    let is_free =
        writer.running && writer.harmless && !writer.hold && !current.by_hand && writer.wanted_owner.is_none();
    Some((writer, current.owner, current.standby.filter(|_| is_free)?))
}
