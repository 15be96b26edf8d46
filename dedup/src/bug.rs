//! Bugs that can be injected on purpose, to show that the tests of the delivery guarantee detect them.
//!
//! A bug is selected in [`MergeOptions`](crate::Options), whose field for it exists only with the feature `faults`. Without
//! the feature every check is a constant `false` and is compiled out.

/// A minimal violation of one rule of the merge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(feature = "faults"), allow(unreachable_pub, reason = "public only where a bug can be chosen"))]
pub enum MergeBug {
    /// A joining subscription is accepted from its first frame, whatever its position in the feed.
    NoAlignment,
    /// The standby treats acks as cumulative: a resolved frame also releases all earlier ones.
    PrefixAcks,
    /// A frame of the standby is resolved once it is merged, not once its record is committed.
    ReleaseBeforeCommit,
    /// Every frame is treated as a new message.
    DedupOff,
    /// Rule 1: frames match however far apart they were received.
    NoTimeBound,
    /// Rule 2: a joining subscription's frames from before the cut are written.
    WriteBackwards,
    /// Rule 2: the unmatched frames of an aligned subscription are written at once.
    NoHolding,
    /// Rule 3: a switch to an unaligned subscription reports no gap.
    NoGaps,
    /// Rule 3: silence on both connections does not align them.
    NoQuietCut,
    /// Rule 4: a switch writes the joining subscription's whole buffer.
    WholeBuffer,
    /// Rule 5: a number identifies a message, whatever its content.
    NumberIsIdentity,
}
