//! The payload type that frames carry through the merge, and the construction of merge frames.

use bytes::Bytes;
use twinfeed_dedup::{Fingerprint, Inspector, MessageIdentity, Shape, SubscriptionId};

use crate::{
    frame::{Frame, FrameKind},
    settings::FRAME_OVERHEAD_BYTES,
};

/// The content and receive time of a frame.
#[derive(Debug)]
pub(crate) struct Payload {
    /// Empty if a standby has sent only the fingerprint. A real message is never empty.
    pub(crate) bytes: Bytes,
    pub(crate) kind: FrameKind,
    pub(crate) received_at_ns: u64,
    /// A notice from Twinfeed rather than a message of the feed.
    pub(crate) is_notice: bool,
}

impl Payload {
    pub(crate) fn has_content(&self) -> bool {
        !self.bytes.is_empty()
    }
}

/// How merge and retention read a payload.
pub(crate) const INSPECTOR: Inspector<Payload> = Inspector {
    bytes: |payload| &payload.bytes,
    shape: |payload| if payload.has_content() { Shape::of(&payload.bytes) } else { Shape::UNKNOWN },
    received_ms: |payload| payload.received_at_ns / 1_000_000,
};

/// Creates a frame of which only the fingerprint is known.
pub(crate) fn fingerprint_only(
    subscription: SubscriptionId,
    index: u64,
    fingerprint: Fingerprint,
    received_at_ns: u64,
) -> twinfeed_dedup::Frame<Payload> {
    let payload = Payload { bytes: Bytes::new(), kind: FrameKind::Text, received_at_ns, is_notice: false };
    twinfeed_dedup::Frame { subscription, index, fingerprint, bytes: FRAME_OVERHEAD_BYTES, payload }
}

/// Creates a merge frame with its subscription, index, fingerprint and size.
pub(crate) fn numbered(
    identity: &MessageIdentity,
    subscription: SubscriptionId,
    index: u64,
    frame: Frame,
) -> twinfeed_dedup::Frame<Payload> {
    let kind = match frame.kind {
        FrameKind::Text => twinfeed_dedup::FrameKind::Text,
        FrameKind::Binary => twinfeed_dedup::FrameKind::Binary,
    };
    twinfeed_dedup::Frame {
        subscription,
        index,
        fingerprint: identity.of(kind, &frame.payload),
        bytes: frame.payload.len() + FRAME_OVERHEAD_BYTES,
        payload: Payload {
            bytes: frame.payload,
            kind: frame.kind,
            received_at_ns: frame.received_at_ns,
            is_notice: false,
        },
    }
}
