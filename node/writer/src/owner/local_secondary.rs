//! The local secondary in an owner's merge: it occupies the standby's side while no standby is relaying. The stream
//! decides when it starts.
//!
//! A joining standby takes over that side as soon as its subscription is up. This never loses a message: while the
//! owner's primary is down the local secondary may be the only source, so the standby's items are held back.

use twinfeed_dedup::{Frame, Side, SubscriptionId};

use super::StreamOwner;
use crate::stream::payload::Payload;

/// Maximum time, items and bytes for which a standby is held back while the primary is down. By then the local
/// secondary and the standby overlap enough to be aligned, even though they never deliver side by side.
const HELD_BACK_MS_MAX: u64 = 10_000;
const HELD_BACK_MAX: usize = 1_024;
const HELD_BACK_BYTES_MAX: usize = 8 * 1024 * 1024;

impl StreamOwner {
    pub(crate) fn has_local_secondary(&self) -> bool {
        self.has_local_secondary
    }

    /// Returns whether a standby is known. Its session may have ended recently.
    pub(crate) fn has_standby(&self) -> bool {
        self.standby.is_some()
    }

    pub(crate) fn begin_local_secondary(&mut self, has_marks: bool) {
        self.merge.expect_marks(Side::Standby, has_marks);
        self.merge.standby_joined();
        self.has_local_secondary = true;
    }

    pub(crate) fn end_local_secondary(&mut self) {
        if std::mem::take(&mut self.has_local_secondary) {
            self.merge.standby_left();
        }
    }

    /// Notes that the local secondary's connection has opened or ended.
    pub(crate) fn local_secondary_subscription(&mut self, subscription: Option<SubscriptionId>, now_ms: u64) {
        if self.has_local_secondary {
            self.merge.standby_subscription(subscription, now_ms);
        }
    }

    pub(crate) fn local_secondary_frames(&mut self, frames: impl Iterator<Item = Frame<Payload>>, now_ms: u64) {
        if self.has_local_secondary {
            frames.for_each(|frame| self.frame(Side::Standby, frame, now_ms));
        }
    }

    /// Notes that the merge has every frame that the local secondary received by `through_ms`.
    pub(crate) fn local_secondary_caught_up(&mut self, through_ms: u64) {
        if self.has_local_secondary {
            self.merge.caught_up(Side::Standby, through_ms);
        }
    }

    /// Replaces the local secondary with the standby, whose subscription is up.
    pub(super) fn replace_local_secondary(&mut self) {
        if std::mem::take(&mut self.has_local_secondary) {
            self.merge.standby_joined();
        }
    }

    /// Returns whether the local secondary is the stream's only source, within the hold-back limits.
    pub(super) fn local_secondary_is_only_source(&self, now_ms: u64) -> bool {
        if !self.has_local_secondary || self.merge.expects_own() || !self.merge.status().standby_aligned {
            return false;
        }
        let (ms, waiting, bytes) = self.held_back.waiting(now_ms);
        ms < HELD_BACK_MS_MAX && waiting < HELD_BACK_MAX && bytes < HELD_BACK_BYTES_MAX
    }
}
