//! The phases of a stream on this node.

use twinfeed_dedup::{Retention, SubscriptionId, TailRecord};

use crate::{
    Epoch,
    coverage::{Gap, STARTUP_FRAMES},
    owner::Owner,
    payload::Payload,
    port::TailFrom,
    standby::Standby,
};

/// What a stream is at a time; all streams of a writer are the same.
#[derive(Debug)]
pub(crate) enum Phase {
    Standing(Box<Standby>),
    Opening(Opening),
    Owning(Box<Owner>),
    Deposed,
}

impl Phase {
    pub(crate) fn retention(&mut self) -> Option<&mut Retention<Payload>> {
        match self {
            Self::Standing(standby) => Some(&mut standby.retention),
            Self::Opening(opening) => Some(&mut opening.retention),
            Self::Owning(_) | Self::Deposed => None,
        }
    }
}

/// On the way to the producer: frames are retained until it is open.
#[derive(Debug)]
pub(crate) struct Opening {
    pub(crate) epoch: Epoch,
    pub(crate) retention: Box<Retention<Payload>>,
    pub(crate) tail_from: TailFrom,
    /// Everything that the former owner had is here or in the topic.
    pub(crate) redundant: bool,
    /// When the own connection was lost meanwhile, first: nobody is left to match the next one with.
    pub(crate) lost_at_ms: Option<u64>,
    /// When the former owner was heard last.
    pub(crate) heard_ms: Option<u64>,
    /// The own subscription that lacked what the former owner's delivered. Nobody delivers it now.
    pub(crate) lacking: Option<SubscriptionId>,
    /// The former owner had aligned the own subscription.
    pub(crate) was_aligned: bool,
    /// The retention has been through a sieve: the stream begins before what it holds.
    pub(crate) is_sifted: bool,
}

impl Opening {
    pub(crate) fn new(epoch: Epoch, retention: Retention<Payload>, (tail_from, redundant): (TailFrom, bool)) -> Self {
        let retention = Box::new(retention);
        Self {
            epoch,
            retention,
            tail_from,
            redundant,
            lost_at_ms: None,
            heard_ms: None,
            lacking: None,
            was_aligned: false,
            is_sifted: false,
        }
    }

    /// The own connection is gone.
    pub(crate) fn disconnected(&mut self, wall_ms: u64) {
        self.retention.disconnected();
        self.lost_at_ms.get_or_insert(wall_ms);
    }

    /// Whether the topic may end in a preamble. The former owner then had a gap open, whose rest it never reported.
    pub(crate) fn follows_preamble(&self, tail: &[TailRecord]) -> bool {
        let is_starting = match tail.iter().max_by_key(|record| record.id) {
            Some(last) => last.index < STARTUP_FRAMES,
            // The own subscription was being written, but had not been live for long enough to be redundant.
            None => self.was_aligned && self.lacking.is_none(),
        };
        is_starting && !self.redundant
    }

    /// The time that nothing is known to cover: from the last record, unless the standby was redundant, or from the loss of the own
    /// connection. It lasts at least until the last record.
    pub(crate) fn gap(&self, last_received_at_ms: Option<u64>, wall_ms: u64) -> Option<Gap> {
        let unproven_ms = last_received_at_ms.filter(|_| !self.redundant);
        let from_ms = unproven_ms.into_iter().chain(self.lost_at_ms).min()?;
        Some(Gap {
            from_ms: from_ms.min(wall_ms),
            to_ms: last_received_at_ms.unwrap_or(0).max(from_ms),
            ..Gap::default()
        })
    }
}
