//! Completes a source's last transaction if Kafka has skipped its marker in some partitions (docs/adr/0007).
//!
//! Such records stay open until their producer's next marker, which would commit or abort them whatever was decided. So a new
//! producer aborts them, and then looks at the transaction's manifest. If any part of the transaction is visible, it was
//! committed, and the producer copies the other parts from the log into a new transaction.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use rdkafka::{Message as _, Offset};
use twinfeed_connectors::{TaskError, TopicPartition};

use super::{
    client::{REQUEST_TIMEOUT, task_error},
    consumer::encoded,
    log_reader::LogReader,
    manifest::Manifest,
    producer::{TaskProducer, TaskRecord},
    source_offsets::{ProducerIdentity, SourceOffsets, StoredOffsets},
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
    /// Set from the abort until the repair is complete, because nothing is open in between. Relaxed: it guards no other data.
    pub is_due: &'a AtomicBool,
}

impl Repair<'_> {
    /// Aborts what the producer has left open in the offsets topic, which could not be read otherwise.
    pub fn close_offsets(&self) -> Result<(), TaskError> {
        let partition = |it: TopicPartition| KafkaPartition { topic: it.topic.to_string(), number: it.partition };
        self.close(self.offsets.partitions().into_iter().map(|it| (partition(it), 0..i64::MAX)).collect()).map(drop)
    }

    /// Makes the last transaction visible in all of its partitions or in none. Reads no topic unless something was open.
    pub fn complete_last_transaction(&self, stored: &StoredOffsets) -> Result<Option<Repaired>, TaskError> {
        let committed = stored.manifest(self.identity).unwrap_or_default();
        self.close(committed.first_runs())?;
        if !self.is_due.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let repaired = match self.find_missing(stored, &committed) {
            Ok(missing) if missing.is_empty() => None,
            Ok(missing) => {
                let listing = |manifest: &_| Some(self.offsets.manifest_record(stored, self.identity, manifest));
                self.producer.write_with_manifest(&missing, listing)?;
                Some(Repaired::Rewritten(missing.len()))
            }
            Err(TaskError::Blocked(why)) => Some(Repaired::Unverified(why)),
            Err(error) => return Err(error),
        };
        self.is_due.store(false, Ordering::Relaxed);
        Ok(repaired)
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

    /// Returns the invisible records of the last transaction that was committed.
    fn find_missing(&self, stored: &StoredOffsets, committed: &Manifest) -> Result<Vec<TaskRecord>, TaskError> {
        let written = self.offsets.manifests(stored, self.identity)?;
        let later = written.iter().rev().take_while(|manifest| *manifest != committed);
        for manifest in later.chain([committed]) {
            let ends = self.close(manifest.first_runs())?;
            let mut has_visible = false;
            let mut missing = Vec::new();
            for (partition, runs) in manifest.partitions() {
                let Some(end) = ends.get(&partition) else { continue };
                // This order does not take a record for missing that Kafka deletes in between.
                let visible = read(&LogReader::committed(self.options)?, &partition, runs, *end)?;
                let mut all = read(&LogReader::uncommitted(self.options)?, &partition, runs, *end)?;
                has_visible |= !visible.is_empty();
                all.retain(|offset, _| !visible.contains_key(offset));
                missing.extend(all.into_values());
            }
            if has_visible || manifest == committed {
                return Ok(missing);
            }
        }
        Ok(Vec::new())
    }
}

/// Returns the records in these runs of a partition that ends at `end`, by offset.
fn read(
    reader: &LogReader,
    partition: &KafkaPartition,
    runs: &[Range<i64>],
    end: i64,
) -> Result<BTreeMap<i64, TaskRecord>, TaskError> {
    let mut records = BTreeMap::new();
    let (Some(first), Some(last)) = (runs.first(), runs.last()) else { return Ok(records) };
    let topic: Arc<str> = partition.topic.as_str().into();
    let range = first.start..last.end.min(end);
    if !range.is_empty() {
        reader.wait_for(&[(TopicPartition { topic: topic.clone(), partition: partition.number }, range.end)].into())?;
        reader.read(&topic, &[(partition.number, range)].into(), |message| {
            if runs.iter().any(|run| run.contains(&message.offset())) {
                let record = TaskRecord { partition: partition.number, record: encoded(topic.clone(), message) };
                records.insert(message.offset(), record);
            }
            Ok(())
        })?;
    }
    Ok(records)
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
        repairs.extend(repair.complete_last_transaction(stored)?);
    }
    Ok(repairs)
}
