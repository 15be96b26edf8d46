//! Decides when to move a writer for balance alone, which can always wait: one writer at a time, and only while the
//! cluster is otherwise stable. `control` chooses the writer. Pure: time is an argument.

use std::collections::BTreeMap;

use twinfeed_model::{
    connector::Assignment,
    ids::{NodeId, WriterId},
};
use twinfeed_writer::Backoff;

use crate::control::{NodeFacts, Placement, WriterFacts, even_out};

/// Pause after a node joins or leaves, or a writer loses redundancy. Longer than a node's downtime in a rolling
/// restart. Anything that lasts longer (a node drained for a week, subscriptions that never align) must not block
/// balancing.
const CALM_MS: u64 = 60_000;
/// One in this many writers may be at risk, since in a large cluster some feed is always reconnecting. In a small
/// cluster none may be.
const AT_RISK_ONE_OF: usize = 32;
/// Minimum interval between searches, so that reports reflect the last move. A search costs as much as a placement.
const SEARCH_INTERVAL_MS: u64 = 1_000;

/// Initial backoff for a writer whose standby could not be replaced; it doubles. The cause may be a server that closes
/// one connection when a third arrives, so attempts must become rare.
const POSTPONED_MS_MIN: u64 = 60_000;
const POSTPONED_MS_MAX: u64 = 86_400_000;

#[derive(Debug, Clone, Copy)]
struct Postponed {
    for_ms: u64,
    until_ms: u64,
}

/// The recent history that decides whether a balancing move may start.
#[derive(Debug, Default)]
pub(super) struct Balance {
    /// The nodes that take work, and when that set last changed.
    nodes: Vec<NodeId>,
    since_ms: u64,
    /// Since when each writer has been at risk.
    at_risk: BTreeMap<WriterId, u64>,
    /// The last writer moved, until it is redundant again. No other move starts before that, however long it takes.
    moved: Option<WriterId>,
    searched_at_ms: u64,
    /// The step that has been chosen and not yet assigned, and the assignment that it starts from.
    pending: Option<(Placement, (NodeId, Option<NodeId>))>,
    postponed: BTreeMap<WriterId, Postponed>,
    is_off: bool,
}

impl Balance {
    /// `is_on` is the `cluster.rebalance` setting.
    pub(super) fn new(is_on: bool) -> Self {
        Self { is_off: !is_on, ..Self::default() }
    }

    pub(super) fn is_on(&self) -> bool {
        !self.is_off
    }

    /// Records node changes and writers at risk. Returns true if none of them is recent.
    pub(super) fn is_calm(&mut self, nodes: &[NodeFacts], writers: &[WriterFacts], now_ms: u64) -> bool {
        let nodes: Vec<NodeId> = nodes.iter().filter(|node| node.takes_work()).map(|node| node.id).collect();
        if nodes != self.nodes {
            self.nodes = nodes;
            self.since_ms = now_ms;
        }
        let before = std::mem::take(&mut self.at_risk);
        let at_risk = writers.iter().filter(|writer| writer.at_risk).map(|writer| &writer.id);
        self.at_risk = at_risk.map(|id| (id.clone(), before.get(id).copied().unwrap_or(now_ms))).collect();
        self.moved = self.moved.take().filter(|id| self.at_risk.contains_key(id));
        let newly_at_risk = self.at_risk.values().filter(|since_ms| now_ms < **since_ms + CALM_MS).count();
        let is_well = newly_at_risk <= writers.len() / AT_RISK_ONE_OF;
        self.moved.is_none() && is_well && now_ms >= self.since_ms + CALM_MS
    }

    /// Returns the current step, which stays the same until it is assigned or abandoned. `may_move` means that the
    /// cluster is stable and has nothing else to do.
    pub(super) fn next(
        &mut self,
        nodes: &[NodeFacts],
        writers: &[WriterFacts],
        may_move: bool,
        now_ms: u64,
    ) -> Option<Placement> {
        let facts = |step: &Placement| writers.iter().find(|writer| writer.id == step.writer);
        let roles = |writer: &WriterFacts| writer.assignment.as_ref().map(|now| (now.owner, now.standby));
        if let Some((step, from)) = self.pending.take() {
            let writer = facts(&step).filter(|writer| roles(writer) == Some(from))?;
            if !writer.harmless {
                self.postpone(&step.writer, now_ms);
            }
            self.pending = (may_move && writer.harmless).then(|| (step.clone(), from));
            return self.pending.is_some().then_some(step);
        }
        if self.is_off || !may_move || now_ms < self.searched_at_ms + SEARCH_INTERVAL_MS {
            return None;
        }
        self.searched_at_ms = now_ms;
        self.postponed.retain(|_, postponed| now_ms < postponed.until_ms + POSTPONED_MS_MAX);
        let is_postponed = |id| self.postponed.get(id).is_some_and(|postponed| now_ms < postponed.until_ms);
        let free = writers.iter().map(|w| WriterFacts { harmless: w.harmless && !is_postponed(&w.id), ..w.clone() });
        let step = even_out(nodes, &free.collect::<Vec<_>>())?;
        self.pending = Some((step.clone(), roles(facts(&step)?)?));
        Some(step)
    }

    /// Records that the pending step is in effect.
    pub(super) fn assigned(&mut self, now_ms: u64) {
        self.moved = self.pending.take().map(|(step, _)| step.writer);
        self.searched_at_ms = now_ms;
    }

    /// Abandons the writer's step and backs off before moving that writer again.
    pub(super) fn postpone(&mut self, writer: &WriterId, now_ms: u64) {
        let backoff = Backoff::from_millis(POSTPONED_MS_MIN, POSTPONED_MS_MAX);
        let for_ms = self.postponed.get(writer).map_or(POSTPONED_MS_MIN, |last| backoff.after_ms(last.for_ms));
        self.postponed.insert(writer.clone(), Postponed { for_ms, until_ms: now_ms + for_ms });
        self.pending = None;
    }

    /// Drops the history, which is stale after a leader change.
    pub(super) fn clear(&mut self) {
        *self = Self::new(!self.is_off);
    }
}

/// Returns the reason for a move, with counts that an operator can verify.
pub(super) fn reason(
    step: &Placement,
    writers: &[WriterFacts],
    leader: NodeId,
    name: impl Fn(NodeId) -> String,
) -> Option<String> {
    let now = writers.iter().find(|writer| writer.id == step.writer)?.assignment.as_ref()?;
    let (from, to, does, did) = if step.owner == Some(now.owner) {
        (now.standby?, step.standby?, "is the standby", "had roles in")
    } else {
        (now.owner, step.owner?, "is the owner", "owned")
    };
    let counts = |now: &Assignment, id| now.owner == id || (did == "had roles in" && now.standby == Some(id));
    let had = |id| writers.iter().filter_map(|w| w.assignment.as_ref()).filter(|now| counts(now, id)).count();
    let from_name = name(from);
    let to_name = name(to);
    let leads =
        if did == "owned" && from == leader { format!(", and {from_name} is the leader") } else { String::new() };
    Some(format!(
        "for balance, {to_name} {does} instead of {from_name}: they {did} {} and {} writers{leads}",
        had(to),
        had(from)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::facts::{self, tests::fixture};

    #[test]
    fn a_few_writers_of_many_may_be_at_risk_and_lasting_risk_does_not_block_balancing() {
        let (state, reports) = fixture(|_, _| {});
        let one = facts::writers(&state, &reports, |_| false).remove(0);
        let is_calm = |at_risk: usize, of: usize| {
            let named = |n: usize| WriterFacts { id: WriterId(n.to_string()), at_risk: n < at_risk, ..one.clone() };
            let writers = (0..of).map(named).collect::<Vec<_>>();
            let mut balance = Balance::default();
            [CALM_MS, 2 * CALM_MS - 1, 2 * CALM_MS].map(|now_ms| balance.is_calm(&[], &writers, now_ms))
        };
        assert_eq!(is_calm(0, 24), [true, true, true]);
        assert_eq!(is_calm(1, 24), [false, false, true]);
        assert_eq!(is_calm(2, 64), [true, true, true]);
        assert_eq!(is_calm(3, 64), [false, false, true]);
    }

    /// Two writers on nodes 1 and 2, of which the second may be moved, and an empty node 3.
    fn uneven() -> (Vec<NodeFacts>, [WriterFacts; 2]) {
        let (state, reports) = fixture(|_, _| {});
        let mut nodes = facts::nodes(&state, &reports, 1, |_| crate::control::Liveness::Up);
        nodes.push(NodeFacts { id: 3, ..nodes[1].clone() });
        let one = facts::writers(&state, &reports, |_| false).remove(0);
        let fixed = WriterFacts { id: WriterId("fixed".to_owned()), harmless: false, ..one.clone() };
        (nodes, [fixed, WriterFacts { harmless: true, ..one }])
    }

    #[test]
    fn nothing_is_moved_when_rebalancing_is_off() {
        let (nodes, writers) = uneven();
        let moves = |mut balance: Balance| {
            balance.clear();
            balance.next(&nodes, &writers, true, SEARCH_INTERVAL_MS).is_some()
        };
        assert!(moves(Balance::new(true)) && !moves(Balance::new(false)));
    }

    #[test]
    fn a_step_is_abandoned_when_its_stream_is_at_risk_and_retried_with_backoff() {
        let (nodes, mut writers) = uneven();
        let mut balance = Balance::default();
        let mut attempts = Vec::new();
        for now_ms in (SEARCH_INTERVAL_MS..8 * POSTPONED_MS_MIN).step_by(SEARCH_INTERVAL_MS as usize) {
            let Some(step) = balance.next(&nodes, &writers, true, now_ms) else { continue };
            attempts.push(now_ms / POSTPONED_MS_MIN);
            assert_eq!(balance.next(&nodes, &writers, true, now_ms), Some(step), "it stays the same");
            writers[1].harmless = false;
            assert_eq!(balance.next(&nodes, &writers, true, now_ms), None);
            writers[1].harmless = true;
        }
        assert_eq!(attempts, [0, 1, 3, 7]);
    }

    #[test]
    fn a_reason_has_the_numbers_that_led_to_it() {
        let (state, reports) = fixture(|_, _| {});
        let one = facts::writers(&state, &reports, |_| false).remove(0);
        let writers = [WriterFacts { id: WriterId("other".to_owned()), ..one.clone() }, one];
        let reported = |owner, standby, leader| {
            let step = Placement { writer: writers[1].id.clone(), owner: Some(owner), standby: Some(standby) };
            reason(&step, &writers, leader, |id| format!("n{id}")).expect("it is assigned")
        };
        assert_eq!(reported(2, 1, 3), "for balance, n2 is the owner instead of n1: they owned 0 and 2 writers");
        assert!(reported(2, 1, 1).ends_with("they owned 0 and 2 writers, and n1 is the leader"));
        assert_eq!(
            reported(1, 3, 2),
            "for balance, n3 is the standby instead of n2: they had roles in 0 and 2 writers"
        );
    }
}
