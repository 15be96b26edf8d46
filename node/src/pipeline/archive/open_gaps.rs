//! A stream's open gaps, and when each is next tried. Pure. Times are Unix milliseconds.

use std::collections::BTreeMap;

use twinfeed_writer::{
    Backoff,
    completeness::{BatchCompleteness, GapCause, ReportedGap},
};

use super::Period;

const RETRY: Backoff = Backoff::from_millis(2_000, 600_000);
/// Gaps that are at most this far apart are filled with the same requests.
const NEAR_MS: u64 = 10_000;
/// The maximum number of gaps that are filled together. Their withdrawals must fit into one record's header.
const TOGETHER_MAX: usize = 32;

#[derive(Debug, Default)]
pub(in crate::pipeline) struct OpenGaps {
    /// The gaps that records list and do not withdraw.
    listed: Vec<ReportedGap>,
    /// The gaps and withdrawals that wait for a record. On a quiet feed, that can take long.
    unsent: Vec<ReportedGap>,
    /// The number of entries of this epoch that `listed` accounts for.
    gap_count: u32,
    /// By its bounds, when a gap that has been tried is due again, and the delay before that.
    retries: BTreeMap<(u64, u64), (u64, u64)>,
}

impl OpenGaps {
    /// Adds the gaps that were read from the topics. Those that this owner has written are known already.
    pub(super) fn found(&mut self, mut gaps: Vec<ReportedGap>) {
        gaps.retain(|gap| !self.listed.contains(gap));
        self.listed.extend(gaps);
    }

    /// Notes the entries of a write. A repeated write lists those of the earlier attempt again.
    pub(in crate::pipeline) fn written(&mut self, batch: &BatchCompleteness) {
        let unknown = batch.gap_count.saturating_sub(self.gap_count) as usize;
        self.gap_count = batch.gap_count;
        for entry in &batch.new_gaps[batch.new_gaps.len().saturating_sub(unknown)..] {
            apply(&mut self.listed, *entry);
        }
    }

    /// Replaces the entries that wait for a record, and returns whether they have changed.
    pub(in crate::pipeline) fn set_unsent(&mut self, entries: Vec<ReportedGap>) -> bool {
        let has_changed = self.unsent != entries;
        self.unsent = entries;
        has_changed
    }

    /// Returns the open gaps that an archive can fill, by their start. Kafka would reject the same records again.
    fn open(&self) -> Vec<ReportedGap> {
        let mut gaps = self.listed.clone();
        self.unsent.iter().for_each(|entry| apply(&mut gaps, *entry));
        gaps.retain(|gap| gap.cause != GapCause::RecordRejected);
        gaps.sort_by_key(|gap| *period_of(gap).start());
        gaps
    }

    /// Forgets the gaps that had ended before this time.
    pub(super) fn forget_before(&mut self, at_ms: u64) {
        self.listed.retain(|gap| gap.to_ms >= at_ms);
        let open = self.open();
        self.retries.retain(|bounds, _| open.iter().any(|gap| (gap.from_ms, gap.to_ms) == *bounds));
    }

    fn due_ms(&self, gap: &ReportedGap) -> u64 {
        self.retries.get(&(gap.from_ms, gap.to_ms)).map_or(0, |(due_ms, _)| *due_ms)
    }

    /// Returns when the next gap is due, and the period of that gap and of those near it that are due by `now_ms`.
    pub(super) fn next(&self, now_ms: u64) -> Option<(u64, Period)> {
        let open = self.open();
        let (index, first) = open.iter().enumerate().min_by_key(|(_, gap)| self.due_ms(gap).max(now_ms))?;
        let (from_ms, mut to_ms) = period_of(first).into_inner();
        for gap in open[index..].iter().filter(|gap| self.due_ms(gap) <= now_ms).take(TOGETHER_MAX) {
            let period = period_of(gap);
            if *period.start() <= to_ms + NEAR_MS {
                to_ms = to_ms.max(*period.end());
            }
        }
        Some((self.due_ms(first), from_ms..=to_ms))
    }

    /// Returns the open gaps that lie within a period.
    pub(super) fn within(&self, period: &Period) -> Vec<ReportedGap> {
        self.open().into_iter().filter(|gap| period.contains(&gap.from_ms) && period.contains(&gap.to_ms)).collect()
    }

    /// Notes that these gaps have been tried. Those that stay open are tried again, each time after a longer delay.
    pub(super) fn tried(&mut self, gaps: &[ReportedGap], now_ms: u64) {
        for gap in gaps {
            let bounds = (gap.from_ms, gap.to_ms);
            let delay_ms = self.retries.get(&bounds).map_or(RETRY.delay_ms(0), |(_, last_ms)| RETRY.after_ms(*last_ms));
            self.retries.insert(bounds, (now_ms + delay_ms, delay_ms));
        }
    }
}

/// Returns the period of a gap. Its bounds can be receive times of different nodes, so they may be reversed.
fn period_of(gap: &ReportedGap) -> Period {
    gap.from_ms.min(gap.to_ms)..=gap.from_ms.max(gap.to_ms)
}

/// Adds a gap, or removes the one that a withdrawal names.
fn apply(gaps: &mut Vec<ReportedGap>, entry: ReportedGap) {
    let gap = ReportedGap::new(entry.from_ms, entry.to_ms, entry.cause);
    if !entry.filled {
        gaps.push(gap);
    } else if let Some(index) = gaps.iter().position(|known| *known == gap) {
        gaps.swap_remove(index);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gap(from_ms: u64, to_ms: u64) -> ReportedGap {
        ReportedGap::new(from_ms, to_ms, GapCause::NotSubscribed)
    }

    fn withdrawal(from_ms: u64, to_ms: u64) -> ReportedGap {
        let mut entry = gap(from_ms, to_ms);
        entry.filled = true;
        entry
    }

    fn write(gaps: &mut OpenGaps, gap_count: u32, entries: &[ReportedGap]) {
        let mut batch = BatchCompleteness::default();
        batch.gap_count = gap_count;
        batch.new_gaps = entries.to_vec();
        gaps.written(&batch);
    }

    #[test]
    fn a_gap_is_open_from_its_report_until_its_withdrawal_and_again_if_that_is_lost() {
        let mut gaps = OpenGaps::default();
        gaps.set_unsent(vec![gap(1, 2)]);
        assert_eq!(gaps.open(), [gap(1, 2)], "no record has followed yet");
        gaps.set_unsent(Vec::new());
        write(&mut gaps, 1, &[gap(1, 2)]);
        write(&mut gaps, 1, &[gap(1, 2)]);
        gaps.found(vec![gap(1, 2), ReportedGap::new(5, 6, GapCause::RecordRejected)]);
        assert_eq!(gaps.open(), [gap(1, 2)]);
        gaps.set_unsent(vec![withdrawal(1, 2)]);
        assert_eq!(gaps.open(), []);
        gaps.set_unsent(Vec::new());
        assert_eq!(gaps.open(), [gap(1, 2)]);
        write(&mut gaps, 2, &[withdrawal(1, 2)]);
        assert_eq!(gaps.open(), []);
    }

    #[test]
    fn near_gaps_are_filled_together_and_one_that_fails_does_not_delay_the_others() {
        let mut gaps = OpenGaps::default();
        gaps.found(vec![gap(90_000, 91_000), gap(1_000, 2_000), gap(9_000, 10_000)]);
        assert_eq!(gaps.next(100_000), Some((0, 1_000..=10_000)));
        let first = gaps.within(&(1_000..=10_000));
        gaps.tried(&first, 100_000);
        assert_eq!(gaps.next(100_000), Some((0, 90_000..=91_000)));
        write(&mut gaps, 1, &[withdrawal(90_000, 91_000)]);
        assert_eq!(gaps.next(102_000), Some((102_000, 1_000..=10_000)));
        gaps.tried(&first, 102_000);
        assert_eq!(gaps.next(102_000).map(|(due_ms, _)| due_ms), Some(106_000));
        gaps.forget_before(50_000);
        assert_eq!(gaps.next(200_000), None);
        gaps.found(vec![gap(70_005, 70_000)]);
        assert_eq!(gaps.next(200_000), Some((0, 70_000..=70_005)));
    }
}
