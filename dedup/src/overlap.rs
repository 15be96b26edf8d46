//! Where frames that no owner has placed overlap with the end of the topic. Takeovers ask, and the sieve.

use std::collections::{BTreeMap, BTreeSet};

use crate::alignment::{CLEAN_CUTS_MIN, LackingCut, find_cut, find_cut_of_rest};
use crate::joining::Joining;
use crate::{Fingerprint, Frame, RecordId, TailRecord};

/// An overlap of more frames than this is found by its clean cuts.
const NEAR_MAX: usize = CLEAN_CUTS_MIN as usize;

/// What of the tail the frames of a subscription without a place may be matched with. Where it stands is not known, so the tail is
/// what a newcomer is compared with: everything before the cut is settled, in the topic and among the frames.
///
/// `None` without a cut: the frames begin after the tail, or so shortly before its end that nothing can be told: see `settle_near`.
pub(crate) fn overlap<P>(
    tail: &[TailRecord],
    frames: &mut BTreeMap<u64, Frame<P>>,
    interleave: usize,
) -> Option<BTreeSet<RecordId>> {
    let newcomer: Vec<Fingerprint> = frames.values().map(|frame| frame.fingerprint).collect();
    let topic: Vec<Fingerprint> = tail.iter().map(|record| record.fingerprint).collect();
    if let Some(cut) = find_cut(&newcomer, &topic, |overlap| Joining::<P>::is_last_resort(&overlap)) {
        for _ in 0..cut.newcomer {
            frames.pop_first();
        }
        return Some(tail[cut.ring..].iter().map(|record| record.id).collect());
    }
    if let Some(LackingCut { cut, first, .. }) = find_cut_of_rest(&newcomer, &topic, interleave) {
        let mut settled = times(&topic[first.ring.saturating_sub(interleave)..cut.ring]);
        let before: Vec<u64> = frames.keys().take(cut.newcomer).copied().collect();
        for (index, fingerprint) in before.into_iter().zip(newcomer) {
            if let Some(times) = settled.get_mut(&fingerprint).filter(|times| **times > 0) {
                *times -= 1;
                frames.remove(&index);
            }
        }
        return Some(tail[cut.ring..].iter().map(|record| record.id).collect());
    }
    settle_near(&topic, frames);
    None
}

/// An overlap that is too short to be found: of the first frames those go whose payload the end of the tail holds once. No further
/// ones, as a repeat would be taken for an older message, and be lost untold; what is doubled instead is told.
fn settle_near<P>(topic: &[Fingerprint], frames: &mut BTreeMap<u64, Frame<P>>) {
    let mut times = times(&topic[topic.len().saturating_sub(NEAR_MAX)..]);
    let first: Vec<(u64, Fingerprint)> =
        frames.iter().take(NEAR_MAX).map(|(index, frame)| (*index, frame.fingerprint)).collect();
    for (index, fingerprint) in first {
        if times.get(&fingerprint) == Some(&1) {
            times.remove(&fingerprint);
            frames.remove(&index);
        }
    }
}

fn times(fingerprints: &[Fingerprint]) -> BTreeMap<Fingerprint, u32> {
    let mut times = BTreeMap::new();
    for fingerprint in fingerprints {
        *times.entry(*fingerprint).or_default() += 1;
    }
    times
}
