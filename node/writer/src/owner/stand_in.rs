//! The stand-in's place in an owner's merge: the standby's side, while no standby relays a line. The stream says when it begins.
//!
//! A standby that joins gets that side as soon as its own line is up. It never costs a message: while the owner's own line is down the
//! stand-in may be the only one that delivers, so what the standby says waits for it.

use twinfeed_dedup::{Frame, Side, SubscriptionId};

use super::Owner;
use crate::payload::Payload;

/// So long, or until so much waits, a standby's line is held back for an own line that is down. Then enough of both is there to match
/// the one with the other, though none of them lives on.
const HELD_BACK_MS_MAX: u64 = 10_000;
const HELD_BACK_MAX: usize = 1_024;
const HELD_BACK_BYTES_MAX: usize = 8 * 1024 * 1024;

impl Owner {
    pub(crate) fn has_stand_in(&self) -> bool {
        self.has_stand_in
    }

    /// Its session may have ended a moment ago.
    pub(crate) fn has_standby(&self) -> bool {
        self.standby.is_some()
    }

    pub(crate) fn begin_stand_in(&mut self) {
        self.merge.standby_joined();
        self.has_stand_in = true;
    }

    pub(crate) fn end_stand_in(&mut self) {
        if std::mem::take(&mut self.has_stand_in) {
            self.merge.standby_left();
        }
    }

    /// Its connection came up, or ended.
    pub(crate) fn stand_in_subscription(&mut self, subscription: Option<SubscriptionId>, now_ms: u64) {
        if self.has_stand_in {
            self.merge.standby_subscription(subscription, now_ms);
        }
    }

    pub(crate) fn stand_in_frames(&mut self, frames: impl Iterator<Item = Frame<Payload>>, now_ms: u64) {
        if self.has_stand_in {
            frames.for_each(|frame| self.frame(Side::Standby, frame, now_ms));
        }
    }

    /// Everything that its connection had brought by then has been given to the merge.
    pub(crate) fn stand_in_caught_up(&mut self, through_ms: u64) {
        if self.has_stand_in {
            self.merge.caught_up(Side::Standby, through_ms);
        }
    }

    /// The standby's line is up: it is the twin from here on.
    pub(super) fn stand_in_makes_room(&mut self) {
        if std::mem::take(&mut self.has_stand_in) {
            self.merge.standby_joined();
        }
    }

    /// The stream comes by the stand-in alone.
    pub(super) fn stand_in_carries(&self, now_ms: u64) -> bool {
        if !self.has_stand_in || self.merge.expects_own() || !self.merge.status().standby_aligned {
            return false;
        }
        let (ms, waiting, bytes) = self.held_back.waiting(now_ms);
        ms < HELD_BACK_MS_MAX && waiting < HELD_BACK_MAX && bytes < HELD_BACK_BYTES_MAX
    }
}
