//! Reads a stream's records from some time on, so that a backfill can leave out what the topics have. Everything here blocks.

use std::{
    ops::{ControlFlow, Range},
    thread,
    time::{Duration, Instant},
};

use rdkafka::{Message as _, Offset, message::BorrowedMessage};
use tokio_util::sync::CancellationToken;

use super::{history::HistoryReader, location::HistoryScope};
use crate::{
    kafka::{
        error::Error,
        headers::last_header,
        metadata::MetadataClient,
        options::Options,
        partition::KafkaPartition,
        record::{HEADER_KEY, LedgerFields},
    },
    records::marks::CURSOR_HEADER,
};

/// The search for the first record ends when at most this many offsets are left.
const SEARCH_OFFSETS_MIN: i64 = 4_096;
/// The interval at which the last stable offset is asked for while a transaction is open.
const STABLE_POLL: Duration = Duration::from_millis(50);

/// One record of the stream.
#[derive(Debug, Clone, Copy)]
pub struct ScannedRecord<'a> {
    pub fingerprint: u128,
    /// A subscription has delivered it. Otherwise it is backfilled, a snapshot or a notice.
    pub is_delivered: bool,
    pub received_ms: u64,
    /// Its epoch had reported a gap when it was written, or the header does not say.
    pub may_follow_gap: bool,
    pub cursor: Option<&'a str>,
    pub value: &'a [u8],
}

/// The part of each partition to read.
#[derive(Debug, Clone, Copy)]
pub struct ScanRange {
    /// Reading begins no later than at the first record that was received at this time.
    pub from_ms: u64,
    /// The number of offsets to read before that record.
    pub look_back: i64,
    /// Reading ends at the first record that was received later.
    pub until_ms: u64,
}

/// Passes the stream's records to `visit`, one partition after the other. They include all that were committed before the
/// call, even if another producer's open transaction hides them at first.
pub fn scan_records(
    options: &Options,
    scope: &HistoryScope,
    range: ScanRange,
    deadline: Instant,
    cancel: &CancellationToken,
    visit: &mut dyn FnMut(ScannedRecord<'_>),
) -> Result<(), Error> {
    let reader = HistoryReader::connect(options, scope, deadline, cancel)?;
    let logs = MetadataClient::create(options.connection(), options.connection().for_topics("read_uncommitted"))?;
    for (partition, offsets) in reader.partitions(options, scope)? {
        let end = stable_end(&reader, &logs, &partition, reader.lookup_deadline(options))?;
        let start = first_offset(&reader, &partition, offsets.start..end, range.from_ms)?;
        let start = start.saturating_sub(range.look_back).max(offsets.start);
        reader.each(&partition, start..end, &mut |message| match decode(&reader, message) {
            Some(record) if record.received_ms > range.until_ms => ControlFlow::Break(()),
            Some(record) => {
                visit(record);
                ControlFlow::Continue(())
            }
            None => ControlFlow::Continue(()),
        })?;
    }
    Ok(())
}

/// Returns the present end of the log, once every transaction before it has ended.
fn stable_end(
    reader: &HistoryReader<'_>,
    logs: &MetadataClient,
    partition: &KafkaPartition,
    lookup_deadline: Instant,
) -> Result<i64, Error> {
    let end_of = |client: &MetadataClient, deadline| {
        client.offsets(std::slice::from_ref(partition), Offset::End, deadline).pop().unwrap_or(Err(Error::Closed))
    };
    let end = end_of(logs, lookup_deadline)?;
    while end_of(&reader.client, reader.deadline)? < end {
        if reader.cancel.is_cancelled() {
            return Err(Error::Closed);
        }
        thread::sleep(STABLE_POLL);
    }
    Ok(end)
}

/// Returns an offset before which all records of the stream were received earlier than `from_ms`.
fn first_offset(
    reader: &HistoryReader<'_>,
    partition: &KafkaPartition,
    mut offsets: Range<i64>,
    from_ms: u64,
) -> Result<i64, Error> {
    while offsets.end - offsets.start > SEARCH_OFFSETS_MIN {
        let middle = offsets.start.midpoint(offsets.end);
        match reader.read(partition, middle..offsets.end, 1)?.pop() {
            Some(record) if record.received_ms < from_ms => offsets.start = record.offset,
            _ => offsets.end = middle,
        }
    }
    Ok(offsets.start)
}

fn decode<'a>(reader: &HistoryReader<'_>, message: &'a BorrowedMessage<'_>) -> Option<ScannedRecord<'a>> {
    let stamp = reader.stamp(message)?;
    let fields = last_header(message, HEADER_KEY).and_then(LedgerFields::decode);
    Some(ScannedRecord {
        fingerprint: stamp.fingerprint,
        is_delivered: stamp.subscription != 0,
        received_ms: stamp.received_at_ns / 1_000_000,
        may_follow_gap: fields.is_none_or(|fields| fields.gap_count > 0),
        cursor: last_header(message, CURSOR_HEADER).and_then(|cursor| std::str::from_utf8(cursor).ok()),
        value: message.payload().unwrap_or_default(),
    })
}
