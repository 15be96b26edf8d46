//! Switching to a joining subscription that could not be aligned, because the subscription that was being written has ended or is silent.
//!
//! Only one of two unaligned subscriptions is ever written (rule 4). The joining subscription continues from the receive time of the last
//! written frame, and a gap is reported unless time proves continuity (rule 3).

use std::collections::HashMap;

use super::Merge;
use super::joins::{ReferenceComparison, ReferenceSource};
use crate::bug::MergeBug;
use crate::evidence::{
    ASSUMED_SKEW_MS, BURST_MS, FrameSample, PREAMBLE_FRAMES_MAX, Resume, SILENCE_MS, SUBSCRIBE_MS, resume,
};
use crate::fingerprint::BuildFoldingHasher;
use crate::joining::Joining;
use crate::member::{AlignmentState, MergeInput, Side};
use crate::recurring::Recurring;
use crate::ring::RingFrame;
use crate::{DiscardReason, Fingerprint, Notice, Shape};

/// Upper bound on the silence timeout of a reference, which is otherwise 1.5 times its longest recent pause.
const SILENCE_TIMEOUT_MS_MAX: u64 = 60_000;
/// A joining subscription with this many frames is past its welcome.
const BUSY_FRAMES: usize = 64;

impl<P> Merge<P> {
    /// Returns whether the other subscription is live and delivers, or is expected to deliver, the same messages.
    pub(super) fn has_reference(&self, side: Side) -> bool {
        let Some(other) = self.members[side.other().index()].as_ref() else { return false };
        let is_silent = self.joining(side).is_some_and(|joining| joining.silent_reference == Some(other.next_index));
        other.is_live_and_aligned() && !is_silent && !self.options.has(MergeBug::NoAlignment)
    }

    /// Returns the joining subscription's frames since the reference's last one, except late copies and preamble frames.
    pub(super) fn unanswered(&self, side: Side, with: &ReferenceComparison<'_>) -> Vec<FrameSample> {
        let [Some(member), Some(other)] = [side, side.other()].map(|side| self.members[side.index()].as_ref()) else {
            return Vec::new();
        };
        let later = &with.joiner[with.joiner.partition_point(|sample| sample.at_ms <= other.last_frame_ms)..];
        let known: HashMap<Fingerprint, u64, BuildFoldingHasher> =
            with.reference.iter().map(|sample| (sample.fingerprint, sample.at_ms)).collect();
        let mut own = Recurring::default();
        later.iter().for_each(|sample| own.note(sample.shape, sample.at_ms));
        // A replay may reach further back than the reference's frames: it is the burst that ends with the newest of their kind.
        let newest = |shape: Shape| with.reference.iter().rev().find(|sample| sample.shape == shape);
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
        let is_young = |sample: &FrameSample| sample.at_ms < member.opened_ms + self.options.span_ms;
        let is_live = |(position, sample): &(usize, &FrameSample)| {
            let recurs = self.kinds.contains(sample.shape) || own.contains(sample.shape);
            match known.get(&sample.fingerprint) {
                Some(at_ms) => !is_young(sample) && sample.at_ms > at_ms + SILENCE_MS,
                None => !is_young(sample) || recurs && !is_replayed(*position, sample),
            }
        };
        later.iter().enumerate().filter(is_live).map(|(_, sample)| *sample).collect()
    }

    /// Notes that the reference is silent although the feed is not. That holds until its next frame.
    pub(super) fn check_reference(&mut self, side: Side) {
        let Some(other) = self.members[side.other().index()].as_ref().filter(|other| other.live) else { return };
        let (next_index, silence_ms) = (other.next_index, self.options.reference_silence_ms_max);
        if self.now_ms < other.last_frame_ms + silence_ms {
            return;
        }
        let Some(with) = self.compare_with(side, ReferenceSource::Other) else { return };
        let unanswered = self.unanswered(side, &with);
        let (Some(first), Some(last)) = (unanswered.first(), unanswered.last()) else { return };
        let pause_ms = with.reference.windows(2).map(|two| two[1].at_ms.saturating_sub(two[0].at_ms)).max();
        let timeout_ms = (pause_ms.unwrap_or(0) * 3 / 2).min(SILENCE_TIMEOUT_MS_MAX).max(silence_ms);
        let is_overdue = self.watch.read_until_ms(timeout_ms).is_some_and(|read_ms| read_ms >= first.at_ms);
        if (last.at_ms >= first.at_ms + silence_ms || is_overdue)
            && let Some(joining) = self.joining_mut(side)
        {
            joining.silent_reference = Some(next_index);
        }
    }

    /// Returns whether to switch to a joining subscription that has no reference. The switch waits for its first live
    /// message, and then a little longer, because it may begin with a replay.
    pub(super) fn is_switch_due(&mut self, side: Side) -> bool {
        let (now_ms, has_reference) = (self.now_ms, self.has_reference(side));
        let has_past = self.ended.is_some() || self.aligned_mut(side.other()).is_some();
        let Some(MergeInput { stage: AlignmentState::Joining(joining), live, opened_ms, .. }) =
            &mut self.members[side.index()]
        else {
            return false;
        };
        let is_subscribed = *live && now_ms >= *opened_ms + SUBSCRIBE_MS;
        if has_reference || joining.len() == 0 && !is_subscribed {
            joining.no_reference_since_ms = None;
            return false;
        }
        if !has_past || self.options.has(MergeBug::NoAlignment) {
            return true;
        }
        let is_started =
            !*live || is_subscribed || joining.len() >= BUSY_FRAMES || joining.silent_reference.is_some() || {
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

    /// Makes the joining subscription the one that is written.
    pub(super) fn switch_to(&mut self, side: Side) {
        if self.is_replaying(side) {
            return self.admit(side);
        }
        if let Some(alignment) = self.find_continuation(side).filter(|_| !self.options.has(MergeBug::NoAlignment)) {
            return self.align(side, alignment);
        }
        let (found, known) = self.find_resume(side);
        let notices = self.switch_notices(side, found);
        let is_silent = self.members[side.other().index()].as_ref().is_some_and(MergeInput::is_live_and_aligned);
        let first_ms = self.joining(side).and_then(Joining::first_ms).unwrap_or(self.now_ms);
        if is_silent && !self.options.has(MergeBug::NoAlignment) {
            self.unalign(side.other(), false);
        }
        let slot = self.window.open_slot(first_ms);
        self.window.close_for(slot, |_, _| true);
        let Some((_, _, joining)) = self.assign_slot(side, slot, self.window.next_ordinal()) else { return };
        notices.into_iter().for_each(|notice| self.notify(notice));
        self.watch.reset_skew(None, self.now_ms);
        self.update_active_sides(first_ms);
        let mut frames = Vec::new();
        for (position, (sample, frame)) in joining.into_frames().into_iter().enumerate() {
            match known.get(&(frame.fingerprint, sample.content)).or_else(|| known.get(&(frame.fingerprint, 0))) {
                _ if position < found.from => self.discard(side, &frame, DiscardReason::Passive),
                Some(past) if position < found.replay_until => {
                    self.copy_before_cut(side, &frame, RingFrame { index: frame.index, at_ms: sample.at_ms, ..*past });
                }
                _ => frames.push((sample, frame)),
            }
        }
        self.replay(side, frames);
    }

    /// Compares the joining subscription with the subscription that delivered last. Also returns that one's frames by fingerprint and
    /// content, for a replay. Content 0 gives the newest frame with a fingerprint.
    fn find_resume(&self, side: Side) -> (Resume, HashMap<(Fingerprint, u64), RingFrame>) {
        let references =
            [ReferenceSource::Other, ReferenceSource::Ended].into_iter().filter_map(|of| self.compare_with(side, of));
        let latest = references.filter_map(|with| Some((with.reference.last()?.at_ms, with))).max_by_key(|(ms, _)| *ms);
        let is_off = self.options.has(MergeBug::NoAlignment) || self.options.has(MergeBug::WholeBuffer);
        let Some((last_ms, with)) = latest.filter(|_| !is_off) else { return Default::default() };
        let keyed =
            |(past, sample): (&RingFrame, &FrameSample)| [0, sample.content].map(|of| ((past.fingerprint, of), *past));
        let known = with.frames().zip(&with.reference).flat_map(keyed).collect();
        (resume(&with.pair, last_ms, ASSUMED_SKEW_MS), known)
    }

    /// Rule 3: a gap from the end of coverage to the joining subscription's first frame, unless the joining subscription was subscribed
    /// before coverage ended and received nothing near the switch.
    fn switch_notices(&self, side: Side, found: Resume) -> Vec<Notice> {
        let Some((member, joining)) = self.members[side.index()].as_ref().zip(self.joining(side)) else {
            return Vec::new();
        };
        let (subscription, first_ms) = (member.id, joining.first_ms().unwrap_or(self.now_ms));
        let covered_ms = self.covered_until_ms.filter(|_| !self.is_starting(side));
        let subscribed_ms = member.opened_ms + SUBSCRIBE_MS;
        let is_proven = covered_ms.is_some_and(|ms| subscribed_ms <= ms) && subscribed_ms <= member.last_frame_ms;
        if is_proven && !found.is_ambiguous && !joining.lags
            || self.options.has(MergeBug::NoAlignment)
            || self.options.has(MergeBug::NoGaps)
        {
            return vec![Notice::Aligned { subscription, after_frames: joining.received() }];
        }
        let skipped_ms = joining.samples().take(found.from.max(found.replay_until)).last().map(|sample| sample.at_ms);
        let (last_before_ms, first_after_ms) = match covered_ms {
            Some(ms) if first_ms <= ms => (Some(ms.saturating_sub(2 * ASSUMED_SKEW_MS).max(first_ms)), ms),
            other => (other, first_ms),
        };
        let first_after_ms = first_after_ms.max(skipped_ms.unwrap_or(0));
        let duplicates = Notice::MayDuplicate { subscription, frames: found.duplicates_max };
        let gap = Notice::AlignedByFiat { subscription, last_before_ms, first_after_ms };
        (found.duplicates_max > 0).then_some(duplicates).into_iter().chain([gap]).collect()
    }

    /// Returns whether the stream's first subscription still awaits its first live message, so coverage has not begun.
    fn is_starting(&self, side: Side) -> bool {
        let first =
            self.members[side.other().index()].as_ref().filter(|other| Some(other.id) == self.first && other.live);
        let with = first.and_then(|_| self.compare_with(side, ReferenceSource::Other));
        with.zip(first).is_some_and(|(with, first)| {
            let live = self.unanswered(side, &with);
            let is_early = live.first().is_some_and(|sample| sample.at_ms < first.opened_ms + self.options.span_ms);
            is_early && with.reference.iter().all(|own| live.iter().all(|sample| sample.shape != own.shape))
        })
    }

    /// Returns whether the subscription that was switched to may still be in its preamble, so the gap's end is unknown.
    pub(super) fn is_resuming(&self, member: &MergeInput<P>) -> bool {
        let is_early = self.now_ms < member.opened_ms + SUBSCRIBE_MS && member.next_index <= BUSY_FRAMES as u64;
        is_early && !self.members.iter().all(|member| member.as_ref().is_some_and(MergeInput::is_live_and_aligned))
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
        let (subscription, held) = (member.id, std::mem::take(&mut member.held));
        member.probation = None;
        self.window.close_slot(aligned.slot);
        self.watch.lost(side);
        self.notify(Notice::AlignmentLost { subscription });
        for held in held {
            self.process(side, held.frame, held.at_ms);
        }
    }
}
