//! The merge's state for one subscription, from its announcement until a later one supersedes it.
//!
//! This module holds state and accessors only; the merge makes every decision.

use std::collections::VecDeque;

use crate::joining::Joining;
use crate::probation::{HeldFrame, Probation};
use crate::ring::Ring;
use crate::slots::Slot;
use crate::{Fingerprint, SubscriptionId};

/// One of the two inputs of a stream. A side outlives the subscriptions that it has over time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Side {
    /// The owner's own subscription.
    Own,
    /// The subscription that arrives through the relay.
    Standby,
}

impl Side {
    /// The owner's, then the standby's.
    pub const BOTH: [Self; 2] = [Self::Own, Self::Standby];

    /// Returns the side's index in a two-element array.
    pub(crate) fn index(self) -> usize {
        match self {
            Self::Own => 0,
            Self::Standby => 1,
        }
    }

    /// Returns the other side.
    pub fn other(self) -> Self {
        match self {
            Self::Own => Self::Standby,
            Self::Standby => Self::Own,
        }
    }
}

#[derive(Debug)]
pub(crate) struct MergeInput<P> {
    pub(crate) id: SubscriptionId,
    pub(crate) next_index: u64,
    /// The connection is up, as last reported by the caller.
    pub(crate) live: bool,
    pub(crate) last_frame_ms: u64,
    pub(crate) opened_ms: u64,
    /// The last three frames, newest first, and the number of equal frames directly before the newest.
    pub(crate) last: [Option<Fingerprint>; 3],
    pub(crate) echoes: u32,
    pub(crate) stage: AlignmentState<P>,
    /// Set while the subscription is aligned but follows the other one.
    pub(crate) probation: Option<Probation>,
    /// Unmatched frames that are held back, oldest first.
    pub(crate) held: VecDeque<HeldFrame<P>>,
}

#[derive(Debug)]
pub(crate) enum AlignmentState<P> {
    Joining(Joining<P>),
    Aligned(Aligned),
}

/// The state of an aligned subscription. It is kept as a reference after the subscription ends.
#[derive(Debug)]
pub(crate) struct Aligned {
    pub(crate) slot: Slot,
    pub(crate) ring: Ring,
    /// The last sequence assigned at alignment. The subscription is redundant once it is committed.
    pub(crate) redundant_from: u64,
}

/// A superseded aligned subscription: the fallback reference for a joining subscription.
#[derive(Debug)]
pub(crate) struct EndedSubscription {
    pub(crate) aligned: Aligned,
    pub(crate) last_frame_ms: u64,
}

impl<P> MergeInput<P> {
    pub(crate) fn new(id: SubscriptionId, stage: AlignmentState<P>, now_ms: u64) -> Self {
        let (probation, held) = (None, VecDeque::new());
        Self {
            id,
            next_index: 1,
            live: true,
            last_frame_ms: now_ms,
            opened_ms: now_ms,
            last: [None; 3],
            echoes: 0,
            stage,
            probation,
            held,
        }
    }

    /// Records the next frame.
    #[inline]
    pub(crate) fn receive(&mut self, index: u64, fingerprint: Fingerprint, now_ms: u64) {
        (self.next_index, self.last_frame_ms) = (index + 1, now_ms);
        self.echoes = if self.last[0] == Some(fingerprint) { self.echoes.saturating_add(1) } else { 0 };
        self.last = [Some(fingerprint), self.last[0], self.last[1]];
    }

    /// Returns whether the last frame repeats the previous one, with at most one control message in between.
    #[inline]
    pub(crate) fn is_repeating(&self) -> bool {
        self.echoes > 0 || self.last[0] == self.last[2]
    }

    /// Returns whether a held frame has not been passed yet, so the other subscription may still deliver it in order.
    pub(crate) fn is_waiting(&self) -> bool {
        self.held.back().is_some_and(|held| !held.is_passed)
    }

    pub(crate) fn aligned(&self) -> Option<&Aligned> {
        match &self.stage {
            AlignmentState::Aligned(aligned) => Some(aligned),
            AlignmentState::Joining(_) => None,
        }
    }

    pub(crate) fn joining(&self) -> Option<&Joining<P>> {
        match &self.stage {
            AlignmentState::Aligned(_) => None,
            AlignmentState::Joining(joining) => Some(joining),
        }
    }

    pub(crate) fn is_live_and_aligned(&self) -> bool {
        self.live && self.aligned().is_some()
    }
}
