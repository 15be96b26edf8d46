//! When writers are moved for balance alone, which can always wait: one at a time, and only while nothing else happens. Pure: time is
//! an argument. `control` says which one.

use std::collections::BTreeMap;

use crate::{
    control::{NodeFacts, Placement, WriterFacts, even_out},
    model::{
        connector::Assignment,
        ids::{NodeId, WriterId},
    },
};

/// After a node came or went, or a writer lost its redundancy. Longer than a node is away in a rolling restart. What lasts longer (a
/// node that is drained for a week, lines that never match) is no reason to leave everybody else uneven.
const CALM_MS: u64 = 60_000;
/// In a large cluster somebody's feed reconnects all the time, so one writer of so many may be at risk. In a small one none may.
const AT_RISK_ONE_OF: usize = 32;
/// Above the time until reports speak of what was moved last. Looking costs as much as placing all writers.
const APART_MS: u64 = 1_000;

/// What has happened lately.
#[derive(Debug, Default)]
pub(super) struct Balance {
    /// Who takes work, and since when it is these.
    nodes: Vec<NodeId>,
    since_ms: u64,
    /// Since when, by writer.
    at_risk: BTreeMap<WriterId, u64>,
    /// The one that was moved last, until it is redundant again: without that, there is no next one, ever.
    moved: Option<WriterId>,
    looked_at_ms: u64,
}

impl Balance {
    /// Takes note of what is the matter. True when that is nothing new.
    pub(super) fn is_calm(&mut self, nodes: &[NodeFacts], writers: &[WriterFacts], now_ms: u64) -> bool {
        let nodes: Vec<NodeId> = nodes.iter().filter(|node| node.takes_work()).map(|node| node.id).collect();
        if nodes != self.nodes {
            (self.nodes, self.since_ms) = (nodes, now_ms);
        }
        let before = std::mem::take(&mut self.at_risk);
        let at_risk = writers.iter().filter(|writer| writer.at_risk).map(|writer| &writer.id);
        self.at_risk = at_risk.map(|id| (id.clone(), before.get(id).copied().unwrap_or(now_ms))).collect();
        self.moved = self.moved.take().filter(|id| self.at_risk.contains_key(id));
        let newly_at_risk = self.at_risk.values().filter(|since_ms| now_ms < **since_ms + CALM_MS).count();
        let is_well = newly_at_risk <= writers.len() / AT_RISK_ONE_OF;
        self.moved.is_none() && is_well && now_ms >= self.since_ms + CALM_MS
    }

    /// The next step, in a cluster that is calm and has nothing else to do.
    pub(super) fn next(&mut self, nodes: &[NodeFacts], writers: &[WriterFacts], now_ms: u64) -> Option<Placement> {
        if now_ms < self.looked_at_ms + APART_MS {
            return None;
        }
        self.looked_at_ms = now_ms;
        let step = even_out(nodes, writers)?;
        self.moved = Some(step.writer.clone());
        Some(step)
    }

    /// What a former leadership saw says nothing any more.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}

/// Says why, in numbers that an operator can look up.
pub(super) fn reason(
    step: &Placement,
    writers: &[WriterFacts],
    leader: NodeId,
    name: impl Fn(NodeId) -> String,
) -> Option<String> {
    let now = writers.iter().find(|writer| writer.id == step.writer)?.assignment.as_ref()?;
    let (from, to, does, did) = if step.owner == Some(now.owner) {
        (now.standby?, step.standby?, "stands by", "carried")
    } else {
        (now.owner, step.owner?, "owns it", "owned")
    };
    let counts = |now: &Assignment, id| now.owner == id || (did == "carried" && now.standby == Some(id));
    let had = |id| writers.iter().filter_map(|w| w.assignment.as_ref()).filter(|now| counts(now, id)).count();
    let (from_name, to_name) = (name(from), name(to));
    let leads =
        if did == "owned" && from == leader { format!(", and {from_name} leads the cluster") } else { String::new() };
    Some(format!(
        "for balance, {to_name} {does} instead of {from_name}: they {did} {} and {} writers{leads}",
        had(to),
        had(from)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::facts::{self, tests::scene};

    #[test]
    fn few_of_many_may_be_at_risk_and_who_stays_so_is_not_waited_for() {
        let (state, reports) = scene(|_, _| {});
        let one = facts::writers(&state, &reports, |_| false).remove(0);
        let is_calm = |at_risk: usize, of: usize| {
            let named = |n: usize| WriterFacts { id: WriterId(n.to_string()), at_risk: n < at_risk, ..one.clone() };
            let (writers, mut balance) = ((0..of).map(named).collect::<Vec<_>>(), Balance::default());
            [CALM_MS, 2 * CALM_MS - 1, 2 * CALM_MS].map(|now_ms| balance.is_calm(&[], &writers, now_ms))
        };
        assert_eq!(is_calm(0, 24), [true, true, true]);
        assert_eq!(is_calm(1, 24), [false, false, true]);
        assert_eq!(is_calm(2, 64), [true, true, true]);
        assert_eq!(is_calm(3, 64), [false, false, true]);
    }

    #[test]
    fn a_reason_has_the_numbers_that_led_to_it() {
        let (state, reports) = scene(|_, _| {});
        let one = facts::writers(&state, &reports, |_| false).remove(0);
        let writers = [WriterFacts { id: WriterId("other".to_owned()), ..one.clone() }, one];
        let told = |owner, standby, leader| {
            let step = Placement { writer: writers[1].id.clone(), owner: Some(owner), standby: Some(standby) };
            reason(&step, &writers, leader, |id| format!("n{id}")).expect("it is assigned")
        };
        assert_eq!(told(2, 1, 3), "for balance, n2 owns it instead of n1: they owned 0 and 2 writers");
        assert!(told(2, 1, 1).ends_with("they owned 0 and 2 writers, and n1 leads the cluster"));
        assert_eq!(told(1, 3, 2), "for balance, n3 stands by instead of n2: they carried 0 and 2 writers");
    }
}
