//! The topics and partitions in which a stream's records are, according to its current configuration. Pure.

use std::{collections::BTreeSet, sync::Arc};

use twinfeed_model::{
    calendar::TopicCalendar,
    spec::{ConnectorSpec, PartitionChoice, RecordPolicy},
};
use twinfeed_writer::history::Description;

use crate::{
    coverage::LOOK_BACK_MS,
    records::{Target, partition_of},
};

/// Allowance for clocks that differ between the node that created a connector, its owners and Kafka.
const CLOCK_MARGIN_MS: u64 = 60 * 60 * 1_000;

/// Where a stream's records are. The other partitions of its topics may be full of other connectors' records.
#[derive(Debug, Clone)]
pub struct StreamLocation {
    connector: String,
    target: Target,
    calendar: Option<Arc<TopicCalendar>>,
    choice: PartitionChoice,
    gap_topic: Option<String>,
    dead_letter_topic: Option<String>,
    /// No record has an earlier timestamp. `None` if records have their messages' own times, which can be arbitrarily old.
    timestamp_ms_min: Option<u64>,
}

/// Where to search for a stream's records of some period.
#[derive(Debug, Clone)]
pub struct HistoryScope {
    location: StreamLocation,
    /// The stream, with every partition of every topic that it may have written to.
    pub(super) target: Target,
    /// The start of the period, in Unix milliseconds.
    pub(super) since_ms: u64,
    /// Records with an earlier timestamp need not be searched. In a shared topic, they would all have to be read.
    pub(super) timestamp_ms_min: Option<u64>,
}

impl StreamLocation {
    pub fn of(spec: &ConnectorSpec, policy: RecordPolicy, stream: u64, created_at_ms: u64) -> Self {
        let records = &spec.records;
        let others = records.other_topics.clone().into();
        let without_key = policy.partition.unwrap_or(PartitionChoice::Fixed(0));
        Self {
            connector: spec.name.clone(),
            target: Target { by_key: true, others, ..Target::new(&spec.topic.name, stream) },
            calendar: records.calendar().map(Arc::new),
            choice: if records.has_keys() || policy.keys_by_symbol { PartitionChoice::Spread } else { without_key },
            gap_topic: records.gap_topic.clone(),
            dead_letter_topic: records.dead_letters.as_ref().map(|letters| letters.topic.clone()),
            timestamp_ms_min: records.timestamp.is_none().then(|| created_at_ms.saturating_sub(CLOCK_MARGIN_MS)),
        }
    }

    /// Returns all partitions of these topics, for a reader that has the stream's description but not its configuration.
    #[doc(hidden)]
    pub fn described(description: &Description, stream: u64, topics: &[String]) -> Option<Self> {
        let (topic, others) = topics.split_first()?;
        let others =
            others.iter().chain(&description.gap_topic).chain(&description.dead_letter_topic).cloned().collect();
        Some(Self {
            connector: description.connector.clone(),
            target: Target { by_key: true, others, ..Target::new(topic, stream) },
            calendar: None,
            choice: PartitionChoice::Spread,
            gap_topic: description.gap_topic.clone(),
            dead_letter_topic: description.dead_letter_topic.clone(),
            timestamp_ms_min: description
                .time_fields
                .is_empty()
                .then(|| description.created_ms.saturating_sub(CLOCK_MARGIN_MS)),
        })
    }

    /// Adds topics that the stream has written to under a former configuration.
    pub(crate) fn including(&self, topics: BTreeSet<String>) -> Self {
        let others = topics.into_iter().collect();
        let target = self.target.including(&Target { others, ..self.target.clone() });
        Self { target, ..self.clone() }
    }

    pub(crate) fn stream(&self) -> u64 {
        self.target.stream
    }

    /// Returns the topics whose names do not depend on the time.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &str> {
        self.target.topics()
    }

    pub(crate) fn has_gap_topic(&self) -> bool {
        self.gap_topic.is_some()
    }

    /// Returns where to search for the records from `since_ms` until now, or `None` if the stream has too many time-based
    /// topics in that period.
    pub fn since(&self, since_ms: u64, now_ms: u64) -> Option<HistoryScope> {
        let earliest_ms = since_ms.saturating_sub(LOOK_BACK_MS);
        let mut target = self.target.clone();
        if let Some(calendar) = &self.calendar {
            let period = Some(earliest_ms..=now_ms).filter(|period| calendar.can_list(period))?;
            target.dated = Some(Arc::new(calendar.between(period)));
        }
        let timestamp_ms_min = self.timestamp_ms_min.map(|created_ms| created_ms.max(earliest_ms));
        Some(HistoryScope { location: self.clone(), target, since_ms, timestamp_ms_min })
    }
}

impl HistoryScope {
    /// Returns whether the stream writes to a partition of a topic that has `count` partitions.
    pub(super) fn is_written(&self, topic: &str, partition: i32, count: i32) -> bool {
        let StreamLocation { connector, choice, gap_topic, dead_letter_topic, .. } = &self.location;
        if [gap_topic, dead_letter_topic].into_iter().flatten().any(|side_topic| side_topic == topic) {
            return partition == 0;
        }
        match choice {
            PartitionChoice::Fixed(number) => partition == *number,
            PartitionChoice::Stream => partition == partition_of(connector.as_bytes(), count),
            // `Spread` uses every partition, which is also the safe assumption for any other choice.
            _ => true,
        }
    }
}
