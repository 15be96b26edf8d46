//! Make-before-break for planned placement changes (docs/adr/0017). A node that is to replace a live standby first reads
//! the feed as the writer's second standby, and the old standby is closed only once the new one is ready. `actor` passes
//! every change through here; a reaction to a fault passes unchanged. Pure: time is an argument.

use std::collections::BTreeMap;

use twinfeed_model::{
    connector::{Assignment, Redundancy},
    ids::{NodeId, WriterId},
};

use super::facts::{Reports, pairs_of};
use crate::{
    control::{Liveness, NodeFacts, Placement, SecondStandbyChange, State, WriterFacts},
    health::StreamHealth,
};

/// Connecting, subscribing, the allowance and finding a position in the topic take about six seconds.
const WAIT_MS_MAX: u64 = 10_000;
/// A stopping node waits ten seconds in total, and may have had to give up its role as owner first.
const STOPPING_WAIT_MS_MAX: u64 = 7_000;
/// A feed with fewer records per second writes too few within the timeout to find a position.
const SLOW_PER_SECOND: f64 = 2.0;
/// On a slow feed it is enough that both have been connected for this long: the new standby then has everything that
/// the old one could still deliver. The merge allows a server the same time to act on a subscription.
const OVERLAP_MS: u64 = 4_000;

/// The leader's inputs for one round.
pub(super) struct HandoverInputs<'a> {
    pub(super) state: &'a State,
    pub(super) reports: &'a Reports,
    pub(super) nodes: &'a [NodeFacts],
    pub(super) now_ms: u64,
}

/// Whether a change goes ahead if its new standby does not become ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MoveNecessity {
    /// A drain, a stop or a failover: the change is made anyway.
    Required,
    /// A balancing move: the change is abandoned.
    Optional,
}

/// The next step of a placement change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum HandoverStep {
    Assign(Placement),
    Reserve(SecondStandbyChange),
    Wait,
    Abandon,
}

#[derive(Debug, Clone, Copy)]
struct Handover {
    to: Option<NodeId>,
    since_ms: u64,
    /// Since when all subscriptions of the second standby have been connected.
    connected_since_ms: Option<u64>,
}

/// The standby replacements in progress. One that is not stepped during a round is dropped.
#[derive(Debug, Default)]
pub(super) struct Handovers {
    last_round: BTreeMap<WriterId, Handover>,
    this_round: BTreeMap<WriterId, Handover>,
}

impl Handovers {
    pub(super) fn begin_round(&mut self) {
        self.last_round = std::mem::take(&mut self.this_round);
    }

    /// Returns whether this round uses the writer's second standby, which must then not be changed.
    pub(super) fn involves(&self, writer: &WriterId) -> bool {
        self.this_round.contains_key(writer)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.this_round.is_empty()
    }

    /// Returns the next step towards `placement`.
    pub(super) fn step(
        &mut self,
        cluster: &HandoverInputs<'_>,
        writer: &WriterFacts,
        placement: Placement,
        need: MoveNecessity,
    ) -> HandoverStep {
        let Some((now, standby)) = cluster.live_pair(writer) else { return HandoverStep::Assign(placement) };
        let streams = cluster.streams(&writer.id);
        if streams.is_empty() || placement.standby == Some(standby) || placement.standby == Some(now.owner) {
            return HandoverStep::Assign(placement);
        }
        let is_supported = placement.standby.is_some_and(|next| cluster.supports(next) && cluster.supports(now.owner));
        if placement.owner != Some(now.owner) {
            let reads_already = placement.standby == now.reserve && writer.redundancy == Redundancy::Triple;
            let is_planned = placement.owner == Some(standby) && writer.owner_delivers != Some(false);
            // Swapping roles closes no connection. The previous owner is replaced next, like any standby.
            let standby =
                if is_planned && is_supported && !reads_already { Some(now.owner) } else { placement.standby };
            return HandoverStep::Assign(Placement { standby, ..placement });
        }
        if !is_supported && need == MoveNecessity::Optional {
            return HandoverStep::Abandon;
        }
        let now_ms = cluster.now_ms;
        let known = self.last_round.get(&writer.id).filter(|known| known.to == placement.standby).copied();
        let mut handover =
            known.unwrap_or(Handover { to: placement.standby, since_ms: now_ms, connected_since_ms: None });
        let is_reserve = is_supported && now.reserve == placement.standby;
        let is_connected = is_reserve && streams.iter().all(|pair| second_standby_connected(pair) || pair.is_quiet());
        handover.connected_since_ms = is_connected.then(|| handover.connected_since_ms.unwrap_or(now_ms));
        let overlap_ms = handover.connected_since_ms.map(|since_ms| now_ms - since_ms);
        let is_ready = overlap_ms.is_some_and(|overlap_ms| streams.iter().all(|pair| is_ready(pair, overlap_ms)));
        let is_overdue = !is_supported || now_ms >= handover.since_ms + cluster.wait_ms_max(standby);
        if !is_ready && is_overdue && need == MoveNecessity::Optional {
            return HandoverStep::Abandon;
        }
        self.this_round.insert(writer.id.clone(), handover);
        let would_interrupt =
            |pair: &StreamHealth<'_>| only_standby_delivers(pair) && !(is_reserve && second_standby_connected(pair));
        if is_ready || (is_overdue && !streams.iter().any(would_interrupt)) {
            HandoverStep::Assign(placement)
        } else if is_supported && !is_reserve {
            HandoverStep::Reserve(SecondStandbyChange {
                writer: placement.writer,
                epoch: now.epoch,
                node: placement.standby,
            })
        } else {
            HandoverStep::Wait
        }
    }
}

impl HandoverInputs<'_> {
    /// Returns the assignment and standby of a redundant writer whose owner and standby are both up.
    fn live_pair<'a>(&self, writer: &'a WriterFacts) -> Option<(&'a Assignment, NodeId)> {
        let is_up = |id| self.nodes.iter().any(|node| node.id == id && node.liveness == Liveness::Up);
        let now = writer.assignment.as_ref().filter(|_| writer.running && writer.redundancy != Redundancy::Single)?;
        Some((now, now.standby.filter(|standby| is_up(*standby) && is_up(now.owner))?))
    }

    /// Returns the writer's streams that want more than one subscription.
    fn streams(&self, writer: &WriterId) -> Vec<StreamHealth<'_>> {
        let pairs = self.state.writers().get(writer).into_iter().flat_map(|w| pairs_of(self.state, self.reports, w));
        pairs.filter(|pair| pair.connector.config.redundancy() != Redundancy::Single).collect()
    }

    fn supports(&self, node: NodeId) -> bool {
        self.reports.get(&node).is_some_and(|report| report.make_before_break)
    }

    fn wait_ms_max(&self, standby: NodeId) -> u64 {
        let is_stopping = self.reports.get(&standby).is_some_and(|report| report.leaving);
        if is_stopping { STOPPING_WAIT_MS_MAX } else { WAIT_MS_MAX }
    }
}

fn second_standby_connected(pair: &StreamHealth<'_>) -> bool {
    pair.reserve.is_some_and(|reserve| reserve.subscription.connected)
}

/// Returns whether the stream is not at risk, and would not be without its current standby.
fn is_ready(pair: &StreamHealth<'_>, overlap_ms: u64) -> bool {
    let has_position = pair.reserve.is_some_and(|reserve| reserve.redundant);
    let is_slow = pair.owner.is_some_and(|owner| owner.records_per_second < SLOW_PER_SECOND);
    let is_safe = pair.delivers() && (pair.is_covered() || pair.is_idle());
    pair.is_quiet() || (is_safe && (has_position || (is_slow && overlap_ms >= OVERLAP_MS)))
}

fn only_standby_delivers(pair: &StreamHealth<'_>) -> bool {
    pair.standby.is_some_and(|standby| standby.subscription.connected)
        && pair.owner.is_some_and(|owner| !owner.subscription.connected)
}

#[cfg(test)]
#[path = "handover_test.rs"]
mod tests;
