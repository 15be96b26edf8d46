//! Decides which offsets can have the rows of a period. Pure.
//!
//! Most rows lie near their time. The checkpoints list where the others lie, such as those of a fill. Where no checkpoint says so, the
//! offsets are read if they can matter, so a lost checkpoint only makes an export read more.

use std::{collections::BTreeMap, ops::Range};

use twinfeed_kafka::verdict::StreamEvidence;
use twinfeed_writer::history::{Checkpoint, GapRecord, Intervals, LATE_MS, LateRecords, TopicOffsets};

use super::{gaps::is_gap, stream::MARGIN_MS, topics::Offsets};

/// A record that is written this long after a period's end has a row of the period only if it is listed as late. The last minute
/// allows for the time between two checkpoints.
pub(super) const TIMELY_MS: u64 = MARGIN_MS + LATE_MS + 60_000;

/// Offsets by topic and partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Ranges(BTreeMap<String, BTreeMap<i32, Intervals>>);

fn offset_in(offsets: &TopicOffsets, (topic, partition): &(String, i32)) -> Option<u64> {
    offsets.get(topic)?.get(partition).map(|offset| offset.unsigned_abs())
}

impl Ranges {
    pub(super) fn between(starts: &Offsets, ends: &Offsets) -> Self {
        let mut ranges = Self::default();
        for (place, start) in starts {
            ranges.add(place, start.unsigned_abs()..ends.get(place).map_or(0, |end| end.unsigned_abs()));
        }
        ranges
    }

    fn add(&mut self, (topic, partition): &(String, i32), offsets: Range<u64>) {
        if !offsets.is_empty() {
            self.0.entry(topic.clone()).or_default().entry(*partition).or_default().add(offsets);
        }
    }

    fn iter(&self) -> impl Iterator<Item = ((String, i32), &Intervals)> {
        let partitions = self.0.iter().flat_map(|(topic, own)| own.iter().map(move |it| (topic, it)));
        partitions.map(|(topic, (partition, offsets))| ((topic.clone(), *partition), offsets))
    }

    /// Adds the other offsets, from `starts` on.
    pub(super) fn include(&mut self, other: &Self, starts: &Offsets) {
        for (place, offsets) in other.iter() {
            let start = starts.get(&place).map_or(u64::MAX, |start| start.unsigned_abs());
            offsets.within(start..u64::MAX).for_each(|range| self.add(&place, range));
        }
    }

    pub(super) fn covers(&self, topic: &str, partition: i32, offsets: Range<i64>) -> bool {
        let own = self.0.get(topic).and_then(|own| own.get(&partition));
        offsets.is_empty()
            || own.is_some_and(|own| own.covers(offsets.start.unsigned_abs()..offsets.end.unsigned_abs()))
    }

    pub(super) fn len(&self) -> u64 {
        self.iter().flat_map(|(_, offsets)| offsets.iter()).map(|range| range.end - range.start).sum()
    }

    /// Returns the starts and the ends of each partition's first range, then those of its second range, and so on.
    pub(super) fn passes(&self) -> Vec<(Offsets, Offsets)> {
        let mut passes: Vec<(Offsets, Offsets)> = Vec::new();
        for (place, offsets) in self.iter() {
            passes.resize_with(passes.len().max(offsets.len()), Default::default);
            for ((starts, ends), range) in passes.iter_mut().zip(offsets.iter()) {
                starts.insert(place.clone(), range.start.cast_signed());
                ends.insert(place.clone(), range.end.cast_signed());
            }
        }
        passes
    }
}

/// Returns the offsets before `ends` at which a stream may have written rows of a period late. `trusts_times` is false if the rows
/// are dated by another field than the stream's.
pub(super) fn late(
    evidence: &StreamEvidence,
    period: &Range<u64>,
    trusts_times: bool,
    ends: &Offsets,
    now_ms: u64,
) -> Ranges {
    let StreamEvidence { stream, topics, coverage } = evidence;
    let concerns = |from_ms: u64, to_ms: u64| from_ms < period.end && period.start < to_ms;
    let gaps = || coverage.rows.iter().filter(|row| is_gap(row) && concerns(row.from_ms, row.to_ms));
    // The check of the records counts all that the period's gaps have got.
    let from_ms = gaps().map(|gap| gap.from_ms).fold(period.start, u64::min).saturating_sub(MARGIN_MS);
    let to_ms = gaps().map(|gap| gap.to_ms).fold(period.end, u64::max).saturating_add(MARGIN_MS);
    let all = || coverage.history.checkpoints.values().filter(|it| it.part > 0);
    let checkpoints: Vec<&Checkpoint> = all().filter(|it| it.late.is_some()).collect();
    let is_wanted = |it: &&LateRecords| !trusts_times || it.from_ms < to_ms && from_ms < it.to_ms;
    let listed: Vec<&LateRecords> =
        checkpoints.iter().flat_map(|it| it.late.iter().flatten()).filter(is_wanted).collect();

    let has_archive = stream.revisions.iter().any(|it| it.archive_age_ms.is_some());
    let is_finished = |gap: &GapRecord| {
        let is_listed = gap.written == 0 || listed.iter().any(|it| it.from_ms <= gap.to_ms && gap.from_ms <= it.to_ms);
        gap.filled && gap.unconfirmed.is_empty() && is_listed
    };
    let has_finished = |from_ms: u64, to_ms: u64| {
        let mut recorded = coverage.history.gaps().filter(|(gap, is_recorded)| *is_recorded && is_finished(gap));
        recorded.any(|(gap, _)| gap.from_ms <= from_ms && to_ms <= gap.to_ms)
    };
    // Release 0.3.0 lists nothing, and a fill may have followed the last checkpoint of any epoch.
    let needs_unlisted = all().any(|it| it.late.is_none() && it.at_ms >= period.start)
        || has_archive && gaps().any(|gap| !has_finished(gap.from_ms, gap.to_ms));
    let needed_ms = period.end.min(stream.end_ms.map_or(u64::MAX, |end_ms| end_ms.saturating_sub(LATE_MS)));
    // An operator may have asked for a fill just now.
    let is_past = |it: &Checkpoint| it.through_ms >= Some(needed_ms) && !(has_archive && it.at_ms + LATE_MS > now_ms);

    let mut ranges = Ranges::default();
    for (place, end) in ends.iter().filter(|((topic, _), _)| topics.contains(topic)) {
        let between = |starts, ends| Some(offset_in(starts, place).unwrap_or(0)..offset_in(ends, place)?);
        let within = |range: Range<u64>| range.start..range.end.min(end.unsigned_abs());
        let own = listed.iter().filter_map(|it| between(&it.start_offsets, &it.end_offsets));
        own.for_each(|range| ranges.add(place, within(range)));
        let known = checkpoints.iter().filter_map(|it| Some((between(&it.start_offsets, &it.end_offsets)?, *it)));
        let known: Vec<(Range<u64>, &Checkpoint)> = known.collect();
        for unlisted in Intervals::from_iter(known.iter().map(|it| it.0.clone())).outside(0..end.unsigned_abs()).iter()
        {
            let before = known.iter().find(|(range, _)| range.end == unlisted.start);
            if needs_unlisted || before.is_none_or(|(_, checkpoint)| !is_past(checkpoint)) {
                ranges.add(place, unlisted);
            }
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offsets(of_partitions: &[(i32, i64)]) -> Offsets {
        of_partitions.iter().map(|(partition, offset)| (("t".to_owned(), *partition), *offset)).collect()
    }

    #[test]
    fn each_retained_offset_is_read_in_one_pass() {
        let starts = offsets(&[(0, 10), (1, 50)]);
        let mut ranges = Ranges::between(&starts, &offsets(&[(0, 20), (1, 40)]));
        ranges.include(&Ranges::between(&offsets(&[(0, 15), (1, 0)]), &offsets(&[(0, 25), (1, 60)])), &starts);
        ranges.include(&Ranges::between(&offsets(&[(0, 30), (2, 0)]), &offsets(&[(0, 31), (2, 9)])), &starts);
        let first = (starts, offsets(&[(0, 25), (1, 60)]));
        assert_eq!(ranges.passes(), [first, (offsets(&[(0, 30)]), offsets(&[(0, 31)]))]);
        assert_eq!((ranges.len(), ranges.covers("t", 0, 10..25), ranges.covers("t", 0, 24..31)), (26, true, false));
    }
}
