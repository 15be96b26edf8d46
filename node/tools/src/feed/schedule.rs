//! The messages that are due on a path at a given time. Pure: the caller passes the time. All paths share one schedule;
//! each is delayed by its skew and jitter, and may shuffle adjacent messages. Withholding messages is up to `FeedPathState`.

use std::time::Duration;

use super::{super::pattern::mix, tempo::Tempo};

/// The timing parameters of one path.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Schedule {
    pub(super) messages_per_second: f64,
    /// The path's fixed delay.
    pub(super) skew: Duration,
    /// Maximum additional delay, which changes every few milliseconds.
    pub(super) jitter: Duration,
    /// Size of the blocks within which messages are shuffled; 1 keeps the order.
    pub(super) block: u64,
    /// Seed that makes this path's randomness differ from the other paths'.
    pub(super) seed: u64,
}

/// Time for which one jitter value applies, in milliseconds.
const JITTER_HOLDS_MS: u128 = 5;

impl Schedule {
    /// Returns the number of messages due on the common schedule after `elapsed`, ignoring skew and jitter.
    pub(super) fn common(&self, elapsed: Duration, end: Option<u64>, tempo: &Tempo) -> u64 {
        let due = (tempo.active(elapsed).as_secs_f64() * self.messages_per_second) as u64;
        end.map_or(due, |end| due.min(end))
    }

    /// Returns the number of messages due on this path after `elapsed`, in whole blocks so that they can be shuffled.
    pub(super) fn due(&self, elapsed: Duration, end: Option<u64>, tempo: &Tempo) -> u64 {
        let step = (elapsed.as_millis() / JITTER_HOLDS_MS) as u64;
        let share = (mix(self.seed ^ mix(step)) >> 11) as f64 / (1_u64 << 53) as f64;
        let late = self.skew + self.jitter.mul_f64(share);
        let due = self.common(elapsed.saturating_sub(late), end, tempo);
        if Some(due) == end { due } else { due - due % self.block }
    }

    /// Returns the message at `position` on this path. `end` is the total number of messages, if known.
    pub(super) fn message(&self, position: u64, end: Option<u64>) -> u64 {
        if self.block <= 1 {
            return position;
        }
        let first = position - position % self.block;
        let length = end.map_or(self.block, |end| self.block.min(end - first));
        first + permuted(position - first, length, self.seed ^ mix(first))
    }

    /// Returns the polling interval: the time between messages, but no less than the timer resolution.
    pub(super) fn pause(&self) -> Duration {
        Duration::from_secs_f64((1.0 / self.messages_per_second).clamp(0.001, 0.05))
    }
}

/// Returns the element at `position` of a random permutation of `0..length`, without computing the others: a Feistel
/// network over the next even number of bits, with cycle walking. A fixed stride would also shuffle, but two strides
/// often give the same order with an offset, which two real connections never do.
fn permuted(position: u64, length: u64, seed: u64) -> u64 {
    let half = (64 - (length - 1).leading_zeros()).div_ceil(2).max(1);
    let mask = (1 << half) - 1;
    let mut number = position;
    loop {
        let mut left = number >> half;
        let mut right = number & mask;
        for round in 1..=4 {
            (left, right) = (right, left ^ (mix(seed ^ mix(right ^ (round << 32))) & mask));
        }
        number = left << half | right;
        if number < length {
            return number;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schedule(block: u64) -> Schedule {
        let skew = Duration::from_millis(20);
        let jitter = Duration::from_millis(3);
        Schedule { messages_per_second: 1000.0, skew, jitter, block, seed: 3 }
    }

    #[test]
    fn a_path_is_late_by_skew_and_at_most_jitter_and_ends_complete() {
        let path = schedule(1);
        for ms in 0..2_000 {
            let due = path.due(Duration::from_millis(ms), Some(1_500), &Tempo::default());
            assert!(due <= ms.saturating_sub(20).min(1_500), "{due} at {ms}");
            assert!(due >= ms.saturating_sub(24).min(1_500), "{due} at {ms}");
        }
    }

    #[test]
    fn a_delayed_path_catches_up_during_a_pause() {
        let path = Schedule { jitter: Duration::ZERO, ..schedule(1) };
        let mut tempo = Tempo::default();
        assert!(tempo.begin(Duration::from_millis(100), 0));
        let due = |tempo: &Tempo, ms| path.due(Duration::from_millis(ms), None, tempo);
        assert_eq!([110, 130, 500].map(|ms| due(&tempo, ms)), [90, 100, 100]);
        let mut within = Tempo::default();
        assert!(within.begin(Duration::from_micros(99_300), 0));
        assert_eq!(path.common(Duration::from_secs(1), None, &within), 100, "one may have been sent since 99 ms");
        assert!(tempo.end(Duration::from_millis(500)));
        assert_eq!([510, 530].map(|ms| due(&tempo, ms)), [100, 110]);
    }

    #[test]
    fn shuffled_blocks_hold_every_message_once() {
        for (block, end) in [(1, None), (2, None), (7, None), (30, None), (7, Some(95)), (64, Some(95))] {
            let path = schedule(block);
            let all = end.unwrap_or(block * 5);
            let mut sent: Vec<u64> = (0..all).map(|position| path.message(position, end)).collect();
            assert!(sent.iter().zip(0..).all(|(n, position)| n / block == position / block));
            assert!(block == 2 || sent.is_sorted() == (block == 1), "block {block}");
            sent.sort_unstable();
            assert!(sent.into_iter().eq(0..all), "block {block}");
        }
    }

    #[test]
    fn only_whole_blocks_are_due_except_at_the_end() {
        let path = schedule(10);
        let due = |ms, end| path.due(Duration::from_millis(ms), end, &Tempo::default());
        assert!((0..200).all(|ms| due(ms, None).is_multiple_of(10)));
        assert_eq!(due(9_000, Some(95)), 95);
    }
}
