//! The producer of a task: transactional for a source, idempotent for the dead letters of a sink.

use std::{
    collections::HashSet,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use rdkafka::{
    error::RDKafkaErrorCode as Code,
    message::{Header, OwnedHeaders},
    producer::{BaseProducer, BaseRecord, Producer as _, PurgeConfig},
};
use twinfeed_connectors::TaskError;
use twinfeed_transform::Encoded;

use super::{
    client::{Client, REQUEST_TIMEOUT, task_error},
    manifest::Manifest,
};
use crate::kafka::{
    blocking::lock,
    callbacks::KafkaCallbacks,
    metadata::Tuning,
    options::Options,
    partition::KafkaPartition,
    producer::{
        AbortError, CLEARS_MAX, PartitionSpan, abort_transaction, flush_within, is_open_before, poll_stable_offsets,
        settle, spawn_polling, wait_for_markers,
    },
};

/// Time for the records of one write to be acknowledged, and for its whole transaction. Longer than for a stream: no
/// takeover waits for it, and a quota may slow it down.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(45);
/// A thread serves the delivery reports in slices of this length, which bounds how long a dropped producer lingers. rdkafka waits
/// in whole milliseconds and spins for the remainder, so the slice ends just after one.
const POLL_SLICE: Duration = Duration::from_micros(1_000_100);
/// How soon a write notices that one of its records has failed, or that librdkafka's queue has room again.
const FAILURE_CHECK_INTERVAL: Duration = Duration::from_millis(100);
const QUEUE_CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// A record with its partition.
#[derive(Debug, Clone)]
pub struct TaskRecord {
    pub partition: i32,
    pub record: Encoded,
}

/// A producer. It must not be used after an error.
pub struct TaskProducer {
    client: Client<BaseProducer<KafkaCallbacks>>,
    transactional_id: Option<String>,
    tuning: Tuning,
    options: Options,
    /// The partitions that it has committed to, in which no predecessor has open records.
    clean: Mutex<HashSet<KafkaPartition>>,
    /// Committed records whose marker cannot be seen yet, because another producer's open transaction precedes them.
    hidden: Mutex<Manifest>,
    /// Relaxed is enough: it guards no other data.
    was_ended_early: AtomicBool,
    /// Stops the thread that serves the reports. Relaxed is enough: it guards no other data.
    is_dropped: Arc<AtomicBool>,
    /// Relaxed is enough: it guards no other data.
    must_be_replaced: AtomicBool,
}

impl TaskProducer {
    /// Creates a producer whose batches fit these topics. With a transactional id, it fences every earlier producer with
    /// that id, and returns once their last transaction has ended.
    pub fn open<'a>(
        options: &Options,
        transactional_id: Option<&str>,
        topics: impl IntoIterator<Item = &'a str>,
    ) -> Result<Self, TaskError> {
        let id = transactional_id.unwrap_or_default();
        let tuning = options.tuning(id, topics);
        let mut config = options.for_producer(id, tuning);
        config
            .set("message.timeout.ms", DELIVERY_TIMEOUT.as_millis().to_string())
            .set("transaction.timeout.ms", TRANSACTION_TIMEOUT.as_millis().to_string());
        if transactional_id.is_none() {
            config.remove("transactional.id");
        }
        let producer = Self {
            client: Client::create(options, &config)?,
            transactional_id: transactional_id.map(str::to_owned),
            tuning,
            options: options.clone(),
            clean: Mutex::default(),
            hidden: Mutex::default(),
            was_ended_early: AtomicBool::new(false),
            is_dropped: Arc::default(),
            must_be_replaced: AtomicBool::new(false),
        };
        if !spawn_polling(producer.client.share(), Arc::clone(&producer.is_dropped), |_| POLL_SLICE) {
            return Err(TaskError::Unavailable("cannot start a thread for the Kafka producer".to_owned()));
        }
        if transactional_id.is_some() {
            let initialised = producer.client.init_transactions(REQUEST_TIMEOUT);
            initialised.map_err(|error| producer.client.error("initialise the Kafka producer", &error))?;
        }
        Ok(producer)
    }

    /// Writes the records, in one transaction if the producer is transactional. After an error the outcome is unknown.
    pub fn write(&self, records: &[TaskRecord]) -> Result<(), TaskError> {
        self.write_with_manifest(records, |_| None)
    }

    /// Like [`Self::write`], and adds to the transaction the record that `listing` makes of its manifest. Returns once the
    /// transaction is visible in every partition, so that no later abort can undo it (docs/adr/0007).
    pub fn write_with_manifest(
        &self,
        records: &[TaskRecord],
        listing: impl FnOnce(&Manifest) -> Option<TaskRecord>,
    ) -> Result<(), TaskError> {
        self.write_in_turn(&[records], listing)
    }

    /// Like [`Self::write_with_manifest`], but sends each part only when those before it are in the log. A repeated commit request
    /// can end the transaction at any moment, and must never commit offsets without their records.
    pub(super) fn write_in_turn(
        &self,
        parts: &[&[TaskRecord]],
        listing: impl FnOnce(&Manifest) -> Option<TaskRecord>,
    ) -> Result<(), TaskError> {
        let Some(id) = &self.transactional_id else {
            return parts.iter().try_for_each(|records| self.deliver(records, &mut Manifest::default()));
        };
        let delivered = self.begin_with(parts).and_then(|mut manifest| {
            self.deliver(listing(&manifest).as_slice(), &mut manifest)?;
            Ok(manifest)
        });
        // An open transaction would hold up every `read_committed` consumer of its topics until the next attempt.
        let manifest = delivered.inspect_err(|_| drop(self.client.abort_transaction(Duration::from_secs(1))))?;
        let committing = Instant::now();
        // Never resumed after a timeout: librdkafka can then take one step's result for the next.
        self.client
            .commit_transaction(REQUEST_TIMEOUT)
            .map_err(|error| self.client.error("commit to Kafka", &error))?;
        let took = committing.elapsed();
        let answered = Instant::now();
        self.must_be_replaced.fetch_or(self.tuning.may_hide_retry(took), Ordering::Relaxed);
        self.options.topics.history(id, |it| it.committed(took, answered));
        lock(&self.clean).extend(manifest.partitions().map(|(partition, _)| partition));
        // This marker also ends the earlier records in its partitions.
        lock(&self.hidden).update(manifest);
        self.check_markers()
    }

    /// Fails if Kafka has skipped a marker of this producer. An idle source must call it too: while its records are open, no other
    /// source can read the offsets topic.
    #[doc(hidden)]
    pub fn check_markers(&self) -> Result<(), TaskError> {
        let unseen = self.hidden();
        if unseen.is_empty() {
            return Ok(());
        }
        let checked = unfinished_runs(&self.options, &unseen);
        let hidden = wait_for_markers(&self.options, &checked, Instant::now(), Duration::ZERO);
        let mut hidden = hidden.map_err(|error| task_error(&error))?;
        // Only its last run shows that a partition is done.
        let with_later_runs =
            unseen.partitions().zip(&checked).filter(|((_, runs), (_, run))| runs.last() != Some(run));
        hidden.extend(with_later_runs.map(|((partition, _), _)| partition));
        *lock(&self.hidden) =
            unseen.only(|topic, number| hidden.iter().any(|it| it.topic == topic && it.number == number));
        Ok(())
    }

    #[doc(hidden)]
    pub fn has_seen_all_markers(&self) -> bool {
        lock(&self.hidden).is_empty()
    }

    pub(super) fn hidden(&self) -> Manifest {
        lock(&self.hidden).clone()
    }

    /// Returns whether a write has failed because Kafka had already ended its transaction. Some of its records may be committed.
    #[doc(hidden)]
    pub fn was_ended_early(&self) -> bool {
        self.was_ended_early.load(Ordering::Relaxed)
    }

    /// Begins a transaction with the records. If others are open before them in a new partition, it aborts first, because the
    /// commit would include those of a predecessor. Whatever stays open after that belongs to another producer.
    fn begin_with(&self, parts: &[&[TaskRecord]]) -> Result<Manifest, TaskError> {
        for _ in 0..CLEARS_MAX {
            let manifest = self.begin_and_deliver(parts)?;
            let mut unsure = manifest.first_runs();
            unsure.retain(|(partition, _)| !lock(&self.clean).contains(partition));
            if !is_open_before(&self.options, &unsure).map_err(|error| task_error(&error))? {
                return Ok(manifest);
            }
            self.abort()?;
        }
        self.begin_and_deliver(parts)
    }

    fn begin_and_deliver(&self, parts: &[&[TaskRecord]]) -> Result<Manifest, TaskError> {
        self.client.begin_transaction().map_err(|error| self.client.error("begin a Kafka transaction", &error))?;
        let mut manifest = Manifest::default();
        parts.iter().try_for_each(|records| self.deliver(records, &mut manifest))?;
        Ok(manifest)
    }

    /// Puts an abort marker into these partitions, which closes what a predecessor has left open there.
    pub(super) fn abort_in(&self, partitions: &[KafkaPartition]) -> Result<(), TaskError> {
        // Any record will do, because it is never committed. A compacted topic needs a key.
        let record = |KafkaPartition { topic, number }: &KafkaPartition| {
            let topic = topic.as_str().into();
            let key = Some("twinfeed".into());
            let record = Encoded { topic, partition: None, timestamp_ms: None, key, value: None, headers: Vec::new() };
            TaskRecord { partition: *number, record }
        };
        self.begin_and_deliver(&[&partitions.iter().map(record).collect::<Vec<_>>()])?;
        self.abort()
    }

    fn abort(&self) -> Result<(), TaskError> {
        abort_transaction(&self.client, self.tuning, REQUEST_TIMEOUT).map_err(|error| match error {
            AbortError::Failed(error) => self.client.error("abort a Kafka transaction", &error),
            slow @ AbortError::Slow => TaskError::Unavailable(slow.to_string()),
        })
    }

    /// Returns whether a commit was slow enough to have been sent twice. Its first copy may still arrive, and would commit
    /// part of a later transaction: records without their offsets, or the reverse.
    pub fn must_be_replaced(&self) -> bool {
        self.must_be_replaced.load(Ordering::Relaxed)
    }

    /// Sends the records, waits for their acknowledgements, and adds their offsets to the manifest.
    fn deliver(&self, records: &[TaskRecord], manifest: &mut Manifest) -> Result<(), TaskError> {
        let context = self.client.context();
        let deadline = Instant::now() + DELIVERY_TIMEOUT + REQUEST_TIMEOUT;
        let failed = |position: usize, code| {
            let topic = records.get(position).map_or("", |it| &it.record.topic);
            let reports = context.wait_until(Instant::now() + FAILURE_CHECK_INTERVAL);
            let is_refused_as_late = reports.failed.iter().any(|it| it.code == Code::InvalidTransactionalState);
            self.was_ended_early.fetch_or(is_refused_as_late, Ordering::Relaxed);
            match reports.why_purged() {
                Some(why) => TaskError::Unavailable(format!("cannot write to Kafka: {why}")),
                None => self.client.error_of(&format!("write to topic {topic}"), code),
            }
        };
        // With a batch for each record, the reports tell each offset.
        context.expect(records.iter().map(|_| 1));
        let mut queued_bytes = 0;
        for (position, record) in records.iter().enumerate() {
            // librdkafka busy-polls while records wait behind a request in flight (docs/adr/0042).
            let bytes = request_bytes(&record.record);
            if queued_bytes + bytes > self.tuning.batch_bytes {
                flush_within(&self.client, FAILURE_CHECK_INTERVAL);
                queued_bytes = 0;
            }
            queued_bytes += bytes;
            let mut message = message(record, position);
            while let Err((error, returned)) = self.client.send(message) {
                let code = error.rdkafka_error_code().unwrap_or(Code::Unknown);
                if code != Code::QueueFull || Instant::now() > deadline {
                    let first = context.wait_until(Instant::now() + QUEUE_CHECK_INTERVAL).failed.first().copied();
                    return Err(first.map_or_else(|| failed(position, code), |it| failed(it.position, it.code)));
                }
                std::thread::sleep(QUEUE_CHECK_INTERVAL);
                message = returned;
            }
        }
        flush_within(&self.client, FAILURE_CHECK_INTERVAL);
        let reports = loop {
            let reports = context.wait_until(Instant::now() + FAILURE_CHECK_INTERVAL);
            match reports.failed.first() {
                Some(first) => return Err(failed(first.position, first.code)),
                None if reports.missing == 0 => break reports,
                None if Instant::now() > deadline => return Err(failed(0, Code::MessageTimedOut)),
                None => {}
            }
        };
        for (TaskRecord { partition, record }, (offsets, _)) in records.iter().zip(reports.batches) {
            manifest.add(&record.topic, *partition, offsets.start);
        }
        settle(&self.client, deadline);
        Ok(())
    }
}

impl Drop for TaskProducer {
    fn drop(&mut self) {
        self.is_dropped.store(true, Ordering::Relaxed);
        // An abandoned producer must not send what is still queued.
        self.client.purge(PurgeConfig::default().queue().inflight());
    }
}

/// Returns the first run of each partition that consumers cannot read yet, or else its last. One marker usually ends all runs, but
/// a repeated commit can put another between them.
pub(super) fn unfinished_runs(options: &Options, manifest: &Manifest) -> Vec<PartitionSpan> {
    let mut spans = manifest.first_runs();
    if manifest.partitions().any(|(_, runs)| runs.len() > 1) {
        let stable = poll_stable_offsets(options, &spans, Duration::ZERO, Instant::now(), |_, _| true);
        for (((_, span), (_, runs)), stable) in spans.iter_mut().zip(manifest.partitions()).zip(stable) {
            if let Some(run) = stable.ok().and_then(|at| runs.iter().find(|run| at < run.end).or(runs.last())) {
                span.clone_from(run);
            }
        }
    }
    spans
}

/// Estimates the size of a record in a request.
fn request_bytes(record: &Encoded) -> usize {
    const FRAMING_BYTES: usize = 36;
    let headers = record.headers.iter().map(|(name, value)| name.len() + value.as_ref().map_or(0, |it| it.len()));
    [&record.key, &record.value].into_iter().flatten().map(|it| it.len()).chain(headers).sum::<usize>() + FRAMING_BYTES
}

fn message(TaskRecord { partition, record }: &TaskRecord, position: usize) -> BaseRecord<'_, [u8], [u8], usize> {
    let mut message = BaseRecord::with_opaque_to(&record.topic, position).partition(*partition);
    message.key = record.key.as_deref();
    message.payload = record.value.as_deref();
    message.timestamp = record.timestamp_ms;
    if !record.headers.is_empty() {
        let add = |headers: OwnedHeaders, (key, value): &(std::sync::Arc<str>, Option<bytes::Bytes>)| {
            headers.insert(Header { key, value: value.as_deref() })
        };
        message.headers = Some(record.headers.iter().fold(OwnedHeaders::new(), add));
    }
    message
}
