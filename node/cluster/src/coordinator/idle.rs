//! Limits how long a planned move waits for an idle stream to become redundant. A takeover without redundancy reports a
//! gap even if the feed sent nothing. The owner reports two silent subscriptions as redundant after a few seconds, but an
//! older release never does, and that must not block a drain. Called by `actor`. Pure: time is an argument.

use std::collections::BTreeMap;

use twinfeed_model::ids::{Epoch, NodeId};

use super::facts::{Reports, pairs};
use crate::control::{State, WriterFacts};

/// The owner needs about five seconds from the standby's connect, and a stopping node waits ten.
const WAIT_MS_MAX: u64 = 8_000;

/// Since when each stream has been idle and not redundant, by connector, epoch and standby.
#[derive(Debug, Default)]
pub(super) struct IdleStreams {
    since_ms: BTreeMap<(String, Epoch, Option<NodeId>), u64>,
}

impl IdleStreams {
    /// Holds back planned moves of the writers with such a stream. `writers` must be sorted by id.
    pub(super) fn hold_back_moves(
        &mut self,
        state: &State,
        reports: &Reports,
        writers: &mut [WriterFacts],
        now_ms: u64,
    ) {
        let before = std::mem::take(&mut self.since_ms);
        for pair in pairs(state, reports).filter(|pair| pair.is_idle() && !pair.is_redundant()) {
            let key = (pair.connector.name.clone(), pair.connector.epoch(pair.assignment), pair.assignment.standby);
            let since_ms = before.get(&key).copied().unwrap_or(now_ms);
            self.since_ms.insert(key, since_ms);
            if now_ms < since_ms + WAIT_MS_MAX
                && let Ok(position) = writers.binary_search_by(|writer| writer.id.cmp(&pair.connector.writer))
            {
                writers[position].redundant = false;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::facts::{
        self,
        tests::{fixture, outdated},
    };

    #[test]
    fn an_idle_stream_is_moved_once_it_is_redundant_or_the_wait_times_out() {
        let may_move = |is_redundant: bool| {
            let (state, reports) = fixture(|owner, standby| {
                outdated(owner, standby);
                owner.delivering = true;
                owner.lines.idle = true;
                owner.redundant = is_redundant;
                standby.redundant = is_redundant;
            });
            let mut idle = IdleStreams::default();
            [0, WAIT_MS_MAX - 1, WAIT_MS_MAX].map(|now_ms| {
                let mut writers = facts::writers(&state, &reports, |_| false);
                idle.hold_back_moves(&state, &reports, &mut writers, now_ms);
                writers[0].redundant
            })
        };
        assert_eq!(may_move(true), [true, true, true]);
        assert_eq!(may_move(false), [false, false, true]);
    }
}
