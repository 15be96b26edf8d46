//! A standby's part of the ledger: it relays its connection's marks, and keeps the owner's state for a takeover.

use twinfeed_dedup::{Confirmation, SubscriptionId};

use super::{StandbySessionState, StreamStandby};
use crate::{
    gaps::messages::{OwnerLedger, StandbyMarks},
    history::SymbolList,
    subscription::known_marks::KnownMarks,
};

/// The state of the marks in one relay session.
#[derive(Debug, Default)]
pub(super) struct MarkRelay {
    /// This standby has declared to the owner that it supplies marks.
    is_declared: bool,
    /// The subscription that was the second standby's, and continues the topic from its position.
    pub(super) continuing: Option<SubscriptionId>,
    /// The owner's clock is ahead of this node's by at least this much.
    clock_offset_ms: Option<i64>,
    /// The marks that were last scheduled, and whether the clock offset was known then.
    scheduled: Option<(SubscriptionId, KnownMarks, bool)>,
    /// Marks that wait until the frames before this index have been sent, and the list of their connection.
    pending: Option<(SubscriptionId, u64, KnownMarks, SymbolList)>,
    /// The list of symbols that was last reported to the owner.
    reported: SymbolList,
}

impl MarkRelay {
    /// Notes a message that the owner sent at `sent_ms` by its clock. The quickest message gives the best bound, and the
    /// bound loses a millisecond each time because clocks drift.
    pub(super) fn note_owner_clock(&mut self, sent_ms: u64, now_ms: u64) {
        let offset_ms = sent_ms.wrapping_sub(now_ms).cast_signed();
        self.clock_offset_ms = self.clock_offset_ms.map(|known_ms| known_ms.saturating_sub(1)).max(Some(offset_ms));
    }

    fn owner_ms(&self, at_ms: u64) -> Option<u64> {
        Some(at_ms.saturating_add_signed(self.clock_offset_ms?))
    }

    /// Converts a time for which 0 means that nothing is proved.
    fn owner_ms_or_zero(&self, at_ms: u64) -> u64 {
        self.owner_ms(at_ms).filter(|_| at_ms > 0).unwrap_or(0)
    }
}

/// The latest `Alive` mark that follows no retained frame. A later mark says nothing about the topic yet.
#[derive(Debug, Default)]
pub(crate) struct ReleasedMark {
    pub(crate) alive_ms: Option<u64>,
    /// The next such mark: its subscription, the index of a frame that follows it, and its time.
    waiting: Option<(SubscriptionId, u64, u64)>,
}

impl StreamStandby {
    /// Advances the released mark, given the time of the live subscription's latest `Alive` mark.
    pub(crate) fn release_mark(&mut self, alive_ms: Option<u64>) {
        let (mark, retention) = (&mut self.released_mark, &self.retention);
        let latest = retention.received().zip(alive_ms).map(|((id, next_index), at_ms)| (id, next_index, at_ms));
        mark.waiting = mark.waiting.filter(|(id, ..)| Some(*id) == retention.subscription()).or(latest);
        let is_released = |(id, index, _): &mut (SubscriptionId, u64, u64)| {
            let oldest = retention.oldest_retained();
            !retention.has_evicted() && oldest.is_none_or(|frame| frame.subscription == *id && frame.index >= *index)
        };
        if let Some((.., at_ms)) = mark.waiting.take_if(is_released) {
            mark.alive_ms = Some(at_ms);
        }
    }

    /// Schedules the marks of the last subscription, if the owner does not have them. `list` has that subscription's symbols.
    pub(crate) fn offer_marks(&mut self, marks: KnownMarks, list: &SymbolList) {
        let Some((id, next_index)) = self.retention.received() else { return };
        let offered = Some((id, marks, self.marks.clock_offset_ms.is_some()));
        let is_waiting = self.marks.pending.as_ref().is_some_and(|(pending, ..)| *pending == id);
        if self.marks.scheduled != offered && !is_waiting {
            self.marks.scheduled = offered;
            self.marks.pending = Some((id, next_index, marks, list.clone()));
        }
    }

    /// Returns the list, if the owner does not have it.
    fn tell_list(&mut self, list: SymbolList) -> Option<SymbolList> {
        (std::mem::replace(&mut self.marks.reported, list.clone()) != list).then_some(list)
    }

    /// Returns the marks that are due. They precede any other message that is due.
    pub(crate) fn next_marks(&mut self, now_ms: u64) -> Option<StandbyMarks> {
        if self.session != StandbySessionState::Established {
            return None;
        }
        if !std::mem::replace(&mut self.marks.is_declared, true) {
            return Some(StandbyMarks { continuing: self.marks.continuing.map(|id| id.0), ..StandbyMarks::default() });
        }
        let is_due = self.marks.pending.as_ref().is_some_and(|(id, index, ..)| self.has_sent(Some((*id, *index))));
        let (id, _, marks, list) = self.marks.pending.take_if(|_| is_due)?;
        let confirmation = marks.subscribed.map(|(_, confirmation)| confirmation);
        Some(StandbyMarks {
            subscription: id.0,
            list: marks.subscribed.and_then(|_| self.tell_list(list)),
            subscribed_ago_ms: marks.subscribed.map(|(at_ms, _)| now_ms.saturating_sub(at_ms)),
            is_acknowledged: confirmation == Some(Confirmation::Acknowledged),
            is_single_request: confirmation == Some(Confirmation::SingleRequest),
            alive_ms: marks.alive_ms.and_then(|at_ms| self.marks.owner_ms(at_ms)),
            delivering_through_ms: marks.delivering.map(|(_, at_ms)| self.marks.owner_ms_or_zero(at_ms)),
            delivering_ago_ms: marks
                .delivering
                .and_then(|(since_ms, _)| (since_ms < u64::MAX).then(|| now_ms.saturating_sub(since_ms))),
            symbols_through_ms: marks.symbols_through_ms.and_then(|at_ms| self.marks.owner_ms(at_ms)),
            ..StandbyMarks::default()
        })
    }

    pub(crate) fn receive_ledger(&mut self, mut ledger: OwnerLedger, now_ms: u64) {
        ledger.lists.iter_mut().for_each(|handed| handed.resolve(&self.marks.reported));
        self.refused_through_ms = ledger.refused_through_ago_ms.map(|ago_ms| now_ms.saturating_sub(ago_ms));
        if ledger.books.is_none() && ledger.books_revision == self.owner_ledger.books_revision {
            ledger.books = self.owner_ledger.books.take();
        }
        self.owner_ledger = ledger;
    }

    /// Returns whether the owner or this standby waits for a mark that a ping would give now.
    pub(crate) fn wants_ping(&self, marks: KnownMarks, now_ms: u64) -> bool {
        let wanted_ms = self.owner_ledger.mark_wanted_ms.filter(|_| self.session == StandbySessionState::Established);
        let alive_ms = marks.alive_ms.and_then(|at_ms| self.marks.owner_ms(at_ms));
        marks.awaits_proof(now_ms) || wanted_ms > alive_ms && self.marks.owner_ms(now_ms) >= wanted_ms
    }
}
