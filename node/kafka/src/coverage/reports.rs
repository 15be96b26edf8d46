//! Collects the gaps that the records of all partitions report.
//!
//! Every partition repeats the stream's entries, so an entry is identified by its epoch and its position in that epoch.
//! A position that a record counts and no record lists exactly is never ignored: it becomes a wider gap or, if it is
//! older than the first record of its partition, unknown time.

use std::{collections::BTreeMap, ops::Range};

use twinfeed_writer::{
    completeness::{GapCause, ReportedGap},
    history::{Checkpoint, GapRecord, Intervals},
};

use super::search::{Change, LedgerRecord, PartitionHistory};

/// One entry, with the records that report it.
struct Report {
    gap: ReportedGap,
    offsets: Vec<((String, i32), i64)>,
}

/// The distinct entries of all partitions.
#[derive(Default)]
pub(super) struct Reports {
    reports: Vec<Report>,
    /// The index in `reports`, by epoch and position.
    listed: BTreeMap<(u64, u32), usize>,
    /// By epoch, the positions that no record lists exactly, and that have been accounted for.
    estimated: BTreeMap<u64, Intervals>,
    /// The epoch and position of the first entry after the baseline.
    first: (u64, u32),
    /// Entries that no record lists may concern any earlier time.
    pub(super) unknown_until_ms: u64,
}

impl Reports {
    /// `baseline` accounts for the entries before the records that have been searched.
    pub(super) fn of(partitions: &[PartitionHistory], baseline: Option<&Checkpoint>) -> Self {
        let mut changes: Vec<(&PartitionHistory, &Change)> =
            partitions.iter().flat_map(|history| history.changes.iter().map(move |change| (history, change))).collect();
        changes.sort_by_key(|(_, change)| (change.record.epoch, change.record.gap_count, change.record.latest_ms()));
        let mut reports = Self::default();
        if let Some(baseline) = baseline {
            reports.first = (baseline.epoch, baseline.gap_count);
            reports.estimated.entry(baseline.epoch).or_default().add(0..baseline.gap_count.into());
            reports.reports.extend(baseline.flagged.iter().map(|gap| Report { gap: *gap, offsets: Vec::new() }));
            changes.retain(|(_, change)| change.record.epoch >= baseline.epoch);
        }
        for (history, change) in &changes {
            reports.add_listed(history, change);
        }
        for (history, change) in &changes {
            reports.add_remainder(history, change);
        }
        for gap in baseline.iter().flat_map(|baseline| &baseline.unflagged) {
            if reports.reports.iter().all(|report| report.gap != *gap) {
                reports.reports.push(Report { gap: *gap, offsets: Vec::new() });
            }
        }
        reports
    }

    /// Adds the entries that the record lists exactly. The last one is the last that it counts.
    fn add_listed(&mut self, history: &PartitionHistory, change: &Change) {
        let record = &change.record;
        let mut position = record.gap_count;
        for entry in record.gaps.iter().rev() {
            position = position.and_then(|after| after.checked_sub(entry.weight()));
            if entry.merged.is_some() || position.is_some_and(|position| (record.epoch, position) < self.first) {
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
            self.estimated.entry(record.epoch).or_default().add(positions.start.into()..positions.end.into());
            if change.previous.is_some() {
                let offsets = vec![((history.topic.clone(), history.partition), record.offset)];
                self.reports.push(Report { gap, offsets });
            } else {
                self.unknown_until_ms = self.unknown_until_ms.max(gap.to_ms);
            }
        }
    }

    fn are_accounted_for(&self, epoch: u64, positions: Range<u32>) -> bool {
        let positions = u64::from(positions.start)..u64::from(positions.end);
        let remaining = self.estimated.get(&epoch).unwrap_or(&Intervals::default()).outside(positions);
        remaining.iter().flatten().all(|position| self.listed.contains_key(&(epoch, position as u32)))
    }

    /// Returns the entries whose epochs are known, each with its epoch.
    pub(super) fn by_epoch(&self) -> impl Iterator<Item = (u64, ReportedGap)> {
        self.listed.iter().map(|((epoch, _), index)| (*epoch, self.reports[*index].gap))
    }

    /// Returns the gaps. Each entry with `filled` withdraws one gap with the same bounds and cause.
    pub(super) fn into_gaps(self) -> Vec<GapRecord> {
        let (fills, gaps): (Vec<Report>, Vec<Report>) = self.reports.into_iter().partition(|report| report.gap.filled);
        let mut fills: Vec<ReportedGap> = fills.into_iter().map(|report| report.gap).collect();
        let mut records = Vec::new();
        for Report { gap, offsets } in gaps {
            let withdraws = |fill: &ReportedGap| ReportedGap::new(fill.from_ms, fill.to_ms, fill.cause) == gap;
            let fill = fills.iter().position(withdraws).map(|index| fills.swap_remove(index));
            let mut record = GapRecord { filled: fill.is_some(), ..gap.record() };
            for ((topic, partition), offset) in offsets {
                let first = record.offsets.entry(topic).or_default().entry(partition).or_insert(offset);
                *first = offset.min(*first);
            }
            records.push(record);
        }
        records
    }
}

impl LedgerRecord {
    /// Returns the earliest start of a gap that is reported after this record.
    fn safe_start_ms(&self) -> u64 {
        if self.complete_through_ms > 0 { self.complete_through_ms } else { self.received_ms }
    }
}
