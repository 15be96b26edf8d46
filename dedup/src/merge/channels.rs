//! Alignment of two subscriptions of which one, or each, has a channel that the other lacks: after a change of the subscription
//! messages, or when a server stops sending one channel on a connection.

use std::collections::{HashMap, HashSet};

use super::Merge;
use super::joins::{Alignment, ReferenceComparison, ReferenceSource};
use crate::alignment::{CleanCut, EQUAL_FRAMES_MIN, LACKING_MIN, LackingCut, find_cut_of_lacking};
use crate::distinct_cut::cut_of_distinct;
use crate::evidence::{FrameSample, RUN_MS_MIN};
use crate::fingerprint::BuildFoldingHasher;
use crate::ledger::SKEW_MS;
use crate::probation::Trust;
use crate::recurring::Recurring;
use crate::{Fingerprint, Side};

/// Number of bytes at the start of a payload that are searched for its channel name.
const NAME_BYTES_MAX: usize = 256;

type Fingerprints = HashSet<Fingerprint, BuildFoldingHasher>;

impl<P> Merge<P> {
    /// Aligns subscriptions that have no clean cut: one lacks a channel, or they deliver their channels in different orders.
    /// Only frames since `from_ms` are compared, when both had all their channels.
    pub(super) fn find_unordered_cut(&mut self, side: Side, from_ms: u64) -> Option<Alignment> {
        self.find_lacking_cut(side, from_ms).or_else(|| self.find_distinct_cut(side, from_ms))
    }

    fn find_distinct_cut(&self, side: Side, from_ms: u64) -> Option<Alignment> {
        let with = self.compare_with(side, ReferenceSource::Other)?;

        let found = cut_of_distinct(&with.joiner, &with.reference, |joining, past| {
            joining.at_ms.abs_diff(past.at_ms) <= self.options.span_ms
                && !joining.may_share_preamble(past.index)
                && joining.at_ms.min(past.at_ms) >= from_ms
        })?;
        // Equal bytes are proof enough here, so every entry that the settled frames do not match stays open.
        let settled: Fingerprints = with.joiner[..found.settled.joiner].iter().map(|it| it.fingerprint).collect();
        let mut alignment = with.at(CleanCut { ring: with.reference.len(), ..found.settled });
        let open = with.frames().skip(found.open_from).filter(|past| !settled.contains(&past.fingerprint));
        alignment.open.extend(open.map(|past| past.ordinal));

        // Each connection may have control messages of its own, about as many as the other.
        let [joiner_lacks, reference_lacks] = found.leaves_out;
        let lasts_ms = with.joiner[found.settled.joiner - 1].at_ms - with.joiner[found.first.joiner].at_ms;
        if joiner_lacks.abs_diff(reference_lacks) <= 1 && joiner_lacks as u64 <= lasts_ms / 1_000 + 1 {
            return (!found.may_be_late).then_some(alignment);
        }
        if joiner_lacks.max(reference_lacks) < LACKING_MIN {
            return None;
        }
        let lacking = LackingCut { cut: found.settled, first: found.first, leaves_out: found.leaves_out };
        let Alignment { missing, lacking, trust, .. } = self.alignment_at(side, &with, lacking)?;
        Some(Alignment { missing, lacking, trust, ..alignment })
    }

    /// Aligns on the common messages. In a backlog, or behind a process that was frozen, the missing messages may only be late, so
    /// the difference has to last.
    fn find_lacking_cut(&mut self, side: Side, from_ms: u64) -> Option<Alignment> {
        let with = self.compare_with(side, ReferenceSource::Other)?;
        let [joiner, ring]: [Vec<_>; 2] =
            [&with.joiner, &with.reference].map(|list| list.iter().map(|s| s.fingerprint).collect());
        let at_ms = |position: usize| with.joiner[position].at_ms;
        let lag_ms = |at: CleanCut| at_ms(at.joiner) as i64 - with.reference[at.ring].at_ms as i64;
        let lasts = |frames: usize, first: usize, last: usize| {
            frames >= EQUAL_FRAMES_MIN && at_ms(last) >= at_ms(first) + RUN_MS_MIN
        };
        let is_steady = |anchor: CleanCut, last: CleanCut| {
            lag_ms(anchor).abs_diff(lag_ms(last)) <= SKEW_MS
                && !with.joiner[anchor.joiner].may_share_preamble(with.reference[anchor.ring].index)
                && at_ms(anchor.joiner) >= from_ms
        };
        let found = find_cut_of_lacking(&joiner, &ring, self.options.interleave_frames_max, lasts, is_steady);
        // A fast feed's buffer covers less than that time, so measure from the first detection.
        let since_ms = found.map(|found| {
            let detected_ms = self.joining(side).and_then(|joining| joining.lacking_since_ms);
            // If most of the missing messages are one recent burst, they may still be in flight.
            let burst_ms = || Some(half_lacked_ms(&with, found)).filter(|half_ms| self.now_ms < half_ms + SKEW_MS);
            detected_ms.or_else(burst_ms).unwrap_or(at_ms(found.first.joiner))
        });
        let has_lasted = |(found, since_ms): &(LackingCut, u64)| {
            self.lag_monitor.has_matched_since(*since_ms, lag_ms(found.first).unsigned_abs())
        };
        let alignment =
            found.zip(since_ms).filter(has_lasted).and_then(|(found, _)| self.alignment_at(side, &with, found));
        self.joining_mut(side)?.lacking_since_ms = since_ms;
        alignment
    }

    /// Builds the alignment at a cut; `None` if the joining subscription's extra messages do not recur, because they are
    /// then a preamble and not a channel that the reference lacks.
    fn alignment_at(&self, side: Side, comparison: &ReferenceComparison<'_>, found: LackingCut) -> Option<Alignment> {
        let LackingCut { cut, first, leaves_out: [joiner_lacks, reference_lacks] } = found;
        let [in_joiner, in_reference]: [Fingerprints; 2] = [&comparison.joiner, &comparison.reference]
            .map(|list| list.iter().map(|sample| sample.fingerprint).collect());
        let mut alignment = comparison.at(cut);
        // Messages that only the reference has may just be late on the joining subscription.
        let between = comparison.frames().take(cut.ring).skip(first.ring);
        alignment.open.extend(between.filter(|past| !in_joiner.contains(&past.fingerprint)).map(|past| past.ordinal));
        if found.is_lopsided() && joiner_lacks > reference_lacks {
            return Some(Alignment { lacking: Some((side, joiner_lacks as u64)), ..alignment });
        }
        let extra = recurring_extras(&comparison.joiner[first.joiner..cut.joiner], &in_reference);
        if found.is_lopsided() {
            alignment.lacking = Some((side.other(), reference_lacks as u64));
        } else {
            let theirs = recurring_extras(&comparison.reference[first.ring..cut.ring], &in_joiner);
            let shapes: Vec<_> = theirs.iter().map(|sample| sample.shape).collect();
            // Messages of the same kind on each side may be copies with different bytes.
            if theirs.is_empty() || extra.iter().any(|sample| shapes.contains(&sample.shape)) {
                return Some(Alignment { trust: Trust::Differs, ..alignment });
            }
        }
        alignment.missing =
            self.of_extra_channels(side, extra.iter().map(|sample| sample.fingerprint).collect(), &in_reference);
        (!extra.is_empty()).then_some(alignment)
    }

    /// Adds to the `extra` messages the joining subscription's other frames of the same channels, such as the snapshot of a symbol that was
    /// added. A channel is recognised by a word that recurs in its messages and is in none that the reference has too.
    fn of_extra_channels(&self, side: Side, mut extra: Fingerprints, in_reference: &Fingerprints) -> Fingerprints {
        let frames = || self.joining(side).into_iter().flat_map(|joining| joining.newest(usize::MAX));
        let mut names: HashMap<&[u8], u32> = HashMap::new();
        for frame in frames().filter(|frame| extra.contains(&frame.fingerprint)) {
            words((self.inspector.bytes)(&frame.payload)).for_each(|word| *names.entry(word).or_default() += 1);
        }
        names.retain(|_, count| *count > 1);
        for frame in frames().filter(|frame| in_reference.contains(&frame.fingerprint)) {
            words((self.inspector.bytes)(&frame.payload)).for_each(|word| _ = names.remove(word));
        }
        let named =
            frames().filter(|frame| words((self.inspector.bytes)(&frame.payload)).any(|word| names.contains_key(word)));
        extra.extend(named.map(|frame| frame.fingerprint));
        extra
    }
}

/// Returns the time by which half of the messages had arrived that the less complete subscription lacks.
fn half_lacked_ms(comparison: &ReferenceComparison<'_>, found: LackingCut) -> u64 {
    let [joiner_lacks, reference_lacks] = found.leaves_out;
    let (samples, other) = match joiner_lacks > reference_lacks {
        true => (&comparison.reference[found.first.ring..found.cut.ring], &comparison.joiner),
        false => (&comparison.joiner[found.first.joiner..found.cut.joiner], &comparison.reference),
    };
    let in_other: Fingerprints = other.iter().map(|sample| sample.fingerprint).collect();
    let lacked: Vec<&FrameSample> = samples.iter().filter(|sample| !in_other.contains(&sample.fingerprint)).collect();
    lacked.get(lacked.len() / 2).map_or(0, |sample| sample.at_ms)
}

/// Returns the frames of recurring kinds that the other subscription does not have.
fn recurring_extras(samples: &[FrameSample], in_other: &Fingerprints) -> Vec<FrameSample> {
    let mut extra: Vec<FrameSample> =
        samples.iter().filter(|sample| !in_other.contains(&sample.fingerprint)).copied().collect();
    let mut kinds = Recurring::default();
    extra.iter().for_each(|sample| kinds.note(sample.shape, sample.at_ms));
    extra.retain(|sample| kinds.contains(sample.shape));
    extra
}

/// Returns the alphanumeric runs that contain a letter.
pub(super) fn words(payload: &[u8]) -> impl Iterator<Item = &[u8]> {
    let runs = payload[..payload.len().min(NAME_BYTES_MAX)].split(|byte| !byte.is_ascii_alphanumeric());
    runs.filter(|run| run.iter().any(u8::is_ascii_alphabetic))
}
