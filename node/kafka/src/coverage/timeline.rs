//! Combines what the partitions say about a stream into complete periods, gaps and unknown periods.
//!
//! Every partition repeats the stream's entries, so an entry is identified by its epoch and its position in that epoch.
//! A position that a record counts and no record lists exactly is never ignored: it becomes a wider gap or, if it is
//! older than the first record of its partition, unknown time.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use twinfeed_writer::completeness::{GapCause, ReportedGap};

use super::search::{Change, LedgerRecord, PartitionHistory};

/// What is known about a period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeriodState {
    Complete,
    Gap { cause: GapCause, is_filled: bool },
    Unknown,
}

impl PeriodState {
    /// Returns a gap's cause as the header `tf.gap` names it, and otherwise an empty text.
    pub fn cause_name(self) -> String {
        let Self::Gap { cause, .. } = self else { return String::new() };
        let name = serde_json::to_value(cause).expect("a cause is a name");
        name.as_str().unwrap_or_default().to_owned()
    }
}

/// A period in Unix milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Period {
    pub from_ms: u64,
    pub to_ms: u64,
    pub state: PeriodState,
    /// For a gap, the offset of the first record that reports it, by topic and partition.
    pub offsets: BTreeMap<(String, i32), i64>,
}

impl Period {
    fn new(from_ms: u64, to_ms: u64, state: PeriodState) -> Self {
        Self { from_ms, to_ms, state, offsets: BTreeMap::new() }
    }

    fn add_offset(&mut self, partition: (String, i32), offset: i64) {
        let first = self.offsets.entry(partition).or_insert(offset);
        *first = offset.min(*first);
    }
}

/// Returns the periods of `window`, ordered by their start. Gaps keep their full bounds, and those of different causes
/// may overlap. `may_lack_records` says that compaction may have removed every record that reported a gap.
pub fn timeline(partitions: &[PartitionHistory], window: Range<u64>, may_lack_records: bool) -> Vec<Period> {
    let reports = Reports::of(partitions);
    let mut known = ledger_period(partitions);
    known.start = known.start.max(reports.unknown_until_ms);
    let mut unknown = vec![0..known.start, known.end..u64::MAX];
    if may_lack_records {
        unknown.extend(between_epochs(partitions));
    }
    let mut periods = merge_adjacent(reports.into_gaps());
    periods.retain(|gap| gap.to_ms >= window.start);
    let gaps: Vec<Range<u64>> = periods.iter().map(|gap| gap.from_ms..gap.to_ms).collect();
    for rest in without(window, &gaps) {
        let complete = without(rest.clone(), &unknown);
        let not_complete = without(rest, &complete);
        periods.extend(complete.iter().map(|it| Period::new(it.start, it.end, PeriodState::Complete)));
        periods.extend(not_complete.iter().map(|it| Period::new(it.start, it.end, PeriodState::Unknown)));
    }
    periods.sort_by_key(|period| (period.from_ms, period.to_ms));
    periods
}

/// Returns the gaps that have not been withdrawn, with the bounds by which they can be. Adjacent ones are not merged.
pub fn open_gaps(partitions: &[PartitionHistory]) -> Vec<ReportedGap> {
    let open = |period: Period| match period.state {
        PeriodState::Gap { cause, is_filled: false } => Some(ReportedGap::new(period.from_ms, period.to_ms, cause)),
        _ => None,
    };
    Reports::of(partitions).into_gaps().into_iter().filter_map(open).collect()
}

/// One entry, with the records that report it.
struct Report {
    gap: ReportedGap,
    offsets: Vec<((String, i32), i64)>,
}

/// The distinct entries of all partitions.
#[derive(Default)]
struct Reports {
    reports: Vec<Report>,
    /// The index in `reports`, by epoch and position.
    listed: BTreeMap<(u64, u32), usize>,
    /// By epoch, the positions that no record lists exactly, and that have been accounted for.
    estimated: BTreeMap<u64, Vec<Range<u32>>>,
    unknown_until_ms: u64,
}

impl Reports {
    fn of(partitions: &[PartitionHistory]) -> Self {
        let mut changes: Vec<(&PartitionHistory, &Change)> =
            partitions.iter().flat_map(|history| history.changes.iter().map(move |change| (history, change))).collect();
        changes.sort_by_key(|(_, change)| (change.record.epoch, change.record.gap_count, change.record.latest_ms()));
        let mut reports = Self::default();
        for (history, change) in &changes {
            reports.add_listed(history, change);
        }
        for (history, change) in &changes {
            reports.add_remainder(history, change);
        }
        reports
    }

    /// Adds the entries that the record lists exactly. The last one is the last that it counts.
    fn add_listed(&mut self, history: &PartitionHistory, change: &Change) {
        let record = &change.record;
        let mut position = record.gap_count;
        for entry in record.gaps.iter().rev() {
            position = position.and_then(|after| after.checked_sub(entry.weight()));
            if entry.merged.is_some() {
                continue;
            }
            let known = match position {
                Some(position) => self.listed.get(&(record.epoch, position)).copied(),
                // The entry is of an earlier epoch.
                None => self.reports.iter().position(|report| report.gap == entry.gap),
            };
            let index = known.unwrap_or(self.reports.len());
            if known.is_none() {
                self.reports.push(Report { gap: entry.gap, offsets: Vec::new() });
                self.listed.extend(position.map(|position| ((record.epoch, position), index)));
            }
            self.reports[index].offsets.push(((history.topic.clone(), history.partition), record.offset));
        }
    }

    /// Accounts for the entries that the record lists only as merged, or not at all, unless another one has done so.
    fn add_remainder(&mut self, history: &PartitionHistory, change: &Change) {
        let record = &change.record;
        let unlisted = change.unlisted();
        let mut estimates = Vec::new();
        if let Some(merged) = record.gaps.iter().find(|entry| entry.merged.is_some()) {
            let exact = record.gaps.len() as u32 - 1;
            estimates.push((unlisted.end..record.gap_count.unwrap_or(0).saturating_sub(exact), merged.gap));
        }
        let from_ms = change.previous.as_ref().map_or(0, LedgerRecord::safe_start_ms);
        let to_ms = change.unlisted_until_ms.max(from_ms);
        estimates.push((unlisted, ReportedGap::new(from_ms, to_ms, GapCause::Unknown)));
        for (positions, gap) in estimates {
            if self.are_accounted_for(record.epoch, positions.clone()) {
                continue;
            }
            self.estimated.entry(record.epoch).or_default().push(positions);
            if change.previous.is_some() {
                let offsets = vec![((history.topic.clone(), history.partition), record.offset)];
                self.reports.push(Report { gap, offsets });
            } else {
                self.unknown_until_ms = self.unknown_until_ms.max(gap.to_ms);
            }
        }
    }

    fn are_accounted_for(&self, epoch: u64, positions: Range<u32>) -> bool {
        let estimated = self.estimated.get(&epoch).map_or(&[][..], Vec::as_slice);
        let mut remaining = without(positions, estimated).into_iter().flatten();
        remaining.all(|position| self.listed.contains_key(&(epoch, position)))
    }

    /// Returns the gaps. Each entry with `filled` withdraws one gap with the same bounds and cause.
    fn into_gaps(self) -> Vec<Period> {
        let (fills, gaps): (Vec<Report>, Vec<Report>) = self.reports.into_iter().partition(|report| report.gap.filled);
        let mut fills: Vec<ReportedGap> = fills.into_iter().map(|report| report.gap).collect();
        let mut periods = Vec::new();
        for Report { gap, offsets } in gaps {
            let withdraws = |fill: &ReportedGap| ReportedGap::new(fill.from_ms, fill.to_ms, fill.cause) == gap;
            let fill = fills.iter().position(withdraws).map(|index| fills.swap_remove(index));
            let state = PeriodState::Gap { cause: gap.cause, is_filled: fill.is_some() };
            let mut period = Period::new(gap.from_ms, gap.to_ms, state);
            for (partition, offset) in offsets {
                period.add_offset(partition, offset);
            }
            periods.push(period);
        }
        periods
    }
}

impl LedgerRecord {
    /// Returns the earliest start of a gap that is reported after this record.
    fn safe_start_ms(&self) -> u64 {
        if self.complete_through_ms > 0 { self.complete_through_ms } else { self.received_ms }
    }
}

/// Returns every record that the search has kept.
fn records(partitions: &[PartitionHistory]) -> impl Iterator<Item = &LedgerRecord> {
    partitions.iter().flat_map(|history| {
        let changes = history.changes.iter().flat_map(|change| change.previous.iter().chain([&change.record]));
        changes.chain(&history.last)
    })
}

/// Returns the time from the first record with a ledger, after all without one, to the latest "complete through" time.
fn ledger_period(partitions: &[PartitionHistory]) -> Range<u64> {
    let received_ms = |has_ledger: bool| {
        let matching = records(partitions).filter(move |record| record.gap_count.is_some() == has_ledger);
        matching.map(|record| record.received_ms)
    };
    let without_ledger_ms = received_ms(false).max().unwrap_or(0);
    let start = received_ms(true).min().unwrap_or(u64::MAX).max(without_ledger_ms);
    start..records(partitions).map(|record| record.complete_through_ms).max().unwrap_or(0)
}

/// Returns the periods between the last remaining record of each epoch and the first of the next.
fn between_epochs(partitions: &[PartitionHistory]) -> Vec<Range<u64>> {
    let epochs: BTreeSet<u64> = records(partitions).map(|record| record.epoch).collect();
    let of_epoch = |epoch: u64| records(partitions).filter(move |record| record.epoch == epoch);
    let between = |(earlier, later): (&u64, &u64)| {
        let start = of_epoch(*earlier).map(|record| record.complete_through_ms).max()?;
        Some(start..of_epoch(*later).map(LedgerRecord::latest_ms).min()?)
    };
    epochs.iter().zip(epochs.iter().skip(1)).filter_map(between).collect()
}

/// Merges the gaps of the same state that overlap or touch.
fn merge_adjacent(mut gaps: Vec<Period>) -> Vec<Period> {
    gaps.sort_by_key(|gap| gap.from_ms);
    let mut merged: Vec<Period> = Vec::new();
    for gap in gaps {
        match merged.iter_mut().rfind(|earlier| earlier.state == gap.state) {
            Some(earlier) if gap.from_ms <= earlier.to_ms.saturating_add(1) => {
                earlier.to_ms = earlier.to_ms.max(gap.to_ms);
                for (partition, offset) in gap.offsets {
                    earlier.add_offset(partition, offset);
                }
            }
            _ => merged.push(gap),
        }
    }
    merged
}

/// Returns the non-empty parts of `whole` that are in none of the `holes`.
fn without<T: Copy + Ord>(whole: Range<T>, holes: &[Range<T>]) -> Vec<Range<T>> {
    let mut holes: Vec<&Range<T>> = holes.iter().filter(|hole| hole.start <= hole.end).collect();
    holes.sort_by_key(|hole| hole.start);
    let mut parts = Vec::new();
    let mut start = whole.start;
    for hole in holes {
        parts.push(start..hole.start.min(whole.end));
        start = start.max(hole.end);
    }
    parts.push(start..whole.end);
    parts.retain(|part| part.start < part.end);
    parts
}

#[cfg(test)]
#[path = "timeline_test.rs"]
mod tests;
