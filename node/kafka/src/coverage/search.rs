//! Finds the records of a partition at which a stream's epoch or gap count changes. The pair never decreases along a
//! partition, so a range whose ends agree contains no change, and only the other ranges are divided further.

use std::ops::Range;

use super::GapEntry;

/// A range of at most this many offsets is read whole, because that takes about as long as one request.
pub(crate) const SHORT_RANGE_OFFSETS: i64 = 256;
/// The search ends at the first change that is this much older than the period in question. A gap can be reported with
/// much older records, if those have waited for Kafka.
pub const LOOK_BACK_MS: u64 = 24 * 60 * 60 * 1_000;

/// What the headers of one record say about completeness. Times are Unix milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LedgerRecord {
    pub(crate) offset: i64,
    pub(crate) epoch: u64,
    pub(crate) sequence: u64,
    pub(crate) received_ms: u64,
    /// A subscription has delivered it. Otherwise it is filled, a snapshot or a notice.
    pub(crate) is_delivered: bool,
    /// `None` if the header is older than version 3.
    pub(crate) gap_count: Option<u32>,
    /// 0 if it is unknown.
    pub(crate) complete_through_ms: u64,
    pub(crate) gaps: Vec<GapEntry>,
}

impl LedgerRecord {
    fn has_same_count(&self, other: &Self) -> bool {
        self.epoch == other.epoch && self.gap_count == other.gap_count
    }

    /// Returns the latest time that its writer's clock had shown. The bounds of a gap may have been widened beyond it.
    pub(super) fn clock_ms(&self) -> u64 {
        self.received_ms.max(self.complete_through_ms)
    }

    /// Returns the latest time that had certainly passed when the record was written.
    pub(super) fn latest_ms(&self) -> u64 {
        let gap_ends = self.gaps.iter().map(|entry| entry.gap.to_ms);
        gap_ends.fold(self.clock_ms(), u64::max)
    }
}

/// A record whose epoch or gap count differs from that of the stream's previous record in the partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Change {
    /// `None` for the first record that the search has considered.
    pub(super) previous: Option<LedgerRecord>,
    pub(super) record: LedgerRecord,
    /// The time by which the gaps that `record` counts but does not list had ended.
    pub(super) unlisted_until_ms: u64,
}

impl Change {
    /// Returns the positions, from 0, of the entries of `record`'s epoch that are newly counted but not listed.
    pub(super) fn unlisted(&self) -> Range<u32> {
        let previous = self.previous.as_ref().filter(|previous| previous.epoch == self.record.epoch);
        let listed = self.record.gaps.iter().map(GapEntry::weight).fold(0, u32::saturating_add);
        let start = previous.and_then(|previous| previous.gap_count).unwrap_or(0);
        start..self.record.gap_count.unwrap_or(0).saturating_sub(listed)
    }
}

/// What one partition says about a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionHistory {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// In the order of their offsets.
    pub(super) changes: Vec<Change>,
    /// The stream's last record, if it has any.
    pub(crate) last: Option<LedgerRecord>,
    /// Records that the search should have considered may have been removed before it.
    pub(crate) is_trimmed: bool,
}

/// Reads the stream's first records in a range of offsets, up to a number.
type Read<'a, E> = dyn FnMut(Range<i64>, usize) -> Result<Vec<LedgerRecord>, E> + 'a;

/// Searches these offsets of a partition for all changes that may concern the time after `since_ms`.
pub(crate) fn search<E>(
    topic: &str,
    partition: i32,
    offsets: Range<i64>,
    since_ms: u64,
    read: &mut Read<'_, E>,
) -> Result<PartitionHistory, E> {
    let mut history =
        PartitionHistory { topic: topic.to_owned(), partition, changes: Vec::new(), last: None, is_trimmed: false };
    let Some(first) = read(offsets.clone(), 1)?.pop() else { return Ok(history) };
    let last = last_record(&first, offsets.end, read)?;
    let mut search = Search { read, oldest_ms: since_ms.saturating_sub(LOOK_BACK_MS), changes: Vec::new() };
    search.between(&first, last.offset, &last)?;
    if !search.has_ended() {
        search.changes.push(Change { previous: None, record: first, unlisted_until_ms: 0 });
    } else if let Some(oldest) = search.changes.last_mut() {
        oldest.previous = None;
    }
    history.changes = search.changes;
    history.changes.reverse();
    for change in history.changes.iter_mut().filter(|change| !change.unlisted().is_empty()) {
        // A record's own "complete through" time does not include the gaps of its transaction; the next time does.
        let next_ms = next_complete_through(&change.record, &last, read)?;
        change.unlisted_until_ms = change.record.latest_ms().max(next_ms);
    }
    history.last = Some(last);
    Ok(history)
}

/// Returns the stream's last record before the offset `end`, given an earlier one.
fn last_record<E>(first: &LedgerRecord, mut end: i64, read: &mut Read<'_, E>) -> Result<LedgerRecord, E> {
    let mut last = first.clone();
    // Usually it is at the very end.
    let start = (end - SHORT_RANGE_OFFSETS).max(first.offset);
    if let Some(found) = read(start..end, usize::MAX)?.pop() {
        return Ok(found);
    }
    end = start;
    while last.offset + 1 < end {
        let middle = (last.offset + 1).midpoint(end);
        match read(middle..end, 1)?.pop() {
            Some(found) => last = found,
            None => end = middle,
        }
    }
    Ok(last)
}

/// Returns the first "complete through" time after `record` that is later than its own, or else that of `last`.
fn next_complete_through<E>(record: &LedgerRecord, last: &LedgerRecord, read: &mut Read<'_, E>) -> Result<u64, E> {
    let mut next_ms = last.complete_through_ms;
    let mut range = record.offset + 1..last.offset;
    while !range.is_empty() && next_ms > record.complete_through_ms {
        let middle = range.start.midpoint(range.end);
        match read(middle..range.end, 1)?.pop() {
            Some(found) if found.complete_through_ms <= record.complete_through_ms => range.start = found.offset + 1,
            Some(found) => {
                next_ms = found.complete_through_ms;
                range.end = middle;
            }
            None => range.end = middle,
        }
    }
    Ok(next_ms)
}

struct Search<'a, 'b, E> {
    read: &'a mut Read<'b, E>,
    oldest_ms: u64,
    /// Latest first.
    changes: Vec<Change>,
}

impl<E> Search<'_, '_, E> {
    fn has_ended(&self) -> bool {
        self.changes.last().is_some_and(|change| change.record.latest_ms() < self.oldest_ms)
    }

    /// Adds the changes after `earlier`, up to and including `later`. The stream has no record from `end` until `later`.
    fn between(&mut self, earlier: &LedgerRecord, end: i64, later: &LedgerRecord) -> Result<(), E> {
        if earlier.has_same_count(later) || self.has_ended() {
            return Ok(());
        }
        let start = earlier.offset + 1;
        if end - start <= SHORT_RANGE_OFFSETS {
            let mut records = vec![earlier.clone()];
            records.extend((self.read)(start..end, usize::MAX)?);
            records.push(later.clone());
            for pair in records.windows(2).rev() {
                if !pair[0].has_same_count(&pair[1]) && !self.has_ended() {
                    let previous = Some(pair[0].clone());
                    let record = pair[1].clone();
                    self.changes.push(Change { previous, record, unlisted_until_ms: 0 });
                }
            }
            return Ok(());
        }
        let middle = start.midpoint(end);
        match (self.read)(middle..end, 1)?.pop() {
            Some(found) => {
                self.between(&found, end, later)?;
                self.between(earlier, middle, &found)
            }
            None => self.between(earlier, middle, later),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn record(offset: i64, epoch: u64, gap_count: u32) -> LedgerRecord {
        let received_ms = offset as u64 * 1_000;
        let complete_through_ms = received_ms / 10_000 * 10_000;
        LedgerRecord {
            offset,
            epoch,
            sequence: offset as u64,
            is_delivered: true,
            received_ms,
            gap_count: Some(gap_count),
            complete_through_ms,
            gaps: Vec::new(),
        }
    }

    /// Searches a partition of a thousand million records, whose gap count rises at each of `rises`.
    fn search_long_partition(rises: &[i64], since_ms: u64) -> (PartitionHistory, usize) {
        let mut records_read = 0;
        let mut read = |range: Range<i64>, records_max: usize| {
            let count_at = |offset| rises.iter().filter(|rise| **rise <= offset).count() as u32;
            let records: Vec<_> = range.take(records_max).map(|offset| record(offset, 1, count_at(offset))).collect();
            records_read += records.len();
            Ok::<_, ()>(records)
        };
        let history = search("t", 0, 0..1_000_000_000, since_ms, &mut read).unwrap();
        (history, records_read)
    }

    fn offsets(history: &PartitionHistory) -> Vec<i64> {
        history.changes.iter().map(|change| change.record.offset).collect()
    }

    #[test]
    fn a_long_partition_is_searched_without_reading_it() {
        let (history, records_read) = search_long_partition(&[5, 123_456_789, 999_999_999], 0);
        assert_eq!(offsets(&history), [0, 5, 123_456_789, 999_999_999]);
        assert!(records_read < 2_000, "{records_read}");
        assert_eq!(history.changes[2].unlisted_until_ms, 123_456_790_000, "the next time after its own");
    }

    #[test]
    fn the_search_ends_at_the_first_change_long_before_the_period() {
        let (history, _) = search_long_partition(&[5, 1_000, 499_990_000, 600_000_000], 500_000_000_000);
        assert_eq!(offsets(&history), [1_000, 499_990_000, 600_000_000]);
        assert_eq!(history.changes[0].previous, None);
    }

    #[test]
    fn a_failed_read_fails_the_search() {
        let mut read = |range: Range<i64>, _| match range.start {
            0 => Ok(vec![record(0, 1, 0)]),
            _ => Err("timed out"),
        };
        assert_eq!(search("t", 0, 0..10_000, 0, &mut read), Err("timed out"));
    }

    proptest! {
        /// The holes stand for markers, compaction and the records of other streams.
        #[test]
        fn the_search_finds_what_a_full_read_finds(
            steps in proptest::collection::vec((1..700_i64, 0..12_u8), 1..80),
            offsets_after in 1..3_000_i64,
        ) {
            let mut records: Vec<LedgerRecord> = Vec::new();
            let (mut offset, mut epoch, mut count) = (0, 1, 0);
            for (distance, event) in steps {
                offset += distance;
                match event {
                    0 => (epoch, count) = (epoch + 1, 0),
                    1 | 2 => count += 1,
                    _ => {}
                }
                records.push(record(offset, epoch, count));
            }
            let mut read = |range: Range<i64>, records_max: usize| {
                let within = records.iter().filter(|record| range.contains(&record.offset));
                Ok::<_, ()>(within.take(records_max).cloned().collect())
            };
            let history = search("t", 0, 0..offset + offsets_after, 0, &mut read).unwrap();

            let changed = records.windows(2).filter(|pair| !pair[0].has_same_count(&pair[1]));
            let mut expected = vec![(None, &records[0])];
            expected.extend(changed.map(|pair| (Some(&pair[0]), &pair[1])));
            let found: Vec<_> = history.changes.iter().map(|change| (change.previous.as_ref(), &change.record)).collect();
            prop_assert_eq!(found, expected);
            prop_assert_eq!(history.last.as_ref(), records.last());
        }
    }
}
