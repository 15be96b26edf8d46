//! A node that is drained gives up its writers one after the other. Two dozen producers that open together each take as long as all of them,
//! and their streams are silent meanwhile; one that waits for its turn writes on. Pure.

use std::collections::BTreeMap;

use crate::{
    control::{Liveness, NodeFacts, WriterFacts},
    model::ids::WriterId,
};

/// About what one takeover lasts.
const APART_MS: u64 = 100;
/// Nobody waits longer, however many there are: a node that leaves has ten seconds for everything.
const WAIT_MS_MAX: u64 = 2_500;

/// When it is whose turn.
#[derive(Debug, Default)]
pub(super) struct Stagger {
    turns: BTreeMap<WriterId, u64>,
    free_at_ms: u64,
}

impl Stagger {
    /// Gives turns to the writers that placement wants elsewhere. What has another reason than a drain never waits.
    pub(super) fn plan<'a>(
        &mut self,
        nodes: &[NodeFacts],
        changed: impl Iterator<Item = &'a WriterFacts>,
        now_ms: u64,
    ) {
        let patient: Vec<_> = changed.filter(|writer| can_wait(writer, nodes)).collect();
        let before = std::mem::take(&mut self.turns);
        for writer in &patient {
            let turn_ms = before.get(&writer.id).copied().unwrap_or_else(|| {
                let turn_ms = self.free_at_ms.clamp(now_ms, now_ms + WAIT_MS_MAX);
                self.free_at_ms = turn_ms + APART_MS.min(WAIT_MS_MAX.div_ceil(patient.len() as u64));
                turn_ms
            });
            self.turns.insert(writer.id.clone(), turn_ms);
        }
    }

    pub(super) fn is_due(&self, writer: &WriterId, now_ms: u64) -> bool {
        self.turns.get(writer).is_none_or(|turn_ms| *turn_ms <= now_ms)
    }
}

/// It writes, all its nodes are up, and one of them is drained.
fn can_wait(writer: &WriterFacts, nodes: &[NodeFacts]) -> bool {
    let Some(now) = writer.assignment.as_ref().filter(|_| writer.running) else { return false };
    let up = |id| nodes.iter().find(|node| node.id == id && node.liveness == Liveness::Up);
    let its: Option<Vec<_>> = now.standby.into_iter().chain([now.owner]).map(up).collect();
    writer.owner_delivers == Some(true) && its.is_some_and(|its| its.iter().any(|node| node.draining))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::facts::{self, tests::scene};

    /// How many of so many writers of a drained owner are due at 0, 250 and 2,500 ms; `change` comes after the first.
    fn due(many: usize, change: impl Fn(&mut [NodeFacts], &mut WriterFacts)) -> [usize; 3] {
        let (state, reports) = scene(|_, _| {});
        let mut nodes = facts::nodes(&state, &reports, 1, |_| Liveness::Up);
        nodes[0].draining = true;
        let (mut writer, mut stagger) = (facts::writers(&state, &reports, |_| false).remove(0), Stagger::default());
        [0, 250, WAIT_MS_MAX].map(|now_ms| {
            let all: Vec<_> =
                (0..many).map(|n| WriterFacts { id: WriterId(n.to_string()), ..writer.clone() }).collect();
            stagger.plan(&nodes, all.iter(), now_ms);
            change(&mut nodes, &mut writer);
            all.iter().filter(|writer| stagger.is_due(&writer.id, now_ms)).count()
        })
    }

    #[test]
    fn a_drain_takes_turns_and_no_longer_with_a_thousand_writers() {
        assert_eq!(due(8, |_, _| {}), [1, 3, 8]);
        assert_eq!(due(1_000, |_, _| {}), [1, 84, 1_000]);
    }

    #[test]
    fn a_fault_waits_for_no_turn() {
        assert_eq!(due(8, |nodes, _| nodes[0].liveness = Liveness::Dead), [1, 8, 8]);
        assert_eq!(due(8, |nodes, _| nodes[1].liveness = Liveness::Dead), [1, 8, 8]);
        assert_eq!(due(8, |_, writer| writer.owner_delivers = Some(false)), [1, 8, 8]);
        assert_eq!(due(8, |nodes, _| nodes[0].draining = false), [1, 8, 8], "nor does an operator's move");
    }
}
