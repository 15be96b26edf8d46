//! Reads a stream's records from some time on, so that a fill can leave out what the topics have. Everything here blocks.

use std::{
    ops::{ControlFlow, Range},
    thread,
    time::Duration,
};

use rdkafka::{Message as _, Offset, message::BorrowedMessage};
use twinfeed_writer::{
    fill::{Retained, TopicRecord},
    history::TopicOffsets,
};

use super::history::{Extent, HistoryReader};
use crate::{
    kafka::{
        blocking::time_left,
        error::Error,
        headers::last_header,
        metadata::MetadataClient,
        partition::KafkaPartition,
        record::{HEADER_KEY, LedgerFields},
    },
    records::key_and_headers::CURSOR_HEADER,
};

/// The search for the first record ends when at most this many offsets are left.
const SEARCH_OFFSETS_MIN: i64 = 4_096;
/// The interval at which the last stable offset is asked for while a transaction is open.
const STABLE_POLL: Duration = Duration::from_millis(50);

/// Takes a record and the gap count in its header. It can end the read of the record's partition.
type Visit<'a> = dyn FnMut(&TopicRecord<'_>, Option<u32>) -> ControlFlow<()> + 'a;

/// Reading begins `look_back` offsets before the first record that was received at `from_ms`, or at `offsets` if those are
/// earlier.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ScanStart<'a> {
    pub(crate) from_ms: u64,
    pub(crate) look_back: i64,
    pub(crate) offsets: Option<&'a TopicOffsets>,
}

impl HistoryReader<'_> {
    /// Returns the stream's partitions up to the present ends of their logs, once every transaction before those has ended.
    pub(crate) fn settled_extents(&self) -> Result<Vec<Extent>, Error> {
        let mut extents = self.extents()?;
        let partitions: Vec<KafkaPartition> = extents.iter().map(|extent| extent.partition.clone()).collect();
        let ends_of = |client: &MetadataClient| -> Result<Vec<i64>, Error> {
            self.look_up(|deadline| client.offsets(&partitions, Offset::End, deadline).into_iter().collect())
        };
        let ends = ends_of(&self.options.lookup()?.logs)?;
        while ends_of(self.client)?.iter().zip(&ends).any(|(stable, end)| stable < end) {
            if self.cancel.is_cancelled() || time_left(self.deadline).is_zero() {
                let why = "an open transaction hides the end of a partition; identify it with kafka-transactions.sh find-hanging";
                return Err(Error::NotReady { why: why.to_owned() });
            }
            thread::sleep(STABLE_POLL);
        }
        extents.iter_mut().zip(ends).for_each(|(extent, end)| extent.offsets.end = end.max(extent.offsets.start));
        Ok(extents)
    }

    /// Passes the stream's records to `visit`, one partition after the other. Returns the offsets at which it has begun.
    pub(crate) fn scan(
        &self,
        extents: &[Extent],
        start: ScanStart<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<TopicOffsets, Error> {
        let mut starts = TopicOffsets::new();
        for (extent, recent) in extents.iter().zip(self.starting_at(extents, None)) {
            let by_time = self.first_offset(&extent.partition, recent.offsets, start.from_ms)?;
            let given = start.offsets.and_then(|offsets| extent.offset_in(offsets)).unwrap_or(i64::MAX);
            let Extent { partition, offsets, .. } = extent.after(by_time.saturating_sub(start.look_back).min(given));
            starts.entry(partition.topic.clone()).or_default().insert(partition.number, offsets.start);
            self.each(&partition.topic, [(partition.number, offsets)].into(), &mut |message| {
                let fields = || last_header(message, HEADER_KEY).and_then(LedgerFields::decode);
                let Some(record) = self.record(message) else { return ControlFlow::Continue(()) };
                visit(&record, fields().map(|fields| fields.gap_count))
            })?;
        }
        Ok(starts)
    }

    /// Returns which records the partitions still have.
    pub(crate) fn retained(
        &self,
        extents: &[Extent],
        offsets: Option<&TopicOffsets>,
        now_ms: u64,
    ) -> Result<Retained, Error> {
        let given = |extent: &Extent| offsets.and_then(|offsets| extent.offset_in(offsets));
        // An offset beyond the end is from a topic that has been deleted since.
        let has_lost = |it: &&Extent| it.is_trimmed || given(it).is_some_and(|offset| offset > it.offsets.end);
        let trimmed: Vec<Extent> = extents.iter().filter(has_lost).cloned().collect();
        let missing = self.missing_topics(extents);
        let has_topics = offsets.is_some_and(|offsets| offsets.keys().all(|topic| !missing.contains(topic.as_str())));
        Ok(Retained {
            since_ms: self.first_times(&trimmed)?.into_iter().map(|ms| ms.unwrap_or(now_ms)).max().unwrap_or(0),
            has_offsets: has_topics && extents.iter().all(|extent| extent.retains(given(extent).unwrap_or(0))),
            is_compacted: self.is_compacted(extents),
        })
    }

    /// Returns an offset before which all records of the stream were received earlier than `from_ms`.
    fn first_offset(&self, partition: &KafkaPartition, mut offsets: Range<i64>, from_ms: u64) -> Result<i64, Error> {
        while offsets.end - offsets.start > SEARCH_OFFSETS_MIN {
            let middle = offsets.start.midpoint(offsets.end);
            match self.read(partition, middle..offsets.end, 1)?.pop() {
                Some(record) if record.received_ms < from_ms => offsets.start = record.offset,
                _ => offsets.end = middle,
            }
        }
        Ok(offsets.start)
    }

    fn record<'a>(&self, message: &'a BorrowedMessage<'_>) -> Option<TopicRecord<'a>> {
        let stamp = self.stamp(message)?;
        Some(TopicRecord {
            order: (stamp.epoch, stamp.sequence),
            fingerprint: stamp.fingerprint,
            is_delivered: stamp.subscription != 0,
            received_ms: stamp.received_at_ns / 1_000_000,
            cursor: last_header(message, CURSOR_HEADER).and_then(|cursor| std::str::from_utf8(cursor).ok()),
            value: message.payload().unwrap_or_default(),
        })
    }
}
