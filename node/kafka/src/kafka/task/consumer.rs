//! The clients of a sink. It never joins its consumer group: Raft assigns the partitions, and the target stores the
//! positions. The group holds a copy of them for lag tools, and is where an operator alters them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use bytes::Bytes;
use rdkafka::{
    Message as _, Offset,
    config::ClientConfig,
    consumer::{CommitMode, Consumer as _},
    error::{KafkaError, RDKafkaErrorCode as Code},
    message::BorrowedMessage,
};
use twinfeed_connectors::{TaskError, TopicPartition};
use twinfeed_model::spec::TopicSelection;
use twinfeed_transform::Encoded;

use super::{
    client::{Client, Consumer, Offsets, REQUEST_TIMEOUT, offsets_of, partition_list},
    overrides::ConsumerSettings,
};
use crate::kafka::{
    blocking::lock,
    headers::headers,
    options::{Options, RACK},
    staleness::StalenessDetector,
};

/// The start of the metadata of a committed offset that a task has copied. The target's position follows.
const COPY: &str = "twinfeed:stored=";
/// The metadata of a committed offset that stands for no offset. librdkafka's wrapper cannot delete one.
const RESET: &str = "twinfeed:reset";
/// How long a fetch waits for a first record.
const FETCH_WAIT: Duration = Duration::from_millis(100);
/// After this time without a record, a fetcher checks that it can still find a broker (docs/adr/0033).
const STALENESS_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Limits on what librdkafka fetches ahead, which bound a task's memory.
const PREFETCH_KBYTES: usize = 8 * 1024;
const FETCH_BYTES: usize = 4 << 20;

/// A partition's offset in the consumer group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupOffset {
    /// A task has copied it from the target, which may be ahead. Between `stored` and `offset` is no committed record.
    Copy { offset: i64, stored: i64 },
    /// An operator, or Kafka Connect, has set it.
    Set(i64),
    /// An operator has removed it.
    Reset,
}

impl GroupOffset {
    pub fn offset(self) -> Option<i64> {
        match self {
            Self::Copy { offset, .. } | Self::Set(offset) => Some(offset),
            Self::Reset => None,
        }
    }
}

fn config(options: &Options, settings: &ConsumerSettings) -> ClientConfig {
    let mut config = options.for_reader();
    let largest: usize = config.get("message.max.bytes").and_then(|bytes| bytes.parse().ok()).unwrap_or(FETCH_BYTES);
    // A sink waits for new records, so a follower can only delay it.
    if let Some(rack) = options.properties.get(RACK) {
        config.set(RACK, rack);
    }
    config
        .set("group.id", &settings.group)
        .set("isolation.level", if settings.reads_uncommitted { "read_uncommitted" } else { "read_committed" })
        // Kafka returns a larger batch whole. The response limit stays that of the largest record.
        .set("message.max.bytes", largest.min(FETCH_BYTES).to_string())
        .set("fetch.max.bytes", FETCH_BYTES.to_string())
        .set("fetch.message.max.bytes", (1 << 20).to_string())
        .set("queued.max.messages.kbytes", PREFETCH_KBYTES.to_string())
        .set("fetch.wait.max.ms", FETCH_WAIT.as_millis().to_string())
        .set("fetch.queue.backoff.ms", "5")
        .set("enable.partition.eof", "false")
        .set("allow.auto.create.topics", "false")
        .set("auto.offset.reset", "error")
        .set("retry.backoff.ms", "50")
        // Bounds the wait of a commit for the group's coordinator.
        .set("session.timeout.ms", REQUEST_TIMEOUT.as_millis().to_string());
    config
}

/// A sink's topics and consumer group. It has its own connections, since a fetch that waits for records blocks one.
pub struct SinkGroup {
    client: Consumer,
    name: String,
}

impl SinkGroup {
    pub fn open(options: &Options, settings: &ConsumerSettings) -> Result<Self, TaskError> {
        Ok(Self { client: Client::create(options, &config(options, settings))?, name: settings.group.clone() })
    }

    /// Returns the partitions of the selected topics that exist.
    pub fn partitions(&self, selection: &TopicSelection) -> Result<BTreeSet<TopicPartition>, TaskError> {
        self.client.serve_callbacks();
        let requests = match selection {
            TopicSelection::Names(names) => names.iter().map(|name| Some(name.as_str())).collect(),
            TopicSelection::Pattern(_) => vec![None],
        };
        let mut partitions = BTreeSet::new();
        for request in requests {
            let metadata = self.client.fetch_metadata(request, REQUEST_TIMEOUT);
            let metadata = metadata.map_err(|error| self.client.query_error("look up topics in Kafka", &error))?;
            for found in metadata.topics().iter().filter(|topic| selection.contains(topic.name())) {
                if let Some(code) = found.error().map(Code::from).filter(|code| *code != Code::UnknownTopicOrPartition)
                {
                    return Err(self.client.error_of(&format!("read topic {}", found.name()), code));
                }
                let topic: Arc<str> = found.name().into();
                let numbers = found.partitions().iter().map(|partition| partition.id());
                partitions.extend(numbers.map(|partition| TopicPartition { topic: topic.clone(), partition }));
            }
        }
        Ok(partitions)
    }

    /// Returns the first offset of each partition.
    pub fn starts(&self, partitions: &[TopicPartition]) -> Result<Offsets, TaskError> {
        self.client.bounds(partitions, Offset::Beginning)
    }

    /// Returns the offset up to which each partition can be read.
    pub fn ends(&self, partitions: &[TopicPartition]) -> Result<Offsets, TaskError> {
        self.client.bounds(partitions, Offset::End)
    }

    pub fn committed(&self, partitions: &[TopicPartition]) -> Result<BTreeMap<TopicPartition, GroupOffset>, TaskError> {
        let mut offsets = BTreeMap::new();
        if partitions.is_empty() {
            return Ok(offsets);
        }
        let failed = |error| self.client.query_error(&format!("read the offsets of group {}", self.name), &error);
        let asked = partition_list(partitions.iter().map(|partition| (partition, Offset::Invalid)));
        for element in self.client.committed_offsets(asked, REQUEST_TIMEOUT).map_err(failed)?.elements() {
            element.error().map_err(failed)?;
            let Offset::Offset(offset) = element.offset() else { continue };
            let offset = match element.metadata() {
                RESET => GroupOffset::Reset,
                other => match other.strip_prefix(COPY).and_then(|stored| stored.parse().ok()) {
                    Some(stored) => GroupOffset::Copy { offset, stored },
                    None => GroupOffset::Set(offset),
                },
            };
            offsets.insert(TopicPartition { topic: element.topic().into(), partition: element.partition() }, offset);
        }
        Ok(offsets)
    }

    pub fn commit(&self, offsets: &BTreeMap<TopicPartition, GroupOffset>) -> Result<(), TaskError> {
        if offsets.is_empty() {
            return Ok(());
        }
        let list = partition_list(offsets.iter().map(|(at, it)| (at, Offset::Offset(it.offset().unwrap_or(0)))));
        for (mut element, offset) in list.elements().into_iter().zip(offsets.values()) {
            match offset {
                GroupOffset::Copy { stored, .. } => element.set_metadata(format!("{COPY}{stored}")),
                GroupOffset::Reset => element.set_metadata(RESET),
                GroupOffset::Set(_) => {}
            }
        }
        self.client.commit(&list, CommitMode::Sync).map_err(|error| match error.rdkafka_error_code() {
            Some(Code::UnknownMemberId | Code::IllegalGeneration | Code::RebalanceInProgress) => TaskError::Blocked(
                format!("group {} has active members; stop this connector in Kafka Connect", self.name),
            ),
            _ => self.client.query_error(&format!("commit the offsets of group {}", self.name), &error),
        })
    }
}

/// Returns whether Kafka confirms that a topic is not compacted. A lookup without an answer is an error.
pub fn keeps_every_record(options: &Options, topic: &str) -> Result<bool, TaskError> {
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    let rules = options.lookup().ok().and_then(|client| client.rules_if_answered(&[topic], deadline));
    let unanswered = || TaskError::Unavailable(format!("Kafka has not answered whether topic {topic} is compacted"));
    Ok(rules.ok_or_else(unanswered)?.iter().any(|(_, rules)| !rules.compacted))
}

/// A record as it is in Kafka.
#[derive(Debug, Clone)]
pub struct Consumed {
    pub origin: TopicPartition,
    pub offset: i64,
    pub record: Encoded,
}

/// Reads the records of a fixed set of partitions.
pub struct Fetcher {
    client: Consumer,
    topics: BTreeSet<Arc<str>>,
    staleness: StalenessDetector,
    /// When it last got a record, or was checked.
    alive_at: Mutex<Instant>,
}

impl Fetcher {
    pub fn open(options: &Options, settings: &ConsumerSettings, from: &Offsets) -> Result<Self, TaskError> {
        let client: Consumer = Client::create(options, &config(options, settings))?;
        let list = partition_list(from.iter().map(|(partition, offset)| (partition, Offset::Offset(*offset))));
        client.assign(&list).map_err(|error| client.error("read from Kafka", &error))?;
        Ok(Self {
            client,
            topics: from.keys().map(|partition| partition.topic.clone()).collect(),
            staleness: StalenessDetector::new(options.connection()),
            alive_at: Mutex::new(Instant::now()),
        })
    }

    /// Waits briefly for a record, and returns it with those that are ready after it, up to the limits.
    pub fn fetch(&self, records_max: usize, bytes_max: usize) -> Result<Vec<Consumed>, TaskError> {
        let mut records = Vec::new();
        let mut bytes = 0;
        while records.len() < records_max && bytes < bytes_max {
            match self.client.poll(if records.is_empty() { FETCH_WAIT } else { Duration::ZERO }) {
                None => break,
                Some(Ok(message)) => {
                    let consumed = self.copy(&message);
                    let headers = consumed
                        .record
                        .headers
                        .iter()
                        .map(|(name, value)| name.len() + value.as_ref().map_or(0, Bytes::len));
                    bytes += message.key_len() + message.payload_len() + headers.sum::<usize>();
                    records.push(consumed);
                }
                Some(Err(error)) if is_transient(&error) => break,
                Some(Err(error)) => return Err(self.client.error("read from Kafka", &error)),
            }
        }
        let mut alive_at = lock(&self.alive_at);
        if records.is_empty() {
            if alive_at.elapsed() < STALENESS_CHECK_INTERVAL {
                return Ok(records);
            }
            self.check_staleness()?;
        }
        *alive_at = Instant::now();
        Ok(records)
    }

    fn check_staleness(&self) -> Result<(), TaskError> {
        let Some(topic) = self.topics.first() else { return Ok(()) };
        drop(self.staleness.metadata(self.client.client(), Some(topic), Instant::now() + REQUEST_TIMEOUT));
        if self.staleness.is_stale() {
            Err(self.client.error_of("read from Kafka", Code::AllBrokersDown))
        } else {
            Ok(())
        }
    }

    /// Returns the offsets after what has been fetched, which may be past transaction markers.
    pub fn positions(&self) -> Offsets {
        self.client.position().map(|list| offsets_of(&list)).unwrap_or_default()
    }

    fn copy(&self, message: &BorrowedMessage<'_>) -> Consumed {
        let topic = self.topics.get(message.topic()).cloned().unwrap_or_else(|| message.topic().into());
        let record = encoded(topic.clone(), message);
        Consumed { origin: TopicPartition { topic, partition: message.partition() }, offset: message.offset(), record }
    }
}

/// Copies a record. A header whose name is not UTF-8 cannot be read, so an empty one named U+FFFD stands for it.
pub(super) fn encoded(topic: Arc<str>, message: &BorrowedMessage<'_>) -> Encoded {
    let headers = headers(message).map(|(name, value)| match str::from_utf8(name) {
        Ok(name) => (name.into(), value.map(Bytes::copy_from_slice)),
        Err(_) => ("\u{fffd}".into(), None),
    });
    Encoded {
        topic,
        partition: Some(message.partition()),
        timestamp_ms: message.timestamp().to_millis(),
        key: message.key().map(Bytes::copy_from_slice),
        value: message.payload().map(Bytes::copy_from_slice),
        headers: headers.collect(),
    }
}

/// Returns whether librdkafka recovers from this error without skipping a record: a lost connection.
pub(super) fn is_transient(error: &KafkaError) -> bool {
    matches!(
        error.rdkafka_error_code(),
        Some(Code::BrokerTransportFailure | Code::AllBrokersDown | Code::Resolve | Code::DestroyBroker)
    )
}
