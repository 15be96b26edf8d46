//! Reads a part of a topic to its end, without a consumer group.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use rdkafka::{Message as _, Offset, consumer::Consumer as _, error::KafkaError, message::BorrowedMessage};
use twinfeed_connectors::{TaskError, TopicPartition};

use super::{
    client::{Client, Consumer, Offsets, partition_list},
    consumer::is_transient,
};
use crate::kafka::options::Options;

/// Longer than the timeout of a transaction that a dead producer has left open in the topic.
const READ_TIMEOUT: Duration = Duration::from_secs(70);
const POLL_PAUSE: Duration = Duration::from_millis(20);

pub(super) struct LogReader {
    client: Consumer,
}

impl LogReader {
    pub(super) fn committed(options: &Options) -> Result<Self, TaskError> {
        Self::open(options, "read_committed")
    }

    /// Also reads the records of open and aborted transactions.
    pub(super) fn uncommitted(options: &Options) -> Result<Self, TaskError> {
        Self::open(options, "read_uncommitted")
    }

    fn open(options: &Options, isolation: &str) -> Result<Self, TaskError> {
        let mut config = options.for_reader();
        config.set("isolation.level", isolation).set("retry.backoff.ms", "50").set("auto.offset.reset", "earliest");
        Ok(Self { client: Client::create(options, &config)? })
    }

    pub(super) fn ends(&self, partitions: &[TopicPartition]) -> Result<Offsets, TaskError> {
        self.client.bounds(partitions, Offset::End)
    }

    /// Waits until it can read up to these offsets. A reader of committed records stops at the first open transaction.
    pub(super) fn wait_for(&self, ends: &Offsets) -> Result<(), TaskError> {
        let deadline = Instant::now() + READ_TIMEOUT;
        loop {
            let readable = self.client.bounds(ends.keys(), Offset::End)?;
            let Some((TopicPartition { topic, .. }, _)) = readable.iter().find(|(at, end)| **end < ends[*at]) else {
                return Ok(());
            };
            if Instant::now() > deadline {
                let text = format!("cannot read topic {topic}: another producer keeps a transaction open");
                return Err(TaskError::Unavailable(text));
            }
            thread::sleep(POLL_PAUSE);
        }
    }

    /// Visits the records of a topic in these ranges, by partition. A range may exceed its partition at both ends.
    pub(super) fn read(
        &self,
        topic: &Arc<str>,
        ranges: &BTreeMap<i32, Range<i64>>,
        mut visit: impl FnMut(&BorrowedMessage<'_>) -> Result<(), TaskError>,
    ) -> Result<(), TaskError> {
        let failed = |error| self.client.error(&format!("read topic {topic}"), &error);
        let partitions: Vec<_> =
            ranges.keys().map(|number| TopicPartition { topic: topic.clone(), partition: *number }).collect();
        let starts =
            ranges.values().map(|range| if range.start == 0 { Offset::Beginning } else { Offset::Offset(range.start) });
        self.client.assign(&partition_list(partitions.iter().zip(starts))).map_err(failed)?;
        let mut ended = BTreeSet::new();
        let deadline = Instant::now() + READ_TIMEOUT;
        while ended.len() < ranges.len() {
            match self.client.poll(POLL_PAUSE) {
                Some(Ok(message))
                    if ranges.get(&message.partition()).is_some_and(|it| it.contains(&message.offset())) =>
                {
                    visit(&message)?;
                }
                Some(Ok(message)) => drop(ended.insert(message.partition())),
                Some(Err(KafkaError::PartitionEOF(partition))) => drop(ended.insert(partition)),
                Some(Err(error)) if !is_transient(&error) => return Err(failed(error)),
                _ if Instant::now() > deadline => {
                    return Err(TaskError::Unavailable(format!(
                        "cannot read topic {topic}: Kafka did not respond in time"
                    )));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
