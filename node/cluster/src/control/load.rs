//! The current load of the nodes that can take work, and which of them to choose next. `placement` updates it as it
//! decides. Nodes are sorted by preference, so a choice examines only a few of them, whatever the cluster size.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use twinfeed_model::ids::NodeId;

use super::placement_model::NodeFacts;

/// Owner and standby of one writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Roles {
    pub(super) owner: NodeId,
    pub(super) standby: Option<NodeId>,
}

/// A node that can take work, with the number of writers it owns and its total number of roles.
struct AvailableNode<'a> {
    node: &'a NodeFacts,
    owned: i64,
    total: i64,
}

impl AvailableNode<'_> {
    fn rank_as_owner(&self) -> OwnerRank {
        (self.owned, self.node.leads, self.total, self.node.id)
    }

    fn rank_as_standby(&self) -> StandbyRank {
        (self.total, Reverse(self.owned), self.node.id)
    }
}

type OwnerRank = (i64, bool, i64, NodeId);
type StandbyRank = (i64, Reverse<i64>, NodeId);
/// Sort key: in the owner's zone, total roles, standby roles for this owner, then the rest of the standby rank.
type Candidate = (bool, i64, i64, Reverse<i64>, NodeId);

/// Role counts of all nodes, updated as writers are placed one by one.
#[derive(Default)]
pub(super) struct NodeLoads<'a> {
    free: BTreeMap<NodeId, AvailableNode<'a>>,
    /// Per owner, how many of its writers each standby has. A standby with all of them would get twice the work when
    /// the owner dies.
    pairs: BTreeMap<NodeId, BTreeMap<NodeId, i64>>,
    owners: BTreeSet<OwnerRank>,
    /// By zone.
    standbys: BTreeMap<&'a str, BTreeSet<StandbyRank>>,
}

impl<'a> NodeLoads<'a> {
    pub(super) fn new(nodes: &'a [NodeFacts], roles: impl Iterator<Item = Roles>) -> Self {
        let free = nodes.iter().filter(|node| node.takes_work());
        let free: BTreeMap<_, _> = free.map(|node| (node.id, AvailableNode { node, owned: 0, total: 0 })).collect();
        let ids: Vec<NodeId> = free.keys().copied().collect();
        let mut load = Self { free, ..Self::default() };
        roles.for_each(|roles| load.count(roles, 1));
        ids.into_iter().for_each(|id| load.rank(id));
        load
    }

    pub(super) fn takes_work(&self, id: NodeId) -> bool {
        self.free.contains_key(&id)
    }

    /// Returns the node that owns the fewest writers.
    pub(super) fn next_owner(&self, except: Option<NodeId>) -> Option<NodeId> {
        self.owners.iter().map(|(.., id)| *id).find(|id| Some(*id) != except)
    }

    /// Returns the standby for an owner in `zone`: in another zone if possible, with the fewest roles, and on a tie the
    /// one that is standby for this owner least often. `last_choice` is used only if no other node is available.
    pub(super) fn next_standby(&self, owner: NodeId, zone: &str, last_choice: Option<NodeId>) -> Option<NodeId> {
        let best = self.candidates(owner, zone, last_choice).min();
        best.map(|(.., id)| id).or(last_choice.filter(|id| *id != owner && self.takes_work(*id)))
    }

    /// Returns how much more an owner owns than its standby, in half writers, if swapping their roles in one writer
    /// improves the balance: a swap reduces the difference by four halves. The leader counts as owning one half more.
    pub(super) fn excess(&self, owner: NodeId, standby: NodeId) -> Option<i64> {
        let halves = |id| self.free.get(&id).map(|free| 2 * free.owned + i64::from(free.node.leads));
        Some(halves(owner)? - halves(standby)?).filter(|excess| *excess > 2)
    }

    /// Returns a better standby for this owner and the gain: a zone other than the owner's, or more even role totals.
    pub(super) fn better_standby(&self, owner: NodeId, standby: NodeId) -> Option<((bool, i64), NodeId)> {
        let zone = self.free.get(&owner)?.node.zone.as_str();
        let cost = |id| self.free.get(&id).map(|free| (!zone.is_empty() && free.node.zone == zone, free.total));
        let (is_near, total) = cost(standby)?;
        let fewest = self.standbys.values().filter_map(BTreeSet::first).map(|(total, ..)| *total).min()?;
        // Usually no node is better, and that case must be cheap.
        if !is_near && total - fewest <= 1 {
            return None;
        }
        let next = self.next_standby(owner, zone, Some(standby))?;
        let (is_next_near, next_total) = cost(next)?;
        let is_farther = is_near && !is_next_near;
        let fewer = total - next_total;
        (is_farther || (is_near == is_next_near && fewer > 1)).then_some(((is_farther, fewer), next))
    }

    /// Returns a short list that contains the best standby: from each zone, some of the nodes with the fewest roles.
    fn candidates(&self, owner: NodeId, zone: &str, last_choice: Option<NodeId>) -> impl Iterator<Item = Candidate> {
        let pairs = self.pairs.get(&owner);
        self.standbys.iter().flat_map(move |(its_zone, ranked)| {
            let others = ranked.iter().filter(move |(.., id)| *id != owner && Some(*id) != last_choice);
            let fewest = others.clone().next().map(|(total, ..)| *total);
            let equals = others.take_while(move |(total, ..)| Some(*total) == fewest);
            let is_same = !zone.is_empty() && *its_zone == zone;
            // One more than the owner has standbys, so that at least one is not its standby yet.
            equals.take(1 + pairs.map_or(0, BTreeMap::len)).map(move |(total, owned, id)| {
                let writers_with_owner = pairs.and_then(|pairs| pairs.get(id)).copied().unwrap_or_default();
                (is_same, *total, writers_with_owner, *owned, *id)
            })
        })
    }

    /// Records a change in a writer's roles.
    pub(super) fn change(&mut self, before: Option<Roles>, current: Option<Roles>) {
        let touched =
            || [before, current].into_iter().flatten().flat_map(|roles| [Some(roles.owner), roles.standby]).flatten();
        touched().for_each(|id| self.unrank(id));
        if let Some(roles) = before {
            self.count(roles, -1);
        }
        if let Some(roles) = current {
            self.count(roles, 1);
        }
        touched().for_each(|id| self.rank(id));
    }

    fn count(&mut self, roles: Roles, by: i64) {
        let Roles { owner, standby } = roles;
        if let Some(free) = self.free.get_mut(&owner) {
            free.owned += by;
            free.total += by;
        }
        let Some(standby) = standby else { return };
        if let Some(free) = self.free.get_mut(&standby) {
            free.total += by;
        }
        *self.pairs.entry(owner).or_default().entry(standby).or_default() += by;
    }

    fn rank(&mut self, id: NodeId) {
        let Some(free) = self.free.get(&id) else { return };
        self.owners.insert(free.rank_as_owner());
        self.standbys.entry(&free.node.zone).or_default().insert(free.rank_as_standby());
    }

    fn unrank(&mut self, id: NodeId) {
        let Some(free) = self.free.get(&id) else { return };
        self.owners.remove(&free.rank_as_owner());
        self.standbys.entry(&free.node.zone).or_default().remove(&free.rank_as_standby());
    }
}

#[cfg(test)]
mod tests {
    use super::{super::placement_model::Liveness, *};

    #[test]
    fn a_choice_examines_as_few_candidates_among_a_thousand_nodes_as_among_thirty() {
        let looks = |nodes: u64| {
            let node = |id| NodeFacts {
                id,
                zone: (id % 3).to_string(),
                liveness: Liveness::Up,
                draining: false,
                leads: false,
            };
            let nodes: Vec<NodeFacts> = (1..=nodes).map(node).collect();
            let roles = [2, 3, 2].map(|standby| Roles { owner: 1, standby: Some(standby) });
            let load = NodeLoads::new(&nodes, roles.into_iter());
            load.candidates(1, "1", None).count()
        };
        assert_eq!((looks(30), looks(1_000)), (9, 9), "in each of three zones one more than the owner has standbys");
    }
}
