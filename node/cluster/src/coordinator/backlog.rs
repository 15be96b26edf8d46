//! Decides when a writer waits for an owner that is down or restarted, because only that owner's disk has its backlog
//! (docs/adr/0031). A new owner would continue without the backlog, which could then never be written in order. Pure.

use std::collections::BTreeMap;

use twinfeed_model::{
    ids::{NodeId, WriterId},
    report::{ClusterView, Role, WriterReport},
    spec,
};

use super::facts::{self, Reports};
use crate::{
    control::{State, WriterFacts},
    health::StreamHealth,
};

/// Maximum wait. A process restarts within seconds, a pod or a small machine within this time. A feed with a single
/// subscription is not read meanwhile.
pub(super) const WAIT_MS_MAX: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct Backlogs {
    /// The previous leader's view: an owner that died together with that leader has never reported to this one.
    inherited: ClusterView,
    since: BTreeMap<WriterId, u64>,
}

/// The leader's inputs for one round.
#[derive(Clone, Copy)]
pub(super) struct BacklogInputs<'a> {
    pub(super) state: &'a State,
    pub(super) reports: &'a Reports,
    pub(super) now_ms: u64,
}

impl Backlogs {
    pub(super) fn inherit(inherited: ClusterView) -> Self {
        Self { inherited, since: BTreeMap::new() }
    }

    /// Marks the writers that wait for their owner, and returns those that have just started waiting.
    pub(super) fn mark_waiting(
        &mut self,
        inputs: BacklogInputs<'_>,
        writers: &mut [WriterFacts],
        is_up: impl Fn(NodeId) -> bool,
    ) -> Vec<WriterId> {
        let BacklogInputs { state, reports, now_ms } = inputs;
        self.inherited.nodes.retain(|id, _| !reports.contains_key(id));
        let before = std::mem::take(&mut self.since);
        let mut begun = Vec::new();
        for facts in writers {
            let owner = facts.assignment.as_ref().map(|now| now.owner).filter(|id| state.nodes().contains_key(id));
            let is_away = owner.is_some_and(|owner| !is_up(owner));
            let writer = state.writers().get(&facts.id).filter(|_| is_away || facts.owner_forgot);
            let pairs: Vec<StreamHealth<'_>> =
                writer.into_iter().flat_map(|of| facts::pairs_of(state, reports, of)).collect();
            if !pairs.iter().any(|pair| self.may_have_backlog(pair))
                || pairs.iter().any(|pair| self.needs_takeover(pair))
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

    /// After a restart of the whole cluster there is no report from the owner, so the configuration decides.
    fn may_have_backlog(&self, pair: &StreamHealth<'_>) -> bool {
        self.owner(pair).map_or_else(|| spec::spills(&pair.connector.config), |owner| owner.spilled_bytes > 0)
    }

    /// Returns whether the stream needs a takeover despite the backlogs of the writer's other streams: another node
    /// holds all of its messages, or it was delivering.
    fn needs_takeover(&self, pair: &StreamHealth<'_>) -> bool {
        let flows = |owner: &WriterReport| {
            owner.spilled_bytes == 0 && owner.delivering && owner.records_per_second > 0.0 && !facts::stalls(owner)
        };
        [pair.standby, pair.reserve].into_iter().flatten().any(|other| other.redundant)
            || self.owner(pair).is_some_and(flows)
    }

    fn owner<'a>(&'a self, pair: &StreamHealth<'a>) -> Option<&'a WriterReport> {
        pair.owner.or_else(|| {
            let report = self.inherited.nodes.get(&pair.assignment.owner)?.report.streams.get(&pair.connector.name)?;
            report.is_of(Role::Owner, pair.connector.epoch(pair.assignment)).then_some(report)
        })
    }
}

#[cfg(test)]
mod tests {
    use twinfeed_model::report::NodeView;

    use super::*;
    use crate::coordinator::facts::tests::fixture;

    fn waits(backlogs: &mut Backlogs, (state, reports): &(State, Reports), now_ms: u64) -> bool {
        let mut writers = facts::writers(state, reports, |_| false);
        backlogs.mark_waiting(BacklogInputs { state, reports, now_ms }, &mut writers, |_| false);
        writers[0].owner_has_backlog
    }

    fn with(spilled_bytes: u64, redundant: bool) -> (State, Reports) {
        fixture(|owner, standby| (owner.spilled_bytes, standby.redundant) = (spilled_bytes, redundant))
    }

    #[test]
    fn a_dead_owner_with_the_only_backlog_is_awaited_for_a_limited_time() {
        let mut backlogs = Backlogs::default();
        assert!(!waits(&mut backlogs, &with(0, false), 0), "no backlog");
        assert!(!waits(&mut backlogs, &with(9, true), 0), "its standby has the same");
        let waited = [1, WAIT_MS_MAX, WAIT_MS_MAX + 1].map(|now_ms| waits(&mut backlogs, &with(9, false), now_ms));
        assert_eq!(waited, [true, true, false]);
    }

    #[test]
    fn a_new_leader_uses_the_view_of_the_previous_leader() {
        for spilled_bytes in [0, 9] {
            let (state, reports) = with(spilled_bytes, false);
            let nodes = reports.into_iter().map(|(id, report)| (id, NodeView { report, ..NodeView::default() }));
            let mut backlogs = Backlogs::inherit(ClusterView { leader: 1, nodes: nodes.collect() });
            assert_eq!(waits(&mut backlogs, &(state, Reports::new()), 0), spilled_bytes > 0);
        }
    }
}
