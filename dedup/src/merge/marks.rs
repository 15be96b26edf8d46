//! Connects the merge to the ledger: passes marks and the outcomes of frames on, and says which marks decisions wait for.
//!
//! A subscription that supplies no marks, such as one relayed by an older release, is presumed to have taken effect with
//! its first frame, to be alive when a frame is read, and to continue any subscription that it is aligned with.

use super::Merge;
use crate::ledger::{Gap, Position, SKEW_MS};
use crate::member::{MergeInput, Side};
use crate::recurring::WrittenKinds;
use crate::{DiscardReason, Frame, Mark, Notice, SubscriptionId};

/// Interval between the marks that both subscriptions are asked for while one of them waits for alignment.
const MARK_INTERVAL_MS: u64 = 1_000;
/// Maximum number of gaps kept until the caller takes them. Further ones extend the last.
const GAPS_MAX: usize = 256;

impl<P> Merge<P> {
    /// Declares whether this side's current and later subscriptions supply marks. By default they do not. Call it before
    /// announcing a subscription, or directly after a takeover.
    pub fn expect_marks(&mut self, side: Side, has_marks: bool) {
        self.expects_marks[side.index()] = has_marks;
    }

    /// Applies a mark of this subscription, after all its earlier frames.
    pub fn mark(&mut self, subscription: SubscriptionId, mark: Mark, now_ms: u64) {
        self.advance(now_ms);
        let now_ms = self.now_ms;
        let Ok((_, member)) = self.recipient(subscription) else { return };
        let frames = member.next_index - 1;
        member.note_mark(mark, now_ms);
        match mark {
            Mark::Subscribed { at_ms, .. } => self.ledger.subscribed(subscription, at_ms),
            Mark::Alive { at_ms } => self.ledger.alive(subscription, frames, at_ms),
            Mark::Delivering { since_ms, through_ms } => self.ledger.delivering(subscription, since_ms, through_ms),
            Mark::AnswersPings(_) | Mark::SymbolsDelivering { .. } => {}
        }
        for side in Side::BOTH {
            if let Some(joining) = self.joining_mut(side) {
                joining.note_evidence();
            }
        }
        self.settle();
        self.update_ledger();
        self.expire();
        for side in Side::BOTH {
            self.settle_omission(side);
        }
    }

    /// Returns the time at or after which this side should send a ping, because a decision waits for its answer.
    pub fn mark_wanted_ms(&mut self, side: Side) -> Option<u64> {
        let expiry_ms = self.aligned_mut(side).map(|aligned| aligned.slot).and_then(|slot| self.window.expiry_ms(slot));
        let member = self.members[side.index()].as_ref().filter(|member| member.live && member.has_marks)?;
        let other = self.members[side.other().index()].as_ref();
        let late_ms = self.lag_monitor.late_ms();

        let omission_ms = member.omission.map(|omission| omission.since_ms + late_ms);
        let aligning_ms = other
            .filter(|other| other.live && (member.joining().is_some() || other.joining().is_some()))
            .and_then(|other| Some(member.ready_ms()?.max(other.ready_ms()?)));
        let wanted = [
            member.ready_ms(),
            expiry_ms,
            omission_ms,
            self.ledger.unjoined_from_ms(member.id),
            other.and_then(|other| self.ledger.unjoined_from_ms(other.id)),
            other.and_then(|other| other.held.front()).map(|held| held.at_ms + late_ms),
            other.and_then(|other| other.suspects.last()).map(|suspect| suspect.at_ms + late_ms),
            aligning_ms,
            aligning_ms.map(|_| member.alive_ms + MARK_INTERVAL_MS),
        ];
        wanted.into_iter().flatten().filter(|wanted_ms| *wanted_ms > member.alive_ms).min()
    }

    /// Continues the ledger of an earlier owner. Call it directly after creating the merge, before any frame or mark.
    ///
    /// The topic is complete through `through_ms`. If `is_continued`, the owner's subscription has delivered every later
    /// message. Otherwise there is a gap, which lasts at least until `doubt_until_ms`.
    pub fn continue_from(&mut self, through_ms: u64, is_continued: bool, doubt_until_ms: u64) {
        self.ledger.continue_from(through_ms);
        self.doubt_until_ms = doubt_until_ms.max(through_ms);
        self.ledger.update(self.position());
        let Some(own) = self.members[Side::Own.index()].as_mut() else { return };
        own.expect_marks(self.expects_marks[Side::Own.index()]);
        let id = own.id;
        self.open_claim(Side::Own);
        if is_continued {
            self.ledger.link(id, through_ms);
        } else {
            self.end_claim(Side::Own, id, self.doubt_until_ms);
        }
    }

    /// Reports the gap after a takeover, if there is one, without waiting for the first record.
    pub fn report_open_gap(&mut self, now_ms: u64) {
        self.advance(now_ms);
        self.update_ledger();
        let own = self.members[Side::Own.index()].as_ref().filter(|own| own.live);
        let id = own.map(|own| own.id);
        // The frames that were taken over follow the gap.
        self.ledger.before_writing(id, Position { assigned: 0, ..self.position() });
        if self.position().assigned > 0 {
            // They may be of an earlier subscription.
            self.ledger.break_records();
        }
        self.collect_gaps();
    }

    /// Notes that the standby's subscription, which has just been announced, begins with records that are in the topic.
    /// A second standby knows that from its position.
    pub fn standby_continues_topic(&mut self) {
        if let Some(member) = &self.members[Side::Standby.index()] {
            self.ledger.join(member.id);
            self.update_ledger();
        }
    }

    /// Notes that the owner's subscription has omitted messages since this time, as the former owner had found.
    pub fn own_is_incomplete(&mut self, since_ms: u64) {
        self.distrust(Side::Own, since_ms);
    }

    /// Notes that the former owner's subscription delivered until this time. If this node's subscription later proves to
    /// omit messages, a gap begins there.
    pub fn own_is_alone_since(&mut self, at_ms: u64) {
        self.lag_monitor.backdate_solo(Side::Own, at_ms);
    }

    /// Returns the time before which every message is in the topic or in a reported gap; `None` until the stream has begun.
    pub fn complete_through_ms(&self) -> Option<u64> {
        self.ledger.complete_through_ms()
    }

    /// Returns whether no subscription can continue the complete period, so that a gap is open.
    #[doc(hidden)]
    pub fn is_interrupted(&self) -> bool {
        self.ledger.is_interrupted()
    }

    /// Returns whether the standby's subscription began in a silence that only the owner's can prove harmless, with its next
    /// message. A takeover would lose nothing meanwhile, but would have to report that silence as a gap.
    #[doc(hidden)]
    pub fn standby_awaits_data(&self) -> bool {
        self.members[Side::Standby.index()].as_ref().is_some_and(|member| self.ledger.awaits_data(member.id))
    }

    /// Takes the gaps since the last call. [`Notice::AlignedByFiat`] reports the same gaps in less detail.
    pub fn take_gaps(&mut self) -> Vec<Gap> {
        std::mem::take(&mut self.gaps)
    }

    pub(super) fn position(&self) -> Position {
        Position { now_ms: self.now_ms, assigned: self.queue.assigned() }
    }

    /// Begins the claim of the side's current subscription.
    pub(super) fn open_claim(&mut self, side: Side) {
        let Some(member) = &self.members[side.index()] else { return };
        self.ledger.open(member.id, member.opened_ms);
        self.ledger.set_closed(member.id, !member.live);
        if let Some(at_ms) = member.subscribed_ms {
            self.ledger.subscribed(member.id, at_ms);
        }
        if !member.has_marks && member.next_index > 1 {
            self.ledger.delivers_live_data(member.id, member.opened_ms);
        }
    }

    /// Tells the ledger which frames have been decided. Must not be called while frames are between two buffers.
    pub(super) fn update_ledger(&mut self) {
        for side in Side::BOTH {
            // The marks of a subscription that seems silent wait until that is settled.
            let seems_silent =
                self.joining(side.other()).is_some_and(|other| other.reference_silent_since_ms.is_some());
            let Some(member) = &mut self.members[side.index()] else { continue };
            if let Some((frames, at_ms)) = member.presumed_alive.take() {
                self.ledger.alive(member.id, frames, at_ms);
            }
            if !seems_silent {
                self.ledger.decided(member.id, member.decided_frames());
            }
        }
        self.ledger.update(self.position());
        self.ledger.committed(self.queue.committed());
        self.collect_gaps();
    }

    /// Reports an open gap ahead of the subscription's next record.
    #[inline]
    pub(super) fn before_writing(&mut self, subscription: SubscriptionId) {
        if self.ledger.is_interrupted() {
            self.ledger.before_writing(Some(subscription), self.position());
            self.collect_gaps();
        }
    }

    pub(super) fn collect_gaps(&mut self) {
        for gap in self.ledger.take_gaps() {
            let subscription = gap.subscription.unwrap_or(SubscriptionId::NONE);
            for member in self.members.iter_mut().flatten().filter(|member| member.id == subscription) {
                member.first_kinds.get_or_insert(WrittenKinds::NONE);
            }
            // Parts of one gap that the caller has not taken yet are joined.
            let previous = self.notices.pop_back_if(|notice| {
                matches!(notice, Notice::AlignedByFiat { last_before_ms: Some(_), first_after_ms, .. } if *first_after_ms == gap.from_ms)
            });
            let last_before_ms = match previous {
                Some(Notice::AlignedByFiat { last_before_ms, .. }) => last_before_ms,
                _ => Some(gap.from_ms),
            };
            self.notify(Notice::AlignedByFiat { subscription, last_before_ms, first_after_ms: gap.to_ms });
            let is_full = self.gaps.len() >= GAPS_MAX;
            let is_continued = |last: &Gap| (last.to_ms, last.after_sequence) == (gap.from_ms, gap.after_sequence);
            match self.gaps.last_mut().filter(|last| is_full || is_continued(last)) {
                Some(last) => {
                    last.from_ms = last.from_ms.min(gap.from_ms);
                    last.to_ms = last.to_ms.max(gap.to_ms);
                    last.subscription = gap.subscription.or(last.subscription);
                }
                None => self.gaps.push(gap),
            }
        }
    }

    /// Accounts for a frame that is neither written nor a duplicate. A subscription's frames are discarded oldest first.
    pub(super) fn discard(&mut self, side: Side, frame: &Frame<P>, at_ms: u64, reason: DiscardReason) {
        self.end_claim_at(side, frame, at_ms);
        self.drop_frame(side, frame, reason);
    }

    /// Settles a frame that is not written, and leaves its subscription's claim as it is.
    pub(super) fn drop_frame(&mut self, side: Side, frame: &Frame<P>, reason: DiscardReason) {
        self.counts.discarded[reason as usize] += 1;
        if side == Side::Standby {
            self.resolve_after_all(frame.subscription, frame.index);
        }
    }

    /// Ends a subscription's claim at a frame that may not be in the topic. The marks before the frame still count.
    pub(super) fn end_claim_at(&mut self, side: Side, frame: &Frame<P>, at_ms: u64) {
        self.ledger.decided(frame.subscription, frame.index - 1);
        self.ledger.update(self.position());
        self.end_claim(side, frame.subscription, at_ms);
        self.ledger.update(self.position());
        self.collect_gaps();
    }

    /// Ends a subscription's claim to the time at which a frame arrived. The server may send another connection's copy of
    /// that frame later by the skew.
    pub(super) fn end_claim(&mut self, side: Side, subscription: SubscriptionId, at_ms: u64) {
        let is_presumed = self.members[side.index()].as_ref().is_some_and(|member| !member.has_marks);
        self.ledger.discarded(subscription, if is_presumed { at_ms } else { at_ms + SKEW_MS });
    }

    /// Withdraws the claim of a subscription that has omitted messages since this time. While the subscription messages
    /// are being changed, each side is meant to lack some channels.
    pub(super) fn distrust(&mut self, side: Side, since_ms: u64) {
        if let Some(member) = self.members[side.index()].as_ref().filter(|_| !self.is_resubscribing) {
            self.ledger.distrust(member.id, since_ms);
            self.ledger.update(self.position());
            self.collect_gaps();
        }
    }

    /// Returns whether the side's subscription is live, aligned, and could continue the stream alone without a gap.
    pub(super) fn can_continue(&self, side: Side) -> bool {
        let member = self.members[side.index()].as_ref();
        member.is_some_and(|member| member.is_live_and_aligned() && self.ledger.can_continue(member.id))
    }

    /// Presumes that an aligned subscription continues the other one, if either supplies no marks to prove it.
    pub(super) fn presume_continuity(&mut self, side: Side) {
        let lacks_marks = |member: &MergeInput<P>| !member.has_marks;
        if let Some(member) = &self.members[side.index()]
            && self.members.iter().flatten().any(lacks_marks)
        {
            self.ledger.link(member.id, self.now_ms);
        }
    }

    /// Returns whether this side is known to have delivered all that it will of the messages that the other side had
    /// received by `at_ms`.
    pub(super) fn is_alive_past(&self, side: Side, at_ms: u64) -> bool {
        match &self.members[side.index()] {
            Some(member) if member.has_marks => member.alive_ms >= at_ms + self.lag_monitor.late_ms(),
            _ => self.lag_monitor.comparable_until_ms().is_some_and(|read_ms| read_ms >= at_ms),
        }
    }
}
