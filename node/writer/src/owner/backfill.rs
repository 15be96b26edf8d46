//! Records that come from neither subscription: backfilled messages, notices about missing ones, and fresh snapshots.

use twinfeed_dedup::{Fingerprint, FrameKind as Kind, Side, SubscriptionId};

use super::StreamOwner;
use crate::{
    event::Event,
    frame::{Frame, FrameKind},
    io::Now,
    settings::FRAME_OVERHEAD_BYTES,
    stream::payload::{self, Payload},
};

impl StreamOwner {
    /// Writes an event to the topic, for its consumers.
    pub(crate) fn write_notice(&mut self, event: &Event, now: Now) {
        let text = serde_json::to_vec(event).expect("an event holds only strings and numbers");
        let fingerprint = Fingerprint::of(Kind::Text, &text);
        let bytes = text.len() + FRAME_OVERHEAD_BYTES;
        let payload =
            Payload { bytes: text.into(), kind: FrameKind::Text, received_at_ns: now.wall_ns, is_notice: true };
        self.merge.add_generated(fingerprint, bytes, payload);
    }

    /// Writes a message of another connection directly after this side's last frame. Returns false if later messages
    /// have been written, or earlier ones are still held back.
    pub(crate) fn insert(&mut self, side: Side, frame: Frame) -> bool {
        let twinfeed_dedup::Frame { fingerprint, bytes, payload, .. } =
            payload::numbered(&self.identity, SubscriptionId::NONE, 0, frame);
        let is_level = self.merge.is_level_with(side) && self.order.as_ref().is_none_or(|order| order.is_empty());
        if is_level {
            self.inserted_through = self.merge.next_sequence();
            self.merge.add_generated(fingerprint, bytes, payload);
        }
        is_level
    }

    /// Returns whether the other subscription is aligned, and the merge has all that it has delivered.
    pub(crate) fn has_merged_other_side(&self) -> bool {
        self.held_back.is_empty() && self.merge.status().standby_aligned
    }

    pub(crate) fn knows(&self, frame: &Frame) -> bool {
        self.merge.knows(payload::numbered(&self.identity, SubscriptionId::NONE, 0, frame.clone()).fingerprint)
    }

    /// Writes messages that the topic lacks, and returns how many. One that a subscription has just delivered is left out.
    /// The flag says that the merge knows a message although it was never written.
    pub(crate) fn write_archived(&mut self, frames: Vec<(Frame, bool)>, now_ms: u64) -> u64 {
        let first = self.merge.next_sequence();
        for (frame, was_lost) in frames {
            let twinfeed_dedup::Frame { fingerprint, bytes, payload, .. } =
                payload::numbered(&self.identity, SubscriptionId::NONE, 0, frame);
            if self.order.as_mut().is_some_and(|order| order.fills(&payload.bytes)) && !was_lost {
                // A subscription may still deliver this number.
                self.merge.add(fingerprint, bytes, payload, now_ms);
            } else {
                self.merge.add_generated(fingerprint, bytes, payload);
            }
        }
        let written = self.merge.next_sequence() - first;
        self.archived_through = if written > 0 { first + written - 1 } else { self.archived_through };
        written
    }

    /// Returns whether every message from the archive has been committed, or dropped.
    pub(crate) fn has_written_archived(&self) -> bool {
        self.archived_through <= self.merge.committed_through()
    }
}
