//! The table of connector configuration keys: name, type, default, bounds, importance and one line of documentation.
//! `spec` checks values against it, the API answers `config/validate` from it, and the reference documentation of the
//! keys is generated from it. It decides nothing itself.

use super::feed_keys::FEED_KEYS;

/// The class name of the connector this cluster runs, and the aliases that Kafka Connect would accept for it.
pub const CONNECTOR_CLASSES: [&str; 3] =
    ["io.conduktor.connect.websocket.WebSocketSourceConnector", "WebSocketSourceConnector", "WebSocketSource"];

/// The type of a value, named as Kafka's `ConfigDef` names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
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

impl Kind {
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

/// How much an operator should care.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Importance {
    High,
    Medium,
    Low,
}

/// What happens to a number outside of its bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outside {
    /// An error.
    Refused,
    /// The nearest bound is taken, with a warning: the original connector accepts any number for this key.
    Clamped,
}

/// One configuration key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyDefinition {
    pub name: &'static str,
    pub kind: Kind,
    pub required: bool,
    pub default: Option<&'static str>,
    pub importance: Importance,
    pub outside: Outside,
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
pub const TOPIC_FIELD: &str = "twinfeed.topic.field";
pub const TOPIC_VALUES: &str = "twinfeed.topic.values";
pub const TIMESTAMP_FIELD: &str = "twinfeed.timestamp.field";
pub const TOPIC_CREATE: &str = "twinfeed.topic.create";
pub const WRITER: &str = "twinfeed.writer";
pub const CONNECTOR_CLASS: &str = "connector.class";
pub const TASKS_MAX: &str = "tasks.max";
/// Read by the crate of transforms, with `transforms.*`, `predicates.*` and `*.converter`.
pub const VALUE_FORMAT: &str = "twinfeed.value.format";
pub const TRANSFORMS: &str = "transforms";
pub const ERRORS_TOLERANCE: &str = "errors.tolerance";
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
pub const DEAD_LETTER_HEADERS: &str = "errors.deadletterqueue.context.headers.enable";
pub const ERRORS_LOG_MESSAGES: &str = "errors.log.include.messages";
pub const TOPIC_GROUPS: &str = "topic.creation.groups";
pub const TOPIC_PARTITIONS: &str = "topic.creation.default.partitions";
pub const TOPIC_REPLICATION_FACTOR: &str = "topic.creation.default.replication.factor";

/// The most that [`MESSAGE_BYTES_MAX`] can be: producers that many connectors share are made for it.
pub const MESSAGE_BYTES_LARGEST: usize = 64 * 1024 * 1024;

/// Prefix of the keys that only Twinfeed knows; an unknown key under it is an error.
pub const OWN_PREFIX: &str = "twinfeed.";
/// Prefix of the settings handed to the Kafka producer.
pub const PRODUCER_OVERRIDE_PREFIX: &str = "producer.override.";
/// Prefix of what is said about topics that are created: the name of a group follows, and a setting.
pub const TOPIC_CREATION_PREFIX: &str = "topic.creation.";

pub(super) const DAY_MS: i64 = 86_400_000;

pub(super) const fn key(
    name: &'static str,
    kind: Kind,
    default: Option<&'static str>,
    doc: &'static str,
) -> KeyDefinition {
    let importance = Importance::Medium;
    KeyDefinition { name, kind, required: false, default, importance, outside: Outside::Refused, doc }
}

impl KeyDefinition {
    const fn required(self) -> Self {
        Self { required: true, importance: Importance::High, ..self }
    }

    pub(super) const fn low(self) -> Self {
        Self { importance: Importance::Low, ..self }
    }

    const fn clamped(self) -> Self {
        Self { outside: Outside::Clamped, ..self }
    }
}

/// The eleven keys of the Conduktor connector, with its types and defaults.
pub const CONNECTOR_KEYS: &[KeyDefinition] = &[
    key(WEBSOCKET_URL, Kind::Text, None, "WebSocket endpoint, ws:// or wss://. May contain references, such as ${env:…}. User info is sent as basic authentication. A host may be in any script; what a URL \
         may not hold is percent-encoded.")
        .required(),
    key(KAFKA_TOPIC, Kind::Text, None, "Topic to write to: 1 to 249 of a-z A-Z 0-9 . _ -, not starting with __.")
        .required(),
    key(SUBSCRIPTION_MESSAGE, Kind::Text, None, "Text frame sent first on every connection. May contain references."),
    key(
        RECONNECT_ENABLED,
        Kind::Flag,
        Some("true"),
        "Connect again when a connection ends. If false, the end of one is a failure of the connector.",
    ),
    key(
        RECONNECT_INTERVAL_MS,
        Kind::Long { min: 1, max: DAY_MS },
        Some("5000"),
        "Base of the reconnect backoff in milliseconds; attempt n waits 0 to interval x 2^(n-1), or as long as the \
         server's Retry-After says, 10 min at most.",
    )
    .clamped(),
    key(
        HEADERS,
        Kind::Text,
        None,
        "Request headers of the upgrade: name:value,name:value. May contain references. A value cannot hold a comma here; \
         it can in twinfeed.websocket.headers. One that is given takes the place of Twinfeed's own, such as User-Agent.",
    )
    .low(),
    key(AUTH_TOKEN, Kind::Password, None, "Sent as Authorization: Bearer. Give ${env:…} or ${file:…}, not the token."),
    key(
        MESSAGE_QUEUE_SIZE,
        Kind::Int { min: 1, max: 10_000_000 },
        Some("10000"),
        "Frames that may wait between the socket and the writer, and at most 1 MiB or one message of them. A full queue \
         stops the reading.",
    )
    .clamped()
    .low(),
    key(
        CONNECTION_TIMEOUT_MS,
        Kind::Long { min: 100, max: 600_000 },
        Some("30000"),
        "Limit of the TCP connect in milliseconds, name lookup included.",
    )
    .low()
    .clamped(),
    key(
        RECONNECT_MAX_ATTEMPTS,
        Kind::Int { min: -1, max: i32::MAX as i64 },
        Some("-1"),
        "Consecutive failed attempts after which the connector fails; -1 and 0 mean no limit. A connection that brought \
         no message is one, however long it lived.",
    )
    .clamped(),
    key(
        RECONNECT_BACKOFF_MAX_MS,
        Kind::Long { min: 1, max: DAY_MS },
        Some("60000"),
        "Upper limit of the reconnect backoff in milliseconds.",
    )
    .clamped(),
];

/// The keys that Twinfeed adds.
pub const TWINFEED_KEYS: &[KeyDefinition] = &[
    key(SECONDARY_URL, Kind::Text, None, "Endpoint of the secondary subscription; by default the same as the first."),
    key(
        SUBSCRIPTION_MESSAGES,
        Kind::Text,
        None,
        "JSON array of further frames sent on every connection, in order; strings as they are, other values as JSON.",
    ),
    key(
        HEADERS_JSON,
        Kind::Text,
        None,
        "Further request headers of the upgrade as a JSON object: {\"Cookie\":\"a=b; c=d,e\"}; an array of texts repeats a \
         header. May contain references.",
    )
    .low(),
    key(
        REDUNDANCY,
        Kind::Choice(&["triple", "dual", "single"]),
        Some("dual"),
        "Two subscriptions, on two nodes where there are two, or one; or three, on three nodes, of which any two may fail, one after the \
         other or at once, without a loss.",
    ),
    key(
        IDLE_TIMEOUT_MS,
        Kind::Long { min: 0, max: DAY_MS },
        Some("0"),
        "Reconnect when no message came for so long, in milliseconds; 0 never. Pings find dead connections anyway. Empty \
         messages, and text of white space alone, are keep-alives: never records, and no message here.",
    ),
    key(
        BEHIND_TIMEOUT_MS,
        Kind::Long { min: 0, max: 3_600_000 },
        Some("5000"),
        "Reconnect when a subscription has lacked for so long what its twin has delivered, in milliseconds; 0 never.",
    ),
    key(
        PING_INTERVAL_MS,
        Kind::Long { min: 0, max: 3_600_000 },
        Some("10000"),
        "Interval of own pings in milliseconds; 0 sends none.",
    ),
    key(
        PONG_TIMEOUT_MS,
        Kind::Long { min: 100, max: 3_600_000 },
        Some("15000"),
        "Reconnect when a ping brought neither pong nor message for so long, in milliseconds.",
    ),
    key(
        MESSAGE_BYTES_MAX,
        Kind::Long { min: 1024, max: MESSAGE_BYTES_LARGEST as i64 },
        Some("4194304"),
        "Largest message in bytes; a larger one ends the connection.",
    ),
    key(
        UPGRADE_TIMEOUT_MS,
        Kind::Long { min: 100, max: 600_000 },
        Some("10000"),
        "Limit of the TLS handshake, of the HTTP upgrade, of a token server's answer, and until the server takes a subscription message, each, in \
         milliseconds.",
    ),
    key(TLS_CA_FILE, Kind::Text, None, "PEM file on the nodes with authorities to trust besides the public ones."),
    key(
        COMMIT_INTERVAL_MS,
        Kind::Long { min: 2, max: 1000 },
        None,
        "Time between Kafka transactions in milliseconds: smaller is faster for readers, larger cheaper for brokers. Connectors that share \
         a producer go by the shortest that one of them asks for. Without it: 2 ms, more where many share one, and up to 1 s while \
         brokers are busy. A transaction that is full (10,000 records or 16 MiB) is followed by the next at once.",
    ),
    key(
        BUFFER_BYTES_MAX,
        Kind::Long { min: 1_048_576, max: 68_719_476_736 },
        Some("268435456"),
        "Bytes of unwritten messages a node keeps in memory for this connector while Kafka is away; each counts 256 more than it has.",
    ),
    key(
        BUFFER_FULL,
        Kind::Choice(&["drop_oldest", "drop_newest", "block", "spill"]),
        Some("drop_oldest"),
        "What happens once that limit is reached. Messages that are dropped are reported as a gap. With block the feed is not read until there \
         is room again: its server may end the connection, and what it sends meanwhile is missing then. With spill, what \
         waits for more than a second or two is kept in the data directory, where it outlives a restart.",
    ),
    key(
        SPILL_BYTES_MAX,
        Kind::Long { min: 16_777_216, max: 68_719_476_736 },
        Some("4294967296"),
        "With spill: bytes a node keeps on disk for this connector; a message takes 45 more than it has. Beyond it the disk keeps the oldest \
         messages and memory the newest; those in between are dropped and reported as a gap.",
    ),
    key(
        DEDUP_SPAN_MS,
        Kind::Long { min: 100, max: 3_600_000 },
        Some("10000"),
        "How far the two subscriptions may lag behind each other, in milliseconds. A stream remembers 262,144 messages at \
         most, so at a rate of n messages a second no further than 262,144 / n seconds: 3.7 s at 70,000.",
    ),
    key(
        VALUE_FORMAT,
        Kind::Choice(&["text", "json"]),
        Some("text"),
        "What transforms see of a message: its text, which has no fields, or what its JSON holds.",
    ),
    key(
        DEDUP_MODE,
        Kind::Choice(&["content", "fields", "distinct", "sequence"]),
        Some("content"),
        "What makes two messages copies of one: all their bytes, or the values of JSON fields, for feeds that put something of the \
         connection into each message. The first copy to arrive is written, as it came. With distinct, what comes again within \
         twinfeed.dedup.span.ms is not written again, though the feed itself repeats it: for feeds with an id in each message. With sequence \
         the number of a message counts, what is missing between two numbers is a gap, and order can be restored. A change begins the stream \
         anew.",
    ),
    key(
        DEDUP_FIELDS_EXCLUDE,
        Kind::Text,
        None,
        "With twinfeed.dedup.mode=fields or distinct: JSON pointers (RFC 6901), comma-separated, to what may differ between two copies, such as \
         /connection,/data/sent. All else has to be equal by value, in whatever order and notation. What is no JSON is compared \
         byte for byte.",
    ),
    key(
        DEDUP_FIELDS_INCLUDE,
        Kind::Text,
        None,
        "The same the other way round: pointers to the only fields that are compared. A message that has none of them is compared \
         byte for byte.",
    )
    .low(),
    key(
        DEDUP_SEQUENCE_FIELD,
        Kind::Text,
        None,
        "With twinfeed.dedup.mode=sequence: JSON pointer to the number of a message, such as /sequence or /data/u. Numbers have to be the feed's, \
         not a connection's: it identifies a message across connections. A message without one is compared byte for byte.",
    ),
    key(
        DEDUP_SEQUENCE_BY,
        Kind::Text,
        None,
        "JSON pointers, comma-separated, to what is counted by itself, such as /product_id or /stream: a channel, a symbol, \
         or both. 65,536 of them are watched at most.",
    ),
    key(
        DEDUP_SEQUENCE_PREVIOUS,
        Kind::Text,
        None,
        "JSON pointer to the number of the message before, for feeds that name it, such as /data/pu. Without it each number is one more than the \
         one before.",
    )
    .low(),
    key(
        DEDUP_SEQUENCE_FIRST,
        Kind::Text,
        None,
        "JSON pointer to the first of the numbers that a message stands for, where it stands for several, such as /U.",
    )
    .low(),
    key(
        DEDUP_HOLDBACK_MS,
        Kind::Long { min: 0, max: 10_000 },
        Some("0"),
        "How long a message may wait for those with smaller numbers, in milliseconds, so that they are written in order; give or take 50. 0: it \
         does not wait.",
    )
    .low(),
    key(
        DEDUP_LOST_WAIT_MS,
        Kind::Long { min: 100, max: 600_000 },
        Some("5000"),
        "After how long a number that neither subscription has brought is reported as a gap, in milliseconds.",
    )
    .low(),
    key(
        BACKFILL_URL,
        Kind::Text,
        None,
        "With twinfeed.dedup.mode=sequence: where to ask for messages that neither subscription has brought, once they are reported as a gap: \
         https://api.example.org/trades?symbol={channel}&fromId={from}&limit={count}. {from}, {to} and {count} stand for the missing numbers, \
         {channel} for the value at twinfeed.dedup.sequence.by. What is found is written behind later messages, as of subscription 0. May \
         contain references.",
    )
    .low(),
    key(
        BACKFILL_LIST,
        Kind::Text,
        None,
        "JSON pointer to the list of messages in the answer, such as /data/trades. Without it the answer is the list.",
    )
    .low(),
    key(
        BACKFILL_MESSAGE,
        Kind::Text,
        None,
        "What becomes of each of the list, so that it is a message of the feed: {\"s\":\"{channel}\",\"t\":{{/id}},\"p\":{{/price}}}. A JSON \
         pointer in double braces takes a member over, as it is written there. Without it each is taken as it is.",
    )
    .low(),
    key(
        GAP_TOPIC,
        Kind::Text,
        None,
        "Topic that is told what is missing: each event that says that messages are, may be, or were missing, as a JSON object, in a \
         transaction with the records around it.",
    )
    .low(),
    key(
        TOPIC_FIELD,
        Kind::Text,
        None,
        "JSON pointer to the value that says which topic of twinfeed.topic.values a message goes to, such as /s.",
    )
    .low(),
    key(
        TOPIC_VALUES,
        Kind::Text,
        None,
        "Topics by that value, as a JSON object: {\"BTCUSDT\":\"trades-btc\",\"ETHUSDT\":\"trades-eth\"}. What has no value of these goes to \
         kafka.topic. Transforms see the topic that is chosen here.",
    )
    .low(),
    key(
        TIMESTAMP_FIELD,
        Kind::Text,
        None,
        "JSON pointer to the time of a message, such as /E, for the timestamp of its record: seconds, milliseconds, microseconds or nanoseconds \
         since 1970, told apart by their size, or a text as in RFC 3339. Without it, and where there is none, a record has the time at which its \
         message was read; it never has a later one.",
    )
    .low(),
    key(TOPIC_CREATE, Kind::Flag, Some("true"), "Create the topic if it does not exist."),
    key(
        WRITER,
        Kind::Choice(&["shared", "own"]),
        Some("shared"),
        "Whether the connector may share its Kafka producer with others: they move to another node together, and their \
         records go into common transactions. One with producer.override.* always has its own.",
    ),
];

/// Framework keys that have an effect here.
pub const FRAMEWORK_KEYS: &[KeyDefinition] = &[
    key("name", Kind::Text, None, "Name of the connector.").required(),
    key(CONNECTOR_CLASS, Kind::Text, None, "Class of the connector; all aliases mean this one.").required(),
    key(TASKS_MAX, Kind::Int { min: 1, max: i32::MAX as i64 }, Some("1"), "Accepted; a connector is one stream."),
    key(
        TOPIC_GROUPS,
        Kind::Text,
        None,
        "Names of groups of topics, comma-separated. topic.creation.GROUP.include and .exclude list regular expressions for whole names of \
         topics; the first group that a topic is in says how it is made, and default does for all others. .partitions and \
         .replication.factor are those of default where a group gives none; further settings, such as .retention.ms, are each group's own.",
    )
    .low(),
    key(
        TOPIC_PARTITIONS,
        Kind::Int { min: -1, max: 10_000 },
        Some("-1"),
        "Partitions of a created topic; -1 takes the broker's default. Records go to partition 0, to keep their order.",
    ),
    key(
        TOPIC_REPLICATION_FACTOR,
        Kind::Int { min: -1, max: 32_767 },
        Some("-1"),
        "Replicas of a created topic; -1 takes the broker's default.",
    ),
    key(
        ERRORS_TOLERANCE,
        Kind::Choice(&["none", "all"]),
        Some("none"),
        "What becomes of a message that transforms or converters fail with. none: the connector fails, and keeps what comes until its \
         configuration is mended or its buffer is full. all: it goes to the dead letter queue, or is left out without one; counted, and an event.",
    ),
    key(ERRORS_LOG_MESSAGES, Kind::Flag, Some("false"), "Whether what is said of such a message may quote it.").low(),
    key(
        DEAD_LETTER_TOPIC,
        Kind::Text,
        None,
        "Topic for such messages, as they came, in the transaction of the others. Needs errors.tolerance=all. It is made like the connector's \
         own.",
    ),
    key(
        DEAD_LETTER_HEADERS,
        Kind::Flag,
        Some("false"),
        "Whether headers of a dead letter say what was wrong: __connect.errors.stage, .class.name, .exception.class.name, .exception.message, \
         .connector.name and .task.id.",
    ),
];

/// All keys with an effect.
pub fn all() -> impl Iterator<Item = &'static KeyDefinition> {
    CONNECTOR_KEYS.iter().chain(TWINFEED_KEYS).chain(FEED_KEYS).chain(FRAMEWORK_KEYS)
}

/// The definition of `name`, if it is a key with an effect.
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
            if let (Kind::Int { min, max } | Kind::Long { min, max }, Some(default)) = (key.kind, key.default) {
                let default: i64 = default.parse().expect("a number");
                assert!((min..=max).contains(&default), "{}", key.name);
            }
        }
        assert_eq!(CONNECTOR_KEYS.len(), 11, "the eleven keys of the connector that is replaced");
    }
}
