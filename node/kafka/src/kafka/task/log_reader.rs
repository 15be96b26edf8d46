//! Reads a part of a topic to its end, without a consumer group.

use std::{
    collections::BTreeMap,
    ops::{ControlFlow, Range},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use rdkafka::{Message as _, Offset, message::BorrowedMessage};
use twinfeed_connectors::{TaskError, TopicPartition};
use twinfeed_transform::Encoded;

use super::{
    client::{Client, Consumer, Offsets},
    consumer::{encoded, is_transient},
};
use crate::kafka::{
    options::Options,
    range::{ReadEvent, read_ranges},
};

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

    pub(super) fn starts(&self, partitions: &[TopicPartition]) -> Result<Offsets, TaskError> {
        self.client.bounds(partitions, Offset::Beginning)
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

    /// Returns the records in these runs of a partition that ends at `end`, by offset.
    pub(super) fn read_runs(
        &self,
        at: &TopicPartition,
        runs: &[Range<i64>],
        end: i64,
    ) -> Result<BTreeMap<i64, Encoded>, TaskError> {
        let mut records = BTreeMap::new();
        let (Some(first), Some(last)) = (runs.first(), runs.last()) else { return Ok(records) };
        let range = first.start..last.end.min(end);
        if !range.is_empty() {
            self.wait_for(&[(at.clone(), range.end)].into())?;
            self.read(&at.topic, &[(at.partition, range)].into(), |message| {
                if runs.iter().any(|run| run.contains(&message.offset())) {
                    records.insert(message.offset(), encoded(at.topic.clone(), message));
                }
                Ok(())
            })?;
        }
        Ok(records)
    }

    /// Visits the records of a topic in these ranges, by partition. A range may exceed its partition at both ends.
    pub(super) fn read(
        &self,
        topic: &Arc<str>,
        ranges: &BTreeMap<i32, Range<i64>>,
        mut visit: impl FnMut(&BorrowedMessage<'_>) -> Result<(), TaskError>,
    ) -> Result<(), TaskError> {
        let failed = |error| self.client.error(&format!("read topic {topic}"), &error);
        let deadline = Instant::now() + READ_TIMEOUT;
        let ended = read_ranges(&self.client, topic, ranges.clone(), |event| match event {
            ReadEvent::Record(message) => visit(message).map_or_else(ControlFlow::Break, ControlFlow::Continue),
            ReadEvent::Failed(error) if !is_transient(&error) => ControlFlow::Break(failed(error)),
            _ if Instant::now() > deadline => {
                let text = format!("cannot read topic {topic}: Kafka did not respond in time");
                ControlFlow::Break(TaskError::Unavailable(text))
            }
            _ => ControlFlow::Continue(()),
        });
        ended.map_err(failed)?.map_or(Ok(()), Err)
    }
}
