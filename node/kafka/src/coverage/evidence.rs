//! Decides what the headers of a stream's records prove.
//!
//! A period is shown by a run of records in which every entry is accounted for. The gap count does that within an epoch.
//! Between two epochs nothing counts the entries, so a run continues only if no record can have been removed there.

use std::{collections::BTreeSet, ops::Range};

use twinfeed_writer::{
    completeness::GapCause,
    history::{CLOCK_TOLERANCE_MS, Checkpoint, GapRecord, History, Intervals},
};

use super::{
    reports::Reports,
    search::{LedgerRecord, PartitionHistory},
};

/// How far a writer's clock is assumed to be behind at most. Its records do not show that, and their times may then lie before a
/// gap that only removed records have listed.
const CLOCK_BEHIND_MS_MAX: u64 = 120_000;

/// What the headers say. Times are Unix milliseconds.
#[derive(Debug, Clone, Default)]
pub(crate) struct Evidence {
    /// Every message of these periods is in the topic or in one of the gaps.
    pub(crate) shown: Intervals,
    pub(crate) listed: Vec<GapRecord>,
    /// The outages that begin before a time through which an earlier epoch has shown the stream, each with that time.
    pub(super) overstated: Vec<(Range<u64>, u64)>,
    /// The latest credible time through which a record calls the stream complete, and at which one was written.
    pub(super) through_ms: Option<u64>,
    pub(super) written_ms: Option<u64>,
}

/// One record, or the checkpoint before all records.
#[derive(Clone, Copy)]
struct Sample {
    epoch: u64,
    clock_ms: u64,
    through_ms: u64,
    /// `None` unless a subscription has delivered it.
    received_ms: Option<u64>,
    has_ledger: bool,
}

/// Returns the latest checkpoint of an epoch before `epoch_end` after whose offsets the records from `from_ms` on lie.
pub(crate) fn baseline(history: &History, from_ms: u64, epoch_end: u64, now_ms: u64) -> Option<Checkpoint> {
    let earlier = || history.checkpoints.values().filter(|it| it.epoch < epoch_end && it.is_credible(now_ms));
    let latest = earlier().rfind(|it| !it.complete.is_empty() && it.through_ms.is_some_and(|ms| ms <= from_ms));
    latest.cloned().or_else(|| {
        let first = earlier().find(|it| it.began_ms.is_some_and(|ms| ms <= from_ms))?;
        let end_offsets = first.start_offsets.clone();
        Some(Checkpoint { epoch: first.epoch, through_ms: first.began_ms, end_offsets, ..Checkpoint::default() })
    })
}

impl Evidence {
    /// Evaluates partitions that have been searched from the offsets of `baseline`. `may_lack_records` says that compaction
    /// may have removed every record that reported a gap.
    pub(crate) fn of(
        partitions: &[PartitionHistory],
        baseline: Option<&Checkpoint>,
        may_lack_records: bool,
        now_ms: u64,
    ) -> Self {
        let reports = Reports::of(partitions, baseline);
        let samples = samples(partitions, baseline);
        let (credible, floors) = credible(&samples, now_ms);
        // A trimmed partition has lost nothing after its first remaining record.
        let first_epoch = |it: &PartitionHistory| it.changes.first().map_or(u64::MAX, |first| first.record.epoch);
        let trimmed = partitions.iter().filter(|it| it.is_trimmed).map(first_epoch);
        let intact_epoch = if may_lack_records { u64::MAX } else { trimmed.max().unwrap_or(0) };

        let mut evidence = Self::default();
        let margin_ms = if partitions.iter().any(|it| it.is_trimmed) { CLOCK_BEHIND_MS_MAX } else { 0 };
        let after_margin = |at_ms: u64| if at_ms == 0 { 0 } else { at_ms.saturating_add(margin_ms) };
        let mut run: Option<(u64, u64)> = baseline.and_then(|it| Some((it.epoch, it.through_ms?)));
        for ((sample, is_credible), floor_ms) in samples.iter().zip(&credible).zip(floors) {
            if !is_credible || !sample.has_ledger {
                run = None;
                continue;
            }
            let continued = run.filter(|(epoch, _)| *epoch == sample.epoch || *epoch >= intact_epoch);
            let from_ms = continued.map_or(after_margin(sample.clock_ms), |(_, from_ms)| from_ms).max(floor_ms);
            run = Some((sample.epoch, from_ms));
            evidence.shown.add(from_ms.max(after_margin(reports.unknown_until_ms))..sample.through_ms);
            evidence.through_ms = evidence.through_ms.max(Some(sample.through_ms).filter(|ms| *ms > 0));
            evidence.written_ms = evidence.written_ms.max(Some(sample.clock_ms));
        }
        for (epoch, gap) in reports.by_epoch().filter(|(_, gap)| gap.cause == GapCause::NotSubscribed && !gap.filled) {
            let earlier = samples.iter().zip(&credible).filter(|(it, is_credible)| **is_credible && it.epoch < epoch);
            let through_ms =
                earlier.map(|(it, _)| it.through_ms).max().filter(|ms| gap.from_ms < *ms && *ms < gap.to_ms);
            evidence.overstated.extend(through_ms.map(|through_ms| (gap.from_ms..gap.to_ms, through_ms)));
        }
        evidence.listed = reports.into_gaps();
        for estimated in evidence.listed.iter().filter(|gap| gap.cause == GapCause::Unknown) {
            evidence.shown.remove(estimated.to_ms..after_margin(estimated.to_ms));
        }
        evidence
    }

    /// Adds the gaps to a history, and what has been shown of the periods that were searched.
    pub(crate) fn add_to(&self, history: &mut History, searched: &Intervals) {
        history.shown = searched.iter().flat_map(|period| self.shown.within(period)).collect();
        // An owner leaves a period out of its checkpoint because of a gap, even if no record of that remains.
        for complete in history.checkpoints.values().filter(|it| it.part > 0).map(|it| &it.complete) {
            complete
                .iter()
                .zip(complete.iter().skip(1))
                .for_each(|(earlier, later)| history.shown.remove(earlier.end..later.start));
        }
        history.listed.clone_from(&self.listed);
    }
}

/// Returns the baseline and every later record that the search has kept, in the order in which they were written.
fn samples(partitions: &[PartitionHistory], baseline: Option<&Checkpoint>) -> Vec<Sample> {
    let kept = partitions.iter().flat_map(|history| {
        let changes = history.changes.iter().flat_map(|change| change.previous.iter().chain([&change.record]));
        changes.chain(&history.last)
    });
    let baseline = baseline.and_then(|it| Some((it.epoch, it.through_ms?)));
    // A partition without an offset in the baseline is searched from before it.
    let is_later = |it: &&LedgerRecord| {
        baseline.is_none_or(|(epoch, through_ms)| (it.epoch, it.complete_through_ms) > (epoch, through_ms))
    };
    let mut records: Vec<&LedgerRecord> = kept.filter(is_later).collect();
    records.sort_by_key(|record| (record.epoch, record.gap_count, record.sequence));
    let first =
        baseline.map(|(epoch, ms)| Sample { epoch, clock_ms: ms, through_ms: ms, received_ms: None, has_ledger: true });
    let others = records.into_iter().map(|record| Sample {
        epoch: record.epoch,
        clock_ms: record.clock_ms(),
        through_ms: record.complete_through_ms,
        received_ms: record.is_delivered.then_some(record.received_ms),
        has_ledger: record.gap_count.is_some(),
    });
    first.into_iter().chain(others).collect()
}

/// Returns for each sample whether its clock can be believed, and the earliest time for which it can vouch.
///
/// If a message was received before a time that was already called complete, one of two clocks is wrong, and it is unknown
/// which and since when. The earlier records of the epoch that has made the claim then vouch for nothing, and the later
/// records only for the time after it.
fn credible(samples: &[Sample], now_ms: u64) -> (Vec<bool>, Vec<u64>) {
    let is_ahead = |it: &&Sample| it.clock_ms > now_ms.saturating_add(CLOCK_TOLERANCE_MS);
    let mut doubted: BTreeSet<u64> = BTreeSet::new();
    let mut credible = vec![true; samples.len()];
    let mut received_ms = u64::MAX;
    for (sample, is_credible) in samples.iter().zip(&mut credible).rev() {
        if is_ahead(&sample) || sample.through_ms > received_ms.saturating_add(CLOCK_TOLERANCE_MS) {
            doubted.insert(sample.epoch);
        }
        *is_credible = !doubted.contains(&sample.epoch);
        received_ms = received_ms.min(sample.received_ms.unwrap_or(u64::MAX));
    }
    let floors = samples.iter().zip(&credible).scan(0, |floor_ms, (sample, is_credible)| {
        // The present time proves that clock wrong, so it casts no doubt on the later ones.
        if !is_credible && !is_ahead(&sample) {
            *floor_ms = sample.through_ms.max(*floor_ms);
        }
        Some(*floor_ms)
    });
    let floors = floors.collect();
    (credible, floors)
}
