//! Sorts messages into kinds, and the kinds into preamble, heartbeats and data. Pure.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde_json::Value;
use twinfeed_model::{frame::Frame, message_match::MessageMatch, sensitive::looks_like_token};

/// The places at which feeds name the kind of a message.
const NAMING_POINTERS: [&str; 17] = [
    "/type",
    "/event",
    "/op",
    "/method",
    "/params/type",
    "/channel",
    "/e",
    "/T",
    "/ev",
    "/table",
    "/action",
    "/kind",
    "/topic",
    "/subject",
    "/metadata/message_type",
    "/0/T",
    "/1",
];
const NAME_BYTES_MAX: usize = 40;
const HEARTBEAT_NAMES: [&str; 7] = ["hb", "heartbeat", "heartbeats", "ping", "pong", "keepalive", "session_keepalive"];
/// A connection's preamble arrives within this time.
pub(super) const PREAMBLE_MS: u64 = 500;

/// A message, parsed if it is JSON.
#[derive(Debug, Clone)]
pub(super) struct Message {
    pub(super) at_ms: u64,
    pub(super) bytes: Bytes,
    pub(super) json: Option<Value>,
    /// A match expression for messages of its kind; empty if nothing names the kind.
    pub(super) kind: String,
}

impl Message {
    pub(super) fn of(frame: &Frame) -> Self {
        let json =
            serde_json::from_slice::<Value>(&frame.payload).ok().filter(|json| json.is_object() || json.is_array());
        let kind = match &json {
            Some(json) => kind_of(json),
            None => std::str::from_utf8(&frame.payload)
                .ok()
                .filter(|it| is_name(it))
                .map(|it| format!("={it}"))
                .unwrap_or_default(),
        };
        Self { at_ms: frame.received_at_ns / 1_000_000, bytes: frame.payload.clone(), json, kind }
    }
}

fn is_name(text: &str) -> bool {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.' | ':' | '/'));
    is_plain && (1..=NAME_BYTES_MAX).contains(&text.len()) && !looks_like_token(text)
}

fn kind_of(json: &Value) -> String {
    let named = |pointer: &&str| match json.pointer(pointer)? {
        Value::String(name) if is_name(name) => Some(format!("{pointer}={name}")),
        Value::Number(code) if *pointer == "/op" => Some(format!("{pointer}={code}")),
        _ => None,
    };
    let names: Vec<String> = NAMING_POINTERS.iter().filter_map(named).take(2).collect();
    let members = json.as_object().into_iter().flat_map(|members| members.keys());
    let members = members.filter(|name| is_name(name) && !name.contains('/')).take(2).map(|name| format!("/{name}"));
    if names.is_empty() { members.collect() } else { names }.join(" && ")
}

/// The kinds that are not data.
#[derive(Debug, Default)]
pub(super) struct ControlKinds {
    /// With their number on the first connection.
    pub(super) preamble: BTreeMap<String, usize>,
    pub(super) heartbeats: BTreeSet<String>,
}

impl ControlKinds {
    /// `first` has the first messages of a connection, and `later` the last messages of both.
    pub(super) fn of(first: &[Message], later: &[Vec<Message>; 2], began_ms: [u64; 2]) -> Self {
        let mut live: BTreeMap<&str, Vec<&Message>> = BTreeMap::new();
        for (messages, began_ms) in later.iter().zip(began_ms) {
            let messages = messages.iter().filter(|message| message.at_ms > began_ms + PREAMBLE_MS);
            messages.for_each(|message| live.entry(&message.kind).or_default().push(message));
        }
        let mut kinds = Self::default();
        for message in first.iter().filter(|it| it.at_ms <= began_ms[0] + PREAMBLE_MS && !live.contains_key(&*it.kind))
        {
            *kinds.preamble.entry(message.kind.clone()).or_default() += 1;
        }
        // Only a name makes a heartbeat: a message that merely never changes may be data.
        let is_named =
            |kind: &str| kind.split(['=', '/', ' ']).any(|word| HEARTBEAT_NAMES.contains(&&*word.to_ascii_lowercase()));
        let takes_others = |kind: &str| {
            let others =
                live.iter().filter(|(other, _)| **other != kind && !is_named(other)).flat_map(|(_, messages)| messages);
            MessageMatch::parse(kind).map_or(true, |it| others.into_iter().any(|message| it.is(&message.bytes)))
        };
        kinds.heartbeats =
            live.keys().filter(|kind| is_named(kind) && !takes_others(kind)).map(|kind| (*kind).to_owned()).collect();
        kinds
    }

    pub(super) fn is_data(&self, message: &Message) -> bool {
        !self.preamble.contains_key(&message.kind) && !self.heartbeats.contains(&message.kind)
    }
}
