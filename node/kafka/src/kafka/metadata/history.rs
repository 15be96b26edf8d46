//! What a writer's producers have learned about Kafka. librdkafka's settings are fixed when a producer is created, so
//! it takes effect with the next one. Pure.

use std::time::{Duration, Instant};

/// A phase of a transaction counts as slow from this duration: the earliest hidden retry with the default backoff.
const SLOW: Duration = Duration::from_millis(400);
/// How long slowness is remembered after the last slow phase.
const SLOW_TTL: Duration = Duration::from_secs(60);
/// How long a batch size is remembered. Learning it again costs a few producers.
const BATCH_BYTES_TTL: Duration = Duration::from_secs(3_600);
const RETRY_BACKOFF_MIN: Duration = Duration::from_millis(500);
/// Leaves time for one retry within the delivery timeout.
const RETRY_BACKOFF_MAX: Duration = Duration::from_secs(4);

/// The settings of a producer that follow the brokers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Tuning {
    /// Maximum size of a librdkafka batch, unless a single record is larger.
    pub(crate) batch_bytes: usize,
    /// librdkafka re-sends a request this long after a failed attempt, less 20 % jitter (rd_kafka_broker_buf_retry).
    pub(crate) retry_backoff: Duration,
    /// Collect librdkafka's statistics, the only place where it shows throttling. They cost memory and time per topic.
    pub(crate) has_statistics: bool,
}

impl Default for Tuning {
    fn default() -> Self {
        Self { batch_bytes: usize::MAX, retry_backoff: RETRY_BACKOFF_MIN, has_statistics: false }
    }
}

impl Tuning {
    /// Returns whether a call that took this long may have included a hidden retry, whose first request may still arrive.
    pub(crate) fn may_hide_retry(&self, took: Duration) -> bool {
        took >= self.retry_backoff * 8 / 10
    }

    /// Returns whether a producer with these settings should be replaced by one with the `wanted` ones.
    pub(crate) fn is_outdated_by(&self, wanted: &Self) -> bool {
        let is_quick_again = wanted.retry_backoff == RETRY_BACKOFF_MIN && self.retry_backoff > RETRY_BACKOFF_MIN;
        is_quick_again || wanted.has_statistics != self.has_statistics
    }
}

/// The history of one transactional id on this node.
#[derive(Debug, Default)]
pub(crate) struct ProducerHistory {
    batch_bytes: Option<(usize, Instant)>,
    commits: Slowness,
    deliveries: Slowness,
}

impl ProducerHistory {
    pub(crate) fn tuning(&self, now: Instant) -> Tuning {
        let batch_bytes = self.batch_bytes.filter(|(_, at)| now - *at < BATCH_BYTES_TTL);
        // A commit may then take twice its usual time before it could hide a retry.
        let retry_backoff = self.commits.usual(now).unwrap_or_default() * 5 / 2;
        Tuning {
            batch_bytes: batch_bytes.map_or(usize::MAX, |(bytes, _)| bytes),
            retry_backoff: retry_backoff.clamp(RETRY_BACKOFF_MIN, RETRY_BACKOFF_MAX),
            has_statistics: self.deliveries.usual(now).is_some(),
        }
    }

    pub(crate) fn limit_batches(&mut self, bytes: usize, now: Instant) {
        self.batch_bytes = Some((bytes, now));
    }

    pub(crate) fn committed(&mut self, took: Duration, now: Instant) {
        self.commits.note(took, now);
    }

    /// Notes how long the delivery reports of a write were waited for, whether or not they all arrived.
    pub(crate) fn delivered(&mut self, took: Duration, now: Instant) {
        self.deliveries.note(took, now);
    }

    /// Notes throttling, or a timeout that it may have caused.
    pub(crate) fn may_be_throttled(&mut self, now: Instant) {
        self.deliveries.usual = Some((SLOW, now));
    }
}

/// Whether a phase is usually slow. It takes two slow ones in a row, as a single one follows any broker restart.
#[derive(Debug, Default)]
struct Slowness {
    last: Duration,
    usual: Option<(Duration, Instant)>,
}

impl Slowness {
    fn note(&mut self, took: Duration, now: Instant) {
        let both = took.min(std::mem::replace(&mut self.last, took));
        let usual = if both >= SLOW { Some(both) } else { self.usual(now).filter(|_| took >= SLOW) };
        self.usual = usual.map(|usual| (usual, now)).or(self.usual);
    }

    fn usual(&self, now: Instant) -> Option<Duration> {
        self.usual.filter(|(_, at)| now - *at < SLOW_TTL).map(|(usual, _)| usual)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_follows_commits_that_are_slow_in_a_row_and_returns_when_they_are_quick() {
        let mut history = ProducerHistory::default();
        let now = Instant::now();
        let mut after = |took_ms| {
            history.committed(Duration::from_millis(took_ms), now);
            history.tuning(now).retry_backoff.as_millis()
        };
        assert_eq!([900, 5, 900, 5].map(&mut after), [500; 4]);
        assert_eq!([3_000, 450, 5, 4_900, 4_900].map(&mut after), [500, 1_125, 1_125, 1_125, 4_000]);
        let slow = history.tuning(now);
        let later = history.tuning(now + SLOW_TTL);
        assert_eq!([3_199, 3_200].map(|ms| slow.may_hide_retry(Duration::from_millis(ms))), [false, true]);
        assert!(later == Tuning::default() && slow.is_outdated_by(&later) && !slow.is_outdated_by(&slow));
    }
}
