//! The configuration keys of a feed's [`FeedRules`](super::spec::FeedRules).

use twinfeed_config::{Key, KeyKind};

pub use super::deprecated::rule_keys::*;
use super::spec_keys::DAY_MS;

/// Followed by a variable's name and one of its keys.
pub const VARIABLE_PREFIX: &str = "twinfeed.vars.";
pub const CURSOR_FIELD: &str = "twinfeed.cursor.field";
pub const CURSOR_PARAMETER: &str = "twinfeed.cursor.parameter";
pub const CURSOR_INITIAL: &str = "twinfeed.cursor.initial";
pub const CURSOR_REWIND: &str = "twinfeed.cursor.rewind";
pub const SPLIT: &str = "twinfeed.split";
pub const SPLIT_FIELD: &str = "twinfeed.split.field";
pub const SPLIT_ELEMENTS_MAX: &str = "twinfeed.split.elements.max";
pub const CHANNEL_FIELD: &str = "twinfeed.channel.field";
pub const CHANNEL_ACK_ID: &str = "twinfeed.channel.ack.id.field";
pub const CHANNEL_ACK_NAMES: &str = "twinfeed.channel.ack.name.fields";
pub const FILTER_MATCH: &str = "twinfeed.filter.match";
pub const SNAPSHOT_MATCH: &str = "twinfeed.snapshot.match";
pub const SNAPSHOT_INTERVAL_MS: &str = "twinfeed.snapshot.interval.ms";
pub const REPLY_KEEP: &str = "twinfeed.websocket.reply.keep";
pub const RENEW_MATCH: &str = "twinfeed.websocket.renew.match";
pub const RENEW_URL_FIELD: &str = "twinfeed.websocket.renew.url.field";
pub const RENEW_RESUBSCRIBE: &str = "twinfeed.websocket.renew.resubscribe";
pub const OUTGOING_ENCODING: &str = "twinfeed.websocket.outgoing.encoding";
pub const PAYLOAD_DICTIONARY: &str = "twinfeed.websocket.payload.dictionary.file";
pub const PERMESSAGE_DEFLATE: &str = "twinfeed.websocket.permessage.deflate";
pub const DEDUP_FIELDS_PATTERN: &str = "twinfeed.dedup.fields.pattern";

/// Splits `twinfeed.vars.NAME.KEY` into the name and the key.
pub(crate) fn variable_key(key: &str) -> Option<(&str, &str)> {
    key.strip_prefix(VARIABLE_PREFIX)?.split_once('.')
}

/// The definitions of these keys.
pub(super) const RULE_TABLE: &[Key] = &[
    Key::new(
        CURSOR_FIELD,
        KeyKind::Text,
        "JSON pointer to a message's position in a feed that can replay. Each connection resumes from the last committed record.",
    )
    .low(),
    Key::new(
        CURSOR_PARAMETER,
        KeyKind::Text,
        "Query parameter that carries the cursor. Alternatively, write ${cursor:value} where the feed expects it.",
    )
    .low(),
    Key::new(
        CURSOR_INITIAL,
        KeyKind::Text,
        "Cursor to start from while the topic has no record. If unset, the feed is read from now on: \
         the parameter is omitted, and ${cursor:value} is empty, or null in JSON.",
    )
    .low(),
    Key::new(
        CURSOR_REWIND,
        KeyKind::Number { min: 0, max: i64::MAX },
        "Amount that is subtracted from an integer cursor, so that the replay includes the last committed record.",
    )
    .or("1")
    .low(),
    Key::new(
        SPLIT,
        KeyKind::Flag,
        "Whether each element of a JSON array becomes a message, before the subscriptions are compared. \
         Match expressions see each element. They first see the whole message if the array is nested or has one element.",
    )
    .or("false")
    .low(),
    Key::new(
        SPLIT_FIELD,
        KeyKind::Text,
        "JSON pointer to the array to split, such as /data. If unset, the message is the array.",
    )
    .low(),
    Key::new(
        SPLIT_ELEMENTS_MAX,
        KeyKind::Number { min: 1, max: 10_000_000 },
        "Maximum number of elements of an array that is split. A longer one closes the connection.",
    )
    .or("100000")
    .low(),
    Key::new(
        CHANNEL_FIELD,
        KeyKind::Text,
        "JSON pointer to a channel number that belongs to the connection, such as /0. It is replaced by the channel's name.",
    )
    .low(),
    Key::new(
        CHANNEL_ACK_ID,
        KeyKind::Text,
        "JSON pointer to the channel number in an acknowledgement, such as /chanId.",
    )
    .low(),
    Key::new(
        CHANNEL_ACK_NAMES,
        KeyKind::Text,
        "Comma-separated JSON pointers to the parts of the channel's name in an acknowledgement, such as /channel,/symbol.",
    )
    .low(),
    Key::new(
        FILTER_MATCH,
        KeyKind::Text,
        "Match for the messages to write. All others are dropped before the subscriptions are compared.",
    )
    .low(),
    Key::new(SNAPSHOT_MATCH, KeyKind::Text, "Match for snapshots. Their records get the header tf.snapshot.").low(),
    Key::new(
        SNAPSHOT_INTERVAL_MS,
        KeyKind::Number { min: 0, max: DAY_MS },
        "Interval in milliseconds at which fresh snapshots are fetched for the topic, from twinfeed.snapshot.url or over a further connection; 0 disables it.",
    )
    .or("0")
    .long()
    .low(),
    Key::new(
        REPLY_KEEP,
        KeyKind::Flag,
        "Whether messages that are answered are also written. With twinfeed.dedup.mode=none, the answer follows the commit.",
    )
    .or("false")
    .low(),
    Key::new(
        RENEW_MATCH,
        KeyKind::Text,
        "Match for the server's announcement of a disconnect, which is not written. The subscriptions are then renewed one after the other, \
         each before its old connection is closed.",
    )
    .low(),
    Key::new(
        RENEW_URL_FIELD,
        KeyKind::Text,
        "JSON pointer to the URL to connect to, in the announcement of a disconnect. \
         The URL is used once, under the rules for redirects.",
    )
    .low(),
    Key::new(RENEW_RESUBSCRIBE, KeyKind::Flag, "Whether to subscribe again at an announced URL.").or("true").low(),
    Key::new(
        OUTGOING_ENCODING,
        KeyKind::Choice(&["text", "base64", "hex"]),
        "Encoding of the subscription and ping messages. With base64 or hex they are decoded and sent as binary frames.",
    )
    .or("text")
    .low(),
    Key::new(
        PAYLOAD_DICTIONARY,
        KeyKind::Text,
        "With twinfeed.websocket.payload.compression=zstd: path of the dictionary on the nodes, below secrets.file_root.",
    )
    .low(),
    Key::new(
        PERMESSAGE_DEFLATE,
        KeyKind::Flag,
        "Whether to offer the permessage-deflate extension. twinfeed.websocket.message.bytes.max limits the decompressed size. \
         The messages that Twinfeed sends are not compressed.",
    )
    .or("false")
    .low(),
    Key::new(
        DEDUP_FIELDS_PATTERN,
        KeyKind::Text,
        "With twinfeed.dedup.mode=fields or distinct: regular expression whose groups are the part of a message that is compared. If that part \
         is JSON, the included or excluded fields apply to it. A message that does not match is compared as a whole.",
    )
    .low(),
];
