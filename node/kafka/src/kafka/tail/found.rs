//! The result of reading a stream's tail.

use std::collections::BTreeSet;

use crate::records::Target;

/// A committed record of a requested stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TailRecord {
    pub epoch: u64,
    pub sequence: u64,
    pub fingerprint: u128,
    pub subscription: u64,
    pub index: u64,
    pub partition: i32,
    pub offset: i64,
}

/// The result of reading one stream.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tail {
    /// In offset order, or by epoch and sequence if there are several partitions.
    pub records: Vec<TailRecord>,
    /// Per partition, where the next read continues.
    pub next_offsets: Vec<(i32, i64)>,
    /// Number of skipped records without a Twinfeed header.
    pub foreign: usize,
    /// Number of skipped records of another cluster. Two clusters then write to one topic, which fencing cannot detect.
    pub other_cluster: usize,
    /// Number of skipped records of other streams of this cluster. This is normal when connectors share a topic.
    pub other_stream: usize,
    /// Highest epoch among `records`.
    pub epoch_max: u64,
    /// When the newest of the stream's records was read off the wire, by its writer's clock; 0 without any.
    pub received_at_ns_max: u64,
    /// The topic no longer holds everything requested (retention, or it was recreated). Records that were written may
    /// be missing here, and writing them again would duplicate them.
    pub truncated: bool,
}

/// A [`Tail`] with what the headers of the records that were read say beyond their [`TailRecord`]s.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct StreamTail {
    pub tail: Tail,
    /// The highest "complete through" time in Unix milliseconds; 0 if no record has one.
    pub complete_through_ms: u64,
    /// The epoch, sequence and cursor of the records that have one, except those in `after_hole`.
    pub cursors: Vec<((u64, u64), String)>,
    /// The epoch and sequence of the records that follow a missing one of the same transaction. A repeated commit request can
    /// commit some partitions of a transaction, so a feed that replays has to resume before these records.
    pub after_hole: BTreeSet<(u64, u64)>,
    /// The epoch and the highest sequence of each transaction.
    pub(super) transaction_ends: BTreeSet<(u64, u64)>,
}

impl StreamTail {
    /// Appends a later tail to this one.
    pub(super) fn and(mut self, later: Self) -> Self {
        self.complete_through_ms = self.complete_through_ms.max(later.complete_through_ms);
        self.cursors.extend(later.cursors);
        self.transaction_ends.extend(later.transaction_ends);
        Self { tail: self.tail.and(later.tail), ..self }
    }

    /// Finishes the tail once all its records have been read.
    pub(super) fn complete(&mut self, target: &Target) {
        // Partitions are read concurrently, so their records are interleaved.
        if target.is_spread() {
            self.tail.records.sort_by_key(|record| (record.epoch, record.sequence));
            let mut ids: Vec<_> = self.tail.records.iter().map(|record| (record.epoch, record.sequence)).collect();
            ids.dedup();
            self.after_hole = after_hole(&ids, &self.transaction_ends).iter().copied().collect();
            self.cursors.retain(|(id, _)| !self.after_hole.contains(id));
        }
        if self.tail.other_cluster > 0 {
            tracing::warn!(topic = target.topic, records = self.tail.other_cluster, "topic.other_cluster");
        }
    }
}

/// Returns those of the sorted `ids` that follow a hole in the last transaction of an epoch. An owner completes its own
/// transactions before it begins another, and a later owner writes what is missing first. So a hole is open until as many records
/// have followed as it lacks. A message that a transform has filtered looks like a hole, and is filtered again.
fn after_hole<'a>(ids: &'a [(u64, u64)], transaction_ends: &BTreeSet<(u64, u64)>) -> &'a [(u64, u64)] {
    let mut end = ids.len();
    while let Some(&(epoch, last)) = ids[..end].last() {
        let start = ids.partition_point(|id| id.0 < epoch);
        let sequences = &ids[start..end];
        // The last transaction ends at or after the last record, so every earlier end is that of an earlier transaction.
        let before = transaction_ends.range((epoch, 0)..(epoch, last)).next_back().map(|(_, sequence)| *sequence);
        let before = before.unwrap_or(if start > 0 { 0 } else { sequences[0].1.saturating_sub(1) });
        let written = &sequences[sequences.partition_point(|id| id.1 <= before)..];
        let missing = (last - before) as usize - written.len();
        if missing > ids.len() - end && transaction_ends.range((epoch, last)..=(epoch, u64::MAX)).next().is_some() {
            return &written[written.iter().zip(before + 1..).take_while(|(id, next)| id.1 == *next).count()..];
        }
        end = start;
    }
    &[]
}

impl Tail {
    /// Appends a later tail to this one.
    fn and(mut self, later: Self) -> Self {
        self.records.extend(later.records);
        Self {
            records: self.records,
            next_offsets: later.next_offsets,
            foreign: self.foreign + later.foreign,
            other_cluster: self.other_cluster + later.other_cluster,
            other_stream: self.other_stream + later.other_stream,
            epoch_max: self.epoch_max.max(later.epoch_max),
            received_at_ns_max: self.received_at_ns_max.max(later.received_at_ns_max),
            truncated: self.truncated || later.truncated,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(ids: &[(u64, u64)], transaction_ends: &[(u64, u64)]) -> Vec<u64> {
        after_hole(ids, &transaction_ends.iter().copied().collect()).iter().map(|id| id.1).collect()
    }

    fn epoch(epoch: u64, sequences: &[u64]) -> Vec<(u64, u64)> {
        sequences.iter().map(|sequence| (epoch, *sequence)).collect()
    }

    #[test]
    fn only_a_hole_in_the_last_transaction_counts() {
        assert_eq!(found(&epoch(1, &[3, 4, 5, 7, 9]), &[(1, 4), (1, 9)]), [7, 9]);
        assert_eq!(found(&epoch(1, &[3, 4, 6, 7]), &[(1, 4), (1, 9)]), [6, 7]);
        assert_eq!(found(&epoch(1, &[3, 4, 5, 6]), &[(1, 4), (1, 9)]), [0; 0], "the replay continues after 6 anyway");
        assert_eq!(found(&epoch(1, &[1, 4, 5, 6]), &[(1, 4), (1, 6)]), [0; 0]);
        assert_eq!(found(&epoch(1, &[3, 4, 7]), &[]), [0; 0], "older headers do not name their transaction");
    }

    #[test]
    fn a_hole_stays_open_until_a_later_epoch_has_written_as_many_records() {
        let ends = [(1, 4), (1, 9), (2, 1), (2, 2)];
        let with = |later: &[u64]| found(&[epoch(1, &[4, 5, 7, 9]), epoch(2, later)].concat(), &ends);
        assert_eq!((with(&[1]), with(&[1, 2])), (vec![7, 9], vec![]));
    }
}
