//! An owner's part of the ledger: it passes marks to the merge, reports the merge's gaps, and keeps the standby informed.

use twinfeed_dedup::{Mark, Notice, Side, SubscriptionId};

use super::{OwnerSessionState, Resubscription, StreamOwner, holdback::RelayItem};
use crate::{
    gaps::{
        log::GapLog,
        messages::{OwnerLedger, StandbyMarks},
    },
    history::SymbolList,
    io::Now,
};

/// A period without a subscription, in Unix milliseconds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Gap {
    pub(crate) from_ms: u64,
    pub(crate) to_ms: u64,
    /// The sequence of the last record before the gap.
    pub(crate) after_sequence: u64,
    /// The stream has resumed after this sequence, and has had no break since.
    pub(crate) resumed_sequence: u64,
    /// Maximum number of messages duplicated around the gap, if the subscriptions overlapped without being aligned.
    pub(crate) duplicates_max: u64,
    /// The subscription that is written after the gap, if known.
    pub(crate) subscription: Option<SubscriptionId>,
}

/// What a ledger message is made from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LedgerState {
    through_ms: Option<u64>,
    mark_wanted_ms: Option<u64>,
    gaps_revision: u64,
    books_revision: u64,
    awaits_data: bool,
}

impl StreamOwner {
    /// Applies a mark of this node's primary connection. It waits for frames that are held back for their sequence numbers.
    pub(crate) fn own_mark(&mut self, mark: Mark, now_ms: u64) {
        self.waiting_marks.note(mark);
        self.release(now_ms);
    }

    pub(super) fn apply_waiting_marks(&mut self, now_ms: u64) {
        if let Some(own) = self.own.filter(|_| self.order.as_ref().is_none_or(|order| order.is_empty())) {
            for mark in std::mem::take(&mut self.waiting_marks).marks() {
                self.merge.mark(own, mark, now_ms);
            }
        }
    }

    /// Handles the standby's marks.
    pub(crate) fn standby_marks(&mut self, marks: StandbyMarks, now_ms: u64) {
        let Some(standby) = self.standby.as_mut().filter(|standby| !standby.has_ended()) else { return };
        standby.has_marks = true;
        standby.list = marks.list.clone().or(standby.list.take());
        if marks.subscription == 0 {
            standby.continuing = marks.continuing.map(SubscriptionId);
        } else {
            self.merge_or_hold(RelayItem::Marks(marks), now_ms);
        }
    }

    pub(crate) fn standby_list(&self) -> Option<&SymbolList> {
        self.standby.as_ref()?.list.as_ref()
    }

    /// Returns the time before which every message is in the topic or in a reported gap, in Unix milliseconds.
    pub(crate) fn complete_through_ms(&self, now: Now) -> Option<u64> {
        self.merge.complete_through_ms().map(|through_ms| self.clock.wall_ms(through_ms, now))
    }

    /// Returns whether a decision waits for a mark that this side's ping would give now.
    pub(crate) fn wants_ping(&mut self, side: Side, now_ms: u64) -> bool {
        self.merge.mark_wanted_ms(side).is_some_and(|wanted_ms| wanted_ms <= now_ms)
    }

    /// Asks the standby for the mark that a decision waits for. Called on each tick.
    pub(super) fn request_standby_mark(&mut self, now_ms: u64) {
        let wanted_ms = self.merge.mark_wanted_ms(Side::Standby).filter(|wanted_ms| *wanted_ms <= now_ms);
        wanted_ms.into_iter().for_each(|wanted_ms| self.want_standby_mark(wanted_ms));
    }

    pub(crate) fn want_standby_mark(&mut self, at_ms: u64) {
        if let Some(standby) = self.standby.as_mut().filter(|_| !self.has_local_secondary) {
            standby.mark_wanted_ms = Some(at_ms);
        }
    }

    /// Returns whether the standby lacks the state of the ledger.
    pub(crate) fn owes_ledger(&self, gaps: &GapLog) -> bool {
        let standby = self.standby.as_ref().filter(|it| matches!(it.session, OwnerSessionState::Established));
        standby.is_some_and(|it| it.ledger_sent != Some(self.ledger_state(gaps)))
    }

    fn ledger_state(&self, gaps: &GapLog) -> LedgerState {
        LedgerState {
            through_ms: self.merge.complete_through_ms(),
            mark_wanted_ms: self.standby.as_ref().and_then(|standby| standby.mark_wanted_ms),
            gaps_revision: gaps.revision(),
            books_revision: self.books_revision,
            awaits_data: self.merge.standby_awaits_data(),
        }
    }

    /// Returns that state. It precedes any ack that is due.
    pub(crate) fn next_ledger(
        &mut self,
        gaps: &GapLog,
        complete_through_ms: Option<u64>,
        now_ms: u64,
    ) -> Option<OwnerLedger> {
        let state = self.ledger_state(gaps);
        let unrecorded_since_ms = self.recorder.unrecorded_since_ms();
        let standby = self.standby.as_mut()?;
        let lists_since_ms = unrecorded_since_ms.or(complete_through_ms).unwrap_or(0);
        let sent_revision = standby.ledger_sent.replace(state).map_or(0, |sent| sent.books_revision);
        Some(OwnerLedger {
            awaits_data: state.awaits_data,
            books_revision: Some(self.books_revision).filter(|revision| *revision > 0),
            wants_payloads: self.wants_payloads,
            books: (sent_revision != self.books_revision).then(|| self.valid_books.clone()),
            complete_through_ms: complete_through_ms.map(|through_ms| gaps.bound(through_ms)),
            unbroken_since_ms: self.recorder.unbroken_since_ms(),
            unrecorded_since_ms,
            lists: self.recorder.lists.handed_over(lists_since_ms, standby.list.as_ref()),
            refused_through_ago_ms: self.symbols.through_ms().map(|through_ms| now_ms.saturating_sub(through_ms)),
            // The standby does not have the messages that filled a gap.
            unwritten: gaps.unwritten().filter(|gap| !gap.filled).collect(),
            mark_wanted_ms: standby.mark_wanted_ms,
        })
    }

    /// Returns the merge's notices and gaps since the last call.
    pub(crate) fn take_notices(&mut self, now: Now) -> (Vec<Notice>, Vec<Gap>) {
        let mut notices = self.merge.take_notices();
        notices.retain(|notice| match *notice {
            Notice::MayDuplicate { frames, .. } => {
                self.duplicates_max += frames;
                false
            }
            Notice::AlignedByFiat { last_before_ms, .. } => last_before_ms.is_none(),
            Notice::Unproven { .. } if self.resubscription.is_some() => false,
            Notice::Behind { subscription, .. } | Notice::Unproven { subscription, .. } => {
                self.freezes.found_behind(subscription, now.ms());
                true
            }
            _ => true,
        });
        if self.resubscription == Some(Resubscription::OwnerReconnects) && self.merge.status().own_aligned {
            self.resubscription = None;
            self.merge.set_resubscribing(false);
        }
        let mut gaps = Vec::new();
        for gap in self.merge.take_gaps() {
            let (from_ms, to_ms) = self.clock.gap(self.freezes.gap_begins_ms(gap.from_ms), gap.to_ms, now);
            gaps.push(Gap {
                from_ms,
                to_ms,
                after_sequence: gap.after_sequence,
                resumed_sequence: gap.resumed_sequence,
                duplicates_max: std::mem::take(&mut self.duplicates_max),
                subscription: gap.subscription,
            });
        }
        (notices, gaps)
    }
}
