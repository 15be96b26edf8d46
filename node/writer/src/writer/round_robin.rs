//! A round-robin queue of streams, in which each appears at most once.

use std::collections::{BTreeSet, VecDeque};

use crate::StreamId;

#[derive(Debug, Default)]
pub(super) struct RoundRobin {
    order: VecDeque<StreamId>,
    waiting: BTreeSet<StreamId>,
}

impl RoundRobin {
    /// Appends a stream unless it is already queued.
    pub(super) fn add(&mut self, stream: StreamId) {
        if self.waiting.insert(stream) {
            self.order.push_back(stream);
        }
    }

    pub(super) fn next(&mut self) -> Option<StreamId> {
        let stream = self.order.pop_front()?;
        self.waiting.remove(&stream);
        Some(stream)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_that_had_its_turn_waits_for_all_others() {
        let mut turns = RoundRobin::default();
        [1, 2, 1, 3].into_iter().for_each(|n| turns.add(StreamId(n)));
        let mut spoken = Vec::new();
        while let Some(StreamId(n)) = turns.next() {
            spoken.push(n);
            if spoken.len() < 5 {
                turns.add(StreamId(n));
            }
        }
        assert_eq!(spoken, [1, 2, 3, 1, 2, 3, 1]);
    }
}
