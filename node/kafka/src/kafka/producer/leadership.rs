//! Tracks the leaders that a producer depends on: of the partitions it writes to, and of its `__transaction_state`
//! partition.
//!
//! Leaders move when a broker restarts. librdkafka contacts the former leader and retries after half a second, or
//! two (`retry.backoff.ms`, see `client` for the reason; rd_kafka_txn_coord_set). A new producer finds the new leader
//! at once. So a client whose write hangs checks here whether a leader has moved.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use crate::kafka::{error::Error, metadata::METADATA_TTL, options::Options, partition::KafkaPartition};

/// Reports and commits normally take a few milliseconds. Leaders are checked only once a wait exceeds both this and
/// `LEADER_CHECK_FACTOR` times the usual duration, then periodically. A check per transaction would overload a busy broker.
pub(super) const LEADER_CHECK_MIN: Duration = Duration::from_millis(50);
const LEADER_CHECK_FACTOR: u32 = 4;
const LEADER_CHECK_MAX: Duration = Duration::from_secs(2);
/// Limit to which the interval between leader checks grows. Replacing a dead broker takes seconds.
const LEADER_RECHECK_MAX: Duration = Duration::from_millis(400);
/// Timeout for a leader lookup: longer than a healthy broker needs, and short compared with the write's wait so far.
const LEADER_LOOKUP_MS_MAX: u64 = 200;
/// Kafka's transaction log. Without DESCRIBE on it, a coordinator change goes undetected until librdkafka retries.
const TRANSACTIONS: &str = "__transaction_state";

/// How long one phase of a transaction may take before the leaders are checked. It is empty until the phase has completed once.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct CheckDelay(Option<Duration>);

impl CheckDelay {
    /// Returns the wait before the first check.
    pub(super) fn first(self) -> Duration {
        self.0.unwrap_or(LEADER_CHECK_MIN)
    }

    /// Returns the next wait, after a check that found no leader change.
    pub(super) fn after(wait: Duration) -> Duration {
        wait.max((wait * 5 / 4).min(LEADER_RECHECK_MAX))
    }

    /// Takes account of the phase's latest duration. The delay falls at once, but rises by at most half: a broker that begins to
    /// shut down is slow for a transaction or two, just before its leaders move.
    pub(super) fn adapt(&mut self, took: Duration) {
        let delay = (took * LEADER_CHECK_FACTOR).clamp(LEADER_CHECK_MIN, LEADER_CHECK_MAX);
        self.0 = Some(self.0.map_or(delay, |former| delay.min(former * 3 / 2)));
    }
}

/// The leaders that a client has looked up so far.
#[derive(Debug, Default)]
pub(super) struct KnownLeaders {
    transactions: Option<KafkaPartition>,
    leaders: HashMap<KafkaPartition, i32>,
}

/// The result of checking the leaders of some partitions.
#[derive(Debug)]
pub(super) enum LeaderCheck {
    /// The leaders are unchanged, or Kafka did not answer.
    Same,
    /// A partition that this client depends on has a new leader.
    Moved(Error),
    /// A partition is missing or has no leader.
    Missing,
}

impl KnownLeaders {
    /// Looks up the current leaders for a producer that has just been opened.
    pub(super) fn learn(options: &Options, transactional_id: &str, partitions: &[KafkaPartition]) -> Self {
        let mut learned = Self { transactions: transaction_log(options, transactional_id), leaders: HashMap::new() };
        learned.check(options, partitions);
        learned
    }

    /// Checks the leaders of these partitions and the transaction coordinator for changes.
    pub(super) fn check(&mut self, options: &Options, partitions: &[KafkaPartition]) -> LeaderCheck {
        let deadline = Instant::now() + Duration::from_millis(LEADER_LOOKUP_MS_MAX);
        let asked: Vec<KafkaPartition> = partitions.iter().chain(&self.transactions).cloned().collect();
        let response = options.lookup();
        let Ok(leaders) = response.and_then(|lookup| lookup.readable.leaders_cached(&asked, METADATA_TTL, deadline))
        else {
            return LeaderCheck::Same;
        };
        let is_missing = leaders[..partitions.len()].iter().any(Result::is_err);
        let moved = asked
            .into_iter()
            .zip(leaders)
            .filter_map(|(partition, leader)| self.record_leader(partition, leader.ok()?));
        // Collect first, so that every new leader is recorded and not only the first.
        let moved: Vec<Error> = moved.collect();
        match moved.into_iter().next() {
            _ if is_missing => LeaderCheck::Missing,
            Some(error) => LeaderCheck::Moved(error),
            None => LeaderCheck::Same,
        }
    }

    fn record_leader(&mut self, partition: KafkaPartition, leader: i32) -> Option<Error> {
        let what = partition.to_string();
        let former = self.leaders.insert(partition, leader).filter(|former| *former != leader)?;
        Some(Error::Moved { why: format!("the leader of {what} moved from broker {former} to broker {leader}") })
    }
}

/// Returns the partition of the transaction log that this id's coordinator leads, if Kafka shows that log.
pub(super) fn transaction_log(options: &Options, transactional_id: &str) -> Option<KafkaPartition> {
    let deadline = Instant::now() + Duration::from_millis(LEADER_LOOKUP_MS_MAX);
    let counts = options.lookup().ok()?.partitions(&[TRANSACTIONS], METADATA_TTL, deadline).ok()?;
    let [Ok(Some(count))] = counts[..] else { return None };
    Some(KafkaPartition { topic: TRANSACTIONS.to_owned(), number: transaction_log_partition(transactional_id, count)? })
}

/// Returns the transaction log partition of this id (TransactionStateManager.partitionFor), using Java's string hash.
fn transaction_log_partition(transactional_id: &str, partitions: usize) -> Option<i32> {
    let hash =
        transactional_id.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
    hash.checked_abs().unwrap_or(0).checked_rem(i32::try_from(partitions).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(number: i32) -> KafkaPartition {
        KafkaPartition { topic: "trades".to_owned(), number }
    }

    #[test]
    fn the_transaction_log_partition_matches_kafkas() {
        // "hello".hashCode() is 99162322. That of "polygenelubricants" is `i32::MIN`, which has no absolute value.
        assert_eq!(transaction_log_partition("hello", 50), Some(22));
        assert_eq!(transaction_log_partition("polygenelubricants", 50), Some(0));
        assert_eq!(transaction_log_partition("hello", 0), None, "the partition count is unknown");
    }

    #[test]
    fn only_a_broker_that_stays_slow_delays_the_first_check_much() {
        let first_check_ms = |durations_ms: &[u64]| {
            let mut delay = CheckDelay::default();
            durations_ms.iter().for_each(|ms| delay.adapt(Duration::from_millis(*ms)));
            delay.first().as_millis()
        };
        assert_eq!(first_check_ms(&[]), 50);
        assert_eq!(first_check_ms(&[10, 10, 240]), 75, "one slow transaction");
        assert_eq!(first_check_ms(&[10, 100, 100, 100, 100, 100, 100]), 400, "a broker that has become slow");
        assert_eq!(first_check_ms(&[900]), 2_000, "a broker that is slow from the start");
        assert_eq!(first_check_ms(&[900, 10]), 50);
    }

    #[test]
    fn only_a_change_of_leader_is_reported() {
        let mut known = KnownLeaders::default();
        assert!(known.record_leader(partition(0), 1).is_none(), "the first lookup is not a change");
        assert!(known.record_leader(partition(0), 1).is_none());
        let moved = known.record_leader(partition(0), 2).expect("a new leader").to_string();
        assert!(moved.contains("the leader of partition 0 of trades moved from broker 1 to broker 2"), "{moved}");
        assert!(known.record_leader(partition(0), 2).is_none(), "reported once");
    }
}
