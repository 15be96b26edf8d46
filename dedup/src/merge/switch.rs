//! Switching to a joining subscription that could not be aligned, because the subscription that was being written has ended or is silent.
//!
//! Only one of two unaligned subscriptions is ever written. The joining subscription continues from the receive time of the
//! last written message, and the ledger decides whether there is a gap.

use std::collections::{HashMap, HashSet};

use super::Merge;
use super::joins::{ReferenceComparison, ReferenceSource};
use super::suspects::BegunChannels;
use crate::bug::MergeBug;
use crate::evidence::{BURST_MS, FrameSample, PREAMBLE_FRAMES_MAX, Resume, resume};
use crate::fingerprint::BuildFoldingHasher;
use crate::joining::Joining;
use crate::ledger::{ALLOWANCE_MS, SKEW_MS};
use crate::member::{AlignmentState, MergeInput, Side};
use crate::recurring::Recurring;
use crate::ring::RingFrame;
use crate::silence::SILENCE_MS;
use crate::{DiscardReason, Fingerprint, Frame, Notice, Shape};

/// Upper bound on the silence timeout of a reference, which is otherwise 1.5 times its longest recent pause.
const SILENCE_TIMEOUT_MS_MAX: u64 = 60_000;

impl<P> Merge<P> {
    /// Returns whether the other subscription is live and delivers, or is expected to deliver, the same messages.
    pub(super) fn has_reference(&self, side: Side) -> bool {
        let Some(other) = self.members[side.other().index()].as_ref() else { return false };
        let is_silent = self.joining(side).is_some_and(|joining| joining.reference_silent_since_ms.is_some());
        other.is_live_and_aligned() && !is_silent && !self.options.has(MergeBug::NoAlignment)
    }

    /// Returns when the reference last delivered a new message. Control messages and the repeats of a connection that
    /// may be stuck are not news.
    fn last_new_message_ms(&self, side: Side, comparison: &ReferenceComparison<'_>) -> u64 {
        let Some(other) = &self.members[side.other().index()] else { return 0 };
        if !other.has_marks {
            return other.last_frame_ms;
        }
        let repeats_from_ms = other.unconfirmed_repeat.map_or(u64::MAX, |repeat| repeat.at_ms);
        let last = comparison
            .side_by_side()
            .last_message(&comparison.reference, u64::MAX)
            .or(comparison.reference.first().copied());
        last.map_or(other.last_frame_ms, |last| last.at_ms).min(repeats_from_ms)
    }

    /// Returns the joining subscription's frames since the reference's last new message, except late copies, control
    /// messages and preamble frames.
    pub(super) fn unanswered(&self, side: Side, comparison: &ReferenceComparison<'_>) -> Vec<FrameSample> {
        let Some(member) = &self.members[side.index()] else { return Vec::new() };
        let last_new_message_ms = self.last_new_message_ms(side, comparison);
        let later =
            &comparison.joiner[comparison.joiner.partition_point(|sample| sample.at_ms <= last_new_message_ms)..];
        let mut control: HashSet<Shape> = later.iter().map(|sample| sample.shape).collect();
        control.retain(|shape| comparison.side_by_side().is_control(*shape, u64::MAX));
        let known: HashMap<Fingerprint, u64, BuildFoldingHasher> =
            comparison.reference.iter().map(|sample| (sample.fingerprint, sample.at_ms)).collect();
        let mut own = Recurring::default();
        for sample in later.iter().filter(|sample| !member.is_subscribing(sample.at_ms)) {
            own.note(sample.shape, sample.at_ms);
        }
        // A replay may reach further back than the reference's frames: it is the burst that ends with the newest of their kind.
        let newest = |shape: Shape| comparison.reference.iter().rev().find(|sample| sample.shape == shape);
        let replay_end = later.iter().take(PREAMBLE_FRAMES_MAX as usize).position(|sample| {
            known.contains_key(&sample.fingerprint)
                && self.kinds.contains(sample.shape)
                && newest(sample.shape).is_some_and(|newest| newest.fingerprint == sample.fingerprint)
        });
        let is_replayed = |position: usize, sample: &FrameSample| {
            replay_end.is_some_and(|end| {
                position < end && sample.shape == later[end].shape && sample.at_ms + BURST_MS >= later[end].at_ms
            })
        };
        let is_young = |sample: &FrameSample| self.is_young(side, sample.at_ms);
        let mut begun = BegunChannels::default();
        let frames = member.joining().into_iter().flat_map(|joining| joining.newest(later.len()));
        let may_be_snapshot = |(sample, frame): (&FrameSample, &Frame<P>)| {
            let payload = (self.inspector.bytes)(&frame.payload);
            member.is_subscribing(sample.at_ms) && !begun.contain(sample.shape, payload) && {
                begun.note(sample.shape, payload);
                true
            }
        };
        let snapshots: Vec<bool> = later.iter().zip(frames).map(may_be_snapshot).collect();
        let is_live = |(position, sample): &(usize, &FrameSample)| {
            let recurs = self.kinds.contains(sample.shape) || own.contains(sample.shape);
            match known.get(&sample.fingerprint) {
                _ if control.contains(&sample.shape) => false,
                Some(at_ms) => !is_young(sample) && sample.at_ms > at_ms + SILENCE_MS,
                None => !is_young(sample) || recurs && !snapshots[*position] && !is_replayed(*position, sample),
            }
        };
        later.iter().enumerate().filter(is_live).map(|(_, sample)| *sample).collect()
    }

    /// Notes whether the reference is silent although the feed is not.
    pub(super) fn check_reference(&mut self, side: Side) {
        let silent_since_ms = match self.guess(20) {
            Some(guess) => (guess == 0).then_some(self.now_ms),
            None => self.reference_silent_since_ms(side),
        };
        if let Some(joining) = self.joining_mut(side) {
            joining.reference_silent_since_ms = silent_since_ms;
        }
    }

    fn reference_silent_since_ms(&self, side: Side) -> Option<u64> {
        let other = self.members[side.other().index()].as_ref().filter(|other| other.live)?;
        let silence_ms = self.options.reference_silence_ms_max;
        let is_starting = other.has_marks && other.ready_ms().is_some_and(|ready_ms| self.now_ms < ready_ms);
        let comparison = self.compare_with(side, ReferenceSource::Other).filter(|_| !is_starting)?;
        let last_new_message_ms = self.last_new_message_ms(side, &comparison);
        if self.now_ms < last_new_message_ms + silence_ms {
            return None;
        }
        let mut unanswered = self.unanswered(side, &comparison);
        // A reference that has proven itself cannot lack what was sent before it took effect.
        if let Some(ready_ms) = other.proven_since_ms() {
            unanswered.retain(|sample| sample.at_ms >= ready_ms);
        }
        let first = unanswered.first()?;
        let last = unanswered.last()?;
        // Frames that merely arrived late, as through a slow relay, do not show that the feed has gone on.
        if last.sent_after_ms.is_some_and(|sent_after_ms| sent_after_ms < last_new_message_ms + SKEW_MS) {
            return None;
        }
        let pause_ms = comparison.reference.windows(2).map(|two| two[1].at_ms.saturating_sub(two[0].at_ms)).max();
        let timeout_ms = (pause_ms.unwrap_or(0) * 3 / 2).min(SILENCE_TIMEOUT_MS_MAX).max(silence_ms);
        let is_overdue = self.lag_monitor.read_until_ms(timeout_ms).is_some_and(|read_ms| read_ms >= first.at_ms);
        (last.at_ms >= first.at_ms + silence_ms || is_overdue).then_some(last_new_message_ms)
    }

    /// Returns whether to switch to a joining subscription that has no reference. The switch waits for its first live
    /// message, and then a little longer, because it may begin with a replay.
    pub(super) fn is_switch_due(&mut self, side: Side) -> bool {
        let now_ms = self.now_ms;
        let has_reference = self.has_reference(side);
        let has_past = self.ended.is_some() || self.aligned_mut(side.other()).is_some();
        if let Some(guess) = self.guess(8) {
            return !has_reference && guess == 0;
        }
        if self.may_only_replay(side) {
            return false;
        }
        let ready_ms = self.members[side.index()].as_ref().and_then(MergeInput::ready_ms);
        let Some(MergeInput { stage: AlignmentState::Joining(joining), live, .. }) = &mut self.members[side.index()]
        else {
            return false;
        };
        let is_subscribed = *live && ready_ms.is_some_and(|ready_ms| now_ms >= ready_ms);
        if has_reference || joining.len() == 0 && !is_subscribed {
            joining.no_reference_since_ms = None;
            return false;
        }
        if !has_past || self.options.has(MergeBug::NoAlignment) {
            return true;
        }
        let is_overdue = joining.first_ms().is_some_and(|first_ms| now_ms >= first_ms + ALLOWANCE_MS);
        let is_started = !*live || is_subscribed || is_overdue || joining.reference_silent_since_ms.is_some() || {
            let mut own = Recurring::default();
            joining.samples().any(|sample| {
                own.note(sample.shape, sample.at_ms);
                self.kinds.contains(sample.shape) || own.contains(sample.shape)
            })
        };
        // A subscription that fell behind starts with frames that are already written, so wait for the end of its backlog.
        let wait_ms = if joining.lags { self.options.span_ms } else { self.options.fiat_wait_ms };
        is_started && now_ms >= joining.no_reference_since_ms.get_or_insert(now_ms).saturating_add(wait_ms)
    }

    /// Returns whether the frames that make the reference seem silent may be a replay, which a server sends for each
    /// symbol as it starts. The feed may then be quiet, and a switch would lose the symbols that have not started yet.
    fn may_only_replay(&self, side: Side) -> bool {
        let member = self.members[side.index()].as_ref();
        let subscribing = member.filter(|member| member.live && member.is_subscribing(self.now_ms));
        subscribing.and_then(MergeInput::joining).is_some_and(|joining| {
            joining.reference_silent_since_ms.is_some() && joining.received() <= PREAMBLE_FRAMES_MAX
        })
    }

    /// Makes the joining subscription the one that is written.
    pub(super) fn switch_to(&mut self, side: Side) {
        if self.is_replaying(side) {
            return self.admit(side);
        }
        if let Some(alignment) = self.find_continuation(side).filter(|_| !self.options.has(MergeBug::NoAlignment)) {
            return self.align(side, alignment);
        }
        self.update_ledger();
        let (found, known) = self.find_resume(side);
        let begins_stream = !self.ledger.has_begun() || self.is_starting(side);
        let Some(joining) = self.joining(side) else { return };
        let first_ms = joining.first_ms().unwrap_or(self.now_ms);
        let has_doubt = found.is_ambiguous || joining.lags;
        if self.members[side.other().index()].as_ref().is_some_and(MergeInput::is_live_and_aligned)
            && !self.options.has(MergeBug::NoAlignment)
        {
            self.distrust(side.other(), joining.reference_silent_since_ms.unwrap_or(self.now_ms));
            self.unalign(side.other(), false);
        }
        // Nothing can confirm an ended subscription's last repeats now, so the gap must not wait for its later marks.
        let ended = self.members[side.other().index()].as_ref().filter(|other| other.has_marks && !other.live);
        if let Some(repeat) = ended.and_then(|ended| ended.unconfirmed_repeat) {
            self.distrust(side.other(), repeat.at_ms);
        }
        let slot = self.window.open_slot(first_ms);
        self.window.close_for(slot, |_, _| true);
        let Some((subscription, _, joining)) = self.assign_slot(side, slot, self.window.next_ordinal()) else { return };
        self.lag_monitor.reset_skew(None, self.now_ms);
        self.update_active_sides(first_ms);

        if found.duplicates_max > 0 {
            self.notify(Notice::MayDuplicate { subscription, frames: found.duplicates_max });
        }
        if has_doubt {
            // Frames near the switch may be written twice, which only a gap event can say.
            self.ledger.break_at(found.last_ms.saturating_sub(2 * SKEW_MS).max(first_ms).min(found.last_ms));
            self.end_claim(side, subscription, found.last_ms);
        }
        let after_frames = joining.received();
        let frames = self.skip_to_resume_point(side, joining, found, &known);
        if begins_stream && !self.ledger.has_discarded(subscription) {
            self.ledger.link(subscription, first_ms);
            self.notify(Notice::AlignedByFiat { subscription, last_before_ms: None, first_after_ms: first_ms });
        } else if self.options.has(MergeBug::NoAlignment) || self.options.has(MergeBug::NoGaps) {
            self.ledger.link(subscription, self.now_ms);
        } else if self.ledger.can_continue(subscription) {
            self.notify(Notice::Aligned { subscription, after_frames });
        }
        self.ledger.update(self.position());
        self.ledger.break_records();
        self.before_writing(subscription);
        self.replay(side, frames);
    }

    /// Settles the frames that precede the resume point or replay written messages, and returns the others.
    fn skip_to_resume_point(
        &mut self,
        side: Side,
        joining: Joining<P>,
        found: Resume,
        known: &HashMap<(Fingerprint, u64), RingFrame>,
    ) -> Vec<(FrameSample, Frame<P>)> {
        let from = self.guess(joining.len() + 1).unwrap_or(found.from);
        let mut frames = Vec::new();
        for (position, (sample, frame)) in joining.into_frames().into_iter().enumerate() {
            match known.get(&(frame.fingerprint, sample.content)).or_else(|| known.get(&(frame.fingerprint, 0))) {
                _ if position < from => self.discard(side, &frame, sample.at_ms, DiscardReason::Passive),
                Some(past) if position < found.replay_until && self.is_young(side, sample.at_ms) => {
                    self.copy_before_cut(side, &frame, &sample, *past);
                }
                _ => frames.push((sample, frame)),
            }
        }
        frames
    }

    /// Compares the joining subscription with the subscription that delivered last. Also returns that one's frames by fingerprint and
    /// content, for a replay. Content 0 gives the newest frame with a fingerprint.
    fn find_resume(&self, side: Side) -> (Resume, HashMap<(Fingerprint, u64), RingFrame>) {
        let references =
            [ReferenceSource::Other, ReferenceSource::Ended].into_iter().filter_map(|of| self.compare_with(side, of));
        let latest = references
            .filter_map(|comparison| Some((comparison.reference.last()?.at_ms, comparison)))
            .max_by_key(|(ms, _)| *ms);
        let is_off = self.options.has(MergeBug::NoAlignment) || self.options.has(MergeBug::WholeBuffer);
        let Some((last_ms, comparison)) = latest.filter(|_| !is_off) else { return Default::default() };
        let keyed =
            |(past, sample): (&RingFrame, &FrameSample)| [0, sample.content].map(|of| ((past.fingerprint, of), *past));
        let known = comparison.frames().zip(&comparison.reference).flat_map(keyed).collect();
        let silent_since_ms = self.joining(side).and_then(|joining| joining.reference_silent_since_ms);
        let last_ms = last_ms.min(silent_since_ms.unwrap_or(u64::MAX));
        let backlog_at_ms = self.has_backlog_from(side, last_ms).then_some(comparison.opened_ms);
        (resume(&comparison.pair, last_ms, backlog_at_ms), known)
    }

    /// Returns whether a frame of this side that arrives at this time may be part of a preamble.
    fn is_young(&self, side: Side, at_ms: u64) -> bool {
        self.members[side.index()].as_ref().is_some_and(|member| member.is_young(at_ms, self.options.span_ms))
    }

    /// Returns whether the stream's first subscription still awaits its first live message, so coverage has not begun.
    fn is_starting(&self, side: Side) -> bool {
        let first =
            self.members[side.other().index()].as_ref().filter(|other| Some(other.id) == self.first && other.live);
        let first = first.filter(|first| first.proven_since_ms().is_none());
        let comparison = first.and_then(|_| self.compare_with(side, ReferenceSource::Other));
        comparison.zip(first).is_some_and(|(comparison, first)| {
            let live = self.unanswered(side, &comparison);
            let is_early = live.first().is_some_and(|sample| sample.at_ms < first.opened_ms + self.options.span_ms);
            is_early && comparison.reference.iter().all(|own| live.iter().all(|sample| sample.shape != own.shape))
        })
    }

    /// Returns an aligned subscription to the joining state. With `lags`, its next frames are treated as a backlog.
    pub(super) fn unalign(&mut self, side: Side, lags: bool) {
        let mut joining = Joining::new(&self.options, self.now_ms);
        joining.lags = lags;
        let Some(member) = &mut self.members[side.index()] else { return };
        let AlignmentState::Aligned(aligned) = std::mem::replace(&mut member.stage, AlignmentState::Joining(joining))
        else {
            return;
        };
        let subscription = member.id;
        let held = std::mem::take(&mut member.held);
        member.probation = None;
        member.unconfirmed_repeat = None;
        self.window.close_slot(aligned.slot);
        self.lag_monitor.lost(side);
        self.notify(Notice::AlignmentLost { subscription });
        for held in held {
            self.process(side, held.frame, held.at_ms);
        }
    }
}
