//! The handover from a connection to its successor on the same node, when the two have been read side by side.
//!
//! The merge has one subscription for each node, so the successor's frames are set aside until the predecessor has ended. They
//! then enter with the times at which they really arrived.

use std::collections::HashSet;

use super::Merge;
use super::joins::{Alignment, ReferenceSource};
use crate::alignment::{CleanCut, occurrence_counts};
use crate::joining::Overlap;
use crate::ledger::SKEW_MS;
use crate::{Fingerprint, Side};

impl<P> Merge<P> {
    /// Notes that the owner's subscription, which has just been announced, was opened at this time, beside its predecessor.
    #[doc(hidden)]
    pub fn own_overlapped_since(&mut self, opened_ms: u64) {
        let overlap = Overlap {
            complete_through_ms: self.ledger.proven_through_ms().unwrap_or(0),
            delivered_by_ms: self.now_ms + self.options.fiat_wait_ms,
        };
        let Some(joining) = self.joining_mut(Side::Own).filter(|joining| joining.len() == 0) else { return };
        joining.overlap = Some(overlap);
        let Some(member) = &mut self.members[Side::Own.index()] else { return };
        member.opened_ms = member.opened_ms.min(opened_ms);
        let id = member.id;
        self.open_claim(Side::Own);
        if self.doubt_until_ms > 0 {
            self.end_claim(Side::Own, id, self.doubt_until_ms);
        }
    }

    /// Returns whether frames that were set aside may still be on their way to the merge.
    pub(super) fn awaits_overlap(&self, side: Side) -> bool {
        let is_live = self.members[side.index()].as_ref().is_some_and(|member| member.live);
        let overlap = self.joining(side).and_then(|joining| joining.overlap);
        is_live && overlap.is_some_and(|overlap| self.now_ms < overlap.delivered_by_ms)
    }

    /// Aligns a successor that had taken effect while the stream was still complete. Its earlier frames are not needed, and
    /// its later ones are matched by their bytes. Returns `None` if those bytes repeat, or differ between the connections.
    pub(super) fn find_handover(&self, side: Side) -> Option<Alignment> {
        let ready_ms = self.members[side.index()].as_ref()?.ready_ms()?;
        let through_ms = self.joining(side)?.overlap?.complete_through_ms;
        let with = self.compare_with(side, ReferenceSource::Ended).filter(|_| ready_ms + SKEW_MS <= through_ms)?;
        let cut = with.joiner.partition_point(|sample| sample.at_ms + SKEW_MS <= through_ms);
        let recent = || with.frames().filter(|past| past.at_ms + 2 * SKEW_MS > through_ms);
        let delivered: Vec<Fingerprint> = with.joiner.iter().map(|sample| sample.fingerprint).collect();
        let times = occurrence_counts(&delivered);
        // One message may be a heartbeat of the predecessor.
        if recent().filter(|past| times.get(&past.fingerprint) != Some(&1)).count() > 1 {
            return None;
        }
        let settled: HashSet<&Fingerprint> = delivered[..cut].iter().collect();
        let mut alignment = with.at(CleanCut { ring: with.reference.len(), joiner: cut });
        alignment.open.extend(recent().filter(|past| !settled.contains(&past.fingerprint)).map(|past| past.ordinal));
        Some(alignment)
    }
}
