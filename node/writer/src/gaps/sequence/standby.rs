//! Sequence numbers at a standby: it tracks the holes in its own subscription, so that a takeover can report those that
//! the former owner was still waiting for. Pure.

use std::collections::BTreeSet;

use twinfeed_dedup::{Fingerprint, SequenceRange};

use super::SequenceOrder;
use crate::{reporting::summary::SUMMED_MS, stream::payload::Payload};

/// Time between two reviews.
const REVIEW_EVERY_MS: u64 = 1_000;
/// Maximum size of a hole whose numbers are looked up one by one.
const LOOKUPS_MAX: u64 = 1_024;

impl SequenceOrder {
    /// Notes the number of a frame that is retained and not merged.
    pub(crate) fn observe(&mut self, payload: &Payload, now_ms: u64) {
        if let Some(range) = self.numbered.range(&payload.bytes) {
            self.unnumbered.numbered();
            self.note(range, payload, now_ms, true);
        }
    }

    /// Forgets the holes that the owner has had time to report, and those that it has filled. `written` returns the
    /// records that the own subscription has not delivered.
    pub(crate) fn review(&mut self, written: impl FnOnce() -> BTreeSet<Fingerprint>, now_ms: u64) {
        if now_ms < self.reviewed_ms + REVIEW_EVERY_MS || self.holes.ranges().next().is_none() {
            return;
        }
        self.reviewed_ms = now_ms;
        self.holes.forget_before(now_ms.saturating_sub(self.settings.lost_wait_ms + SUMMED_MS));
        let written = written();
        self.fill_known(|fingerprint| written.contains(&fingerprint));
    }

    /// Closes the holes whose messages are known.
    pub(crate) fn fill_known(&mut self, is_known: impl Fn(Fingerprint) -> bool) {
        for hole in self.holes.ranges().collect::<Vec<_>>() {
            let is_written = |number: &u64| is_known(self.numbered.fingerprint_of(hole.channel, *number));
            // A message that covers a range is identified by its last number only; so is a hole too long to look up.
            if self.numbered.has_ranges() || hole.to - hole.from >= LOOKUPS_MAX {
                if is_written(&hole.to) {
                    self.holes.fill(hole);
                }
                continue;
            }
            for number in (hole.from..=hole.to).filter(is_written) {
                self.holes.fill(SequenceRange { from: number, to: number, ..hole });
            }
        }
    }
}
