//! Alignment evidence: what the fingerprints and receive times of two subscriptions prove about their positions in the feed.
//!
//! Pure functions over two lists of samples. `alignment` finds runs of equal frames; this module decides which runs count. [`live_cut`]
//! aligns a joining subscription with a subscription that is delivering, [`resume`] with one that has stopped or with the topic.

use std::collections::{HashMap, HashSet};

use crate::alignment::{CleanCut, CommonRun, EQUAL_FRAMES_MIN, common, find_cut};
use crate::fingerprint::BuildFoldingHasher;
use crate::ledger::{ALLOWANCE_MS, SKEW_MS};
use crate::{Distinct, Fingerprint, Shape};

/// Minimum duration of a short run. It exceeds any reordering between two connections.
pub(crate) const RUN_MS_MIN: u64 = 1_000;
/// Maximum number of frames in a preamble, and maximum duration of a burst.
pub(crate) const PREAMBLE_FRAMES_MAX: u64 = 256;
pub(crate) const BURST_MS: u64 = 100;
/// Minimum number of anchors with a live reference, and the maximum number of frames that they may span. A busier feed
/// has enough clean cuts instead.
const ANCHORS_MIN: usize = 3;
const ANCHORED_FRAMES_MAX: usize = 128;
/// Minimum number of equal frames with a reference that has stopped.
const RESUME_FRAMES_MIN: usize = 4;
/// A single anchor counts only if its two copies were received this close together.
const ANCHOR_SKEW_MS_MAX: u64 = 2_000;
/// Maximum number of the reference's last frames that are searched for near the switch time.
const PHASE_FRAMES_MAX: usize = 32;

/// The properties of a frame that alignment uses.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FrameSample {
    pub(crate) fingerprint: Fingerprint,
    /// Hash of the payload of a numbered message, otherwise 0.
    pub(crate) content: u64,
    /// Position within its own subscription, from 1.
    pub(crate) index: u64,
    pub(crate) at_ms: u64,
    /// The latest `Alive` mark before a joining subscription's frame, if it supplies marks. The server sent the frame after
    /// that time.
    pub(crate) sent_after_ms: Option<u64>,
    pub(crate) shape: Shape,
}

impl FrameSample {
    /// Returns whether both frames are equally far from the start of their connections, and so may be equal preamble
    /// frames rather than one event.
    pub(crate) fn may_share_preamble(&self, reference_index: u64) -> bool {
        self.index.abs_diff(reference_index) <= 2 && reference_index <= PREAMBLE_FRAMES_MAX
    }
}

/// One side of a comparison, without the frames that the server sent twice.
#[derive(Debug, Default)]
struct SampleList {
    keys: Vec<Fingerprint>,
    samples: Vec<FrameSample>,
    /// Position of each sample in the caller's list.
    positions: Vec<usize>,
}

impl SampleList {
    fn new(samples: &[FrameSample], distinct: Distinct, key_of: impl Fn(&FrameSample) -> Fingerprint) -> Self {
        let mut list = Self::default();
        let mut seen = HashSet::<Fingerprint, BuildFoldingHasher>::default();
        for (position, sample) in samples.iter().enumerate() {
            let key = key_of(sample);
            if !distinct.holds_for(sample.fingerprint) || seen.insert(key) {
                list.keys.push(key);
                list.samples.push(*sample);
                list.positions.push(position);
            }
        }
        list
    }

    /// Returns the position in the caller's list after the first `len` samples.
    fn end_of(&self, len: usize) -> usize {
        self.positions[..len].last().map_or(0, |last| last + 1)
    }

    /// Returns the position of the first sample that `other` lacks, among those near `at_ms` or later.
    fn first_awaited(&self, at_ms: u64, other: &Self) -> usize {
        let delivered: HashSet<Fingerprint, BuildFoldingHasher> = other.keys.iter().copied().collect();
        let recent = self.samples.partition_point(|sample| sample.at_ms + SKEW_MS < at_ms)..self.keys.len();
        recent.into_iter().find(|position| !delivered.contains(&self.keys[*position])).unwrap_or(self.keys.len())
    }

    /// Returns whether a frame with this key follows the frame at `position` within the same burst.
    fn has_right_after(&self, position: usize, key: Fingerprint) -> bool {
        let until_ms = self.samples[position].at_ms + BURST_MS;
        let mut burst = (position + 1..self.keys.len()).take_while(|later| self.samples[*later].at_ms <= until_ms);
        burst.any(|later| self.keys[later] == key)
    }
}

/// The frames of a joining subscription and of its reference.
#[derive(Debug)]
pub(crate) struct SamplePair {
    joiner: SampleList,
    reference: SampleList,
    /// Two frames further apart than this are not copies, except in a replay.
    span_ms: u64,
    /// The joining subscription was connected while the reference was delivering.
    is_concurrent: bool,
}

impl SamplePair {
    /// Numbered messages are compared by number and content, because numbers restart. They are compared by number alone only if
    /// concurrent connections share no content: the server then marks each copy.
    pub(crate) fn new(
        joiner: &[FrameSample],
        reference: &[FrameSample],
        distinct: Distinct,
        span_ms: u64,
        is_concurrent: bool,
    ) -> Self {
        let with_content = |sample: &FrameSample| {
            Fingerprint::from_u128(sample.fingerprint.as_u128() ^ u128::from(sample.content) << 64)
        };
        let by_number = distinct == Distinct::Numbered && is_concurrent && {
            let known: HashSet<Fingerprint, BuildFoldingHasher> = reference.iter().map(with_content).collect();
            !joiner.iter().any(|sample| sample.content != 0 && known.contains(&with_content(sample)))
        };
        let key_of = |sample: &FrameSample| if by_number { sample.fingerprint } else { with_content(sample) };
        let [joiner, reference] = [joiner, reference].map(|samples| SampleList::new(samples, distinct, key_of));
        Self { joiner, reference, span_ms, is_concurrent }
    }

    /// Returns the two frames at a position.
    fn at(&self, position: CleanCut) -> (&FrameSample, &FrameSample) {
        (&self.joiner.samples[position.joiner], &self.reference.samples[position.ring])
    }

    /// Returns how much later the joining subscription's copy arrived.
    fn lag_ms(&self, position: CleanCut) -> i64 {
        let (joiner, reference) = self.at(position);
        joiner.at_ms as i64 - reference.at_ms as i64
    }

    fn lasts_ms(&self, first: CleanCut, last: CleanCut) -> u64 {
        self.at(last).0.at_ms.saturating_sub(self.at(first).0.at_ms)
    }

    fn is_newest(&self, position: CleanCut) -> bool {
        position.ring + 1 == self.reference.keys.len()
    }

    /// Rule 1: copies are received within the span of each other, unless a replay reaches the newest message. An equal
    /// number with other content is no replay, because numbers restart.
    fn is_timely(&self, last: CleanCut) -> bool {
        let (joiner, reference) = self.at(last);
        let is_replay = self.is_newest(last) && [0, joiner.content].contains(&reference.content);
        is_replay || self.lag_ms(last).unsigned_abs() <= self.span_ms
    }

    fn may_be_preamble(&self, position: CleanCut) -> bool {
        let (joiner, reference) = self.at(position);
        joiner.may_share_preamble(reference.index)
    }

    /// Returns whether the matching frames from `first` to `last` prove a position in the live stream.
    fn shows_position(&self, first: CleanCut, last: CleanCut, is_long: bool) -> bool {
        // A recurring payload may follow two equal preambles by chance, so several frames must lie beyond them.
        let back = |first: usize, last: usize| first.max((last + 1).saturating_sub(RESUME_FRAMES_MIN));
        let ending = CleanCut { ring: back(first.ring, last.ring), joiner: back(first.joiner, last.joiner) };
        let lasts_ms = self.lasts_ms(first, last);
        let goes_on = is_long && lasts_ms >= BURST_MS && last.joiner + 1 == self.joiner.keys.len();
        !self.may_be_preamble(ending) && !self.may_be_preamble(last) || lasts_ms >= ALLOWANCE_MS || goes_on
    }

    /// Returns whether both connections received these frames at about the same time, and distinct messages of the last
    /// frame's kind kept arriving. This excludes acknowledgements (one burst) and heartbeats (not distinct).
    fn is_live_stream(&self, first: CleanCut, last: CleanCut) -> bool {
        let (newest, _) = self.at(last);
        let mut earlier = (first.joiner..last.joiner).filter(|position| {
            self.joiner.samples[*position].shape == newest.shape
                && self.joiner.keys[*position] != self.joiner.keys[last.joiner]
        });
        let has_lasted = |position: usize| self.joiner.samples[position].at_ms + RUN_MS_MIN <= newest.at_ms;
        newest.shape != Shape::UNKNOWN
            && self.lag_ms(last).unsigned_abs() <= SKEW_MS
            && earlier.next().is_some_and(has_lasted)
            && earlier.next().is_some()
    }

    /// Returns the cut after a matching frame, as positions in the caller's lists.
    fn cut_after(&self, last: CleanCut) -> CleanCut {
        CleanCut { ring: self.reference.end_of(last.ring + 1), joiner: self.joiner.end_of(last.joiner + 1) }
    }

    /// Returns the last frame of a run of equal frames that `counts` accepts.
    fn run(&self, counts: impl Fn(&CommonRun) -> bool) -> Option<CleanCut> {
        let cut = find_cut(&self.joiner.keys, &self.reference.keys, counts)?;
        Some(CleanCut { ring: cut.ring - 1, joiner: cut.joiner - 1 })
    }

    /// Returns the frames that occur once on each side, newest first, as far back as both sides agree on their order.
    fn anchors(&self, keep: impl Fn(CleanCut) -> bool) -> Vec<CleanCut> {
        let mut anchors: Vec<CleanCut> = Vec::new();
        for anchor in common(&self.joiner.keys, &self.reference.keys).into_iter().rev().filter(|a| keep(*a)) {
            if anchors.last().is_some_and(|later| later.ring < anchor.ring) {
                break;
            }
            anchors.push(anchor);
        }
        anchors
    }

    /// Returns the positions before which no message may still be on its way to the other side. Connections interleave
    /// their channels differently, so a recent frame without a copy may only be late.
    fn settled(&self) -> Option<CleanCut> {
        let anchors = common(&self.joiner.keys, &self.reference.keys);
        let (joiner, reference) = self.at(*anchors.last()?);
        let mut end = CleanCut {
            joiner: self.joiner.first_awaited(joiner.at_ms, &self.reference),
            ring: self.reference.first_awaited(reference.at_ms, &self.joiner),
        };
        while let Some(crossing) = anchors.iter().find(|it| (it.joiner < end.joiner) != (it.ring < end.ring)) {
            end = CleanCut { joiner: end.joiner.min(crossing.joiner), ring: end.ring.min(crossing.ring) };
        }
        Some(end)
    }

    /// Returns whether the frames between two anchors differ only by control messages: there are few, as many on each
    /// side, and none of a kind that `is_shared` by the two subscriptions. A frame that the other side has right after the
    /// last anchor is a repeated message that crosses that anchor.
    fn differs_by_control(&self, first: CleanCut, last: CleanCut, is_shared: impl Fn(Shape) -> bool) -> bool {
        let mut balance: HashMap<Fingerprint, (i64, Shape), BuildFoldingHasher> = HashMap::default();
        for (list, range, step) in
            [(&self.joiner, first.joiner..last.joiner, 1), (&self.reference, first.ring..last.ring, -1)]
        {
            for position in range {
                balance.entry(list.keys[position]).or_insert((0, list.samples[position].shape)).0 += step;
            }
        }
        let crosses = |(key, (count, _)): (&Fingerprint, &(i64, Shape))| {
            *count < 0 && self.joiner.has_right_after(last.joiner, *key)
                || *count > 0 && self.reference.has_right_after(last.ring, *key)
        };
        if balance.iter().any(crosses) {
            return false;
        }
        let only = |sign: i64| balance.values().map(|(count, _)| (count * sign).max(0).unsigned_abs()).sum::<u64>();
        let joiner = only(1);
        let reference = only(-1);
        let is_few = joiner.abs_diff(reference) <= 1 && joiner.max(reference) <= self.lasts_ms(first, last) / 1_000 + 1;
        is_few && (joiner == reference || balance.values().all(|(count, shape)| *count == 0 || !is_shared(*shape)))
    }
}

/// Finds the joining subscription's position relative to a live reference; `None` until there is enough evidence. The
/// position is not before `from_ms`, when both subscriptions have all their channels.
pub(crate) fn live_cut(pair: &SamplePair, from_ms: u64, is_shared: impl Fn(Shape) -> bool) -> Option<CleanCut> {
    let counts = |first: CleanCut, last: CleanCut, is_long: bool| {
        // A frame that follows two equal preambles may be older than the reference's.
        let is_preamble = pair.may_be_preamble(last) && pair.lasts_ms(first, last) < BURST_MS;
        let is_followed = is_preamble && last.joiner + 1 < pair.joiner.keys.len();
        let is_level = is_long && pair.is_newest(last) && !is_followed;
        pair.at(last).0.at_ms >= from_ms
            && pair.is_timely(last)
            && (is_level || pair.shows_position(first, last, is_long) || pair.is_live_stream(first, last))
    };
    let by_run = pair.run(|run| {
        let is_enough = run.frames() >= EQUAL_FRAMES_MIN && pair.lasts_ms(run.first, run.last) >= RUN_MS_MIN;
        (run.is_sure || is_enough) && counts(run.first, run.last, run.is_sure)
    });
    let by_anchors = || {
        let end = pair.settled()?;
        let anchors =
            pair.anchors(|anchor| anchor.joiner < end.joiner && pair.lag_ms(anchor).unsigned_abs() <= pair.span_ms);
        let last = *anchors.first()?;
        let steady = anchors.into_iter().take_while(|a| pair.lag_ms(*a).abs_diff(pair.lag_ms(last)) <= RUN_MS_MIN);
        let mut firsts = steady.skip(ANCHORS_MIN - 1).filter(|first| pair.lasts_ms(*first, last) >= RUN_MS_MIN);
        let first = firsts.find(|first| counts(*first, last, false))?;
        (last.joiner - first.joiner <= ANCHORED_FRAMES_MAX && pair.differs_by_control(first, last, &is_shared))
            .then_some(last)
    };
    by_run.or_else(by_anchors).map(|last| pair.cut_after(last))
}

/// Finds the position of a joining subscription that provably continues a reference that has stopped.
pub(crate) fn continuation(pair: &SamplePair) -> Option<CleanCut> {
    let by_run = pair.run(|run| {
        let is_enough = run.is_sure || run.frames() >= RESUME_FRAMES_MIN;
        let is_level = pair.is_concurrent && run.is_sure && pair.is_newest(run.last);
        is_enough && pair.is_timely(run.last) && (is_level || pair.shows_position(run.first, run.last, run.is_sure))
    });
    let by_anchors = || {
        let anchors = pair.anchors(|anchor| pair.lag_ms(anchor).unsigned_abs() <= ANCHOR_SKEW_MS_MAX);
        let last = *anchors.first()?;
        let first = *anchors.get(1)?;
        let is_run = pair.differs_by_control(first, last, |_| false)
            && pair.lag_ms(first).abs_diff(pair.lag_ms(last)) <= BURST_MS;
        (pair.is_concurrent && is_run && pair.shows_position(first, last, false)).then_some(last)
    };
    by_run.or_else(by_anchors).map(|last| pair.cut_after(last))
}

/// The point at which to continue in the frames of a joining subscription whose position is not proven.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Resume {
    /// The frames before this position precede the reference's last frame, and are not written.
    pub(crate) from: usize,
    /// Before this position, frames that the reference also has are a replay. The others are written.
    pub(crate) replay_until: usize,
    /// Upper bound on the duplicates among the written frames, provided that the skew is no larger than assumed.
    pub(crate) duplicates_max: u64,
    /// The joining subscription received frames so close to the switch that they may have been skipped or written twice.
    pub(crate) is_ambiguous: bool,
    /// When the reference's last message arrived.
    pub(crate) last_ms: u64,
}

/// Rule 4: continues from the receive time of the reference's last frame, less the skew. Matches move that point forward.
/// If the joining subscription had a backlog, `backlog_at_ms` is when that arrived. Any frame in it may precede the reference's last frame.
pub(crate) fn resume(pair: &SamplePair, last_ms: u64, backlog_at_ms: Option<u64>) -> Resume {
    let SamplePair { joiner, reference, .. } = pair;
    let until = |at_ms: u64| joiner.samples.partition_point(|sample| sample.at_ms < at_ms);
    let earliest = until(last_ms.saturating_sub(SKEW_MS));
    let latest = until(last_ms.max(backlog_at_ms.unwrap_or(0)).saturating_add(SKEW_MS + 1));
    let near =
        pair.anchors(|anchor| anchor.joiner < latest && pair.lag_ms(anchor).unsigned_abs() <= ANCHOR_SKEW_MS_MAX);
    let anchored = near.first().filter(|_| pair.is_concurrent).map_or(0, |anchor| anchor.joiner + 1);
    let ending = &reference.keys[reference.keys.len().saturating_sub(PHASE_FRAMES_MAX)..];
    let in_phase = |end: &usize| ending.len() >= EQUAL_FRAMES_MIN && joiner.keys[..*end].ends_with(ending);
    let from = (earliest..=latest).find(in_phase).unwrap_or(earliest).max(anchored);
    // The later half of the overlap may not have been received yet.
    let expected = (2 * (until(last_ms + 1) - earliest) + earliest).max(latest);
    Resume {
        from: joiner.end_of(from),
        replay_until: replay(pair).map_or(0, |last| pair.cut_after(last).joiner),
        duplicates_max: if pair.is_concurrent { expected.saturating_sub(from) as u64 } else { 0 },
        is_ambiguous: earliest < latest,
        last_ms,
    }
}

/// Finds the last frame of a replay: a burst that repeats the reference's latest messages of a kind, in order, up to
/// the newest one.
fn replay(pair: &SamplePair) -> Option<CleanCut> {
    // Equal acknowledgements followed by one recurring payload are not a replay.
    let is_data = |first: CleanCut, last: CleanCut| {
        pair.at(first).0.shape == pair.at(last).0.shape || !pair.may_be_preamble(first)
    };
    let by_run = pair.run(|run| {
        let before = |position: usize| (position + 1).saturating_sub(ANCHORS_MIN);
        run.frames() >= ANCHORS_MIN
            && pair.is_newest(run.last)
            && is_data(CleanCut { ring: before(run.last.ring), joiner: before(run.last.joiner) }, run.last)
    });
    by_run.or_else(|| {
        let anchors = pair.anchors(|_| true);
        let last = *anchors.first()?;
        let first = *anchors.get(ANCHORS_MIN - 1)?;
        let shape = pair.at(last).1.shape;
        let later = &pair.reference.samples[last.ring + 1..];
        let is_newest = later.iter().all(|sample| sample.shape != shape && sample.shape != Shape::UNKNOWN);
        (is_newest && is_data(first, last) && pair.lasts_ms(first, last) < RUN_MS_MIN).then_some(last)
    })
}
