//! Merges the rows that several streams have of one symbol.
//!
//! Streams of different definitions, such as those of trades and of books, are only ordered by time. Streams of one definition
//! have the same messages while the symbol moves from one to the other, and each message is then kept once. A book is taken from
//! one stream at a time, and changes over at the new stream's first snapshot.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    io,
    ops::Range,
};

use twinfeed_kafka::verdict::MessageKind;
use twinfeed_writer::history::Intervals;

use super::{
    checks::NumberCheck,
    gaps::Continuity,
    order::Series,
    row::{Kind, Row},
    stream::Stream,
};

/// Two streams' copies of a message are dated at most this far apart.
const COPIES_APART_MS_MAX: u64 = 120_000;

/// One stream's rows of the symbol.
pub(super) struct Source<'a> {
    index: usize,
    stream: &'a Stream,
    series: Series<'a>,
    continuity: Continuity<'a>,
    /// Its next two rows.
    ahead: [Option<Row>; 2],
    group: usize,
}

impl<'a> Source<'a> {
    pub(super) fn new(
        index: usize,
        stream: &'a Stream,
        mut series: Series<'a>,
        continuity: Continuity<'a>,
    ) -> io::Result<Self> {
        Ok(Self { index, stream, ahead: [series.next()?, series.next()?], series, continuity, group: 0 })
    }

    /// Returns the place of its next row. A snapshot that another stream's updates lead up to stands just before its own next update.
    fn next_ms(&self, is_shared: bool) -> Option<(u64, bool)> {
        let [Some(next), after] = &self.ahead else { return None };
        let is_waiting = is_shared && next.kind == Kind::Snapshot;
        let update = after.as_ref().filter(|after| is_waiting && self.stream.concerns_book(after));
        Some((update.unwrap_or(next).at_ms, is_waiting))
    }
}

/// The sources of one definition.
#[derive(Default)]
struct Group {
    /// More than one of them has rows.
    is_shared: bool,
    /// How often each source has had a recent message, and when those messages are forgotten.
    copies: HashMap<u64, BTreeMap<usize, u32>>,
    expiries: VecDeque<(u64, u64)>,
    /// The source from which the book is taken.
    leader: Option<usize>,
    /// The number of the last update that the valid book contains, and the time of its last row.
    book: Option<(u64, u64)>,
    numbers: NumberCheck,
}

impl Group {
    /// Returns whether a source's row is a copy of one that another source has had.
    fn is_copy(&mut self, source: usize, row: &Row) -> bool {
        while let Some((_, old)) = self.expiries.pop_front_if(|(at_ms, _)| *at_ms + COPIES_APART_MS_MAX < row.at_ms) {
            self.copies.remove(&old);
        }
        let counts = self.copies.entry(row.fingerprint).or_default();
        self.expiries.extend(counts.is_empty().then_some((row.at_ms, row.fingerprint)));
        let most = counts.values().max().copied().unwrap_or(0);
        let own = counts.entry(source).or_default();
        *own += 1;
        *own <= most
    }
}

pub(super) struct MergedRow {
    /// The index of its stream.
    pub(super) stream: usize,
    pub(super) is_after_gap: bool,
    pub(super) row: Row,
}

pub(super) struct Merge<'a> {
    sources: Vec<Source<'a>>,
    groups: Vec<Group>,
    /// The source of the last row, which wins a tie.
    last: usize,
    /// The times of the updates that do not join their book.
    pub(super) breaks_ms: Vec<u64>,
}

impl<'a> Merge<'a> {
    pub(super) fn new(mut sources: Vec<Source<'a>>) -> Self {
        let names: Vec<&str> = sources.iter().map(|source| source.stream.group()).collect();
        let mut groups: Vec<Group> = names.iter().map(|_| Group::default()).collect();
        let mut has_rows = vec![false; groups.len()];
        for source in &mut sources {
            source.group = names.iter().position(|name| *name == source.stream.group()).unwrap_or(0);
            if source.ahead[0].is_some() {
                groups[source.group].is_shared |= std::mem::replace(&mut has_rows[source.group], true);
            }
        }
        Self { sources, groups, last: 0, breaks_ms: Vec::new() }
    }

    pub(super) fn next(&mut self) -> io::Result<Option<MergedRow>> {
        loop {
            let places = self.sources.iter().enumerate().filter_map(|(index, source)| {
                let is_shared = self.groups[source.group].is_shared;
                Some((source.next_ms(is_shared)?, !is_shared || index != self.last, index))
            });
            let Some((.., index)) = places.min() else { return Ok(None) };
            let index = self.snapshot_before(index).unwrap_or(index);
            let source = &mut self.sources[index];
            let after = std::mem::replace(&mut source.ahead[1], source.series.next()?);
            let Some(row) = std::mem::replace(&mut source.ahead[0], after) else { continue };
            let (stream, had_book) = (source.index, source.continuity.has_book());
            let (is_after_gap, group) = (source.continuity.take(&row), source.group);
            // Another source of the group has supplied what this source lacks.
            let mut others = self.sources.iter().filter(|it| it.group == group && it.index != stream);
            let is_after_gap = is_after_gap && !others.any(|it| it.continuity.has_book_until(row.at_ms));
            if !self.groups[group].is_shared || self.is_kept(index, &row, had_book) {
                self.last = index;
                self.check(index, &row);
                return Ok(Some(MergedRow { stream, is_after_gap, row }));
            }
        }
    }

    /// Returns another source whose next rows are a snapshot and a copy of this source's next row. The snapshot must come first,
    /// or that update would be needed twice.
    fn snapshot_before(&self, index: usize) -> Option<usize> {
        let Source { ahead, group, .. } = &self.sources[index];
        let next = ahead[0].as_ref().filter(|next| next.kind != Kind::Snapshot && self.groups[*group].is_shared)?;
        self.sources.iter().position(|other| {
            let [Some(snapshot), Some(update)] = &other.ahead else { return false };
            other.group == *group && snapshot.kind == Kind::Snapshot && update.fingerprint == next.fingerprint
        })
    }

    /// Decides about a row of a shared group.
    fn is_kept(&mut self, index: usize, row: &Row, had_book: bool) -> bool {
        let Source { stream, continuity, group, .. } = &self.sources[index];
        let group = &mut self.groups[*group];
        // Where a stream does not tell the kinds apart, only its trades have numbers.
        let is_trade = !stream.is_of(row, MessageKind::Books)
            || stream.is_of(row, MessageKind::Trades) && stream.number(row).is_some();
        if is_trade {
            return !group.is_copy(index, row);
        }
        let leader = group.leader.filter(|leader| *leader != index).map(|leader| &self.sources[leader].continuity);
        let is_new_book = row.kind == Kind::Snapshot && !had_book && continuity.has_book();
        if !is_new_book && leader.is_some_and(|leader| leader.has_book_until(row.at_ms)) {
            return false;
        }
        if continuity.has_book() {
            group.leader = Some(index);
        }
        // The new book needs all its updates, even if the former stream has had one of them.
        let is_copy = group.is_copy(index, row);
        row.kind == Kind::Snapshot || !is_copy || leader.is_none() && continuity.has_book()
    }

    fn check(&mut self, index: usize, row: &Row) {
        let Source { stream, continuity, group, .. } = &mut self.sources[index];
        let group = &mut self.groups[*group];
        if let Some(number) =
            stream.has_dense_numbers.then(|| stream.number(row)).flatten().filter(|_| row.kind != Kind::Snapshot)
        {
            group.numbers.note(number, row.at_ms);
        }
        if !continuity.has_book() {
            group.book = group.book.filter(|_| group.leader.is_some_and(|leader| leader != index));
        } else if row.kind == Kind::Snapshot {
            group.book = stream.book_number(row).map(|number| (number, row.at_ms));
        } else if let Some((known, last_ms)) = group.book
            && let Some((first, last)) = stream.update_numbers(row)
        {
            group.book = (first <= known.saturating_add(1)).then_some((last.max(known), row.at_ms));
            if group.book.is_none() {
                continuity.break_book(last_ms);
                self.breaks_ms.push(row.at_ms);
            }
        }
    }

    /// Returns what is wrong with the sequence numbers of the rows so far.
    pub(super) fn contradiction(&self, is_certain: impl Fn(Range<u64>) -> bool) -> Option<String> {
        self.groups.iter().find_map(|group| group.numbers.contradiction(&is_certain))
    }

    /// Returns the periods in which some definition has no valid book, or `None` if none has books.
    pub(super) fn without_book(self, period: &Range<u64>, has_books: impl Fn(&Stream) -> bool) -> Option<Intervals> {
        let mut valid: BTreeMap<usize, Intervals> = BTreeMap::new();
        for Source { continuity, group, .. } in self.sources.into_iter().filter(|source| has_books(source.stream)) {
            let invalid: Intervals = continuity.without_book(period).into_iter().collect();
            valid.entry(group).or_default().extend(invalid.outside(period.clone()).iter());
        }
        let invalid = valid.values().flat_map(|valid| Vec::from_iter(valid.outside(period.clone()).iter()));
        (!valid.is_empty()).then(|| invalid.collect())
    }
}
