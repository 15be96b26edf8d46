//! Alignment of two subscriptions that deliver the same distinct messages in different orders.
//!
//! Connections agree on the order within a channel, and often not between channels. Some message then crosses every
//! position, so there is no clean cut. None is needed if payloads do not repeat: a frame is a copy if its bytes are equal.

use std::collections::HashSet;

use crate::Fingerprint;
use crate::alignment::{CleanCut, EQUAL_FRAMES_MIN, common};
use crate::evidence::FrameSample;
use crate::fingerprint::BuildFoldingHasher;
use crate::ledger::SKEW_MS;

/// At most one frame in this many may be a repeat or lack a copy, as a heartbeat does.
const UNMATCHED_ONE_IN: usize = 8;

/// Returns the positions from which the joining subscription and the reference are merged frame by frame. The joining
/// subscription's earlier frames have all had time to arrive on the reference.
///
/// The subscriptions must have nearly all messages in common, over a period that leaves the assumed skew at either end.
pub(crate) fn cut_of_distinct(joiner: &[FrameSample], reference: &[FrameSample], span_ms: u64) -> Option<CleanCut> {
    let [of_joiner, of_reference]: [Vec<Fingerprint>; 2] =
        [joiner, reference].map(|list| list.iter().map(|sample| sample.fingerprint).collect());
    let mut anchors = common(&of_joiner, &of_reference);
    anchors.retain(|anchor| joiner[anchor.joiner].at_ms.abs_diff(reference[anchor.ring].at_ms) <= span_ms);
    let (first, last) = (*anchors.first()?, *anchors.last()?);
    let matched: HashSet<Fingerprint, BuildFoldingHasher> =
        anchors.iter().map(|anchor| of_joiner[anchor.joiner]).collect();

    // Returns the end of the middle part of a list, if enough of that part is matched.
    let middle_end = |list: &[FrameSample], first: usize, last: usize| {
        let start = list.partition_point(|sample| sample.at_ms < list[first].at_ms + SKEW_MS);
        let end = list.partition_point(|sample| sample.at_ms + SKEW_MS <= list[last].at_ms);
        let middle = list.get(start..end)?;
        let copies = middle.iter().filter(|sample| matched.contains(&sample.fingerprint)).count();
        let lasts = middle.last()?.at_ms >= middle.first()?.at_ms + SKEW_MS;
        (lasts && copies >= EQUAL_FRAMES_MIN && (middle.len() - copies) * UNMATCHED_ONE_IN <= middle.len())
            .then_some(end)
    };
    let joiner_cut = middle_end(joiner, first.joiner, last.joiner)?;
    middle_end(reference, first.ring, last.ring)?;
    let later = anchors.iter().filter(|anchor| anchor.joiner >= joiner_cut).map(|anchor| anchor.ring).min()?;
    let settled = reference.partition_point(|sample| sample.at_ms + 2 * SKEW_MS <= reference[later].at_ms);
    Some(CleanCut { joiner: joiner_cut, ring: settled.max(first.ring).min(later) })
}
