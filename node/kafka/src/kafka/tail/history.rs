//! Reads the records that `coverage` asks for, with a consumer of its own so that no takeover waits for it. Everything
//! here blocks.

use std::{
    collections::BTreeMap,
    ops::{ControlFlow, Range},
    time::{Duration, Instant},
};

use rdkafka::{Message as _, Offset, TopicPartitionList, consumer::Consumer as _, message::BorrowedMessage};
use tokio_util::sync::CancellationToken;

use super::{location::HistoryScope, reading::read_failure};
use crate::{
    coverage::{GAP_HEADER, LedgerRecord, PartitionHistory, search},
    kafka::{
        blocking::time_left,
        error::{Error, RequestTimer, reason, rejected},
        headers::last_header,
        metadata::MetadataClient,
        options::Options,
        partition::{KafkaPartition, partitions_of},
        range::{ReadEvent, read_ranges},
        record::{HEADER_KEY, LedgerFields, Stamp, cluster_tag},
    },
};

/// Timeout for finding an offset by time. Without it, a search only takes longer.
const TIME_LOOKUP_MAX: Duration = Duration::from_secs(5);

type Visit<'a> = dyn FnMut(&BorrowedMessage<'_>) -> ControlFlow<()> + 'a;

/// What a stream's topics say about its completeness.
#[non_exhaustive]
pub struct StreamHistory {
    pub partitions: Vec<PartitionHistory>,
    /// One of the topics is known to be compacted.
    pub is_compacted: bool,
}

/// Searches the partitions of a stream. It fails unless all are searched before the deadline.
pub fn read_history(
    options: &Options,
    scope: &HistoryScope,
    deadline: Instant,
    cancel: &CancellationToken,
) -> Result<StreamHistory, Error> {
    let reader = HistoryReader::connect(options, scope, deadline, cancel)?;
    let partitions = reader.partitions(options, scope)?;
    let mut histories = Vec::new();
    for (partition, offsets) in &partitions {
        let mut read = |range, records_max| reader.read(partition, range, records_max);
        histories.push(search(&partition.topic, partition.number, offsets.clone(), scope.since_ms, &mut read)?);
    }
    let mut topics: Vec<&str> = partitions.iter().map(|(partition, _)| partition.topic.as_str()).collect();
    topics.dedup();
    options.describe(&topics);
    let is_compacted = topics.iter().any(|topic| options.topics.limits(topic).is_compacted());
    Ok(StreamHistory { partitions: histories, is_compacted })
}

pub(super) struct HistoryReader<'a> {
    pub(super) client: MetadataClient,
    cluster: u32,
    stream: u64,
    pub(super) deadline: Instant,
    pub(super) cancel: &'a CancellationToken,
}

impl<'a> HistoryReader<'a> {
    pub(super) fn connect(
        options: &Options,
        scope: &HistoryScope,
        deadline: Instant,
        cancel: &'a CancellationToken,
    ) -> Result<Self, Error> {
        let client = MetadataClient::create(options.connection(), options.for_reader())?;
        Ok(Self { client, cluster: cluster_tag(&options.cluster), stream: scope.target.stream, deadline, cancel })
    }

    /// Returns the deadline of a request for metadata that begins now.
    pub(super) fn lookup_deadline(&self, options: &Options) -> Instant {
        self.deadline.min(Instant::now() + Duration::from_millis(options.read_ms_max))
    }

    /// Returns the existing partitions that the stream writes to, each with the offsets to search.
    pub(super) fn partitions(
        &self,
        options: &Options,
        scope: &HistoryScope,
    ) -> Result<Vec<(KafkaPartition, Range<i64>)>, Error> {
        let lookup_deadline = self.lookup_deadline(options);
        let mut targets = options.lookup()?.stream_partitions(std::slice::from_ref(&scope.target), lookup_deadline);
        let mut partitions = partitions_of(&targets.pop().ok_or(Error::Closed)??);
        // They are sorted, so each topic's last partition gives its count.
        let counts: BTreeMap<String, i32> = partitions.iter().map(|it| (it.topic.clone(), it.number + 1)).collect();
        partitions.retain(|it| scope.is_written(&it.topic, it.number, counts[&it.topic]));
        let starts = self.client.offsets(&partitions, Offset::Beginning, lookup_deadline);
        let ends = self.client.offsets(&partitions, Offset::End, lookup_deadline);
        let mut found = Vec::new();
        for (partition, (start, end)) in partitions.into_iter().zip(starts.into_iter().zip(ends)) {
            let mut offsets = match start.and_then(|start| Ok(start..end?)) {
                Err(Error::TopicMissing { .. }) => continue,
                offsets => offsets?,
            };
            if let Some(first) = scope.timestamp_ms_min.and_then(|at_ms| self.first_offset_at(&partition, at_ms)) {
                offsets.start = first.clamp(offsets.start, offsets.end.max(offsets.start));
            }
            found.push((partition, offsets));
        }
        Ok(found)
    }

    /// Returns an offset before which all timestamps are earlier than `at_ms`, or `None` if Kafka does not say.
    fn first_offset_at(&self, partition: &KafkaPartition, at_ms: u64) -> Option<i64> {
        let mut asked = TopicPartitionList::new();
        let time = Offset::Offset(i64::try_from(at_ms).ok()?);
        asked.add_partition_offset(&partition.topic, partition.number, time).ok()?;
        let timeout = time_left(self.deadline).min(TIME_LOOKUP_MAX);
        let response = self.client.consumer().offsets_for_times(asked, timeout).ok()?;
        let found = response.find_partition(&partition.topic, partition.number)?;
        found.error().ok()?;
        match found.offset() {
            Offset::Offset(offset) => Some(offset),
            Offset::End => Some(i64::MAX),
            _ => None,
        }
    }

    /// Returns the stream's first committed records in a range of offsets, at most `records_max`.
    pub(super) fn read(
        &self,
        partition: &KafkaPartition,
        range: Range<i64>,
        records_max: usize,
    ) -> Result<Vec<LedgerRecord>, Error> {
        let mut records = Vec::new();
        self.each(partition, range, &mut |message| {
            records.extend(self.decode(message));
            if records.len() >= records_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(records)
    }

    /// Passes the committed records in a range of offsets to `visit`, including those of other streams.
    pub(super) fn each(
        &self,
        partition: &KafkaPartition,
        range: Range<i64>,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        let waited = RequestTimer::now(&self.client.bootstrap);
        let consumer = self.client.consumer();
        let ended = read_ranges(&consumer, &partition.topic, [(partition.number, range)].into(), |event| {
            match event {
                ReadEvent::Record(message) => visit(message).map_break(Ok)?,
                ReadEvent::Failed(error) => {
                    read_failure(&partition.topic, &error)
                        .map_or(ControlFlow::Continue(()), |it| ControlFlow::Break(Err(it)))?;
                }
                ReadEvent::Waiting => {}
            }
            if !time_left(self.deadline).is_zero() && !self.cancel.is_cancelled() {
                return ControlFlow::Continue(());
            }
            let why =
                format!("the search of {partition} did not end in time; ask for a shorter period, or allow more time");
            ControlFlow::Break(Err(waited.timeout_error(why, consumer.context().take_last_error())))
        });
        ended.map_err(|error| rejected(format!("to read {partition}"), reason(&error)))?.unwrap_or(Ok(()))
    }

    /// Returns `None` for a record of another stream or producer.
    pub(super) fn stamp(&self, message: &BorrowedMessage<'_>) -> Option<Stamp> {
        let stamp = Stamp::decode(last_header(message, HEADER_KEY)?)?;
        (stamp.cluster == self.cluster && stamp.stream == self.stream).then_some(stamp)
    }

    fn decode(&self, message: &BorrowedMessage<'_>) -> Option<LedgerRecord> {
        let stamp = self.stamp(message)?;
        let fields = LedgerFields::decode(last_header(message, HEADER_KEY)?);
        let list = fields.filter(|fields| fields.is_after_gap).and_then(|_| last_header(message, GAP_HEADER));
        Some(LedgerRecord {
            offset: message.offset(),
            epoch: stamp.epoch,
            received_ms: stamp.received_at_ns / 1_000_000,
            gap_count: fields.map(|fields| fields.gap_count),
            complete_through_ms: fields.map_or(0, |fields| fields.complete_through_ms),
            // Without a readable list, the count still shows the gaps.
            gaps: list.and_then(|list| serde_json::from_slice(list).ok()).unwrap_or_default(),
        })
    }
}
