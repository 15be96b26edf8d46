//! The gaps that a stream has reported, and which of them each partition's records do not carry yet.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};
use twinfeed_writer::completeness::{GapCause, ReportedGap, SymbolGaps};

/// Key of the header that lists gaps. Persisted in records: never rename.
pub(crate) const GAP_HEADER: &str = "tf.gap";
/// Key of the header that also lists the gaps of single symbols, if there are any. Persisted in records: never rename.
pub(crate) const ALL_GAPS_HEADER: &str = "tf.gap.all";
/// Maximum number of entries in the log, and so in one header, which then has about 6 kB.
const ENTRIES_MAX: usize = 64;
/// Maximum number of partitions of time-based topics to remember. One that is forgotten gets all gaps again.
const DATED_PARTITIONS_MAX: usize = 4_096;

/// An element of the header `tf.gap`. Persisted in records: never rename a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct GapEntry {
    #[serde(flatten)]
    pub(crate) gap: ReportedGap,
    /// The number of entries that this one replaces, if the list was too long. Its period contains all of theirs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) merged: Option<u32>,
}

impl GapEntry {
    /// Returns how much this entry adds to the gap count.
    pub(super) fn weight(&self) -> u32 {
        self.merged.unwrap_or(1)
    }

    fn merged_with(self, later: Self) -> Self {
        let first = self.gap;
        let second = later.gap;
        let cause = if first.cause == second.cause { first.cause } else { GapCause::Unknown };
        let gap = ReportedGap::new(first.from_ms.min(second.from_ms), first.to_ms.max(second.to_ms), cause);
        Self { gap, merged: Some(self.weight().saturating_add(later.weight())) }
    }
}

/// The latest gaps that this node has reported for one stream. Partitions are identified by their numbers in acks.
///
/// A gap counts as written to a partition only once a record with it is known to be committed. So a transaction that is
/// aborted, or whose outcome is unknown, leads to a repeated list and never to a missing one.
#[derive(Debug, Clone, Default)]
pub struct GapLog {
    /// Oldest first. The last one has the number `total`.
    entries: VecDeque<GapEntry>,
    /// The number of entries in all epochs.
    total: u64,
    epoch: u64,
    /// The number of entries in `epoch`.
    count_in_epoch: u32,
    /// For each partition, `total` at the time of its last committed record.
    written: BTreeMap<i32, u64>,
    #[doc(hidden)]
    pub symbol_gaps: SymbolGaps,
}

impl GapLog {
    /// Returns whether the log has all entries of a write with this epoch and gap count.
    pub fn is_current(&self, epoch: u64, gap_count: u32) -> bool {
        self.epoch == epoch && self.count_in_epoch == gap_count
    }

    /// Adds the gaps of a write. A retried write repeats those of the earlier attempt, which are added only once.
    pub fn add(&mut self, epoch: u64, gap_count: u32, new_gaps: &[ReportedGap]) {
        let known = if epoch == self.epoch { self.count_in_epoch } else { 0 };
        let unknown = gap_count.saturating_sub(known) as usize;
        for gap in &new_gaps[new_gaps.len().saturating_sub(unknown)..] {
            self.entries.push_back(GapEntry { gap: *gap, merged: None });
            self.total += 1;
            if self.entries.len() > ENTRIES_MAX
                && let Some(oldest) = self.entries.pop_front()
            {
                self.entries[0] = oldest.merged_with(self.entries[0]);
            }
        }
        self.epoch = epoch;
        self.count_in_epoch = gap_count;
    }

    /// Returns the entries that the next record of this partition must list, oldest first.
    pub fn unwritten_entries(&self, partition: i32) -> Vec<GapEntry> {
        let mut missing = self.total - self.written.get(&partition).copied().unwrap_or(0);
        let mut unwritten_entries = Vec::new();
        for entry in self.entries.iter().rev() {
            if missing == 0 {
                break;
            }
            missing = missing.saturating_sub(entry.weight().into());
            unwritten_entries.push(*entry);
        }
        unwritten_entries.reverse();
        unwritten_entries
    }

    /// Notes that a record which listed all unwritten entries is committed in this partition.
    pub fn committed(&mut self, partition: i32) {
        if self.total == 0 {
            return;
        }
        let is_new = self.written.insert(partition, self.total).is_none();
        if is_new && self.written.range(..0).nth(DATED_PARTITIONS_MAX).is_some() {
            self.written.retain(|number, _| *number >= 0 || *number == partition);
        }
    }

    /// Notes that the numbers now identify the partitions of another topic.
    pub fn forget_partitions(&mut self) {
        self.written.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gap(number: u64) -> ReportedGap {
        ReportedGap::new(number * 100, number * 100 + 10, GapCause::NotSubscribed)
    }

    fn unwritten_entries(log: &GapLog, partition: i32) -> Vec<ReportedGap> {
        log.unwritten_entries(partition).iter().map(|entry| entry.gap).collect()
    }

    /// Persisted: consumers parse this text.
    #[test]
    fn golden_header() {
        let mut filled = ReportedGap::new(5, 6, GapCause::MissingNumbers);
        filled.filled = true;
        let entries = [GapEntry { gap: gap(1), merged: Some(3) }, GapEntry { gap: filled, merged: None }];
        let text = r#"[{"from_ms":100,"to_ms":110,"cause":"not_subscribed","merged":3},{"from_ms":5,"to_ms":6,"cause":"missing_numbers","filled":true}]"#;
        assert_eq!(serde_json::to_string(&entries).unwrap(), text);
        assert_eq!(serde_json::from_str::<Vec<GapEntry>>(text).unwrap(), entries);
    }

    #[test]
    fn each_partition_is_told_what_was_reported_since_its_last_committed_record() {
        let mut log = GapLog::default();
        log.add(7, 0, &[]);
        log.committed(0);
        assert_eq!(unwritten_entries(&log, 0), []);

        log.add(7, 1, &[gap(1)]);
        log.committed(0);
        log.add(7, 2, &[gap(2)]);
        assert_eq!(unwritten_entries(&log, 0), [gap(2)]);
        assert_eq!(unwritten_entries(&log, 1), [gap(1), gap(2)]);

        log.committed(0);
        log.add(8, 1, &[gap(3)]);
        assert_eq!(unwritten_entries(&log, 0), [gap(3)]);
        assert_eq!(unwritten_entries(&log, 1), [gap(1), gap(2), gap(3)], "a new epoch on this node forgets nothing");
    }

    #[test]
    fn a_retried_write_lists_its_gaps_again_and_each_only_once() {
        let mut log = GapLog::default();
        log.add(7, 1, &[gap(1)]);
        log.add(7, 1, &[gap(1)]);
        log.add(7, 2, &[gap(1), gap(2)]);
        assert_eq!(unwritten_entries(&log, 0), [gap(1), gap(2)]);
    }

    #[test]
    fn the_oldest_entries_of_a_long_list_are_merged_into_one_that_contains_them() {
        let mut log = GapLog::default();
        for number in 1..=1_000 {
            log.add(7, number, &[gap(number.into())]);
            if number == 998 {
                log.committed(0);
            }
        }
        assert_eq!(unwritten_entries(&log, 0), [gap(999), gap(1_000)]);
        let entries = log.unwritten_entries(1);
        assert_eq!(entries.len(), ENTRIES_MAX);
        let oldest = ReportedGap::new(gap(1).from_ms, gap(937).to_ms, GapCause::NotSubscribed);
        assert_eq!(entries[0], GapEntry { gap: oldest, merged: Some(937) });
        assert_eq!(entries[1].gap, gap(938));
    }
}
