//! The thread that writes the checkpoint records of all streams of a node. Everything here blocks.

use std::{
    sync::{
        Arc,
        mpsc::{Receiver, RecvTimeoutError},
    },
    time::{Duration, Instant},
};

use rdkafka::{
    config::RDKafkaLogLevel,
    error::RDKafkaErrorCode as Code,
    producer::{BaseProducer, BaseRecord, Producer as _, PurgeConfig},
};
use tokio::sync::oneshot;
use twinfeed_writer::{Backoff, history::HistoryEntry};

use super::replicas::{ReplicaCounts, ReplicaShortage};
use super::topic::{self, RECORD_BYTES_MAX, topic_name};
use crate::kafka::{
    blocking::{spawn, time_left},
    callbacks::KafkaCallbacks,
    connection::create_client,
    error::{Error, ErrorClass, class, code_of, describe, is_too_large, refusal, rejected, unknown_partition},
    options::Options,
    properties::ALLOWED_FOR_PRODUCERS,
};

/// The timeout for finding or creating the topic, and that for the answer to a write.
const STEP_MAX: Duration = Duration::from_secs(5);
/// rdkafka waits in whole milliseconds and spins for the remainder.
const POLL_SLICE: Duration = Duration::from_micros(2_100);
/// After a refusal, writes fail without a request for this long, however many streams try.
const REFUSAL_PAUSE: Backoff = Backoff::from_millis(500, 10_000);
/// The producer is closed after this time without a write.
const IDLE_MAX: Duration = Duration::from_secs(180);
const PARTITIONS_TTL: Duration = Duration::from_secs(30);

/// Kafka's answer to a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Written {
    /// The offset of the last record.
    pub offset: i64,
    /// Kafka's time in Unix milliseconds, and two moments between which its clock showed that. It is `None` if the topic
    /// keeps the producer's timestamps.
    pub time: Option<(u64, Instant, Instant)>,
    pub shortage: Option<ReplicaShortage>,
}

pub(super) struct WriteRequest {
    pub(super) options: Options,
    pub(super) stream: u64,
    /// The topic of the stream's records.
    pub(super) data_topic: Option<String>,
    pub(super) entries: Vec<HistoryEntry>,
    pub(super) reply: oneshot::Sender<Result<Written, Error>>,
}

/// A producer for a topic that has been found.
struct TopicWriter {
    producer: Arc<BaseProducer<KafkaCallbacks>>,
    topic: String,
    partitions: usize,
    found_at: Instant,
}

/// Writes the requests in their order until there can be no more. Those that have waited are written together.
pub(super) fn run(inbox: &Receiver<WriteRequest>) {
    let mut writer: Option<TopicWriter> = None;
    let mut refused: Option<(Error, Instant)> = None;
    let mut pause = REFUSAL_PAUSE.first();
    let mut replicas = ReplicaCounts::default();
    loop {
        let requests: Vec<WriteRequest> = match inbox.recv_timeout(IDLE_MAX) {
            Ok(first) => [first].into_iter().chain(inbox.try_iter()).collect(),
            Err(RecvTimeoutError::Timeout) => {
                writer = None;
                continue;
            }
            Err(RecvTimeoutError::Disconnected) => return,
        };
        let results = match &refused {
            Some((error, until)) if Instant::now() < *until => Err(error.clone()),
            _ => match write(&mut writer, &mut replicas, &requests) {
                // The second attempt creates a topic that has been deleted.
                Err(Error::TopicMissing { .. }) => write(&mut writer, &mut replicas, &requests),
                results => results,
            }
            .inspect(|_| pause = REFUSAL_PAUSE.first())
            .inspect_err(|error| {
                tracing::debug!(%error, "cannot write checkpoints");
                refused = matches!(error, Error::Rejected { .. }).then(|| (error.clone(), Instant::now() + pause));
                pause = REFUSAL_PAUSE.after(pause);
            }),
        };
        let results = results.unwrap_or_else(|error| vec![Err(error); requests.len()]);
        requests.into_iter().zip(results).for_each(|(request, result)| drop(request.reply.send(result)));
    }
}

/// Returns a result for each request. If the producer may be at fault, it is closed.
fn write(
    kept: &mut Option<TopicWriter>,
    replicas: &mut ReplicaCounts,
    requests: &[WriteRequest],
) -> Result<Vec<Result<Written, Error>>, Error> {
    let options = &requests[0].options;
    let own = topic_name(&options.cluster);
    replicas.refresh(options, &own, requests.iter().filter_map(|request| request.data_topic.as_deref()));
    let mut writer = kept.take().map_or_else(|| TopicWriter::open(options, replicas), Ok)?;
    if writer.found_at.elapsed() > PARTITIONS_TTL {
        let found = topic::find(options, &writer.topic, Instant::now() + STEP_MAX)?;
        writer.partitions = found.ok_or_else(|| unknown_partition(&writer.topic))?;
        writer.found_at = Instant::now();
    }
    let results = writer.write(requests);
    let is_sound = results.iter().all(|result| result.is_ok() || result.is_err_and(is_too_large));
    let described = |(result, request): (Result<Written, Code>, &WriteRequest)| {
        let shortage = request.data_topic.as_ref().and_then(|data| replicas.shortage(&own, data));
        result.map(|written| Written { shortage, ..written }).map_err(|code| writer.error(options, code))
    };
    let results: Vec<_> = results.into_iter().zip(requests).map(described).collect();
    if is_sound {
        *kept = Some(writer);
    } else if let Some(Err(error)) = results.first().filter(|_| results.iter().all(Result::is_err)) {
        // librdkafka may report a deleted topic only as a timeout.
        let is_deleted = matches!(topic::find(options, &writer.topic, Instant::now() + STEP_MAX / 5), Ok(None));
        return Err(if is_deleted { unknown_partition(&writer.topic) } else { error.clone() });
    }
    Ok(results)
}

impl TopicWriter {
    fn open(options: &Options, replicas: &ReplicaCounts) -> Result<Self, Error> {
        options.check()?;
        let topic = topic_name(&options.cluster);
        let partitions = topic::find_or_create(options, &topic, replicas.for_creation(), Instant::now() + STEP_MAX)?;
        let mut config = options.connection().config(|key| !ALLOWED_FOR_PRODUCERS.contains(&key));
        config
            .set("enable.idempotence", "true")
            .set("acks", "all")
            .set("compression.type", "lz4")
            .set("linger.ms", "1")
            .set("message.max.bytes", RECORD_BYTES_MAX.to_string())
            .set("message.timeout.ms", STEP_MAX.as_millis().to_string())
            .set("retry.backoff.ms", "100")
            // A broker would create the topic with its own defaults, and delete old records.
            .set("allow.auto.create.topics", "false")
            .set("topic.metadata.propagation.max.ms", "1000")
            // The status reports a failure.
            .set_log_level(RDKafkaLogLevel::Emerg);
        let producer = create_client(&config, options.topics.tokens())?;
        Ok(Self { producer, topic, partitions, found_at: Instant::now() })
    }

    fn write(&self, requests: &[WriteRequest]) -> Vec<Result<Written, Code>> {
        let context = self.producer.context();
        context.expect(requests.iter().map(|request| request.entries.len()));
        let sent = Instant::now();
        let mut refusals = Vec::new();
        let mut position = 0;
        let mut unsent = 0;
        for request in requests {
            let refusal = self.send(request, position).err();
            unsent += refusal.map_or(0, |(sent, _)| request.entries.len() - sent);
            refusals.push(refusal.map(|(_, code)| code));
            position += request.entries.len();
        }
        let deadline = sent + STEP_MAX + Duration::from_secs(1);
        let reports = loop {
            self.producer.poll(POLL_SLICE);
            let reports = context.wait_until(sent);
            if reports.missing <= unsent || time_left(deadline).is_zero() {
                break reports;
            }
        };
        let time = reports.appended_ms.map(|unix_ms| (unix_ms, sent, Instant::now()));
        let mut positions = 0..0;
        let outcomes = requests.iter().zip(refusals).zip(&reports.batches);
        let results = outcomes.map(|((request, refusal), (span, undelivered))| {
            positions = positions.end..positions.end + request.entries.len();
            let failed = reports.failed.iter().find(|failed| positions.contains(&failed.position));
            match failed.map(|failed| failed.code).or(refusal) {
                Some(code) => Err(code),
                None if *undelivered > 0 => Err(Code::MessageTimedOut),
                None => Ok(Written { offset: span.end - 1, time, shortage: None }),
            }
        });
        results.collect()
    }

    /// Queues a request's records up to the first that librdkafka refuses. Then returns how many it has taken.
    fn send(&self, request: &WriteRequest, position: usize) -> Result<(), (usize, Code)> {
        for (number, entry) in request.entries.iter().enumerate() {
            let key = topic::key(request.stream, &entry.key);
            let value = entry.value.as_ref().map(|value| value.to_json());
            let mut record: BaseRecord<'_, str, [u8], usize> =
                BaseRecord::with_opaque_to(&self.topic, position + number)
                    .partition(topic::partition(request.stream, self.partitions))
                    .key(key.as_str());
            record.payload = value.as_deref();
            self.producer.send(record).map_err(|(error, _)| (number, code_of(&error).unwrap_or(Code::Unknown)))?;
        }
        Ok(())
    }

    fn error(&self, options: &Options, code: Code) -> Error {
        let what = format!("to write topic {}", self.topic);
        let code = self.producer.client().fatal_error().map_or(code, |(fatal, _)| fatal);
        match class(code) {
            ErrorClass::TopicMissing => unknown_partition(&self.topic),
            _ if is_too_large(code) => {
                Error::NotReady { why: format!("a record is too large for topic {}", self.topic) }
            }
            _ if code == Code::ClusterAuthorizationFailed => {
                rejected(what, describe(code) + "; grant IDEMPOTENT_WRITE on the cluster")
            }
            ErrorClass::Rejected => refusal(what, code, describe(code), "WRITE"),
            _ => {
                let why = format!("Kafka at {} has not confirmed a write to topic {}", options.bootstrap, self.topic);
                Error::NotReady { why: format!("{why} ({})", describe(code)) }
            }
        }
    }
}

impl Drop for TopicWriter {
    fn drop(&mut self) {
        // A record that is still queued must not overtake a later one with its key.
        self.producer.purge(PurgeConfig::default().queue().inflight());
        let producer = Arc::clone(&self.producer);
        spawn("kafka-drop", move || drop(producer));
    }
}
