//! Completes a source's last transaction if Kafka has skipped its marker in some partitions (docs/adr/0007).
//!
//! Such records stay open until their producer's next marker, which would commit or abort them whatever was decided. So a new
//! producer aborts them, and then looks at the transaction's manifest. If any part of the transaction is visible, it was
//! committed, and the producer copies the other parts from the log into a new transaction.
//!
//! Every new producer verifies the last transaction, whether or not it finds anything open. A repair therefore has no state
//! outside Kafka, and the next producer finishes one that was interrupted at any step.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use rdkafka::Offset;
use twinfeed_connectors::{TaskError, TopicPartition};

use super::{
    client::{REQUEST_TIMEOUT, task_error},
    log_reader::LogReader,
    manifest::Manifest,
    producer::{TaskProducer, TaskRecord, unfinished_runs},
    source_offsets::{ProducerIdentity, SourceOffsets, StoredOffsets, Unverified},
};
use crate::kafka::{
    error::Error,
    options::Options,
    partition::KafkaPartition,
    producer::{PartitionSpan, poll_stable_offsets},
};

/// Time for a marker that is on its way, and for the transactions of other tasks.
const OPEN_MAX: Duration = Duration::from_secs(1);

/// The result of a repair.
#[derive(Debug)]
pub enum Repaired {
    /// This many records were written again. Each is now visible once.
    Rewritten(usize),
    /// The topics could not be read. The text is a predicate of the task.
    Unverified(String),
}

/// A producer that has been initialised, and has written nothing yet.
pub struct Repair<'a> {
    pub options: &'a Options,
    pub offsets: &'a SourceOffsets,
    pub producer: &'a TaskProducer,
    pub identity: &'a ProducerIdentity,
    /// Set from finding open records until the last transaction is verified. Relaxed: it guards no other data.
    pub is_due: &'a AtomicBool,
}

impl Repair<'_> {
    /// Aborts what the producer has left open in the offsets topic, which could not be read otherwise.
    pub fn close_offsets(&self) -> Result<(), TaskError> {
        let partition = |it: TopicPartition| KafkaPartition { topic: it.topic.to_string(), number: it.partition };
        self.close(self.offsets.partitions().into_iter().map(|it| (partition(it), 0..i64::MAX)).collect()).map(drop)
    }

    /// Makes the last transaction visible in all of its partitions or in none.
    pub fn complete_last_transaction(&self, stored: &StoredOffsets) -> Result<Option<Repaired>, TaskError> {
        let unverified = self.offsets.unverified(stored, self.identity)?;
        let repaired = self.complete(stored, &unverified)?;
        if unverified != Unverified::default() && !matches!(repaired, Some(Repaired::Rewritten(_))) {
            // A manifest is verified only once, because a topic that is recreated later has other records at its offsets.
            self.producer.write(&[self.offsets.producer_record(stored, self.identity, true)])?;
        }
        self.is_due.store(false, Ordering::Relaxed);
        Ok(repaired)
    }

    fn complete(&self, stored: &StoredOffsets, unverified: &Unverified) -> Result<Option<Repaired>, TaskError> {
        if *unverified == Unverified::default() {
            return Ok(None);
        }
        match self.find_missing(unverified) {
            Ok(missing) if missing.is_empty() => Ok(None),
            Ok(missing) => {
                let (offsets, records): (Vec<_>, Vec<_>) =
                    missing.into_iter().partition(|it| *it.record.topic == *self.offsets.topic());
                self.offsets.commit(stored, (self.producer, self.identity), &records, &offsets)?;
                Ok(Some(Repaired::Rewritten(records.len() + offsets.len())))
            }
            Err(TaskError::Blocked(why)) => {
                tracing::warn!(producer = self.identity.transactional_id, why, "task.unverified");
                Ok(self.is_due.load(Ordering::Relaxed).then_some(Repaired::Unverified(why)))
            }
            Err(error) => Err(error),
        }
    }

    /// Aborts the producer's open records in the partitions whose last stable offset stays within their span. Returns the
    /// partitions that exist, each with its end.
    fn close(&self, spans: Vec<PartitionSpan>) -> Result<BTreeMap<KafkaPartition, i64>, TaskError> {
        let mut ends = BTreeMap::new();
        let mut written = Vec::new();
        if spans.is_empty() {
            return Ok(ends);
        }
        let partitions: Vec<_> = spans.iter().map(|(partition, _)| partition.clone()).collect();
        let lookup = self.options.lookup().map_err(|error| task_error(&error))?;
        let found = lookup.logs.offsets(&partitions, Offset::End, Instant::now() + REQUEST_TIMEOUT);
        for ((partition, span), end) in spans.into_iter().zip(found) {
            match end {
                Ok(end) => {
                    written.push((partition.clone(), span.start..span.end.min(end)));
                    ends.insert(partition, end);
                }
                // A topic that the task may no longer use must not keep it from starting.
                Err(Error::TopicMissing { .. } | Error::Rejected { .. }) => {}
                Err(error) => {
                    self.options.topics.failed(&lookup);
                    return Err(task_error(&error));
                }
            }
        }
        let is_closed = |span: &Range<i64>, stable| !span.contains(&stable);
        let stable = poll_stable_offsets(self.options, &written, Duration::ZERO, Instant::now() + OPEN_MAX, is_closed);
        let mut open = Vec::new();
        for ((partition, span), stable) in written.into_iter().zip(stable) {
            if !is_closed(&span, stable.map_err(|error| task_error(&error))?) {
                open.push(partition);
            }
        }
        if !open.is_empty() {
            self.is_due.store(true, Ordering::Relaxed);
            self.producer.abort_in(&open)?;
        }
        Ok(ends)
    }

    /// Returns the invisible records of the last transaction that was committed, and of the earlier ones that its listing names.
    fn find_missing(&self, unverified: &Unverified) -> Result<Vec<TaskRecord>, TaskError> {
        let reader = LogReader::committed(self.options)?;
        for listed in unverified.doubtful.iter().rev().chain([&unverified.committed]) {
            let (has_visible, missing) = self.inspect(&reader, &listed.records)?;
            if has_visible || *listed == unverified.committed {
                return Ok([self.inspect(&reader, &listed.earlier)?.1, missing].concat());
            }
        }
        Ok(Vec::new())
    }

    /// Closes the records of a manifest. Returns whether any of them is visible, and those that are not.
    fn inspect(&self, reader: &LogReader, manifest: &Manifest) -> Result<(bool, Vec<TaskRecord>), TaskError> {
        let ends = self.close(unfinished_runs(self.options, manifest))?;
        let mut has_visible = false;
        let mut missing = Vec::new();
        for (partition, runs) in manifest.partitions() {
            let Some(end) = ends.get(&partition) else { continue };
            let at = TopicPartition { topic: partition.topic.into(), partition: partition.number };
            // This order does not take a record for missing that Kafka deletes in between.
            let visible = reader.read_runs(&at, runs, *end)?;
            has_visible |= !visible.is_empty();
            if runs.iter().cloned().flatten().nth(visible.len()).is_some() {
                let mut all = LogReader::uncommitted(self.options)?.read_runs(&at, runs, *end)?;
                all.retain(|offset, _| !visible.contains_key(offset));
                missing.extend(all.into_values().map(|record| TaskRecord { partition: at.partition, record }));
            }
        }
        Ok((has_visible, missing))
    }
}

/// Fences the producers, and returns once their last transactions have ended and are complete.
pub fn fence(
    options: &Options,
    offsets: &SourceOffsets,
    producers: &[ProducerIdentity],
    stored: &StoredOffsets,
) -> Result<Vec<Repaired>, TaskError> {
    let mut repairs = Vec::new();
    for identity in producers {
        let producer = TaskProducer::open(options, Some(&identity.transactional_id), [])?;
        let repair = Repair { options, offsets, producer: &producer, identity, is_due: &AtomicBool::new(false) };
        // All tasks of a new configuration do this at once and fence each other, so it writes only if records are missing.
        repairs.extend(repair.complete(stored, &offsets.unverified(stored, identity)?)?);
    }
    Ok(repairs)
}
