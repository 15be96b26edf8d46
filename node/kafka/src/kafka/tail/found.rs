//! The result of reading a stream's tail.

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
#[derive(Debug, Default)]
pub struct TimedTail {
    pub tail: Tail,
    /// The highest "complete through" time in Unix milliseconds; 0 if no record has one.
    pub complete_through_ms: u64,
    /// The epoch, sequence and cursor of those that have one.
    pub cursors: Vec<((u64, u64), String)>,
}

impl TimedTail {
    /// Appends a later tail to this one.
    pub(super) fn and(mut self, later: Self) -> Self {
        self.complete_through_ms = self.complete_through_ms.max(later.complete_through_ms);
        self.cursors.extend(later.cursors);
        Self { tail: self.tail.and(later.tail), ..self }
    }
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

    pub(super) fn complete(&mut self, target: &Target) {
        // Partitions are read concurrently, so their records are interleaved.
        if target.is_spread() {
            self.records.sort_by_key(|record| (record.epoch, record.sequence));
        }
        if self.other_cluster > 0 {
            tracing::warn!(topic = target.topic, records = self.other_cluster, "topic.other_cluster");
        }
    }
}
