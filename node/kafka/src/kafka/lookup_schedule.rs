//! Schedule of the metadata lookups that keep a standby's client ready for a takeover. Pure.
//!
//! Streams are added by the hundred, each with its own topic. Looking up all partitions for each new stream would
//! request most of the cluster's metadata a thousand times, so only new partitions are looked up, in batches.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use super::partition::{KafkaPartition, partitions_of};
use crate::records::Target;

/// Delay that batches new streams, which tend to arrive together. A takeover before the lookup costs a few ms more.
const BATCH_DELAY: Duration = Duration::from_secs(2);
/// Delay after a failed lookup.
const BACKOFF: Duration = Duration::from_secs(1);
/// Brokers close connections that were idle for 10 minutes by default.
const KEEP_WARM: Duration = Duration::from_secs(240);

/// The partitions of a client, and when each is due for a lookup.
pub(crate) struct LookupSchedule {
    partitions: BTreeSet<KafkaPartition>,
    known: BTreeSet<KafkaPartition>,
    due: Instant,
    /// When all partitions are looked up again.
    full_lookup_at: Instant,
}

impl LookupSchedule {
    pub(crate) fn new(targets: &[Target], now: Instant) -> Self {
        Self {
            partitions: partitions_of(targets).into_iter().collect(),
            known: BTreeSet::new(),
            due: now,
            full_lookup_at: now + KEEP_WARM,
        }
    }

    /// Updates the partitions after streams were added or removed.
    pub(crate) fn set_targets(&mut self, targets: &[Target], now: Instant) {
        self.partitions = partitions_of(targets).into_iter().collect();
        self.known.retain(|partition| self.partitions.contains(partition));
        if self.known.len() < self.partitions.len() {
            self.due = self.due.min(now + BATCH_DELAY);
        }
    }

    /// Returns the time until the next lookup.
    pub(crate) fn wait(&self, now: Instant) -> Duration {
        self.due.saturating_duration_since(now)
    }

    /// Returns the partitions to look up now, and `true` if this is a full refresh.
    pub(crate) fn next(&mut self, now: Instant) -> (Vec<KafkaPartition>, bool) {
        let all = self.known.is_empty() || now >= self.full_lookup_at;
        if all {
            self.known.clear();
        }
        (self.partitions.difference(&self.known).cloned().collect(), all)
    }

    /// Marks every partition as not yet looked up.
    pub(crate) fn forget(&mut self) {
        self.known.clear();
    }

    /// Records a lookup of these partitions; `succeeded` is true if it succeeded.
    pub(crate) fn record_lookup(&mut self, partitions: Vec<KafkaPartition>, succeeded: bool, now: Instant) {
        if succeeded {
            if self.known.is_empty() {
                self.full_lookup_at = now + KEEP_WARM;
            }
            self.known.extend(partitions.into_iter().filter(|partition| self.partitions.contains(partition)));
        }
        // Partitions may have been added during the lookup.
        let knows_all = self.known.len() == self.partitions.len();
        self.due = match (succeeded, knows_all) {
            (true, true) => self.full_lookup_at,
            (true, false) => now + BATCH_DELAY,
            (false, _) => now + BACKOFF,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn targets(topics: &[&str]) -> Vec<Target> {
        topics.iter().map(|topic| Target::new(*topic, 1)).collect()
    }

    fn topics(partitions: &[KafkaPartition]) -> Vec<&str> {
        partitions.iter().map(|partition| partition.topic.as_str()).collect()
    }

    #[test]
    fn each_partition_is_looked_up_once_and_new_ones_are_batched() {
        let began = Instant::now();
        let mut aim = LookupSchedule::new(&targets(&["a", "b"]), began);
        assert_eq!(aim.wait(began), Duration::ZERO);
        let (first, all) = aim.next(began);
        assert_eq!((topics(&first), all), (vec!["a", "b"], true));
        aim.record_lookup(first, true, began);
        assert_eq!(aim.wait(began), KEEP_WARM);

        aim.set_targets(&targets(&["a", "b", "c"]), began);
        aim.set_targets(&targets(&["a", "c", "d"]), began + BATCH_DELAY / 2);
        assert_eq!(aim.wait(began), BATCH_DELAY, "a second change does not postpone the lookup");
        let (new, all) = aim.next(began + BATCH_DELAY);
        assert_eq!((topics(&new), all), (vec!["c", "d"], false));
        aim.record_lookup(new, false, began);
        assert_eq!(aim.wait(began), BACKOFF);
        let (new, _) = aim.next(began + BACKOFF);
        aim.record_lookup(new, true, began + BACKOFF);
        aim.set_targets(&targets(&["a"]), began + BACKOFF);
        assert_eq!(aim.wait(began), KEEP_WARM, "a removal needs no lookup");
        assert_eq!(topics(&aim.next(began + KEEP_WARM).0), ["a"], "brokers close idle connections");

        let (look, _) = aim.next(began + KEEP_WARM);
        aim.set_targets(&targets(&["a", "e"]), began + KEEP_WARM);
        aim.record_lookup(look, true, began + KEEP_WARM);
        assert_eq!(aim.wait(began + KEEP_WARM), BATCH_DELAY, "a stream was added during the lookup");
    }
}
