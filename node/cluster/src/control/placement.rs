//! Placement of writers on nodes. Pure and stable: a second call with the same facts moves nothing.
//!
//! The leader's coordinator calls [`solve`] whenever a fact changes and proposes the differences. A working writer is
//! never moved for balance here (see `balance`): load and zones only decide where a new role goes.

use std::collections::BTreeMap;

use twinfeed_model::{
    connector::{Assignment, Redundancy},
    ids::NodeId,
};

use super::{
    load::{NodeLoads, Roles},
    placement_model::{Liveness, NodeFacts, Placement, WriterFacts},
};

/// Places every writer, in the order given.
///
/// # Invariants
/// - Owner and standby are never the same node; a dual writer has both whenever two nodes can take work.
/// - A silent node keeps a role in which it may hold the only copy of messages: as standby, and as owner while a
///   takeover by its standby would lose messages, unless an operator wants the writer elsewhere. A dead node keeps no
///   role that another node can take, except, for a limited time, a writer whose backlog is only on its disk.
/// - Once a placement is in effect, it stays the same as long as the facts do.
/// - A draining node is given nothing new. A healthy owner is moved for an operator only once its target is redundant.
pub fn solve(nodes: &[NodeFacts], writers: &[WriterFacts]) -> Vec<Placement> {
    let load = NodeLoads::new(nodes, writers.iter().filter_map(roles));
    let mut cluster = PlacementSolver { nodes: nodes.iter().map(|node| (node.id, node)).collect(), load };
    let mut place = |writer: &WriterFacts| {
        let (owner, standby) = cluster.place(writer);
        let before = roles(writer);
        let current = owner.map(|owner| Roles { owner, standby });
        if before != current {
            cluster.load.change(before, current);
        }
        Placement { writer: writer.id.clone(), owner, standby }
    };
    writers.iter().map(&mut place).collect()
}

pub(super) fn roles(writer: &WriterFacts) -> Option<Roles> {
    writer.assignment.as_ref().map(|assignment| Roles { owner: assignment.owner, standby: assignment.standby })
}

/// Owner and standby, where a node is available.
type RoleChoice = (Option<NodeId>, Option<NodeId>);

struct PlacementSolver<'a> {
    nodes: BTreeMap<NodeId, &'a NodeFacts>,
    /// Includes the roles of the writer being placed: a node that has one keeps it, loses it, or is the last choice.
    load: NodeLoads<'a>,
}

impl PlacementSolver<'_> {
    fn place(&self, writer: &WriterFacts) -> RoleChoice {
        if !writer.running {
            return (None, None);
        }
        match &writer.assignment {
            None => self.first_time(writer),
            Some(current) if self.up(current.owner) => self.owner_is_up(writer, current),
            Some(current) => self.owner_is_down(writer, current),
        }
    }

    fn first_time(&self, writer: &WriterFacts) -> RoleChoice {
        let owner = writer.wanted_owner.filter(|id| self.takes_work(*id)).or_else(|| self.load.next_owner(None));
        (owner, owner.and_then(|owner| self.next_standby(writer, owner, None)))
    }

    fn owner_is_down(&self, writer: &WriterFacts, current: &Assignment) -> RoleChoice {
        let owner_is_dead = self.liveness(current.owner) == Liveness::Dead && !writer.owner_has_backlog;
        let standby = current.standby.filter(|standby| self.liveness(*standby) != Liveness::Dead);
        let next = match standby {
            _ if self.awaits_standby_report(writer, current) => return (Some(current.owner), current.standby),
            _ if self.better_second_standby(writer, current).is_some() => self.better_second_standby(writer, current),
            // Even a draining standby: only it holds the frames that the owner had not committed.
            Some(standby) if self.up(standby) && (owner_is_dead || writer.standby_holds == Some(true)) => Some(standby),
            // Either node may return with messages that no other holds. Meanwhile a live standby keeps reading.
            Some(standby) => return (Some(current.owner), Some(standby)),
            // While the owner may return, another node only becomes standby, if the writer wants one.
            None if !owner_is_dead => return (Some(current.owner), self.pick_standby(writer, current.owner, None)),
            None => self.load.next_owner(None),
        };
        match next {
            Some(owner) => (Some(owner), self.next_standby(writer, owner, None)),
            // No node can take it. Keep the assignment, so that a returning owner continues at once.
            None => (Some(current.owner), None),
        }
    }

    /// Returns the second standby if it holds everything and the standby, being gone or restarted, does not.
    fn better_second_standby(&self, writer: &WriterFacts, current: &Assignment) -> Option<NodeId> {
        let is_standby_whole = current.standby.is_some_and(|id| self.up(id)) && writer.standby_holds == Some(true);
        let is_better = writer.reserve_holds == Some(true) && !is_standby_whole;
        current.reserve.filter(|reserve| is_better && self.up(*reserve))
    }

    /// Returns whether to wait because one of the two standbys has not yet reported what it holds, as after a leader
    /// change. The first standby is the better owner if it holds everything: the second can become standby of any new
    /// owner at once, and the first cannot.
    fn awaits_standby_report(&self, writer: &WriterFacts, current: &Assignment) -> bool {
        let Some(reserve) = current.reserve else { return false };
        let may_report = self.liveness(reserve) != Liveness::Dead && writer.reserve_holds.is_none();
        let is_asked = current.standby.is_some_and(|id| self.up(id)) && writer.standby_holds.is_none();
        !writer.waited_enough && writer.standby_holds != Some(true) && (may_report || is_asked)
    }

    fn owner_is_up(&self, writer: &WriterFacts, current: &Assignment) -> RoleChoice {
        if let Some(target) = self.move_target(writer, current.owner, current.standby) {
            return if current.standby == Some(target) && writer.redundant {
                let keeps_feed = (!self.draining(current.owner)).then_some(current.owner);
                let standby = keeps_feed.filter(|_| writer.redundancy != Redundancy::Single);
                (Some(target), standby.or_else(|| self.pick_standby(writer, target, Some(current.owner))))
            } else {
                (Some(current.owner), Some(target))
            };
        }
        if writer.owner_forgot
            && let Some(owner) = self.better_second_standby(writer, current)
        {
            return (Some(owner), self.next_standby(writer, owner, Some(current.owner)));
        }
        let is_early = writer.owner_forgot && self.awaits_standby_report(writer, current);
        let successor = current.standby.filter(|standby| self.takes_work(*standby) && !is_early);
        if let Some(owner) = successor
            && writer.owner_delivers == Some(false)
            && writer.standby_ready
            && !writer.hold
            && !writer.owner_has_backlog
        {
            return (Some(owner), self.next_standby(writer, owner, Some(current.owner)));
        }
        let may_live = |standby: NodeId| self.liveness(standby) != Liveness::Dead && !self.draining(standby);
        let keeps = |standby: &NodeId| {
            writer.redundancy != Redundancy::Single && *standby != current.owner && may_live(*standby)
        };
        let standby = current.standby.filter(keeps);
        (Some(current.owner), standby.or_else(|| self.pick_standby(writer, current.owner, None)))
    }

    /// Returns the node to move a healthy owner to: the operator's choice, or another node if the owner is draining.
    fn move_target(&self, writer: &WriterFacts, owner: NodeId, standby: Option<NodeId>) -> Option<NodeId> {
        let wanted = writer.wanted_owner.filter(|id| *id != owner && self.takes_work(*id));
        if wanted.is_some() {
            return wanted;
        }
        let standby = standby.filter(|standby| self.takes_work(*standby));
        if self.draining(owner) { standby.or_else(|| self.load.next_owner(Some(owner))) } else { None }
    }

    /// Returns the standby for a new owner. If the writer is to move again, that is the target of the move.
    fn next_standby(&self, writer: &WriterFacts, owner: NodeId, last_choice: Option<NodeId>) -> Option<NodeId> {
        self.move_target(writer, owner, None).or_else(|| self.pick_standby(writer, owner, last_choice))
    }

    fn pick_standby(&self, writer: &WriterFacts, owner: NodeId, last_choice: Option<NodeId>) -> Option<NodeId> {
        if writer.redundancy == Redundancy::Single {
            return None;
        }
        // A node that already reads the feed holds more than a new one: the second standby, or the first if the second
        // takes over.
        let reads =
            |current: &Assignment| if current.reserve == Some(owner) { current.standby } else { current.reserve };
        let reader = writer.assignment.as_ref().and_then(reads).filter(|id| *id != owner && self.takes_work(*id));
        let zone = self.nodes.get(&owner).map_or("", |node| node.zone.as_str());
        reader.or_else(|| self.load.next_standby(owner, zone, last_choice))
    }

    /// A node that is no longer a member counts as dead.
    fn liveness(&self, id: NodeId) -> Liveness {
        self.nodes.get(&id).map_or(Liveness::Dead, |node| node.liveness)
    }

    fn up(&self, id: NodeId) -> bool {
        self.liveness(id) == Liveness::Up
    }

    fn draining(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(|node| node.draining)
    }

    fn takes_work(&self, id: NodeId) -> bool {
        self.load.takes_work(id)
    }
}
