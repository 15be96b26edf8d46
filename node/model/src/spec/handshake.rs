//! The subscription handshake after the upgrade: the server's greeting, its acknowledgements and rejections, and its
//! rate limit.

use super::ConfigReader;
use crate::{
    archive_keys::{BACKFILL_MATCH, BACKFILL_SUCCESS_MATCH},
    feed_keys as keys,
    message_match::{LANGUAGE, MessageMatch},
    rule_keys::{FILTER_MATCH, REPLY_KEEP, SNAPSHOT_MATCH},
};

/// The settings of the subscription handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandshakeSpec {
    /// None: no limit.
    pub messages_per_second: Option<u32>,
    /// The server's message that the first subscription message waits for.
    pub greeting: Option<MessageMatch>,
    pub ack: Option<MessageMatch>,
    /// The number of subscription messages, from the first, that are acknowledged; 0 without `ack`.
    pub acks: usize,
    pub reject: Option<MessageMatch>,
    /// Timeout for the greeting and for each acknowledgement.
    pub answer_timeout_ms: u64,
}

impl ConfigReader<'_> {
    /// `messages` is the number of subscription messages.
    pub(super) fn handshake(&mut self, messages: usize) -> HandshakeSpec {
        let ack = self.message_match(keys::ACK_MATCH);
        let count = self.text(keys::ACK_COUNT).map(|_| self.unsigned(keys::ACK_COUNT) as usize);
        if ack.is_some() && messages == 0 {
            self.warn(keys::ACK_MATCH, "there is no subscription message, so no acknowledgement is expected");
        }
        match count {
            Some(_) if ack.is_none() => {
                let message = format!("{} has no effect without {}", keys::ACK_COUNT, keys::ACK_MATCH);
                self.error(keys::ACK_COUNT, message, "set a match for the acknowledgement");
            }
            Some(count) if count > messages => {
                let why = format!("there are only {messages} subscription messages");
                self.invalid(keys::ACK_COUNT, &count.to_string(), &why, "remove it if all are acknowledged");
            }
            _ => {}
        }
        HandshakeSpec {
            messages_per_second: self
                .text(keys::MESSAGES_PER_SECOND)
                .and_then(|_| u32::try_from(self.number(keys::MESSAGES_PER_SECOND)).ok()),
            greeting: self.message_match(keys::SUBSCRIBE_AFTER),
            acks: if ack.is_some() { count.unwrap_or(messages) } else { 0 },
            ack,
            reject: self.message_match(keys::REJECT_MATCH),
            answer_timeout_ms: self.unsigned(keys::ACK_TIMEOUT_MS),
        }
    }

    /// Returns whether messages are still written if this key matches all of them.
    fn may_match_all(&mut self, key: &str) -> bool {
        [keys::SUBSCRIBE_AFTER, FILTER_MATCH, SNAPSHOT_MATCH, BACKFILL_MATCH, BACKFILL_SUCCESS_MATCH].contains(&key)
            || key == keys::REPLY_MATCH && self.flag(REPLY_KEEP)
    }

    pub(super) fn message_match(&mut self, key: &str) -> Option<MessageMatch> {
        let text = self.text(key)?;
        match MessageMatch::parse(&text) {
            Ok(parsed) if parsed.is_any() && !self.may_match_all(key) => {
                self.invalid(
                    key,
                    &text,
                    "it matches every message, so none would be written",
                    "use a more specific match",
                );
                None
            }
            Ok(parsed) => Some(parsed),
            Err(why) => {
                self.invalid(key, &text, &why, &format!("a match is {LANGUAGE}"));
                None
            }
        }
    }
}
