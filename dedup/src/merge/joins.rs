//! Alignment of a joining subscription: finds its position relative to a reference, and admits it to the merge.
//!
//! Runs on every frame, connection change and batch boundary. The joining subscription's frames before the cut are never
//! written (rule 2); the rest are replayed through the window. `switch` handles a reference that has stopped.

use std::collections::{HashMap, HashSet, VecDeque};

use smallvec::SmallVec;

use super::Merge;
use super::holding::ECHOES_MIN;
use super::suspects::BegunChannels;
use crate::alignment::CleanCut;
use crate::bug::MergeBug;
use crate::evidence::{FrameSample, SamplePair, continuation, live_cut};
use crate::fingerprint::BuildFoldingHasher;
use crate::joining::Joining;
use crate::lag::Behind;
use crate::ledger::SKEW_MS;
use crate::member::{Aligned, AlignmentState, MergeInput, Side};
use crate::probation::{Probation, Trust};
use crate::ring::{Ring, RingFrame};
use crate::silence::{SILENCE_MS, SideBySide};
use crate::slots::Slot;

use crate::{DiscardReason, Fingerprint, Frame, Notice, RecordId, Resolved, Shape, SubscriptionId, snapshot};

/// Number of most recent frames from which the skew is estimated. Earlier ones may have arrived as a backlog.
const SKEWS_MAX: usize = 16;

/// The reference that a joining subscription is compared with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReferenceSource {
    /// The other side's subscription, live or not.
    Other,
    /// The last subscription that was superseded.
    Ended,
}

/// A joining subscription's position, and the reference's frames around it.
pub(super) struct Alignment {
    /// The joining subscription's first frame after the cut.
    pub(super) cut: usize,
    /// The reference's slot.
    pub(super) slot: Slot,
    /// Entries that the joining subscription has yet to deliver.
    pub(super) open: HashSet<u64, BuildFoldingHasher>,
    /// The reference's frames before the cut, by fingerprint: the joining subscription's frames before the cut may be copies of them.
    pub(super) pool: HashMap<Fingerprint, SmallVec<RingFrame, 2>, BuildFoldingHasher>,
    /// Messages before the cut that are written anyway, because they belong to a channel that the reference lacks.
    pub(super) missing: HashSet<Fingerprint, BuildFoldingHasher>,
    /// The side that lacks a channel, and the number of messages that it lacks.
    pub(super) lacking: Option<(Side, u64)>,
    pub(super) trust: Trust,
    /// Both subscriptions have delivered the same live messages.
    pub(super) is_live: bool,
}

impl Alignment {
    /// `from` is the first of the reference's frames that the joining subscription may have a copy of.
    pub(super) fn new(reference: &Aligned, from: usize, cut: CleanCut) -> Self {
        let mut pool: HashMap<_, SmallVec<_, _>, _> = HashMap::default();
        for past in reference.ring.since(from).take(cut.ring.saturating_sub(from)) {
            pool.entry(past.fingerprint).or_default().push(*past);
        }
        let open = reference.ring.since(cut.ring).map(|past| past.ordinal).collect();
        let slot = reference.slot;
        let missing = HashSet::default();
        Self { cut: cut.joiner, slot, open, pool, missing, lacking: None, trust: Trust::Matched, is_live: false }
    }
}

/// The samples of a joining subscription and of the end of its reference, which starts `skipped` frames into the ring.
pub(super) struct ReferenceComparison<'a> {
    pub(super) joiner: Vec<FrameSample>,
    pub(super) reference: Vec<FrameSample>,
    pub(super) pair: SamplePair,
    aligned: &'a Aligned,
    skipped: usize,
    pub(super) opened_ms: u64,
}

impl ReferenceComparison<'_> {
    /// Returns the reference's frames that are compared.
    pub(super) fn frames(&self) -> impl Iterator<Item = &RingFrame> {
        self.aligned.ring.since(self.skipped)
    }

    pub(super) fn side_by_side(&self) -> SideBySide<'_> {
        SideBySide { joiner: &self.joiner, reference: &self.reference, opened_ms: self.opened_ms }
    }

    pub(super) fn at(&self, cut: CleanCut) -> Alignment {
        Alignment::new(self.aligned, self.skipped, CleanCut { ring: self.skipped + cut.ring, ..cut })
    }
}

impl<P> Merge<P> {
    /// Makes every decision that is due: on held frames, alignment, and switching to a joining subscription.
    #[inline]
    pub(super) fn settle(&mut self) {
        for side in Side::BOTH {
            match &self.members[side.index()] {
                Some(member) if member.joining().is_some() => self.settle_joiner(side),
                Some(member) if !member.held.is_empty() || !member.suspects.is_empty() => {
                    self.settle_suspects(side, false);
                    self.settle_held(side, false);
                }
                _ => {}
            }
        }
    }

    fn settle_joiner(&mut self, side: Side) {
        if self.is_admissible(side) {
            return self.admit(side);
        }
        if !self.has_reference(side)
            && (self.is_replaying(side) || self.awaits_replay(side) || self.awaits_overlap(side))
        {
            return;
        }
        let now_ms = self.now_ms;
        let reference_frames = self.frames_of(side.other());
        if self.joining_mut(side).is_some_and(|joining| joining.attempts(reference_frames, now_ms)) {
            self.check_reference(side);
            if let Some(alignment) = self.find_alignment(side) {
                return self.align(side, alignment);
            }
        }
        if self.is_switch_due(side) {
            self.switch_to(side);
        }
    }

    fn find_alignment(&mut self, side: Side) -> Option<Alignment> {
        if self.guess(2).is_some() {
            return self.guess_alignment(side);
        }
        if !self.has_reference(side) {
            return self.find_handover(side).or_else(|| self.find_continuation(side));
        }
        // A subscription that ended during its allowance has snapshots and incomplete channels, so it is never aligned.
        let from_ms = self.subscribing_until_ms().max(self.members[side.index()].as_ref()?.subscribing_until_ms());
        if self.now_ms < from_ms {
            return None;
        }
        let other = self.compare_with(side, ReferenceSource::Other)?;
        let is_shared = |shape| shape != Shape::UNKNOWN && self.lag_monitor.is_shared(shape);
        let by_content = match live_cut(&other.pair, from_ms, is_shared) {
            Some(cut) => Some(Alignment { is_live: true, ..other.at(cut) }),
            // After a takeover in silence, the topic is all that there is to compare with.
            None if other.reference.is_empty() => self.find_continuation(side),
            None => None,
        };
        let found = by_content.or_else(|| self.find_quiet_cut(side, &other));
        found.or_else(|| Some(Alignment { is_live: true, ..self.find_unordered_cut(side, from_ms)? }))
    }

    /// Returns the time until which a live subscription may lack channels, whose snapshots are then yet to come.
    pub(super) fn subscribing_until_ms(&self) -> u64 {
        let live = self.members.iter().flatten().filter(|member| member.live);
        live.map(MergeInput::subscribing_until_ms).max().unwrap_or(0)
    }

    pub(super) fn find_continuation(&self, side: Side) -> Option<Alignment> {
        let mut references =
            [ReferenceSource::Other, ReferenceSource::Ended].into_iter().filter_map(|of| self.compare_with(side, of));
        references.find_map(|with| continuation(&with.pair).map(|cut| with.at(cut)))
    }

    /// Aligns on a silence through which both subscriptions are known to be alive: the next message will arrive on both.
    fn find_quiet_cut(&self, side: Side, comparison: &ReferenceComparison<'_>) -> Option<Alignment> {
        let [member, other] = [side, side.other()].map(|side| self.members[side.index()].as_ref());
        let member = member.filter(|member| member.live)?;
        let other = other?;
        let mut silent_from_ms = self.lag_monitor.read_until_ms(SILENCE_MS)?;
        for marked in [member, other].into_iter().filter(|member| member.has_marks) {
            silent_from_ms = silent_from_ms.min(marked.alive_ms.checked_sub(SILENCE_MS)?);
        }
        let ready_ms = member.ready_ms()?;
        let is_aligned = silent_from_ms + SILENCE_MS >= ready_ms.max(other.ready_ms()?)
            && !self.options.has(MergeBug::NoQuietCut)
            && comparison.side_by_side().is_quiet(silent_from_ms, ready_ms)
            && self.unanswered(side, comparison).iter().all(|sample| !self.lag_monitor.is_shared(sample.shape));
        if !is_aligned {
            return None;
        }
        // The last frames can still be written in order, and are no second preamble if their kind is new to the stream.
        let last = comparison.joiner.iter().rev().take_while(|sample| !self.window.has(sample.fingerprint));
        // What arrived before the reference's preamble is older than its snapshots.
        let preamble = comparison.reference.iter().take_while(|past| Some(past.at_ms) < other.ready_ms()).last();
        let last = last.filter(|sample| preamble.is_none_or(|past| sample.at_ms > past.at_ms + SKEW_MS));
        let missing = last.filter(|sample| self.written_kinds.lacks(sample.shape)).map(|sample| sample.fingerprint);
        // The newest frames may be data that resembles control messages. Until the other side can account for them, they are
        // treated like any later ones.
        let accounted_for = |samples: &[FrameSample], by: &MergeInput<P>| {
            samples.partition_point(|sample| !by.has_marks || sample.at_ms + SKEW_MS <= by.alive_ms)
        };
        let end = CleanCut {
            ring: accounted_for(&comparison.reference, member),
            joiner: accounted_for(&comparison.joiner, other),
        };
        Some(Alignment { trust: Trust::assumed(), missing: missing.collect(), ..comparison.at(end) })
    }

    pub(super) fn compare_with(&self, side: Side, source: ReferenceSource) -> Option<ReferenceComparison<'_>> {
        let member = self.members[side.index()].as_ref().filter(|_| !self.is_distributed())?;
        let (aligned, last_frame_ms) = match source {
            ReferenceSource::Other => {
                let other = self.members[side.other().index()].as_ref()?;
                (other.aligned()?, if other.live { u64::MAX } else { other.last_frame_ms })
            }
            ReferenceSource::Ended => self.ended.as_ref().map(|ended| (&ended.aligned, ended.last_frame_ms))?,
        };
        let joiner: Vec<FrameSample> = member.joining()?.samples().collect();
        let skipped = aligned.ring.len().saturating_sub(member.joining()?.compared_frames());
        let sample = |past: &RingFrame| {
            let (content, shape) = self.window.get(past.ordinal).map_or((0, Shape::UNKNOWN), |e| (e.content, e.shape));
            FrameSample {
                fingerprint: past.fingerprint,
                content,
                index: past.index,
                at_ms: past.at_ms,
                sent_after_ms: None,
                shape,
            }
        };
        let reference: Vec<FrameSample> = aligned.ring.since(skipped).map(sample).collect();
        let span_ms = if self.options.has(MergeBug::NoTimeBound) { u64::MAX } else { self.options.span_ms };
        let is_concurrent = member.opened_ms <= last_frame_ms || self.has_backlog_from(side, last_frame_ms);
        let pair = SamplePair::new(&joiner, &reference, self.options.distinct, span_ms, is_concurrent);
        Some(ReferenceComparison { joiner, reference, pair, aligned, skipped, opened_ms: member.opened_ms })
    }

    /// Returns whether the joining subscription may have a copy of a message from this time, although it was announced later. A standby's
    /// connection can be older than its relay, and its frames are dated by their arrival at the owner.
    pub(super) fn has_backlog_from(&self, side: Side, at_ms: u64) -> bool {
        let Some(member) = self.members[side.index()].as_ref().filter(|_| side == Side::Standby) else { return false };
        let first_ms = member.joining().and_then(|joining| joining.first_received_ms(self.inspector.received_ms));
        let mut connected = first_ms.into_iter().chain(member.subscribed_ms);
        connected.any(|connected_ms| connected_ms < member.opened_ms && connected_ms <= at_ms.saturating_add(SKEW_MS))
    }

    pub(super) fn joining(&self, side: Side) -> Option<&Joining<P>> {
        self.members[side.index()].as_ref().and_then(MergeInput::joining)
    }

    pub(super) fn joining_mut(&mut self, side: Side) -> Option<&mut Joining<P>> {
        match &mut self.members[side.index()].as_mut()?.stage {
            AlignmentState::Joining(joining) => Some(joining),
            AlignmentState::Aligned(_) => None,
        }
    }

    /// Applies an alignment: settles the frames before the cut, and merges the joining subscription from the cut on.
    pub(super) fn align(&mut self, side: Side, mut alignment: Alignment) {
        let reference = alignment.slot;
        let open = std::mem::take(&mut alignment.open);
        let made_ms = open.iter().filter_map(|ordinal| self.window.get(*ordinal)).map(|entry| entry.created_at_ms);
        let slot = self.window.open_slot(made_ms.min().unwrap_or(self.now_ms));
        let written = self.joining_mut(side).map(|joining| std::mem::take(&mut joining.written)).unwrap_or_default();
        self.window.close_for(slot, |ordinal, entry| {
            entry.seen.contains(reference) && !open.contains(&ordinal) || written.binary_search(&ordinal).is_ok()
        });
        // An older entry may be part of the reference's preamble, which the joining subscription never delivers.
        let is_due =
            |ordinal: &u64| self.window.get(*ordinal).is_some_and(|it| it.created_at_ms + SKEW_MS >= self.now_ms);
        let compared_from = open.iter().copied().filter(is_due).min().unwrap_or_else(|| self.window.next_ordinal());
        let Some((subscription, _, joining)) = self.assign_slot(side, slot, compared_from) else { return };
        self.notify(Notice::Aligned { subscription, after_frames: joining.received() });
        self.update_active_sides(self.now_ms);
        self.presume_continuity(side);

        let mut frames = joining.into_frames();
        let after_cut = frames.split_off(alignment.cut);
        let is_level = alignment.is_live && alignment.lacking.is_none() && matches!(alignment.trust, Trust::Matched);
        let first_copy = frames.iter().find(|(sample, _)| alignment.pool.contains_key(&sample.fingerprint));
        if let Some((sample, _)) = first_copy.filter(|_| is_level) {
            self.lag_monitor.agreed_since(side.other(), sample.at_ms);
        }
        let skew_ms = self.settle_before_cut(side, frames, &mut alignment);
        let other = self.members[side.other().index()].as_ref().and_then(MergeInput::aligned);
        let is_beside = other.is_some_and(|other| other.slot == reference);
        self.lag_monitor.reset_skew(skew_ms.or(is_beside.then_some(0)), self.now_ms);
        self.presume_continuity(side);
        for member in self.members.iter_mut().flatten() {
            // A long run of repeats that the other subscription does not confirm may have stood in for other messages.
            if member.unconfirmed_repeat.take().is_some_and(|run| run.repeats >= ECHOES_MIN && !alignment.is_live) {
                self.ledger.discarded(member.id, self.now_ms);
            }
            member.first_kinds = None;
            if alignment.is_live && !member.has_marks {
                self.ledger.delivers_live_data(member.id, self.now_ms);
            }
        }
        if let Some((lacking, lacks)) = alignment.lacking {
            self.found_behind(lacking, Behind { since_ms: self.now_ms, lacks });
        }
        if let Some(member) = &mut self.members[side.index()] {
            let live_since_ms = if alignment.is_live { 0 } else { u64::MAX };
            member.probation = Some(Probation { live_since_ms, ..Probation::new(alignment.trust, self.now_ms) });
        }
        self.replay(side, after_cut);
    }

    /// Counts each frame before the cut as a copy, discards it, or writes it if the reference lacks its channel. Returns the
    /// skew between the subscriptions, if the copies show it.
    fn settle_before_cut(
        &mut self,
        side: Side,
        frames: VecDeque<(FrameSample, Frame<P>)>,
        alignment: &mut Alignment,
    ) -> Option<u64> {
        let member = self.members[side.index()].as_ref()?;
        let MergeInput { opened_ms, subscribed_ms, .. } = *member;
        let subscribing_until_ms = member.subscribing_until_ms();
        let pool = &mut alignment.pool;
        let pool_from_ms = pool.values().flatten().map(|past| past.at_ms).min().unwrap_or(u64::MAX);
        let repeated = pool.iter().filter(|(_, equal)| equal.len() > 1).map(|(fingerprint, _)| *fingerprint);
        let repeated: HashSet<Fingerprint, BuildFoldingHasher> = repeated.collect();
        // Match backwards from the cut: among equal frames, the earliest are those that the reference never had.
        let originals = frames.iter().rev().map(|(_, frame)| pool.get_mut(&frame.fingerprint)?.pop());
        let originals: Vec<Option<RingFrame>> = originals.collect();

        let mut skews = VecDeque::with_capacity(SKEWS_MAX);
        let mut unmatched = Vec::new();
        let mut begun = BegunChannels::default();
        let mut delivered = HashSet::new();
        for ((sample, frame), original) in frames.into_iter().zip(originals.into_iter().rev()) {
            // Only the first copy of a resent message shows whether the reference lacks it, and may be too old to be compared.
            let is_resent = self.options.distinct.holds_for(frame.fingerprint)
                && !delivered.insert((frame.fingerprint, sample.content));
            let Some(past) = original else {
                if alignment.missing.contains(&frame.fingerprint) || self.options.has(MergeBug::WriteBackwards) {
                    self.write(side, frame, sample.at_ms);
                } else {
                    self.discard(side, &frame, sample.at_ms, DiscardReason::Preamble);
                    let may_be_preamble = sample.at_ms < subscribing_until_ms
                        && !begun.contain(sample.shape, (self.inspector.bytes)(&frame.payload));
                    unmatched.extend((!may_be_preamble && !is_resent).then_some(sample));
                }
                continue;
            };
            self.copy_before_cut(side, &frame, &sample, past);
            if sample.at_ms < subscribing_until_ms {
                begun.note(sample.shape, (self.inspector.bytes)(&frame.payload));
            }
            if repeated.contains(&frame.fingerprint) && !self.options.distinct.holds_for(frame.fingerprint) {
                continue;
            }
            if past.at_ms < opened_ms.max(pool_from_ms.saturating_add(SKEW_MS)) {
                // The earlier frames are a replay, or older than anything that the reference is known to have delivered.
                unmatched.clear();
            }
            // Replayed messages, repeated ones and equal preambles cannot be used to measure the skew.
            let may_be_preamble = matches!(alignment.trust, Trust::Assumed(_)) && sample.may_share_preamble(past.index);
            if past.at_ms + SILENCE_MS >= opened_ms && !may_be_preamble {
                if subscribed_ms.is_some_and(|subscribed_ms| sample.at_ms >= subscribed_ms) {
                    self.lag_monitor.note_shared(sample.shape);
                }
                skews.truncate(SKEWS_MAX - 1);
                // The time that a frame waited for its relay to open is not skew.
                skews.push_front(sample.at_ms.abs_diff(past.at_ms.max(opened_ms)));
            }
        }
        self.suspect(side, unmatched);

        // Use the two-thirds quantile, because some samples are repeats of messages that the other subscription never got.
        let mut skews = Vec::from(skews);
        skews.sort_unstable();
        skews.get(skews.len() * 2 / 3).copied()
    }

    /// Counts a frame from before the cut as a duplicate, and adds it to the ring for the next joining subscription.
    ///
    /// If the server sent the frame after its supposed original, it is either replayed or a new message that looks the
    /// same. Only a guess tells those apart, so the frame ends the subscription's claim like a discarded one.
    pub(super) fn copy_before_cut(&mut self, side: Side, frame: &Frame<P>, sample: &FrameSample, past: RingFrame) {
        self.counts.duplicate[side.index()] += 1;
        if sample.sent_after_ms.is_some_and(|sent_after_ms| past.at_ms + SKEW_MS < sent_after_ms) {
            self.end_claim_at(side, frame, sample.at_ms);
        }
        if let Some(aligned) = self.aligned_mut(side) {
            aligned.ring.push(RingFrame { index: frame.index, at_ms: sample.at_ms, ..past });
        }
        match self.window.get(past.ordinal).map(|entry| entry.record) {
            _ if side == Side::Own => {}
            Some(record) => {
                self.resolve_with_record(Resolved { subscription: frame.subscription, index: frame.index, record })
            }
            None => self.resolve_after_all(frame.subscription, frame.index),
        }
    }

    /// Gives a joining subscription its slot, and sends the standby its surplus before any frame is replayed. The other subscription leads
    /// from here on. Returns the joining subscription's id, when it connected, and its buffer.
    pub(super) fn assign_slot(
        &mut self,
        side: Side,
        slot: Slot,
        compared_from: u64,
    ) -> Option<(SubscriptionId, u64, Joining<P>)> {
        self.end_probation(side.other());
        let aligned = Aligned { slot, ring: Ring::new(&self.options), redundant_from: u64::MAX };
        let member = self.members[side.index()].as_mut()?;
        let AlignmentState::Joining(joining) = std::mem::replace(&mut member.stage, AlignmentState::Aligned(aligned))
        else {
            return None;
        };
        let id = member.id;
        let opened_ms = member.opened_ms;
        self.window.set_live(slot, member.live);
        self.ledger.trust_again(id, self.now_ms);
        self.lag_monitor.start(side, compared_from, self.now_ms);
        self.kinds.retain_recurring();
        if side == Side::Standby && self.standby_present {
            let unseen = self.window.unknown_to(slot).filter(|entry| self.queue.is_committed(entry.record));
            let mut surplus: Vec<(RecordId, Fingerprint)> =
                unseen.map(|entry| (entry.record, entry.fingerprint)).collect();
            surplus.sort_unstable();
            self.acks.send_surplus(id, snapshot::encode(&surplus));
        }
        Some((id, opened_ms, joining))
    }

    pub(super) fn replay(&mut self, side: Side, frames: impl IntoIterator<Item = (FrameSample, Frame<P>)>) {
        let Some(slot) = self.aligned_mut(side).map(|aligned| aligned.slot) else { return };
        for (sample, frame) in frames {
            // The buffer can be longer than the span, so an earlier frame in it may have expired.
            self.window.advance(slot, sample.at_ms, 0);
            self.process(side, frame, sample.at_ms);
        }
        self.window.advance(slot, self.now_ms, 0);
        let found = self.queue.assigned();
        if let Some(aligned) = self.aligned_mut(side) {
            aligned.redundant_from = found;
        }
        self.update_ledger();
    }
}
