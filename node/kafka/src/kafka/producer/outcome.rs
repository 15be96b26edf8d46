//! What a write returns.

use std::{collections::BTreeMap, time::Duration};

use twinfeed_writer::{KafkaNotice, SkippedMessages, StreamId, completeness::ReportedGap};

use super::{batch::Batch, client::Written, ledger::Ledgers, preparation::PreparedWrite};
use crate::kafka::error::WriteError;

/// The result of a write, and what else it has shown.
#[doc(hidden)]
#[derive(Debug)]
pub struct WriteOutcome {
    pub result: Result<Committed, WriteError>,
    /// The producer can write again.
    pub is_usable: bool,
    pub notices: Vec<KafkaNotice>,
    pub flagged: Vec<FlaggedRecord>,
}

/// A committed record that lists gaps.
#[doc(hidden)]
#[derive(Debug)]
pub struct FlaggedRecord {
    pub stream: StreamId,
    pub entries: Vec<ReportedGap>,
    pub partition: i32,
    pub offset: i64,
}

impl WriteOutcome {
    pub(super) fn new(result: Result<Committed, WriteError>, is_usable: bool) -> Self {
        Self { result, is_usable, notices: Vec::new(), flagged: Vec::new() }
    }
}

/// A committed transaction that is visible in the topics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// For each stream in the write, by partition, the offset after its last record. Commit markers take offsets too,
    /// so the next record is at this offset or later.
    pub next_offsets: Vec<(u64, Vec<(i32, i64)>)>,
    pub records: usize,
    /// The latest timestamp among the records, or -1 if there are none.
    pub timestamp_ms_max: i64,
    /// Time from begin to the commit response.
    pub took: Duration,
    /// Time from the commit response until readers could see the records; see `markers`.
    pub settled: Duration,
    /// The transaction is committed, but this producer is finished: the commit was slow enough to hide a retry, or the
    /// producer has outdated settings or too many past time-based topics. Open a new one before the next write.
    pub recycle: bool,
    /// For each affected stream, the messages that its transforms and converters filtered out or failed on.
    pub unwritten: Vec<(u64, SkippedMessages)>,
}

impl Committed {
    /// Returns the result of a write that had no records left to send.
    pub(super) fn without_records(unwritten: Vec<(u64, SkippedMessages)>) -> Self {
        Self {
            next_offsets: Vec::new(),
            records: 0,
            timestamp_ms_max: -1,
            took: Duration::ZERO,
            settled: Duration::ZERO,
            recycle: false,
            unwritten,
        }
    }

    pub(super) fn of(PreparedWrite { batches, unwritten, .. }: PreparedWrite, written: Written) -> Self {
        let mut next_offsets: BTreeMap<u64, BTreeMap<i32, i64>> = BTreeMap::new();
        for (Batch { target, .. }, span) in batches.iter().zip(&written.spans) {
            let next = next_offsets.entry(target.stream).or_default().entry(target.number()).or_default();
            *next = span.end.max(*next);
        }
        let records = || batches.iter().flat_map(|batch| batch.records.iter());
        Self {
            next_offsets: next_offsets.into_iter().map(|(stream, next)| (stream, next.into_iter().collect())).collect(),
            records: records().count(),
            timestamp_ms_max: records().map(|record| record.timestamp_ms).max().unwrap_or(-1),
            took: written.took,
            settled: written.settled,
            recycle: written.slow,
            unwritten,
        }
    }
}

/// Returns a notice for each stream of the write whose partition had lost committed records.
pub(super) fn losses<'a>(batches: &'a [Batch], written: &'a Written) -> impl Iterator<Item = KafkaNotice> + 'a {
    written.truncated.iter().flat_map(move |(partition, offsets)| {
        let affected = batches.iter().filter(move |batch| batch.topic_partition() == *partition);
        affected.map(move |batch| KafkaNotice::RecordsLost {
            stream: StreamId(batch.target.stream),
            partition: partition.to_string(),
            offsets: *offsets,
            after_ms: 0,
        })
    })
}

/// Returns the first record of each batch that follows a gap.
pub(super) fn flagged(write: &PreparedWrite, ledgers: &Ledgers, written: &Written) -> Vec<FlaggedRecord> {
    let batches = write.batches.iter().zip(&write.ledger_fields).zip(&written.spans);
    let after_gaps = batches.filter(|((_, fields), _)| fields.is_some_and(|fields| fields.gap_flags != 0));
    let flagged = after_gaps.filter_map(|((Batch { target, .. }, _), span)| {
        let entries = ledgers.get(&target.stream)?.gaps.unwritten_entries(target.number());
        let entries = entries.iter().map(|entry| entry.gap).collect();
        Some(FlaggedRecord { stream: StreamId(target.stream), entries, partition: target.number(), offset: span.start })
    });
    flagged.collect()
}
