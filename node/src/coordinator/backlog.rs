//! When a writer waits for an owner that is gone or has forgotten: its disk has a backlog that no other node holds (docs/adr/0031).
//! Whoever took over would write on without it, and it could never be written in its place. Pure.

use std::collections::BTreeMap;

use super::facts::{self, Pair, Reports};
use crate::{
    control::{State, WriterFacts},
    model::{
        ids::{NodeId, WriterId},
        report::{ClusterView, Role, WriterReport},
        spec,
    },
};

/// A process is restarted within seconds, a pod or a small machine within this. Meanwhile nobody reads a feed with one subscription.
pub(super) const WAIT_MS_MAX: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct Backlogs {
    /// What the former leader knew: an owner that has died with it has said nothing to this one.
    inherited: ClusterView,
    since: BTreeMap<WriterId, u64>,
}

impl Backlogs {
    pub(super) fn inherit(inherited: ClusterView) -> Self {
        Self { inherited, since: BTreeMap::new() }
    }

    /// Marks the writers that wait; returns those that have just begun to.
    pub(super) fn judge(
        &mut self,
        (state, reports): (&State, &Reports),
        writers: &mut [WriterFacts],
        is_up: impl Fn(NodeId) -> bool,
        now_ms: u64,
    ) -> Vec<WriterId> {
        self.inherited.nodes.retain(|id, _| !reports.contains_key(id));
        let (before, mut begun) = (std::mem::take(&mut self.since), Vec::new());
        for facts in writers {
            let owner = facts.assignment.as_ref().map(|now| now.owner).filter(|id| state.nodes().contains_key(id));
            let is_away = owner.is_some_and(|owner| !is_up(owner));
            let writer = state.writers().get(&facts.id).filter(|_| is_away || facts.owner_forgot);
            let pairs: Vec<Pair<'_>> = writer.into_iter().flat_map(|of| facts::pairs_of(state, reports, of)).collect();
            if !pairs.iter().any(|pair| self.may_have_backlog(pair)) || pairs.iter().any(|pair| self.would_suffer(pair))
            {
                continue;
            }
            let since = before.get(&facts.id).copied();
            begun.extend((is_away && since.is_none()).then(|| facts.id.clone()));
            let since = *self.since.entry(facts.id.clone()).or_insert(since.unwrap_or(now_ms));
            facts.owner_has_backlog = !is_away || now_ms < since + WAIT_MS_MAX;
        }
        begun
    }

    /// After a start of the whole cluster nobody has heard the owner.
    fn may_have_backlog(&self, pair: &Pair<'_>) -> bool {
        self.owner(pair).map_or_else(|| spec::spills(&pair.connector.config), |owner| owner.spilled_bytes > 0)
    }

    /// Another node holds everything of this stream, or it was flowing: it is owed a takeover, whatever its neighbours have.
    fn would_suffer(&self, pair: &Pair<'_>) -> bool {
        let flows = |owner: &WriterReport| {
            owner.spilled_bytes == 0 && owner.delivering && owner.records_per_second > 0.0 && !facts::stalls(owner)
        };
        [pair.standby, pair.reserve].into_iter().flatten().any(|other| other.redundant)
            || self.owner(pair).is_some_and(flows)
    }

    fn owner<'a>(&'a self, pair: &Pair<'a>) -> Option<&'a WriterReport> {
        pair.owner.or_else(|| {
            let report = self.inherited.nodes.get(&pair.assignment.owner)?.report.streams.get(&pair.connector.name)?;
            report.is_of(Role::Owner, pair.connector.epoch(pair.assignment)).then_some(report)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{coordinator::facts::tests::scene, model::report::NodeView};

    fn waits(backlogs: &mut Backlogs, (state, reports): &(State, Reports), now_ms: u64) -> bool {
        let mut writers = facts::writers(state, reports, |_| false);
        backlogs.judge((state, reports), &mut writers, |_| false, now_ms);
        writers[0].owner_has_backlog
    }

    fn with(spilled_bytes: u64, redundant: bool) -> (State, Reports) {
        scene(|owner, standby| (owner.spilled_bytes, standby.redundant) = (spilled_bytes, redundant))
    }

    #[test]
    fn a_dead_owner_is_waited_for_while_it_alone_has_a_backlog_and_not_for_ever() {
        let mut backlogs = Backlogs::default();
        assert!(!waits(&mut backlogs, &with(0, false), 0), "it has none");
        assert!(!waits(&mut backlogs, &with(9, true), 0), "its standby has the same");
        let waited = [1, WAIT_MS_MAX, WAIT_MS_MAX + 1].map(|now_ms| waits(&mut backlogs, &with(9, false), now_ms));
        assert_eq!(waited, [true, true, false]);
    }

    #[test]
    fn a_new_leader_goes_by_what_the_former_one_had_heard() {
        for spilled_bytes in [0, 9] {
            let (state, reports) = with(spilled_bytes, false);
            let nodes = reports.into_iter().map(|(id, report)| (id, NodeView { report, ..NodeView::default() }));
            let mut backlogs = Backlogs::inherit(ClusterView { leader: 1, nodes: nodes.collect() });
            assert_eq!(waits(&mut backlogs, &(state, Reports::new()), 0), spilled_bytes > 0);
        }
    }
}
