//! The destination of a stream's records, and the numbers by which acks and tails identify its partitions. Pure.

use std::{collections::BTreeSet, sync::Arc};

use xxhash_rust::xxh3::xxh3_64;

/// The destination and stream id of a stream's records. Keyless records go to `partition` by default.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Target {
    pub topic: String,
    pub partition: i32,
    /// `kafka::record::stream_id`. Other streams may write to the same partition; their records are skipped.
    pub stream: u64,
    /// Records may go to any partition: by their key, or by `twinfeed.partition`.
    pub by_key: bool,
    /// Other topics that the records may go to.
    pub others: Arc<[String]>,
    /// With time-based topics: those that are read. Any topic not named above is treated as time-based.
    pub dated: Option<Arc<BTreeSet<String>>>,
    /// This target is a partition of a topic other than the stream's own.
    pub is_elsewhere: bool,
}

/// Acks and tails identify a partition by one number: the partition index in the low bits and, outside the stream's own
/// topic, a tag of the topic in the high bits. So the numbers are stable when topics are added or removed.
const PARTITION_BITS: u32 = 16;

impl Target {
    /// Returns partition 0 of `topic`.
    pub fn new(topic: impl Into<String>, stream: u64) -> Self {
        let topic = topic.into();
        let others = Arc::default();
        Self { topic, partition: 0, stream, by_key: false, others, dated: None, is_elsewhere: false }
    }

    /// Returns the number that identifies this partition in acks and tails.
    pub(crate) fn number(&self) -> i32 {
        if self.is_elsewhere { self.number_elsewhere(&self.topic, self.partition) } else { self.partition }
    }

    /// Returns that number for a partition of any topic that the stream writes to.
    pub(crate) fn number_of(&self, topic: &str, partition: i32) -> i32 {
        if topic == self.topic { partition } else { self.number_elsewhere(topic, partition) }
    }

    fn number_elsewhere(&self, topic: &str, partition: i32) -> i32 {
        let is_dated = self.dated.is_some() && !self.others.iter().any(|other| other == topic);
        if is_dated { first_dated(topic) + partition } else { tag(topic) << PARTITION_BITS | partition }
    }

    /// Returns the same stream's target for another topic and partition.
    pub(crate) fn at(&self, topic: &str, partition: i32) -> Self {
        let is_elsewhere = topic != self.topic;
        Self { topic: topic.to_owned(), partition, is_elsewhere, ..self.clone() }
    }

    /// Returns the target that `number` identifies, or `None` if the stream no longer writes to its topic.
    pub fn at_partition(&self, number: i32) -> Option<Self> {
        let of = number >> PARTITION_BITS;
        let partition = number & ((1 << PARTITION_BITS) - 1);
        match of {
            0 => Some(self.at(&self.topic, partition)),
            ..0 => {
                let candidates = self.dated_topics().map(|topic| (number - first_dated(topic), topic));
                let (partition, topic) = candidates.filter(|(partition, _)| partition >> PARTITION_BITS == 0).min()?;
                Some(self.at(topic, partition))
            }
            _ => self.others.iter().find(|topic| tag(topic) == of).map(|topic| self.at(topic, partition)),
        }
    }

    /// Returns the number of partition 0 of the topic that `number` belongs to, unless that topic is time-based.
    pub(crate) fn first_of_topic(number: i32) -> Option<i32> {
        (number >= 0).then_some(number >> PARTITION_BITS << PARTITION_BITS)
    }

    /// Returns all topics that the records may go to.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.topic).chain(self.others.iter()).chain(self.dated_topics()).map(String::as_str)
    }

    fn dated_topics(&self) -> impl Iterator<Item = &String> {
        let dated = self.dated.iter().flat_map(|dated| dated.iter());
        dated.filter(|topic| **topic != self.topic && !self.others.contains(topic))
    }

    /// Returns whether the records may be in more than one partition.
    pub(crate) fn is_spread(&self) -> bool {
        self.by_key || !self.others.is_empty() || self.dated.is_some()
    }

    /// Returns the topic that `number` identifies, if it is a time-based topic.
    pub fn dated_topic(&self, number: i32) -> Option<String> {
        (number < 0).then(|| self.at_partition(number))?.map(|partition| partition.topic)
    }

    /// Returns this target, extended by the topics that the stream wrote to as `former`.
    pub fn including(&self, former: &Self) -> Self {
        let topics = self.others.iter().chain([&former.topic]).chain(former.others.iter());
        let others: BTreeSet<String> = topics.filter(|topic| **topic != self.topic).cloned().collect();
        Self { others: others.into_iter().collect(), ..self.clone() }
    }

    /// Translates a partition number of `former` into this target's numbering; `None` if `former` has no such topic.
    pub fn renumbered(&self, former: &Self, number: i32) -> Option<i32> {
        // The numbers of time-based topics depend only on their names.
        if number < 0 {
            return Some(number);
        }
        former.at_partition(number).map(|at| self.number_of(&at.topic, at.partition))
    }

    /// Refuses topics whose tags collide, since acks could not tell them apart.
    pub fn check(&self) -> Result<(), String> {
        let mut seen = std::collections::BTreeMap::new();
        for topic in self.others.iter() {
            if let Some(other) = seen.insert(tag(topic), topic) {
                return Err(format!(
                    "the names of topics {other} and {topic} have the same hash, so one connector cannot write to both; \
                     use another name for one of them"
                ));
            }
        }
        Ok(())
    }
}

/// Returns the number of partition 0 of a time-based topic. These cannot be checked for collisions in advance, so they
/// are spread over all negative numbers: two topics of ten partitions collide once in a hundred million.
fn first_dated(topic: &str) -> i32 {
    i32::MIN + (xxh3_64(topic.as_bytes()) % ((1 << 31) - (1 << PARTITION_BITS))) as i32
}

/// Returns a topic's tag. It is not persisted, but all nodes of a cluster must agree on it.
fn tag(topic: &str) -> i32 {
    (xxh3_64(topic.as_bytes()) & 0x7fff).max(1) as i32
}
