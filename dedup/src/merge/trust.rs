//! Transitions of `Trust`: an assumed alignment is confirmed or abandoned, and differing subscriptions agree again.

use super::Merge;
use crate::Side;
use crate::ledger::SKEW_MS;
use crate::probation::{FailedRole, Trust};
use crate::window::WindowEntry;

/// Subscriptions that differed are trusted again after this long without a difference.
const AGREED_MS: u64 = 5_000;

impl<P> Merge<P> {
    /// Tests an assumed alignment against an entry that both subscriptions have had time to deliver. Returns the side that has failed.
    pub(super) fn test_assumption(&mut self, entry: &WindowEntry, lacks: [bool; 2]) -> Option<Side> {
        // A subscription cannot lack what was sent before it took effect.
        if self.members.iter().flatten().any(|member| member.has_marks && Some(entry.created_at_ms) < member.ready_ms())
        {
            return None;
        }
        let is_unique = self.window.is_unique(entry.fingerprint);
        Side::BOTH.into_iter().find_map(|side| {
            let member = self.members[side.index()].as_mut()?;
            let on = member.probation.as_mut()?;
            let Trust::Assumed(balance) = &mut on.trust else { return None };
            // Equal control messages arrive on both subscriptions, at unrelated times.
            let counts = is_unique || member.last_frame_ms < on.differed_ms;
            let step = match (lacks[side.index()], lacks[side.other().index()]) {
                (false, false) if is_unique => {
                    on.trust = Trust::Matched;
                    on.live_since_ms = entry.created_at_ms + SKEW_MS;
                    return None;
                }
                (true, false) if counts => 1,
                (false, true) if counts => -1,
                _ => return None,
            };
            let held = member.held.iter().filter(|held| held.shape == entry.shape).count();
            let failed = balance.count(entry.shape, step, held as i32, entry.created_at_ms)?;
            Some(if failed == FailedRole::Follower { side } else { side.other() })
        })
    }

    /// Returns when an alignment was assumed that is still in force; 0 if there is none. The leader's earlier messages are not
    /// compared, so the follower's have no counterpart.
    pub(super) fn assumed_at_ms(&self) -> u64 {
        let on_probation = self.members.iter().flatten().filter_map(|member| member.probation.as_ref());
        on_probation.filter(|on| matches!(on.trust, Trust::Assumed(_))).map(|on| on.aligned_ms).max().unwrap_or(0)
    }

    /// Returns whether the subscriptions were aligned by equal messages rather than by silence; `None` unless both are aligned.
    pub fn is_aligned_by_messages(&self) -> Option<bool> {
        let mut on_probation = self.members.iter().flatten().filter_map(|member| member.probation.as_ref());
        self.aligned_slots().map(|_| !on_probation.any(|on| matches!(on.trust, Trust::Assumed(_))))
    }

    /// Returns whether each subscription delivers messages that the other lacks, so that neither can replace the other.
    pub(super) fn subscriptions_differ(&self) -> bool {
        let on_probation = self.members.iter().flatten().filter_map(|member| member.probation.as_ref());
        self.aligned_slots().is_some() && on_probation.into_iter().any(|on| matches!(on.trust, Trust::Differs))
    }

    /// Ends the passive state of a subscription that has stopped differing.
    pub(super) fn review_differences(&mut self) {
        let now_ms = self.now_ms;
        for on in self.members.iter_mut().flatten().filter_map(|member| member.probation.as_mut()) {
            if matches!(on.trust, Trust::Differs) && now_ms >= on.differed_ms + AGREED_MS {
                on.trust = Trust::Matched;
            }
        }
    }
}
