//! Reads ranges of offsets to their ends, for takeovers, `coverage`, fills and sources. Everything here blocks.
//!
//! The last offsets of a range may be control markers or aborted records, which are never delivered. So the end of the
//! partition also ends a range. librdkafka reports that end as the replica which answers knows it, and a follower may be
//! behind. The consumer must therefore fetch from the leader: `Options::for_reader` gives it no rack.

use std::{
    collections::BTreeMap,
    ops::{ControlFlow, Range},
    time::Duration,
};

use rdkafka::{
    Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    error::{KafkaError, KafkaResult},
    message::BorrowedMessage,
};

use super::callbacks::KafkaCallbacks;

/// Interval at which a read that waits for Kafka asks whether to go on.
const POLL_SLICE: Duration = Duration::from_millis(50);

/// Applies an event of a partition to the offsets that are still to be read there. Returns its record if that is among them.
pub(crate) fn advance<'a>(
    unread: &mut Range<i64>,
    event: KafkaResult<BorrowedMessage<'a>>,
) -> KafkaResult<Option<BorrowedMessage<'a>>> {
    match event {
        Ok(message) => {
            let offset = message.offset();
            let is_wanted = unread.contains(&offset);
            unread.start = unread.start.max(offset + 1);
            Ok(is_wanted.then_some(message))
        }
        Err(KafkaError::PartitionEOF(_)) => {
            unread.start = unread.end;
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// What a read passes to its caller, who can end it each time.
pub(crate) enum ReadEvent<'a> {
    Record(&'a BorrowedMessage<'a>),
    /// librdkafka goes on unless the caller ends the read.
    Failed(KafkaError),
    /// Nothing has arrived for a moment.
    Waiting,
}

/// Reads these ranges of a topic, by partition. A range may exceed its partition at both ends. Returns `None` if all have been
/// read, and otherwise the value with which `handle` has ended the read.
pub(crate) fn read_ranges<T>(
    consumer: &BaseConsumer<KafkaCallbacks>,
    topic: &str,
    mut unread: BTreeMap<i32, Range<i64>>,
    mut handle: impl FnMut(ReadEvent<'_>) -> ControlFlow<T>,
) -> KafkaResult<Option<T>> {
    unread.retain(|_, range| !range.is_empty());
    let mut assignment = TopicPartitionList::new();
    for (partition, range) in &unread {
        let start = if range.start == 0 { Offset::Beginning } else { Offset::Offset(range.start) };
        assignment.add_partition_offset(topic, *partition, start)?;
    }
    consumer.assign(&assignment)?;
    let mut outcome = None;
    while outcome.is_none() && unread.values().any(|range| !range.is_empty()) {
        let Some(event) = consumer.poll(POLL_SLICE) else {
            outcome = handle(ReadEvent::Waiting).break_value();
            continue;
        };
        let partition = match &event {
            Ok(message) => Some(message.partition()),
            Err(KafkaError::PartitionEOF(partition)) => Some(*partition),
            Err(_) => None,
        };
        outcome = match advance(partition.and_then(|number| unread.get_mut(&number)).unwrap_or(&mut (0..0)), event) {
            Ok(Some(message)) => handle(ReadEvent::Record(&message)).break_value(),
            Ok(None) => None,
            Err(error) => handle(ReadEvent::Failed(error)).break_value(),
        };
    }
    // This discards what has been fetched beyond the ranges.
    consumer.unassign()?;
    Ok(outcome)
}
