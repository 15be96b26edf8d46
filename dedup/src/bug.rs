//! Mistakes that can be seeded on purpose, so that whoever checks the promise can show that the check notices them.
//!
//! Chosen in [`Options`](crate::Options), which has a place for one only with the feature `faults`. Without it the answer to
//! every question about a bug is a constant `false`, and nothing of this is left in the machine code.

/// A rule of the merge that somebody might break, each in its smallest form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(feature = "faults"), allow(unreachable_pub, reason = "public only where a bug can be chosen"))]
pub enum Bug {
    /// A joining subscription counts from its first frame on, wherever in the feed it stands.
    NoAlignment,
    /// The standby takes a resolved frame for the mark of all before it.
    PrefixAcks,
    /// A frame of the standby is resolved once it is merged, not once its record is committed.
    ReleaseBeforeCommit,
    /// Every frame is fresh.
    DedupOff,
    /// Rule 1: frames match however far apart they were received.
    NoTimeBound,
    /// Rule 2: a joining subscription's frames from before the cut are written.
    WriteBackwards,
    /// Rule 2: the unmatched frames of an aligned subscription are written at once.
    NoHolding,
    /// Rule 3: a switch to an unaligned subscription reports no gap.
    NoGaps,
    /// Rule 3: silence on both connections proves nothing.
    NoQuietCut,
    /// Rule 4: a switch writes the joining subscription's whole buffer.
    WholeBuffer,
    /// Rule 5: a number identifies a message, whatever its content.
    NumberIsIdentity,
}
