//! Lag detection: which of the two sides lacks messages that the other has delivered, since when, and how many.
//!
//! The merge passes in each entry once, in order, as soon as it is older than the usual skew (`clock`, `skew`), and also
//! every late copy. The watch never reads payloads or writes records. It reports three things: that a side is *behind*,
//! because it lacks a run of messages (`kinds`) or a significant share (`recent`); the share of unmatched messages in the
//! last minute (`shares`); and a few of these messages as samples. Per-connection control messages are either recognised
//! by their kind or cancel out, because both sides have equally many.

mod clock;
mod kinds;
mod recent;
mod sampler;
mod shares;
mod skew;
mod solo;
mod starving;

use std::collections::VecDeque;

use self::clock::ReadClock;
use self::kinds::KindTracker;
use self::recent::RecentLosses;
pub(crate) use self::sampler::Sampler;
use self::shares::Shares;
use self::skew::Skew;
use self::solo::SoloPeriods;
pub(crate) use self::starving::SideProgress;
use self::starving::{ProgressPair, StarvationDetector};
use crate::{MessageShare, Shape, Side, UnmatchedMessage};

/// Maximum number of unmatched messages kept as samples per side.
const SAMPLES_MAX: usize = 5;
/// Interval at which the rules are applied. The conditions that they detect last much longer.
const CHECK_INTERVAL_MS: u64 = 50;
/// An unaligned subscription may be late by the span plus this margin.
const TIMEOUT_MARGIN_MS: u64 = 1_000;
/// Minimum reading time after which a missing message cannot just be waiting in a buffer.
const READ_MS_MIN: u64 = 1_000;
/// A copy is not used to measure the skew if its side has not reported being caught up for this long.
const REPORT_AGE_MS_MAX: u64 = 500;

/// The properties of a window entry that the watch uses.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ComparedEntry {
    pub(crate) message: UnmatchedMessage,
    pub(crate) shape: Shape,
    /// Indexed by [`Side::index`]: whether that side's subscription has not delivered the message.
    pub(crate) lacks: [bool; 2],
}

/// A copy that matched an existing entry.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MatchedCopy {
    pub(crate) side: Side,
    pub(crate) ordinal: u64,
    /// Ordinal of the next entry to be created.
    pub(crate) next: u64,
    pub(crate) created_at_ms: u64,
    pub(crate) at_ms: u64,
    pub(crate) shape: Shape,
}

/// The extent to which a side is behind: since when, and by how many messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Behind {
    pub(crate) since_ms: u64,
    pub(crate) lacks: u64,
}

/// A change since the last check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LagChange {
    Behind(Side, Behind),
    CaughtUp(Side, Behind),
    /// The side omits messages and was the only one between these times, so those messages may be lost.
    Unproven(Side, u64, u64),
    /// The side lacks this share of the other's messages.
    Differs(Side, MessageShare),
    Agrees {
        side: Side,
        since_ms: u64,
    },
}

/// A run of entries within one second that both sides have delivered and whose shape is unknown. These are most of a
/// fast feed, so they are only counted here and recorded in bulk.
#[derive(Debug, Default)]
struct MatchedRun {
    entries: u32,
    first_ms: u64,
    last_ms: u64,
    second_ends_ms: u64,
}

#[derive(Debug)]
pub(crate) struct LagMonitor {
    clocks: [ReadClock; 2],
    skew: Skew,
    kinds: KindTracker,
    recent: RecentLosses,
    shares: Shares,
    /// The part of `shares` that is of kinds which the subscriptions do not share.
    unshared: Shares,
    /// The frames that each side has had discarded, as messages that the other one lacks.
    discarded: Shares,
    starving: [StarvationDetector; 2],
    samples: [VecDeque<UnmatchedMessage>; 2],
    agreed: MatchedRun,
    behind: [Option<Behind>; 2],
    /// Per side: messages older than this do not prove that it has caught up.
    judged_from_ms: [u64; 2],
    /// Per side: it lacked some entries older than this, so an apparent copy of one may be a repeat.
    measured_from_ms: [u64; 2],
    solo: [SoloPeriods; 2],
    differs_since_ms: [Option<u64>; 2],
    /// Entries from `from` on are subject to comparison; those below `next` have been compared.
    from: u64,
    next: u64,
    checked_at_ms: u64,
}

impl LagMonitor {
    pub(crate) fn new(span_ms: u64) -> Self {
        Self {
            clocks: Default::default(),
            skew: Skew::new(span_ms),
            kinds: KindTracker::default(),
            recent: RecentLosses::default(),
            shares: Shares::default(),
            unshared: Shares::default(),
            discarded: Shares::default(),
            starving: Default::default(),
            samples: Default::default(),
            agreed: MatchedRun::default(),
            behind: [None; 2],
            judged_from_ms: [0; 2],
            measured_from_ms: [0; 2],
            solo: Default::default(),
            differs_since_ms: [None; 2],
            from: 0,
            next: 0,
            checked_at_ms: 0,
        }
    }

    pub(crate) fn set_span(&mut self, span_ms: u64) {
        self.skew.set_span(span_ms);
    }

    /// Restarts the comparison at the entry `from`, because a subscription has been aligned.
    pub(crate) fn start(&mut self, side: Side, from: u64, now_ms: u64) {
        self.behind[side.index()] = None;
        self.starving[side.index()] = StarvationDetector::default();
        self.measured_from_ms[side.index()] = now_ms;
        self.kinds.forget_runs();
        self.recent = RecentLosses::default();
        for clock in &mut self.clocks {
            clock.restart(now_ms);
        }
        self.from = from;
        self.next = from;
    }

    /// Resets the skew to the estimate from the joining subscription's frames before the cut.
    pub(crate) fn reset_skew(&mut self, skew_ms: Option<u64>, now_ms: u64) {
        self.skew = Skew::of(self.skew.span_ms(), skew_ms, now_ms);
    }

    /// Clears the side's behind state, because its connection has ended or was replaced.
    pub(crate) fn forget(&mut self, side: Side) {
        self.behind[side.index()] = None;
        self.starving = Default::default();
    }

    /// Notes that the side has lost its alignment, so it is now judged by message counts.
    pub(crate) fn lost(&mut self, side: Side) {
        self.starving[side.index()] = StarvationDetector::default();
    }

    /// Updates which sides are live and aligned. `at_ms` is the time of the last frame of a side that drops out, or of the
    /// first frame of one that comes back.
    pub(crate) fn set_active_sides(&mut self, counts: [bool; 2], at_ms: u64) -> Option<LagChange> {
        let mut found = None;
        for side in Side::BOTH {
            let solo = &mut self.solo[side.index()];
            match (counts[side.index()], counts[side.other().index()]) {
                (true, false) => solo.begin(at_ms),
                (true, true) => {
                    solo.end(at_ms);
                    if self.behind[side.index()].is_some() {
                        // The side was already behind, and has been throughout.
                        let unproven = solo.lacks(at_ms, 0);
                        found = found.or(unproven.map(|(from, to)| LagChange::Unproven(side, from, to)));
                    }
                }
                (false, _) => *solo = SoloPeriods::default(),
            }
        }
        found
    }

    /// Notes that this side has delivered the same messages as the joining one since this time.
    pub(crate) fn agreed_since(&mut self, side: Side, at_ms: u64) {
        self.solo[side.index()].agreed_since(at_ms);
    }

    /// Backdates the start of the period in which this side is the only one, if it is.
    pub(crate) fn backdate_solo(&mut self, side: Side, at_ms: u64) {
        self.solo[side.index()].backdate(at_ms);
    }

    /// Notes that every frame that the side had read by `through_ms` has been merged.
    pub(crate) fn caught_up(&mut self, side: Side, through_ms: u64) {
        self.clocks[side.index()].caught_up(through_ms);
    }

    /// Returns whether the skew is still unknown, so that a side could be silent for the whole span unnoticed.
    pub(crate) fn is_unmeasured(&self) -> bool {
        self.skew.is_guess()
    }

    /// Returns whether both sides have been read long enough since `moment_ms` to conclude that one without frames is silent.
    pub(crate) fn has_read_since(&self, moment_ms: u64) -> bool {
        self.clocks.iter().all(|clock| clock.counted_since(moment_ms) >= READ_MS_MIN)
    }

    /// Returns whether both sides have been read long enough to conclude that messages missing at `moment_ms` will not
    /// arrive. Allows for the usual skew, or for `seen_skew_ms` while that is unknown.
    pub(crate) fn has_matched_since(&self, moment_ms: u64, seen_skew_ms: u64) -> bool {
        let late_ms = if self.skew.is_guess() {
            Skew::of(self.skew.span_ms(), Some(seen_skew_ms), moment_ms).late_ms()
        } else {
            self.skew.late_ms()
        };
        self.has_read_since(moment_ms.saturating_add(late_ms))
    }

    /// Returns the time since which both subscriptions have been read for `for_ms`; `None` if they have not.
    pub(crate) fn read_until_ms(&self, for_ms: u64) -> Option<u64> {
        Some(self.clocks[0].counted_back(for_ms)?.min(self.clocks[1].counted_back(for_ms)?))
    }

    /// Returns the time by which entries expire for one subscription. It stops while the subscription is not being read.
    pub(crate) fn read_ms(&self, side: Side, span_ms: u64) -> Option<u64> {
        self.clocks[side.index()].read_ms(span_ms)
    }

    /// Returns the age at which an undelivered message counts as missing.
    pub(crate) fn late_ms(&self) -> u64 {
        self.skew.late_ms()
    }

    /// Returns whether both subscriptions have delivered the same messages of this kind.
    pub(crate) fn is_shared(&self, shape: Shape) -> bool {
        shape == Shape::UNKNOWN || self.kinds.is_shared(shape)
    }

    /// Notes that both subscriptions delivered a message of this kind before they were aligned.
    pub(crate) fn note_shared(&mut self, shape: Shape) {
        self.kinds.note_shared(shape);
    }

    /// Returns whether the next check is due.
    pub(crate) fn is_due(&self, now_ms: u64) -> bool {
        now_ms >= self.checked_at_ms.saturating_add(CHECK_INTERVAL_MS)
    }

    /// Returns the ordinal of the first entry that has not been compared.
    pub(crate) fn next(&self) -> u64 {
        self.next
    }

    /// Returns the creation time up to which entries are older than the usual skew on both sides; `None` if none is.
    pub(crate) fn comparable_until_ms(&self) -> Option<u64> {
        self.read_until_ms(self.skew.late_ms())
    }

    /// Records the next entry, which both sides have delivered and whose shape is unknown.
    #[inline]
    pub(crate) fn agree(&mut self, ordinal: u64, at_ms: u64) {
        self.next = ordinal + 1;
        if at_ms >= self.agreed.second_ends_ms {
            self.flush_matched_run();
            self.agreed.first_ms = at_ms;
            self.agreed.second_ends_ms = recent::second_end_ms(at_ms);
        }
        self.agreed.entries += 1;
        self.agreed.last_ms = at_ms;
    }

    fn flush_matched_run(&mut self) {
        let MatchedRun { entries, first_ms, last_ms, .. } = std::mem::take(&mut self.agreed);
        if entries > 0 {
            self.kinds.agree(entries, first_ms, last_ms);
            self.recent.agree(u64::from(entries), first_ms);
            self.shares.agree(u64::from(entries), first_ms);
        }
    }

    /// Compares the next entry.
    pub(crate) fn compare(&mut self, ordinal: u64, entry: &ComparedEntry) {
        self.flush_matched_run();
        self.next = ordinal + 1;
        let at_ms = entry.message.at_ms;
        let counts = self.kinds.compare(entry.shape, entry.lacks, at_ms);
        self.recent.compare(entry.lacks.map(|lacks| lacks && counts), at_ms);
        self.shares.compare(entry.lacks, at_ms);
        self.unshared.compare(entry.lacks.map(|lacks| lacks && !counts), at_ms);
        for side in Side::BOTH.into_iter().filter(|side| entry.lacks[side.index()]) {
            let samples = &mut self.samples[side.other().index()];
            if samples.len() >= SAMPLES_MAX {
                samples.pop_front();
            }
            samples.push_back(entry.message);
        }
    }

    /// Skips an entry that no live side has delivered, or that is not to be compared.
    pub(crate) fn pass(&mut self, ordinal: u64) {
        self.next = self.next.max(ordinal + 1);
    }

    /// Notes that a side has delivered its copy of an entry.
    #[inline]
    pub(crate) fn matched(&mut self, matched: MatchedCopy) {
        let skew_ms = matched.at_ms.abs_diff(matched.created_at_ms);
        if self.skew.is_guess() {
            self.restart_comparison(matched.next);
        }
        if skew_ms <= self.skew.usual_ms()
            || self.clocks[matched.side.index()].was_read_throughout(matched.created_at_ms, matched.at_ms)
        {
            if self.was_complete(matched) {
                self.skew.sample(skew_ms, matched.at_ms);
            } else {
                self.skew.sample_of_lacking(skew_ms, matched.at_ms);
            }
        }
        if matched.ordinal < self.next && matched.ordinal >= self.from {
            self.matched_late(matched);
        }
    }

    /// Returns whether the side lacked nothing when the entry was created, so that this is its copy and not a later repeat.
    #[inline]
    fn was_complete(&self, matched: MatchedCopy) -> bool {
        self.behind[matched.side.index()].is_none()
            && matched.created_at_ms >= self.measured_from_ms[matched.side.index()]
    }

    /// Restarts the comparison at `from`, because both sides now deliver although their skew is still unknown. Messages that
    /// one side lacked earlier were reported when the other was accepted without alignment. They must not cause a working
    /// subscription to be reconnected, however late the other side delivered them (as a frozen process does).
    #[cold]
    fn restart_comparison(&mut self, from: u64) {
        self.flush_matched_run();
        self.kinds.forget_runs();
        self.recent = RecentLosses::default();
        self.from = from.max(self.from);
        self.next = from.max(self.next);
    }

    #[cold]
    fn matched_late(&mut self, matched: MatchedCopy) {
        let MatchedCopy { side, created_at_ms, shape, .. } = matched;
        let counted = self.kinds.matched_late(shape, side);
        if counted {
            self.recent.matched_late(side, created_at_ms);
        } else {
            self.unshared.matched_late(side, created_at_ms);
        }
        self.shares.matched_late(side, created_at_ms);
    }

    /// Applies the rules. `delivered` holds each side's progress so far; `None` for a side that is down.
    pub(crate) fn check(&mut self, delivered: [Option<SideProgress>; 2], now_ms: u64) -> Vec<LagChange> {
        self.checked_at_ms = now_ms;
        self.flush_matched_run();
        let mut changes = Vec::new();
        let [Some(own), Some(standby)] = delivered else { return changes };
        let both = [own, standby];
        for side in Side::BOTH {
            let mine = both[side.index()];
            let other = both[side.other().index()];
            let found = if own.is_aligned && standby.is_aligned {
                self.compare_sides(side)
            } else if mine.is_aligned {
                continue;
            } else {
                let clock = &self.clocks[side.index()];
                let timeout_ms = self.skew.span_ms() + TIMEOUT_MARGIN_MS;
                self.starving[side.index()].check(ProgressPair { own: mine, other }, clock, timeout_ms, now_ms)
            };
            let was = self.behind[side.index()];
            match (was, found) {
                (None, LagVerdict::Lacks(behind)) => {
                    self.behind[side.index()] = Some(behind);
                    changes.extend(self.report_behind(side, behind, now_ms));
                }
                (Some(behind), LagVerdict::KeepsUp) if self.has_judged(side) => {
                    self.behind[side.index()] = None;
                    self.measured_from_ms[side.index()] = now_ms;
                    changes.push(LagChange::CaughtUp(side, behind));
                }
                (None, LagVerdict::KeepsUp) if mine.is_aligned && other.is_aligned => {
                    if let Some(comparable_ms) = self.comparable_until_ms() {
                        self.solo[side.index()].proven(comparable_ms);
                    }
                }
                _ => {}
            }
        }
        self.check_shares(now_ms, &mut changes);
        changes
    }

    fn has_judged(&self, side: Side) -> bool {
        self.comparable_until_ms().is_some_and(|comparable_ms| comparable_ms >= self.judged_from_ms[side.index()])
    }

    /// Marks the side as behind on evidence from alignment. Only later messages can show that it has caught up.
    pub(crate) fn mark_behind(&mut self, side: Side, behind: Behind, now_ms: u64) -> Vec<LagChange> {
        self.judged_from_ms[side.index()] = now_ms + READ_MS_MIN;
        if self.behind[side.index()].replace(behind).is_some() {
            return Vec::new();
        }
        self.report_behind(side, behind, now_ms)
    }

    fn report_behind(&mut self, side: Side, behind: Behind, now_ms: u64) -> Vec<LagChange> {
        let every_ms = now_ms.saturating_sub(behind.since_ms) / behind.lacks.max(1);
        let unproven = self.solo[side.index()].lacks(behind.since_ms, every_ms);
        let unproven = unproven.map(|(from_ms, to_ms)| LagChange::Unproven(side, from_ms, to_ms));
        [LagChange::Behind(side, behind)].into_iter().chain(unproven).collect()
    }

    fn compare_sides(&self, side: Side) -> LagVerdict {
        let Some(comparable_ms) = self.comparable_until_ms() else { return LagVerdict::Unclear };
        // Check this first: messages that the side lacked some seconds ago no longer matter if it keeps up now.
        if self.kinds.has_no_run(side) && self.recent.is_clean(side, comparable_ms) {
            return LagVerdict::KeepsUp;
        }
        match (self.kinds.longest_run(side, comparable_ms), self.recent.deficit(side, comparable_ms)) {
            (None, None) => LagVerdict::Unclear,
            (Some(behind), None) | (None, Some(behind)) => LagVerdict::Lacks(behind),
            (Some(one), Some(other)) => LagVerdict::Lacks(Behind {
                since_ms: one.since_ms.min(other.since_ms),
                lacks: one.lacks.max(other.lacks),
            }),
        }
    }

    fn check_shares(&mut self, now_ms: u64, changes: &mut Vec<LagChange>) {
        for side in Side::BOTH {
            let lacks = self.difference(side, now_ms);
            match self.differs_since_ms[side.index()] {
                None if shares::is_difference(lacks) => {
                    self.differs_since_ms[side.index()] = Some(now_ms);
                    changes.push(LagChange::Differs(side, lacks));
                }
                Some(since_ms) if shares::is_agreement(lacks) => {
                    self.differs_since_ms[side.index()] = None;
                    changes.push(LagChange::Agrees { side, since_ms });
                }
                _ => {}
            }
        }
    }

    /// Returns the share of the last minute's messages that the side lacks. Per-connection messages, such as heartbeats,
    /// do not count as far as the side has as many of its own.
    fn difference(&self, side: Side, now_ms: u64) -> MessageShare {
        let lacked = |shares: &Shares, side: Side| shares.lacks(side, now_ms).messages;
        let own = lacked(&self.unshared, side.other()) + lacked(&self.discarded, side.other());
        let all = self.shares.lacks(side, now_ms);
        MessageShare { messages: all.messages.saturating_sub(lacked(&self.unshared, side).min(own)), of: all.of }
    }

    /// Notes that a held frame of this side has been discarded.
    pub(crate) fn discarded(&mut self, side: Side, at_ms: u64) {
        self.discarded.compare(Side::BOTH.map(|lacking| lacking != side), at_ms);
    }

    pub(crate) fn is_behind(&self, side: Side) -> bool {
        self.behind[side.index()].is_some()
    }

    /// Returns whether the side still lacks the latest messages of some kind.
    pub(crate) fn has_run(&self, side: Side) -> bool {
        !self.kinds.has_no_run(side)
    }

    pub(crate) fn behind_since_ms(&self, side: Side) -> Option<u64> {
        self.behind[side.index()].map(|behind| behind.since_ms)
    }

    /// Returns the share of the last minute's messages that only `side` has delivered.
    pub(crate) fn unmatched_share(&self, side: Side, now_ms: u64) -> MessageShare {
        self.shares.lacks(side.other(), now_ms)
    }

    /// Returns the latest messages that only `side` has delivered.
    pub(crate) fn samples(&self, side: Side) -> impl Iterator<Item = &UnmatchedMessage> {
        self.samples[side.index()].iter()
    }

    pub(crate) fn skew_ms(&self) -> u64 {
        self.skew.usual_ms()
    }
}

/// The result of one check of one side.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LagVerdict {
    Lacks(Behind),
    KeepsUp,
    /// Too little evidence to change the side's state.
    Unclear,
}
