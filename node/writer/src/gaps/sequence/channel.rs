//! One sequence of a feed: its highest number so far, and the frames held back in it.

use std::{collections::BTreeMap, sync::Arc};

use twinfeed_dedup::{Frame, SequenceRange};

use crate::stream::payload::Payload;

#[derive(Debug)]
pub(super) struct SequenceChannel {
    /// Display name, usually a symbol.
    pub(super) name: Arc<str>,
    /// Early frames of this node's subscription, by first number and index.
    pub(super) waiting: BTreeMap<(u64, u64), (SequenceRange, Frame<Payload>)>,
    /// The number after the highest received.
    next: u64,
    /// When the highest number arrived, on the writer's clock.
    advanced_ms: u64,
    /// Its receive time, in Unix ms.
    read_ms: u64,
    below: Option<LowerRun>,
    /// The next number of this node's connection, if its numbers have only risen since it had the highest one.
    pub(super) own_next: Option<u64>,
}

/// Consecutive numbers below the highest: the server is resending old messages, or has restarted its sequence.
#[derive(Debug, Clone, Copy)]
struct LowerRun {
    next: u64,
    since_ms: u64,
}

/// A message's position relative to its sequence.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SequenceStep {
    InOrder,
    /// The numbers `from..=to` were skipped. The number before them was received at `after_ms`.
    Skips {
        from: u64,
        to: u64,
        after_ms: u64,
    },
    /// Higher numbers have already arrived.
    Late,
    /// The feed has restarted its sequence.
    Restarted,
}

impl SequenceChannel {
    /// Starts a channel at this message. Nothing is known about earlier ones.
    pub(super) fn new(name: Arc<str>, range: SequenceRange, read_ms: u64, now_ms: u64) -> Self {
        let next = range.to.saturating_add(1);
        Self { name, waiting: BTreeMap::new(), next, advanced_ms: now_ms, read_ms, below: None, own_next: None }
    }

    pub(super) fn is_early(&self, range: SequenceRange) -> bool {
        range.from > self.next
    }

    /// Removes the first held-back frame if it no longer has a missing predecessor.
    pub(super) fn next_in_turn(&mut self) -> Option<(SequenceRange, Frame<Payload>)> {
        let first = self.waiting.first_entry().filter(|first| first.key().0 <= self.next)?;
        Some(first.remove())
    }

    /// Notes a message of this node's connection, and returns whether its numbers go on rising. If they are below the highest,
    /// the connection then lags behind the other one, and the sequence has not restarted.
    pub(super) fn own_rises(&mut self, range: SequenceRange) -> bool {
        let next = range.to.saturating_add(1);
        let rises = self.own_next.is_some_and(|own_next| range.from >= own_next);
        self.own_next = (rises || next >= self.next).then_some(next);
        rises
    }

    /// Records numbers from the archive, if they directly follow the highest.
    pub(super) fn extend(&mut self, range: SequenceRange) {
        if !self.is_early(range) {
            self.next = self.next.max(range.to.saturating_add(1));
        }
    }

    /// Records a message. The sequence counts as restarted once lower numbers have risen for `restart_after_ms` while the
    /// highest has not.
    pub(super) fn note(
        &mut self,
        range: SequenceRange,
        read_ms: u64,
        now_ms: u64,
        restart_after_ms: u64,
    ) -> SequenceStep {
        let next = range.to.saturating_add(1);
        let mut step = match range.from.checked_sub(self.next) {
            Some(1..) => SequenceStep::Skips { from: self.next, to: range.from - 1, after_ms: self.read_ms },
            Some(0) => SequenceStep::InOrder,
            None => SequenceStep::Late,
        };
        if range.to < self.next {
            let since_ms = self.below.filter(|run| run.next == range.from).map_or(now_ms, |run| run.since_ms);
            self.below = Some(LowerRun { next, since_ms });
            if now_ms.saturating_sub(since_ms.max(self.advanced_ms)) < restart_after_ms {
                return step;
            }
            step = SequenceStep::Restarted;
        }
        self.next = next;
        self.advanced_ms = now_ms;
        self.read_ms = read_ms;
        self.below = None;
        step
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESTART_AFTER_MS: u64 = 1_000;

    fn range(from: u64, to: u64) -> SequenceRange {
        SequenceRange { channel: 1, from, to }
    }

    fn channel() -> SequenceChannel {
        SequenceChannel::new("btc".into(), range(9, 10), 70, 0)
    }

    #[test]
    fn skipped_numbers_are_named() {
        let mut channel = channel();
        assert_eq!(channel.note(range(11, 11), 71, 1, RESTART_AFTER_MS), SequenceStep::InOrder);
        assert!(channel.is_early(range(13, 15)) && !channel.is_early(range(12, 15)));
        assert_eq!(
            channel.note(range(14, 15), 72, 2, RESTART_AFTER_MS),
            SequenceStep::Skips { from: 12, to: 13, after_ms: 71 }
        );
        assert_eq!(channel.note(range(12, 12), 73, 3, RESTART_AFTER_MS), SequenceStep::Late);
        assert_eq!(
            channel.note(range(15, 17), 74, 4, RESTART_AFTER_MS),
            SequenceStep::Late,
            "it overlaps, and goes further"
        );
        assert_eq!(channel.note(range(18, 18), 75, 5, RESTART_AFTER_MS), SequenceStep::InOrder);
        assert_eq!(
            channel.note(range(u64::MAX, u64::MAX), 76, 6, RESTART_AFTER_MS),
            SequenceStep::Skips { from: 19, to: u64::MAX - 1, after_ms: 75 }
        );
        assert_eq!(channel.note(range(u64::MAX, u64::MAX), 77, 7, RESTART_AFTER_MS), SequenceStep::InOrder);
    }

    #[test]
    fn a_sequence_restart_is_followed_and_a_resend_is_not() {
        let mut channel = channel();
        for (number, at_ms) in (1..=8).zip(10..) {
            assert_eq!(
                channel.note(range(number, number), 0, at_ms, RESTART_AFTER_MS),
                SequenceStep::Late,
                "a burst of old ones"
            );
        }
        assert_eq!(channel.note(range(11, 11), 0, 5_000, RESTART_AFTER_MS), SequenceStep::InOrder);
        assert_eq!(channel.note(range(1, 1), 0, 6_500, RESTART_AFTER_MS), SequenceStep::Late);
        assert_eq!(channel.note(range(2, 2), 0, 7_000, RESTART_AFTER_MS), SequenceStep::Late);
        assert_eq!(channel.note(range(3, 3), 0, 7_500, RESTART_AFTER_MS), SequenceStep::Restarted);
        assert_eq!(
            channel.note(range(5, 5), 0, 7_501, RESTART_AFTER_MS),
            SequenceStep::Skips { from: 4, to: 4, after_ms: 0 }
        );
    }
}
