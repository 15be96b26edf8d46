//! Kafka connection options, and the configuration of Twinfeed's producers and readers. `config` fills in `WriterOptions`.
//! This file is the only place that turns them into a librdkafka configuration.
//!
//! Safety does not depend on configuration: every setting that fencing, exactly-once writes or bounded takeovers need
//! is fixed here, and the pass-through accepts only properties that cannot affect them.

use std::{collections::BTreeSet, fmt, sync::Arc};

use rdkafka::config::{ClientConfig, RDKafkaLogLevel};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    error::{Error, rejected},
    overrides::java_security,
    record::FRAMING_BYTES_MAX,
    topic_clients::SharedTopicClients,
};
use crate::model::{connector::Config, ids::ClusterId};

/// Time after which the broker aborts an abandoned transaction. It bounds how long a dead writer without a successor
/// blocks `read_committed` consumers; a takeover does not wait for it.
const TRANSACTION_TIMEOUT_MS: u64 = 20_000;
/// Below the transaction timeout, so that a record is delivered or failed before the coordinator aborts its
/// transaction.
pub(super) const MESSAGE_TIMEOUT_MS: u64 = 8_000;
/// Maximum wait for the markers of a commit (`markers::MarkerLatency`). Well below the transaction timeout: a late
/// AddPartitionsToTxn may begin an empty transaction after the commit, whose abort on timeout would pass for the
/// marker.
pub(super) const MARKERS_MS_MAX: u64 = TRANSACTION_TIMEOUT_MS / 2;
const SOCKET_TIMEOUT_MS: u64 = 5_000;
/// librdkafka re-sends a request this long after a failed attempt, less 20 % jitter (rd_kafka_broker_buf_retry).
const RETRY_BACKOFF_MS: u64 = 500;
/// A call that took this long may have included a hidden retry, and its first request may still arrive.
pub(super) const HIDDEN_RETRY_MS: u64 = RETRY_BACKOFF_MS * 8 / 10;
/// Lower bound of the client's record size limit, framing included: librdkafka's default.
const MESSAGE_BYTES_MIN: usize = 1_000_000;
/// librdkafka's default `batch.size`, just below the broker's default limit of a batch.
const BATCH_BYTES: usize = 1_000_000;
/// Per-partition fetch size (unless one batch is larger), and the amount queued before fetching pauses. Both apply to
/// each partition of a tail, so reading five hundred together takes 256 MB in the worst case.
const PARTITION_FETCH_KBYTES: usize = 256;
/// Maximum size of a response: librdkafka's default.
const RECEIVE_BYTES: usize = 100_000_000;
/// Maximum number of records queued in one producer, and so in one write.
pub(super) const RECORDS_MAX: usize = 500_000;
/// Maximum size of a fetch response for all partitions of a broker, unless a single record is larger.
const FETCH_BYTES: usize = 32 << 20;

/// Properties that may be passed through to every client.
const ALLOWED: &[&str] = &[
    "broker.address.family",
    "broker.address.ttl",
    "client.dns.lookup",
    "client.id",
    "client.rack",
    "connections.max.idle.ms",
    "enable.ssl.certificate.verification",
    "https.ca.location",
    "https.ca.pem",
    "log.connection.close",
    "message.max.bytes",
    "metadata.max.age.ms",
    "receive.message.max.bytes",
    "reconnect.backoff.max.ms",
    "reconnect.backoff.ms",
    "security.protocol",
    "socket.connection.setup.timeout.ms",
    "socket.receive.buffer.bytes",
    "socket.send.buffer.bytes",
    "topic.metadata.refresh.interval.ms",
];
/// Properties that may be passed through and make sense for producers only.
const ALLOWED_FOR_PRODUCERS: &[&str] = &[
    "batch.num.messages",
    "batch.size",
    "compression.codec",
    "compression.level",
    "compression.type",
    "queue.buffering.max.kbytes",
];
/// Prefixes of properties that may be passed through, except for those in `REFUSED_FAMILIES`.
const ALLOWED_FAMILIES: &[&str] = &["sasl.", "ssl."];
/// These load code or run a shell command, which a property file must not be able to do.
const REFUSED_FAMILIES: &[&str] = &["sasl.kerberos.kinit.cmd", "ssl.engine.", "ssl.providers"];

/// Kafka connection options. Built by `config`; the same for all writers of a node.
#[derive(Debug, Clone)]
pub struct Options {
    /// Goes into every record, so that a takeover can tell its own records from another cluster's.
    pub cluster: ClusterId,
    /// `host:port`, comma-separated.
    pub bootstrap: String,
    /// Passed to librdkafka unchanged, after `check`.
    pub properties: Config,
    /// Timeout for `WarmProducer::open`; default 10,000.
    pub open_ms_max: u64,
    /// Timeout for a commit, after which its outcome counts as unknown; default 5,000.
    pub commit_ms_max: u64,
    /// Timeout for a tail read or an offset query; default 10,000.
    pub read_ms_max: u64,
    /// Timeout for looking up or creating a topic; default 10,000.
    pub topic_ms_max: u64,
    /// Maximum number of records per stream that a tail read returns; default 1,000,000 (about 80 bytes each).
    pub tail_records_max: usize,
    /// The largest payload that any stream of the writer may have, in bytes. The client's limit is this plus framing,
    /// and at least 1,000,000 bytes. A `message.max.bytes` in `properties` takes precedence. Default 0.
    pub message_bytes_max: usize,
    /// The metadata clients that all writers of a node share. Clone it into each writer's options.
    pub topics: SharedTopicClients,
}

/// The destination and stream id of a stream's records. Keyless records go to one partition, which keeps their order.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Target {
    pub topic: String,
    pub partition: i32,
    /// `record::stream_id`. Other streams may write to the same partition; their records are skipped.
    pub stream: u64,
    /// Records may have keys, and then go to whichever partition their key hashes to.
    pub by_key: bool,
    /// Other topics that the records may go to.
    pub others: Arc<[String]>,
    /// With time-based topics: those that are read. Any topic not named above is treated as time-based.
    pub dated: Option<Arc<BTreeSet<String>>>,
    /// This target is a partition of a topic other than the stream's own.
    pub is_elsewhere: bool,
}

/// Acks and tails identify a partition by one number: the partition index in the low bits and, outside the stream's own
/// topic, a tag of the topic in the high bits. So the numbers are stable when topics are added or removed.
const PARTITION_BITS: u32 = 16;

impl Target {
    /// Returns partition 0 of `topic`.
    pub fn new(topic: impl Into<String>, stream: u64) -> Self {
        let (topic, others) = (topic.into(), Arc::default());
        Self { topic, partition: 0, stream, by_key: false, others, dated: None, is_elsewhere: false }
    }

    pub(super) fn topic_partition(&self) -> KafkaPartition {
        KafkaPartition { topic: self.topic.clone(), number: self.partition }
    }

    /// Returns the number that identifies this partition in acks and tails.
    pub(super) fn number(&self) -> i32 {
        if self.is_elsewhere { self.number_elsewhere(&self.topic, self.partition) } else { self.partition }
    }

    /// Returns that number for a partition of any topic that the stream writes to.
    pub(super) fn number_of(&self, topic: &str, partition: i32) -> i32 {
        if topic == self.topic { partition } else { self.number_elsewhere(topic, partition) }
    }

    fn number_elsewhere(&self, topic: &str, partition: i32) -> i32 {
        let is_dated = self.dated.is_some() && !self.others.iter().any(|other| other == topic);
        if is_dated { first_dated(topic) + partition } else { tag(topic) << PARTITION_BITS | partition }
    }

    /// Returns the same stream's target for another topic and partition.
    pub(super) fn at(&self, topic: &str, partition: i32) -> Self {
        let is_elsewhere = topic != self.topic;
        Self { topic: topic.to_owned(), partition, is_elsewhere, ..self.clone() }
    }

    /// Returns the target that `number` identifies, or `None` if the stream no longer writes to its topic.
    pub(super) fn at_partition(&self, number: i32) -> Option<Self> {
        let (of, partition) = (number >> PARTITION_BITS, number & ((1 << PARTITION_BITS) - 1));
        match of {
            0 => Some(self.at(&self.topic, partition)),
            ..0 => {
                let candidates = self.dated_topics().map(|topic| (number - first_dated(topic), topic));
                let (partition, topic) = candidates.filter(|(partition, _)| partition >> PARTITION_BITS == 0).min()?;
                Some(self.at(topic, partition))
            }
            _ => self.others.iter().find(|topic| tag(topic) == of).map(|topic| self.at(topic, partition)),
        }
    }

    /// Returns all topics that the records may go to.
    pub(super) fn topics(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.topic).chain(self.others.iter()).chain(self.dated_topics()).map(String::as_str)
    }

    fn dated_topics(&self) -> impl Iterator<Item = &String> {
        let dated = self.dated.iter().flat_map(|dated| dated.iter());
        dated.filter(|topic| **topic != self.topic && !self.others.contains(topic))
    }

    /// Returns whether the records may be in more than one partition.
    pub(super) fn is_spread(&self) -> bool {
        self.by_key || !self.others.is_empty() || self.dated.is_some()
    }

    /// Returns the topic that `number` identifies, if it is a time-based topic.
    pub fn dated_topic(&self, number: i32) -> Option<String> {
        (number < 0).then(|| self.at_partition(number))?.map(|partition| partition.topic)
    }

    /// Returns this target, extended by the topics that the stream wrote to as `former`.
    pub fn including(&self, former: &Self) -> Self {
        let topics = self.others.iter().chain([&former.topic]).chain(former.others.iter());
        let others: BTreeSet<String> = topics.filter(|topic| **topic != self.topic).cloned().collect();
        Self { others: others.into_iter().collect(), ..self.clone() }
    }

    /// Translates a partition number of `former` into this target's numbering; `None` if `former` has no such topic.
    pub fn renumbered(&self, former: &Self, number: i32) -> Option<i32> {
        // The numbers of time-based topics depend only on their names.
        if number < 0 {
            return Some(number);
        }
        former.at_partition(number).map(|at| self.number_of(&at.topic, at.partition))
    }

    /// Refuses topics whose tags collide, since acks could not tell them apart.
    pub fn check(&self) -> Result<(), String> {
        let mut seen = std::collections::BTreeMap::new();
        for topic in self.others.iter() {
            if let Some(other) = seen.insert(tag(topic), topic) {
                return Err(format!(
                    "the names of topics {other} and {topic} have the same hash, so one connector cannot write to both; \
                     use another name for one of them"
                ));
            }
        }
        Ok(())
    }
}

/// A partition of a topic, independent of any stream.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct KafkaPartition {
    pub(super) topic: String,
    pub(super) number: i32,
}

impl fmt::Display for KafkaPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "partition {} of {}", self.number, self.topic)
    }
}

/// Returns the number of partition 0 of a time-based topic. These cannot be checked for collisions in advance, so they
/// are spread over all negative numbers: two topics of ten partitions collide once in a hundred million.
fn first_dated(topic: &str) -> i32 {
    i32::MIN + (xxh3_64(topic.as_bytes()) % ((1 << 31) - (1 << PARTITION_BITS))) as i32
}

/// Returns a topic's tag. It is not persisted, but all nodes of a cluster must agree on it.
fn tag(topic: &str) -> i32 {
    (xxh3_64(topic.as_bytes()) & 0x7fff).max(1) as i32
}

/// Returns the distinct partitions of these targets.
pub(super) fn partitions_of<'a>(targets: impl IntoIterator<Item = &'a Target>) -> Vec<KafkaPartition> {
    targets.into_iter().map(Target::topic_partition).collect::<BTreeSet<_>>().into_iter().collect()
}

impl Options {
    /// Returns whether connections use TLS, authentication, or both.
    pub(super) fn is_secured(&self) -> bool {
        self.properties.get("security.protocol").is_some_and(|protocol| !protocol.eq_ignore_ascii_case("plaintext"))
    }

    /// Creates options with the default values.
    pub fn new(cluster: ClusterId, bootstrap: impl Into<String>) -> Self {
        Self {
            cluster,
            bootstrap: bootstrap.into(),
            properties: Config::new(),
            open_ms_max: 10_000,
            commit_ms_max: 5_000,
            read_ms_max: 10_000,
            topic_ms_max: 10_000,
            tail_records_max: 1_000_000,
            message_bytes_max: 0,
            topics: SharedTopicClients::default(),
        }
    }

    /// Refuses properties that are not on the allow-list and values that librdkafka rejects. The error never quotes a
    /// value, since any value may be a secret.
    pub fn check(&self) -> Result<(), Error> {
        if self.bootstrap.trim().is_empty() {
            return Err(rejected("kafka bootstrap", "it is empty; set it to host:port"));
        }
        self.properties.iter().try_for_each(|(key, value)| check_property(key, value))
    }

    /// Returns the largest record that the client accepts, framing included.
    fn client_bytes_max(&self) -> usize {
        self.number("message.max.bytes")
            .unwrap_or_else(|| MESSAGE_BYTES_MIN.max(self.message_bytes_max.saturating_add(FRAMING_BYTES_MAX)))
    }

    /// Returns the largest payload that both the client and the topic (if its limit is known) accept, in bytes. A
    /// larger one is refused before a transaction begins. With compression the topic's limit is ignored, because only
    /// Kafka can tell whether the compressed record fits.
    pub fn record_bytes_max(&self, topic: &str) -> usize {
        let client = self.client_bytes_max();
        let topic = self.topics.batch_bytes_max(topic).filter(|_| !self.is_compressed());
        topic.map_or(client, |topic| topic.min(client)).saturating_sub(FRAMING_BYTES_MAX)
    }

    /// Returns the maximum batch size, which only a single larger record exceeds. Kafka rejects a batch above its
    /// topic's limit, however small the records are, and a producer has one batch size for all topics.
    pub(super) fn batch_bytes<'a>(&self, topics: impl IntoIterator<Item = &'a str>) -> usize {
        let wanted = self.number("batch.size").unwrap_or(BATCH_BYTES);
        let limits = topics.into_iter().filter_map(|topic| self.topics.batch_bytes_max(topic));
        limits.fold(wanted, usize::min).max(1)
    }

    fn is_compressed(&self) -> bool {
        let codecs = ["compression.type", "compression.codec"].map(|key| self.properties.get(key));
        codecs.into_iter().flatten().any(|codec| codec != "none")
    }

    fn number(&self, key: &str) -> Option<usize> {
        self.properties.get(key).and_then(|value| value.parse().ok())
    }

    pub(super) fn for_producer(&self, transactional_id: &str, batch_bytes: usize) -> ClientConfig {
        let mut config = self.common(|key| !key.is_empty());
        config
            .set("transactional.id", transactional_id)
            .set("enable.idempotence", "true")
            .set("acks", "all")
            .set("transaction.timeout.ms", TRANSACTION_TIMEOUT_MS.to_string())
            .set("message.timeout.ms", MESSAGE_TIMEOUT_MS.to_string())
            .set("queue.buffering.max.messages", RECORDS_MAX.to_string())
            .set("message.max.bytes", self.client_bytes_max().to_string())
            .set("batch.size", batch_bytes.to_string())
            // A batch is complete when it is handed over. Lingering would only lengthen the pause of a takeover.
            .set("linger.ms", "0")
            // A deleted topic fails its records soon instead of holding them for 30 s.
            .set("topic.metadata.propagation.max.ms", "3000");
        config
    }

    /// Returns the configuration of a reader without group membership: `assign` needs a group name, but nothing here
    /// joins or commits.
    pub(super) fn for_reader(&self) -> ClientConfig {
        let mut config = self.common(|key| !ALLOWED_FOR_PRODUCERS.contains(&key));
        let largest = self.client_bytes_max();
        // librdkafka needs space for a whole record plus protocol overhead.
        let fetch = largest.max(FETCH_BYTES);
        let receive = self.number("receive.message.max.bytes").unwrap_or(RECEIVE_BYTES).max(fetch + 1024);
        config
            .set("message.max.bytes", largest.to_string())
            .set("fetch.max.bytes", fetch.to_string())
            // Kafka always returns at least one whole batch, however large.
            .set("fetch.message.max.bytes", (PARTITION_FETCH_KBYTES * 1024).to_string())
            .set("receive.message.max.bytes", receive.to_string())
            .set("group.id", format!("twinfeed.{}.tail", self.cluster))
            .set("enable.auto.commit", "false")
            .set("enable.auto.offset.store", "false")
            .set("auto.offset.reset", "earliest")
            .set("isolation.level", "read_committed")
            // The only reliable end: control markers occupy offsets that no record ever has.
            .set("enable.partition.eof", "true")
            // How long the empty fetch at the end waits; it is part of every takeover.
            .set("fetch.wait.max.ms", "5")
            .set("fetch.error.backoff.ms", "20")
            // Resume fetching a partition quickly after its queue was full.
            .set("fetch.queue.backoff.ms", "1")
            .set("queued.max.messages.kbytes", PARTITION_FETCH_KBYTES.to_string());
        config
    }

    /// Returns the configuration for metadata requests and topic creation. The isolation level selects which end
    /// offsets are returned.
    pub(super) fn for_topics(&self, isolation: &str) -> ClientConfig {
        let mut config = self.common(|key| !ALLOWED_FOR_PRODUCERS.contains(&key) && key != "message.max.bytes");
        config.set("isolation.level", isolation).set("allow.auto.create.topics", "false");
        config
    }

    fn common(&self, keep: impl Fn(&str) -> bool) -> ClientConfig {
        let mut config = ClientConfig::new();
        config.set("client.id", "twinfeed").set("reconnect.backoff.ms", "50").set("reconnect.backoff.max.ms", "1000");
        for (key, value) in self.properties.iter().filter(|(key, _)| keep(key)) {
            config.set(key, value);
        }
        // Set after the pass-through, so that these values take precedence.
        config
            .set("bootstrap.servers", &self.bootstrap)
            .set("socket.timeout.ms", SOCKET_TIMEOUT_MS.to_string())
            .set("retry.backoff.ms", RETRY_BACKOFF_MS.to_string())
            .set("retry.backoff.max.ms", (2 * RETRY_BACKOFF_MS).to_string())
            // KIP-714 would keep histograms per client and broker: ten megabytes on a node with eight writers.
            .set("enable.metrics.push", "false")
            .set("socket.keepalive.enable", "true")
            .set("socket.nagle.disable", "true")
            .set_log_level(RDKafkaLogLevel::Warning);
        config
    }
}

fn is_allowed(key: &str) -> bool {
    ALLOWED.contains(&key)
        || ALLOWED_FOR_PRODUCERS.contains(&key)
        || (ALLOWED_FAMILIES.iter().any(|family| key.starts_with(family))
            && !REFUSED_FAMILIES.iter().any(|family| key.starts_with(family)))
}

/// Checks one property that is to be passed through to librdkafka.
pub fn check_property(key: &str, value: &str) -> Result<(), Error> {
    if !is_allowed(key) {
        return Err(rejected(format!("property {key}"), why_refused(key)));
    }
    match ClientConfig::new().set(key, value).create_native_config() {
        Ok(_) => Ok(()),
        Err(_) => {
            let why = java_security(key).unwrap_or("librdkafka does not accept its name or value");
            Err(rejected(format!("property {key}"), why))
        }
    }
}

fn why_refused(key: &str) -> &'static str {
    match key {
        "transactional.id" | "acks" | "request.required.acks" | "enable.idempotence" => {
            "fencing and exactly-once writes depend on it; remove it"
        }
        "transaction.timeout.ms" | "message.timeout.ms" | "socket.timeout.ms" | "retry.backoff.ms" | "linger.ms" => {
            "takeover timing depends on it; remove it"
        }
        "debug" => "librdkafka's debug log may show credentials; remove it",
        _ if REFUSED_FAMILIES.iter().any(|family| key.starts_with(family)) || key == "plugin.library.paths" => {
            "it loads code or runs a command; remove it"
        }
        _ => "it is not on the list of properties that may be passed through; remove it",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(key: &str, value: &str) -> Options {
        let mut options = Options::new(ClusterId("c".to_owned()), "127.0.0.1:1");
        options.properties.insert(key.to_owned(), value.to_owned());
        options
    }

    #[test]
    fn safety_critical_properties_cannot_be_configured() {
        for key in [
            "transactional.id",
            "acks",
            "enable.idempotence",
            "retry.backoff.ms",
            "plugin.library.paths",
            "ssl.engine.location",
            "sasl.kerberos.kinit.cmd",
            "debug",
            "no.such.property",
        ] {
            let refused = with(key, "1").check();
            assert!(matches!(&refused, Err(Error::Rejected { what, .. }) if what.contains(key)), "{key}: {refused:?}");
        }
    }

    #[test]
    fn a_refusal_never_quotes_the_value() {
        let refused = with("security.protocol", "hunter2").check().expect_err("no such protocol");
        assert!(!format!("{refused} {refused:?}").contains("hunter2"));
    }

    #[test]
    fn security_properties_pass_through() {
        with("security.protocol", "ssl").check().expect("a known protocol");
        let config = with("sasl.username", "feeds").for_producer("t", BATCH_BYTES);
        assert_eq!(config.get("sasl.username"), Some("feeds"));
    }

    #[test]
    fn fixed_properties_win_over_the_pass_through() {
        let config = with("socket.timeout.ms", "1").for_producer("t", BATCH_BYTES);
        assert_eq!(config.get("socket.timeout.ms"), Some("5000"));
    }

    #[test]
    fn java_security_settings_are_refused_with_the_alternative() {
        for (key, way_out) in [("sasl.jaas.config", "sasl.username"), ("ssl.truststore.location", "ssl.ca.location")] {
            let refused = with(key, "hunter2").check().expect_err(key).to_string();
            assert!(refused.contains(way_out) && !refused.contains("hunter2"), "{refused}");
        }
    }

    #[test]
    fn debug_shows_no_secret() {
        let shown = format!("{:?}", with("ssl.key.pem", "canary"));
        assert!(!shown.contains("canary") && shown.contains("ssl.key.pem"), "{shown}");
    }

    #[test]
    fn producer_properties_are_not_applied_to_readers() {
        let options = with("compression.type", "zstd");
        assert_eq!(options.for_producer("t", BATCH_BYTES).get("compression.type"), Some("zstd"));
        assert_eq!(options.for_reader().get("compression.type"), None);
    }

    #[test]
    fn a_frame_that_may_be_read_may_be_written_and_read_back() {
        let mut options = Options::new(ClusterId("c".to_owned()), "127.0.0.1:1");
        assert_eq!(options.record_bytes_max("t"), 1_000_000 - FRAMING_BYTES_MAX);
        for bytes in [4 << 20, 128 << 20] {
            options.message_bytes_max = bytes;
            assert_eq!(options.record_bytes_max("t"), bytes);
            options.for_producer("t", BATCH_BYTES).create_native_config().expect("valid for a producer");
            let reader = options.for_reader().create::<rdkafka::consumer::BaseConsumer>();
            reader.unwrap_or_else(|error| panic!("a reader does not accept {bytes}: {error}"));
        }
        options.properties.insert("message.max.bytes".to_owned(), "2000".to_owned());
        options.properties.insert("receive.message.max.bytes".to_owned(), "1000".to_owned());
        assert_eq!(options.record_bytes_max("t"), 2_000 - FRAMING_BYTES_MAX, "an explicit limit takes precedence");
        options
            .for_reader()
            .create::<rdkafka::consumer::BaseConsumer>()
            .expect("the receive limit is raised to fit a fetch");
    }

    #[test]
    fn batches_and_records_never_exceed_the_topic_limit() {
        let mut options = Options::new(ClusterId("c".to_owned()), "127.0.0.1:1");
        options.message_bytes_max = 4 << 20;
        assert_eq!(options.batch_bytes(["small"]), BATCH_BYTES, "the topic's limit is unknown");
        options.topics.set_batch_limit("small", 20_000);
        options.topics.set_batch_limit("large", 8 << 20);
        assert_eq!((options.batch_bytes(["small"]), options.batch_bytes(["large"])), (20_000, BATCH_BYTES));
        assert_eq!(options.record_bytes_max("small"), 20_000 - FRAMING_BYTES_MAX);
        assert_eq!(options.record_bytes_max("large"), 4 << 20);
        options.properties.insert("batch.size".to_owned(), "16000000".to_owned());
        assert_eq!((options.batch_bytes(["small"]), options.batch_bytes(["large"])), (20_000, 8 << 20));
        assert_eq!(options.batch_bytes(["large", "small"]), 20_000, "a producer has one batch size for all topics");
        options.properties.insert("compression.type".to_owned(), "zstd".to_owned());
        assert_eq!(options.record_bytes_max("small"), 4 << 20, "a compressed record may fit");
        assert_eq!(options.batch_bytes(["small"]), 20_000);
    }
}
