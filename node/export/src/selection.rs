//! Decides which of a stream's rows belong to the period. Adjacent periods share no row, and leave none out. Pure.

use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
};

use twinfeed_kafka::checkpoints::CoverageRow;
use twinfeed_writer::{
    completeness::GapCause,
    history::{GapRecord, RecordOrder},
};

use super::{
    row::{Kind, Row},
    stream::{MARGIN_MS, Stream},
};

/// A snapshot that was received this soon after a bound may precede an update from before the bound.
const SNAPSHOT_DELAY_MS_MAX: u64 = 10_000;

/// Each symbol's last snapshot before the period.
pub(super) type FirstSnapshots = HashMap<String, RecordOrder>;

pub(super) struct Selection<'a> {
    stream: &'a Stream,
    gaps: &'a [CoverageRow],
    period: Range<u64>,
    first_snapshots: FirstSnapshots,
    /// The snapshots near a bound, until their symbols' next updates date them.
    undecided: HashMap<String, Row>,
    /// The number of filled rows without an event time, by the gap to which they are ascribed.
    undated: BTreeMap<Option<usize>, u64>,
    /// Near a bound: each symbol's last selected row of its book, and a later row that belongs to another period.
    book_rows: HashMap<String, (RecordOrder, Option<RecordOrder>)>,
    /// The places at which a book lacks such rows, because the venue has set its clock back across a bound.
    pub(super) breaks: Vec<CoverageRow>,
    /// Each symbol's last row before the period that is not filled, without its payload.
    pub(super) earlier: HashMap<String, Row>,
}

impl<'a> Selection<'a> {
    /// `gaps` are all gaps from the start of the period until now.
    pub(super) fn new(
        stream: &'a Stream,
        gaps: &'a [CoverageRow],
        period: Range<u64>,
        first_snapshots: FirstSnapshots,
    ) -> Self {
        let (undecided, undated, book_rows, breaks, earlier) = Default::default();
        Self { stream, gaps, period, first_snapshots, undecided, undated, book_rows, breaks, earlier }
    }

    /// Takes a partition's next row, and returns the symbol's rows that are now known to belong to the export.
    pub(super) fn take(&mut self, symbol: &str, mut row: Row) -> [Option<Row>; 2] {
        if row.kind == Kind::Filled && !row.is_dated() {
            let gap = self.gaps.iter().rposition(|gap| gap.written > 0 && gap.to_ms <= row.at_ms);
            *self.undated.entry(gap).or_default() += 1;
            row.at_ms = gap.map_or(0, |gap| self.gaps[gap].from_ms.midpoint(self.gaps[gap].to_ms));
        }
        let decides = self.undecided.contains_key(symbol) && self.stream.concerns_book(&row);
        let snapshot = decides.then(|| self.undecided.remove(symbol)).flatten();
        let snapshot = snapshot.map(|snapshot| Row { at_ms: snapshot.at_ms.min(row.at_ms), ..snapshot });
        let is_near = |bound_ms: u64| row.at_ms.checked_sub(bound_ms).is_some_and(|ms| ms < SNAPSHOT_DELAY_MS_MAX);
        let row = if row.kind == Kind::Snapshot && (is_near(self.period.start) || is_near(self.period.end)) {
            self.undecided.insert(symbol.to_owned(), row)
        } else {
            Some(row)
        };
        [snapshot, row].map(|row| row.filter(|row| self.selects(symbol, row)))
    }

    fn selects(&mut self, symbol: &str, row: &Row) -> bool {
        let belongs = self.belongs(symbol, row);
        if row.at_ms < self.period.start && row.kind != Kind::Filled {
            let row = Row { payload: None, ..*row };
            match self.earlier.get_mut(symbol) {
                Some(last) if last.order < row.order => *last = row,
                Some(_) => {}
                None => drop(self.earlier.insert(symbol.to_owned(), row)),
            }
        }
        let is_near = [self.period.start, self.period.end].iter().any(|ms| ms.abs_diff(row.at_ms) < MARGIN_MS);
        if !is_near || !self.stream.latest.has_snapshots || !self.stream.concerns_book(row) {
            return belongs;
        }
        match self.book_rows.get_mut(symbol) {
            Some((last, skipped)) if !belongs => *skipped = skipped.or((*last < row.order).then_some(row.order)),
            Some((last, skipped)) => {
                if let Some(after_record) = skipped.take().filter(|skipped| *skipped < row.order).map(Some) {
                    let symbols = [symbol.into()].into();
                    let gap = GapRecord::new(row.at_ms, row.at_ms + 1, GapCause::MissingUpdates);
                    let gap = GapRecord { symbols, after_record, ends_after_record: after_record, ..gap };
                    self.breaks.push(CoverageRow::of_gap(&gap));
                }
                *last = row.order;
            }
            None => self.book_rows.extend(belongs.then(|| (symbol.to_owned(), (row.order, None)))),
        }
        belongs
    }

    fn belongs(&self, symbol: &str, row: &Row) -> bool {
        let leads_in = || {
            self.first_snapshots.get(symbol).is_some_and(|first| row.order >= *first) && self.stream.concerns_book(row)
        };
        row.at_ms < self.period.end && (row.at_ms >= self.period.start || leads_in())
    }

    /// Returns the remaining rows.
    pub(super) fn finish(&mut self) -> Vec<(String, Row)> {
        self.undecided.drain().filter(|(_, row)| self.period.contains(&row.at_ms)).collect()
    }

    /// Returns whether filled rows without an event time may have got the wrong place. Each is ascribed to the last gap before
    /// it was fetched, which the gaps' own counts must confirm.
    pub(super) fn has_doubtful_places(&self) -> bool {
        let Range { start, end } = self.period;
        let mut own =
            self.gaps.iter().enumerate().filter(|(_, gap)| gap.written > 0 && gap.from_ms < end && start < gap.to_ms);
        !self.undated.is_empty()
            && own.any(|(index, gap)| {
                gap.from_ms < start || end < gap.to_ms || self.undated.get(&Some(index)) != Some(&gap.written)
            })
    }
}
