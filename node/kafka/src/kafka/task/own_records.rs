//! Finds a source's own records in topics that others may write to as well. Only its manifests tell them apart.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

use rdkafka::{Message as _, Offset};
use twinfeed_connectors::{TaskError, TopicPartition};

use super::{
    client::{REQUEST_TIMEOUT, task_error},
    consumer::Consumed,
    log_reader::LogReader,
    source_offsets::SourceOffsets,
};
use crate::kafka::error::Error;

/// Passing this many records takes about as long as starting another read.
const SKIPPED_MAX: i64 = 10_000;
/// A record that is this much newer than its manifest is another one, in a topic that has been recreated.
const CLOCK_SKEW_MS_MAX: i64 = 2_000;

impl SourceOffsets {
    /// Returns the source's newest records in the wanted topics, newest first, as far as compaction has left their manifests.
    #[doc(hidden)]
    pub fn newest_records(&self, count: usize, is_wanted: impl Fn(&str) -> bool) -> Result<Vec<Consumed>, TaskError> {
        let reader = LogReader::committed(&self.options)?;
        let mut newest = BTreeSet::new();
        self.visit_listings(&reader, &self.whole_topic(), |message, listed| {
            let listed_ms = message.timestamp().to_millis().unwrap_or_default();
            for (partition, runs) in
                listed.records.only(|topic, _| topic != self.topic() && is_wanted(topic)).partitions()
            {
                let offsets = runs.iter().cloned().flatten().rev().take(count);
                newest.extend(offsets.map(|offset| (listed_ms, offset, partition.clone())));
                while newest.len() > count {
                    newest.pop_first();
                }
            }
        })?;
        let mut listed = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (listed_ms, offset, partition) in newest {
            listed.entry(partition).or_default().insert(offset, listed_ms);
        }
        let lookup = self.options.lookup().map_err(|error| task_error(&error))?;
        let mut found = Vec::new();
        for (partition, times_ms) in listed {
            let end = lookup.readable.offsets(
                std::slice::from_ref(&partition),
                Offset::End,
                Instant::now() + REQUEST_TIMEOUT,
            );
            let end = match end.into_iter().next() {
                None | Some(Err(Error::TopicMissing { .. })) => continue,
                Some(end) => end.map_err(|error| task_error(&error))?,
            };
            let origin = TopicPartition { topic: partition.topic.into(), partition: partition.number };
            let runs: Vec<_> = times_ms.keys().map(|offset| *offset..offset + 1).collect();
            // Any number of other records may lie between two of them.
            for near in runs.chunk_by(|one, next| next.start - one.end < SKIPPED_MAX) {
                let mut records = reader.read_runs(&origin, near, end)?;
                records.retain(|offset, record| record.timestamp_ms <= Some(times_ms[offset] + CLOCK_SKEW_MS_MAX));
                found.extend(records.into_iter().map(|(offset, record)| Consumed {
                    origin: origin.clone(),
                    offset,
                    record,
                }));
            }
        }
        found.sort_by_key(|it| Reverse((it.record.timestamp_ms, it.offset)));
        Ok(found)
    }
}
