//! Reads the records that `coverage` asks for, with a consumer of its own so that no takeover waits for it. Everything
//! here blocks.

use std::{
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

/// Interval at which a read that waits for Kafka checks whether it has been cancelled.
const POLL_SLICE: Duration = Duration::from_millis(100);

/// What a stream's topics say about its completeness.
pub(crate) struct StreamHistory {
    pub(crate) partitions: Vec<PartitionHistory>,
    /// One of the topics is known to be compacted.
    pub(crate) is_compacted: bool,
}

/// Searches every partition that the stream may have written to. It fails unless all are searched before the deadline.
pub(crate) fn read_history(
    options: &Options,
    target: &Target,
    since_ms: u64,
    deadline: Instant,
    cancel: &CancellationToken,
) -> Result<StreamHistory, Error> {
    let client = MetadataClient::create(options.connection(), options.for_reader())?;
    let lookup_deadline = deadline.min(Instant::now() + Duration::from_millis(options.read_ms_max));
    let mut targets = options.lookup()?.stream_partitions(std::slice::from_ref(target), lookup_deadline);
    let partitions = partitions_of(&targets.pop().ok_or(Error::Closed)??);
    let starts = client.offsets(&partitions, Offset::Beginning, lookup_deadline);
    let ends = client.offsets(&partitions, Offset::End, lookup_deadline);
    let reader =
        HistoryReader { client, cluster: cluster_tag(&options.cluster), stream: target.stream, deadline, cancel };
    let mut histories = Vec::new();
    for (partition, (start, end)) in partitions.iter().zip(starts.into_iter().zip(ends)) {
        let offsets = match start.and_then(|start| Ok(start..end?)) {
            Err(Error::TopicMissing { .. }) => continue,
            offsets => offsets?,
        };
        let mut read = |range, records_max| reader.read(partition, range, records_max);
        histories.push(search(&partition.topic, partition.number, offsets, since_ms, &mut read)?);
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
                    _ => tracing::debug!(%error, "reading a stream's history"),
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
