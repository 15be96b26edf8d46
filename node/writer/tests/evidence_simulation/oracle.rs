//! Compares what the writers claim with what the venue has sent. Each claim is judged when it is written, and again at the end.

use std::collections::{HashMap, HashSet};

use twinfeed_dedup::Distinct;
use twinfeed_writer::{
    fill::Addressing,
    history::{GapRecord, History},
    record::OutRecord,
};

use crate::{
    cluster::{Cluster, START_MS},
    kafka::history_of,
    plan::{CREATED_MS, Mode, pick},
    venue::{Message, NAMES, member, number, symbol_named},
};

/// A filled gap is checked again within this time after a symbol's next record.
const RECHECK_MS: u64 = 120_000;
/// A record this close to a gap may be received within it.
const SKEW_MS: u64 = 700;
/// The number of random subsets of the checkpoint topic that are judged.
const SUBSETS: usize = 20;

#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) complete_s: u64,
    pub(crate) filled_gaps: u64,
    open_gaps: u64,
    /// The open gaps that no archive can fill: those of book updates, and those without a cursor before them.
    open_of_books: u64,
    open_without_cursor: u64,
    pub(crate) requests: u64,
    /// The number of messages that fills have written.
    pub(crate) written: u64,
    pub(crate) books: u64,
    /// The gaps that were still being reported after the stream had resumed.
    resumptions: u64,
    /// The runs that end with a message that is missing from a filled gap under each of the two exceptions.
    skipped_in_the_middle: u64,
    denied_at_an_end: u64,
}

impl Tally {
    pub(crate) fn add(&mut self, other: &Self) {
        self.complete_s += other.complete_s;
        self.filled_gaps += other.filled_gaps;
        self.open_gaps += other.open_gaps;
        self.open_of_books += other.open_of_books;
        self.open_without_cursor += other.open_without_cursor;
        self.requests += other.requests;
        self.written += other.written;
        self.books += other.books;
        self.resumptions += other.resumptions;
        self.skipped_in_the_middle += other.skipped_in_the_middle;
        self.denied_at_an_end += other.denied_at_an_end;
    }
}

#[derive(Debug, Default)]
pub(crate) struct Oracle {
    pub(crate) tally: Tally,
    pub(crate) violations: Vec<String>,
    /// Whether a subscription has delivered each written message, by its position in the venue's list.
    written: HashMap<usize, bool>,
    /// Each node with the positions of the messages that its open connection was not sent, because their symbol was refused.
    pub(crate) refused: HashSet<(usize, usize)>,
    books: [Book; NAMES.len()],
}

/// One symbol's book as a consumer builds it.
#[derive(Debug, Default)]
struct Book {
    highest_update: u64,
    /// The last update that the last snapshot contains.
    snapshot: u64,
    /// The last update that has been applied, unless one is missing.
    valid_through: Option<u64>,
}

fn concerns(gap: &GapRecord, message: &Message) -> bool {
    let name = NAMES[message.symbol];
    if !gap.numbers.is_empty() {
        return message.is_trade
            && gap.numbers.get(name).is_some_and(|it| it.covers(message.number..message.number + 1));
    }
    gap.period().contains(&message.sent_ms) && (gap.symbols.is_empty() || gap.symbols.contains(name))
}

fn text(message: &Message) -> String {
    format!("{} of {} ms", String::from_utf8_lossy(&message.payload), message.sent_ms - START_MS)
}

impl Cluster {
    fn violate(&mut self, violation: String) {
        if !self.oracle.violations.contains(&violation) {
            self.note(|| format!("VIOLATION: {violation}"));
            self.oracle.violations.push(violation);
        }
    }

    /// Returns the messages since the start of the run that have never been written.
    fn missing(&self) -> impl Iterator<Item = (usize, &Message)> {
        let messages = self.venue.messages.iter().enumerate();
        messages.filter(|(index, it)| it.sent_ms >= START_MS && !self.oracle.written.contains_key(index))
    }

    pub(crate) fn judge_record(&mut self, record: &OutRecord) {
        let payload = &record.payload;
        let text = || String::from_utf8_lossy(payload);
        let book = &mut self.oracle.books[member(payload, "s").and_then(symbol_named).expect("a symbol")];
        if let Some(number) = number(payload, "book") {
            let is_outdated = number < book.highest_update;
            (book.snapshot, book.valid_through) = (number, Some(number));
            self.oracle.tally.books += 1;
            if is_outdated {
                self.violate(format!("a book follows a later update: {}", text()));
            }
            return;
        }
        let index = self.venue.by_payload[payload];
        let is_delivered = record.subscription != 0;
        let earlier = self.oracle.written.insert(index, is_delivered);
        self.oracle.tally.written += u64::from(!is_delivered);
        if let Some(number) = number(payload, "last").filter(|_| earlier.is_none()) {
            // A book is placed among the updates of the owner's connection. The other subscription can supply an update that this
            // connection lacks at any later time, so docs/books.md tells consumers to skip the updates that a book contains.
            let is_late = number < book.highest_update || self.oracle.refused.contains(&(self.owner, index));
            book.highest_update = book.highest_update.max(number);
            book.valid_through = book.valid_through.filter(|last| number == last + 1).map(|_| number);
            if number <= book.snapshot && !is_late {
                self.violate(format!("a book precedes an update that it contains: {}", text()));
            }
        }
        // Only the records' own times say what retention has removed, so with wrong clocks a fill may write that again.
        let may_be_removed = earlier.is_some() && self.plan.mode.sets_clocks() && self.kafka.has_removed(payload);
        // A preamble is written after each gap.
        let may_be_greeting = is_delivered && self.plan.greeted_trades > 0;
        if !may_be_removed && !may_be_greeting && earlier.is_some_and(|was_delivered| !was_delivered || !is_delivered) {
            self.violate(format!("a fill has caused a duplicate: {}", text()));
        }
    }

    fn judge_complete(&mut self, history: &History, now_ms: u64) {
        let complete = history.complete(now_ms);
        let lost = self.missing().find(|(_, it)| !it.is_omitted && complete.covers(it.sent_ms..it.sent_ms + 1));
        if let Some(lost) = lost.map(|(_, message)| text(message)) {
            self.violate(format!("a complete period lacks {lost}"));
        }
    }

    /// Returns whether the first exception applies: the archive has left an unnumbered message out of the middle of an answer.
    fn is_skipped(&self, index: usize) -> bool {
        self.plan.distinct != Distinct::Numbered
            && (self.archive.skipped.contains(&index) || self.archive.is_denied_in_a_part(index))
    }

    /// Returns whether the second exception applies: the archive has denied a message twice, and on one side of it the topic has
    /// no record that an answer could have joined. Records of the last `recent_ms` do not count yet.
    fn is_denied(&self, index: usize, recent_ms: u64) -> bool {
        let messages = &self.venue.messages;
        let is_one_part = !self.plan.access.is_per_symbol && self.plan.access.addressing != Addressing::Numbers;
        let is_record = |other: &usize| {
            let message = &messages[*other];
            let is_comparable = message.is_trade && (is_one_part || message.symbol == messages[index].symbol);
            is_comparable && self.oracle.written.get(other) == Some(&true)
        };
        let before = (0..index).rev().find(is_record).filter(|it| !self.kafka.has_removed(&messages[*it].payload));
        let after = (index..messages.len()).find(is_record);
        let after = after.filter(|after| messages[*after].sent_ms + recent_ms < START_MS + self.now_ms);
        self.archive.denials.get(&index).is_some_and(|count| *count >= 2) && (before.is_none() || after.is_none())
    }

    pub(crate) fn judge_history(&mut self, is_final: bool) {
        let history = history_of(&self.kafka.checkpoints);
        self.judge_complete(&history, START_MS + self.now_ms);
        if self.plan.mode == Mode::LosingEvidence {
            return;
        }
        let (filled, open): (Vec<&GapRecord>, Vec<_>) = history.gaps().map(|(gap, _)| gap).partition(|gap| gap.filled);
        // A gap that is widened for a clock can begin before the stream, and `coverage` does not call that part filled.
        let began_ms = history.began_ms().filter(|_| self.plan.mode.sets_clocks()).unwrap_or(0);
        let (mut skipped, mut denied, mut lost) = (false, false, None);
        for (index, message) in self
            .missing()
            .filter(|(_, it)| it.is_trade && it.sent_ms >= began_ms && !open.iter().any(|gap| concerns(gap, it)))
        {
            if !filled.iter().any(|gap| concerns(gap, message) && (!message.is_omitted || !gap.numbers.is_empty())) {
                continue;
            }
            if self.is_denied(index, RECHECK_MS) {
                denied = true;
            } else if self.is_skipped(index) {
                skipped = true;
            } else {
                lost.get_or_insert_with(|| text(message));
            }
        }
        if let Some(lost) = lost {
            self.violate(format!("a filled gap lacks {lost}"));
        }
        if is_final {
            self.judge_resumptions(&history);
            (self.oracle.tally.skipped_in_the_middle, self.oracle.tally.denied_at_an_end) =
                (skipped.into(), denied.into());
        }
    }

    /// Checks that a gap lacks no message of a symbol after the symbol's first record since the stream has resumed.
    fn judge_resumptions(&mut self, history: &History) {
        let gaps = || history.gaps().map(|(gap, _)| gap);
        for (gap, resumed) in gaps().filter_map(|gap| Some((gap, gap.resumed_after_record?))) {
            self.oracle.tally.resumptions += 1;
            let records = self.kafka.records.iter().map(|stored| &stored.record);
            let records = records.filter(|it| it.subscription != 0 && (it.epoch, it.sequence) > resumed);
            let mut firsts = HashMap::new();
            for &index in records.filter_map(|record| self.venue.by_payload.get(&record.payload)) {
                let Message { symbol, is_trade, .. } = self.venue.messages[index];
                firsts.entry((symbol, is_trade)).or_insert(index);
            }
            let lost = self.venue.messages.iter().enumerate().find(|(index, it)| {
                let is_later = firsts.get(&(it.symbol, it.is_trade)).is_some_and(|first| first < index);
                let is_lost = !it.is_omitted && self.oracle.written.get(index) != Some(&true);
                is_later && is_lost && gaps().filter(|other| concerns(other, it)).eq([gap])
            });
            if let Some(lost) = lost.map(|(_, message)| text(message)) {
                self.violate(format!("the stream is said to have resumed before it lost {lost}"));
            }
        }
    }

    /// Judges a period that has been filled on request.
    pub(crate) fn judge_requested(&mut self, (from_ms, to_ms): (u64, u64)) {
        let is_wanted = |it: &Message| it.is_trade && !it.is_omitted && (from_ms..to_ms).contains(&it.sent_ms);
        let lost = self
            .missing()
            .find(|(index, it)| is_wanted(it) && !self.is_skipped(*index) && !self.is_denied(*index, RECHECK_MS));
        if let Some(lost) = lost.map(|(_, message)| text(message)) {
            self.violate(format!("a period that was filled on request lacks {lost}"));
        }
    }

    /// Returns false if a request needs a cursor and no record before the gap has one. Such a gap stays open, and says why.
    fn can_be_asked(&self, gap: &GapRecord) -> bool {
        let mut written =
            self.oracle.written.iter().map(|(index, is_delivered)| (&self.venue.messages[*index], *is_delivered));
        // A greeting brings messages from before the stream's start.
        let received_ms = |sent_ms: u64| sent_ms.max(START_MS + CREATED_MS) + SKEW_MS;
        self.plan.access.addressing != Addressing::Cursor
            || !gap.problem.contains("has a cursor")
            || written.any(|(it, is_delivered)| is_delivered && it.is_trade && received_ms(it.sent_ms) < gap.from_ms)
    }

    /// Says what is still to be done about the time of the faults, which ended at `faults_ms` of the run.
    pub(crate) fn unsettled(&self, faults_ms: u64) -> Option<String> {
        let history = history_of(&self.kafka.checkpoints);
        let is_due = |gap: &GapRecord| !gap.filled && gap.is_fillable() && self.can_be_asked(gap);
        if let Some((gap, _)) = history.gaps().find(|(gap, _)| is_due(gap)) {
            return Some(format!("a gap stays open: {} from {} ms", gap.problem, gap.from_ms.saturating_sub(START_MS)));
        }
        let mut listed = history.checkpoints.values().flat_map(|it| &it.gaps);
        if let Some(gap) = listed.find(|listed| !history.gaps().any(|(gap, _)| listed.is(gap))) {
            return Some(format!("a checkpoint lists a gap that has no record: {gap:?}"));
        }
        let (mut known, faults_ms) = (history.complete(START_MS + self.now_ms), START_MS + faults_ms);
        known.extend(history.gaps().map(|(gap, _)| gap.period()));
        if known.iter().next_back().is_none_or(|last| last.end < faults_ms) {
            return Some("the checkpoints have stopped".to_owned());
        }
        let began_ms = history.began_ms().unwrap_or(START_MS);
        let is_lost = |it: &Message| {
            it.is_trade
                && !it.is_omitted
                && (began_ms..faults_ms).contains(&it.sent_ms)
                && !history.gaps().any(|(gap, _)| !gap.filled && concerns(gap, it))
        };
        if let Some((_, lost)) =
            self.missing().find(|(index, it)| is_lost(it) && !self.is_skipped(*index) && !self.is_denied(*index, 0))
        {
            return Some(format!("no gap is open, and the topic lacks {}", text(lost)));
        }
        let mut books = NAMES.iter().zip(&self.oracle.books).take(self.plan.symbols.len());
        let (name, _) = books.find(|(_, book)| self.plan.has_books && book.valid_through.is_none())?;
        Some(format!("the book of {name} does not become valid"))
    }

    pub(crate) fn judge_end(&mut self, faults_ms: u64) {
        self.judge_history(true);
        if let Some(why) = self.unsettled(faults_ms).filter(|_| self.plan.mode.fills_all()) {
            self.violate(why);
        }
        let now_ms = START_MS + self.now_ms;
        for _ in 0..if self.plan.mode == Mode::LosingEvidence { SUBSETS } else { 0 } {
            let share = pick(&mut self.prng, &[0.1, 0.5, 0.9]);
            let history = history_of(self.kafka.checkpoints.iter().filter(|_| self.prng.chance(share)));
            let ahead_ms = pick(&mut self.prng, &[-60_000, 0, 3_600_000]);
            self.judge_complete(&history, now_ms.saturating_add_signed(ahead_ms));
        }
        let history = history_of(&self.kafka.checkpoints);
        let open = || history.gaps().map(|(gap, _)| gap).filter(|gap| !gap.filled);
        self.oracle.tally.open_without_cursor = open().filter(|gap| !self.can_be_asked(gap)).count() as u64;
        let tally = &mut self.oracle.tally;
        tally.open_of_books = open().filter(|gap| !gap.is_fillable()).count() as u64;
        tally.complete_s = history.complete(now_ms).iter().map(|period| period.end - period.start).sum::<u64>() / 1_000;
        tally.filled_gaps = history.gaps().filter(|(gap, _)| gap.filled).count() as u64;
        tally.open_gaps = history.gaps().count() as u64 - tally.filled_gaps;
    }
}
