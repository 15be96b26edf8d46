//! Frame accounting: every frame that a merge receives is accepted, a duplicate, discarded for a named reason, or still pending.

/// The reason why a frame was neither written nor matched with a known record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum DiscardReason {
    /// The frame arrived before its subscription was aligned, or in its first seconds: a welcome, an acknowledgement, a
    /// snapshot, a replay, or a message that precedes the topic's first record.
    Preamble,
    /// Its subscription could not be aligned, and the other one was being written at the time.
    Passive,
    /// Its subscription repeated old messages while the other one delivered new ones.
    Stuck,
}

impl DiscardReason {
    /// All reasons, in the order of their discriminants.
    pub const ALL: [Self; 3] = [Self::Preamble, Self::Passive, Self::Stuck];

    /// The label in metrics and status.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Preamble => "preamble",
            Self::Passive => "passive",
            Self::Stuck => "stuck",
        }
    }
}

/// The frame counters of one merge. `received` equals the sum of all the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct FrameCounts {
    /// Frames of the owner's subscription and of the standby's, including those inherited at a takeover.
    pub received: [u64; 2],
    /// Frames that became a record.
    pub accepted: u64,
    /// Copies of a known record, from the owner's subscription and from the standby's.
    pub duplicate: [u64; 2],
    /// Indexed by [`DiscardReason`].
    pub discarded: [u64; DiscardReason::ALL.len()],
    /// Frames that wait for a decision.
    pub pending: u64,
}
