//! Reads the records that `coverage` asks for, with a consumer of its own so that no takeover waits for it. Everything
//! here blocks.

use std::{
    collections::BTreeMap,
    ops::Range,
    time::{Duration, Instant},
};

use rdkafka::{
    Message as _, Offset, TopicPartitionList,
    consumer::Consumer as _,
    error::KafkaError,
    message::{BorrowedMessage, Headers as _},
};
use tokio_util::sync::CancellationToken;

use crate::{
    coverage::{GAP_HEADER, LedgerRecord, PartitionHistory, search},
    kafka::{
        blocking::time_left,
        error::{Error, ErrorClass, RequestTimer, class, reason, refusal, rejected, unknown_partition},
        metadata::MetadataClient,
        options::Options,
        partition::{KafkaPartition, partitions_of},
        record::{HEADER_KEY, LedgerFields, Stamp, cluster_tag},
    },
    records::Target,
};

const LOG_TARGET: &str = "twinfeed_node::kafka::tail::history";

/// Interval at which a read that waits for Kafka checks whether it has been cancelled.
const POLL_SLICE: Duration = Duration::from_millis(100);

/// Timeout for finding an offset by time. Without it, a search only takes longer.
const TIME_LOOKUP_MAX: Duration = Duration::from_secs(5);

/// What a stream's topics say about its completeness.
#[non_exhaustive]
pub struct StreamHistory {
    pub partitions: Vec<PartitionHistory>,
    /// One of the topics is known to be compacted.
    pub is_compacted: bool,
}

/// Where to search for a stream's records.
pub struct HistoryScope<'a> {
    /// The stream and its topics.
    pub target: Target,
    /// Takes a topic, a partition and the topic's partition count, and returns whether the stream writes there.
    pub is_written: &'a dyn Fn(&str, i32, i32) -> bool,
    /// The start of the period in question, in Unix milliseconds.
    pub since_ms: u64,
    /// Records with an earlier timestamp need not be searched. In a shared topic, they would all have to be read.
    pub timestamp_ms_min: Option<u64>,
}

/// Searches the partitions of a stream. It fails unless all are searched before the deadline.
pub fn read_history(
    options: &Options,
    scope: &HistoryScope<'_>,
    deadline: Instant,
    cancel: &CancellationToken,
) -> Result<StreamHistory, Error> {
    let target = &scope.target;
    let client = MetadataClient::create(options.connection(), options.for_reader())?;
    let lookup_deadline = deadline.min(Instant::now() + Duration::from_millis(options.read_ms_max));
    let mut targets = options.lookup()?.stream_partitions(std::slice::from_ref(target), lookup_deadline);
    let mut partitions = partitions_of(&targets.pop().ok_or(Error::Closed)??);
    // They are sorted, so each topic's last partition gives its count.
    let counts: BTreeMap<String, i32> = partitions.iter().map(|it| (it.topic.clone(), it.number + 1)).collect();
    partitions.retain(|it| (scope.is_written)(&it.topic, it.number, counts[&it.topic]));
    let starts = client.offsets(&partitions, Offset::Beginning, lookup_deadline);
    let ends = client.offsets(&partitions, Offset::End, lookup_deadline);
    let reader =
        HistoryReader { client, cluster: cluster_tag(&options.cluster), stream: target.stream, deadline, cancel };
    let mut histories = Vec::new();
    for (partition, (start, end)) in partitions.iter().zip(starts.into_iter().zip(ends)) {
        let mut offsets = match start.and_then(|start| Ok(start..end?)) {
            Err(Error::TopicMissing { .. }) => continue,
            offsets => offsets?,
        };
        if let Some(first) = scope.timestamp_ms_min.and_then(|at_ms| reader.first_offset_at(partition, at_ms)) {
            offsets.start = first.clamp(offsets.start, offsets.end.max(offsets.start));
        }
        let mut read = |range, records_max| reader.read(partition, range, records_max);
        histories.push(search(&partition.topic, partition.number, offsets, scope.since_ms, &mut read)?);
    }
    let mut topics: Vec<&str> = partitions.iter().map(|partition| partition.topic.as_str()).collect();
    topics.dedup();
    options.describe(&topics);
    let is_compacted = topics.iter().any(|topic| options.topics.limits(topic).is_compacted());
    Ok(StreamHistory { partitions: histories, is_compacted })
}

struct HistoryReader<'a> {
    client: MetadataClient,
    cluster: u32,
    stream: u64,
    deadline: Instant,
    cancel: &'a CancellationToken,
}

impl HistoryReader<'_> {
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
    fn read(
        &self,
        partition: &KafkaPartition,
        range: Range<i64>,
        records_max: usize,
    ) -> Result<Vec<LedgerRecord>, Error> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let refused = |error: KafkaError| rejected(format!("to read {partition}"), reason(&error));
        let consumer = self.client.consumer();
        let mut assignment = TopicPartitionList::new();
        let start = Offset::Offset(range.start);
        assignment.add_partition_offset(&partition.topic, partition.number, start).map_err(refused)?;
        consumer.assign(&assignment).map_err(refused)?;
        let records = self.collect(partition, range, records_max);
        // This discards what has been fetched beyond the range.
        consumer.unassign().map_err(refused)?;
        records
    }

    fn collect(
        &self,
        partition: &KafkaPartition,
        range: Range<i64>,
        records_max: usize,
    ) -> Result<Vec<LedgerRecord>, Error> {
        let waited = RequestTimer::now(&self.client.bootstrap);
        let consumer = self.client.consumer();
        let mut records = Vec::new();
        while !time_left(self.deadline).is_zero() && !self.cancel.is_cancelled() {
            match consumer.poll(time_left(self.deadline).min(POLL_SLICE)) {
                None => {}
                Some(Ok(message)) => {
                    if range.contains(&message.offset()) {
                        records.extend(self.decode(&message));
                    }
                    if message.offset() + 1 >= range.end || records.len() >= records_max {
                        return Ok(records);
                    }
                }
                Some(Err(KafkaError::PartitionEOF(_))) => return Ok(records),
                Some(Err(error)) => match error.rdkafka_error_code().map(|code| (code, class(code))) {
                    Some((_, ErrorClass::TopicMissing)) => return Err(unknown_partition(&partition.topic)),
                    Some((code, ErrorClass::Rejected)) => {
                        return Err(refusal(
                            format!("to read topic {}", partition.topic),
                            code,
                            reason(&error),
                            "READ",
                        ));
                    }
                    _ => tracing::debug!(target: LOG_TARGET, %error, "reading a stream's history"),
                },
            }
        }
        let why =
            format!("the search of {partition} did not end in time; ask for a shorter period, or allow more time");
        Err(waited.timeout_error(why, consumer.context().take_last_error()))
    }

    /// Returns `None` for a record of another stream or producer.
    fn decode(&self, message: &BorrowedMessage<'_>) -> Option<LedgerRecord> {
        let headers = message.headers()?;
        // Twinfeed's headers follow those that transforms add.
        let value = |key: &str| headers.iter().filter(|header| header.key == key).last()?.value;
        let header = value(HEADER_KEY)?;
        let stamp =
            Stamp::decode(header).filter(|stamp| stamp.cluster == self.cluster && stamp.stream == self.stream)?;
        let fields = LedgerFields::decode(header);
        let list = fields.filter(|fields| fields.is_after_gap).and_then(|_| value(GAP_HEADER));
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
