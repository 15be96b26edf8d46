//! The table of connector configuration keys: name, type, default, bounds, importance and one line of documentation.
//! `spec` validates values against it, the API answers `config/validate` from it, and the reference documentation of
//! the keys is generated from it. It holds no logic.

use super::{feed_keys::FEED_KEYS, rule_keys::RULE_KEYS};
pub use crate::deprecated::model_spec_keys::*;

/// The class name of the connector this cluster runs, and the aliases that Kafka Connect would accept for it.
pub const CONNECTOR_CLASSES: [&str; 3] =
    ["io.conduktor.connect.websocket.WebSocketSourceConnector", "WebSocketSourceConnector", "WebSocketSource"];

/// The type of a value, named as Kafka's `ConfigDef` names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyType {
    /// STRING
    Text,
    /// PASSWORD: hidden wherever it is shown.
    Password,
    /// BOOLEAN
    Flag,
    /// INT within bounds.
    Int { min: i64, max: i64 },
    /// LONG within bounds.
    Long { min: i64, max: i64 },
    /// STRING out of a list.
    Choice(&'static [&'static str]),
}

impl KeyType {
    /// Kafka's name of the type.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Text | Self::Choice(_) => "STRING",
            Self::Password => "PASSWORD",
            Self::Flag => "BOOLEAN",
            Self::Int { .. } => "INT",
            Self::Long { .. } => "LONG",
        }
    }
}

/// The importance of a key, as in Kafka's `ConfigDef`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Importance {
    High,
    Medium,
    Low,
}

/// The handling of a number that is out of bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutOfRange {
    /// An error.
    Refused,
    /// The nearest bound is used, with a warning, because the original connector accepts any number for this key.
    Clamped,
}

/// One configuration key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyDefinition {
    pub name: &'static str,
    pub kind: KeyType,
    pub required: bool,
    pub default: Option<&'static str>,
    pub importance: Importance,
    pub outside: OutOfRange,
    pub doc: &'static str,
}

pub const WEBSOCKET_URL: &str = "websocket.url";
pub const KAFKA_TOPIC: &str = "kafka.topic";
pub const SUBSCRIPTION_MESSAGE: &str = "websocket.subscription.message";
pub const RECONNECT_ENABLED: &str = "websocket.reconnect.enabled";
pub const RECONNECT_INTERVAL_MS: &str = "websocket.reconnect.interval.ms";
pub const HEADERS: &str = "websocket.headers";
pub const AUTH_TOKEN: &str = "websocket.auth.token";
pub const MESSAGE_QUEUE_SIZE: &str = "websocket.message.queue.size";
pub const CONNECTION_TIMEOUT_MS: &str = "websocket.connection.timeout.ms";
pub const RECONNECT_MAX_ATTEMPTS: &str = "websocket.reconnect.max.attempts";
pub const RECONNECT_BACKOFF_MAX_MS: &str = "websocket.reconnect.backoff.max.ms";
pub const SECONDARY_URL: &str = "twinfeed.websocket.secondary.url";
pub const SUBSCRIPTION_MESSAGES: &str = "twinfeed.websocket.subscription.messages";
pub const REDUNDANCY: &str = "twinfeed.redundancy";
pub const IDLE_TIMEOUT_MS: &str = "twinfeed.websocket.idle.timeout.ms";
pub const PING_INTERVAL_MS: &str = "twinfeed.websocket.ping.interval.ms";
pub const PONG_TIMEOUT_MS: &str = "twinfeed.websocket.pong.timeout.ms";
pub const MESSAGE_BYTES_MAX: &str = "twinfeed.websocket.message.bytes.max";
pub const UPGRADE_TIMEOUT_MS: &str = "twinfeed.websocket.upgrade.timeout.ms";
pub const BEHIND_TIMEOUT_MS: &str = "twinfeed.websocket.behind.timeout.ms";
pub const HEADERS_JSON: &str = "twinfeed.websocket.headers";
pub const TLS_CA_FILE: &str = "twinfeed.tls.ca.file";
pub const COMMIT_INTERVAL_MS: &str = "twinfeed.commit.interval.ms";
pub const BUFFER_BYTES_MAX: &str = "twinfeed.buffer.bytes.max";
pub const BUFFER_FULL: &str = "twinfeed.buffer.full";
pub const SPILL_BYTES_MAX: &str = "twinfeed.spill.bytes.max";
pub const DEDUP_SPAN_MS: &str = "twinfeed.dedup.span.ms";
pub const DEDUP_MODE: &str = "twinfeed.dedup.mode";
pub const DEDUP_FIELDS_INCLUDE: &str = "twinfeed.dedup.fields.include";
pub const DEDUP_FIELDS_EXCLUDE: &str = "twinfeed.dedup.fields.exclude";
pub const DEDUP_SEQUENCE_FIELD: &str = "twinfeed.dedup.sequence.field";
pub const DEDUP_SEQUENCE_BY: &str = "twinfeed.dedup.sequence.by";
pub const DEDUP_SEQUENCE_PREVIOUS: &str = "twinfeed.dedup.sequence.previous";
pub const DEDUP_SEQUENCE_FIRST: &str = "twinfeed.dedup.sequence.first";
pub const DEDUP_HOLDBACK_MS: &str = "twinfeed.dedup.holdback.ms";
pub const DEDUP_LOST_WAIT_MS: &str = "twinfeed.dedup.lost.wait.ms";
pub const BACKFILL_URL: &str = "twinfeed.backfill.url";
pub const BACKFILL_LIST: &str = "twinfeed.backfill.list";
pub const BACKFILL_MESSAGE: &str = "twinfeed.backfill.message";
pub const GAP_TOPIC: &str = "twinfeed.gap.topic.name";
pub const GAP_HEARTBEAT_MS: &str = "twinfeed.gap.heartbeat.interval.ms";
pub const TOPIC_FIELD: &str = "twinfeed.topic.field";
pub const TOPIC_VALUES: &str = "twinfeed.topic.values";
pub const TIMESTAMP_FIELD: &str = "twinfeed.timestamp.field";
pub const PARTITION: &str = "twinfeed.partition";
pub const TOPIC_CREATE: &str = "twinfeed.topic.create";
pub const WRITER: &str = "twinfeed.writer";
pub const CONNECTOR_CLASS: &str = "connector.class";
pub const TASKS_MAX: &str = "tasks.max";
/// Read by the transform crate, along with `transforms.*`, `predicates.*` and `*.converter`.
pub const VALUE_FORMAT: &str = "twinfeed.value.format";
pub const TRANSFORMS: &str = "transforms";
pub const ERRORS_TOLERANCE: &str = "errors.tolerance";
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
pub const DEAD_LETTER_HEADERS: &str = "errors.deadletterqueue.context.headers.enable";
pub const ERRORS_LOG_MESSAGES: &str = "errors.log.include.messages";
pub const TOPIC_GROUPS: &str = "topic.creation.groups";
pub const TOPIC_PARTITIONS: &str = "topic.creation.default.partitions";
pub const TOPIC_REPLICATION_FACTOR: &str = "topic.creation.default.replication.factor";

/// The upper bound of [`MESSAGE_BYTES_MAX`]. Shared producers are sized for it.
pub const MESSAGE_BYTES_LARGEST: usize = 64 * 1024 * 1024;

/// Prefix of the keys that only Twinfeed knows; an unknown key under it is an error.
pub const OWN_PREFIX: &str = "twinfeed.";
/// Prefix of the settings handed to the Kafka producer.
pub const PRODUCER_OVERRIDE_PREFIX: &str = "producer.override.";
/// Prefix of the topic creation settings, followed by a group name and a setting.
pub const TOPIC_CREATION_PREFIX: &str = "topic.creation.";

pub(super) const DAY_MS: i64 = 86_400_000;

pub(super) const fn key(
    name: &'static str,
    kind: KeyType,
    default: Option<&'static str>,
    doc: &'static str,
) -> KeyDefinition {
    let importance = Importance::Medium;
    KeyDefinition { name, kind, required: false, default, importance, outside: OutOfRange::Refused, doc }
}

impl KeyDefinition {
    const fn required(self) -> Self {
        Self { required: true, importance: Importance::High, ..self }
    }

    pub(super) const fn low(self) -> Self {
        Self { importance: Importance::Low, ..self }
    }

    const fn clamped(self) -> Self {
        Self { outside: OutOfRange::Clamped, ..self }
    }
}

/// The eleven keys of the Conduktor connector, with its types and defaults.
pub const CONNECTOR_KEYS: &[KeyDefinition] = &[
    key(WEBSOCKET_URL, KeyType::Text, None, "WebSocket endpoint, ws:// or wss://. May contain references, such as ${env:…}. User info is sent as basic authentication. The host may be internationalised, and \
         characters that a URL does not allow are percent-encoded.")
        .required(),
    key(KAFKA_TOPIC, KeyType::Text, None, "Topic to write to: 1 to 249 characters of a-z A-Z 0-9 . _ -, not starting with __.")
        .required(),
    key(SUBSCRIPTION_MESSAGE, KeyType::Text, None, "Text frame sent first on every connection. May contain references."),
    key(
        RECONNECT_ENABLED,
        KeyType::Flag,
        Some("true"),
        "Reconnect when a connection ends. If false, a closed connection fails the connector.",
    ),
    key(
        RECONNECT_INTERVAL_MS,
        KeyType::Long { min: 1, max: DAY_MS },
        Some("5000"),
        "Base of the reconnect backoff in milliseconds. Attempt n waits between 0 and interval x 2^(n-1), or for the server's \
         Retry-After, up to 10 min.",
    )
    .clamped(),
    key(
        HEADERS,
        KeyType::Text,
        None,
        "Headers of the upgrade request: name:value,name:value. May contain references. For a value with a comma, use \
         twinfeed.websocket.headers. A header set here replaces Twinfeed's own, such as User-Agent.",
    )
    .low(),
    key(AUTH_TOKEN, KeyType::Password, None, "Token sent as Authorization: Bearer. Use ${env:…} or ${file:…} instead of a literal value."),
    key(
        MESSAGE_QUEUE_SIZE,
        KeyType::Int { min: 1, max: 10_000_000 },
        Some("10000"),
        "Maximum number of frames queued between the socket and the writer; the queue is also limited to 1 MiB or one message. \
         Reading pauses while it is full.",
    )
    .clamped()
    .low(),
    key(
        CONNECTION_TIMEOUT_MS,
        KeyType::Long { min: 100, max: 600_000 },
        Some("30000"),
        "Timeout for the TCP connect in milliseconds, including the DNS lookup.",
    )
    .low()
    .clamped(),
    key(
        RECONNECT_MAX_ATTEMPTS,
        KeyType::Int { min: -1, max: i32::MAX as i64 },
        Some("-1"),
        "Number of consecutive failed attempts after which the connector fails; -1 and 0 mean no limit. A connection that \
         delivered no message counts as failed, however long it lasted.",
    )
    .clamped(),
    key(
        RECONNECT_BACKOFF_MAX_MS,
        KeyType::Long { min: 1, max: DAY_MS },
        Some("60000"),
        "Upper limit of the reconnect backoff in milliseconds.",
    )
    .clamped(),
];

/// The keys that Twinfeed adds.
pub const TWINFEED_KEYS: &[KeyDefinition] = &[
    key(SECONDARY_URL, KeyType::Text, None, "Endpoint of the secondary subscription. Defaults to websocket.url."),
    key(
        SUBSCRIPTION_MESSAGES,
        KeyType::Text,
        None,
        "JSON array of additional frames sent in order on every connection. Strings are sent as they are, other values as JSON.",
    ),
    key(
        HEADERS_JSON,
        KeyType::Text,
        None,
        "Additional headers of the upgrade request, as a JSON object: {\"Cookie\":\"a=b; c=d,e\"}. An array of strings repeats a \
         header. May contain references.",
    )
    .low(),
    key(
        REDUNDANCY,
        KeyType::Choice(&["triple", "dual", "single"]),
        Some("dual"),
        "Number of subscriptions. dual: two, on two nodes if there are two. single: one. triple: three, on three nodes, of which any two \
         may fail without loss, in sequence or at once.",
    ),
    key(
        IDLE_TIMEOUT_MS,
        KeyType::Long { min: 0, max: DAY_MS },
        Some("0"),
        "Reconnect after this many milliseconds without a message; 0 disables it. Pings detect dead connections regardless. Empty and \
         whitespace-only messages are keep-alives: they are not written to Kafka and do not reset this timeout.",
    ),
    key(
        BEHIND_TIMEOUT_MS,
        KeyType::Long { min: 0, max: 3_600_000 },
        Some("5000"),
        "Reconnect a subscription that has been behind the other one for this many milliseconds; 0 disables it.",
    ),
    key(
        PING_INTERVAL_MS,
        KeyType::Long { min: 0, max: 3_600_000 },
        Some("10000"),
        "Interval between WebSocket pings in milliseconds; 0 disables them.",
    ),
    key(
        PONG_TIMEOUT_MS,
        KeyType::Long { min: 100, max: 3_600_000 },
        Some("15000"),
        "Reconnect if neither a pong nor a message arrives within this many milliseconds after a ping.",
    ),
    key(
        MESSAGE_BYTES_MAX,
        KeyType::Long { min: 1024, max: MESSAGE_BYTES_LARGEST as i64 },
        Some("4194304"),
        "Maximum message size in bytes. A larger message closes the connection.",
    ),
    key(
        UPGRADE_TIMEOUT_MS,
        KeyType::Long { min: 100, max: 600_000 },
        Some("10000"),
        "Timeout in milliseconds for each of: the TLS handshake, the HTTP upgrade, the token endpoint's response, and sending a subscription \
         message.",
    ),
    key(TLS_CA_FILE, KeyType::Text, None, "Path of a PEM file on the nodes with CA certificates to trust in addition to the public CAs."),
    key(
        COMMIT_INTERVAL_MS,
        KeyType::Long { min: 2, max: 1000 },
        None,
        "Time between Kafka transactions in milliseconds. Lower values reduce consumer latency, higher values reduce broker load. Connectors \
         that share a producer use the lowest of their values. If unset: 2 ms, more when many share a producer, and up to 1 s while brokers \
         are busy. After a full transaction (10,000 records or 16 MiB) the next starts at once.",
    ),
    key(
        BUFFER_BYTES_MAX,
        KeyType::Long { min: 1_048_576, max: 68_719_476_736 },
        Some("268435456"),
        "Maximum bytes of unwritten messages that a node keeps in memory for this connector while Kafka is unavailable. Each message counts as its size plus 256 bytes.",
    ),
    key(
        BUFFER_FULL,
        KeyType::Choice(&["drop_oldest", "drop_newest", "block", "spill"]),
        Some("drop_oldest"),
        "Policy when the buffer is full. Dropped messages are reported as a gap. With block, the feed is not read until there is space again; \
         the server may then close the connection, and what it sends meanwhile is lost. With spill, messages that wait for more than a \
         second or two are stored in the data directory, where they survive a restart.",
    ),
    key(
        SPILL_BYTES_MAX,
        KeyType::Long { min: 16_777_216, max: 68_719_476_736 },
        Some("4294967296"),
        "With spill: maximum bytes that a node keeps on disk for this connector. Each message takes its size plus 45 bytes. Beyond the limit, \
         the disk keeps the oldest messages and memory the newest; those in between are dropped and reported as a gap.",
    ),
    key(
        DEDUP_SPAN_MS,
        KeyType::Long { min: 100, max: 3_600_000 },
        Some("10000"),
        "Maximum lag between the two subscriptions, in milliseconds. A stream remembers at most 262,144 messages, so at n messages per \
         second the lag is also limited to 262,144 / n seconds: 3.7 s at 70,000.",
    ),
    key(
        VALUE_FORMAT,
        KeyType::Choice(&["text", "json"]),
        Some("text"),
        "Form in which transforms see a message: text, which has no fields, or parsed JSON.",
    ),
    key(
        DEDUP_MODE,
        KeyType::Choice(&["content", "fields", "distinct", "sequence", "none"]),
        Some("content"),
        "How two messages are recognised as copies; the first to arrive is written unchanged. content: by all their bytes. fields: by the \
         values of JSON fields, for feeds that put connection-specific data into each message. distinct: also drops messages that the feed \
         itself repeats within twinfeed.dedup.span.ms, for feeds with an id in each message. sequence: by sequence number; missing numbers \
         are reported as a gap, and order can be restored. none: both subscriptions are written, for feeds that send each message to one \
         connection only. Changing the mode restarts the stream.",
    ),
    key(
        DEDUP_FIELDS_EXCLUDE,
        KeyType::Text,
        None,
        "With twinfeed.dedup.mode=fields or distinct: comma-separated JSON pointers (RFC 6901) to the fields that may differ between two copies, \
         such as /connection,/data/sent. All other fields must have equal values, regardless of order and notation. A message that is not \
         JSON is compared byte for byte.",
    ),
    key(
        DEDUP_FIELDS_INCLUDE,
        KeyType::Text,
        None,
        "The inverse of twinfeed.dedup.fields.exclude: JSON pointers to the only fields that are compared. A message that has none of them is \
         compared byte for byte. With twinfeed.dedup.mode=none, they identify a message that the server sends again.",
    )
    .low(),
    key(
        DEDUP_SEQUENCE_FIELD,
        KeyType::Text,
        None,
        "With twinfeed.dedup.mode=sequence: JSON pointer to a message's sequence number, such as /sequence or /data/u. It identifies a message \
         across connections, so it must be per feed and not per connection. A message without one is compared byte for byte.",
    ),
    key(
        DEDUP_SEQUENCE_BY,
        KeyType::Text,
        None,
        "Comma-separated JSON pointers to the fields whose values each have their own sequence, such as /product_id or /stream: a channel, a \
         symbol, or both. At most 65,536 sequences are tracked.",
    ),
    key(
        DEDUP_SEQUENCE_PREVIOUS,
        KeyType::Text,
        None,
        "JSON pointer to the previous message's sequence number, for feeds that include it, such as /data/pu. If unset, numbers must increase \
         by one.",
    )
    .low(),
    key(
        DEDUP_SEQUENCE_FIRST,
        KeyType::Text,
        None,
        "JSON pointer to the first sequence number of a message that covers a range of numbers, such as /U.",
    )
    .low(),
    key(
        DEDUP_HOLDBACK_MS,
        KeyType::Long { min: 0, max: 10_000 },
        Some("0"),
        "Maximum time in milliseconds, accurate to about 50, that a message waits for lower sequence numbers so that they are written in \
         order. 0 disables waiting.",
    )
    .low(),
    key(
        DEDUP_LOST_WAIT_MS,
        KeyType::Long { min: 100, max: 600_000 },
        Some("5000"),
        "Time in milliseconds after which a sequence number that neither subscription has delivered is reported as a gap.",
    )
    .low(),
    key(
        BACKFILL_URL,
        KeyType::Text,
        None,
        "With twinfeed.dedup.mode=sequence: URL from which to fetch missing messages once they are reported as a gap: \
         https://api.example.org/trades?symbol={channel}&fromId={from}&limit={count}. {from}, {to} and {count} describe the missing numbers, \
         and {channel} is the value at twinfeed.dedup.sequence.by. Fetched messages are written after later ones, with subscription number 0. \
         May contain references.",
    )
    .low(),
    key(
        BACKFILL_LIST,
        KeyType::Text,
        None,
        "JSON pointer to the list of messages in the backfill response, such as /data/trades. If unset, the response is the list.",
    )
    .low(),
    key(
        BACKFILL_MESSAGE,
        KeyType::Text,
        None,
        "Template that converts each item of the backfill list into a feed message: {\"s\":\"{channel}\",\"t\":{{/id}},\"p\":{{/price}}}. A JSON \
         pointer in double braces copies that field verbatim. If unset, items are used unchanged.",
    )
    .low(),
    key(
        GAP_TOPIC,
        KeyType::Text,
        None,
        "Topic for gap reports. Each event about messages that are, may be, or were missing is written there as a JSON object, in the same \
         transaction as the records around it.",
    )
    .low(),
    key(
        GAP_HEARTBEAT_MS,
        KeyType::Long { min: 1_000, max: DAY_MS },
        None,
        "After this many milliseconds without a record, a notice in the gap topic says through which time the stream is complete, so that \
         consumers can tell a quiet feed from a dead one. If unset, no such notices are written.",
    )
    .low(),
    key(
        TOPIC_FIELD,
        KeyType::Text,
        None,
        "JSON pointer to the field whose value selects a message's topic from twinfeed.topic.values, such as /s.",
    )
    .low(),
    key(
        TOPIC_VALUES,
        KeyType::Text,
        None,
        "JSON object that maps values of twinfeed.topic.field to topics: {\"BTCUSDT\":\"trades-btc\",\"ETHUSDT\":\"trades-eth\"}. Other messages \
         go to kafka.topic. Transforms see the topic chosen here.",
    )
    .low(),
    key(
        TIMESTAMP_FIELD,
        KeyType::Text,
        None,
        "JSON pointer to the field used as the record timestamp, such as /E: an RFC 3339 string, or seconds, milliseconds, microseconds or \
         nanoseconds since 1970, detected by magnitude. If unset, or if a message has no such time, the receive time is used. A timestamp \
         is never later than the receive time.",
    )
    .low(),
    key(
        PARTITION,
        KeyType::Text,
        None,
        "Partition of records without a key. A number: that partition. stream: one partition, chosen by the hash of the connector's name. \
         spread: all partitions in turn, which gives up the order. If unset, partition 0.",
    )
    .low(),
    key(TOPIC_CREATE, KeyType::Flag, Some("true"), "Create the topic if it does not exist."),
    key(
        WRITER,
        KeyType::Choice(&["shared", "own"]),
        Some("shared"),
        "Whether the connector may share its Kafka producer with others. Connectors that share one move between nodes together and \
         share transactions. A connector with producer.override.* always has its own.",
    ),
];

/// Framework keys that have an effect here.
pub const FRAMEWORK_KEYS: &[KeyDefinition] = &[
    key("name", KeyType::Text, None, "Name of the connector.").required(),
    key(CONNECTOR_CLASS, KeyType::Text, None, "Class of the connector. All aliases refer to the same class.").required(),
    key(TASKS_MAX, KeyType::Int { min: 1, max: i32::MAX as i64 }, Some("1"), "Accepted for compatibility; a connector is always one stream."),
    key(
        TOPIC_GROUPS,
        KeyType::Text,
        None,
        "Comma-separated names of topic groups. topic.creation.GROUP.include and .exclude list regular expressions that match whole topic \
         names. A topic is created with the settings of its first matching group, or of default if none matches. .partitions and \
         .replication.factor fall back to those of default; other settings, such as .retention.ms, do not.",
    )
    .low(),
    key(
        TOPIC_PARTITIONS,
        KeyType::Int { min: -1, max: 10_000 },
        Some("-1"),
        "Number of partitions of a created topic; -1 uses the broker's default. twinfeed.partition places records without a key.",
    ),
    key(
        TOPIC_REPLICATION_FACTOR,
        KeyType::Int { min: -1, max: 32_767 },
        Some("-1"),
        "Replication factor of a created topic; -1 uses the broker's default.",
    ),
    key(
        ERRORS_TOLERANCE,
        KeyType::Choice(&["none", "all"]),
        Some("none"),
        "Handling of a message on which a transform or converter fails. none: the connector fails, and buffers messages until its configuration \
         is fixed or its buffer is full. all: the message goes to the dead letter queue, or is skipped if there is none; it is counted and \
         reported as an event. If this key is set, it also applies to a record that is too large for its topic, which is otherwise skipped.",
    ),
    key(ERRORS_LOG_MESSAGES, KeyType::Flag, Some("false"), "Whether errors about a failed message may quote the message.").low(),
    key(
        DEAD_LETTER_TOPIC,
        KeyType::Text,
        None,
        "Dead letter topic for failed messages, which are written unchanged in the same transaction as the other records. Needs \
         errors.tolerance=all. It is created like the connector's own topic.",
    ),
    key(
        DEAD_LETTER_HEADERS,
        KeyType::Flag,
        Some("false"),
        "Whether dead letters get headers that describe the error: __connect.errors.stage, .class.name, .exception.class.name, \
         .exception.message, .connector.name and .task.id.",
    ),
];

/// Returns all keys that have an effect.
pub fn all() -> impl Iterator<Item = &'static KeyDefinition> {
    CONNECTOR_KEYS.iter().chain(TWINFEED_KEYS).chain(FEED_KEYS).chain(RULE_KEYS).chain(FRAMEWORK_KEYS)
}

/// Returns the definition of `name`, if that key has an effect.
pub fn definition(name: &str) -> Option<&'static KeyDefinition> {
    all().find(|key| key.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_lies_within_its_bounds_and_names_are_unique() {
        let all: Vec<_> = all().collect();
        for key in &all {
            assert_eq!(all.iter().filter(|other| other.name == key.name).count(), 1, "{}", key.name);
            if let (KeyType::Int { min, max } | KeyType::Long { min, max }, Some(default)) = (key.kind, key.default) {
                let default: i64 = default.parse().expect("a number");
                assert!((min..=max).contains(&default), "{}", key.name);
            }
        }
        assert_eq!(CONNECTOR_KEYS.len(), 11, "the eleven keys of the connector that is replaced");
    }
}
