//! The offsets of a source, in a compacted topic in Kafka Connect's format: the key is `["NAME",{partition}]`, and the
//! value is the offset. The same topic lists the connector's producers, so that those of an earlier configuration can be
//! fenced (docs/adr/0037).

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use bytes::Bytes;
use rdkafka::{Message as _, message::BorrowedMessage};
use serde_json::{Value, json};
use twinfeed_connectors::{JsonObject, SourceOffset, TaskError, TopicPartition};
use twinfeed_transform::Encoded;

use super::{
    client::task_error,
    log_reader::LogReader,
    manifest::Manifest,
    producer::{TaskProducer, TaskRecord},
};
use crate::{
    kafka::{
        metadata::TopicCreation,
        options::Options,
        topic::{create_compacted, ensure},
        topic_access::TopicUse,
    },
    records::partition_of,
};

/// The only member of the partition under which a producer is listed. Persisted.
const PRODUCER: &str = "twinfeed.producer";
/// The member of a producer's listing that says where the records of its last transaction are. Persisted.
const MANIFEST: &str = "records";
/// The member for the records of earlier transactions whose markers have not been seen yet. Persisted.
const EARLIER: &str = "earlier";
/// A larger manifest, of many thousand partitions, is left out, so that the topic does not refuse its record.
const MANIFEST_BYTES_MAX: usize = 512 << 10;
/// Only closed segments are compacted, and every start of a task reads the whole topic.
const SMALL_SEGMENTS: [(&str, &str); 1] = [("segment.bytes", "4194304")];

/// A task's transactional id, and the configuration that it belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerIdentity {
    pub transactional_id: String,
    /// `CLUSTER/EPOCH`, the same for all tasks that divide the source partitions by one rule.
    pub generation: String,
}

impl ProducerIdentity {
    /// Returns the source partition under which it is listed.
    fn partition(&self) -> JsonObject {
        JsonObject::from_iter([(PRODUCER.to_owned(), self.transactional_id.as_str().into())])
    }

    fn listing(&self) -> JsonObject {
        JsonObject::from_iter([("generation".to_owned(), self.generation.as_str().into())])
    }

    /// Returns the epoch of its generation if that is later than the other's. Different clusters have no order.
    pub fn supersedes(&self, other: &Self) -> Option<u64> {
        let (cluster, epoch) = self.generation.rsplit_once('/')?;
        let theirs = other.generation.rsplit_once('/')?;
        let epoch = epoch.parse().ok()?;
        (cluster == theirs.0 && epoch > theirs.1.parse::<u64>().ok()?).then_some(epoch)
    }
}

/// The place of one connector's offsets.
#[derive(Clone)]
pub struct SourceOffsets {
    pub(super) options: Options,
    connector: String,
    topic: Arc<str>,
    partitions: usize,
}

/// What the topic holds for one connector.
#[derive(Debug, Default)]
pub struct StoredOffsets {
    /// By the partition's canonical text.
    entries: BTreeMap<String, Entry>,
    /// The partitions whose offset an operator has removed at some time.
    removed: BTreeSet<String>,
    /// The offset and the timestamp of the first record in each partition of the topic, whatever its connector.
    pub(super) oldest: BTreeMap<i32, (i64, i64)>,
}

#[derive(Debug)]
struct Entry {
    /// The key as it was written. Kafka Connect orders its members differently, which selects another Kafka partition.
    key: Bytes,
    /// Its offset in the topic.
    at: i64,
    stored: SourceOffset,
}

impl StoredOffsets {
    pub fn offsets(&self) -> Vec<SourceOffset> {
        let stored = self.entries.values().map(|entry| &entry.stored);
        stored.filter(|it| !it.partition.contains_key(PRODUCER)).cloned().collect()
    }

    /// Returns the producers that may still be able to write.
    pub fn producers(&self) -> impl Iterator<Item = ProducerIdentity> {
        self.entries.values().filter_map(|Entry { stored, .. }| {
            let text = |object: &JsonObject, name| Some(object.get(name)?.as_str()?.to_owned());
            let transactional_id = text(&stored.partition, PRODUCER)?;
            Some(ProducerIdentity { transactional_id, generation: text(&stored.offset, "generation")? })
        })
    }

    /// Returns whether the topic has an offset for this source partition, or its removal.
    #[doc(hidden)]
    pub fn knows(&self, partition: &JsonObject) -> bool {
        let name = canonical(partition);
        self.entries.contains_key(&name) || self.removed.contains(&name)
    }

    fn apply(&mut self, connector: &str, message: &BorrowedMessage<'_>) -> Result<(), serde_json::Error> {
        let (key, value, at) = (message.key().unwrap_or_default(), message.payload(), message.offset());
        self.oldest.entry(message.partition()).or_insert_with(|| (at, message.timestamp().to_millis().unwrap_or(0)));
        let parsed = serde_json::from_slice::<(String, JsonObject)>(key);
        let Some((_, partition)) = parsed.ok().filter(|(name, _)| name == connector) else { return Ok(()) };
        let name = canonical(&partition);
        match serde_json::from_slice(value.unwrap_or(b"null"))? {
            Some(offset) => {
                let entry = Entry { key: Bytes::copy_from_slice(key), at, stored: SourceOffset { partition, offset } };
                self.entries.insert(name, entry)
            }
            None => {
                self.removed.insert(name.clone());
                self.entries.remove(&name)
            }
        };
        Ok(())
    }
}

/// The manifests in one listing of a producer.
#[derive(Default, PartialEq)]
pub(super) struct Listed {
    pub(super) records: Manifest,
    pub(super) earlier: Manifest,
}

/// The transactions of a producer that may be incomplete.
#[derive(Default, PartialEq)]
pub(super) struct Unverified {
    /// The last one whose listing is committed.
    pub(super) committed: Listed,
    /// The later ones, in order.
    pub(super) doubtful: Vec<Listed>,
}

fn canonical(partition: &JsonObject) -> String {
    json!(partition.iter().collect::<BTreeMap<_, _>>()).to_string()
}

impl SourceOffsets {
    /// Returns the topic that is used unless `offsets.storage.topic` names another.
    pub fn default_topic(cluster_name: &str) -> String {
        let legal = |letter: char| if letter.is_ascii_alphanumeric() || letter == '.' { letter } else { '-' };
        format!("twinfeed-offsets-{}", cluster_name.chars().take(200).map(legal).collect::<String>())
    }

    /// Looks the topic up, and creates it if `creation` allows that. Only its replication factor is used.
    pub fn open(options: &Options, topic: &str, connector: &str, creation: &TopicCreation) -> Result<Self, TaskError> {
        let creation = TopicCreation { partitions: 1, ..creation.clone() };
        let found = create_compacted(topic, creation, &[&SMALL_SEGMENTS], |creation| {
            ensure(options, [(topic.to_owned(), creation)].into()).remove(topic).expect("one result for each topic")
        });
        let partitions = found.map_err(|error| task_error(&error))?.partitions;
        if options.topics.limits(topic).rules.is_some_and(|rules| !rules.compacted) {
            let text = format!("topic {topic} would delete old offsets; set its cleanup.policy to compact");
            return Err(TaskError::Blocked(text));
        }
        Ok(Self { options: options.clone(), connector: connector.to_owned(), topic: topic.into(), partitions })
    }

    pub fn topic(&self) -> &str {
        &self.topic
    }

    pub(super) fn partitions(&self) -> Vec<TopicPartition> {
        (0..self.partitions as i32).map(|partition| TopicPartition { topic: self.topic.clone(), partition }).collect()
    }

    pub(super) fn whole_topic(&self) -> BTreeMap<i32, Range<i64>> {
        (0..self.partitions as i32).map(|partition| (partition, 0..i64::MAX)).collect()
    }

    /// Reads everything that was committed before the call.
    pub fn read(&self) -> Result<StoredOffsets, TaskError> {
        let reader = LogReader::committed(&self.options)?;
        // Committed offsets may lie behind an open transaction.
        reader.wait_for(&LogReader::uncommitted(&self.options)?.ends(&self.partitions())?)?;
        let mut stored = StoredOffsets::default();
        reader.read(&self.topic, &self.whole_topic(), |message| {
            stored.apply(&self.connector, message).map_err(|_| {
                TaskError::Blocked(format!("offset {} of topic {} is not a JSON object", message.offset(), self.topic))
            })
        })?;
        Ok(stored)
    }

    /// Returns the manifests in a producer's last committed listing, and in those after it.
    pub(super) fn unverified(
        &self,
        stored: &StoredOffsets,
        producer: &ProducerIdentity,
    ) -> Result<Unverified, TaskError> {
        let Some(last) = stored.entries.get(&canonical(&producer.partition())) else {
            return Ok(Unverified::default());
        };
        let committed = self.listed(&last.stored.offset);
        let mut doubtful = Vec::new();
        let rest = [(partition_of(&last.key, self.partitions as i32), last.at + 1..i64::MAX)].into();
        self.visit_listings(&LogReader::uncommitted(&self.options)?, &rest, |message, listed| {
            doubtful.extend(Some(listed).filter(|it| message.key() == Some(&last.key) && !it.records.is_empty()));
        })?;
        Ok(Unverified { committed, doubtful })
    }

    /// Visits the listings of the connector's producers in these ranges of the topic.
    pub(super) fn visit_listings(
        &self,
        reader: &LogReader,
        ranges: &BTreeMap<i32, Range<i64>>,
        mut visit: impl FnMut(&BorrowedMessage<'_>, Listed),
    ) -> Result<(), TaskError> {
        let prefix = format!("[{},{{\"{PRODUCER}\":", Value::from(self.connector.as_str()));
        reader.read(&self.topic, ranges, |message| {
            let value =
                message.payload().filter(|_| message.key().is_some_and(|key| key.starts_with(prefix.as_bytes())));
            if let Some(Ok(listing)) = value.map(serde_json::from_slice) {
                visit(message, self.listed(&listing));
            }
            Ok(())
        })
    }

    /// A team can write anything to an offsets topic of its own, so only the topics that the connector may write to count.
    fn listed(&self, listing: &JsonObject) -> Listed {
        let access = self.options.topics.access();
        let [records, earlier] = [MANIFEST, EARLIER].map(|member| {
            let manifest: Manifest =
                listing.get(member).and_then(|it| serde_json::from_value(it.clone()).ok()).unwrap_or_default();
            manifest.only(|topic, _| topic == self.topic() || access.allows(&self.connector, TopicUse::Write, topic))
        });
        Listed { records, earlier }
    }

    /// Writes the records, then the offsets, and then the manifest of both, in one transaction.
    #[doc(hidden)]
    pub fn commit(
        &self,
        stored: &StoredOffsets,
        (producer, identity): (&TaskProducer, &ProducerIdentity),
        records: &[TaskRecord],
        offsets: &[TaskRecord],
    ) -> Result<(), TaskError> {
        producer.write_in_turn(&[records, offsets], |it| {
            Some(self.listing_record(stored, identity, it, &producer.hidden()))
        })
    }

    /// Returns the record that stores or removes an offset.
    pub fn record(&self, stored: &StoredOffsets, partition: &JsonObject, offset: Option<&JsonObject>) -> TaskRecord {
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
    pub fn producer_record(&self, stored: &StoredOffsets, producer: &ProducerIdentity, is_listed: bool) -> TaskRecord {
        self.record(stored, &producer.partition(), is_listed.then(|| producer.listing()).as_ref())
    }

    /// Returns the record that lists a producer together with the manifest of its transaction.
    pub fn manifest_record(
        &self,
        stored: &StoredOffsets,
        producer: &ProducerIdentity,
        manifest: &Manifest,
    ) -> TaskRecord {
        self.listing_record(stored, producer, manifest, &Manifest::default())
    }

    fn listing_record(
        &self,
        stored: &StoredOffsets,
        producer: &ProducerIdentity,
        manifest: &Manifest,
        earlier: &Manifest,
    ) -> TaskRecord {
        let mut listing = producer.listing();
        listing.extend((!earlier.is_empty()).then(|| (EARLIER.to_owned(), json!(earlier))));
        listing.insert(MANIFEST.to_owned(), json!(manifest));
        let record = self.record(stored, &producer.partition(), Some(&listing));
        let is_too_large = record.record.value.as_ref().is_some_and(|value| value.len() > MANIFEST_BYTES_MAX);
        if is_too_large { self.producer_record(stored, producer, true) } else { record }
    }
}
