//! The relay messages between standby and owner, as plain values. The node carries them over gRPC.

use twinfeed_dedup::{Fingerprint, RecordId, Resolved, ToStandby};

use crate::frame::Frame;

/// A message from the standby's writer to the owner's. Delivered in order.
#[derive(Debug, Clone)]
pub enum StandbyMessage {
    /// The first message of every relay session. `incarnation` is new whenever the standby starts without state.
    Hello { incarnation: u64 },
    /// The standby's live subscription, if any.
    Subscription(Option<u64>),
    /// Frames of one subscription with dense indices from `first_index`.
    Frames { subscription: u64, first_index: u64, frames: Vec<Frame> },
    /// Like `Frames`, without the payloads, which the owner's subscription also delivers. `received_at_ns` is the first's.
    Digests { subscription: u64, first_index: u64, received_at_ns: u64, fingerprints: Vec<Fingerprint> },
    /// The payloads that the owner has requested, from the first on. Empty if the first has already been released.
    Contents { subscription: u64, first_index: u64, frames: Vec<Frame> },
    /// Number of the last owner message received.
    ReceivedThrough(u64),
    /// Answers a `Question`, once every frame that the standby had read when it arrived has been sent.
    AllSent { asked_at_ms: u64 },
}

/// A message from the owner's writer to the standby's. Delivered in order.
#[derive(Debug, Clone)]
pub enum OwnerMessage {
    /// Answers `Hello` with the next expected index of each subscription that the owner knows. Empty: the owner has no
    /// state for this standby, and numbers its messages from 1 again.
    Welcome { next: Vec<(u64, u64)> },
    /// A numbered message, repeated after a broken session until confirmed; dense from 1 for as long as the owner
    /// remembers the standby.
    Merge { number: u64, committed: Vec<(i32, i64)>, message: ToStandby },
    /// The owner does not know this standby, which must send `Hello` again.
    Greet,
    /// The most recent commits in topic order, and their end offsets. For a second standby, which gets no `Welcome`
    /// until it is needed. Not numbered: each one supersedes the last.
    Trail { committed: Vec<(i32, i64)>, records: Vec<(RecordId, Fingerprint)> },
    /// Requests the payloads of frames that arrived as fingerprints. Not numbered: a new session resends the frames.
    Want { subscription: u64, first_index: u64, frames: u64 },
    /// Asks whether the standby has sent everything, and reports how far it is behind. Not numbered, as it is periodic.
    Question {
        /// The time on the owner's clock, echoed in the answer.
        asked_at_ms: u64,
        /// The standby's subscription that `behind_ms` refers to; 0 for none.
        subscription: u64,
        /// Time for which that subscription has been behind the owner's; 0 while it keeps up.
        behind_ms: u64,
        /// Time for which the standby must not reconnect once its subscription is down; 0: no restriction.
        away_ms: u64,
    },
}

impl StandbyMessage {
    /// Returns its heap size. The payloads are shared with the retention.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Frames { frames, .. } | Self::Contents { frames, .. } => frames.iter().map(Frame::bytes).sum(),
            Self::Digests { fingerprints, .. } => size_of_val(fingerprints.as_slice()),
            Self::Hello { .. } | Self::Subscription(_) | Self::ReceivedThrough(_) | Self::AllSent { .. } => 0,
        }
    }
}

impl OwnerMessage {
    /// Returns its heap size.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Welcome { next } => size_of_val(next.as_slice()),
            Self::Merge { committed, message, .. } => size_of_val(committed.as_slice()) + merge_bytes(message),
            Self::Trail { committed, records } => size_of_val(committed.as_slice()) + size_of_val(records.as_slice()),
            Self::Greet | Self::Want { .. } | Self::Question { .. } => 0,
        }
    }
}

/// Returns the heap size of a merge message, without allocator overhead.
pub(crate) fn merge_bytes(message: &ToStandby) -> usize {
    match message {
        ToStandby::Surplus { snapshot, .. } => snapshot.len(),
        ToStandby::Ack(ack) => {
            ack.unseen.len() * size_of::<(RecordId, Fingerprint)>() + ack.resolved.len() * size_of::<Resolved>()
        }
    }
}
