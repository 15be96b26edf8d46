//! The ledger: derives a stream's completeness from marks, and from what became of each frame.
//!
//! A period is *complete* if some subscription had subscribed before it, was alive after it, and every frame that it
//! delivered in between is in the topic. Every other period is a *gap*. If the feed has an idle timeout, that subscription must
//! also have delivered data after the period, because a frozen feed answers pings too.
//!
//! The ledger knows nothing about the content of messages or about alignment. Whatever the merge guesses, a frame that
//! it discards ends that subscription's claim, so a wrong guess can cause a needless gap but not an unreported loss.
//! Times are milliseconds on the merge's clock.

use std::collections::VecDeque;

use crate::bug::LedgerBug;
use crate::{Confirmation, SubscriptionId};

/// A server is assumed to send a message to all its connections within this time.
pub(crate) const SKEW_MS: u64 = 500;
/// A server is assumed to act on a subscription message within this time of reading or acknowledging it.
pub(crate) const ALLOWANCE_MS: u64 = 4_000;
/// How long a proven claim waits for an older one to cover the period before it. This exceeds the default timeout of a connection.
const UNDECIDED_MS_MAX: u64 = 30_000;

impl Confirmation {
    /// Returns how long after its `Subscribed` mark a subscription has taken effect at the latest. That is the same for
    /// every confirmation: a server may acknowledge before it acts, and may start the symbols of one request one after another.
    pub fn allowance_ms(self) -> u64 {
        ALLOWANCE_MS
    }
}

/// A period for which no subscription has a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Gap {
    /// The time through which the stream was complete.
    pub from_ms: u64,
    /// When the next subscription takes effect, which may be a few seconds from now. If that is not known yet, it is
    /// the time of the report, and a later gap continues this one.
    pub to_ms: u64,
    /// The sequence of the last record before the gap; 0 if this owner has assigned none.
    pub after_sequence: u64,
    /// The stream has resumed after this sequence, and has had no break since. It is less than `after_sequence` if this part of a gap
    /// only waits for the subscription to take effect.
    #[doc(hidden)]
    pub resumed_sequence: u64,
    /// The subscription that continues the stream, if there is one.
    pub subscription: Option<SubscriptionId>,
}

/// The period for which one subscription has delivered every message.
#[derive(Debug)]
struct Claim {
    id: SubscriptionId,
    opened_ms: u64,
    is_subscribed: bool,
    /// When the subscription took effect at the latest.
    effective_ms: u64,
    /// The claim does not begin before this time, because an earlier frame was discarded.
    discarded_until_ms: u64,
    /// The same for discarded frames that this other subscription accounts for, unless it is distrusted.
    excused: Option<(SubscriptionId, u64)>,
    /// The latest `Alive` mark whose preceding frames are all decided.
    through_ms: u64,
    /// Set if the claim rests on a replay: when that was recognised. The answer to an earlier ping may have overtaken it.
    replayed_ms: Option<u64>,
    /// The later `Alive` marks: the number of frames before each, and its time.
    waiting: VecDeque<(u64, u64)>,
    /// Set if the feed has an idle timeout: the two times of [`Mark::Delivering`](crate::Mark::Delivering).
    delivering: Option<(u64, u64)>,
    is_closed: bool,
    /// The subscription is known to omit messages, so its marks prove nothing.
    is_void: bool,
    /// The open gap has been reported ahead of this subscription's records.
    follows_report: bool,
    /// When the subscription last supplied a record during a gap.
    wrote_ms: u64,
}

impl Claim {
    /// Returns when the claim begins; `u64::MAX` while the subscription is not known to take effect.
    fn begins_ms(&self) -> u64 {
        self.effective_ms.max(self.discarded_until_ms)
    }

    /// Returns when a gap before the claim ends. A feed may accept subscriptions while it is still frozen.
    fn resumes_ms(&self) -> u64 {
        self.begins_ms().max(self.delivering.map_or(0, |(since_ms, _)| since_ms))
    }

    /// Returns when the claim ends.
    fn proven_ms(&self) -> u64 {
        if Some(self.through_ms) < self.replayed_ms {
            return 0;
        }
        self.delivering.map_or(self.through_ms, |(_, through_ms)| through_ms.min(self.through_ms))
    }

    fn may_grow(&self) -> bool {
        !self.is_void && (!self.is_closed || !self.waiting.is_empty())
    }
}

/// The current time, and the sequence of the last record that the merge has assigned.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Position {
    pub(crate) now_ms: u64,
    pub(crate) assigned: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    claims: Vec<Claim>,
    /// Every earlier message has a record or lies in a reported gap. `None` until the stream has begun.
    through_ms: Option<u64>,
    /// When the stream began, if it did under this owner. No gap begins earlier.
    start_ms: u64,
    /// How far the gap after `through_ms` has been reported, and the last sequence that was assigned by then.
    reported_ms: Option<u64>,
    reported_sequence: u64,
    /// The sequence after which the stream has resumed during that gap, unless the records have had a break since.
    resumed_sequence: Option<u64>,
    /// A record with a cursor has followed that report.
    has_cursor_after_report: bool,
    /// No claim can continue the complete period.
    is_interrupted: bool,
    /// Values of `through_ms`, each with the sequence that must be committed for it to hold in the topic.
    uncommitted: VecDeque<(u64, u64)>,
    committed_ms: Option<u64>,
    gaps: Vec<Gap>,
    bug: Option<LedgerBug>,
}

impl Ledger {
    #[cfg(feature = "faults")]
    pub(crate) fn set_bug(&mut self, bug: Option<LedgerBug>) {
        self.bug = bug;
    }

    /// Continues the ledger of an earlier owner, whose records are complete through this time. No subscription is
    /// known to continue them until it is passed to [`Ledger::link`].
    pub(crate) fn continue_from(&mut self, through_ms: u64) {
        *self = Self { claims: std::mem::take(&mut self.claims), bug: self.bug, ..Self::default() };
        self.through_ms = Some(through_ms);
        self.committed_ms = Some(through_ms);
    }

    /// Adds a subscription, or forgets all that is known about one.
    pub(crate) fn open(&mut self, id: SubscriptionId, now_ms: u64) {
        self.remove(id);
        self.claims.push(Claim {
            id,
            opened_ms: now_ms,
            is_subscribed: false,
            effective_ms: u64::MAX,
            discarded_until_ms: 0,
            excused: None,
            through_ms: 0,
            waiting: VecDeque::new(),
            replayed_ms: None,
            delivering: None,
            is_closed: false,
            is_void: false,
            follows_report: false,
            wrote_ms: 0,
        });
    }

    /// Handles the `Subscribed` mark.
    pub(crate) fn subscribed(&mut self, id: SubscriptionId, at_ms: u64) {
        let allowance_ms = if self.has(LedgerBug::NoAllowance) { 0 } else { ALLOWANCE_MS };
        let Some(claim) = self.claim_mut(id) else { return };
        let effective_ms = at_ms + allowance_ms;
        claim.is_subscribed = true;
        claim.effective_ms = claim.effective_ms.min(effective_ms.max(claim.opened_ms + SKEW_MS));
    }

    /// Ends the allowance of a subscription that supplies no marks, and is presumed to take effect with its first data.
    pub(crate) fn delivers_live_data(&mut self, id: SubscriptionId, now_ms: u64) {
        if let Some(claim) = self.claim_mut(id) {
            claim.effective_ms = claim.effective_ms.min(now_ms);
        }
    }

    /// Notes that the subscription continues the topic without a gap, whenever it subscribed: it begins the stream,
    /// resumes from a cursor, or had that claim under the former owner.
    pub(crate) fn link(&mut self, id: SubscriptionId, now_ms: u64) {
        if !self.has_begun() {
            // A successor needs a time to continue from. The first messages were sent before they arrived.
            self.start_ms = now_ms;
            self.committed_ms = Some(now_ms.saturating_sub(SKEW_MS));
        }
        let reported_ms = self.reported_ms.map(|to_ms| to_ms.min(now_ms));
        self.close_report();
        self.through_ms = self.through_ms.max(reported_ms).or(Some(now_ms));
        if let Some(claim) = self.claim_mut(id) {
            claim.effective_ms = 0;
            claim.discarded_until_ms = 0;
        }
        self.is_interrupted = false;
    }

    /// Like [`Ledger::link`], for a subscription that resumes from a cursor, and whose replay has been recognised now.
    pub(crate) fn link_by_replay(&mut self, id: SubscriptionId, now_ms: u64) {
        self.link(id, now_ms);
        if let Some(claim) = self.claim_mut(id) {
            claim.replayed_ms = Some(now_ms);
        }
    }

    /// Notes that the stream has begun with a relayed subscription, whose first frames may be of any age. Nothing is
    /// complete until a mark proves it.
    pub(crate) fn begins_with_backlog(&mut self) {
        self.committed_ms = None;
    }

    /// Lets a subscription continue the complete period, because it holds every message after a record of the topic. A
    /// gap that has been reported in part stays open.
    pub(crate) fn join(&mut self, id: SubscriptionId) {
        let through_ms = self.through_ms.filter(|_| self.reported_ms.is_none());
        if let Some((claim, through_ms)) = self.claim_mut(id).zip(through_ms) {
            claim.effective_ms = through_ms;
            claim.discarded_until_ms = 0;
        }
    }

    /// Handles an `Alive` mark that follows this many frames.
    pub(crate) fn alive(&mut self, id: SubscriptionId, frames: u64, at_ms: u64) {
        if let Some(claim) = self.claim_mut(id).filter(|claim| !claim.is_void) {
            claim.waiting.pop_back_if(|(before, _)| *before == frames);
            claim.waiting.push_back((frames, at_ms));
        }
    }

    /// Handles a `Delivering` mark.
    pub(crate) fn delivering(&mut self, id: SubscriptionId, since_ms: u64, through_ms: u64) {
        let is_ignored = self.has(LedgerBug::SilenceCounts);
        if let Some(claim) = self.claim_mut(id).filter(|_| !is_ignored) {
            let known = claim.delivering.unwrap_or((u64::MAX, 0));
            claim.delivering = Some((known.0.min(since_ms), known.1.max(through_ms)));
        }
    }

    /// Notes that each of the subscription's first `frames` frames has been written, is a copy, or was discarded.
    pub(crate) fn decided(&mut self, id: SubscriptionId, frames: u64) {
        let frames = if self.has(LedgerBug::UndecidedFramesCount) { u64::MAX } else { frames };
        let Some(claim) = self.claim_mut(id) else { return };
        while let Some((_, at_ms)) = claim.waiting.pop_front_if(|(before, _)| *before <= frames) {
            claim.through_ms = claim.through_ms.max(at_ms);
        }
    }

    /// Notes that a message from before this time is not in the topic. Only another subscription can account for it.
    pub(crate) fn discarded(&mut self, id: SubscriptionId, before_ms: u64) {
        let is_ignored = self.has(LedgerBug::DiscardKeepsClaim);
        if let Some(claim) = self.claim_mut(id).filter(|_| !is_ignored) {
            claim.discarded_until_ms = claim.discarded_until_ms.max(before_ms);
            if claim.follows_report {
                self.break_records();
            }
        }
    }

    /// Notes that the next record may not continue the last record.
    pub(crate) fn break_records(&mut self) {
        self.resumed_sequence = None;
    }

    /// Lets a claim outlast a discarded frame, and returns whether it does. `witness` was alive through `before_ms`, and was not
    /// frozen at that frame. With an idle timeout its own claim gets there only with later data, and a fault until then would be a gap.
    pub(crate) fn excuse(&mut self, id: SubscriptionId, witness: SubscriptionId, before_ms: u64) -> bool {
        let continuing = |id| self.claim(id).filter(|it| !it.is_void && Some(it.begins_ms()) <= self.through_ms);
        let is_excused = continuing(id).is_some() && continuing(witness).is_some_and(|it| it.delivering.is_some());
        if let Some(claim) = self.claim_mut(id).filter(|_| is_excused) {
            claim.excused = Some((witness, before_ms));
        }
        is_excused
    }

    /// Sets whether the subscription's connection has ended.
    pub(crate) fn set_closed(&mut self, id: SubscriptionId, is_closed: bool) {
        if let Some(claim) = self.claim_mut(id) {
            claim.is_closed = is_closed;
        }
    }

    /// Forgets a subscription from which nothing more comes.
    pub(crate) fn remove(&mut self, id: SubscriptionId) {
        self.claims.retain(|claim| claim.id != id);
    }

    /// Withdraws the claim of a subscription that has omitted messages since this time, although it answered pings.
    pub(crate) fn distrust(&mut self, id: SubscriptionId, since_ms: u64) {
        let is_ignored = self.has(LedgerBug::OmissionsKeepClaim);
        let Some(claim) = self.claim_mut(id).filter(|_| !is_ignored) else { return };
        let withdrawn_ms = since_ms.max(claim.begins_ms());
        let mut was_relied_on = claim.proven_ms() > withdrawn_ms;
        claim.is_void = true;
        claim.through_ms = claim.through_ms.min(since_ms);
        claim.waiting.clear();
        self.break_records();
        for other in &mut self.claims {
            if let Some((_, before_ms)) = other.excused.take_if(|(witness, ms)| *witness == id && since_ms < *ms) {
                other.discarded_until_ms = other.discarded_until_ms.max(before_ms);
                was_relied_on = true;
            }
        }
        if was_relied_on {
            self.retract(withdrawn_ms);
        }
    }

    /// Lets a distrusted subscription begin a new claim.
    pub(crate) fn trust_again(&mut self, id: SubscriptionId, now_ms: u64) {
        if let Some(claim) = self.claim_mut(id).filter(|claim| claim.is_void) {
            claim.is_void = false;
            claim.discarded_until_ms = claim.discarded_until_ms.max(now_ms);
        }
    }

    /// Moves the end of the complete period back.
    fn retract(&mut self, to_ms: u64) {
        let to_ms = to_ms.max(self.start_ms);
        if self.through_ms.is_some_and(|through_ms| through_ms > to_ms) {
            self.through_ms = Some(to_ms);
            self.close_report();
            self.committed_ms = self.committed_ms.map(|committed_ms| committed_ms.min(to_ms));
            self.uncommitted.retain(|(_, through_ms)| *through_ms <= to_ms);
        }
    }

    /// Ends the complete period at this time at the latest, whatever has been proven beyond it.
    pub(crate) fn break_at(&mut self, at_ms: u64) {
        for claim in &mut self.claims {
            claim.through_ms = claim.through_ms.min(at_ms);
        }
        self.retract(at_ms);
    }

    /// Notes that a subscription may have taken effect only at this time, after its allowance. The gap before it is extended.
    pub(crate) fn begins_late(&mut self, id: SubscriptionId, at_ms: u64, position: Position) {
        let Some(claim) = self.claim_mut(id).filter(|claim| claim.begins_ms() < at_ms) else { return };
        let from_ms = claim.begins_ms();
        claim.effective_ms = at_ms;
        self.retract(from_ms);
        self.update(position);
    }

    /// Extends the complete period as far as the claims allow. If none can continue it, reports the gap up to the next
    /// claim that has been proven.
    pub(crate) fn update(&mut self, position: Position) {
        let Some(before_ms) = self.through_ms else { return };
        let mut through_ms = before_ms;
        loop {
            let continuing = || self.claims.iter().filter(|claim| claim.begins_ms() <= through_ms);
            if let Some(proven_ms) = continuing().map(Claim::proven_ms).max().filter(|ms| *ms > through_ms) {
                through_ms = proven_ms;
                self.close_report();
                continue;
            }
            self.is_interrupted = !continuing().any(Claim::may_grow);
            let later = self.claims.iter().filter(|claim| claim.begins_ms() > through_ms);
            // After a silence, the message that proves an older claim may arrive on the other connection first.
            let awaited_ms = continuing().filter(|claim| claim.may_grow()).map(|claim| claim.through_ms).max();
            // A subscription that never aligns keeps its frames undecided, and must not postpone the report for ever.
            let proven = later.filter(|claim| match self.is_interrupted {
                true => claim.proven_ms() >= claim.begins_ms(),
                false if awaited_ms >= Some(claim.begins_ms()) => false,
                false => claim.proven_ms() >= claim.resumes_ms().saturating_add(UNDECIDED_MS_MAX),
            });
            let next = proven.map(|claim| (claim.resumes_ms(), claim.id)).filter(|(ms, _)| *ms < u64::MAX).min();
            let Some((from_ms, id)) = next else { break };
            self.through_ms = Some(through_ms);
            self.report(from_ms, Some(id), position.assigned);
            self.close_report();
            through_ms = from_ms;
        }
        self.through_ms = Some(through_ms);
        self.report_rest(position);
        if through_ms > before_ms {
            self.uncommitted.pop_back_if(|(sequence, _)| *sequence == position.assigned);
            self.uncommitted.push_back((position.assigned, through_ms));
        }
    }

    /// Reports the rest of an open gap as soon as its end is known. Until then, extends it while records are written. The end is
    /// not known while a subscription is distrusted, and a frame that it discards extends the gap too.
    fn report_rest(&mut self, position: Position) {
        let goes_on = |claim: &Claim| claim.may_grow() || claim.is_void && !claim.is_closed;
        let followers = self.claims.iter().filter(|claim| claim.follows_report && goes_on(claim));
        let gap_end_ms = |claim: &Claim| if claim.is_void { u64::MAX } else { claim.resumes_ms() };
        let Some((from_ms, id)) = followers.map(|claim| (gap_end_ms(claim), claim.id)).min() else { return };
        let is_overdue = self.reported_ms.is_some_and(|reported_ms| reported_ms + ALLOWANCE_MS <= position.now_ms);
        let has_discarded = |claim: &Claim| claim.is_void && Some(claim.discarded_until_ms) > self.reported_ms;
        if from_ms < u64::MAX {
            self.report(from_ms, Some(id), position.assigned);
        } else if is_overdue && (position.assigned > self.reported_sequence || self.claims.iter().any(has_discarded)) {
            self.report(position.now_ms, Some(id), position.assigned);
        }
    }

    /// Returns whether no claim can continue the complete period, so that a gap is open.
    #[inline]
    pub(crate) fn is_interrupted(&self) -> bool {
        self.is_interrupted
    }

    /// Reports an open gap before the records of this subscription, or of a new owner that has none.
    pub(crate) fn before_writing(&mut self, id: Option<SubscriptionId>, position: Position) {
        let mut to_ms = position.now_ms;
        if !self.is_interrupted {
            return;
        }
        if !self.continues_records(id) {
            let is_trusted = id.and_then(|id| self.claim(id)).is_some_and(|claim| !claim.is_void);
            self.resumed_sequence = is_trusted.then_some(position.assigned);
        }
        if let Some(claim) = id.and_then(|id| self.claim_mut(id)) {
            claim.wrote_ms = position.now_ms;
            if std::mem::replace(&mut claim.follows_report, true) {
                return;
            }
            if claim.may_grow() && claim.resumes_ms() < u64::MAX {
                to_ms = claim.resumes_ms();
            }
        }
        self.report(to_ms, id, position.assigned);
    }

    /// Returns whether a subscription has been writing during the open gap, or took effect while another subscription was.
    fn continues_records(&self, id: Option<SubscriptionId>) -> bool {
        let Some(claim) = id.and_then(|id| self.claim(id)).filter(|claim| !claim.is_void) else { return false };
        let mut followers = self.claims.iter().filter(|other| other.follows_report && !other.is_void);
        claim.follows_report || followers.any(|other| other.wrote_ms >= claim.begins_ms())
    }

    /// Extends an open gap to the first record with a cursor. A replay that reaches this record ends the gap, but proves nothing
    /// about the time before the record.
    pub(crate) fn before_cursor(&mut self, id: SubscriptionId, position: Position) {
        if !std::mem::replace(&mut self.has_cursor_after_report, true) {
            self.report(position.now_ms, Some(id), position.assigned);
        }
    }

    /// Reports the part of the gap up to `to_ms` that has not been reported.
    fn report(&mut self, to_ms: u64, subscription: Option<SubscriptionId>, after_sequence: u64) {
        let Some(from_ms) = self.reported_ms.or(self.through_ms) else { return };
        let to_ms = to_ms.max(from_ms);
        if (to_ms > from_ms || self.reported_ms.is_none()) && !self.has(LedgerBug::NoGaps) {
            let resumed_sequence =
                self.resumed_sequence.filter(|_| self.continues_records(subscription)).unwrap_or(after_sequence);
            self.gaps.push(Gap { from_ms, to_ms, after_sequence, resumed_sequence, subscription });
        }
        self.reported_ms = Some(to_ms);
        self.reported_sequence = after_sequence;
    }

    /// Forgets what has been reported, because the complete period has moved.
    fn close_report(&mut self) {
        self.reported_ms = None;
        self.resumed_sequence = None;
        self.has_cursor_after_report = false;
        for claim in &mut self.claims {
            claim.follows_report = false;
        }
    }

    /// Notes that the records up to this sequence are in the topic.
    pub(crate) fn committed(&mut self, sequence: u64) {
        let sequence = if self.has(LedgerBug::CompleteBeforeCommit) { u64::MAX } else { sequence };
        while let Some((_, through_ms)) = self.uncommitted.pop_front_if(|(needed, _)| *needed <= sequence) {
            self.committed_ms = Some(through_ms);
        }
    }

    /// Returns the time before which every message is in the topic or in a reported gap.
    pub(crate) fn complete_through_ms(&self) -> Option<u64> {
        self.committed_ms
    }

    /// Returns the end of the complete period, whether or not its records are committed.
    pub(crate) fn proven_through_ms(&self) -> Option<u64> {
        self.through_ms
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.through_ms.is_some()
    }

    pub(crate) fn take_gaps(&mut self) -> Vec<Gap> {
        std::mem::take(&mut self.gaps)
    }

    /// Returns whether this subscription alone could continue the complete period, or will once data ends a silence.
    pub(crate) fn can_continue(&self, id: SubscriptionId) -> bool {
        let is_joined = |claim: &Claim| self.through_ms.is_some_and(|through_ms| claim.begins_ms() <= through_ms);
        self.has(LedgerBug::RedundantWithoutClaim)
            || self.claim(id).is_some_and(|claim| claim.is_subscribed && is_joined(claim))
            || self.awaits_data(id)
    }

    /// Returns whether the subscription's claim will join the complete period with another subscription's next message.
    pub(crate) fn awaits_data(&self, id: SubscriptionId) -> bool {
        let Some((claim, through_ms)) = self.claim(id).zip(self.through_ms) else { return false };
        let reaches = |other: &Claim| other.begins_ms() <= through_ms && other.through_ms >= claim.begins_ms();
        claim.begins_ms() > through_ms && self.claims.iter().any(|other| other.delivering.is_some() && reaches(other))
    }

    /// Returns when the subscription's claim begins, if that is still ahead of the complete period. An `Alive` mark past
    /// that time joins the two, or closes the gap between them.
    pub(crate) fn unjoined_from_ms(&self, id: SubscriptionId) -> Option<u64> {
        let from_ms = self.claim(id).filter(|claim| claim.may_grow())?.begins_ms();
        (from_ms < u64::MAX && Some(from_ms) > self.through_ms).then_some(from_ms)
    }

    /// Returns whether a frame of this subscription has been discarded.
    pub(crate) fn has_discarded(&self, id: SubscriptionId) -> bool {
        self.claim(id).is_some_and(|claim| claim.discarded_until_ms > 0)
    }

    /// Returns whether the subscription had taken effect by this time.
    pub(crate) fn had_taken_effect(&self, id: SubscriptionId, at_ms: u64) -> bool {
        self.claim(id).is_some_and(|claim| claim.effective_ms <= at_ms)
    }

    fn claim(&self, id: SubscriptionId) -> Option<&Claim> {
        self.claims.iter().find(|claim| claim.id == id)
    }

    fn claim_mut(&mut self, id: SubscriptionId) -> Option<&mut Claim> {
        self.claims.iter_mut().find(|claim| claim.id == id)
    }

    fn has(&self, bug: LedgerBug) -> bool {
        cfg!(feature = "faults") && self.bug == Some(bug)
    }
}

#[cfg(test)]
#[path = "ledger_test.rs"]
mod tests;
