//! Notices that the offsets topic can lose a source's offsets, or may have lost them.

use std::collections::BTreeSet;

use twinfeed_connectors::{TaskError, TopicPartition};
use twinfeed_runtime::clock::wall_ms;

use super::{
    log_reader::LogReader,
    source_offsets::{SourceOffsets, StoredOffsets},
};

/// The first source creates the topic and writes to it within this time of its own creation.
const FIRST_WRITE_MS_MAX: i64 = 60_000;

#[doc(hidden)]
impl SourceOffsets {
    /// Returns a warning if the topic's configuration lets retention delete offsets.
    pub fn expiry_warning(&self) -> Option<String> {
        let topic = self.topic();
        self.options.describe(&[topic]);
        self.options.topics.limits(topic).rules.filter(|rules| rules.expires).map(|_| {
            format!(
                "retention can delete the offsets in topic {topic}, and the source would then start over; set that topic's \
                 cleanup.policy to compact alone"
            )
        })
    }

    /// Returns whether the topic may have lost records from after this time: retention has cut it, or it was created later.
    pub fn may_lack_records_since(&self, stored: &StoredOffsets, since_ms: u64) -> Result<bool, TaskError> {
        let starts = LogReader::uncommitted(&self.options)?.starts(&self.partitions())?;
        let (since_ms, now_ms) = (since_ms as i64, wall_ms() as i64);
        let oldest = |at: &TopicPartition| stored.oldest.get(&at.partition).copied().unwrap_or((0, now_ms));
        let is_cut = starts.iter().any(|(at, start)| *start > 0 && oldest(at).1 > since_ms);
        // Once compaction has removed the first record, the topic's age is unknown.
        Ok(is_cut || starts.keys().map(oldest).all(|(offset, ms)| offset == 0 && ms > since_ms + FIRST_WRITE_MS_MAX))
    }

    /// Returns the topic of one of these partitions that has ever had a record.
    pub fn used_topic(&self, partitions: BTreeSet<TopicPartition>) -> Result<Option<String>, TaskError> {
        let ends = LogReader::uncommitted(&self.options)?.ends(&Vec::from_iter(partitions))?;
        Ok(ends.into_iter().find(|(_, end)| *end > 0).map(|(at, _)| at.topic.to_string()))
    }
}
