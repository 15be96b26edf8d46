//! Which partitions a sink task reads, and from where. Pure.

use std::collections::BTreeSet;

use twinfeed_connectors::{Position, TopicPartition};
use twinfeed_kafka::kafka::task::GroupOffset;
use twinfeed_model::spec::TopicSelection;
use xxhash_rust::xxh3::xxh3_64;

/// Returns the partitions of task `index` of `count`. The rule depends only on the configuration, so that tasks agree on
/// it although they learn of a new topic at different times.
pub(super) fn share(
    all: BTreeSet<TopicPartition>,
    selection: &TopicSelection,
    index: u32,
    count: u32,
) -> Vec<TopicPartition> {
    let first_task = |topic: &str| match selection {
        TopicSelection::Names(names) => names.iter().position(|name| name == topic).unwrap_or_default() as u64,
        TopicSelection::Pattern(_) => xxh3_64(topic.as_bytes()) >> 32,
    };
    let is_mine =
        |it: &TopicPartition| (first_task(&it.topic) + it.partition as u64) % u64::from(count) == u64::from(index);
    all.into_iter().filter(is_mine).collect()
}

/// What is known about one partition when a task starts.
#[derive(Debug, Clone, Copy)]
pub(super) struct PartitionFacts {
    pub(super) stored: Option<Position>,
    pub(super) group: Option<GroupOffset>,
    pub(super) start: i64,
    pub(super) end: i64,
    /// `auto.offset.reset=latest`.
    pub(super) starts_at_end: bool,
    /// The record before the stored position is not the one that was written.
    pub(super) is_replaced: bool,
}

/// Why reading does not continue where it was meant to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Discontinuity {
    /// Kafka has deleted the records from this offset to the start of the partition.
    Deleted(i64),
    /// The partition is not the one in which this offset was reached.
    Replaced(i64),
}

impl PartitionFacts {
    /// Returns the position from which to read. An offset that no task has committed to the group overrides the target's.
    pub(super) fn position(&self) -> (Position, Option<Discontinuity>) {
        let at = |next| Position { next, fingerprint: 0 };
        let wanted = match (self.group, self.stored) {
            (Some(GroupOffset::Set(offset)), _) | (Some(GroupOffset::Copy { offset, .. }), None) => at(offset),
            (Some(GroupOffset::Reset), _) | (None, None) => at(if self.starts_at_end { self.end } else { self.start }),
            (_, Some(stored)) if self.is_replaced => {
                return (at(self.start), Some(Discontinuity::Replaced(stored.next)));
            }
            (_, Some(stored)) => stored,
        };
        // Transaction markers after the last record are no loss.
        let handled = match self.group {
            Some(GroupOffset::Copy { offset, stored }) if stored == wanted.next => offset,
            _ => wanted.next,
        };
        match wanted.next {
            next if next < self.start && handled >= self.start => (at(self.start), None),
            next if next < self.start => (at(self.start), Some(Discontinuity::Deleted(next))),
            next if next > self.end => (at(self.start), Some(Discontinuity::Replaced(next))),
            _ => (wanted, None),
        }
    }

    /// Returns whether the position must be stored before any record is written.
    pub(super) fn must_store(&self, position: Position) -> bool {
        match (self.stored, self.group) {
            (_, Some(GroupOffset::Set(_) | GroupOffset::Reset)) => true,
            (None, None) => self.starts_at_end,
            (stored, _) => stored != Some(position),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_target_decides_unless_someone_else_has_set_the_groups_offset() {
        let stored = Some(Position { next: 50, fingerprint: 7 });
        let facts =
            PartitionFacts { stored, group: None, start: 10, end: 90, starts_at_end: false, is_replaced: false };
        let next = |facts: PartitionFacts| (facts.position().0.next, facts.position().1);
        let copy = |offset, stored| GroupOffset::Copy { offset, stored };
        let with = |group| PartitionFacts { group: Some(group), ..facts };
        assert_eq!(next(with(copy(40, 40))), (50, None));
        assert_eq!(next(with(copy(60, 60))), (50, None), "the target was restored from a backup");
        assert_eq!(next(with(GroupOffset::Set(20))), (20, None));
        assert_eq!(next(with(GroupOffset::Reset)), (10, None));
        assert_eq!(next(PartitionFacts { stored: None, ..with(copy(40, 40)) }), (40, None));
        assert_eq!(next(PartitionFacts { stored: None, starts_at_end: true, ..facts }), (90, None));
        assert_eq!(next(PartitionFacts { start: 60, ..facts }), (60, Some(Discontinuity::Deleted(50))));
        assert_eq!(next(PartitionFacts { start: 51, ..with(copy(51, 50)) }), (51, None), "only a marker was deleted");
        assert_eq!(next(PartitionFacts { start: 51, ..with(copy(61, 60)) }), (51, Some(Discontinuity::Deleted(50))));
        assert_eq!(next(PartitionFacts { end: 49, ..facts }), (10, Some(Discontinuity::Replaced(50))));
        assert_eq!(next(PartitionFacts { is_replaced: true, ..facts }), (10, Some(Discontinuity::Replaced(50))));
    }

    #[test]
    fn every_partition_belongs_to_exactly_one_task() {
        let topics = ["a", "b", "c"];
        let all: BTreeSet<_> = topics
            .map(|topic| [0, 1].map(|partition| TopicPartition { topic: topic.into(), partition }))
            .concat()
            .into_iter()
            .collect();
        let pattern = TopicSelection::Pattern(twinfeed_transform::JavaRegex::compile(".*").unwrap());
        for selection in [TopicSelection::Names(topics.map(str::to_owned).into()), pattern] {
            let mut shared: Vec<_> = (0..3).flat_map(|index| share(all.clone(), &selection, index, 3)).collect();
            shared.sort();
            assert_eq!(shared, Vec::from_iter(all.clone()));
        }
    }
}
