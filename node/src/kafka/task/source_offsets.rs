//! The offsets of a source, in a compacted topic in Kafka Connect's format: the key is `["NAME",{partition}]`, and the
//! value is the offset. The same topic lists the connector's producers, so that those of an earlier configuration can be
//! fenced (docs/adr/0037).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use bytes::Bytes;
use rdkafka::{Message as _, Offset, consumer::Consumer as _, error::KafkaError};
use serde_json::{Value, json};
use twinfeed_connectors::{JsonObject, SourceOffset, TaskError, TopicPartition};
use twinfeed_transform::Encoded;

use super::{
    client::{Client, Consumer, partition_list, task_error},
    consumer::is_transient,
    producer::{TaskProducer, TaskRecord},
};
use crate::{
    kafka::{metadata::TopicCreation, options::Options, topic::ensure},
    records::partition_of,
};

/// The only member of the partition under which a producer is listed. Persisted.
const PRODUCER: &str = "twinfeed.producer";
/// Longer than the timeout of a transaction that a dead producer has left open in the topic.
const READ_TIMEOUT: Duration = Duration::from_secs(70);
const POLL_PAUSE: Duration = Duration::from_millis(20);
/// Only closed segments are compacted, and every start of a task reads the whole topic.
const SEGMENT_BYTES: usize = 4 << 20;

/// A task's transactional id, and the configuration that it belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProducerIdentity {
    pub(crate) transactional_id: String,
    /// `CLUSTER/EPOCH`, the same for all tasks that divide the source partitions by one rule.
    pub(crate) generation: String,
}

impl ProducerIdentity {
    /// Returns the epoch of its generation if that is later than the other's. Different clusters have no order.
    pub(crate) fn supersedes(&self, other: &Self) -> Option<u64> {
        let ((cluster, epoch), theirs) = (self.generation.rsplit_once('/')?, other.generation.rsplit_once('/')?);
        let epoch = epoch.parse().ok()?;
        (cluster == theirs.0 && epoch > theirs.1.parse::<u64>().ok()?).then_some(epoch)
    }
}

/// The place of one connector's offsets.
#[derive(Clone)]
pub(crate) struct SourceOffsets {
    options: Options,
    connector: String,
    topic: Arc<str>,
    partitions: usize,
}

/// What the topic holds for one connector.
#[derive(Debug, Default)]
pub(crate) struct StoredOffsets {
    /// By the partition's canonical text.
    entries: BTreeMap<String, Entry>,
}

#[derive(Debug)]
struct Entry {
    /// The key as it was written. Kafka Connect orders its members differently, which selects another Kafka partition.
    key: Bytes,
    stored: SourceOffset,
}

impl StoredOffsets {
    pub(crate) fn offsets(&self) -> Vec<SourceOffset> {
        let stored = self.entries.values().map(|entry| &entry.stored);
        stored.filter(|it| !it.partition.contains_key(PRODUCER)).cloned().collect()
    }

    /// Returns the producers that may still be able to write.
    pub(crate) fn producers(&self) -> impl Iterator<Item = ProducerIdentity> {
        self.entries.values().filter_map(|Entry { stored, .. }| {
            let text = |object: &JsonObject, name| Some(object.get(name)?.as_str()?.to_owned());
            let transactional_id = text(&stored.partition, PRODUCER)?;
            Some(ProducerIdentity { transactional_id, generation: text(&stored.offset, "generation")? })
        })
    }

    fn apply(&mut self, connector: &str, key: &[u8], value: Option<&[u8]>) -> Result<(), serde_json::Error> {
        let parsed = serde_json::from_slice::<(String, JsonObject)>(key);
        let Some((_, partition)) = parsed.ok().filter(|(name, _)| name == connector) else { return Ok(()) };
        let name = canonical(&partition);
        match serde_json::from_slice(value.unwrap_or(b"null"))? {
            Some(offset) => {
                let entry = Entry { key: Bytes::copy_from_slice(key), stored: SourceOffset { partition, offset } };
                self.entries.insert(name, entry)
            }
            None => self.entries.remove(&name),
        };
        Ok(())
    }
}

fn canonical(partition: &JsonObject) -> String {
    json!(partition.iter().collect::<BTreeMap<_, _>>()).to_string()
}

impl SourceOffsets {
    /// Returns the topic that is used unless `offsets.storage.topic` names another.
    pub(crate) fn default_topic(cluster_name: &str) -> String {
        let legal = |letter: char| if letter.is_ascii_alphanumeric() || letter == '.' { letter } else { '-' };
        format!("twinfeed-offsets-{}", cluster_name.chars().take(200).map(legal).collect::<String>())
    }

    /// Looks the topic up, and creates it if `creation` allows that. Only its replication factor is used.
    pub(crate) fn open(
        options: &Options,
        topic: &str,
        connector: &str,
        creation: &TopicCreation,
    ) -> Result<Self, TaskError> {
        let properties = [("cleanup.policy", "compact".to_owned()), ("segment.bytes", SEGMENT_BYTES.to_string())];
        let properties = properties.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        let creation = TopicCreation { partitions: 1, properties, ..creation.clone() };
        let found = ensure(options, [(topic.to_owned(), creation)].into()).into_values().next();
        let partitions = found.expect("one result for each topic").map_err(|error| task_error(&error))?.partitions;
        if options.topics.limits(topic).rules.is_some_and(|rules| !rules.compacted) {
            let text = format!("topic {topic} would delete old offsets; set its cleanup.policy to compact");
            return Err(TaskError::Blocked(text));
        }
        Ok(Self { options: options.clone(), connector: connector.to_owned(), topic: topic.into(), partitions })
    }

    pub(crate) fn topic(&self) -> &str {
        &self.topic
    }

    /// Reads everything that was committed before the call.
    pub(crate) fn read(&self) -> Result<StoredOffsets, TaskError> {
        let number = |partition| TopicPartition { topic: self.topic.clone(), partition };
        let partitions: Vec<_> = (0..self.partitions as i32).map(number).collect();
        let client = |isolation| -> Result<Consumer, TaskError> {
            let mut config = self.options.for_reader();
            Client::create(&self.options, config.set("isolation.level", isolation).set("retry.backoff.ms", "50"))
        };
        let (reader, deadline) = (client("read_committed")?, Instant::now() + READ_TIMEOUT);
        let late =
            |why: &str| TaskError::Unavailable(format!("cannot read the offsets in topic {}: {why}", self.topic));
        // A reader stops at the first open transaction, and committed offsets may lie behind it.
        let written = client("read_uncommitted")?.bounds(&partitions, Offset::End)?;
        while reader.bounds(&partitions, Offset::End)?.values().zip(written.values()).any(|(read, end)| read < end) {
            if Instant::now() > deadline {
                return Err(late("another producer keeps a transaction open"));
            }
            thread::sleep(POLL_PAUSE);
        }
        let failed = |error| reader.error(&format!("read the offsets in topic {}", self.topic), &error);
        reader.assign(&partition_list(partitions.iter().map(|it| (it, Offset::Beginning)))).map_err(failed)?;
        let (mut stored, mut ended) = (StoredOffsets::default(), BTreeSet::new());
        while ended.len() < partitions.len() {
            match reader.poll(POLL_PAUSE) {
                Some(Ok(message)) => {
                    let applied = stored.apply(&self.connector, message.key().unwrap_or_default(), message.payload());
                    let (topic, offset) = (&self.topic, message.offset());
                    applied.map_err(|_| {
                        TaskError::Blocked(format!("offset {offset} of topic {topic} is not a JSON object"))
                    })?;
                }
                Some(Err(KafkaError::PartitionEOF(partition))) => drop(ended.insert(partition)),
                Some(Err(error)) if !is_transient(&error) => return Err(failed(error)),
                _ if Instant::now() > deadline => return Err(late("Kafka did not respond in time")),
                _ => {}
            }
        }
        Ok(stored)
    }

    /// Returns the record that stores or removes an offset.
    pub(crate) fn record(
        &self,
        stored: &StoredOffsets,
        partition: &JsonObject,
        offset: Option<&JsonObject>,
    ) -> TaskRecord {
        let name = canonical(partition);
        let new_key = || format!("[{},{name}]", Value::from(self.connector.as_str())).into();
        let key: Bytes = stored.entries.get(&name).map_or_else(new_key, |entry| entry.key.clone());
        let partition = partition_of(&key, self.partitions as i32);
        let value = offset.map(|offset| json!(offset).to_string().into());
        let topic = self.topic.clone();
        let record = Encoded { topic, partition: None, timestamp_ms: None, key: Some(key), value, headers: Vec::new() };
        TaskRecord { partition, record }
    }

    /// Returns the record that lists a producer, or removes it from the list.
    pub(crate) fn producer_record(
        &self,
        stored: &StoredOffsets,
        producer: &ProducerIdentity,
        is_listed: bool,
    ) -> TaskRecord {
        let object = |name: &str, value: &str| JsonObject::from_iter([(name.to_owned(), value.into())]);
        let offset = is_listed.then(|| object("generation", &producer.generation));
        self.record(stored, &object(PRODUCER, &producer.transactional_id), offset.as_ref())
    }

    /// Fences these producers, and returns once their transactions have ended.
    pub(crate) fn fence(&self, producers: &[ProducerIdentity]) -> Result<(), TaskError> {
        producers.iter().try_for_each(|it| TaskProducer::open(&self.options, Some(&it.transactional_id), []).map(drop))
    }
}
