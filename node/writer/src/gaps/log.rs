//! The entries of the header `tf.gap`: those that no committed record carries yet, and those that are still to be withdrawn.

use crate::completeness::{BatchCompleteness, GapCause, ReportedGap, SymbolGaps};

/// Maximum number of entries. Further gaps widen the last one.
const ENTRIES_MAX: usize = 64;
/// Maximum number of committed entries that can still be withdrawn.
const FLAGGED_MAX: usize = 128;

#[derive(Debug, Default)]
pub(crate) struct GapLog {
    /// Each gap, with the sequence of the last record before it.
    entries: Vec<(u64, ReportedGap)>,
    /// The number of entries, from the first on, that have been handed to the producer.
    sent: usize,
    /// The number of entries that this epoch has committed.
    committed: u32,
    /// What the records that were last handed to the producer say.
    batch: BatchCompleteness,
    /// Changes whenever the entries do.
    revision: u64,
    /// The gaps that committed records list and do not withdraw.
    flagged: Vec<ReportedGap>,
    /// The latest end of the gaps that new snapshots must follow, since [`Self::take_snapshots_due`].
    snapshots_due_after_ms: Option<u64>,
    pub(crate) symbol_gaps: SymbolGaps,
}

impl GapLog {
    pub(crate) fn new(symbol_gaps: SymbolGaps) -> Self {
        Self { symbol_gaps, ..Self::default() }
    }

    /// Adds a gap that follows the record with this sequence; with 0, the next record carries it.
    pub(crate) fn add(&mut self, gap: ReportedGap, after_sequence: u64) {
        self.revision += 1;
        if matches!(gap.cause, GapCause::BufferFull | GapCause::SpillDamaged | GapCause::RecordRejected) {
            // The lost records may be those that filled a gap.
            self.entries.extract_if(self.sent.., |(_, entry)| entry.filled).for_each(drop);
        }
        // A rejected record may be a snapshot, and then the next one would be rejected too.
        if !gap.filled && !self.symbol_gaps.contains(gap.cause) && gap.cause != GapCause::RecordRejected {
            self.snapshots_due_after_ms = self.snapshots_due_after_ms.max(Some(gap.to_ms));
        }
        let is_full = self.entries.len() >= ENTRIES_MAX;
        // Messages are dropped and rejected one at a time.
        let is_piecemeal = matches!(gap.cause, GapCause::BufferFull | GapCause::RecordRejected);
        let joins = |last: &ReportedGap| {
            let is_adjacent = is_piecemeal || (last.from_ms..=last.to_ms).contains(&gap.from_ms);
            is_full || last.cause == gap.cause && last.filled == gap.filled && is_adjacent
        };
        match self.entries[self.sent..].last_mut().filter(|(_, last)| joins(last)) {
            // Without space, a gap had better stay open than have another one marked as filled.
            Some(_) if is_full && gap.filled => {}
            Some((_, last)) => {
                last.from_ms = last.from_ms.min(gap.from_ms);
                last.to_ms = last.to_ms.max(gap.to_ms);
                last.filled &= gap.filled;
                if self.symbol_gaps.contains(last.cause) {
                    last.cause = gap.cause;
                }
            }
            None => self.entries.push((after_sequence, gap)),
        }
    }

    /// Returns the Unix time after which all symbols need new snapshots, if a consumer discards its books at a new entry.
    pub(crate) fn take_snapshots_due(&mut self) -> Option<u64> {
        self.snapshots_due_after_ms.take()
    }

    /// Withdraws a gap, in the transaction of the record that follows this sequence. Without space, the gap stays open.
    pub(crate) fn withdraw(&mut self, gap: ReportedGap, after_sequence: u64) {
        if self.entries.len() < ENTRIES_MAX {
            self.revision += 1;
            self.entries.push((after_sequence, ReportedGap { filled: true, ..gap }));
        }
    }

    /// Begins a new epoch, whose first record carries all gaps. The records that filled a gap may not have survived.
    pub(crate) fn begin_epoch(&mut self) {
        self.entries.retain(|(_, entry)| !entry.filled);
        for (after_sequence, _) in &mut self.entries {
            *after_sequence = 0;
        }
        self.sent = 0;
        self.committed = 0;
    }

    pub(crate) fn unwritten(&self) -> impl Iterator<Item = ReportedGap> {
        self.entries.iter().map(|(_, gap)| *gap)
    }

    /// Returns the entries that have not been handed to the producer.
    pub(crate) fn unsent(&self) -> impl Iterator<Item = ReportedGap> {
        self.unwritten().skip(self.sent)
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the last record before the next gap that lies beyond this sequence. A batch should end there, so that the
    /// first record after the gap carries it.
    pub(crate) fn next_boundary(&self, sequence: u64) -> Option<u64> {
        self.entries.iter().map(|(after, _)| *after).filter(|after| *after > sequence).min()
    }

    /// Limits a "complete through" time to what the topic itself shows: it does not pass a gap that no record carries.
    pub(crate) fn bound(&self, complete_through_ms: u64) -> u64 {
        self.unwritten().filter(|gap| !gap.filled).map(|gap| gap.from_ms).fold(complete_through_ms, u64::min)
    }

    /// Notes that the records up to this sequence are being handed to the producer.
    pub(crate) fn send(&mut self, last_sequence: u64, complete_through_ms: u64) {
        // A withdrawal must not go out before its records, even if a later gap is due.
        self.entries[self.sent..].sort_by_key(|(after, entry)| entry.filled && *after >= last_sequence);
        let due = self.entries.iter().rposition(|(after, _)| *after < last_sequence).map_or(0, |last| last + 1);
        self.sent = self.sent.max(due);
        self.batch = BatchCompleteness {
            complete_through_ms: self.bound(complete_through_ms),
            gap_count: self.committed.saturating_add(self.sent as u32),
            new_gaps: self.unwritten().take(self.sent).collect(),
            symbol_gaps: self.symbol_gaps,
        };
    }

    pub(crate) fn batch(&self) -> &BatchCompleteness {
        &self.batch
    }

    /// Notes that the records that were last handed to the producer are committed.
    pub(crate) fn committed(&mut self) {
        self.revision += self.sent as u64;
        self.committed = self.committed.saturating_add(self.sent as u32);
        for (_, entry) in self.entries.drain(..std::mem::take(&mut self.sent)) {
            apply(&mut self.flagged, entry);
        }
        self.flagged.drain(..self.flagged.len().saturating_sub(FLAGGED_MAX));
    }

    pub(crate) fn committed_count(&self) -> u32 {
        self.committed
    }

    pub(crate) fn flagged(&self) -> &[ReportedGap] {
        &self.flagged
    }

    /// Adds the gaps that the records of earlier epochs list.
    pub(crate) fn inherit_flagged(&mut self, gaps: &[ReportedGap]) {
        for gap in &gaps[gaps.len().saturating_sub(FLAGGED_MAX)..] {
            if !self.flagged.contains(gap) {
                self.flagged.push(*gap);
            }
        }
    }

    /// Returns the entries that have no withdrawal yet.
    pub(crate) fn open(&self) -> Vec<ReportedGap> {
        let mut open = self.flagged.clone();
        self.unwritten().for_each(|entry| apply(&mut open, entry));
        open
    }
}

/// Adds a gap, or removes the one that a withdrawal names.
fn apply(gaps: &mut Vec<ReportedGap>, entry: ReportedGap) {
    let gap = ReportedGap { filled: false, ..entry };
    if !entry.filled {
        gaps.push(gap);
    } else if let Some(index) = gaps.iter().position(|known| *known == gap) {
        gaps.remove(index);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_goes_with_the_first_record_after_it_and_holds_completeness_back_until_that_is_committed() {
        let gap = ReportedGap::new(100, 200, GapCause::NotSubscribed);
        let mut log = GapLog::default();
        log.add(gap, 7);
        assert_eq!(log.next_boundary(3), Some(7));

        let mut write = |last_sequence: u64, is_committed: bool| {
            log.send(last_sequence, 500);
            let BatchCompleteness { complete_through_ms, gap_count, new_gaps, .. } = log.batch().clone();
            if is_committed {
                log.committed();
            }
            (complete_through_ms, gap_count, new_gaps)
        };
        assert_eq!(write(7, true), (100, 0, vec![]));
        assert_eq!(write(9, false), (100, 1, vec![gap]));
        assert_eq!(write(9, true), (100, 1, vec![gap]), "an aborted transaction is repeated");
        assert_eq!(write(12, true), (500, 1, vec![]));
    }

    #[test]
    fn a_gap_of_the_whole_stream_makes_snapshots_due_even_in_a_log_that_is_full_of_gaps_of_symbols() {
        let mut log = GapLog::default();
        for from_ms in (0..1_000).step_by(10) {
            log.add(ReportedGap::new(from_ms, from_ms + 1, GapCause::SymbolRefused), 0);
        }
        assert_eq!(log.take_snapshots_due(), None);
        log.add(ReportedGap::new(2_000, 3_000, GapCause::NotSubscribed), 0);
        assert_eq!([log.take_snapshots_due(), log.take_snapshots_due()], [Some(3_000), None]);
        assert_eq!(log.unwritten().last().map(|gap| (gap.to_ms, gap.cause)), Some((3_000, GapCause::NotSubscribed)));
    }

    #[test]
    fn missing_numbers_make_all_snapshots_due_unless_they_concern_only_their_symbols() {
        let due = [SymbolGaps::default(), SymbolGaps::WithNumbers].map(|symbol_gaps| {
            let mut log = GapLog::new(symbol_gaps);
            log.add(ReportedGap::new(1, 2, GapCause::MissingNumbers), 0);
            log.take_snapshots_due()
        });
        assert_eq!(due, [Some(2), None]);
    }

    #[test]
    fn a_gap_is_withdrawn_only_with_the_last_record_that_fills_it() {
        let gap = ReportedGap::new(100, 200, GapCause::NotSubscribed);
        let later = ReportedGap::new(300, 400, GapCause::MissingNumbers);
        let withdrawn = |after: fn(&mut GapLog)| {
            let mut log = GapLog::default();
            log.withdraw(gap, 8);
            log.add(later, 0);
            log.send(8, 500);
            assert_eq!(log.batch().new_gaps, [later]);
            log.committed();
            after(&mut log);
            log.send(9, 500);
            log.batch().new_gaps.contains(&ReportedGap { filled: true, ..gap })
        };
        assert!(withdrawn(|_| {}));
        assert!(!withdrawn(GapLog::begin_epoch));
        assert!(!withdrawn(|log| log.add(ReportedGap::new(450, 450, GapCause::BufferFull), 0)));
    }

    #[test]
    fn many_gaps_take_bounded_space_and_stay_covered() {
        let mut log = GapLog::default();
        for number in 0..1_000 {
            log.add(ReportedGap::new(number * 10, number * 10 + 1, GapCause::NotSubscribed), number);
        }
        assert_eq!(log.unwritten().count(), ENTRIES_MAX);
        assert!((0..1_000).all(|number| log.unwritten().any(|gap| (gap.from_ms..=gap.to_ms).contains(&(number * 10)))));
    }
}
