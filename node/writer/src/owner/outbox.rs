//! The owner's messages to its standby that the standby has not confirmed yet.
//!
//! A relay session can break with acks in flight. A lost ack breaks the protocol (a frame is never released, or a
//! surplus record is never learnt), so every message is numbered and resent until confirmed.
//! Pure: the writer moves the messages.

use std::{collections::VecDeque, sync::Arc};

use twinfeed_dedup::ToStandby;

use crate::{
    io::Offsets,
    relay::{OwnerMessage, merge_bytes},
};

/// Maximum number of unconfirmed messages (typically 100 are sent per second) before the owner drops the standby, and
/// their maximum size: the ack of a large batch lists every frame in it.
const UNCONFIRMED_MAX: usize = 6_000;
const UNCONFIRMED_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Numbered, unconfirmed messages to one standby incarnation.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    unconfirmed: VecDeque<OutboxEntry>,
    next_number: u64,
    /// Number of `unconfirmed` messages sent in the current session.
    sent: usize,
    /// Approximate size of `unconfirmed`.
    bytes: usize,
}

#[derive(Debug)]
struct OutboxEntry {
    number: u64,
    committed: Arc<Offsets>,
    body: ToStandby,
}

impl Outbox {
    /// Queues a message with the offsets that Kafka had confirmed when it was created.
    pub(crate) fn push(&mut self, body: ToStandby, committed: Arc<Offsets>) {
        self.next_number += 1;
        self.bytes += merge_bytes(&body);
        self.unconfirmed.push_back(OutboxEntry { number: self.next_number, committed, body });
    }

    /// Resends all unconfirmed messages, for a new session with the same standby.
    pub(crate) fn rewind(&mut self) {
        self.sent = 0;
    }

    /// Notes that the standby has received every message up to `number`.
    pub(crate) fn confirm(&mut self, number: u64) {
        while let Some(message) = self.unconfirmed.pop_front_if(|message| message.number <= number) {
            self.bytes -= merge_bytes(&message.body);
            self.sent = self.sent.saturating_sub(1);
        }
    }

    /// Returns the next message not yet sent in this session.
    pub(crate) fn next(&mut self) -> Option<OwnerMessage> {
        let message = self.unconfirmed.get(self.sent)?;
        self.sent += 1;
        Some(OwnerMessage::Merge {
            number: message.number,
            committed: message.committed.iter().map(|(&partition, &offset)| (partition, offset)).collect(),
            message: message.body.clone(),
        })
    }

    /// Returns whether the standby has stopped confirming, so that its protocol state must be treated as lost.
    pub(crate) fn overflowed(&self) -> bool {
        self.unconfirmed.len() > UNCONFIRMED_MAX || self.bytes > UNCONFIRMED_BYTES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(n: u8) -> ToStandby {
        ToStandby::Surplus { subscription: twinfeed_dedup::SubscriptionId(1), snapshot: vec![n] }
    }

    fn numbers(outbox: &mut Outbox) -> Vec<u64> {
        std::iter::from_fn(|| outbox.next())
            .map(|m| match m {
                OwnerMessage::Merge { number, .. } => number,
                other => panic!("{other:?}"),
            })
            .collect()
    }

    #[test]
    fn a_broken_session_repeats_exactly_what_was_not_confirmed() {
        let mut outbox = Outbox::default();
        (1..=4).for_each(|n| outbox.push(message(n), Arc::default()));
        assert_eq!(numbers(&mut outbox), [1, 2, 3, 4]);
        outbox.confirm(2);
        outbox.push(message(5), Arc::default());
        assert_eq!(numbers(&mut outbox), [5], "confirmed or sent messages are not sent twice in one session");
        outbox.rewind();
        assert_eq!(numbers(&mut outbox), [3, 4, 5]);
    }
}
