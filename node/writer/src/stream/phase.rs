//! The phases of a stream on this node.

use std::ops::Range;

use twinfeed_dedup::{Retention, SubscriptionId, TailRecord};

use crate::{
    Epoch,
    gaps::coverage::{Gap, STARTUP_FRAMES},
    io::TailFrom,
    owner::StreamOwner,
    standby::StreamStandby,
    stream::payload::Payload,
};

/// Frames this close to either end of a pause in the topic may be copies of the records there.
const SKEW_MS_MAX: u64 = 250;
/// More frames than this within a pause are data.
const HEARTBEATS_MAX: usize = 5;

/// The current phase of a stream. All streams of a writer have the same role.
#[derive(Debug)]
pub(crate) enum StreamPhase {
    Standby(Box<StreamStandby>),
    Initialising(InitPhase),
    Owner(Box<StreamOwner>),
    Fenced,
}

impl StreamPhase {
    pub(crate) fn retention(&mut self) -> Option<&mut Retention<Payload>> {
        match self {
            Self::Standby(standby) => Some(&mut standby.retention),
            Self::Initialising(init) => Some(&mut init.retention),
            Self::Owner(_) | Self::Fenced => None,
        }
    }
}

/// The phase during producer initialisation. Frames are retained until it completes.
#[derive(Debug)]
pub(crate) struct InitPhase {
    pub(crate) epoch: Epoch,
    pub(crate) retention: Box<Retention<Payload>>,
    pub(crate) tail_from: TailFrom,
    /// Every message that the former owner had is on this node or in the topic.
    pub(crate) redundant: bool,
    /// When this node's connection was first lost in this phase. No subscription is left to align the next one with.
    pub(crate) lost_at_ms: Option<u64>,
    /// When the last message from the former owner arrived.
    pub(crate) last_owner_message_ms: Option<u64>,
    /// This node's subscription, if it lacked messages that the former owner's delivered. Those now have no source.
    pub(crate) lacking: Option<SubscriptionId>,
    /// The former owner had aligned this node's subscription.
    pub(crate) was_aligned: bool,
    /// The retention has been reconciled with the topic and the spill: the stream resumes before its first frame.
    pub(crate) is_reconciled: bool,
    /// See [`Input::TopicPause`](crate::Input::TopicPause).
    pub(crate) topic_pause: Option<Range<u64>>,
}

impl InitPhase {
    pub(crate) fn new(epoch: Epoch, retention: Retention<Payload>, tail_from: TailFrom, redundant: bool) -> Self {
        let retention = Box::new(retention);
        Self {
            epoch,
            retention,
            tail_from,
            redundant,
            lost_at_ms: None,
            last_owner_message_ms: None,
            lacking: None,
            was_aligned: false,
            is_reconciled: false,
            topic_pause: None,
        }
    }

    /// Notes that this node's connection has ended.
    pub(crate) fn disconnected(&mut self, wall_ms: u64) {
        self.retention.disconnected();
        self.lost_at_ms.get_or_insert(wall_ms);
    }

    /// Returns whether the topic may end in a preamble. The former owner then had a gap open, whose rest it never reported.
    pub(crate) fn follows_preamble(&self, tail: &[TailRecord]) -> bool {
        let is_starting = match tail.iter().max_by_key(|record| record.id) {
            Some(last) => last.index < STARTUP_FRAMES,
            // This node's subscription was being written, but had not been live for long enough to be redundant.
            None => self.was_aligned && self.lacking.is_none(),
        };
        is_starting && !self.redundant
    }

    /// Returns when the former owner stopped reading, if the topic's receive times pause while the feed went on
    /// delivering to subscription `live`. The topic is known to be complete only up to that time.
    pub(crate) fn owner_stalled_at_ms(&self, live: Option<SubscriptionId>) -> Option<u64> {
        let pause = self.topic_pause.as_ref().filter(|_| !self.redundant)?;
        let received_ms = self.retention.retained_from(live?, 0).map(|frame| frame.payload.received_at_ns / 1_000_000);
        let within = pause.start + SKEW_MS_MAX..pause.end.saturating_sub(SKEW_MS_MAX);
        received_ms.filter(|at_ms| within.contains(at_ms)).nth(HEARTBEATS_MAX).map(|_| pause.start)
    }

    /// Returns the period without known coverage. It starts at the last record, unless the standby was redundant, or at
    /// the loss of this node's connection, and lasts at least until the last record.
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
