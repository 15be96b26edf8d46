//! Decides when each symbol's order book is fetched (docs/books.md). Pure. Times are milliseconds on the writer's clock.
//!
//! `placing` finds a book's place among the updates, and `handover` tells a successor which books are valid.

mod handover;
mod placing;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use twinfeed_dedup::{Mark, Side};

use self::placing::Hold;
pub(crate) use self::{handover::ValidBooks, placing::BookSink};
use super::{BookRules, UpdateNumbers, breaks::Breaks};
use crate::{completeness::GapCause, fill::FetchError, frame::Frame, history::GapRecord, io::Now, report::BookStatus};

const HOLDS_MAX: usize = 64;
const SYMBOLS_MAX: usize = 65_536;
/// Requests that are late by up to this time, which is the longest between two ticks, are made up for.
const LATE_MS_MAX: u64 = 200;
/// The pause of all requests after the provider has failed without asking for one.
const OUTAGE_PAUSE_MS: u64 = 2_000;
/// A book that has failed this often in a row is a problem in the status, and no longer goes before the fills.
const FAILURES_MAX: u32 = 2;
/// If none of this many messages is an update, the configured fields may be wrong, and then a book would be written at
/// any place. So none is requested until an update arrives, and after this time that is reported.
const UNRECOGNISED_MAX: u64 = 20;
const UNRECOGNISED_REPORT_MS: u64 = 30_000;

#[derive(Debug)]
pub(crate) struct Books {
    rules: BookRules,
    pub(crate) breaks: Breaks,
    /// A book has been written, or a gap found, since [`Self::take_progress`].
    has_progress: bool,
    /// The feed has had updates that this node has not seen, so only time shows that a quiet symbol's book is not from a cache.
    has_unseen: bool,
    /// By their names in lower case.
    symbols: HashMap<String, Symbol>,
    /// The symbols whose books are wanted, by the time from which they are.
    due: BTreeSet<(u64, String)>,
    /// By their numbers, which rise.
    holds: BTreeMap<u64, Hold>,
    next_hold: u64,
    held_bytes: usize,
    /// How long a symbol is held before its book is requested. It grows while the provider's books are too old.
    lead_ms: u64,
    next_request_ms: u64,
    /// Set while a turn in the host's budget is awaited, to whether that is urgent.
    awaited_turn: Option<bool>,
    /// The subscription among whose updates the books are placed.
    side: Side,
    connection: Connection,
    /// The number of messages so far, or `None` once one of them was an update.
    unrecognised: Option<u64>,
    /// When to report that no update has been recognised.
    unrecognised_report_ms: Option<u64>,
    failures: Vec<String>,
    /// When the successor's list of valid books is to be renewed, if it is out of date.
    handover_due_ms: Option<u64>,
}

/// What is known about the owner's connection.
#[derive(Debug, Default)]
struct Connection {
    /// When its subscription has certainly taken effect, once the server has read it.
    effective_ms: Option<u64>,
    alive_ms: Option<u64>,
    last_frame_ms: u64,
}

#[derive(Debug, Default)]
struct Symbol {
    name: String,
    due_ms: Option<u64>,
    hold: Option<u64>,
    /// The last number of the last update that has been passed, and when that was.
    passed: Option<u64>,
    passed_ms: u64,
    /// The numbers may have started again since the last update, because there was a gap or another symbol's have.
    may_have_restarted: bool,
    /// The last number of this connection's last update, and the number up to which it and the last book have no break.
    read: Option<u64>,
    unbroken: Option<u64>,
    /// A standby has seen a break in the numbers, which only a book with at least this number repairs.
    broken_through: Option<u64>,
    /// The number of attempts in a row that have failed, and the reason of the last.
    failures: u32,
    failure: String,
    /// The number of the last book.
    book: u64,
    /// When the book was written from which the updates have had no break.
    valid_since_ms: Option<u64>,
}

impl Books {
    pub(crate) fn new(rules: BookRules) -> Self {
        Self {
            rules,
            breaks: Breaks::default(),
            has_progress: false,
            has_unseen: false,
            symbols: HashMap::new(),
            due: BTreeSet::new(),
            holds: BTreeMap::new(),
            next_hold: 0,
            held_bytes: 0,
            lead_ms: 0,
            next_request_ms: 0,
            awaited_turn: None,
            side: Side::Own,
            connection: Connection::default(),
            unrecognised: Some(0),
            unrecognised_report_ms: None,
            failures: Vec::new(),
            handover_due_ms: None,
        }
    }

    /// Applies a configuration, while no symbol is held. Only the books of new symbols become due, unless the other
    /// settings change. A symbol that is not listed is added with its first update.
    pub(crate) fn configure(&mut self, rules: BookRules, names: &[crate::history::Symbol]) {
        if std::mem::replace(&mut self.rules, rules).digest != self.rules.digest {
            self.unrecognised = Some(0);
            self.unrecognised_report_ms = None;
            self.next_request_ms = 0;
            self.want_all();
        }
        let names: HashMap<String, &str> = names.iter().map(|name| (name.to_lowercase(), &**name)).collect();
        self.symbols.extract_if(|key, _| !names.contains_key(key)).for_each(|(key, _)| self.breaks.forget(&key));
        self.due.retain(|(_, key)| names.contains_key(key));
        for (key, name) in names {
            self.add_symbol(&key, name);
        }
    }

    fn add_symbol(&mut self, key: &str, name: &str) {
        if !self.symbols.contains_key(key) && self.symbols.len() < SYMBOLS_MAX {
            self.symbols.insert(key.to_owned(), Symbol { name: name.to_owned(), ..Symbol::default() });
            self.want(key, 0);
        }
    }

    /// Makes a symbol's book due at this time, unless it is due earlier.
    fn want(&mut self, key: &str, at_ms: u64) {
        let Some(symbol) = self.symbols.get_mut(key).filter(|it| it.due_ms.is_none_or(|due_ms| at_ms < due_ms)) else {
            return;
        };
        if let Some(former_ms) = symbol.due_ms.replace(at_ms) {
            self.due.remove(&(former_ms, key.to_owned()));
        }
        self.due.insert((at_ms, key.to_owned()));
    }

    /// Notes that a symbol's book is not valid any more. It becomes due ahead of those that are only due by their interval.
    fn invalidate(&mut self, key: &str) {
        self.symbols.get_mut(key).into_iter().for_each(|symbol| symbol.valid_since_ms = None);
        self.handover_due_ms = Some(0);
        self.want(key, 0);
    }

    fn want_all(&mut self) {
        self.symbols.keys().cloned().collect::<Vec<_>>().iter().for_each(|key| self.invalidate(key));
    }

    /// Makes all books due. Their due time of 1 puts them behind the invalid books, which are due at 0.
    pub(crate) fn refresh_all(&mut self) {
        self.symbols.keys().cloned().collect::<Vec<_>>().iter().for_each(|key| self.want(key, 1));
        self.handover_due_ms = Some(0);
    }

    /// Returns the symbols whose books a gap concerns.
    fn concerned(&self, gap: &GapRecord) -> Vec<String> {
        let named: Vec<String> = gap.symbols.iter().map(|symbol| symbol.to_lowercase()).collect();
        let are_known = !named.is_empty() && named.iter().all(|key| self.symbols.contains_key(key));
        if are_known { named } else { self.symbols.keys().cloned().collect() }
    }

    /// Makes the books due that a gap concerns. One that was fetched for the break in its numbers is valid already.
    pub(crate) fn gap_found(&mut self, gap: &GapRecord) {
        self.has_progress = true;
        self.has_unseen = true;
        for key in self.concerned(gap) {
            if gap.cause != GapCause::MissingUpdates {
                self.breaks.forget(&key);
                self.invalidate(&key);
                self.symbols.get_mut(&key).into_iter().for_each(|symbol| symbol.may_have_restarted = true);
            }
        }
        if gap.symbols.is_empty() {
            self.breaks.explain_until(gap.to_ms);
        }
    }

    pub(crate) fn take_progress(&mut self) -> bool {
        std::mem::take(&mut self.has_progress)
    }

    /// Returns the Unix time from which all books that a gap concerns are valid again.
    pub(crate) fn valid_since_ms(&self, gap: &GapRecord, now: Now) -> Option<u64> {
        let since_ms = |key: &String| Some(now.wall_ms_at(self.symbols.get(key)?.valid_since_ms?));
        self.concerned(gap).iter().try_fold(gap.to_ms, |latest_ms, key| Some(latest_ms.max(since_ms(key)?)))
    }

    /// Notes a committed message of the other subscription.
    pub(crate) fn note_other(&mut self, message: &[u8], received_ms: u64, now_ms: u64) {
        if let Some(update) = self.rules.update.read(message) {
            let key = update.symbol.to_lowercase();
            if let Some(symbol) = self.symbols.get_mut(&key) {
                (symbol.passed, symbol.passed_ms) = (symbol.passed.max(Some(update.last)), now_ms);
            }
            if self.breaks.note(&key, &update, false, received_ms, now_ms) {
                self.invalidate(&key);
            }
        }
    }

    /// Notes that the owner's connection has opened or closed, while no symbol is held.
    pub(crate) fn connection_changed(&mut self) {
        self.connection = Connection::default();
        self.follow(self.side);
    }

    /// Places the books among the updates of this subscription from now on. No symbol may be held.
    pub(crate) fn follow(&mut self, side: Side) {
        self.side = side;
        for symbol in self.symbols.values_mut() {
            symbol.read = None;
            symbol.unbroken = None;
        }
    }

    /// Returns when the owner's connection last delivered a frame, or 0.
    pub(crate) fn last_frame_ms(&self) -> u64 {
        self.connection.last_frame_ms
    }

    pub(crate) fn mark(&mut self, mark: Mark) {
        match mark {
            Mark::Subscribed { at_ms, confirmation } => {
                self.connection.effective_ms = Some(at_ms + confirmation.allowance_ms())
            }
            Mark::Alive { at_ms } => self.connection.alive_ms = Some(at_ms),
            _ => {}
        }
    }

    /// Returns the key of a frame's symbol and its numbers, if it is an update.
    fn recognise(&mut self, frame: &Frame) -> Option<(String, UpdateNumbers)> {
        let update = self.rules.update.read(&frame.payload);
        self.unrecognised = self.unrecognised.filter(|_| update.is_none()).map(|count| count + 1);
        let update = update?;
        let key = update.symbol.to_lowercase();
        self.add_symbol(&key, &update.symbol);
        Some((key, update))
    }

    /// Checks that an update of the followed subscription continues its symbol's numbers.
    fn check_continuity(&mut self, key: &str, update: &UpdateNumbers, frame: &Frame, now_ms: u64) {
        let Some(symbol) = self.symbols.get_mut(key) else { return };
        let is_expected = std::mem::take(&mut symbol.may_have_restarted);
        // An update that is merely late does not halve the number.
        let concerns_others = !is_expected && symbol.read.is_some_and(|read| update.last < read / 2);
        let step = symbol.step(update);
        if step == Step::Restarts {
            self.breaks.forget(key);
        }
        self.breaks.note(key, update, true, frame.received_at_ns / 1_000_000, now_ms);
        if step != Step::Continues {
            self.invalidate(key);
        }
        if concerns_others {
            for other in self.symbols.keys().filter(|other| *other != key).cloned().collect::<Vec<_>>() {
                self.symbols.get_mut(&other).into_iter().for_each(|symbol| symbol.may_have_restarted = true);
                self.want(&other, now_ms);
            }
        }
    }

    /// Returns the entry of `due` whose book is to be requested next, if one may be requested now.
    fn next_due(&self, now_ms: u64) -> Option<&(u64, String)> {
        if now_ms < self.next_request_ms || self.holds.len() >= HOLDS_MAX || self.unrecognised >= Some(UNRECOGNISED_MAX)
        {
            return None;
        }
        // A book that is older than the subscription would lack the updates between them.
        let is_subscribed = self.side == Side::Standby
            || self.connection.effective_ms.is_some_and(|effective_ms| !self.has_unseen || now_ms >= effective_ms);
        let is_ready = |symbol: &Symbol| symbol.hold.is_none() && (is_subscribed || symbol.read.is_some());
        let mut due = self.due.iter().take_while(|(due_ms, _)| *due_ms <= now_ms);
        due.find(|(_, key)| self.symbols.get(key).is_some_and(is_ready))
    }

    /// Returns `Some` if a turn in the host's budget is to be asked for now, with whether it is for a missing book.
    pub(crate) fn wanted_turn(&mut self, now_ms: u64) -> Option<bool> {
        if self.unrecognised >= Some(UNRECOGNISED_MAX) {
            let report_ms = self.unrecognised_report_ms.get_or_insert(now_ms + UNRECOGNISED_REPORT_MS);
            if now_ms >= *report_ms {
                *report_ms = u64::MAX;
                self.failures.extend(self.unrecognised_problem());
            }
        }
        if self.awaited_turn == Some(true) {
            return None;
        }
        let symbol = self.symbols.get(&self.next_due(now_ms)?.1)?;
        let is_urgent = symbol.valid_since_ms.is_none() && symbol.failures < FAILURES_MAX;
        (self.awaited_turn.replace(is_urgent) != Some(is_urgent)).then_some(is_urgent)
    }

    /// Takes the answer of the host's budget, and holds the next symbol if `can_place` says that its book could be written.
    pub(crate) fn turn_given(&mut self, result: Result<(), &FetchError>, can_place: bool, now_ms: u64) {
        self.awaited_turn = None;
        if let Err(error) = result {
            return self.pause(error, now_ms);
        }
        let Some(entry) = self.next_due(now_ms).filter(|_| can_place).cloned() else { return };
        self.due.remove(&entry);
        self.begin_hold(entry.1, now_ms);
        let late_ms = LATE_MS_MAX.min(now_ms - self.next_request_ms);
        self.next_request_ms = now_ms - late_ms + 60_000_u64.div_ceil(self.rules.requests_per_minute);
    }

    fn pause(&mut self, error: &FetchError, now_ms: u64) {
        let pause_ms = error.retry_after_ms.or(error.concerns_all.then_some(OUTAGE_PAUSE_MS));
        self.next_request_ms = self.next_request_ms.max(pause_ms.map_or(0, |pause_ms| now_ms + pause_ms));
    }

    /// Takes the reasons why books have not been written since the last call.
    pub(crate) fn take_failures(&mut self) -> Vec<String> {
        std::mem::take(&mut self.failures)
    }

    fn unrecognised_problem(&self) -> Option<String> {
        let count = self.unrecognised.filter(|_| self.unrecognised_report_ms == Some(u64::MAX))?;
        Some(format!(
            "none of {count} messages is a book update; check twinfeed.symbol.field and twinfeed.snapshot.update.*"
        ))
    }

    pub(crate) fn status(&self) -> BookStatus {
        let failing = self.symbols.values().filter(|symbol| symbol.failures >= FAILURES_MAX);
        let failure = failing.min_by_key(|symbol| &symbol.name).map(|symbol| symbol.failure.clone());
        BookStatus {
            symbols: self.symbols.len() as u64,
            missing: self.symbols.values().filter(|symbol| symbol.valid_since_ms.is_none()).count() as u64,
            problem: self.unrecognised_problem().or(failure),
            ..BookStatus::default()
        }
    }
}

/// How an update relates to the one before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Continues,
    Skips,
    Restarts,
}

impl Symbol {
    /// Notes the next update of one connection.
    fn step(&mut self, update: &UpdateNumbers) -> Step {
        let skips = update.first.zip(self.unbroken).is_some_and(|(first, last)| first > last.saturating_add(1));
        let restarts = self.read.replace(update.last).is_some_and(|read| update.last < read);
        self.unbroken = self.unbroken.filter(|_| !restarts).max(self.read);
        match (restarts, skips) {
            (true, _) => Step::Restarts,
            (false, true) => Step::Skips,
            (false, false) => Step::Continues,
        }
    }
}

#[cfg(test)]
#[path = "books_test.rs"]
mod tests;
