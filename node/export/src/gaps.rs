//! Relates rows to the gaps of their stream. Pure.

use std::{collections::HashMap, ops::Range};

use twinfeed_kafka::{checkpoints::CoverageRow, coverage::PeriodState, verdict::names_symbol};
use twinfeed_writer::{
    completeness::GapCause,
    history::{GapRecord, Intervals, RecordOrder},
};

use super::{
    row::{Kind, Row},
    stream::MARGIN_MS,
};

/// A connection that still has a removed symbol usually ends within this time.
const ROLLOUT_MS: u64 = 15_000;
/// Clocks that differ by at most this much count as equal.
const CLOCKS_APART_MS: u64 = 500;

pub(super) fn is_gap(period: &CoverageRow) -> bool {
    matches!(period.state, PeriodState::Gap { .. })
}

pub(super) fn concerns(gap: &CoverageRow, symbol: &str) -> bool {
    symbol.is_empty() || gap.symbols.is_empty() || gap.symbols.iter().any(|name| names_symbol(name, symbol))
}

/// Returns a gap for each time at which a stream has stopped having a symbol. The gap ends early, because the symbol's first
/// snapshot precedes the time from which all connections have the symbol again.
pub(super) fn absences(subscribed: &Intervals) -> Vec<CoverageRow> {
    let next_starts = subscribed.iter().skip(1).map(|period| Some(period.start)).chain([None]);
    let absences = subscribed.iter().zip(next_starts).filter(|(period, _)| period.end < u64::MAX);
    let gap = |(period, next_ms): (Range<u64>, Option<u64>)| {
        let to_ms = next_ms.map_or(u64::MAX, |next_ms| period.end.midpoint(next_ms).min(period.end + ROLLOUT_MS));
        CoverageRow::of_gap(&GapRecord::new(period.end, to_ms, GapCause::SymbolLate))
    };
    absences.map(gap).collect()
}

/// Returns whether a row that is not filled was written after all that the gap lacks.
pub(super) fn follows(row: &Row, gap: &CoverageRow) -> bool {
    !gap.is_open && gap.last_break.map_or(row.received_us / 1_000 >= gap.to_ms, |last| row.order > last)
}

/// Returns whether a row that is not filled was written before all that the gap lacks.
fn precedes(row: &Row, gap: &CoverageRow) -> bool {
    gap.after_record.map_or(row.received_us / 1_000 <= gap.from_ms, |last| row.order <= last)
}

/// The first record of each of a stream's subscriptions.
#[derive(Default)]
pub(super) struct FirstRecords(HashMap<u64, RecordOrder>);

impl FirstRecords {
    pub(super) fn note(&mut self, subscription: u64, order: RecordOrder) {
        if subscription != 0 {
            self.0.entry(subscription).and_modify(|first| *first = order.min(*first)).or_insert(order);
        }
    }

    /// Finds the records between which a gap's messages are missing. An outage is reported until the new subscription has certainly
    /// taken effect, but a symbol lacks nothing after its first message there, which may be its only snapshot. If no new subscription
    /// follows the first report, the loss was noticed late, and only the gap's time says where it begins.
    pub(super) fn locate(&self, gap: &mut CoverageRow) {
        let Some((first, last)) = gap.after_record.zip(gap.last_break) else { return };
        let changes = self.0.values().map(|&(epoch, sequence)| (epoch, sequence.saturating_sub(1)));
        match changes.filter(|after| (first..=last).contains(after)).max() {
            Some(after) => gap.last_break = Some(after),
            None => gap.after_record = None,
        }
    }
}

/// Follows one symbol of one stream through its gaps, and finds the periods in which its book cannot be rebuilt.
pub(super) struct Continuity<'a> {
    /// The gaps that no row has followed yet, latest first.
    ahead: Vec<&'a CoverageRow>,
    /// The time of its last row.
    last_ms: Option<u64>,
    /// Its rows continue those of an earlier file.
    is_continued: bool,
    invalid_since_ms: Option<u64>,
    invalid: Intervals,
}

impl<'a> Continuity<'a> {
    pub(super) fn new(gaps: impl IntoIterator<Item = &'a CoverageRow>, symbol: &str) -> Self {
        // Any other filled gap may still lack the kinds of message that the archive does not have.
        let repaired = PeriodState::Gap { cause: GapCause::MissingNumbers, is_filled: true };
        let mut ahead: Vec<_> = gaps.into_iter().filter(|gap| gap.state != repaired && concerns(gap, symbol)).collect();
        ahead.sort_by_key(|gap| std::cmp::Reverse(gap.from_ms));
        Self { ahead, last_ms: None, is_continued: false, invalid_since_ms: Some(0), invalid: Intervals::default() }
    }

    /// Lets the first row report a gap too, as a part of a dataset must. `earlier` is the last row since `since_ms` that
    /// precedes the period.
    pub(super) fn continue_from(&mut self, earlier: Option<&Row>, since_ms: u64) {
        self.ahead.retain(|gap| gap.to_ms >= since_ms && earlier.is_none_or(|row| !follows(row, gap)));
        self.is_continued = true;
    }

    /// Takes the next row, and returns whether messages may be missing between it and the last one that is not filled.
    pub(super) fn take(&mut self, row: &Row) -> bool {
        if row.kind == Kind::Filled {
            return false;
        }
        let near_ms = row.received_us / 1_000 + MARGIN_MS;
        let near = self.ahead.iter().rposition(|gap| gap.from_ms > near_ms).map_or(0, |far| far + 1);
        let (mut is_after_gap, mut is_in_gap) = (false, false);
        for gap in self.ahead[near..].iter().filter(|gap| follows(row, gap) || !precedes(row, gap)) {
            is_after_gap = true;
            is_in_gap |= !follows(row, gap);
            self.invalid_since_ms = Some(self.invalid_since_ms.unwrap_or(u64::MAX).min(gap.from_ms));
        }
        self.ahead.extract_if(near.., |gap| follows(row, gap)).for_each(drop);
        if let Some(since_ms) = self.invalid_since_ms.take_if(|_| row.kind == Kind::Snapshot && !is_in_gap) {
            // A snapshot is dated by a node's clock, which may be behind the venue's.
            let later_ms = self.last_ms.filter(|last_ms| *last_ms > row.at_ms + CLOCKS_APART_MS);
            self.invalid.add(since_ms..later_ms.map_or(row.at_ms, |last_ms| last_ms + 1));
        }
        (self.last_ms.replace(row.at_ms).is_some() || self.is_continued) && is_after_gap
    }

    pub(super) fn has_book(&self) -> bool {
        self.invalid_since_ms.is_none()
    }

    /// Returns whether its book is valid, and no gap follows until this time.
    pub(super) fn has_book_until(&self, at_ms: u64) -> bool {
        self.has_book() && self.ahead.last().is_none_or(|next| next.from_ms > at_ms)
    }

    /// Notes that updates are missing after this time.
    pub(super) fn break_book(&mut self, since_ms: u64) {
        self.invalid_since_ms.get_or_insert(since_ms);
    }

    pub(super) fn without_book(mut self, period: &Range<u64>) -> Vec<Range<u64>> {
        let since_ms = self.ahead.iter().map(|gap| gap.from_ms).chain(self.invalid_since_ms).min();
        self.invalid.extend(since_ms.map(|since_ms| since_ms..u64::MAX));
        self.invalid.within(period.clone()).collect()
    }
}
