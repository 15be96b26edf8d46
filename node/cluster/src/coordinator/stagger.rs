//! Staggers the moves off a draining node. Two dozen producers that initialise together each take as long as all of them,
//! and their streams are silent meanwhile, whereas a writer that waits for its turn keeps writing. Pure.

use std::collections::BTreeMap;

use twinfeed_model::ids::WriterId;

use crate::control::{Liveness, NodeFacts, WriterFacts};

/// Interval between moves: about the duration of one takeover.
const MOVE_INTERVAL_MS: u64 = 100;
/// Maximum wait of a writer, however many there are: a leaving node has ten seconds in total.
const WAIT_MS_MAX: u64 = 2_500;

/// The scheduled time of each writer's move.
#[derive(Debug, Default)]
pub(super) struct Stagger {
    turns: BTreeMap<WriterId, u64>,
    free_at_ms: u64,
}

impl Stagger {
    /// Schedules the writers whose placement changes. Only moves caused by a drain wait.
    pub(super) fn plan<'a>(
        &mut self,
        nodes: &[NodeFacts],
        changed: impl Iterator<Item = &'a WriterFacts>,
        now_ms: u64,
    ) {
        let deferrable: Vec<_> = changed.filter(|writer| can_wait(writer, nodes)).collect();
        let before = std::mem::take(&mut self.turns);
        for writer in &deferrable {
            let turn_ms = before.get(&writer.id).copied().unwrap_or_else(|| {
                let turn_ms = self.free_at_ms.clamp(now_ms, now_ms + WAIT_MS_MAX);
                self.free_at_ms = turn_ms + MOVE_INTERVAL_MS.min(WAIT_MS_MAX.div_ceil(deferrable.len() as u64));
                turn_ms
            });
            self.turns.insert(writer.id.clone(), turn_ms);
        }
    }

    pub(super) fn is_due(&self, writer: &WriterId, now_ms: u64) -> bool {
        self.turns.get(writer).is_none_or(|turn_ms| *turn_ms <= now_ms)
    }
}

/// Returns whether the writer delivers, its owner and standby are up, and one of them is draining.
fn can_wait(writer: &WriterFacts, nodes: &[NodeFacts]) -> bool {
    let Some(now) = writer.assignment.as_ref().filter(|_| writer.running) else { return false };
    let up = |id| nodes.iter().find(|node| node.id == id && node.liveness == Liveness::Up);
    let its: Option<Vec<_>> = now.standby.into_iter().chain([now.owner]).map(up).collect();
    writer.owner_delivers == Some(true) && its.is_some_and(|its| its.iter().any(|node| node.draining))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::facts::{self, tests::fixture};

    /// Returns how many of `many` writers of a draining owner are due at 0, 250 and 2,500 ms. `change` runs after 0 ms.
    fn due(many: usize, change: impl Fn(&mut [NodeFacts], &mut WriterFacts)) -> [usize; 3] {
        let (state, reports) = fixture(|_, _| {});
        let mut nodes = facts::nodes(&state, &reports, 1, |_| Liveness::Up);
        nodes[0].draining = true;
        let mut writer = facts::writers(&state, &reports, |_| false).remove(0);
        let mut stagger = Stagger::default();
        [0, 250, WAIT_MS_MAX].map(|now_ms| {
            let all: Vec<_> =
                (0..many).map(|n| WriterFacts { id: WriterId(n.to_string()), ..writer.clone() }).collect();
            stagger.plan(&nodes, all.iter(), now_ms);
            change(&mut nodes, &mut writer);
            all.iter().filter(|writer| stagger.is_due(&writer.id, now_ms)).count()
        })
    }

    #[test]
    fn a_drain_is_staggered_and_takes_bounded_time_with_a_thousand_writers() {
        assert_eq!(due(8, |_, _| {}), [1, 3, 8]);
        assert_eq!(due(1_000, |_, _| {}), [1, 84, 1_000]);
    }

    #[test]
    fn a_move_after_a_fault_is_not_staggered() {
        assert_eq!(due(8, |nodes, _| nodes[0].liveness = Liveness::Dead), [1, 8, 8]);
        assert_eq!(due(8, |nodes, _| nodes[1].liveness = Liveness::Dead), [1, 8, 8]);
        assert_eq!(due(8, |_, writer| writer.owner_delivers = Some(false)), [1, 8, 8]);
        assert_eq!(due(8, |nodes, _| nodes[0].draining = false), [1, 8, 8], "nor is an operator's move");
    }
}
