//! Fault injection, enabled by the `faults` feature: fault points at which a test can kill, stop or pause this process,
//! and bugs that it can seed to verify that its checks detect them. Modules mark a fault point with [`point`] or
//! [`pass`] and test for a seeded bug with [`bug`]; the `twinfeed-faulty` binary calls `arm`. Without the feature all
//! of this compiles to nothing. The test that runs the process decides when a fault happens (see `armed`).

#[cfg(feature = "faults")]
mod armed;

#[cfg(feature = "faults")]
pub use armed::{Error, arm, bug, pass, point, seeded};

/// A fault point: a position between two steps at which any fault must be survivable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(feature = "faults"), allow(dead_code, reason = "named at each fault point, read only by `armed`"))]
pub enum Point {
    /// Raft has asked to store a vote; nothing is written yet.
    BeforeSaveVote,
    /// The vote is durable; Raft has not been notified yet.
    AfterSaveVote,
    /// Raft has asked to append entries; nothing is written yet.
    BeforeAppend,
    /// The entries are durable; Raft has not been notified yet.
    AfterAppend,
    /// A snapshot or the node's identity is written and synced to a temporary file.
    BeforeRename,
    /// The temporary file is renamed; the directory is not synced yet.
    AfterRename,
    /// The standby has read frames from its subscription but has not retained them yet.
    StandbyBeforeRetain,
    /// The standby has retained the frames but has not sent them to the owner yet.
    StandbyBeforeSend,
    /// The owner has acknowledged that frames are in the topic; the standby still retains them.
    StandbyBeforeRelease,
    /// The producer has a batch; no transaction is open.
    OwnerBeforeBegin,
    /// Kafka has acknowledged every record of the open transaction; EndTxn has not been sent.
    OwnerAfterProduce,
    /// The commit has returned; neither the merge nor the standby has been notified.
    OwnerAfterCommit,
    /// The assignment has been applied; no producer is fenced yet.
    OpeningBeforeInit,
    /// Every earlier producer is fenced; the assignment has not been confirmed since.
    OpeningAfterInit,
    /// The assignment is confirmed; the topic has not been read yet.
    OpeningAfterCheck,
    /// The first record of the tail has been read. Not reached when there is nothing to read.
    OpeningInTail,
    /// The tail has been read; nothing is replayed or written yet.
    OpeningAfterTail,
}

/// A plausible programming mistake, in its smallest realistic form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(feature = "faults"), allow(dead_code, reason = "only `armed` selects the bugs of the merge"))]
pub enum Bug {
    /// Each node has its own `transactional.id`, so producer initialisation never fences another node.
    NoFencing,
    /// The assignment is confirmed before producer initialisation instead of after it, and later epochs found in the
    /// topics are ignored.
    CheckBeforeInit,
    /// A joining subscription counts from its first frame, whatever its position in the feed.
    NoAlignment,
    /// The standby treats the ack of one frame as an ack of all earlier frames.
    PrefixAcks,
    /// The owner lets the standby release frames that are merged but not yet committed to Kafka.
    ReleaseBeforeCommit,
    /// Every frame is treated as new.
    DedupOff,
    /// The Raft log relies on sled's flush.
    FlushWithoutFdatasync,
    /// A commit with an unknown outcome counts as successful.
    UnknownCommitIsSuccess,
    /// A standby that loses its owner promotes itself at its current epoch, without consulting the cluster.
    SelfPromotion,
}

/// Marks a fault point in blocking code, or in a task that may block during a test.
#[cfg(not(feature = "faults"))]
#[inline(always)]
pub const fn point(_: Point) {}

/// Marks a fault point in a task that must not block its thread.
#[cfg(not(feature = "faults"))]
#[inline(always)]
pub fn pass(_: Point) -> std::future::Ready<()> {
    std::future::ready(())
}

/// Returns whether this bug is seeded: never without the feature.
#[cfg(not(feature = "faults"))]
#[inline(always)]
pub const fn bug(_: Bug) -> bool {
    false
}

/// Applies the seeded bug to the merge options: without the feature, returns them unchanged.
#[cfg(not(feature = "faults"))]
#[inline(always)]
pub const fn seeded(options: twinfeed_dedup::MergeOptions) -> twinfeed_dedup::MergeOptions {
    options
}
