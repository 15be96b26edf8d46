//! A batch of a sink: the records as they were read, what the converters made of them, and the positions after them. Pure.

use std::collections::BTreeMap;

use twinfeed_connectors::{Advance, Position, Rejected, SinkRecord, TaskError, TopicPartition};
use twinfeed_kafka::{kafka::task::Consumed, records::Fault};
use twinfeed_transform::Chain;
use xxhash_rust::xxh3::Xxh3;

use super::bad_records::{converter_advice, record_fault};

pub(super) type Positions = BTreeMap<TopicPartition, Position>;

#[derive(Default)]
pub(super) struct Batch {
    pub(super) consumed: Vec<Consumed>,
    pub(super) records: Vec<SinkRecord>,
    /// For each of `records`, its index in `consumed`.
    indexes: Vec<usize>,
    /// By index in `consumed`.
    pub(super) faults: BTreeMap<usize, Fault>,
}

impl Batch {
    pub(super) fn decode(consumed: Vec<Consumed>, chain: &Chain) -> Result<Self, TaskError> {
        let mut batch = Self { records: Vec::with_capacity(consumed.len()), ..Self::default() };
        for (index, Consumed { origin, offset, record }) in consumed.iter().enumerate() {
            match chain.decode(record, *offset) {
                Ok(Some(record)) => {
                    batch.records.push(SinkRecord { origin: origin.clone(), offset: *offset, record });
                    batch.indexes.push(index);
                }
                Ok(None) => {}
                Err(failure) => {
                    let mut fault = record_fault(failure)?;
                    fault.wrong_converter = converter_advice(&fault, record);
                    batch.faults.insert(index, fault);
                }
            }
        }
        Ok(Self { consumed, ..batch })
    }

    /// Adds the faults of records that the target has left out.
    pub(super) fn reject(&mut self, rejected: Vec<Rejected>, class: &'static str) {
        let fault = |it: Rejected| (self.indexes[it.index], Fault::new("TASK_PUT", class, it.reason));
        self.faults.extend(rejected.into_iter().map(fault));
    }

    /// Removes the first bad record and everything after it, and returns that record.
    pub(super) fn cut_at_fault(&mut self) -> Option<(Fault, Consumed)> {
        let (index, fault) = std::mem::take(&mut self.faults).pop_first()?;
        let kept = self.indexes.partition_point(|it| *it < index);
        self.records.truncate(kept);
        self.indexes.truncate(kept);
        Some((fault, self.consumed.drain(index..).next()?))
    }

    /// Returns the number of records that the target has accepted.
    pub(super) fn written(&self) -> u64 {
        self.indexes.iter().filter(|index| !self.faults.contains_key(index)).count() as u64
    }

    /// Returns the changes of the stored positions by this batch.
    pub(super) fn advances(&self, stored: &Positions) -> Vec<Advance> {
        let mut last = BTreeMap::new();
        for run in self.consumed.chunk_by(|a, b| a.origin == b.origin) {
            last.extend(run.last().map(|record| (&record.origin, record)));
        }
        let advance = |(partition, record): (&TopicPartition, &Consumed)| {
            let to = Position { next: record.offset + 1, fingerprint: fingerprint(record) };
            Advance { partition: partition.clone(), from: stored.get(partition).copied(), to }
        };
        last.into_iter().map(advance).collect()
    }
}

/// Identifies a record among those that other topics of the same name have had at its offset. Never 0. Persisted.
pub(super) fn fingerprint(Consumed { record, .. }: &Consumed) -> i64 {
    let mut hash = Xxh3::new();
    hash.update(&record.timestamp_ms.unwrap_or(-1).to_be_bytes());
    [&record.key, &record.value].into_iter().flatten().for_each(|bytes| hash.update(bytes));
    hash.digest().cast_signed() | 1
}
