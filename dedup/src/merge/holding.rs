//! Holding back the unmatched frames of an aligned subscription while the other one carries the stream (rule 2).
//!
//! A subscription on probation may still be in its preamble, and one that repeats old messages may be stuck. Such a frame becomes a
//! duplicate when the other subscription delivers it. Otherwise it is written or discarded here.

use std::collections::BTreeSet;

use super::Merge;
use crate::bug::MergeBug;
use crate::member::{MergeInput, Side};
use crate::probation::{HeldFrame, Trust};
use crate::window::WindowEntry;
use crate::{DiscardReason, Frame, Shape};

/// How late the other subscription may deliver a message, and the maximum time between two copies whose bytes differ.
const REORDER_MS: u64 = 250;
/// The usual time by which a message is overtaken on a connection that interleaves differently.
const OVERTAKEN_MS: u64 = 20;
/// A run of repeats is a replay if this many of the repeated messages had occurred only once.
const REPLAY_FRAMES_MIN: usize = 3;
/// A recurring payload is suspect when a subscription has delivered it this often in a row.
const ECHOES_MIN: u32 = 16;
/// Maximum number of held frames, oldest first, that are searched for a copy. Later ones are matched on release.
const SEARCHED_MAX: usize = 1_024;

/// The decision on a held frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HoldDecision {
    Wait,
    Write,
    Discard(DiscardReason),
}

impl<P> Merge<P> {
    /// Returns whether the other subscription can be relied on to deliver the same messages.
    fn other_carries(&self, side: Side) -> bool {
        let other = self.members[side.other().index()].as_ref();
        other.is_some_and(MergeInput::is_live_and_aligned)
            && !self.watch.is_behind(side.other())
            && !self.is_distributed()
    }

    /// Returns whether the subscription lacks the other one's newest messages.
    #[inline]
    fn lags(&self, side: Side) -> bool {
        let aligned = self.members[side.index()].as_ref().and_then(MergeInput::aligned);
        let other = self.members[side.other().index()].as_ref();
        let is_other_ahead =
            other.and_then(|other| other.held.back()).is_some_and(|held| !held.is_passed && !held.is_known);
        aligned.is_some_and(|aligned| self.window.is_lagging(aligned.slot))
            || is_other_ahead
            || self.watch.is_behind(side)
    }

    /// Writes a subscription's waiting frames. It has since delivered a new message, so they were real data.
    #[inline]
    pub(super) fn write_waiting(&mut self, side: Side) {
        // The passed frames come first, and could not be written in order after this.
        while self.first_held(side).is_some_and(|held| held.is_passed) && self.settle_first(side, true, &mut None) {}
        while let Some(member) = self.members[side.index()].as_mut().filter(|member| member.is_waiting()) {
            let first = member.held.iter().position(|held| !held.is_passed).and_then(|first| member.held.remove(first));
            first.into_iter().for_each(|held| self.release(side, held.frame, held.at_ms));
        }
    }

    /// Holds an unmatched frame back if necessary; otherwise returns it.
    #[inline]
    pub(super) fn hold(&mut self, side: Side, frame: Frame<P>, at_ms: u64) -> Option<Frame<P>> {
        let member = self.members[side.index()].as_mut()?;
        let is_young = at_ms < member.opened_ms + self.options.span_ms;
        member.probation.take_if(|on| matches!(on.trust, Trust::Matched) && !is_young && member.held.is_empty());
        let member = self.members[side.index()].as_ref()?;
        let trust = member.probation.as_ref().map(|on| &on.trust);
        let is_passive = trust.is_some_and(|trust| !matches!(trust, Trust::Matched));
        let is_guarded = is_passive || trust.is_some() && is_young;
        let may_be_stuck = member.is_repeating() || member.is_waiting() || self.lags(side);
        if !is_guarded && !may_be_stuck || !self.other_carries(side) || self.options.has(MergeBug::NoHolding) {
            return Some(frame);
        }
        let other = self.members[side.other().index()].as_ref()?;
        // A payload that recurs is ordinary data, unless the subscription delivers nothing else.
        let is_equal = |last: &&HeldFrame<P>| {
            last.frame.fingerprint == frame.fingerprint && self.content_of(&last.frame) == self.content_of(&frame)
        };
        let last = member.held.back().filter(|last| member.echoes > 0 && is_equal(last));
        let echoes_held = last.is_some_and(|last| last.is_repeat || !last.is_known);
        // Rule 1: a message that equals one from before the window is new, unless it may be part of a replay or of a loop.
        let may_be_old = is_young || member.echoes > 0 || member.is_waiting();
        let since_ms = if may_be_old { 0 } else { at_ms.saturating_sub(self.options.span_ms) };
        let is_known = echoes_held || self.window.has_equal(frame.fingerprint, self.content_of(&frame), since_ms);
        let is_suspect = || self.window.is_unique(frame.fingerprint) || member.echoes >= ECHOES_MIN && self.lags(side);
        let (is_repeat, other_index) = (is_known && (echoes_held || is_suspect()), other.next_index);
        if !is_guarded && !is_repeat && !member.is_waiting() {
            return Some(frame);
        }
        let shape = (self.inspector.shape)(&frame.payload);
        // Only a new message of the repeated kind shows that a subscription is not stuck; a heartbeat waits its turn.
        let is_repeated_kind = member.held.iter().find(|held| held.is_repeat).is_none_or(|held| held.shape == shape);
        let is_real = !is_known && self.watch.is_shared(shape)
            || !is_repeat && !self.lags(side)
            || self.is_confirmed(side, &frame);
        if !is_guarded && (is_real && is_repeated_kind || !is_known && self.kinds.is_free_form()) {
            return Some(frame);
        }
        let is_live = self.is_live(shape);
        let member = self.members[side.index()].as_mut()?;
        let is_live = member.probation.as_mut().is_some_and(|on| {
            on.kinds.note(shape, at_ms);
            is_live || on.kinds.contains(shape)
        });
        if is_live && !is_repeat && !is_passive && member.held.is_empty() {
            return Some(frame);
        }
        member.held.push_back(HeldFrame { frame, at_ms, shape, is_known, is_repeat, is_passed: false, other_index });
        None
    }

    /// Returns whether the other subscription is on probation and has delivered this frame too.
    fn is_confirmed(&self, side: Side, frame: &Frame<P>) -> bool {
        let other = self.members[side.other().index()].as_ref().filter(|other| other.probation.is_some());
        let mut held = other.into_iter().flat_map(|other| other.held.iter().take(SEARCHED_MAX));
        held.any(|held| !held.is_passed && held.frame.fingerprint == frame.fingerprint)
    }

    /// Writes the other side's oldest waiting frame if this frame is its copy: a message that both have delivered is real.
    #[inline]
    pub(super) fn confirm_held(&mut self, side: Side, frame: &Frame<P>) -> bool {
        let Some(other) = self.members[side.other().index()].as_mut().filter(|other| other.probation.is_none()) else {
            return false;
        };
        let first = other
            .held
            .iter()
            .position(|held| !held.is_passed)
            .filter(|first| other.held[*first].frame.fingerprint == frame.fingerprint);
        let Some(held) = first.and_then(|first| other.held.remove(first)) else { return false };
        self.release(side.other(), held.frame, held.at_ms);
        true
    }

    /// Writes a held frame, unless it is a message that the server has sent again.
    pub(super) fn release(&mut self, side: Side, frame: Frame<P>, at_ms: u64) {
        match self.claim(side, &frame) {
            Some(sighting) => self.duplicate(side, &frame, sighting, at_ms),
            None => self.write(side, frame, at_ms),
        }
    }

    /// Returns whether messages of this kind are ordered within the feed. Control messages are not.
    fn is_live(&self, shape: Shape) -> bool {
        self.watch.is_shared(shape) || self.kinds.contains(shape)
    }

    /// Marks the held frames as passed: the subscription has since delivered a copy of a unique, written message.
    #[inline]
    pub(super) fn pass_held(&mut self, side: Side, copy: &Frame<P>) {
        if let Some(member) = self.members[side.index()].as_ref().filter(|member| member.is_waiting()) {
            self.pass_before(side, member.held.len(), (self.inspector.shape)(&copy.payload));
        }
    }

    /// Marks the held frames before `position` as passed by a message of this kind, unless it is a control message.
    fn pass_before(&mut self, side: Side, position: usize, shape: Shape) {
        let is_live = self.is_live(shape);
        let Some(member) = self.members[side.index()].as_mut().filter(|_| is_live) else { return };
        // A stuck subscription may still deliver heartbeats, which prove nothing about its repeats.
        let last = member.held.range(..position).next_back();
        if member.probation.is_some() || !last.is_some_and(|last| last.is_repeat && last.shape != shape) {
            let waiting = member.held.range_mut(..position).rev().take_while(|held| !held.is_passed);
            waiting.for_each(|held| held.is_passed = true);
        }
    }

    /// Takes the held frame that is a copy of the message just written for the other side.
    pub(super) fn take_held_copy(&mut self, side: Side, entry: &WindowEntry) -> Option<HeldFrame<P>> {
        let held = &self.members[side.index()].as_ref()?.held;
        let position = held.iter().take(SEARCHED_MAX).position(|held| held.frame.fingerprint == entry.fingerprint)?;
        if !held[position].is_known {
            self.pass_before(side, position, held[position].shape);
        }
        self.members[side.index()].as_mut()?.held.remove(position)
    }

    /// Decides on the held frames that are due, oldest first; with `is_final`, on all of them.
    pub(super) fn settle_held(&mut self, side: Side, is_final: bool) {
        let mut replay_until = None;
        while self.settle_first(side, is_final, &mut replay_until) {}
    }

    fn first_held(&self, side: Side) -> Option<&HeldFrame<P>> {
        self.members[side.index()].as_ref()?.held.front()
    }

    /// Writes or discards the oldest held frame. Returns false if there is none, or if it has to wait.
    fn settle_first(&mut self, side: Side, is_final: bool, replay_until: &mut Option<u64>) -> bool {
        let Some(member) = self.members[side.index()].as_ref().filter(|member| !member.held.is_empty()) else {
            return false;
        };
        let bytes = member.held.back().map_or(0, |held| held.frame.bytes).saturating_mul(member.held.len() - 1);
        let is_full = member.held.len() > self.options.joining_frames_max || bytes > self.options.joining_bytes_max;
        let is_final = is_final || !member.live || is_full;
        let decision = match &member.probation {
            Some(_) => self.decide_on_probation(side, member, is_final, replay_until),
            None => self.decide_repeat(side, member, is_final),
        };
        let member = self.members[side.index()].as_mut().filter(|_| decision != HoldDecision::Wait);
        let Some(HeldFrame { frame, at_ms, shape, .. }) = member.and_then(|member| member.held.pop_front()) else {
            return false;
        };
        let HoldDecision::Discard(reason) = decision else {
            self.release(side, frame, at_ms);
            return true;
        };
        self.discard(side, &frame, reason);
        if let Some(on) = self.members[side.index()].as_mut().and_then(|member| member.probation.as_mut()) {
            on.differed_ms = at_ms;
            if let Trust::Assumed(balance) = &mut on.trust {
                balance.discarded(shape);
            }
        }
        true
    }

    /// Returns whether a repeating subscription is behind. On a fast feed its buffer fills before the watch detects that.
    fn is_stuck(&self, side: Side, member: &MergeInput<P>, is_final: bool) -> bool {
        self.watch.is_behind(side) || is_final && member.echoes >= ECHOES_MIN && self.lags(side)
    }

    /// Decides on a held repeat. It is real unless its subscription lacks the other's newer messages and proves to be behind.
    fn decide_repeat(&self, side: Side, member: &MergeInput<P>, is_final: bool) -> HoldDecision {
        let held = &member.held[0];
        let other = self.members[side.other().index()].as_ref();
        let lags = self.lags(side) || other.is_some_and(|other| other.next_index > held.other_index + 1);
        let goes_on = member.held.back().is_some_and(|later| !later.is_known && later.shape == held.shape);
        let is_due = |wait_ms: u64| is_final || self.now_ms >= held.at_ms + wait_ms;
        let is_real = held.is_passed || goes_on || !held.is_repeat;
        if !self.other_carries(side) || is_real || member.probation.is_none() && self.is_confirmed(side, &held.frame) {
            HoldDecision::Write
        } else if self.is_stuck(side, member, is_final) {
            if is_due(self.watch.late_ms()) { HoldDecision::Discard(DiscardReason::Stuck) } else { HoldDecision::Wait }
        } else if is_due(if lags { 2 * self.options.span_ms } else { self.watch.late_ms() }) {
            HoldDecision::Write
        } else {
            HoldDecision::Wait
        }
    }

    fn decide_on_probation(
        &self,
        side: Side,
        member: &MergeInput<P>,
        is_final: bool,
        replay_until: &mut Option<u64>,
    ) -> HoldDecision {
        let (held, Some(on)) = (&member.held[0], &member.probation) else { return HoldDecision::Write };
        let recurs = |held: &HeldFrame<P>| self.is_live(held.shape) || on.kinds.contains(held.shape);
        let is_young = held.at_ms < member.opened_ms + self.options.span_ms;
        let reason = if is_young && !matches!(on.trust, Trust::Differs) {
            DiscardReason::Preamble
        } else {
            DiscardReason::Passive
        };
        let (age_ms, carries) = (self.now_ms.saturating_sub(held.at_ms), self.other_carries(side));
        let is_live = !held.is_repeat && recurs(held);
        if held.is_passed {
            let other_ms = self.members[side.other().index()].as_ref().map_or(u64::MAX, |other| other.last_frame_ms);
            return match on.trust {
                Trust::Matched if is_live || !is_young => HoldDecision::Write,
                // The other subscription ended before it could deliver the message out of order.
                _ if !carries && other_ms < held.at_ms + OVERTAKEN_MS => HoldDecision::Write,
                _ if age_ms < REORDER_MS && !is_final => HoldDecision::Wait,
                _ => HoldDecision::Discard(reason),
            };
        }
        if !carries {
            // A subscription that lags may be about to pass the frame.
            return if self.lags(side) && age_ms < REORDER_MS && !is_final {
                HoldDecision::Wait
            } else {
                HoldDecision::Write
            };
        }
        if held.is_repeat && self.is_stuck(side, member, is_final) {
            return self.decide_repeat(side, member, is_final);
        }
        if self.watch.comparable_until_ms().is_none_or(|ripe_ms| ripe_ms < held.at_ms) {
            // The other side has not caught up to this frame. Wait for that, but not indefinitely.
            return if is_final || age_ms >= 2 * self.watch.late_ms() {
                HoldDecision::Write
            } else {
                HoldDecision::Wait
            };
        }
        let waiting = || member.held.iter().filter(|held| !held.is_passed);
        let replay_until = *replay_until.get_or_insert_with(|| {
            let repeats = || waiting().take_while(|held| held.is_known || !recurs(held));
            let is_replay = repeats()
                .filter(|held| self.window.is_unique(held.frame.fingerprint))
                .map(|held| held.frame.fingerprint);
            let is_replay = is_replay.collect::<BTreeSet<_>>().len() >= REPLAY_FRAMES_MIN;
            repeats().last().filter(|_| is_replay).map_or(0, |last| last.frame.index)
        });
        let has_no_recurring = || !recurs(held) && !waiting().any(|held| !held.is_known && recurs(held));
        if is_young && (held.frame.index <= replay_until || has_no_recurring()) {
            HoldDecision::Discard(reason)
        } else if !matches!(on.trust, Trust::Matched) && self.has_counterpart(member, held) {
            HoldDecision::Discard(DiscardReason::Passive)
        } else if held.is_repeat {
            self.decide_repeat(side, member, is_final)
        } else {
            HoldDecision::Write
        }
    }

    /// Returns whether the other subscription delivered an unmatched message of the same kind at about the same time.
    fn has_counterpart(&self, member: &MergeInput<P>, held: &HeldFrame<P>) -> bool {
        let Some(slot) = member.aligned().map(|aligned| aligned.slot) else { return false };
        let recent = self.window.newest().take_while(|entry| entry.created_at_ms + REORDER_MS >= held.at_ms);
        let mut near = recent.filter(|entry| entry.created_at_ms <= held.at_ms + REORDER_MS);
        near.any(|entry| !entry.seen.contains(slot) && [held.shape, Shape::UNKNOWN].contains(&entry.shape))
    }

    /// Ends the probation: the subscription is the leading one from now on.
    pub(super) fn end_probation(&mut self, side: Side) {
        self.settle_held(side, true);
        if let Some(member) = &mut self.members[side.index()] {
            member.probation = None;
        }
    }
}
