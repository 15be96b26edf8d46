//! The overlap between the end of the topic and frames that no owner has aligned. Used by takeovers and by `SpillReconciler`.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use crate::evidence::{FrameSample, Resume, SamplePair, continuation, resume};
use crate::fingerprint::BuildFoldingHasher;
use crate::ledger::SKEW_MS;
use crate::{Distinct, Fingerprint, Frame, RecordId, Shape, TailRecord};

/// The tail has no receive times. Its last records, this many more than there are frames, get the time of the topic's end.
pub(crate) const NEAR_RECORDS: usize = 64;
/// Added to all times, so that the other records can be dated long before any frame.
const LONG_AGO_MS: u64 = 3_600_000;

/// How the frames of one subscription relate to the tail.
#[derive(Debug)]
pub(crate) enum Overlap {
    /// Their position is proven: these records follow it, and the subscription may still deliver copies of them.
    Aligned(BTreeSet<RecordId>),
    /// They continue by receive time.
    Timed(Resume),
}

/// Removes the frames that precede the end of the topic, whose last record was received at `written_ms`.
pub(crate) fn overlap<P>(
    tail: &[TailRecord],
    written_ms: u64,
    frames: &mut BTreeMap<u64, Frame<P>>,
    distinct: Distinct,
    received_ms: impl Fn(&P) -> u64,
) -> Overlap {
    let sample = |fingerprint, index, at_ms| FrameSample {
        fingerprint,
        content: 0,
        index,
        at_ms,
        sent_after_ms: None,
        shape: Shape::UNKNOWN,
    };
    let written_ms = written_ms.saturating_add(LONG_AGO_MS);
    let at_ms = |frame: &Frame<P>| received_ms(&frame.payload).saturating_add(LONG_AGO_MS);
    let joiner: Vec<FrameSample> =
        frames.values().map(|frame| sample(frame.fingerprint, frame.index, at_ms(frame))).collect();
    let near = tail.len().saturating_sub(NEAR_RECORDS + joiner.len());
    // The tail has no content hashes, so an older sequence number may be from before a counter reset.
    let is_numbered = |record: &TailRecord| distinct.is_numbered(record.fingerprint);
    let (tail, near, span_ms, distinct) = match distinct {
        Distinct::Numbered => (&tail[near..], 0, 2 * SKEW_MS, Distinct::None),
        other => (tail, near, u64::MAX, other),
    };
    let date = |(position, record): (usize, &TailRecord)| {
        sample(record.fingerprint, record.index, if position < near { 0 } else { written_ms })
    };
    let topic: Vec<FrameSample> = tail.iter().enumerate().map(date).collect();
    let is_concurrent = joiner.first().is_some_and(|first| first.at_ms <= written_ms + SKEW_MS);
    let pair = SamplePair::new(&joiner, &topic, distinct, span_ms, is_concurrent);
    let mut positions = 0..;
    // For the same reason, a match of numbers counts only if it reaches the newest one.
    if let Some(cut) = continuation(&pair).filter(|cut| !tail[cut.ring..].iter().any(is_numbered)) {
        frames.retain(|_, _| positions.next() >= Some(cut.joiner));
        return Overlap::Aligned(tail[cut.ring..].iter().map(|record| record.id).collect());
    }
    let found = resume(&pair, written_ms, None);
    let known: HashSet<Fingerprint, BuildFoldingHasher> = tail.iter().map(|record| record.fingerprint).collect();
    frames.retain(|_, frame| {
        let position = positions.next().unwrap_or(usize::MAX);
        position >= found.from && (position >= found.replay_until || !known.contains(&frame.fingerprint))
    });
    Overlap::Timed(found)
}
