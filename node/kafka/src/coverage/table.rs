//! Combines a stream's history into the rows that `wsctl connector coverage` prints.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use twinfeed_writer::{
    completeness::GapCause,
    history::{CLOCK_TOLERANCE_MS, Checkpoint, GapRecord, History, HistoryRecord, Intervals, RecordOrder},
};

use super::evidence::Evidence;

/// An owner writes a checkpoint every minute, so a stream without one for this long has no working owner.
pub(crate) const SILENCE_MS: u64 = 150_000;

/// What the caller knows about the connector. Times are Unix milliseconds.
#[derive(Debug, Clone, Default)]
pub(crate) struct Question {
    pub(crate) window: Range<u64>,
    pub(crate) now_ms: u64,
    pub(crate) created_at_ms: u64,
    /// The connector is paused, stopped or failed.
    pub(crate) is_halted: bool,
}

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

/// What is known about a window.
#[derive(Debug, Clone, Default)]
pub struct Coverage {
    /// They cover the window and are ordered by their start. Gaps keep their full bounds, and may overlap each other. Only
    /// a filled gap that spans the start of the stream is cut there.
    pub rows: Vec<CoverageRow>,
    /// Why the checkpoint topic could not be read. The rows then rest on the headers alone.
    pub checkpoint_problem: Option<String>,
    /// Retention may have removed records from before this time.
    pub retained_ms: u64,
    /// What the rows were made from.
    pub history: History,
}

/// A period in Unix milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CoverageRow {
    pub from_ms: u64,
    pub to_ms: u64,
    pub state: PeriodState,
    /// For a gap, the offset of the first record that reports it, by topic and partition.
    pub offsets: BTreeMap<(String, i32), i64>,
    /// The stream's last records at the first report of a gap and before its last break, if they are known.
    pub after_record: Option<RecordOrder>,
    pub last_break: Option<RecordOrder>,
    /// The gap has not ended yet.
    pub is_open: bool,
    /// The gap concerns only these symbols. It is empty if it concerns all.
    pub symbols: BTreeSet<String>,
    /// Which messages a filled gap has.
    pub covers: String,
    /// The stream has order books from HTTP, which are valid again from `books_valid_ms`.
    pub has_books: bool,
    pub books_valid_ms: Option<u64>,
    /// Why the last attempt has not filled the gap.
    pub problem: String,
    /// The number of messages that fills have written.
    pub written: u64,
    /// The period was complete, but retention has removed some or all of its records.
    pub is_expired: bool,
    /// Why the period is unknown. It is `None` in the other states.
    pub unknown: Option<UnknownReason>,
}

/// Why nothing is known about a period.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum UnknownReason {
    /// The stream had not begun.
    NotStarted,
    /// The period is too recent for a checkpoint or a header, or is in the future.
    NotRecordedYet,
    /// No checkpoint and no unbroken run of headers says anything.
    NoEvidence,
}

impl UnknownReason {
    /// Returns the name that the API has for it.
    pub fn name(self) -> &'static str {
        match self {
            Self::NotStarted => "not_started",
            Self::NotRecordedYet => "not_recorded_yet",
            Self::NoEvidence => "no_evidence",
        }
    }
}

impl CoverageRow {
    fn new(period: Range<u64>, state: PeriodState) -> Self {
        Self {
            from_ms: period.start,
            to_ms: period.end,
            state,
            offsets: BTreeMap::new(),
            after_record: None,
            last_break: None,
            is_open: false,
            symbols: BTreeSet::new(),
            covers: String::new(),
            has_books: false,
            books_valid_ms: None,
            problem: String::new(),
            written: 0,
            is_expired: false,
            unknown: None,
        }
    }

    pub fn of_gap(gap: &GapRecord) -> Self {
        let offsets = gap.offsets.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(|(partition, offset)| ((topic.clone(), *partition), *offset))
        });
        Self {
            offsets: offsets.collect(),
            after_record: gap.after_record,
            last_break: gap.after_record.and(gap.last_break()),
            symbols: gap.symbols.iter().map(ToString::to_string).collect(),
            covers: gap.covers.clone(),
            has_books: gap.has_books,
            books_valid_ms: gap.books_valid_ms,
            problem: gap.problem.clone(),
            written: gap.written,
            ..Self::new(gap.period(), PeriodState::Gap { cause: gap.cause, is_filled: gap.filled })
        }
    }

    /// Adds a gap that does not begin before this one.
    fn extend(&mut self, later: Self) {
        if later.to_ms >= self.to_ms {
            self.to_ms = later.to_ms;
            self.books_valid_ms = later.books_valid_ms;
        }
        for (partition, offset) in later.offsets {
            let first = self.offsets.entry(partition).or_insert(offset);
            *first = offset.min(*first);
        }
        self.after_record = self.after_record.min(later.after_record);
        self.last_break = self.after_record.and(self.last_break.max(later.last_break));
        self.is_open |= later.is_open;
        self.has_books |= later.has_books;
        self.written = self.written.saturating_add(later.written);
        if self.problem.is_empty() {
            self.problem = later.problem;
        }
    }
}

/// Returns when a checkpoint was written, by Kafka's clock if that is known.
pub(crate) fn written_ms(checkpoint: &Checkpoint) -> u64 {
    checkpoint.at_ms.saturating_add_signed(checkpoint.clock_ahead_ms.unwrap_or(0).saturating_neg())
}

impl Question {
    /// Returns the periods for which the headers have to be searched.
    pub(crate) fn holes(&self, history: &History) -> Intervals {
        let window = self.window.start..self.window.end.min(self.now_ms);
        let mut holes = history.unsearched(window.clone(), self.now_ms);
        let within = |period: Range<u64>| period.start.max(window.start)..period.end.min(window.end);
        if history.began_ms().is_none() {
            // An owner copies only the recent part of what the headers say.
            let first_ms = history.complete(self.now_ms).iter().next().map_or(0, |first| first.start);
            holes.add(within(0..first_ms));
        }
        holes
            .extend(history.gaps().filter(|(gap, _)| self.is_since_creation(gap)).map(|(gap, _)| within(gap.period())));
        holes
    }

    /// An owner that finds no trace of its predecessors reports such a gap.
    fn is_since_creation(&self, gap: &GapRecord) -> bool {
        gap.cause == GapCause::NotSubscribed && gap.from_ms <= self.created_at_ms.saturating_add(CLOCK_TOLERANCE_MS)
    }

    /// Returns whether the owner of a new stream has yet to record when the stream began. The headers do not show that time, because
    /// the first records arrive before the last symbol is subscribed.
    fn awaits_start(&self, history: &History) -> bool {
        let says_nothing = |it: &Checkpoint| it.began_ms.is_none() && it.complete.is_empty();
        self.now_ms < self.created_at_ms.saturating_add(SILENCE_MS)
            && !history.checkpoints.is_empty()
            && history.checkpoints.values().all(says_nothing)
    }

    /// Returns the rows of the window. `evidence` is from a search of [`Self::holes`], and retention may have removed records
    /// from before `retained_ms`.
    pub(crate) fn answer(&self, mut history: History, evidence: &Evidence, retained_ms: u64) -> Coverage {
        let holes = if self.awaits_start(&history) { Intervals::default() } else { self.holes(&history) };
        evidence.add_to(&mut history, &holes);
        let history = self.narrowed(history, evidence);
        let mut gaps: Vec<CoverageRow> = history.gaps().map(|(gap, _)| CoverageRow::of_gap(gap)).collect();
        // A gap that was widened for a wrong clock can begin before the stream, and its fill does not reach back so far.
        for gap in gaps.iter_mut().filter(|gap| matches!(gap.state, PeriodState::Gap { is_filled: true, .. })) {
            gap.from_ms = gap.from_ms.max(history.began_ms().filter(|ms| *ms < gap.to_ms).unwrap_or(0));
        }
        let through_ms = history.last_checkpoint(self.now_ms).and_then(|it| it.through_ms).max(evidence.through_ms);
        if let Some(from_ms) = through_ms.filter(|ms| *ms < self.now_ms && self.is_down(&history, evidence)) {
            let state = PeriodState::Gap { cause: GapCause::NotSubscribed, is_filled: false };
            gaps.push(CoverageRow { is_open: true, ..CoverageRow::new(from_ms..self.now_ms, state) });
        }
        let mut rows = merge_adjacent(gaps);
        rows.retain(|gap| gap.to_ms > self.window.start && gap.from_ms < self.window.end);

        let gaps: Intervals = rows.iter().map(|gap| gap.from_ms..gap.to_ms).collect();
        let mut complete = history.complete(self.now_ms);
        complete.remove(self.now_ms..u64::MAX);
        let began_ms = history.began_ms().unwrap_or(self.created_at_ms);
        for rest in gaps.outside(self.window.clone()).iter() {
            for (period, is_expired) in complete.within(rest.clone()).flat_map(|period| split(period, retained_ms)) {
                rows.push(CoverageRow { is_expired, ..CoverageRow::new(period, PeriodState::Complete) });
            }
            for (period, is_early) in complete.outside(rest).iter().flat_map(|period| split(period, began_ms)) {
                let is_recent = Some(period.end) > through_ms && period.start.saturating_add(SILENCE_MS) > self.now_ms;
                let reason = match (is_early, is_recent) {
                    (true, _) => UnknownReason::NotStarted,
                    (false, true) => UnknownReason::NotRecordedYet,
                    (false, false) => UnknownReason::NoEvidence,
                };
                rows.push(CoverageRow { unknown: Some(reason), ..CoverageRow::new(period, PeriodState::Unknown) });
            }
        }
        rows.sort_by_key(|row| (row.from_ms, row.to_ms));
        Coverage { rows, checkpoint_problem: None, retained_ms, history }
    }

    /// Shortens the gaps since the connector's creation to the time after what earlier epochs have shown.
    fn narrowed(&self, mut history: History, evidence: &Evidence) -> History {
        let mut narrowed = History::default();
        let mut gaps: Vec<GapRecord> = history.gaps().map(|(gap, _)| gap.clone()).collect();
        // A gap whose own record is lost is open.
        for listed in history.checkpoints.values().flat_map(|it| &it.gaps) {
            if !gaps.iter().any(|gap| listed.is(gap)) {
                gaps.push(listed.record());
            }
        }
        for (number, mut gap) in gaps.into_iter().enumerate() {
            // An owner may have extended its record of the gap.
            let is_its = |period: &Range<u64>| period.start == gap.from_ms && period.end <= gap.to_ms;
            let overstated =
                evidence.overstated.iter().filter(|(period, _)| is_its(period) && self.is_since_creation(&gap));
            gap.from_ms = overstated.map(|(period, ms)| (period.end, *ms)).max().map_or(gap.from_ms, |(_, ms)| ms);
            narrowed.insert(&number.to_string(), HistoryRecord::Gap(Box::new(gap)));
        }
        narrowed.checkpoints = std::mem::take(&mut history.checkpoints);
        narrowed.shown = history.shown;
        narrowed
    }

    /// Returns whether nothing is known to read the feed now.
    fn is_down(&self, history: &History, evidence: &Evidence) -> bool {
        let Some(last) = history.last_checkpoint(self.now_ms) else { return self.is_halted };
        let is_interrupted = last.interrupted && evidence.through_ms <= last.through_ms;
        let checkpoint_ms = history.checkpoints.values().map(written_ms).max().unwrap_or(0);
        let latest_ms = checkpoint_ms.max(evidence.written_ms.unwrap_or(0));
        // If records have followed for long without a checkpoint, the absence of checkpoints says nothing.
        let is_silent = latest_ms - checkpoint_ms < SILENCE_MS && latest_ms.saturating_add(SILENCE_MS) < self.now_ms;
        self.is_halted || is_interrupted || is_silent
    }
}

/// Returns the non-empty parts of a period before and after a time. The second value is true for the former.
fn split(period: Range<u64>, at_ms: u64) -> impl Iterator<Item = (Range<u64>, bool)> {
    let at_ms = at_ms.clamp(period.start, period.end);
    [(period.start..at_ms, true), (at_ms..period.end, false)].into_iter().filter(|(part, _)| !part.is_empty())
}

/// Merges the gaps that overlap or touch, and that say the same about the same symbols.
fn merge_adjacent(mut gaps: Vec<CoverageRow>) -> Vec<CoverageRow> {
    gaps.sort_by_key(|gap| gap.from_ms);
    let mut merged: Vec<CoverageRow> = Vec::new();
    for gap in gaps {
        let is_alike =
            |it: &&mut CoverageRow| (it.state, &it.symbols, &it.covers) == (gap.state, &gap.symbols, &gap.covers);
        match merged.iter_mut().rfind(is_alike) {
            Some(earlier) if gap.from_ms <= earlier.to_ms.saturating_add(1) => earlier.extend(gap),
            _ => merged.push(gap),
        }
    }
    merged
}

#[cfg(test)]
#[path = "table_test.rs"]
mod tests;
