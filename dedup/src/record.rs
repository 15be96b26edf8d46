//! The crate's input and output types: incoming frames, outgoing records, and records read back from the topic.
//!
//! Plain data, used by every caller of a [`Merge`](crate::Merge).

use crate::Fingerprint;

/// The id of one WebSocket connection. The caller generates it at random and never reuses it, even for a reconnect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SubscriptionId(pub u64);

impl SubscriptionId {
    /// The id for records that no connection delivered; see [`Merge::add`](crate::Merge::add).
    pub const NONE: Self = Self(0);
}

/// The id of a record in the topic. Ids sort in commit order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RecordId {
    /// Epoch of the assignment under which the record was written, from 1. 0 means that the content is known to be in the
    /// topic but its record is unknown; the sequence then only distinguishes such entries.
    pub epoch: u64,
    /// Position within the epoch, dense from 1. A hole is a record that the overflow policy dropped.
    pub sequence: u64,
}

impl RecordId {
    /// A placeholder for a record of the topic whose id is not needed.
    pub const UNKNOWN: Self = Self { epoch: 0, sequence: 0 };
}

/// A frame received from the feed or through the relay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame<P> {
    /// The connection that delivered it.
    pub subscription: SubscriptionId,
    /// Position within the subscription, dense from 1.
    pub index: u64,
    /// The frame's fingerprint.
    pub fingerprint: Fingerprint,
    /// Memory cost of payload and overhead, as the caller counts it. Every byte limit applies to the sum of these.
    pub bytes: usize,
    /// Opaque to this crate.
    pub payload: P,
}

/// A message that has to be written, with everything its record headers carry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record<P> {
    /// The record's id.
    pub id: RecordId,
    /// The message's fingerprint.
    pub fingerprint: Fingerprint,
    /// The connection that delivered it first.
    pub subscription: SubscriptionId,
    /// Its index within that subscription.
    pub index: u64,
    /// [`Frame::bytes`] of its frame.
    pub bytes: usize,
    /// Opaque to this crate.
    pub payload: P,
}

/// The bytes that a [`Merge`](crate::Merge) holds, by stage. Only `ready` waits for Kafka.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HeldBytes {
    /// Records waiting for a batch.
    pub ready: usize,
    /// Records of the batch in flight; the caller has them, and their bytes count until the commit.
    pub in_flight: usize,
    /// Frames of joining subscriptions waiting for alignment; bounded by [`MergeOptions::joining_bytes_max`](crate::Options) for each side.
    pub joining: usize,
}

impl HeldBytes {
    /// Returns the sum of all stages.
    pub fn total(self) -> usize {
        self.ready + self.in_flight + self.joining
    }
}

/// The headers of one record read back from the topic's tail at a takeover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TailRecord {
    /// The record's id.
    pub id: RecordId,
    /// The message's fingerprint.
    pub fingerprint: Fingerprint,
    /// The connection that delivered it.
    pub subscription: SubscriptionId,
    /// Its index within that subscription.
    pub index: u64,
    /// The former owner acknowledged the record to this standby, so no retained frame of an aligned subscription matches it.
    pub acknowledged: bool,
}
