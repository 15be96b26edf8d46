//! Per-connection messages of the test feed: greetings, replies to subscriptions, and heartbeats. Each contains its
//! connection's number, so it has no copy on another connection. The verifier distinguishes them from feed messages and
//! does not require them in the topic. Pure.

pub use crate::deprecated::tools_own_message::*;
use serde::{Deserialize, Serialize};

/// Every per-connection message starts with these bytes, and no pattern message does.
const PREFIX: &[u8] = b"{\"own\":";

/// The kind of a per-connection message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OwnMessageKind {
    Greeting,
    Answer,
    Heartbeat,
}

/// A message specific to one connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OwnMessage {
    pub own: OwnMessageKind,
    /// The connection's ID in the ledger.
    pub connection: u64,
    /// Counts from 1 on each connection, across all kinds.
    pub number: u64,
    /// The feed's seed, which distinguishes messages from other runs.
    pub seed: u64,
}

impl OwnMessage {
    pub fn payload(&self) -> String {
        serde_json::to_string(self).expect("numbers and a string always encode")
    }

    /// Parses a per-connection message of the feed with this seed; None for anything else.
    pub fn recognise(payload: &[u8], seed: u64) -> Option<Self> {
        let inside = payload.starts_with(PREFIX).then_some(payload)?;
        serde_json::from_slice(inside).ok().filter(|own: &Self| own.seed == seed)
    }
}

/// An acknowledgement of the preamble. Unlike an [`OwnMessage`], it has the same bytes on every connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ack {
    /// From 1 on each connection.
    pub ack: u32,
    pub seed: u64,
}

impl Ack {
    pub fn payload(&self) -> String {
        serde_json::to_string(self).expect("numbers always encode")
    }

    /// Parses an acknowledgement of the feed with this seed; None for anything else.
    pub fn recognise(payload: &[u8], seed: u64) -> Option<Self> {
        serde_json::from_slice(payload).ok().filter(|ack: &Self| ack.seed == seed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_own_message_is_recognised_by_its_feed_only() {
        let own = OwnMessage { own: OwnMessageKind::Heartbeat, connection: 7, number: 3, seed: 1 };
        let payload = own.payload();
        assert_eq!(payload, r#"{"own":"heartbeat","connection":7,"number":3,"seed":1}"#);
        assert_eq!(OwnMessage::recognise(payload.as_bytes(), 1), Some(own));
        assert_eq!(OwnMessage::recognise(payload.as_bytes(), 2), None);
        for other in [&b"{\"n\":1,\"seed\":1,\"pad\":\"\"}"[..], b"{\"own\":1}", b"{\"own\":", b""] {
            assert_eq!(OwnMessage::recognise(other, 1), None);
        }
    }
}
