//! Renews a feed's own snapshots over a further connection (docs/feeds.md). Pure. Times are milliseconds on the writer's clock.
//!
//! A symbol stays due until its snapshots are written. The further connection subscribes to a few due symbols at a time, and only
//! the updates of those symbols wait for their snapshots.

mod hold;
mod inventory;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use twinfeed_dedup::{Mark, MessageIdentity};

use self::{
    hold::{Comparison, Hold},
    inventory::Inventory,
};
use super::{RefreshRules, books::BookSink, places::Unplaced};
use crate::{
    Backoff,
    frame::{Frame, SubscriptionEvent},
    history::Symbol,
    io::Now,
    reader::TextReader,
    report::BookStatus,
};

/// The most symbols in one request. It is halved whenever the snapshots of a request do not all arrive in time.
const BATCH_MAX: usize = 10;
const HOLD_MS_MAX: u64 = 5_000;
/// A hold without a snapshot ends this much earlier, so that every snapshot has this long to find its place.
const PLACING_MS: u64 = 1_000;
const HOLD_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The refresh after a gap waits this long for the subscriptions to be aligned.
const AFTER_GAP_MS: u64 = 10_000;
/// The pause between two connections grows while they renew no book.
const PAUSE: Backoff = Backoff::from_millis(10_000, 300_000);
/// A connection is given up if it delivers no snapshot for this time. It may first have to wait for the host's limit.
const SILENCE_MS_MAX: u64 = 15_000;
const CONNECT_MS_MAX: u64 = 60_000;
/// A book that no connection has been tried for is overdue after this time.
const OVERDUE_MS: u64 = 300_000;

#[derive(Debug)]
pub(crate) struct Refresher {
    rules: RefreshRules,
    identity: MessageIdentity,
    inventory: Inventory,
    /// The books to renew, and since when. The time is 0 once an attempt has failed.
    due: BTreeMap<Symbol, u64>,
    /// When the books last became due together, or the attempt that followed ended.
    renewed_ms: Option<u64>,
    /// The Unix time at which the last gap ends, until the books have become due for it.
    gap_end_ms: Option<u64>,
    attempt: Option<Attempt>,
    /// The earliest time of the next attempt, and the number of attempts in a row that have renewed nothing.
    next_attempt_ms: u64,
    failures: u32,
    /// Why a book is still due, and whether that has been reported.
    failure: Option<(String, bool)>,
    batch_max: usize,
    next_hold: u64,
}

/// The life of one further connection.
#[derive(Debug, Default)]
struct Attempt {
    subscription: Option<u64>,
    /// The symbols that the connection has yet to subscribe to, and how many it takes at a time.
    unasked: VecDeque<Symbol>,
    batch: usize,
    /// The number of snapshots that have yet to arrive for each symbol.
    expected: BTreeMap<Symbol, usize>,
    failed: BTreeSet<Symbol>,
    holds: BTreeMap<Symbol, Hold>,
    /// All messages count as those of the empty symbol.
    is_whole: bool,
    /// No earlier attempt has been made for any of its books.
    is_first: bool,
    has_renewed: bool,
    /// The last proofs of the own and of the further connection.
    alive_ms: [u64; 2],
    gives_up_ms: u64,
    error: Option<String>,
}

impl Attempt {
    fn hold(&mut self, symbol: Symbol, next_hold: &mut u64, is_late: bool, now_ms: u64) -> &mut Hold {
        self.holds.entry(symbol).or_insert_with(|| {
            *next_hold += 1;
            Hold { number: *next_hold - 1, began_ms: now_ms, is_late, ..Hold::default() }
        })
    }

    fn symbol_of(&self, frame: &Frame, inventory: &Inventory) -> Option<Symbol> {
        if self.is_whole { Some(Symbol::default()) } else { inventory.symbol_of(frame) }
    }
}

impl Refresher {
    pub(crate) fn new(rules: RefreshRules, identity: MessageIdentity) -> Self {
        Self {
            rules,
            identity,
            inventory: Inventory::default(),
            due: BTreeMap::new(),
            renewed_ms: None,
            gap_end_ms: None,
            attempt: None,
            next_attempt_ms: 0,
            failures: 0,
            failure: None,
            batch_max: BATCH_MAX,
            next_hold: 0,
        }
    }

    /// Applies a configuration, while no attempt runs.
    pub(crate) fn configure(&mut self, rules: RefreshRules, reader: Option<TextReader>, names: &[Symbol]) {
        self.rules = rules;
        self.inventory.configure(reader, names);
    }

    pub(crate) fn connection_changed(&mut self) {
        self.inventory.connection = inventory::Connection::default();
    }

    pub(crate) fn gap_found(&mut self, end_ms: u64) {
        self.gap_end_ms = self.gap_end_ms.max(Some(end_ms));
    }

    pub(crate) fn is_running(&self) -> bool {
        self.attempt.is_some()
    }

    fn holds(&self) -> impl Iterator<Item = &Hold> {
        self.attempt.iter().flat_map(|attempt| attempt.holds.values())
    }

    /// Returns the number of the oldest hold and that of the next hold, which are equal if there is none.
    pub(crate) fn hold_numbers(&self) -> (u64, u64) {
        (self.holds().map(|hold| hold.number).min().unwrap_or(self.next_hold), self.next_hold)
    }

    pub(crate) fn held_since_ms(&self) -> Option<u64> {
        self.holds().map(|hold| hold.began_ms).min()
    }

    /// Makes the books due whose time has come, and returns whether an attempt should begin.
    pub(crate) fn review(&mut self, is_owner: bool, now: Now) -> bool {
        let renewed_ms = *self.renewed_ms.get_or_insert(now.ms());
        if self.is_running() || !is_owner {
            return false;
        }
        let follows_gap = self.gap_end_ms.take_if(|end_ms| now.wall_ms() > *end_ms + AFTER_GAP_MS).is_some();
        if follows_gap || now.ms() >= renewed_ms + self.rules.interval_ms {
            let since_ms = |symbol: &Symbol| self.due.get(symbol).copied().unwrap_or(now.ms());
            self.due = self.inventory.books().into_keys().map(|symbol| (symbol.clone(), since_ms(&symbol))).collect();
            self.renewed_ms = Some(now.ms());
            self.next_attempt_ms = self.next_attempt_ms.min(now.ms() + PAUSE.delay_ms(0));
        }
        !self.due.is_empty() && now.ms() >= self.next_attempt_ms
    }

    /// Begins an attempt. The symbols whose snapshots arrive unasked are held at once.
    pub(crate) fn begin(&mut self, now_ms: u64) {
        let mut expected = self.inventory.books();
        if expected.keys().any(|symbol| self.due.contains_key(symbol)) {
            expected.retain(|symbol, _| self.due.contains_key(symbol));
        }
        self.due = expected.keys().map(|it| (it.clone(), self.due.get(it).copied().unwrap_or(now_ms))).collect();
        let per_message = self.rules.symbols_per_message;
        let is_asked = |symbol: &&Symbol| per_message > 0 && self.inventory.is_listed(symbol);
        let mut attempt = Attempt {
            unasked: expected.keys().filter(is_asked).cloned().collect(),
            batch: per_message.min(self.batch_max),
            is_whole: expected.contains_key(""),
            is_first: self.due.values().any(|since_ms| *since_ms > 0),
            gives_up_ms: now_ms + CONNECT_MS_MAX,
            ..Attempt::default()
        };
        for symbol in expected.keys().filter(|symbol| !is_asked(symbol)) {
            attempt.hold(symbol.clone(), &mut self.next_hold, false, now_ms);
        }
        if attempt.unasked.is_empty() && per_message > 0 {
            // It is not known which of the listed symbols these books belong to.
            (attempt.unasked, attempt.batch) = (self.inventory.names.iter().cloned().collect(), usize::MAX);
        }
        self.attempt = Some(Attempt { expected, ..attempt });
    }

    /// Holds the next symbols once the snapshots of the last request have arrived, and returns them to be subscribed.
    pub(crate) fn next_request(&mut self, now_ms: u64) -> Option<Vec<Symbol>> {
        let attempt = self.attempt.as_mut().filter(|it| it.subscription.is_some() && !it.unasked.is_empty())?;
        let is_awaited = |(symbol, hold): (&Symbol, &Hold)| hold.snapshots == 0 && self.inventory.is_listed(symbol);
        if attempt.holds.iter().any(is_awaited) {
            return None;
        }
        let symbols: Vec<Symbol> = attempt.unasked.drain(..attempt.batch.min(attempt.unasked.len())).collect();
        for symbol in &symbols {
            if attempt.expected.contains_key(symbol) {
                attempt.hold(symbol.clone(), &mut self.next_hold, false, now_ms);
            }
        }
        attempt.gives_up_ms = now_ms + SILENCE_MS_MAX;
        Some(symbols)
    }

    /// Notes an event of the own connection, and takes the frames of the held symbols out of it.
    pub(crate) fn own_event(&mut self, event: &mut SubscriptionEvent, now_ms: u64) {
        match (event, &mut self.attempt) {
            (SubscriptionEvent::Frames { frames, .. }, attempt) => {
                self.inventory.observe(frames, &self.rules.is_snapshot, now_ms);
                let Some(attempt) = attempt.as_mut().filter(|it| !it.holds.is_empty()) else { return };
                for frame in std::mem::take(frames) {
                    match attempt.symbol_of(&frame, &self.inventory).and_then(|it| attempt.holds.get_mut(&it)) {
                        Some(hold) => {
                            (hold.own_ms, hold.bytes) = (Some(now_ms), hold.bytes + frame.bytes());
                            hold.own.push(frame);
                        }
                        None => frames.push(frame),
                    }
                }
            }
            (SubscriptionEvent::Marked { mark: Mark::Subscribed { .. }, .. }, _) => {
                self.inventory.connection.subscribed_ms.get_or_insert(now_ms);
            }
            (SubscriptionEvent::Marked { mark: Mark::Alive { at_ms }, .. }, Some(attempt)) => {
                attempt.alive_ms[0] = *at_ms;
            }
            (SubscriptionEvent::Refused { symbols }, _) => self.inventory.connection.refused.clone_from(symbols),
            _ => {}
        }
    }

    pub(crate) fn further_event(&mut self, event: SubscriptionEvent, now_ms: u64) {
        let Some(attempt) = &mut self.attempt else { return };
        match event {
            SubscriptionEvent::Frames { frames, .. } => {
                for frame in frames {
                    let Some(symbol) = attempt.symbol_of(&frame, &self.inventory) else { continue };
                    let is_snapshot = self.rules.is_snapshot.read(&frame.payload);
                    if let Some(count) = attempt.expected.get_mut(&symbol).filter(|count| is_snapshot && **count > 0) {
                        *count -= 1;
                        attempt.gives_up_ms = now_ms + SILENCE_MS_MAX;
                        attempt.hold(symbol.clone(), &mut self.next_hold, true, now_ms);
                    }
                    let Some(hold) = attempt.holds.get_mut(&symbol).filter(|it| is_snapshot || it.snapshots > 0) else {
                        continue;
                    };
                    if is_snapshot {
                        (hold.snapshots, hold.snapshot_ms) = (hold.snapshots + 1, now_ms);
                    } else {
                        hold.bytes += frame.bytes();
                    }
                    hold.further.push(frame);
                }
            }
            SubscriptionEvent::Opened { subscription, .. } => {
                (attempt.subscription, attempt.gives_up_ms) = (Some(subscription), now_ms + SILENCE_MS_MAX);
            }
            SubscriptionEvent::Marked { mark: Mark::Alive { at_ms }, .. } => attempt.alive_ms[1] = at_ms,
            SubscriptionEvent::Closed { reason, .. }
            | SubscriptionEvent::ConnectFailed { reason, .. }
            | SubscriptionEvent::GaveUp { reason } => attempt.error = Some(reason),
            SubscriptionEvent::Marked { .. } | SubscriptionEvent::Refused { .. } | SubscriptionEvent::Thawed { .. } => {
            }
        }
    }

    /// Returns whether the own connection should send a ping, and the further connection's subscription if that should.
    pub(crate) fn wanted_pings(&self, now_ms: u64) -> (bool, Option<u64>) {
        let Some(attempt) = &self.attempt else { return (false, None) };
        let [own, further] = [0, 1].map(|side| {
            let mut needed = self.holds().filter_map(Hold::proofs_needed_ms);
            needed.any(|needed_ms| (attempt.alive_ms[side]..now_ms).contains(&needed_ms[side]))
        });
        (own, attempt.subscription.filter(|_| further))
    }

    /// Ends the holds whose snapshots have a place or whose time is up. Returns true if that has ended the attempt.
    pub(crate) fn advance(&mut self, sink: &mut impl BookSink, now_ms: u64) -> bool {
        let Some(attempt) = &mut self.attempt else { return false };
        let symbol = self.inventory.reader.as_ref();
        let comparison = Comparison { is_snapshot: &self.rules.is_snapshot, identity: &self.identity, symbol };
        let is_over = attempt.error.is_some() || now_ms >= attempt.gives_up_ms;
        let mut is_slow = false;
        for (symbol, hold) in std::mem::take(&mut attempt.holds) {
            let has_all = attempt.expected.get(&symbol) == Some(&0);
            let ends_ms = hold.began_ms + HOLD_MS_MAX - if hold.snapshots == 0 { PLACING_MS } else { 0 };
            let must_end = is_over || now_ms >= ends_ms || hold.bytes >= HOLD_BYTES_MAX;
            let is_ready = has_all || hold.is_late || must_end;
            let found = if is_ready { hold.places(&comparison, attempt.alive_ms, &*sink) } else { Ok(Vec::new()) };
            let why = match found {
                Ok(places) if is_ready => {
                    (!hold.end(places, sink)).then(|| "the subscriptions were being aligned".to_owned())
                }
                Err(why) if must_end || why == Unplaced::TooLate => {
                    hold.end(Vec::new(), sink);
                    // The snapshot may still arrive.
                    is_slow |= why == Unplaced::NoSnapshot;
                    (why != Unplaced::NoSnapshot).then(|| why.to_string())
                }
                _ => {
                    attempt.holds.insert(symbol, hold);
                    continue;
                }
            };
            if let Some(why) = why {
                note_failure(&mut self.failure, &symbol, &why);
                attempt.failed.insert(symbol);
            } else if has_all && !attempt.failed.contains(&symbol) {
                attempt.has_renewed = true;
                self.due.remove(&symbol);
            }
        }
        if is_slow && attempt.subscription.is_some() {
            self.batch_max = self.batch_max.div_ceil(2);
            attempt.batch = attempt.batch.min(self.batch_max);
        }
        let missing = attempt.expected.iter().find(|(_, count)| **count > 0);
        if !is_over && (missing.is_some() || !attempt.holds.is_empty()) {
            return false;
        }
        if let Some((symbol, _)) = missing {
            let why = match attempt.subscription {
                Some(_) => Unplaced::NoSnapshot.to_string(),
                None => format!("the connection was not subscribed within {} s", CONNECT_MS_MAX / 1_000),
            };
            note_failure(&mut self.failure, symbol, attempt.error.as_ref().unwrap_or(&why));
        }
        self.failures = if attempt.has_renewed { 0 } else { self.failures + 1 };
        self.renewed_ms = self.renewed_ms.max(attempt.is_first.then_some(now_ms));
        self.due.values_mut().for_each(|since_ms| *since_ms = 0);
        self.failure.take_if(|_| self.due.is_empty());
        self.end_attempt(now_ms);
        true
    }

    /// Ends the attempt and passes on what it holds. Its books stay due. Returns false if no attempt was running.
    pub(crate) fn release(&mut self, sink: &mut impl BookSink, now_ms: u64) -> bool {
        let Some(attempt) = &mut self.attempt else { return false };
        for hold in std::mem::take(&mut attempt.holds).into_values() {
            hold.end(Vec::new(), sink);
        }
        self.end_attempt(now_ms);
        true
    }

    fn end_attempt(&mut self, now_ms: u64) {
        self.attempt = None;
        self.next_attempt_ms = now_ms + PAUSE.delay_ms(self.failures).min(self.rules.interval_ms);
    }

    /// Returns why books are overdue, once until all have been renewed.
    pub(crate) fn take_failure(&mut self) -> Option<String> {
        let (why, is_reported) = self.failure.as_mut().filter(|_| self.attempt.is_none())?;
        (!std::mem::replace(is_reported, true)).then(|| why.clone())
    }

    pub(crate) fn status(&self, now_ms: u64) -> BookStatus {
        let overdue = self.due.values().filter(|since_ms| **since_ms == 0 || now_ms >= **since_ms + OVERDUE_MS).count();
        if overdue == 0 {
            return BookStatus::default();
        }
        let symbols = self.inventory.books().len().max(overdue) as u64;
        let overdue_reason = self.failure.as_ref().map(|(why, _)| why.clone());
        BookStatus { symbols, overdue: overdue as u64, overdue_reason, ..BookStatus::default() }
    }
}

fn note_failure(failure: &mut Option<(String, bool)>, symbol: &str, why: &str) {
    failure.get_or_insert_default().0 = if symbol.is_empty() { why.to_owned() } else { format!("{symbol}: {why}") };
}

#[cfg(test)]
#[path = "refresh_test.rs"]
mod tests;
