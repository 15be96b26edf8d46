//! Seeded bugs in the relay between owner and standby: what a writer without the rule would have sent or received.

use std::collections::HashMap;

use twinfeed_dedup::{Fingerprint, RecordId, Resolved, SubscriptionId, ToStandby};
use twinfeed_writer::frame::{Frame, FrameKind};
use twinfeed_writer::relay::{OwnerMessage, StandbyMessage};

use super::Bug;

pub(crate) struct RelayBugs {
    bug: Bug,
    /// [`Bug::ReleaseBeforeCommit`]: frames that the owner has received and will resolve early in its next ack.
    merged: Vec<Resolved>,
    /// [`Bug::LateStamps`]: messages held until the next commit, to be sent with its offset.
    held_back: Vec<OwnerMessage>,
    /// [`Bug::PrefixAcks`]: the index up to which a subscription's frames count as resolved.
    prefixes: HashMap<SubscriptionId, u64>,
    /// [`Bug::TrailsAhead`]: the records of the previous message.
    recent_commits: Vec<(RecordId, Fingerprint)>,
}

impl RelayBugs {
    pub(crate) fn new(bug: Bug) -> Self {
        Self { bug, merged: Vec::new(), held_back: Vec::new(), prefixes: HashMap::new(), recent_commits: Vec::new() }
    }

    /// Falsifies a message that the owner receives from its standby.
    pub(crate) fn owner_receives(&mut self, message: StandbyMessage) -> StandbyMessage {
        let (subscription, first_index, frames) = match &message {
            StandbyMessage::Frames { subscription, first_index, frames } => (*subscription, *first_index, frames.len()),
            StandbyMessage::Digests { subscription, first_index, fingerprints, .. } => {
                (*subscription, *first_index, fingerprints.len())
            }
            _ => return message,
        };
        if self.bug == Bug::ReleaseBeforeCommit {
            let resolved =
                |index| Resolved { subscription: SubscriptionId(subscription), index, record: RecordId::UNKNOWN };
            self.merged.extend((first_index..).take(frames).map(resolved));
        }
        match message {
            StandbyMessage::Digests { received_at_ns, .. } if self.bug == Bug::DigestsForContent => {
                let frame = Frame { kind: FrameKind::Text, payload: "?".into(), received_at_ns };
                StandbyMessage::Frames { subscription, first_index, frames: vec![frame; frames] }
            }
            message => message,
        }
    }

    /// Falsifies a message that the owner sends. Returns `None` if it is held back.
    pub(crate) fn owner_sends(&mut self, message: OwnerMessage) -> Option<OwnerMessage> {
        match message {
            OwnerMessage::Merge { .. } if self.bug == Bug::LateStamps => {
                self.held_back.push(message);
                None
            }
            OwnerMessage::Merge { number, committed, message: ToStandby::Ack(mut ack) } => {
                ack.resolved.append(&mut self.merged);
                Some(OwnerMessage::Merge { number, committed, message: ToStandby::Ack(ack) })
            }
            other => Some(other),
        }
    }

    /// Returns the held-back messages with the offset of a completed commit.
    pub(crate) fn committed(&mut self, next_offset: (i32, i64)) -> Vec<OwnerMessage> {
        let stamped = |message| match message {
            OwnerMessage::Merge { number, message, .. } => {
                OwnerMessage::Merge { number, committed: vec![next_offset], message }
            }
            other => other,
        };
        std::mem::take(&mut self.held_back).into_iter().map(stamped).collect()
    }

    /// Falsifies a message that the standby receives from its owner.
    pub(crate) fn standby_receives(&mut self, message: OwnerMessage) -> OwnerMessage {
        match message {
            // Pretend that the owner remembers the standby, so that the numbering continues.
            OwnerMessage::Welcome { next } if self.bug == Bug::OldNumbers && next.is_empty() => {
                OwnerMessage::Welcome { next: vec![(0, 1)] }
            }
            OwnerMessage::Trail { committed, records } if self.bug == Bug::TrailsAhead => {
                OwnerMessage::Trail { committed, records: std::mem::replace(&mut self.recent_commits, records) }
            }
            OwnerMessage::Merge { number, committed, message: ToStandby::Ack(mut ack) }
                if self.bug == Bug::PlaceEndsEarly =>
            {
                ack.whole = ack.aligned;
                OwnerMessage::Merge { number, committed, message: ToStandby::Ack(ack) }
            }
            OwnerMessage::Merge { number, committed, message: ToStandby::Ack(mut ack) }
                if self.bug == Bug::PrefixAcks =>
            {
                for resolved in ack.resolved.clone() {
                    let through = self.prefixes.entry(resolved.subscription).or_insert(1);
                    let before = *through..resolved.index;
                    *through = (*through).max(resolved.index);
                    let record = RecordId::UNKNOWN;
                    ack.resolved.extend(before.map(|index| Resolved { index, record, ..resolved }));
                }
                OwnerMessage::Merge { number, committed, message: ToStandby::Ack(ack) }
            }
            other => other,
        }
    }
}
