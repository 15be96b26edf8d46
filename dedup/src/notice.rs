//! Reports from a merge: the outcome of a frame, the status, and events for the operator.
//!
//! The pipeline turns these into metrics, the stream's state and events; nothing in the merge depends on them.

use crate::{Fingerprint, RecordId, Side, SubscriptionId};

/// The outcome of merging a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Observed {
    /// A new message: it will be in one of the next batches.
    Fresh,
    /// A copy of a known message.
    Duplicate,
    /// Buffered: its subscription is not aligned, or not trusted yet to add messages. The frame may have completed the alignment.
    Joining,
    /// Not processed.
    Ignored(Ignored),
}

/// The reason why a frame was ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ignored {
    /// Its index was received before: normal after a broken relay.
    AlreadyReceived,
    /// Frames before it are missing: the caller must send them first, or start a new subscription.
    Hole,
    /// A later subscription of the same node has taken over.
    Superseded,
    /// The subscription was never announced.
    UnknownSubscription,
}

/// A summary of a merge's state. Times are on the clock of the caller's `now_ms`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct MergeStatus {
    /// The owner's subscription is live and aligned.
    pub own_aligned: bool,
    /// The standby's subscription is live and aligned.
    pub standby_aligned: bool,
    /// The standby's subscription is live, aligned, not behind, and holds everything that is not in the topic: losing the
    /// owner loses only messages that the standby's subscription did not deliver.
    pub redundant: bool,
    /// A single fault may lose or duplicate messages: the owner's side is unaligned or behind, or the standby is not redundant.
    pub at_risk: bool,
    /// When the owner's subscription started to lack messages that the standby's delivered; `None` while it keeps up.
    pub own_behind_since_ms: Option<u64>,
    /// When the standby's subscription started to lack messages that the owner's delivered; `None` while it keeps up.
    pub standby_behind_since_ms: Option<u64>,
    /// Messages of the last minute that only the owner's subscription delivered.
    pub own_alone: MessageShare,
    /// Messages of the last minute that only the standby's subscription delivered.
    pub standby_alone: MessageShare,
    /// When the owner's live subscription started to wait for alignment; `None` if it is aligned or down.
    pub own_joining_since_ms: Option<u64>,
    /// When the standby's live subscription started to wait for alignment; `None` if it is aligned or down.
    pub standby_joining_since_ms: Option<u64>,
    /// Frames of the owner's subscription since the newer of the two subscriptions connected.
    pub own_frames: u64,
    /// Frames of the standby's subscription since the newer of the two subscriptions connected.
    pub standby_frames: u64,
    /// Both subscriptions are live and neither has delivered since then: there is nothing to compare or lose yet.
    pub idle: bool,
    /// The usual skew between the two subscriptions.
    pub skew_ms: u64,
    /// The effective span, if the window was too full to keep entries for the whole span within the last minute.
    pub span_cut_to_ms: Option<u64>,
    /// Entries in the window.
    pub entries: usize,
    /// Frames of joining subscriptions waiting for alignment.
    pub joining_frames: usize,
    /// Frames of the standby waiting for a commit.
    pub unacked_frames: usize,
    /// Records waiting for a batch.
    pub ready_records: usize,
    /// Records of the batch in flight.
    pub in_flight_records: usize,
}

/// A fraction of the messages in some period.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct MessageShare {
    /// The number of messages counted.
    pub messages: u64,
    /// The total number of messages.
    pub of: u64,
}

/// A message that only one subscription delivered, for diagnostics. The caller may look up its payload by the record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnmatchedMessage {
    /// Its record.
    pub record: RecordId,
    /// Its fingerprint.
    pub fingerprint: Fingerprint,
    /// When it was delivered.
    pub at_ms: u64,
}

/// An event for an operator or auditor. Times are on the clock of the caller's `now_ms`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    /// A joining subscription was matched, position by position.
    Aligned {
        /// The joining subscription.
        subscription: SubscriptionId,
        /// Frames it had delivered by then.
        after_frames: u64,
    },
    /// A joining subscription was accepted without alignment, because no live reference was left. Messages between the two
    /// times may be missing, and any message that it delivers later than its predecessor did is written twice.
    AlignedByFiat {
        /// The joining subscription.
        subscription: SubscriptionId,
        /// When the last frame before it arrived; `None` if there was none under this owner.
        last_before_ms: Option<u64>,
        /// When its own first frame arrived; never before `last_before_ms`.
        first_after_ms: u64,
    },
    /// Precedes [`Notice::AlignedByFiat`] if the joining subscription continues by receive time.
    MayDuplicate {
        /// The joining subscription.
        subscription: SubscriptionId,
        /// Upper bound on its frames that are written twice, provided that the skew is within half a second.
        frames: u64,
    },
    /// An aligned subscription has to be aligned again: it fell behind the window, or did not deliver what the other did.
    AlignmentLost {
        /// The subscription that lags.
        subscription: SubscriptionId,
    },
    /// A connected subscription is behind the other by more than their usual skew.
    Behind {
        /// The subscription that lacks messages.
        subscription: SubscriptionId,
        /// The subscription's side.
        side: Side,
        /// When it started to lack messages.
        since_ms: u64,
        /// The number of messages that it lacked at detection.
        lacks: u64,
    },
    /// A subscription that was behind has caught up. After a reconnect, `Aligned` is reported instead.
    CaughtUp {
        /// The subscription.
        subscription: SubscriptionId,
        /// The subscription's side.
        side: Side,
        /// How long it was behind.
        lasted_ms: u64,
    },
    /// A subscription that proved to omit messages was the only one for a time, so messages of that time may be missing.
    Unproven {
        /// The subscription that lacks messages.
        subscription: SubscriptionId,
        /// The subscription's side.
        side: Side,
        /// When the other side last delivered.
        from_ms: u64,
        /// When the other side started to deliver; never before `from_ms`.
        to_ms: u64,
    },
    /// The two subscriptions have begun to deliver different messages (conflation, losses, a wrong endpoint, or
    /// per-connection messages). The topic holds the union.
    FeedsDiffer {
        /// The subscription that lacks messages of the other.
        subscription: SubscriptionId,
        /// Messages it never delivered, out of the last `messages`.
        unmatched: u64,
        /// Messages compared in the last minute.
        messages: u64,
    },
    /// A subscription no longer lacks messages that the other delivers.
    FeedsAgree {
        /// The subscription.
        subscription: SubscriptionId,
        /// How long the difference lasted.
        lasted_ms: u64,
    },
}
