//! Alignment of two subscriptions that deliver distinct messages in different orders.
//!
//! Connections agree on the order within a channel, and often not between channels. Some message then crosses every
//! position, so there is no clean cut. None is needed if payloads do not repeat: a frame is a copy if its bytes are equal.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use crate::alignment::{CleanCut, EQUAL_FRAMES_MIN, common};
use crate::evidence::FrameSample;
use crate::fingerprint::BuildFoldingHasher;
use crate::ledger::SKEW_MS;
use crate::{Fingerprint, Shape};

/// Of the frames that both subscriptions have, at most one in this many may be a repeat, as an equal heartbeat is.
const REPEATS_ONE_IN: usize = 8;

type Fingerprints = HashSet<Fingerprint, BuildFoldingHasher>;

/// The common part of two subscriptions whose orders differ.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DistinctCut {
    /// The positions at which the comparison begins.
    pub(crate) first: CleanCut,
    /// The frames before these positions have had time to arrive on the other subscription.
    pub(crate) settled: CleanCut,
    /// No earlier frame of the reference can be the copy of a joining frame that is not settled.
    pub(crate) open_from: usize,
    /// The number of settled messages that the joining subscription lacks, and that the reference lacks.
    pub(crate) leaves_out: [usize; 2],
    /// The reference lacks one of the last settled messages, of a kind that both have. It may only be late.
    pub(crate) may_be_late: bool,
}

/// Compares the subscriptions over a period that leaves the assumed skew at either end. Returns `None` if they have too
/// few distinct messages in common, if a message has just been repeated, or if they deliver in the same order, which the
/// other methods judge more strictly.
///
/// `are_comparable` tells whether two equal frames arrived while both subscriptions had all their channels.
pub(crate) fn cut_of_distinct(
    joiner: &[FrameSample],
    reference: &[FrameSample],
    are_comparable: impl Fn(&FrameSample, &FrameSample) -> bool,
) -> Option<DistinctCut> {
    let [of_joiner, of_reference]: [Vec<Fingerprint>; 2] =
        [joiner, reference].map(|list| list.iter().map(|sample| sample.fingerprint).collect());
    let mut anchors = common(&of_joiner, &of_reference);
    anchors.retain(|anchor| are_comparable(&joiner[anchor.joiner], &reference[anchor.ring]));
    let last = *anchors.last()?;
    // Two snapshots can be equal although they were sent at different times.
    let lag_ms = |anchor: &CleanCut| joiner[anchor.joiner].at_ms as i64 - reference[anchor.ring].at_ms as i64;
    anchors.drain(..anchors.iter().position(|anchor| lag_ms(anchor).abs_diff(lag_ms(&last)) <= SKEW_MS)?);
    let first = anchors[0];
    let distinct: Fingerprints = anchors.iter().map(|anchor| of_joiner[anchor.joiner]).collect();

    let middle = middle_of(joiner, first.joiner, last.joiner)?;
    let in_middle: Vec<&CleanCut> = anchors.iter().filter(|anchor| middle.contains(&anchor.joiner)).collect();
    if in_middle.len() < EQUAL_FRAMES_MIN || in_middle.is_sorted_by_key(|anchor| anchor.ring) {
        return None;
    }
    let reference_middle = middle_of(reference, first.ring, last.ring)?;
    let count_missing = |list: &[Fingerprint], other: &[Fingerprint]| {
        let other: Fingerprints = other.iter().copied().collect();
        let shared = list.iter().filter(|fingerprint| other.contains(fingerprint)).count();
        let repeats = shared - list.iter().filter(|fingerprint| distinct.contains(fingerprint)).count();
        (repeats * REPEATS_ONE_IN <= shared).then_some(list.len() - shared)
    };
    let joiner_lacks = count_missing(&of_reference[reference_middle.clone()], &of_joiner)?;
    let reference_lacks = count_missing(&of_joiner[middle.clone()], &of_reference)?;

    // A recent frame that equals a settled one has no entry left to match, so it would be written twice. That is accepted
    // only for a heartbeat: a single frame, of a kind that no distinct message has.
    let settled: HashMap<Fingerprint, Shape, BuildFoldingHasher> =
        joiner[..middle.end].iter().map(|it| (it.fingerprint, it.shape)).collect();
    let repeats_data = |unsettled: &[Fingerprint]| {
        let mut repeats = unsettled.iter().filter(|it| !distinct.contains(it)).filter_map(|it| settled.get(it));
        let is_data = |shape: &Shape| anchors.iter().any(|anchor| joiner[anchor.joiner].shape == *shape);
        repeats.next().is_some_and(is_data) || repeats.next().is_some()
    };
    if repeats_data(&of_joiner[middle.end..]) || repeats_data(&of_reference[reference_middle.end..]) {
        return None;
    }

    let in_reference: Fingerprints = of_reference.iter().copied().collect();
    let mut last_settled =
        joiner[middle.clone()].iter().filter(|it| it.at_ms + 2 * SKEW_MS > joiner[middle.end - 1].at_ms);
    let may_be_late = last_settled.any(|sample| {
        !in_reference.contains(&sample.fingerprint) && anchors.iter().any(|it| joiner[it.joiner].shape == sample.shape)
    });

    let later = anchors.iter().filter(|anchor| anchor.joiner >= middle.end).map(|anchor| anchor.ring).min()?;
    let open_from = reference.partition_point(|sample| sample.at_ms + 2 * SKEW_MS <= reference[later].at_ms);
    Some(DistinctCut {
        first: CleanCut { joiner: middle.start, ring: reference_middle.start },
        settled: CleanCut { joiner: middle.end, ring: reference_middle.end },
        open_from: open_from.max(first.ring).min(later),
        leaves_out: [joiner_lacks, reference_lacks],
        may_be_late,
    })
}

/// Returns the frames that are at least the skew away from the first and the last common one, if they last that long.
fn middle_of(list: &[FrameSample], first: usize, last: usize) -> Option<Range<usize>> {
    let start = list.partition_point(|sample| sample.at_ms < list[first].at_ms + SKEW_MS);
    let end = list.partition_point(|sample| sample.at_ms + SKEW_MS <= list[last].at_ms);
    let middle = list.get(start..end)?;
    (middle.last()?.at_ms >= middle.first()?.at_ms + SKEW_MS).then_some(start..end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FrameKind;

    /// Returns whether three seconds of trades have a cut, if `repeat` replaces those at `positions`. The reference swaps
    /// each pair of messages.
    fn has_cut(repeat: &str, positions: &[u64]) -> bool {
        let sample = |position: u64, number: u64| {
            let payload =
                if positions.contains(&number) { repeat.to_owned() } else { format!(r#"{{"trade":{number}}}"#) };
            FrameSample {
                fingerprint: Fingerprint::of(FrameKind::Text, payload.as_bytes()),
                content: 0,
                index: position + 1,
                at_ms: position * 10,
                sent_after_ms: None,
                shape: Shape::of(payload.as_bytes()),
            }
        };
        let [joiner, reference]: [Vec<FrameSample>; 2] =
            [0, 1].map(|swap| (0..300).map(|position| sample(position, position ^ swap)).collect());
        cut_of_distinct(&joiner, &reference, |_, _| true).is_some()
    }

    #[test]
    fn there_is_no_cut_while_a_repeated_message_is_unsettled() {
        let trade = r#"{"trade":1000}"#;
        assert!(has_cut(trade, &[]));
        assert!(has_cut(trade, &[100, 200]));
        assert!(!has_cut(trade, &[100, 280]));
        let other_kind = r#"{"status":"open"}"#;
        assert!(has_cut(other_kind, &[100, 280]));
        assert!(!has_cut(other_kind, &[100, 270, 280]));
    }
}
