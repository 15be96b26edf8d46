//! The owner's side: two subscriptions in, one stream of records out, and what the standby must be told.
//!
//! The pipeline's writer feeds frames and connection changes, drains batches and reports their commits; the relay carries the messages.
//! `joins` aligns a joining subscription, `switch` continues with one that cannot be aligned, `holding` holds back what may be a preamble,
//! `expiry` forgets entries, `comparison` finds which line lacks what the other has, `takeover` builds a merge from what a standby
//! retained, `outside` writes what no line has brought, `spill` lets a backlog leave memory. Nothing here waits, sends or looks at a clock.

mod channels;
mod comparison;
mod expiry;
mod holding;
mod joins;
mod outside;
mod spill;
mod switch;
mod takeover;
mod trust;

use std::collections::VecDeque;

pub use self::takeover::{Handover, Takeover};
use crate::bug::Bug;
use crate::evidence::Sample;
use crate::joining::Joining;
use crate::ledger::{Ledger, Standing};
use crate::member::{Aligned, Ended, Member, Side, Stage};
use crate::queue::{BatchLimits, Queue};
use crate::recurring::Recurring;
use crate::ring::{Past, Ring};
use crate::slots::SlotSet;
use crate::watch::{Match, Sampler, Watch};
use crate::window::{Entry, Sighting, Window};
use crate::{
    DiscardReason, Fingerprint, Frame, FrameCounts, HeldBytes, Ignored, Inspector, Notice, Observed, Options, Record,
    RecordId, Resolved, Shape, SubscriptionId, ToStandby,
};

/// Notices kept for a caller that does not take them; the oldest go first.
const NOTICES_MAX: usize = 256;
/// Superseded subscriptions of the standby whose frames are recognised as such.
const SUPERSEDED_MAX: usize = 64;

/// Merges the owner's and the standby's subscription of one stream; `P` is the payload, opaque.
///
/// A message comes out as often as the aligned subscription that delivered it most often delivered it. The
/// caller announces subscriptions ([`Merge::own_subscription`], [`Merge::standby_subscription`]) before their frames, and a
/// standby's in the order in which the standby had them.
#[derive(Debug)]
pub struct Merge<P> {
    options: Options,
    now_ms: u64,
    window: Window,
    queue: Queue<P>,
    ledger: Ledger,
    watch: Watch,
    inspector: Inspector<P>,
    /// The kinds of the live stream.
    kinds: Recurring,
    counts: FrameCounts,
    sampler: Sampler,
    /// By [`Side::index`].
    members: [Option<Member<P>>; 2],
    ended: Option<Ended>,
    superseded: VecDeque<(SubscriptionId, u64)>,
    standby_present: bool,
    /// No subscription has been announced in the life of the stream: the first one is aligned by definition.
    is_first: bool,
    /// The stream's first subscription, if it started under this owner.
    first: Option<SubscriptionId>,
    /// The end of coverage, where a gap begins: when an aligned subscription last delivered, or the first one connected.
    covered_until_ms: Option<u64>,
    /// The standby has been told that the entries before this ordinal have expired.
    expired: u64,
    /// Frames that each subscription had delivered when the younger of the two was announced.
    met_at_frames: [u64; 2],
    /// When the window was last full before the span was over, and how long it had held its oldest entry.
    span_cut: Option<(u64, u64)>,
    notices: VecDeque<Notice>,
}

impl<P> Merge<P> {
    /// Starts a stream that nobody has written before under this assignment: its first subscription is aligned by definition.
    /// `epoch` is at least 1 and has never been used for this stream.
    pub fn new(options: Options, epoch: u64) -> Self {
        let options = options.bounded();
        Self {
            window: Window::new(&options),
            watch: Watch::new(options.span_ms),
            options,
            now_ms: 0,
            queue: Queue::new(epoch),
            ledger: Ledger::default(),
            inspector: Inspector::default(),
            kinds: Recurring::default(),
            counts: FrameCounts::default(),
            sampler: Sampler::default(),
            members: [None, None],
            ended: None,
            superseded: VecDeque::new(),
            standby_present: false,
            is_first: true,
            first: None,
            covered_until_ms: None,
            expired: 0,
            met_at_frames: [0; 2],
            span_cut: None,
            notices: VecDeque::new(),
        }
    }

    /// Lends the merge a look at the kind of a message, [`Shape::of`] its bytes: what tells a silent channel, however slow, from
    /// what each connection says for itself. Only some messages of a quick feed are looked at.
    pub fn look_at_shapes(&mut self, shape_of: fn(&P) -> Shape) {
        self.inspector.shape = shape_of;
    }

    /// Lends the merge a view into payloads, shapes included.
    pub fn inspect(&mut self, inspector: Inspector<P>) {
        self.inspector = inspector;
    }

    /// What has become of the frames received so far.
    pub fn counts(&self) -> FrameCounts {
        let pending = |member: &Member<P>| member.held.len() + member.joining().map_or(0, Joining::len);
        FrameCounts { pending: self.members.iter().flatten().map(pending).sum::<usize>() as u64, ..self.counts }
    }

    /// Whether a message with this fingerprint is remembered.
    pub fn knows(&self, fingerprint: Fingerprint) -> bool {
        self.window.has(fingerprint)
    }

    /// Whether this frame of the own subscription, which is not aligned yet, equals a remembered message: it is part of a replay, or
    /// the other subscription has delivered it.
    pub fn is_replayed(&self, frame: &Frame<P>) -> bool {
        self.joining(Side::Own).is_some()
            && self.has_reference(Side::Own)
            && self.window.has_equal(frame.fingerprint, self.content_of(frame), 0)
    }

    /// Goes on under other options. Rings and buffers of subscriptions that are there keep the limits with which they began; the next
    /// subscription has the new ones.
    pub fn configure(&mut self, options: Options) {
        self.options = Options { distinct: self.options.distinct, ..options.bounded() };
        self.window.set_span(self.options.span_ms);
        self.watch.set_span(self.options.span_ms);
    }

    /// The owner's connection came up (a new id) or ended (`None`).
    pub fn own_subscription(&mut self, subscription: Option<SubscriptionId>, now_ms: u64) {
        self.advance(now_ms);
        self.announce(Side::Own, subscription);
    }

    /// The standby's connection came up (a new id) or ended (`None`), as told by the standby after all frames of the one before.
    /// A broken relay is not an end: the subscription goes on where [`Merge::next_index`] says.
    pub fn standby_subscription(&mut self, subscription: Option<SubscriptionId>, now_ms: u64) {
        self.advance(now_ms);
        self.announce(Side::Standby, subscription);
    }

    /// A standby without memory has arrived: what was known of the last one is forgotten.
    pub fn standby_joined(&mut self) {
        self.forget_standby();
        self.standby_present = true;
    }

    /// The standby is gone for good; until the next one joins there is nobody to tell anything.
    pub fn standby_left(&mut self) {
        self.forget_standby();
        self.standby_present = false;
    }

    fn forget_standby(&mut self) {
        self.supersede(Side::Standby);
        self.superseded.clear();
        self.ledger = Ledger::default();
    }

    /// Takes in a frame and says what became of it.
    pub fn frame(&mut self, frame: Frame<P>, now_ms: u64) -> Observed {
        self.advance(now_ms);
        let (side, member) = match self.recipient(frame.subscription) {
            Ok(found) => found,
            Err(reason) => return Observed::Ignored(reason),
        };
        if frame.index < member.next_index {
            return Observed::Ignored(Ignored::AlreadyReceived);
        }
        // The standby sends again what is missing. What this node has dropped, because it had no room for it, nobody does.
        if frame.index > member.next_index && side == Side::Standby {
            return Observed::Ignored(Ignored::Hole);
        }
        member.receive(frame.index, frame.fingerprint, now_ms);
        self.counts.received[side.index()] += 1;
        let observed = self.take_in(side, frame, now_ms);
        self.settle();
        self.retire();
        observed
    }

    /// Whether a frame of the standby with this fingerprint, the next of its subscription, would be a duplicate now: its content is
    /// not needed then.
    pub fn is_copy(&mut self, subscription: SubscriptionId, fingerprint: Fingerprint) -> bool {
        let standby = self.members[Side::Standby.index()].as_ref().filter(|member| member.id == subscription);
        let Some(aligned) = standby.and_then(Member::aligned) else { return false };
        let content = (!self.options.distinct.is_numbered(fingerprint)).then_some(0);
        !self.options.has(Bug::DedupOff) && self.window.find(aligned.slot, fingerprint, content).is_some()
    }

    /// Whether the own line is expected to deliver what the standby's has delivered first.
    pub fn expects_own(&self) -> bool {
        let own = self.members[Side::Own.index()].as_ref();
        own.is_some_and(Member::is_live_and_aligned) && !self.watch.is_behind(Side::Own)
    }

    /// The next index expected from a subscription: where the standby continues after a broken relay. `None` if it is unknown.
    pub fn next_index(&self, subscription: SubscriptionId) -> Option<u64> {
        let member = self.members.iter().flatten().find(|member| member.id == subscription);
        let superseded = || self.superseded.iter().find(|(id, _)| *id == subscription).map(|(_, next)| *next);
        member.map(|member| member.next_index).or_else(superseded)
    }

    /// Every subscription of the standby that is known, with its next index; for the greeting of a relay that starts over.
    pub fn standby_next_indices(&self) -> impl Iterator<Item = (SubscriptionId, u64)> {
        let current = self.members[Side::Standby.index()].as_ref().map(|member| (member.id, member.next_index));
        self.superseded.iter().copied().chain(current)
    }

    /// Hands out the next batch, in order: at most `records_max` records weighing `bytes_max` together, but at least one.
    /// `None` while a batch is in flight, or if nothing is ready.
    pub fn cut(&mut self, now_ms: u64, records_max: usize, bytes_max: usize) -> Option<Vec<Record<P>>> {
        self.advance(now_ms);
        self.settle();
        self.look_if_due();
        self.queue.cut(BatchLimits { records_max, bytes_max })
    }

    /// The batch in flight is in the topic, definitely; queues the ack. Without one in flight nothing happens.
    pub fn committed(&mut self) {
        let Some(ordinals) = self.queue.commit() else { return };
        if let Some(standing) = self.standing() {
            let unseen = ordinals.into_iter().filter_map(|ordinal| self.unseen_by_standby(ordinal)).collect();
            self.ledger.ack(standing, self.queue.committed(), Some(unseen));
        }
        self.retire();
    }

    /// Stands for a commit when there is nothing to commit, so that a quiet feed becomes redundant; queues an ack if there is news.
    pub fn idle_cut(&mut self, now_ms: u64) {
        self.advance(now_ms);
        self.settle();
        self.look_if_due();
        self.queue.commit_idle();
        if let Some(standing) = self.standing() {
            self.ledger.ack(standing, self.queue.committed(), None);
        }
        self.retire();
    }

    /// Whether a batch could be cut once none is in flight.
    pub fn has_ready(&self) -> bool {
        self.ready_records() > 0
    }

    /// Records that can be cut.
    pub fn ready_records(&self) -> usize {
        self.queue.ready_records()
    }

    /// Takes the messages for the standby, to be sent in this order over one ordered channel.
    pub fn take_messages(&mut self) -> Vec<ToStandby> {
        self.ledger.take_messages()
    }

    /// Takes the oldest record out of the waiting ones, for the overflow policy: its sequence becomes a hole, its message a gap.
    /// Only [`HeldBytes::ready`] gets smaller by it, so nothing else is a reason to do so.
    pub fn drop_oldest(&mut self) -> Option<Record<P>> {
        self.queue.drop_oldest()
    }

    /// The same with the newest one.
    pub fn drop_newest(&mut self) -> Option<Record<P>> {
        self.queue.drop_newest()
    }

    /// Takes the events since the last call, at most the latest 256.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        self.notices.drain(..).collect()
    }

    /// What is held in bytes, as the frames weigh.
    pub fn bytes(&self) -> HeldBytes {
        let pending = |member: &Member<P>| {
            member.joining().map_or(0, Joining::bytes) + member.held.iter().map(|held| held.frame.bytes).sum::<usize>()
        };
        HeldBytes {
            ready: self.queue.ready_bytes(),
            in_flight: self.queue.in_flight_bytes(),
            joining: self.members.iter().flatten().map(pending).sum(),
        }
    }

    /// Heap bytes of the window, for capacity planning; the rings add 40 bytes per frame they hold.
    pub fn window_heap_bytes(&self) -> usize {
        self.window.heap_bytes()
    }

    /// Time never runs backwards in here, whatever the caller's clock does.
    fn advance(&mut self, now_ms: u64) {
        self.now_ms = self.now_ms.max(now_ms);
    }

    fn recipient(&mut self, subscription: SubscriptionId) -> Result<(Side, &mut Member<P>), Ignored> {
        let is_superseded = self.superseded.iter().any(|(id, _)| *id == subscription);
        for (side, member) in Side::BOTH.into_iter().zip(&mut self.members) {
            if let Some(member) = member
                && member.id == subscription
            {
                return Ok((side, member));
            }
        }
        Err(if is_superseded { Ignored::Superseded } else { Ignored::UnknownSubscription })
    }

    fn announce(&mut self, side: Side, subscription: Option<SubscriptionId>) {
        let is_current = |member: &&mut Member<P>| subscription.is_none_or(|id| member.id == id);
        if let Some(member) = self.members[side.index()].as_mut().filter(is_current) {
            member.live = subscription.is_some();
            let at_ms = if member.live { self.now_ms } else { member.last_frame_ms };
            if let Stage::Aligned(aligned) = &member.stage {
                self.window.set_live(aligned.slot, member.live);
            }
            self.count(at_ms);
        } else if let Some(id) = subscription
            && self.superseded.iter().all(|(known, _)| *known != id)
        {
            self.supersede(side);
            let stage = self.first_stage(id);
            self.members[side.index()] = Some(Member::new(id, stage, self.now_ms));
            self.count(self.now_ms);
            self.met_at_frames = Side::BOTH.map(|side| self.frames_of(side));
        }
        self.settle_held(side, false);
        self.watch.forget(side);
        self.settle();
    }

    fn first_stage(&mut self, id: SubscriptionId) -> Stage<P> {
        if !std::mem::take(&mut self.is_first) {
            return Stage::Joining(Joining::new(&self.options, self.now_ms));
        }
        (self.first, self.covered_until_ms) = (Some(id), Some(self.now_ms));
        let slot = self.window.open_slot(self.now_ms);
        Stage::Aligned(Aligned { slot, ring: Ring::new(&self.options), redundant_from: 0 })
    }

    /// Ends a side's subscription for good. Its ring stays as the last thing a joining subscription can be compared with.
    fn supersede(&mut self, side: Side) {
        if !self.has_reference(side) && self.joining(side).is_some_and(|joining| joining.len() > 0) {
            // Nothing else delivers its frames.
            self.switch_to(side);
        }
        self.settle_held(side, true);
        if let Some(since_ms) = self.watch.lacking_alone_since_ms(side) {
            // What is accepted next without a match begins a gap there: this line was no proof that nothing is missing.
            self.covered_until_ms = self.covered_until_ms.map(|last_ms| last_ms.min(since_ms));
        }
        let Some(Member { id, next_index, last_frame_ms, stage, .. }) = self.members[side.index()].take() else {
            return;
        };
        if side == Side::Standby {
            self.superseded.push_back((id, next_index));
            if self.superseded.len() > SUPERSEDED_MAX {
                self.superseded.pop_front();
            }
        }
        match stage {
            Stage::Aligned(aligned) => {
                self.window.set_live(aligned.slot, false);
                self.keep_ended(Ended { aligned, last_frame_ms });
            }
            Stage::Joining(joining) => {
                for (_, frame) in joining.into_frames() {
                    self.discard(side, &frame, DiscardReason::Passive);
                }
            }
        }
        self.count(last_frame_ms);
    }

    fn keep_ended(&mut self, ended: Ended) {
        let loser = match &self.ended {
            Some(kept) if kept.last_frame_ms > ended.last_frame_ms => Some(ended),
            _ => self.ended.replace(ended),
        };
        if let Some(loser) = loser {
            self.window.close_slot(loser.aligned.slot);
        }
    }

    fn aligned_mut(&mut self, side: Side) -> Option<&mut Aligned> {
        match &mut self.members[side.index()].as_mut()?.stage {
            Stage::Aligned(aligned) => Some(aligned),
            Stage::Joining(_) => None,
        }
    }

    fn content_of(&self, frame: &Frame<P>) -> u64 {
        if self.options.has(Bug::NumberIsIdentity) {
            0
        } else {
            self.inspector.content_of(frame, self.options.distinct)
        }
    }

    /// Matches the frame of an aligned subscription with an entry.
    #[inline]
    fn claim(&mut self, side: Side, frame: &Frame<P>) -> Option<Sighting> {
        let slot = self.aligned_mut(side)?.slot;
        let content = self.content_of(frame);
        if self.options.has(Bug::DedupOff) {
            None
        } else {
            self.window.claim(slot, frame.fingerprint, content, self.now_ms)
        }
    }

    /// One frame of a member, in its turn; it came at `at_ms`.
    #[inline]
    fn take_in(&mut self, side: Side, frame: Frame<P>, at_ms: u64) -> Observed {
        if self.joining(side).is_some() {
            return self.buffer(side, frame, at_ms);
        }
        if let Some(sighting) = self.claim(side, &frame) {
            if sighting.is_unique && !sighting.again {
                self.pass_held(side, &frame);
            }
            self.duplicate(side, &frame, sighting, at_ms);
            return Observed::Duplicate;
        }
        if self.confirm_held(side, &frame) {
            return self.take_in(side, frame, at_ms);
        }
        let Some(frame) = self.hold(side, frame, at_ms) else { return Observed::Joining };
        self.write_waiting(side);
        self.write(side, frame, at_ms);
        Observed::Fresh
    }

    /// Buffers the frame of a joining subscription. Older frames make room if a reference delivers them; otherwise the joining subscription
    /// is written.
    #[cold]
    #[inline(never)]
    fn buffer(&mut self, side: Side, frame: Frame<P>, at_ms: u64) -> Observed {
        while self.joining(side).is_some_and(|joining| !joining.has_room(frame.bytes)) {
            if !self.has_reference(side) {
                self.switch_to(side);
                return self.take_in(side, frame, at_ms);
            }
            if let Some(oldest) = self.joining_mut(side).and_then(Joining::evict) {
                self.discard(side, &oldest, DiscardReason::Passive);
            }
        }
        let (content, shape) = (self.content_of(&frame), (self.inspector.shape)(&frame.payload));
        let sample = Sample { fingerprint: frame.fingerprint, content, index: frame.index, at_ms, shape };
        self.joining_mut(side).into_iter().zip([frame]).for_each(|(joining, frame)| joining.push(sample, frame));
        Observed::Joining
    }

    /// Makes a record of the frame of an aligned subscription.
    #[inline]
    fn write(&mut self, side: Side, frame: Frame<P>, at_ms: u64) {
        let Some(slot) = self.aligned_mut(side).map(|aligned| aligned.slot) else { return };
        let mut entry = Entry::new(frame.fingerprint, self.queue.next_record(), self.now_ms, SlotSet::of(slot));
        entry.content = self.content_of(&frame);
        if self.sampler.picks(frame.fingerprint.as_u128() as u64, self.now_ms) {
            entry.shape = (self.inspector.shape)(&frame.payload);
            self.kinds.note(entry.shape, at_ms);
        }
        let ordinal = self.window.append(slot, entry);
        self.delivered(side, &frame, Some(ordinal), entry.record, at_ms);
        self.queue.push(frame, ordinal);
        self.counts.accepted += 1;
        if let Some(held) = self.take_held_copy(side.other(), &entry) {
            self.release(side.other(), held.frame, held.at_ms);
        }
    }

    #[inline]
    fn duplicate(&mut self, side: Side, frame: &Frame<P>, sighting: Sighting, at_ms: u64) {
        let Sighting { ordinal, record, created_at_ms, shape, again, .. } = sighting;
        self.counts.duplicate[side.index()] += 1;
        self.delivered(side, frame, (!again).then_some(ordinal), record, at_ms);
        if !again {
            let next = self.window.next_ordinal();
            self.watch.matched(Match { side, ordinal, next, created_at_ms, at_ms, shape });
        }
    }

    /// Notes that a frame belongs to a record. `ordinal` is that of its entry, unless the subscription has delivered it before.
    #[inline]
    fn delivered(&mut self, side: Side, frame: &Frame<P>, ordinal: Option<u64>, record: RecordId, at_ms: u64) {
        let Frame { subscription, index, fingerprint, .. } = *frame;
        // A subscription that lacks messages is no coverage.
        if !self.watch.is_behind(side) {
            self.covered_until_ms = self.covered_until_ms.max(Some(at_ms));
        }
        if let Some((aligned, ordinal)) = self.aligned_mut(side).zip(ordinal) {
            aligned.ring.push(Past { fingerprint, ordinal, index, at_ms });
        }
        if side == Side::Standby {
            self.resolve_with_record(Resolved { subscription, index, record });
        }
    }

    /// Rule 5: a frame that is neither written nor a duplicate is counted by reason.
    fn discard(&mut self, side: Side, frame: &Frame<P>, reason: DiscardReason) {
        self.counts.discarded[reason as usize] += 1;
        if side == Side::Standby {
            self.resolve_after_all(frame.subscription, frame.index);
        }
    }

    /// The frame is resolved when its record is committed.
    fn resolve_with_record(&mut self, resolved: Resolved) {
        if self.queue.is_committed(resolved.record) || self.options.has(Bug::ReleaseBeforeCommit) {
            self.ledger.resolve(resolved);
        } else {
            self.ledger.resolve_after(resolved.record.sequence, resolved);
        }
    }

    /// The frame is a copy of something found before now, nobody knows of what: it is resolved when all of that is committed.
    fn resolve_after_all(&mut self, subscription: SubscriptionId, index: u64) {
        let resolved = Resolved { subscription, index, record: RecordId::UNKNOWN };
        self.ledger.resolve_after(self.queue.assigned(), resolved);
    }

    /// Both lines count, but too few copies have come to say how late they usually are: a silent one would not be found yet.
    pub(in crate::merge) fn is_unmeasured(&self) -> bool {
        self.lines().is_some() && self.watch.is_unmeasured()
    }

    /// What an ack says of the standby's subscription; `None` if there is nobody to tell, or nothing to speak of.
    fn standing(&self) -> Option<Standing> {
        let member = self.members[Side::Standby.index()].as_ref().filter(|_| self.standby_present)?;
        let aligned = member.aligned().filter(|_| member.live);
        let is_covered = |aligned: &Aligned| aligned.redundant_from <= self.queue.committed();
        let is_whole = !self.is_unmeasured()
            && !self.watch.is_behind(Side::Standby)
            && !self.subscriptions_differ()
            && !self.is_resuming(member);
        let is_covered = aligned.is_some_and(is_covered);
        let (subscription, redundant) = (member.id, is_covered && is_whole);
        Some(Standing { subscription, aligned: aligned.is_some(), whole: is_covered, redundant })
    }

    /// Whether messages may yet be written that are older than all that is in the topic: never.
    #[deprecated(note = "the topic follows one subscription from its first frame, so this is always false")]
    pub fn may_write_earlier(&self) -> bool {
        false
    }

    fn unseen_by_standby(&self, ordinal: u64) -> Option<(RecordId, Fingerprint)> {
        let entry = self.window.get(ordinal)?;
        let aligned = self.members[Side::Standby.index()].as_ref()?.aligned();
        let is_unknown = aligned.is_none_or(|aligned| self.window.is_unknown_to(aligned.slot, entry));
        is_unknown.then_some((entry.record, entry.fingerprint))
    }

    fn notify(&mut self, notice: Notice) {
        if self.notices.len() >= NOTICES_MAX {
            self.notices.pop_front();
        }
        self.notices.push_back(notice);
    }
}
