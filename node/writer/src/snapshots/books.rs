//! Decides when each symbol's order book is fetched, and where among its updates it is written (docs/books.md). Pure.
//!
//! A book is older than the updates that arrive while it is fetched, so its symbol is held meanwhile: the updates wait
//! here, and the other symbols pass. The book then goes before the first update that it does not contain. If none
//! arrives, it is written once the answer to a later ping shows that no older one is on its way. Times are milliseconds
//! on the writer's clock.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use twinfeed_dedup::Mark;

use super::{BookRules, breaks::Breaks};
use crate::{Backoff, completeness::GapCause, fill::FetchError, frame::Frame, history::GapRecord, io::Now};

/// The longest time for which a symbol is held.
const HOLD_MS_MAX: u64 = 5_000;
const HOLDS_MAX: usize = 64;
const HELD_BYTES_MAX: usize = 16 * 1024 * 1024;
const SYMBOLS_MAX: usize = 65_536;
/// How long the writer may refuse a book whose place is known, because it is aligning the subscriptions.
const REFUSAL_MS_MAX: u64 = 500;
/// For a server that answers no pings: a message that is read this long after a book shows that no older update follows.
const WITHOUT_MARKS_MS: u64 = 1_000;
/// Requests that are late by up to this time, which is the longest between two ticks, are made up for.
const LATE_MS_MAX: u64 = 200;
/// The pause of all requests after the provider has failed without asking for one.
const OUTAGE_PAUSE_MS: u64 = 2_000;
const RETRY: Backoff = Backoff::from_millis(1_000, 300_000);
/// If none of this many messages is an update, the configured fields may be wrong, and then a book would be written at
/// any place. So none is requested until an update arrives, and after this time that is reported.
const UNRECOGNISED_MAX: u64 = 20;
const UNRECOGNISED_REPORT_MS: u64 = 30_000;

/// The stream's writer.
pub(crate) trait BookSink {
    fn pass(&mut self, frames: Vec<Frame>);
    /// Returns whether this update has been accepted already, from the other subscription.
    fn has(&self, update: &Frame) -> bool;
    /// Writes a book after the frames that have been passed, and returns false if that is not possible now.
    fn insert(&mut self, book: Frame) -> bool;
}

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
    next_request_ms: u64,
    connection: Connection,
    /// The number of messages so far, or `None` once one of them was an update.
    unrecognised: Option<u64>,
    /// When to report that no update has been recognised.
    unrecognised_report_ms: Option<u64>,
    failures: Vec<String>,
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
    /// The last number of the last update that has been passed.
    passed: Option<u64>,
    /// The last number of this connection's last update, and the number up to which it and the last book have no break.
    read: Option<u64>,
    unbroken: Option<u64>,
    failures: u32,
    /// When the book was written from which the updates have had no break.
    valid_since_ms: Option<u64>,
}

#[derive(Debug)]
struct Hold {
    symbol: String,
    since_ms: u64,
    updates: VecDeque<HeldUpdate>,
    state: HoldState,
}

#[derive(Debug)]
struct HeldUpdate {
    first: Option<u64>,
    last: u64,
    frame: Frame,
}

#[derive(Debug)]
enum HoldState {
    /// The last book was too old, so another one is to be requested.
    Outdated,
    Requested,
    Fetched {
        number: u64,
        book: Frame,
        at_ms: u64,
        refused_since_ms: Option<u64>,
    },
    Failed(String),
}

/// How a hold has ended.
enum HoldEnd {
    Written(u64),
    /// The book is fetched again without a report.
    Cancelled,
    Failed(String),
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
            next_request_ms: 0,
            connection: Connection::default(),
            unrecognised: Some(0),
            unrecognised_report_ms: None,
            failures: Vec::new(),
        }
    }

    /// Applies a configuration, while no symbol is held. Only the books of new symbols become due, unless the other
    /// settings change. A symbol that is not listed is added with its first update.
    pub(crate) fn configure(&mut self, rules: BookRules, names: &[crate::history::Symbol]) {
        if std::mem::replace(&mut self.rules, rules).digest != self.rules.digest {
            self.unrecognised = Some(0);
            self.unrecognised_report_ms = None;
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
        self.want(key, 0);
    }

    fn want_all(&mut self) {
        self.symbols.keys().cloned().collect::<Vec<_>>().iter().for_each(|key| self.invalidate(key));
    }

    /// Begins a new owner's books. It does not know which ones the former owner had still to fetch.
    pub(crate) fn begin_epoch(&mut self, is_continued: bool) {
        self.has_unseen |= is_continued;
        self.breaks = Breaks::default();
        self.want_all();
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
            self.symbols.get_mut(&key).into_iter().for_each(|it| it.passed = it.passed.max(Some(update.last)));
            if self.breaks.note(&key, &update, false, received_ms, now_ms) {
                self.invalidate(&key);
            }
        }
    }

    /// Notes the frames of a node that is not the owner. After a takeover, no book may be older than they are.
    pub(crate) fn observe(&mut self, frames: &[Frame]) {
        for update in frames.iter().filter_map(|frame| self.rules.update.read(&frame.payload)) {
            if let Some(symbol) = self.symbols.get_mut(&update.symbol.to_lowercase()) {
                symbol.passed = Some(update.last);
            }
        }
    }

    /// Notes that the owner's connection has opened or closed, while no symbol is held.
    pub(crate) fn connection_changed(&mut self) {
        self.connection = Connection::default();
        for symbol in self.symbols.values_mut() {
            symbol.read = None;
            symbol.unbroken = None;
        }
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

    /// Takes the frames of the owner's connection, and returns those that are not held.
    pub(crate) fn take(&mut self, frames: Vec<Frame>, now_ms: u64) -> Vec<Frame> {
        self.connection.last_frame_ms = now_ms;
        frames.into_iter().filter_map(|frame| self.take_one(frame, now_ms)).collect()
    }

    fn take_one(&mut self, frame: Frame, now_ms: u64) -> Option<Frame> {
        let Some(update) = self.rules.update.read(&frame.payload) else {
            self.unrecognised = self.unrecognised.map(|count| count + 1);
            return Some(frame);
        };
        self.unrecognised = None;
        let key = update.symbol.to_lowercase();
        self.add_symbol(&key, &update.symbol);
        let Some(symbol) = self.symbols.get_mut(&key) else { return Some(frame) };
        let has_restarted = symbol.read.is_some_and(|read| update.last < read);
        let has_skipped = update.first.zip(symbol.unbroken).is_some_and(|(first, last)| first > last.saturating_add(1));
        if has_restarted {
            self.breaks.forget(&key);
        }
        self.breaks.note(&key, &update, true, frame.received_at_ns / 1_000_000, now_ms);
        symbol.read = Some(update.last);
        symbol.unbroken = symbol.unbroken.filter(|_| !has_restarted).max(symbol.read);
        let passed = match symbol.hold.and_then(|number| self.holds.get_mut(&number)) {
            Some(hold) => {
                self.held_bytes += frame.bytes();
                hold.updates.push_back(HeldUpdate { first: update.first, last: update.last, frame });
                None
            }
            None => {
                symbol.passed = symbol.read;
                Some(frame)
            }
        };
        if has_restarted || has_skipped {
            self.invalidate(&key);
        }
        passed
    }

    /// Returns the number of the oldest hold, or that of the next one if there is none.
    pub(crate) fn oldest_hold(&self) -> u64 {
        self.holds.first_key_value().map_or(self.next_hold, |(number, _)| *number)
    }

    pub(crate) fn held_since_ms(&self) -> Option<u64> {
        self.holds.first_key_value().map(|(_, hold)| hold.since_ms)
    }

    /// Returns the number of the next hold. All present ones have ended once [`Self::oldest_hold`] has reached it.
    pub(crate) fn next_hold(&self) -> u64 {
        self.next_hold
    }

    /// Returns the hold and the symbol of a book that is to be requested now. The symbol is held from now on.
    pub(crate) fn next_request(&mut self, now_ms: u64) -> Option<(u64, String)> {
        if let Some(count) = self.unrecognised.filter(|count| *count >= UNRECOGNISED_MAX) {
            let report_ms = self.unrecognised_report_ms.get_or_insert(now_ms + UNRECOGNISED_REPORT_MS);
            if now_ms >= *report_ms {
                *report_ms = u64::MAX;
                self.failures.push(format!(
                    "none of {count} messages is a book update; check twinfeed.symbol.field and twinfeed.snapshot.update.*"
                ));
            }
            return None;
        }
        if now_ms < self.next_request_ms {
            return None;
        }
        let outdated = self.holds.iter().find(|(_, hold)| matches!(hold.state, HoldState::Outdated));
        let number = outdated.map(|(number, _)| *number).or_else(|| self.begin_hold(now_ms))?;
        let hold = self.holds.get_mut(&number)?;
        hold.state = HoldState::Requested;
        let interval_ms = 60_000_u64.div_ceil(self.rules.requests_per_minute);
        let late_ms = LATE_MS_MAX.min(now_ms - self.next_request_ms);
        self.next_request_ms = now_ms - late_ms + interval_ms;
        Some((number, self.symbols.get(&hold.symbol)?.name.clone()))
    }

    fn begin_hold(&mut self, now_ms: u64) -> Option<u64> {
        // A book that is older than the subscription would lack the updates between them.
        let is_subscribed =
            self.connection.effective_ms.is_some_and(|effective_ms| !self.has_unseen || now_ms >= effective_ms);
        let is_ready = |symbol: &Symbol| symbol.hold.is_none() && (is_subscribed || symbol.read.is_some());
        let mut due = self.due.iter().take_while(|(due_ms, _)| *due_ms <= now_ms && self.holds.len() < HOLDS_MAX);
        let entry = due.find(|(_, key)| self.symbols.get(key).is_some_and(is_ready))?.clone();
        self.due.remove(&entry);
        let number = self.next_hold;
        self.next_hold += 1;
        let symbol = self.symbols.get_mut(&entry.1)?;
        symbol.due_ms = None;
        symbol.hold = Some(number);
        let hold = Hold { symbol: entry.1, since_ms: now_ms, updates: VecDeque::new(), state: HoldState::Requested };
        self.holds.insert(number, hold);
        Some(number)
    }

    /// Takes the result of a request: the number of the last update that the book contains, and its message.
    pub(crate) fn answered(&mut self, hold: u64, result: Result<(u64, Frame), FetchError>, now_ms: u64) {
        if let Some(error) = result.as_ref().err().filter(|error| error.concerns_all) {
            self.next_request_ms = self.next_request_ms.max(now_ms + error.retry_after_ms.unwrap_or(OUTAGE_PAUSE_MS));
        }
        if let Some(hold) = self.holds.get_mut(&hold) {
            hold.state = match result {
                Ok((number, book)) => HoldState::Fetched { number, book, at_ms: now_ms, refused_since_ms: None },
                Err(failure) => HoldState::Failed(failure.reason),
            };
        }
    }

    /// Returns whether a book waits for the answer to a ping.
    pub(crate) fn wants_ping(&self) -> bool {
        let waits = |hold: &Hold| matches!(hold.state, HoldState::Fetched { at_ms, .. } if self.connection.alive_ms <= Some(at_ms));
        self.holds.values().any(waits)
    }

    /// Writes the books whose places are known, and ends the holds that have failed.
    pub(crate) fn advance(&mut self, sink: &mut impl BookSink, now_ms: u64) {
        for number in self.holds.keys().copied().collect::<Vec<_>>() {
            let Some(mut hold) = self.holds.remove(&number) else { continue };
            let is_overdue = now_ms >= hold.since_ms + HOLD_MS_MAX || self.held_bytes > HELD_BYTES_MAX;
            match self.place(&mut hold, sink, now_ms).or_else(|| is_overdue.then(|| overdue(&hold.state))) {
                Some(end) => self.end_hold(hold, end, sink, now_ms),
                None => drop(self.holds.insert(number, hold)),
            }
        }
    }

    /// Ends all holds. Their books are fetched again.
    pub(crate) fn release(&mut self, sink: &mut impl BookSink, now_ms: u64) {
        for hold in std::mem::take(&mut self.holds).into_values() {
            self.end_hold(hold, HoldEnd::Cancelled, sink, now_ms);
        }
    }

    /// Takes the reasons why books have not been written since the last call.
    pub(crate) fn take_failures(&mut self) -> Vec<String> {
        std::mem::take(&mut self.failures)
    }

    /// Tries to write the hold's book, and returns `None` if the hold goes on.
    fn place(&mut self, hold: &mut Hold, sink: &mut impl BookSink, now_ms: u64) -> Option<HoldEnd> {
        let (number, book, at_ms, refused_since_ms) = match &mut hold.state {
            HoldState::Outdated | HoldState::Requested => return None,
            HoldState::Failed(why) => return Some(HoldEnd::Failed(std::mem::take(why))),
            HoldState::Fetched { number, book, at_ms, refused_since_ms } => (*number, &*book, *at_ms, refused_since_ms),
        };
        let contained = hold.updates.iter().take_while(|update| update.last <= number).count();
        self.pass(&hold.symbol, hold.updates.drain(..contained), sink);
        let next = hold.updates.front();
        let is_outdated = self.symbols.get(&hold.symbol).is_some_and(|symbol| symbol.passed > Some(number))
            || next.is_some_and(|next| next.first > Some(number.saturating_add(1)) || sink.has(&next.frame));
        if is_outdated {
            hold.state = HoldState::Outdated;
            return None;
        }
        let Connection { alive_ms, last_frame_ms, .. } = self.connection;
        let is_drained = alive_ms.map_or(last_frame_ms >= at_ms + WITHOUT_MARKS_MS, |alive_ms| alive_ms > at_ms);
        if next.is_none() && !is_drained {
            return None;
        }
        if sink.insert(book.clone()) {
            return Some(HoldEnd::Written(number));
        }
        (now_ms >= *refused_since_ms.get_or_insert(now_ms) + REFUSAL_MS_MAX).then_some(HoldEnd::Cancelled)
    }

    fn pass(&mut self, key: &str, updates: impl Iterator<Item = HeldUpdate>, sink: &mut impl BookSink) {
        let mut frames = Vec::new();
        for update in updates {
            self.held_bytes -= update.frame.bytes();
            if let Some(symbol) = self.symbols.get_mut(key) {
                symbol.passed = Some(update.last);
            }
            frames.push(update.frame);
        }
        if !frames.is_empty() {
            sink.pass(frames);
        }
    }

    fn end_hold(&mut self, hold: Hold, end: HoldEnd, sink: &mut impl BookSink, now_ms: u64) {
        self.pass(&hold.symbol, hold.updates.into_iter(), sink);
        let Some(symbol) = self.symbols.get_mut(&hold.symbol) else { return };
        symbol.hold = None;
        let due_ms = match end {
            HoldEnd::Written(number) => {
                symbol.failures = 0;
                // A break among the held updates has made the book due again.
                symbol.valid_since_ms = symbol.valid_since_ms.or(Some(now_ms)).filter(|_| symbol.due_ms.is_none());
                self.has_progress = true;
                symbol.unbroken = symbol.unbroken.max(Some(number));
                (self.rules.interval_ms > 0).then(|| hold.since_ms + self.rules.interval_ms)
            }
            HoldEnd::Cancelled => Some(0),
            HoldEnd::Failed(why) => {
                self.failures.push(format!("{}: {why}", symbol.name));
                symbol.failures += 1;
                Some(now_ms + RETRY.delay_ms(symbol.failures - 1))
            }
        };
        if let Some(due_ms) = due_ms {
            self.want(&hold.symbol, due_ms);
        }
    }
}

fn overdue(state: &HoldState) -> HoldEnd {
    HoldEnd::Failed(match state {
        HoldState::Outdated => "the provider's book is older than the updates that are written".to_owned(),
        HoldState::Fetched { .. } => "neither a later update nor the answer to a ping arrived".to_owned(),
        HoldState::Requested | HoldState::Failed(_) => {
            format!("no usable book arrived within {} s, or within 16 MiB of updates", HOLD_MS_MAX / 1_000)
        }
    })
}

#[cfg(test)]
#[path = "books_test.rs"]
mod tests;
