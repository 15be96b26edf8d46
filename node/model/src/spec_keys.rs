//! The names of the WebSocket source's keys, and the definitions of the general ones. `feed_keys`, `rule_keys` and
//! `framework_keys` define the others, and `classes` lists all four tables.

pub use twinfeed_config::Importance;
use twinfeed_config::{Key, KeyKind, References, Secrecy};

pub use super::deprecated::spec_keys::*;

/// The class name of the WebSocket source, and the aliases that Kafka Connect would accept for it.
pub const CONNECTOR_CLASSES: [&str; 3] =
    ["io.conduktor.connect.websocket.WebSocketSourceConnector", "WebSocketSourceConnector", "WebSocketSource"];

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

/// The eleven keys of the Conduktor connector, with its types and defaults.
pub(super) const CONDUKTOR_TABLE: &[Key] = &[
    Key::new(
        WEBSOCKET_URL,
        KeyKind::Text,
        "WebSocket endpoint, ws:// or wss://. May contain references, such as ${env:…}. User info is sent as basic authentication. The host may be internationalised, and \
         characters that a URL does not allow are percent-encoded.",
    )
    .required()
    .secrecy(Secrecy::Url)
    .references(References::UpgradeTemplate),
    Key::new(
        KAFKA_TOPIC,
        KeyKind::Text,
        "Topic to write to: 1 to 249 characters of a-z A-Z 0-9 . _ -, not starting with __.",
    )
    .required(),
    Key::new(SUBSCRIPTION_MESSAGE, KeyKind::Text, "Text frame sent first on every connection. May contain references.")
        .secrecy(Secrecy::Message)
        .references(References::Template),
    Key::new(
        RECONNECT_ENABLED,
        KeyKind::Flag,
        "Reconnect when a connection ends. If false, a closed connection fails the connector.",
    )
    .or("true"),
    Key::new(
        RECONNECT_INTERVAL_MS,
        KeyKind::Number { min: 1, max: DAY_MS },
        "Base of the reconnect backoff in milliseconds. Attempt n waits between 0 and interval x 2^(n-1), or for the server's \
         Retry-After, up to 10 min.",
    )
    .or("5000")
    .long()
    .clamped(),
    Key::new(
        HEADERS,
        KeyKind::Text,
        "Headers of the upgrade request: name:value,name:value. May contain references. For a value with a comma, use \
         twinfeed.websocket.headers. A header set here replaces Twinfeed's own, such as User-Agent.",
    )
    .low()
    .secrecy(Secrecy::HeaderPairs)
    .references(References::UpgradeTemplate),
    Key::new(
        AUTH_TOKEN,
        KeyKind::Password,
        "Token sent as Authorization: Bearer. Use ${env:…} or ${file:…} instead of a literal value.",
    )
    .references(References::UpgradeTemplate),
    Key::new(
        MESSAGE_QUEUE_SIZE,
        KeyKind::Number { min: 1, max: 10_000_000 },
        "Maximum number of frames queued between the socket and the writer; the queue is also limited to 1 MiB or one message. \
         Reading pauses while it is full.",
    )
    .or("10000")
    .clamped()
    .low(),
    Key::new(
        CONNECTION_TIMEOUT_MS,
        KeyKind::Number { min: 100, max: 600_000 },
        "Timeout for the TCP connect in milliseconds, including the DNS lookup.",
    )
    .or("30000")
    .long()
    .low()
    .clamped(),
    Key::new(
        RECONNECT_MAX_ATTEMPTS,
        KeyKind::Number { min: -1, max: i32::MAX as i64 },
        "Number of consecutive failed attempts after which the connector fails; -1 and 0 mean no limit. A connection that \
         delivered no message counts as failed, however long it lasted.",
    )
    .or("-1")
    .clamped(),
    Key::new(
        RECONNECT_BACKOFF_MAX_MS,
        KeyKind::Number { min: 1, max: DAY_MS },
        "Upper limit of the reconnect backoff in milliseconds.",
    )
    .or("60000")
    .long()
    .clamped(),
];

/// The keys that Twinfeed adds.
pub(super) const TWINFEED_TABLE: &[Key] = &[
    Key::new(SECONDARY_URL, KeyKind::Text, "Endpoint of the secondary subscription. Defaults to websocket.url.")
        .secrecy(Secrecy::Url)
        .references(References::UpgradeTemplate),
    Key::new(
        SUBSCRIPTION_MESSAGES,
        KeyKind::Text,
        "JSON array of additional frames sent in order on every connection. Strings are sent as they are, other values as JSON.",
    )
    .secrecy(Secrecy::Messages)
    .references(References::Template),
    Key::new(
        HEADERS_JSON,
        KeyKind::Text,
        "Additional headers of the upgrade request, as a JSON object: {\"Cookie\":\"a=b; c=d,e\"}. An array of strings repeats a \
         header. May contain references.",
    )
    .low()
    .secrecy(Secrecy::HeaderObject)
    .references(References::UpgradeTemplate),
    // The replicated state machine compares this value, and must decide the same way on nodes of earlier releases.
    Key::new(
        REDUNDANCY,
        KeyKind::Choice(&["triple", "dual", "single"]),
        "Number of subscriptions. dual: two, on two nodes if there are two. single: one. triple: three, on three nodes, of which any two \
         may fail without loss, in sequence or at once.",
    )
    .or("dual")
    .case_sensitive(),
    Key::new(
        IDLE_TIMEOUT_MS,
        KeyKind::Number { min: 0, max: DAY_MS },
        "Reconnect after this many milliseconds without a message; 0 disables it. Pings detect dead connections regardless. Empty and \
         whitespace-only messages are keep-alives: they are not written to Kafka and do not reset this timeout.",
    )
    .or("0")
    .long(),
    Key::new(
        BEHIND_TIMEOUT_MS,
        KeyKind::Number { min: 0, max: 3_600_000 },
        "Reconnect a subscription that has been behind the other one for this many milliseconds; 0 disables it.",
    )
    .or("5000")
    .long(),
    Key::new(
        PING_INTERVAL_MS,
        KeyKind::Number { min: 0, max: 3_600_000 },
        "Interval between WebSocket pings in milliseconds; 0 disables them.",
    )
    .or("10000")
    .long(),
    Key::new(
        PONG_TIMEOUT_MS,
        KeyKind::Number { min: 100, max: 3_600_000 },
        "Reconnect if neither a pong nor a message arrives within this many milliseconds after a ping.",
    )
    .or("15000")
    .long(),
    Key::new(
        MESSAGE_BYTES_MAX,
        KeyKind::Number { min: 1024, max: MESSAGE_BYTES_LARGEST as i64 },
        "Maximum message size in bytes. A larger message closes the connection.",
    )
    .or("4194304")
    .long(),
    Key::new(
        UPGRADE_TIMEOUT_MS,
        KeyKind::Number { min: 100, max: 600_000 },
        "Timeout in milliseconds for each of: the TLS handshake, the HTTP upgrade, the token endpoint's response, and sending a subscription \
         message.",
    )
    .or("10000")
    .long(),
    Key::new(
        TLS_CA_FILE,
        KeyKind::Text,
        "Path of a PEM file on the nodes with CA certificates to trust in addition to the public CAs. \
         The server's certificate must name the host as a subject alternative name.",
    ),
    Key::new(
        COMMIT_INTERVAL_MS,
        KeyKind::Number { min: 2, max: 1000 },
        "Time between Kafka transactions in milliseconds. Lower values reduce consumer latency, higher values save CPU time and broker load. \
         Connectors that share a producer use the lowest of their values. If unset: 2 ms, more when many share a producer, and up to 1 s \
         while brokers are busy. After a full transaction (10,000 records or 16 MiB) the next starts at once.",
    )
    .long(),
    Key::new(
        BUFFER_BYTES_MAX,
        KeyKind::Number { min: 1_048_576, max: 68_719_476_736 },
        "Maximum bytes of unwritten messages that a node keeps in memory for this connector while Kafka is unavailable. Each message counts as its size plus 256 bytes.",
    )
    .or("268435456"),
    Key::new(
        BUFFER_FULL,
        KeyKind::Choice(&["drop_oldest", "drop_newest", "block", "spill"]),
        "Policy when the buffer is full. Dropped messages are reported as a gap. With block, the feed is not read until there is space again; \
         the server may then close the connection, and what it sends meanwhile is lost. With spill, messages that wait for more than a \
         second or two are stored in the data directory, where they survive a restart. \
         With block, reading resumes when half of the buffer is free.",
    )
    .or("drop_oldest"),
    Key::new(
        SPILL_BYTES_MAX,
        KeyKind::Number { min: 16_777_216, max: 68_719_476_736 },
        "With spill: maximum bytes that a node keeps on disk for this connector. Each message takes its size plus 45 bytes. Beyond the limit, \
         the disk keeps the oldest messages and memory the newest; those in between are dropped and reported as a gap.",
    )
    .or("4294967296"),
    Key::new(
        DEDUP_SPAN_MS,
        KeyKind::Number { min: 100, max: 3_600_000 },
        "Maximum lag between the two subscriptions, in milliseconds. A stream remembers at most 262,144 messages, so at n messages per \
         second the lag is also limited to 262,144 / n seconds: 3.7 s at 70,000.",
    )
    .or("10000")
    .long(),
    twinfeed_transform::VALUE_FORMAT_KEY,
    Key::new(
        DEDUP_MODE,
        KeyKind::Choice(&["content", "fields", "distinct", "sequence", "none"]),
        "How two messages are recognised as copies; the first to arrive is written unchanged. content: by all their bytes. fields: by the \
         values of JSON fields, for feeds that put connection-specific data into each message. distinct: also drops messages that the feed \
         itself repeats within twinfeed.dedup.span.ms, for feeds with an id in each message. sequence: by sequence number; missing numbers \
         are reported as a gap, and order can be restored. none: both subscriptions are written, for feeds that send each message to one \
         connection only. Changing the mode restarts the stream.",
    )
    .or("content"),
    Key::new(
        DEDUP_FIELDS_EXCLUDE,
        KeyKind::Text,
        "With twinfeed.dedup.mode=fields or distinct: comma-separated JSON pointers (RFC 6901) to the fields that may differ between two copies, \
         such as /connection,/data/sent. All other fields must have equal values, regardless of order and notation. A message that is not \
         JSON is compared byte for byte.",
    ),
    Key::new(
        DEDUP_FIELDS_INCLUDE,
        KeyKind::Text,
        "The inverse of twinfeed.dedup.fields.exclude: JSON pointers to the only fields that are compared. A message that has none of them is \
         compared byte for byte. With twinfeed.dedup.mode=none, they identify a message that the server sends again.",
    )
    .low(),
    Key::new(
        DEDUP_SEQUENCE_FIELD,
        KeyKind::Text,
        "With twinfeed.dedup.mode=sequence: JSON pointer to a message's sequence number, such as /sequence or /data/u. It identifies a message \
         across connections, so it must be per feed and not per connection. A message without one is compared byte for byte. \
         The number must be a whole number below 2^64, or a string of its digits.",
    ),
    Key::new(
        DEDUP_SEQUENCE_BY,
        KeyKind::Text,
        "Comma-separated JSON pointers to the fields whose values each have their own sequence, such as /product_id or /stream: a channel, a \
         symbol, or both. At most 65,536 sequences are tracked.",
    ),
    Key::new(
        DEDUP_SEQUENCE_PREVIOUS,
        KeyKind::Text,
        "JSON pointer to the previous message's sequence number, for feeds that include it, such as /data/pu. If unset, numbers must increase \
         by one.",
    )
    .low(),
    Key::new(
        DEDUP_SEQUENCE_FIRST,
        KeyKind::Text,
        "JSON pointer to the first sequence number of a message that covers a range of numbers, such as /U.",
    )
    .low(),
    Key::new(
        DEDUP_HOLDBACK_MS,
        KeyKind::Number { min: 0, max: 10_000 },
        "Maximum time in milliseconds, accurate to about 50, that a message waits for lower sequence numbers so that they are written in \
         order. 0 disables waiting.",
    )
    .or("0")
    .long()
    .low(),
    Key::new(
        DEDUP_LOST_WAIT_MS,
        KeyKind::Number { min: 100, max: 600_000 },
        "Time in milliseconds after which a sequence number that neither subscription has delivered is reported as a gap.",
    )
    .or("5000")
    .long()
    .low(),
    Key::new(
        BACKFILL_URL,
        KeyKind::Text,
        "URL of the provider's archive, from which gaps are filled: https://api.example.org/trades?symbol={symbol}&start={from_ms}&end={to_ms}. \
         A period is named by {from_ms}, {from_s} or {from_iso}, or {cursor}, and by {to_ms}, {to_s} or {to_iso}. With twinfeed.dedup.mode=sequence, \
         {from}, {to} and {count} can instead name the missing numbers, and {channel} the value at twinfeed.dedup.sequence.by. \
         Fetched messages are written after later ones, with subscription number 0. May contain references.",
    )
    .low()
    .secrecy(Secrecy::Url)
    .references(References::UpgradeTemplate),
    Key::new(
        BACKFILL_LIST,
        KeyKind::Text,
        "JSON pointer to the list of messages in the backfill response, such as /data/trades. If unset, the response is the list.",
    )
    .low(),
    Key::new(
        BACKFILL_MESSAGE,
        KeyKind::Text,
        "Template that converts each item of the backfill list into a feed message: {\"s\":\"{channel}\",\"t\":{{/id}},\"p\":{{/price}}}. A JSON \
         pointer in double braces copies that field verbatim. {{/p ~ number}} removes the quotes of a number, {{/t ~ rfc3339}} writes a time \
         as text, and {{/side ~ b=buy s=sell}} replaces the listed values. If unset, items are used unchanged.",
    )
    .low()
    .secrecy(Secrecy::Message)
    .references(References::Secrets),
    Key::new(
        GAP_TOPIC,
        KeyKind::Text,
        "Topic for gap reports. Each event about messages that are, may be, or were missing is written there as a JSON object, in the same \
         transaction as the records around it.",
    )
    .low(),
    Key::new(
        GAP_HEARTBEAT_MS,
        KeyKind::Number { min: 1_000, max: DAY_MS },
        "After this many milliseconds without a record, a notice in the gap topic says through which time the stream is complete, so that \
         consumers can tell a quiet feed from a dead one. If unset, no such notices are written.",
    )
    .long()
    .low(),
    Key::new(
        TOPIC_FIELD,
        KeyKind::Text,
        "JSON pointer to the field whose value selects a message's topic from twinfeed.topic.values, such as /s.",
    )
    .low(),
    Key::new(
        TOPIC_VALUES,
        KeyKind::Text,
        "JSON object that maps values of twinfeed.topic.field to topics: {\"BTCUSDT\":\"trades-btc\",\"ETHUSDT\":\"trades-eth\"}. Other messages \
         go to kafka.topic. Transforms see the topic chosen here.",
    )
    .low(),
    Key::new(
        TIMESTAMP_FIELD,
        KeyKind::Text,
        "JSON pointer to the field used as the record timestamp, such as /E: an RFC 3339 string, or seconds, milliseconds, microseconds or \
         nanoseconds since 1970, detected by magnitude. If unset, or if a message has no such time, the receive time is used. A timestamp \
         is never later than the receive time. An RFC 3339 time without an offset is read as UTC.",
    )
    .low(),
    Key::new(
        PARTITION,
        KeyKind::Text,
        "Partition of records without a key. A number: that partition. stream: one partition, chosen by the hash of the connector's name. \
         spread: all partitions in turn, which gives up the order. If unset, partition 0. \
         The connector is FAILED while the topic lacks that partition.",
    )
    .low(),
    Key::new(TOPIC_CREATE, KeyKind::Flag, "Create the topic if it does not exist.").or("true"),
    Key::new(
        WRITER,
        KeyKind::Choice(&["shared", "own"]),
        "Whether the connector may share its Kafka producer with others. Connectors that share one move between nodes together and \
         share transactions. A connector with producer.override.* always has its own.",
    )
    .or("shared"),
];
