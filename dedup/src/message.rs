//! Messages from the owner to its standby, sent over one ordered channel.
//!
//! [`Merge`](crate::Merge) produces them and [`Retention`](crate::Retention) consumes them; the relay only carries them.
//! Resending a suffix after a broken relay is harmless, as long as the order is preserved.

use crate::{Fingerprint, RecordId, SubscriptionId};

/// One message from the owner to the standby.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ToStandby {
    /// Replaces the standby's surplus: its subscription has just been aligned.
    Surplus {
        /// The subscription that the snapshot applies to.
        subscription: SubscriptionId,
        /// [`snapshot`](crate::snapshot) bytes.
        snapshot: Vec<u8>,
    },
    /// Reports a commit, or a state change while there was nothing to commit.
    Ack(Ack),
}

/// A report to the standby of which records are in the topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ack {
    /// The subscription that `unseen`, `aligned` and `redundant` apply to. An ack from before a reconnect must
    /// not make the new subscription redundant.
    pub subscription: SubscriptionId,
    /// Newly committed records that this subscription has not delivered yet: they join the surplus.
    pub unseen: Vec<(RecordId, Fingerprint)>,
    /// Frames of this or an earlier subscription that no longer need to be retained.
    pub resolved: Vec<Resolved>,
    /// Whether the subscription has been matched to the owner's, position by position.
    pub aligned: bool,
    /// Whether everything that the owner held at alignment is committed, and every earlier frame of the subscription is resolved.
    pub whole: bool,
    /// Whether `whole` holds and the subscription keeps up, so that losing the owner loses nothing.
    pub redundant: bool,
}

/// One frame of the standby whose content is in the topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resolved {
    /// The standby's subscription that delivered the frame.
    pub subscription: SubscriptionId,
    /// The frame's index; 0 when there is no frame: the record can no longer be matched and leaves the surplus.
    pub index: u64,
    /// The record that holds it, or [`RecordId::UNKNOWN`].
    pub record: RecordId,
}
