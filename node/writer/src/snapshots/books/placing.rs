//! Finds the place of a fetched book among its symbol's updates.
//!
//! A book is older than the updates that arrive while it is fetched, so its symbol is held first: the updates wait here,
//! and the other symbols pass. The book then goes before the first update that it does not contain. If none arrives, it
//! is written once the answer to a later ping shows that no older one is on its way.
//!
//! The frames of the other subscription are numbered already and cannot be reordered. So while the books follow that one,
//! a held update stays with the caller, and all later frames wait behind it.

use std::collections::VecDeque;

use twinfeed_dedup::Side;

use super::{Books, Connection, Symbol};
use crate::{Backoff, fill::FetchError, frame::Frame};

/// The longest time for which a symbol is held.
pub(super) const HOLD_MS_MAX: u64 = 5_000;
const HELD_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The lead grows by a step at each book that is too old, and shrinks a little at each that is written.
const LEAD_STEP_MS: u64 = 1_000;
const LEAD_DECAY_MS: u64 = 10;
const LEAD_MS_MAX: u64 = HOLD_MS_MAX - LEAD_STEP_MS;
/// How long the writer may refuse a book whose place is known, because it is aligning the subscriptions.
const REFUSAL_MS_MAX: u64 = 500;
/// For a server that answers no pings: a message that is read this long after a book shows that no older update follows.
const WITHOUT_MARKS_MS: u64 = 1_000;
const RETRY: Backoff = Backoff::from_millis(1_000, 300_000);

/// The stream's writer.
pub(crate) trait BookSink {
    fn pass(&mut self, frames: Vec<Frame>);
    /// Returns whether this update has been accepted already, from the other subscription.
    fn has(&self, update: &Frame) -> bool;
    /// Returns the time before which every message of the feed is in the topic or in a gap.
    fn complete_through_ms(&self) -> Option<u64>;
    /// Writes a book after the frames that this side has passed, and returns false if that is not possible now.
    fn insert(&mut self, side: Side, book: Frame) -> bool;
}

#[derive(Debug)]
pub(super) struct Hold {
    symbol: String,
    since_ms: u64,
    lead_ms: u64,
    updates: VecDeque<HeldUpdate>,
    /// A copy of the other subscription's update that waits for the book to be written.
    stopped: Option<HeldUpdate>,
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
    /// The request follows when the lead has passed.
    Leading,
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
    /// Takes the frames of the owner's connection, and returns those that are not held.
    pub(crate) fn take(&mut self, frames: Vec<Frame>, now_ms: u64) -> Vec<Frame> {
        self.connection.last_frame_ms = now_ms;
        frames.into_iter().filter_map(|frame| self.take_one(frame, now_ms)).collect()
    }

    fn take_one(&mut self, frame: Frame, now_ms: u64) -> Option<Frame> {
        let Some((key, update)) = self.recognise(&frame) else { return Some(frame) };
        self.check_continuity(&key, &update, &frame, now_ms);
        let Some(hold) = self.hold_of(&key) else {
            self.note_passed(&key, update.last, now_ms);
            return Some(frame);
        };
        let bytes = frame.bytes();
        hold.updates.push_back(HeldUpdate { first: update.first, last: update.last, frame });
        self.held_bytes += bytes;
        None
    }

    /// Returns whether the other subscription's next frame may pass. If so, the caller must pass it before anything else.
    pub(crate) fn admits(&mut self, frame: &Frame, now_ms: u64) -> bool {
        let Some((key, update)) = self.recognise(frame) else { return true };
        if let Some(hold) = self.hold_of(&key) {
            let HoldState::Fetched { number, .. } = hold.state else { return false };
            if update.last > number {
                hold.stopped = Some(HeldUpdate { first: update.first, last: update.last, frame: frame.clone() });
                return false;
            }
        }
        self.check_continuity(&key, &update, frame, now_ms);
        self.note_passed(&key, update.last, now_ms);
        true
    }

    fn hold_of(&mut self, key: &str) -> Option<&mut Hold> {
        self.holds.get_mut(&self.symbols.get(key)?.hold?)
    }

    fn note_passed(&mut self, key: &str, last: u64, now_ms: u64) {
        if let Some(symbol) = self.symbols.get_mut(key) {
            (symbol.passed, symbol.passed_ms) = (Some(last), now_ms);
        }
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

    pub(super) fn begin_hold(&mut self, key: String, since_ms: u64) {
        let Some(symbol) = self.symbols.get_mut(&key) else { return };
        symbol.due_ms = None;
        symbol.hold = Some(self.next_hold);
        // A quiet symbol's last update is older than any book that could be waited for.
        let lead_ms = (symbol.passed_ms + self.lead_ms).saturating_sub(since_ms);
        let (updates, state) = (VecDeque::new(), HoldState::Leading);
        self.holds.insert(self.next_hold, Hold { symbol: key, since_ms, lead_ms, updates, stopped: None, state });
        self.next_hold += 1;
    }

    /// Returns the hold and the symbol of a book that is to be requested now.
    pub(crate) fn next_request(&mut self, now_ms: u64) -> Option<(u64, String)> {
        let is_due = |hold: &Hold| matches!(hold.state, HoldState::Leading) && now_ms >= hold.since_ms + hold.lead_ms;
        let (number, hold) = self.holds.iter_mut().find(|(_, hold)| is_due(hold))?;
        hold.state = HoldState::Requested;
        Some((*number, self.symbols.get(&hold.symbol)?.name.clone()))
    }

    /// Takes the result of a request: the number of the last update that the book contains, and its message.
    pub(crate) fn answered(&mut self, hold: u64, result: Result<(u64, Frame), FetchError>, now_ms: u64) {
        if let Err(error) = &result {
            self.pause(error, now_ms);
        }
        if let Some(hold) = self.holds.get_mut(&hold) {
            hold.state = match result {
                Ok((number, book)) => HoldState::Fetched { number, book, at_ms: now_ms, refused_since_ms: None },
                Err(failure) => HoldState::Failed(failure.reason),
            };
        }
    }

    /// Returns whether a book waits for the answer to a ping of the followed subscription.
    pub(crate) fn wants_ping(&self) -> bool {
        let alive_ms = self.connection.alive_ms.filter(|_| self.side == Side::Own);
        self.holds
            .values()
            .any(|hold| matches!(hold.state, HoldState::Fetched { at_ms, .. } if alive_ms <= Some(at_ms)))
    }

    /// Writes the books whose places are known, and ends the holds that have failed. Returns whether any has ended.
    pub(crate) fn advance(&mut self, sink: &mut impl BookSink, now_ms: u64) -> bool {
        let before = self.holds.len();
        for number in self.holds.keys().copied().collect::<Vec<_>>() {
            let Some(mut hold) = self.holds.remove(&number) else { continue };
            let is_overdue = now_ms >= hold.since_ms + HOLD_MS_MAX || self.held_bytes > HELD_BYTES_MAX;
            match self.place(&mut hold, sink, now_ms).or_else(|| is_overdue.then(|| self.overdue(&hold))) {
                Some(end) => self.end_hold(hold, end, sink, now_ms),
                None => drop(self.holds.insert(number, hold)),
            }
        }
        self.holds.len() < before
    }

    /// Ends all holds. Their books are fetched again.
    pub(crate) fn release(&mut self, sink: &mut impl BookSink, now_ms: u64) {
        for hold in std::mem::take(&mut self.holds).into_values() {
            self.end_hold(hold, HoldEnd::Cancelled, sink, now_ms);
        }
    }

    /// Tries to write the hold's book, and returns `None` if the hold goes on.
    fn place(&mut self, hold: &mut Hold, sink: &mut impl BookSink, now_ms: u64) -> Option<HoldEnd> {
        let (number, book, at_ms, refused_since_ms) = match &mut hold.state {
            HoldState::Leading | HoldState::Requested => return None,
            HoldState::Failed(why) => return Some(HoldEnd::Failed(std::mem::take(why))),
            HoldState::Fetched { number, book, at_ms, refused_since_ms } => (*number, &*book, *at_ms, refused_since_ms),
        };
        let contained = hold.updates.iter().take_while(|update| update.last <= number).count();
        self.pass(&hold.symbol, hold.updates.drain(..contained), sink, now_ms);
        let symbol = self.symbols.get(&hold.symbol)?;
        let quiet_ms = (hold.since_ms + hold.lead_ms).saturating_sub(symbol.passed_ms);
        let has_restarted = symbol.may_have_restarted && quiet_ms >= HOLD_MS_MAX;
        let next = hold.updates.front().or(hold.stopped.as_ref());
        if symbol.passed > Some(number) && !has_restarted
            || next.is_some_and(|next| next.first > Some(number.saturating_add(1)) || sink.has(&next.frame))
        {
            return Some(self.outdated(quiet_ms));
        }
        let Connection { alive_ms, last_frame_ms, .. } = self.connection;
        let is_drained = match self.side {
            Side::Own => alive_ms.map_or(last_frame_ms >= at_ms + WITHOUT_MARKS_MS, |alive_ms| alive_ms > at_ms),
            Side::Standby => sink.complete_through_ms() > Some(at_ms),
        };
        if next.is_none() && !is_drained {
            return None;
        }
        if sink.insert(self.side, book.clone()) {
            return Some(HoldEnd::Written(number));
        }
        (now_ms >= *refused_since_ms.get_or_insert(now_ms) + REFUSAL_MS_MAX).then_some(HoldEnd::Cancelled)
    }

    /// Handles a book that is too old, although no update had passed for `quiet_ms` before its request.
    fn outdated(&mut self, quiet_ms: u64) -> HoldEnd {
        if quiet_ms + LEAD_STEP_MS / 2 >= LEAD_MS_MAX {
            return HoldEnd::Failed("the provider's book is older than the updates that are written".to_owned());
        }
        self.lead_ms = self.lead_ms.max(quiet_ms + LEAD_STEP_MS).min(LEAD_MS_MAX);
        HoldEnd::Cancelled
    }

    fn overdue(&mut self, hold: &Hold) -> HoldEnd {
        // The lead has taken time that the request needed.
        self.lead_ms = self.lead_ms.saturating_sub(hold.lead_ms / 4);
        HoldEnd::Failed(match hold.state {
            HoldState::Fetched { .. } => "neither a later update nor the answer to a ping arrived".to_owned(),
            _ => format!("no usable book arrived within {} s, or within 16 MiB of updates", HOLD_MS_MAX / 1_000),
        })
    }

    fn pass(&mut self, key: &str, updates: impl Iterator<Item = HeldUpdate>, sink: &mut impl BookSink, now_ms: u64) {
        let mut frames = Vec::new();
        for update in updates {
            self.held_bytes -= update.frame.bytes();
            self.note_passed(key, update.last, now_ms);
            frames.push(update.frame);
        }
        if !frames.is_empty() {
            sink.pass(frames);
        }
    }

    fn end_hold(&mut self, hold: Hold, end: HoldEnd, sink: &mut impl BookSink, now_ms: u64) {
        let handover_ms = now_ms + self.handover_interval_ms();
        if let Some(symbol) = self.symbols.get_mut(&hold.symbol) {
            symbol.hold = None;
            let due_ms = match end {
                HoldEnd::Written(number) => {
                    if symbol.passed > Some(number) {
                        self.breaks.forget(&hold.symbol);
                        (symbol.passed, symbol.read, symbol.unbroken) = (None, None, None);
                    }
                    symbol.book_written(number, now_ms);
                    self.has_progress = true;
                    self.handover_due_ms.get_or_insert(handover_ms);
                    self.lead_ms = self.lead_ms.saturating_sub(LEAD_DECAY_MS.min(hold.lead_ms));
                    (self.rules.interval_ms > 0).then(|| hold.since_ms + self.rules.interval_ms)
                }
                HoldEnd::Cancelled => Some(0),
                HoldEnd::Failed(why) => {
                    symbol.failure = format!("{}: {why}", symbol.name);
                    self.failures.push(symbol.failure.clone());
                    symbol.failures += 1;
                    Some(now_ms + RETRY.delay_ms(symbol.failures - 1))
                }
            };
            due_ms.into_iter().for_each(|due_ms| self.want(&hold.symbol, due_ms));
        }
        self.pass(&hold.symbol, hold.updates.into_iter(), sink, now_ms);
    }
}

impl Symbol {
    fn book_written(&mut self, number: u64, now_ms: u64) {
        self.failures = 0;
        self.book = number;
        // A break among the held updates has made the book due again.
        self.valid_since_ms = self.valid_since_ms.or(Some(now_ms)).filter(|_| self.due_ms.is_none());
        self.may_have_restarted &= self.due_ms.is_some();
        self.unbroken = self.unbroken.max(Some(number));
    }
}
