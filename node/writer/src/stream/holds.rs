//! Holds a stream's traffic back while a snapshot is fetched, because that is older than the updates which arrive meanwhile.
//!
//! The request for a book, by HTTP or on a further connection, holds its symbol. Only the owner's connection is held by symbol.
//! The other traffic, which is the marks and the other subscription, is deferred until the holds that began before it have
//! ended. So a mark never passes a held update, and the other subscription cannot supply one before its snapshot is written.
//! `other_side` has the case in which only the other subscription works.

mod other_side;

use std::collections::VecDeque;

use bytes::Bytes;
use twinfeed_dedup::Side;

use super::{WriterStream, phase::StreamPhase};
use crate::{
    NodeId,
    completeness::SymbolGaps,
    fill::FetchError,
    frame::{Frame, SubscriptionEvent},
    history::GapRecord,
    io::{ConnectionSlot, Now, WriterOutput},
    relay::StandbyMessage,
    report::BookStatus,
    snapshots::{
        books::{BookSink, Books},
        refresh::Refresher,
    },
};

/// With more deferred events than this, all holds end.
const DEFERRED_MAX: usize = 10_000;
/// Failures to fetch books are summarised in one event for this time.
const REPORT_INTERVAL_MS: u64 = 30_000;

/// What arrives for a stream from its connections and from the relay.
#[derive(Debug)]
pub(crate) enum Traffic {
    Fed(ConnectionSlot, SubscriptionEvent),
    FromStandby(StandbyMessage, NodeId),
    Ledger(Bytes),
}

#[derive(Debug, Default)]
pub(super) struct Holds {
    pub(super) books: Option<Box<Books>>,
    /// Set while the books follow the other subscription, to the sequence of the last record from before that.
    follows_other_after: Option<u64>,
    refresher: Option<Box<Refresher>>,
    /// Each event with the first hold that it does not wait for.
    deferred: VecDeque<(u64, Traffic)>,
    /// The first failure of a book that has not been reported, and the number of them.
    unreported: Option<(String, u64)>,
    report_at_ms: u64,
}

impl Holds {
    /// Returns the number of the oldest hold and that of the next, which are equal if there is none.
    fn numbers(&self) -> (u64, u64) {
        match (&self.books, &self.refresher) {
            (_, Some(refresher)) => refresher.hold_numbers(),
            (Some(books), None) => (books.oldest_hold(), books.next_hold()),
            (None, None) => (u64::MAX, u64::MAX),
        }
    }

    /// Makes the books or snapshots due that a gap has made invalid.
    pub(super) fn gap_found(&mut self, gap: &GapRecord) {
        self.books.iter_mut().for_each(|books| books.gap_found(gap));
        if let Some(refresher) = self.refresher.as_mut().filter(|_| SymbolGaps::WithNumbers.contains(gap.cause)) {
            refresher.gap_found(gap.to_ms);
        }
    }

    /// Makes all books or snapshots due, because a consumer discards them at every entry of `tf.gap`, even a repeated one.
    pub(super) fn refresh_all(&mut self, gap_end_ms: u64) {
        self.books.iter_mut().for_each(|books| books.refresh_all());
        self.refresher.iter_mut().for_each(|refresher| refresher.gap_found(gap_end_ms));
    }

    /// Returns since when traffic has been held back.
    pub(super) fn since_ms(&self) -> Option<u64> {
        self.refresher.as_ref().and_then(|it| it.held_since_ms()).or_else(|| self.books.as_ref()?.held_since_ms())
    }

    /// Notes that the own connection has opened or closed, while nothing is held.
    pub(super) fn connection_changed(&mut self) {
        self.books.iter_mut().for_each(|books| books.connection_changed());
        self.refresher.iter_mut().for_each(|refresher| refresher.connection_changed());
    }

    pub(super) fn status(&self, now: Now) -> BookStatus {
        let fetched = self.books.as_ref().map(|books| books.status());
        fetched.or_else(|| Some(self.refresher.as_ref()?.status(now.ms()))).unwrap_or_default()
    }

    /// Drops the messages of a relay session that the writer has ended.
    pub(super) fn forget_relayed(&mut self) {
        self.deferred.retain(|(_, traffic)| matches!(traffic, Traffic::Fed(..)));
    }
}

struct Sink<'a>(&'a mut WriterStream, Now);

impl BookSink for Sink<'_> {
    fn pass(&mut self, frames: Vec<Frame>) {
        self.0.take_own_frames(frames, self.1);
    }

    fn has(&self, update: &Frame) -> bool {
        matches!(&self.0.phase, StreamPhase::Owner(owner) if owner.knows(update))
    }

    fn complete_through_ms(&self) -> Option<u64> {
        self.0.as_owner()?.merge.complete_through_ms()
    }

    fn insert(&mut self, side: Side, book: Frame) -> bool {
        !self.0.is_leaving && self.0.owner().is_some_and(|owner| owner.insert(side, book))
    }
}

impl WriterStream {
    #[inline]
    pub(crate) fn receive(&mut self, mut traffic: Traffic, now: Now) {
        if let Traffic::Fed(ConnectionSlot::Primary, event) = &traffic
            && !matches!(event, SubscriptionEvent::Marked { subscription, .. } if self.numbering.socket() != Some(*subscription))
        {
            self.inbox.consumed();
        }
        if self.holds.books.is_none() && self.holds.refresher.is_none() {
            return self.deliver(traffic, now);
        }
        if let (Traffic::Fed(ConnectionSlot::Primary, event), Some(refresher)) =
            (&mut traffic, &mut self.holds.refresher)
        {
            refresher.own_event(event, now.ms());
        }
        if self.holds.follows_other_after.is_some() && self.interrupts_other_side(&traffic) {
            self.release_holds(now);
        }
        let is_owner = matches!(self.phase, StreamPhase::Owner(_));
        match (traffic, &mut self.holds.books) {
            (Traffic::Fed(ConnectionSlot::Snapshots, event), _) => {
                if let Some(refresher) = &mut self.holds.refresher {
                    refresher.further_event(event, now.ms());
                }
                self.request_snapshots(now);
            }
            (Traffic::Fed(ConnectionSlot::Primary, SubscriptionEvent::Frames { subscription, mut frames }), books) => {
                match books {
                    Some(books) if is_owner => frames = books.take(frames, now.ms()),
                    Some(books) => books.observe(&frames, now.ms()),
                    None => {}
                }
                self.deliver(
                    Traffic::Fed(ConnectionSlot::Primary, SubscriptionEvent::Frames { subscription, frames }),
                    now,
                );
            }
            (traffic @ Traffic::Fed(ConnectionSlot::Primary, SubscriptionEvent::Marked { mark, .. }), books) => {
                books.iter_mut().for_each(|books| books.mark(mark));
                self.holds.deferred.push_back((self.holds.numbers().1, traffic));
            }
            (
                traffic @ Traffic::Fed(
                    ConnectionSlot::Primary,
                    SubscriptionEvent::Refused { .. }
                    | SubscriptionEvent::Thawed { .. }
                    | SubscriptionEvent::ConnectFailed { .. },
                ),
                _,
            ) => self.deliver(traffic, now),
            (traffic @ Traffic::Fed(ConnectionSlot::Primary, _), _) => {
                self.release_holds(now);
                self.holds.connection_changed();
                self.deliver(traffic, now);
            }
            (traffic, _) => self.holds.deferred.push_back((self.holds.numbers().1, traffic)),
        }
        self.advance_holds(now);
    }

    /// Writes the books whose places are known, and passes on the traffic that no longer waits.
    fn advance_holds(&mut self, now: Now) {
        if self.holds.deferred.len() > DEFERRED_MAX {
            return self.release_holds(now);
        }
        if self.holds.follows_other_after.is_some() {
            self.deliver_admitted(now);
            while self.advance_books(now) {
                self.deliver_admitted(now);
            }
        } else {
            self.advance_books(now);
            self.deliver_deferred(now);
        }
    }

    /// Returns whether a hold has ended.
    fn advance_books(&mut self, now: Now) -> bool {
        let Some(mut books) = self.holds.books.take() else { return false };
        let has_ended = books.advance(&mut Sink(self, now), now.ms());
        self.holds.books = Some(books);
        has_ended
    }

    fn deliver_deferred(&mut self, now: Now) {
        let (oldest, _) = self.holds.numbers();
        while let Some((_, traffic)) = self.holds.deferred.pop_front_if(|(hold, _)| *hold <= oldest) {
            if !self.must_end_relay || matches!(traffic, Traffic::Fed(..)) {
                self.deliver(traffic, now);
            }
        }
    }

    /// Ends all holds and passes their traffic on, before the stream's state changes. Their snapshots are still due.
    pub(crate) fn release_holds(&mut self, now: Now) {
        self.with_refresher(now, |refresher, sink| refresher.release(sink, now.ms()));
        if let Some(mut books) = self.holds.books.take() {
            books.release(&mut Sink(self, now), now.ms());
            if self.holds.follows_other_after.take().is_some() {
                books.follow(Side::Own);
            }
            self.holds.books = Some(books);
        }
        self.deliver_deferred(now);
    }

    /// Applies the stream's settings, while nothing is held.
    pub(super) fn configure_books(&mut self) {
        self.holds.books = self.settings.books.clone().map(|rules| {
            let mut books = self.holds.books.take().unwrap_or_else(|| Box::new(Books::new(rules.clone())));
            books.configure(rules, &self.settings.symbols);
            books
        });
        self.holds.refresher = self.settings.refresh.clone().map(|rules| {
            let new = || Box::new(Refresher::new(rules.clone(), self.settings.identity.clone()));
            let mut refresher = self.holds.refresher.take().unwrap_or_else(new);
            refresher.configure(rules, self.settings.symbol.clone(), &self.settings.symbols);
            refresher
        });
    }

    /// Writes a message of another source directly after the owner's last frame. Returns false if that is not possible now.
    pub(crate) fn insert(&mut self, frame: Frame) -> bool {
        !self.is_leaving && self.owner().is_some_and(|owner| owner.insert(Side::Own, frame))
    }

    pub(crate) fn book_turn(&mut self, result: Result<(), FetchError>, now: Now) {
        self.note_pause(result.as_ref().err(), now);
        let can_place = self.can_place_books();
        self.holds.books.iter_mut().for_each(|books| books.turn_given(result.as_ref().copied(), can_place, now.ms()));
        self.request_books(now);
    }

    fn can_place_books(&self) -> bool {
        match self.holds.follows_other_after {
            // The books learn of earlier updates only when those are committed.
            Some(sequence) => self.as_owner().is_some_and(|owner| owner.merge.committed_through() >= sequence),
            None => self.is_leading(),
        }
    }

    fn request_books(&mut self, now: Now) {
        let (stream, can_place) = (self.id(), self.can_place_books());
        let Some(books) = &mut self.holds.books else { return };
        while let Some((hold, symbol)) = books.next_request(now.ms()) {
            self.outputs.push(WriterOutput::FetchBook { stream, hold, symbol });
        }
        if let Some(is_urgent) = can_place.then(|| books.wanted_turn(now.ms())).flatten() {
            self.outputs.push(WriterOutput::AwaitBookTurn { stream, is_urgent });
        }
    }

    /// Brings the list of valid books up to date that the standby gets with the ledger.
    pub(super) fn hand_over_books(&mut self, now: Now) {
        let (StreamPhase::Owner(owner), Some(books)) = (&mut self.phase, &mut self.holds.books) else { return };
        let are_committed = owner.inserted_through <= owner.merge.committed_through();
        if let Some(valid) =
            books.next_handover(&owner.valid_books, are_committed, now).filter(|it| *it != owner.valid_books)
        {
            owner.valid_books = valid;
            owner.books_revision += 1;
        }
    }

    pub(crate) fn book_fetched(&mut self, hold: u64, result: Result<(u64, Frame), FetchError>, now: Now) {
        self.note_pause(result.as_ref().err(), now);
        self.holds.books.iter_mut().for_each(|books| books.answered(hold, result.clone(), now.ms()));
        self.advance_holds(now);
    }

    /// Returns whether this node's connection leads the stream, so that a snapshot can be placed among its frames.
    fn is_leading(&self) -> bool {
        !self.is_leaving && self.merge_status().is_some_and(|it| it.own_aligned && it.own_behind_since_ms.is_none())
    }

    /// Requests the books that are due, and reports failures. Returns whether a book waits for the answer to a ping.
    pub(super) fn tick_holds(&mut self, now: Now) -> bool {
        if self.holds.books.is_none() {
            return self.tick_refresh(now);
        }
        self.choose_side(now);
        self.request_books(now);
        self.hand_over_books(now);
        let Holds { books: Some(books), unreported, report_at_ms, .. } = &mut self.holds else { return false };
        let wants_ping = books.wants_ping();
        for why in books.take_failures() {
            unreported.get_or_insert((why, 0)).1 += 1;
        }
        if let Some((why, count)) = unreported.take_if(|_| now.ms() >= *report_at_ms) {
            *report_at_ms = now.ms() + REPORT_INTERVAL_MS;
            let others = if count > 1 { format!("; {} more attempts have failed", count - 1) } else { String::new() };
            self.reporter
                .snapshot_failed(format!("a book was not written, and will be fetched again: {why}{others}"), now);
        }
        if wants_ping && self.holds.follows_other_after.is_some() {
            self.wants_marks = true;
            self.owner().into_iter().for_each(|owner| owner.want_standby_mark(now.ms()));
        }
        self.advance_holds(now);
        wants_ping
    }

    pub(crate) fn is_refreshing(&self) -> bool {
        self.holds.refresher.as_ref().is_some_and(|refresher| refresher.is_running())
    }

    pub(crate) fn is_refresh_due(&mut self, now: Now) -> bool {
        let is_owner = self.as_owner().is_some();
        self.holds.refresher.as_mut().is_some_and(|refresher| refresher.review(is_owner, now)) && self.is_leading()
    }

    pub(crate) fn begin_refresh(&mut self, now: Now) {
        self.holds.refresher.iter_mut().for_each(|refresher| refresher.begin(now.ms()));
        self.outputs.push(WriterOutput::Connect { stream: self.id(), slot: ConnectionSlot::Snapshots });
    }

    fn request_snapshots(&mut self, now: Now) {
        if let Some(symbols) = self.holds.refresher.as_mut().and_then(|refresher| refresher.next_request(now.ms())) {
            self.outputs.push(WriterOutput::RequestSnapshots { stream: self.id(), symbols });
        }
    }

    /// Runs an action that may end holds, and closes the further connection if the action returns true.
    fn with_refresher(&mut self, now: Now, action: impl FnOnce(&mut Refresher, &mut Sink<'_>) -> bool) {
        let Some(mut refresher) = self.holds.refresher.take() else { return };
        if action(&mut refresher, &mut Sink(self, now)) {
            self.outputs.push(WriterOutput::Disconnect { stream: self.id(), slot: ConnectionSlot::Snapshots });
        }
        if let Some(why) = refresher.take_failure() {
            self.reporter.snapshot_failed(format!("a fresh snapshot was not written: {why}"), now);
        }
        self.holds.refresher = Some(refresher);
    }

    /// Writes the fresh snapshots whose places are known. Returns whether a snapshot waits for the own connection's ping.
    fn tick_refresh(&mut self, now: Now) -> bool {
        self.with_refresher(now, |refresher, sink| refresher.advance(sink, now.ms()));
        self.deliver_deferred(now);
        self.request_snapshots(now);
        let (own, further) = self.holds.refresher.as_ref().map(|it| it.wanted_pings(now.ms())).unwrap_or_default();
        let stream = self.id();
        self.outputs.extend(further.map(|subscription| WriterOutput::Ping { stream, subscription }));
        own
    }
}
