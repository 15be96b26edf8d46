//! The commands that change a writer's owner and standbys, and its epoch with them.

use twinfeed_model::{
    command::Outcome,
    connector::{Assignment, UrlSide},
    ids::{Epoch, NodeId, WriterId},
};

use super::{Placement, State, no_node, no_writer, refused};

impl State {
    pub(super) fn want_owner(&mut self, log_index: u64, id: &WriterId, node: Option<NodeId>) -> Outcome {
        let Some(writer) = self.writers.get_mut(id) else { return no_writer(id) };
        if let Some(wanted) = node {
            match self.nodes.get(&wanted) {
                None => return no_node(wanted),
                Some(record) if record.draining => {
                    return refused(format!("node `{}` is draining: it takes no new work", record.name));
                }
                Some(_) => {}
            }
        }
        let owner = writer.assignment.as_ref().map(|a| a.owner);
        writer.wanted_owner = node.filter(|wanted| owner != Some(*wanted));
        Outcome::Done { revision: log_index }
    }

    pub(super) fn assign(
        &mut self,
        log_index: u64,
        placement: &Placement,
        expected_epoch: Epoch,
        expected_standby: Option<NodeId>,
    ) -> Outcome {
        let &Placement { writer: ref id, owner, standby } = placement;
        let next = self.epoch_at(log_index);
        let Some(writer) = self.writers.get_mut(id) else { return no_writer(id) };
        if let Some(unknown_node) = [owner, standby].into_iter().flatten().find(|id| !self.nodes.contains_key(id)) {
            return no_node(unknown_node);
        }
        if standby.is_some() && (owner.is_none() || owner == standby) {
            return refused("a standby needs an owner on another node".to_owned());
        }
        let current = writer.assignment.as_ref();
        let epoch = current.map_or(Epoch(0), |a| a.epoch);
        if epoch != expected_epoch {
            return Outcome::Conflict { expected: expected_epoch.0, actual: epoch.0 };
        }
        if current.and_then(|a| a.standby) != expected_standby {
            return refused(format!("the standby of writer `{id}` has changed since the decision"));
        }
        // Changing only the standby fences no node, so the owner must keep its epoch and its producer.
        let same_owner = current.is_some_and(|a| Some(a.owner) == owner);
        let promoted = owner.is_some() && current.and_then(|a| a.standby) == owner;
        let epoch = if same_owner { epoch } else { next };
        // A promoted standby keeps its connection, so the new standby gets the other URL.
        let owner_line =
            current.map_or(UrlSide::Primary, |a| if promoted { a.owner_line.other() } else { a.owner_line });
        let by_hand = writer.wanted_owner == owner || (same_owner && current.is_some_and(|a| a.by_hand));
        // The second standby stays, unless it has become owner or standby.
        let reserve = current.and_then(|a| a.reserve).filter(|id| owner != Some(*id) && standby != Some(*id));
        writer.assignment = owner.map(|owner| Assignment { owner, standby, reserve, epoch, owner_line, by_hand });
        writer.wanted_owner = writer.wanted_owner.filter(|wanted| owner != Some(*wanted));
        Outcome::Done { revision: log_index }
    }

    pub(super) fn set_second_standby(
        &mut self,
        log_index: u64,
        id: &WriterId,
        epoch: Epoch,
        node: Option<NodeId>,
    ) -> Outcome {
        if let Some(unknown_node) = node.filter(|id| !self.nodes.contains_key(id)) {
            return no_node(unknown_node);
        }
        let Some(writer) = self.writers.get_mut(id) else { return no_writer(id) };
        match &mut writer.assignment {
            Some(current) if current.epoch != epoch => Outcome::Conflict { expected: epoch.0, actual: current.epoch.0 },
            Some(current) if node.is_none_or(|node| node != current.owner && Some(node) != current.standby) => {
                current.reserve = node;
                Outcome::Done { revision: log_index }
            }
            _ => refused(format!("writer `{id}` has no owner, or that node has another role for it")),
        }
    }

    pub(super) fn new_epoch(&mut self, log_index: u64, id: &WriterId, expected: Epoch) -> Outcome {
        let next = self.epoch_at(log_index);
        let Some(writer) = self.writers.get_mut(id) else { return no_writer(id) };
        match &mut writer.assignment {
            Some(assignment) if assignment.epoch == expected => {
                assignment.epoch = next;
                Outcome::Done { revision: log_index }
            }
            Some(assignment) => Outcome::Conflict { expected: expected.0, actual: assignment.epoch.0 },
            None => refused(format!("writer `{id}` has no owner whose epoch could change")),
        }
    }
}

/// Returns the assignment after a node is removed. The standby holds frames that no other node has, so it takes over
/// at once without waiting for placement. So does the second standby if it is the only node left.
pub(super) fn without_node(assignment: Assignment, gone: NodeId, epoch: Epoch) -> Option<Assignment> {
    let stays = |id: &NodeId| *id != gone;
    let standby = assignment.standby.filter(stays);
    let reserve = assignment.reserve.filter(stays);
    if assignment.owner != gone {
        return Some(Assignment { standby: standby.or(reserve), reserve: standby.and(reserve), ..assignment });
    }
    let owner_line = if standby.is_some() { assignment.owner_line.other() } else { assignment.owner_line };
    let next = standby.or(reserve)?;
    let standby = standby.and(reserve);
    Some(Assignment { owner: next, standby, reserve: None, epoch, owner_line, by_hand: false })
}
