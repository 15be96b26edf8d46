//! The producer of a task: transactional for a source, idempotent for the dead letters of a sink.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use rdkafka::{
    error::{KafkaError, RDKafkaErrorCode as Code},
    message::{Header, OwnedHeaders},
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use twinfeed_connectors::TaskError;
use twinfeed_transform::Encoded;

use super::client::{Client, REQUEST_TIMEOUT};
use crate::kafka::{
    callbacks::KafkaCallbacks,
    metadata::{SharedTopicClients, Tuning},
    options::Options,
};

/// Time for the records of one write to be acknowledged, and for its whole transaction. Longer than for a stream: no
/// takeover waits for it, and a quota may slow it down.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(45);
/// Delivery reports are served only while the producer is polled, and a poll lasts for its whole timeout.
const POLL_TIMEOUT: Duration = Duration::from_millis(1);

/// A record with its partition.
#[derive(Debug, Clone)]
pub(crate) struct TaskRecord {
    pub(crate) partition: i32,
    pub(crate) record: Encoded,
}

/// A producer. It must not be used after an error.
pub(crate) struct TaskProducer {
    client: Client<BaseProducer<KafkaCallbacks>>,
    transactional_id: Option<String>,
    tuning: Tuning,
    /// Keeps the commit times, from which the next producer's tuning follows.
    shared: SharedTopicClients,
    /// Relaxed is enough: it guards no other data.
    must_be_replaced: AtomicBool,
}

impl TaskProducer {
    /// Creates a producer whose batches fit these topics. With a transactional id, it fences every earlier producer with
    /// that id, and returns once their last transaction has ended.
    pub(crate) fn open<'a>(
        options: &Options,
        transactional_id: Option<&str>,
        topics: impl IntoIterator<Item = &'a str>,
    ) -> Result<Self, TaskError> {
        let id = transactional_id.unwrap_or_default();
        let tuning = options.tuning(id, topics);
        let mut config = options.for_producer(id, tuning);
        config
            .set("message.timeout.ms", DELIVERY_TIMEOUT.as_millis().to_string())
            .set("transaction.timeout.ms", TRANSACTION_TIMEOUT.as_millis().to_string())
            // Records are handed over one by one, faster than this. Without it, the first requests would be tiny.
            .set("linger.ms", "2");
        if transactional_id.is_none() {
            config.remove("transactional.id");
        }
        let producer = Self {
            client: Client::create(options, &config)?,
            transactional_id: transactional_id.map(str::to_owned),
            tuning,
            shared: options.topics.clone(),
            must_be_replaced: AtomicBool::new(false),
        };
        if transactional_id.is_some() {
            let initialised = producer.client.init_transactions(REQUEST_TIMEOUT);
            initialised.map_err(|error| producer.error("initialise the Kafka producer", &error))?;
        }
        Ok(producer)
    }

    /// Writes the records, in one transaction if the producer is transactional. After an error the outcome is unknown.
    pub(crate) fn write(&self, records: &[TaskRecord]) -> Result<(), TaskError> {
        let Some(id) = &self.transactional_id else { return self.deliver(records) };
        self.client.begin_transaction().map_err(|error| self.error("begin a Kafka transaction", &error))?;
        if let Err(error) = self.deliver(records) {
            // An open transaction would hold up every `read_committed` consumer of its topics until the next attempt.
            let _ = self.client.abort_transaction(Duration::from_secs(1));
            return Err(error);
        }
        let committing = Instant::now();
        // Never resumed after a timeout: librdkafka can then take one step's result for the next.
        self.client.commit_transaction(REQUEST_TIMEOUT).map_err(|error| self.error("commit to Kafka", &error))?;
        let took = committing.elapsed();
        self.must_be_replaced.fetch_or(self.tuning.may_hide_retry(took), Ordering::Relaxed);
        self.shared.history(id, |it| it.committed(took, Instant::now()));
        Ok(())
    }

    /// Returns whether a commit was slow enough to have been sent twice. Its first copy may still arrive, and would commit
    /// part of a later transaction: records without their offsets, or the reverse.
    pub(crate) fn must_be_replaced(&self) -> bool {
        self.must_be_replaced.load(Ordering::Relaxed)
    }

    fn deliver(&self, records: &[TaskRecord]) -> Result<(), TaskError> {
        let (context, deadline) = (self.client.context(), Instant::now() + DELIVERY_TIMEOUT + REQUEST_TIMEOUT);
        let failed = |position: usize, code| {
            let topic = records.get(position).map_or("", |it| &it.record.topic);
            self.client.error_of(&format!("write to topic {topic}"), code)
        };
        context.expect([records.len()]);
        for (position, record) in records.iter().enumerate() {
            let mut message = message(record, position);
            while let Err((error, returned)) = self.client.send(message) {
                let code = error.rdkafka_error_code().unwrap_or(Code::Unknown);
                if code != Code::QueueFull || Instant::now() > deadline {
                    self.client.poll(POLL_TIMEOUT);
                    let first = context.wait_until(Instant::now()).failed.first().copied();
                    return Err(first.map_or_else(|| failed(position, code), |it| failed(it.position, it.code)));
                }
                self.client.poll(POLL_TIMEOUT);
                message = returned;
            }
        }
        loop {
            self.client.poll(POLL_TIMEOUT);
            let reports = context.wait_until(Instant::now());
            match reports.failed.first() {
                Some(first) => return Err(failed(first.position, first.code)),
                None if reports.missing == 0 => return Ok(()),
                None if Instant::now() > deadline => return Err(failed(0, Code::MessageTimedOut)),
                None => {}
            }
        }
    }

    fn error(&self, what: &str, error: &KafkaError) -> TaskError {
        self.client.poll(POLL_TIMEOUT);
        self.client.error(what, error)
    }
}

fn message(TaskRecord { partition, record }: &TaskRecord, position: usize) -> BaseRecord<'_, [u8], [u8], usize> {
    let mut message = BaseRecord::with_opaque_to(&record.topic, position).partition(*partition);
    (message.key, message.payload) = (record.key.as_deref(), record.value.as_deref());
    message.timestamp = record.timestamp_ms;
    if !record.headers.is_empty() {
        let add = |headers: OwnedHeaders, (key, value): &(std::sync::Arc<str>, Option<bytes::Bytes>)| {
            headers.insert(Header { key, value: value.as_deref() })
        };
        message.headers = Some(record.headers.iter().fold(OwnedHeaders::new(), add));
    }
    message
}
