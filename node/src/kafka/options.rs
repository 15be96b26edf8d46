//! How to reach Kafka, and what a producer or reader of Twinfeed is configured like. `config` fills `Options`; the
//! other files of the room turn them into librdkafka's configuration here and nowhere else.
//!
//! Safety does not depend on configuration: whatever fencing, exactly-once and bounded takeovers rest on is fixed
//! here, and the pass-through accepts only properties that cannot touch it.

use std::{collections::BTreeSet, fmt, sync::Arc};

use rdkafka::config::{ClientConfig, RDKafkaLogLevel};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    error::{Error, rejected},
    overrides::java_security,
    record::FRAMING_BYTES_MAX,
    topics::Topics,
};
use crate::model::{connector::Config, ids::ClusterId};

/// Broker-side life of a silent transaction. It bounds how long a dead writer that nobody replaces holds back
/// `read_committed` consumers; a takeover does not wait for it.
const TRANSACTION_TIMEOUT_MS: u64 = 20_000;
/// Below the transaction's life: a record is delivered or failed before the coordinator aborts its transaction.
pub(super) const MESSAGE_TIMEOUT_MS: u64 = 8_000;
/// How long the markers of a committed transaction are waited for at most (`markers::Pace`). Well within a transaction's life: a late AddPartitionsToTxn
/// may begin an empty one after the commit, whose abort at the end of that life would pass for the missing marker.
pub(super) const MARKERS_MS_MAX: u64 = TRANSACTION_TIMEOUT_MS / 2;
const SOCKET_TIMEOUT_MS: u64 = 5_000;
/// librdkafka re-sends a request this long after a failed attempt, less 20 % jitter (rd_kafka_broker_buf_retry).
const RETRY_BACKOFF_MS: u64 = 500;
/// A call that took longer may contain a hidden second attempt, whose first copy may still arrive.
pub(super) const HIDDEN_RETRY_MS: u64 = RETRY_BACKOFF_MS * 8 / 10;
/// The largest record, framing included, that is taken whatever is configured: librdkafka's default.
const MESSAGE_BYTES_MIN: usize = 1_000_000;
/// librdkafka's default `batch.size`, just below the broker's default limit of a batch.
const BATCH_BYTES: usize = 1_000_000;
/// How much of a partition is fetched at once, a larger batch alone aside, and how much of it waits to be read before more is
/// fetched. Both count for each partition of a tail: five hundred that are read together take 256 MB at the very worst.
const PARTITION_FETCH_KBYTES: usize = 256;
/// librdkafka's default: the largest answer that is read.
const RECEIVE_BYTES: usize = 100_000_000;
/// Records that may wait in one producer; also the most that one write may carry.
pub(super) const RECORDS_MAX: usize = 500_000;
/// The largest answer to a fetch, for all partitions of a broker together, unless a record alone is larger.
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
/// Families that may be passed through, except for what `REFUSED_FAMILIES` takes out again.
const ALLOWED_FAMILIES: &[&str] = &["sasl.", "ssl."];
/// They load code or run a shell command: a property file must not be a way to do either.
const REFUSED_FAMILIES: &[&str] = &["sasl.kerberos.kinit.cmd", "ssl.engine.", "ssl.providers"];

/// How to reach Kafka. Made by `config`; the same for all writers of a node.
#[derive(Debug, Clone)]
pub struct Options {
    /// Goes into every record, so that a takeover can tell its own records from another cluster's.
    pub cluster: ClusterId,
    /// `host:port`, comma-separated.
    pub bootstrap: String,
    /// Passed to librdkafka as they are, after `check`.
    pub properties: Config,
    /// How long `Warm::open` may try; default 10,000.
    pub open_ms_max: u64,
    /// How long a commit may be waited for before its outcome counts as unknown; default 5,000.
    pub commit_ms_max: u64,
    /// How long a tail read or an offset query may take; default 10,000.
    pub read_ms_max: u64,
    /// How long looking up or creating a topic may take; default 10,000.
    pub topic_ms_max: u64,
    /// Most records of its own stream that a tail read returns; default 1,000,000 (about 80 bytes each).
    pub tail_records_max: usize,
    /// The largest payload that any stream of the writer may ever have, in bytes; the client takes it with its framing, and
    /// never less than 1,000,000 bytes in all. A `message.max.bytes` passed through wins. Default 0.
    pub message_bytes_max: usize,
    /// What all writers of a node ask Kafka about topics by. Clone it into the options of each.
    pub topics: Topics,
}

/// Where a stream's records go, and whose they are. Those without a key all go to one partition: Kafka orders nothing beyond it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Target {
    pub topic: String,
    pub partition: i32,
    /// `record::stream_id`. Other streams may write to the same partition; their records are skipped.
    pub stream: u64,
    /// Records may have keys, and go to the partition of their key then: any of the topic's.
    pub by_key: bool,
    /// Further topics that its records may go to.
    pub others: Arc<[String]>,
    /// Where topics follow the time: those that are looked at. Any topic that is not named above is of this kind.
    pub dated: Option<Arc<BTreeSet<String>>>,
    /// This is a place in another topic than its own.
    pub is_elsewhere: bool,
}

/// Acks and tails name a partition by a number: in the stream's own topic by its own, in another by that and, above it, by a tag of the
/// topic. So the names stay when topics are added or taken away.
const PARTITION_BITS: u32 = 16;

impl Target {
    /// Returns partition 0 of `topic`.
    pub fn new(topic: impl Into<String>, stream: u64) -> Self {
        let (topic, others) = (topic.into(), Arc::default());
        Self { topic, partition: 0, stream, by_key: false, others, dated: None, is_elsewhere: false }
    }

    pub(super) fn place(&self) -> Partition {
        Partition { topic: self.topic.clone(), number: self.partition }
    }

    /// What acks and tails call its partition.
    pub(super) fn number(&self) -> i32 {
        if self.is_elsewhere { self.number_elsewhere(&self.topic, self.partition) } else { self.partition }
    }

    /// What they call a partition of any topic that the stream writes to.
    pub(super) fn number_of(&self, topic: &str, partition: i32) -> i32 {
        if topic == self.topic { partition } else { self.number_elsewhere(topic, partition) }
    }

    fn number_elsewhere(&self, topic: &str, partition: i32) -> i32 {
        let is_dated = self.dated.is_some() && !self.others.iter().any(|other| other == topic);
        if is_dated { first_dated(topic) + partition } else { tag(topic) << PARTITION_BITS | partition }
    }

    /// The same stream in a partition of this topic.
    pub(super) fn at(&self, topic: &str, partition: i32) -> Self {
        let is_elsewhere = topic != self.topic;
        Self { topic: topic.to_owned(), partition, is_elsewhere, ..self.clone() }
    }

    /// What acks and tails call by this number; `None`: a topic that it writes to no more.
    pub(super) fn named(&self, number: i32) -> Option<Self> {
        let (of, partition) = (number >> PARTITION_BITS, number & ((1 << PARTITION_BITS) - 1));
        match of {
            0 => Some(self.at(&self.topic, partition)),
            ..0 => {
                let places = self.dated_topics().map(|topic| (number - first_dated(topic), topic));
                let (partition, topic) = places.filter(|(partition, _)| partition >> PARTITION_BITS == 0).min()?;
                Some(self.at(topic, partition))
            }
            _ => self.others.iter().find(|topic| tag(topic) == of).map(|topic| self.at(topic, partition)),
        }
    }

    /// All topics that its records may go to.
    pub(super) fn topics(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.topic).chain(self.others.iter()).chain(self.dated_topics()).map(String::as_str)
    }

    fn dated_topics(&self) -> impl Iterator<Item = &String> {
        let dated = self.dated.iter().flat_map(|dated| dated.iter());
        dated.filter(|topic| **topic != self.topic && !self.others.contains(topic))
    }

    /// Whether its records may be in more than one partition.
    pub(super) fn is_spread(&self) -> bool {
        self.by_key || !self.others.is_empty() || self.dated.is_some()
    }

    /// The topic of what acks and tails call by this number, if that follows the time.
    pub fn dated_topic(&self, number: i32) -> Option<String> {
        (number < 0).then(|| self.named(number))?.map(|place| place.topic)
    }

    /// This target, extended by the topics that the stream wrote to as `former`.
    pub fn including(&self, former: &Self) -> Self {
        let topics = self.others.iter().chain([&former.topic]).chain(former.others.iter());
        let others: BTreeSet<String> = topics.filter(|topic| **topic != self.topic).cloned().collect();
        Self { others: others.into_iter().collect(), ..self.clone() }
    }

    /// This target's number for the partition that `former` calls `number`; `None` if `former` has no such topic.
    pub fn renumbered(&self, former: &Self, number: i32) -> Option<i32> {
        // The numbers of dated topics depend on their names alone.
        if number < 0 {
            return Some(number);
        }
        former.named(number).map(|place| self.number_of(&place.topic, place.partition))
    }

    /// Refuses topics that acks could not tell apart.
    pub fn check(&self) -> Result<(), String> {
        let mut seen = std::collections::BTreeMap::new();
        for topic in self.others.iter() {
            if let Some(other) = seen.insert(tag(topic), topic) {
                return Err(format!("topics {other} and {topic} cannot be used by one connector: rename one of them"));
            }
        }
        Ok(())
    }
}

/// A partition of a topic, whoever writes to it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Partition {
    pub(super) topic: String,
    pub(super) number: i32,
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "partition {} of {}", self.number, self.topic)
    }
}

/// Topics that follow the time cannot be checked for equal tags in advance, so theirs are spread over all negative numbers: two topics
/// of ten partitions meet once in a hundred million.
fn first_dated(topic: &str) -> i32 {
    i32::MIN + (xxh3_64(topic.as_bytes()) % ((1 << 31) - (1 << PARTITION_BITS))) as i32
}

/// Persisted nowhere, but nodes of one cluster must agree on it.
fn tag(topic: &str) -> i32 {
    (xxh3_64(topic.as_bytes()) & 0x7fff).max(1) as i32
}

/// The partitions of these targets, each once.
pub(super) fn partitions_of<'a>(targets: impl IntoIterator<Item = &'a Target>) -> Vec<Partition> {
    targets.into_iter().map(Target::place).collect::<BTreeSet<_>>().into_iter().collect()
}

impl Options {
    /// Whether each connection begins with TLS, with authentication, or both.
    pub(super) fn is_protected(&self) -> bool {
        self.properties.get("security.protocol").is_some_and(|protocol| !protocol.eq_ignore_ascii_case("plaintext"))
    }

    /// Returns the options with every default.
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
            topics: Topics::default(),
        }
    }

    /// Refuses properties that are not on the allow-list and values that librdkafka does not take. Never repeats a
    /// value: any of them may be a secret.
    pub fn check(&self) -> Result<(), Error> {
        if self.bootstrap.trim().is_empty() {
            return Err(rejected("kafka bootstrap", "it is empty; give host:port"));
        }
        self.properties.iter().try_for_each(|(key, value)| check_property(key, value))
    }

    /// The largest record that the client takes, framing included.
    fn client_bytes_max(&self) -> usize {
        self.number("message.max.bytes")
            .unwrap_or_else(|| MESSAGE_BYTES_MIN.max(self.message_bytes_max.saturating_add(FRAMING_BYTES_MAX)))
    }

    /// The largest payload that client and topic take, in bytes, as far as the topic's limit could be asked for; a larger one is refused
    /// without a transaction. A compressed record may be larger than the topic's limit and fit:
    /// only Kafka can tell.
    pub fn record_bytes_max(&self, topic: &str) -> usize {
        let client = self.client_bytes_max();
        let topic = self.topics.batch_bytes_max(topic).filter(|_| !self.is_compressed());
        topic.map_or(client, |topic| topic.min(client)).saturating_sub(FRAMING_BYTES_MAX)
    }

    /// The size of a batch, unless a record alone is larger. Kafka refuses a batch above its topic's limit, however small
    /// its records are, and a producer knows one size for all topics.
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
            // A batch is complete when it is handed over: waiting for more only adds to the silence of a takeover.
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
        // librdkafka wants room for a whole record and for the protocol around it.
        let fetch = largest.max(FETCH_BYTES);
        let receive = self.number("receive.message.max.bytes").unwrap_or(RECEIVE_BYTES).max(fetch + 1024);
        config
            .set("message.max.bytes", largest.to_string())
            .set("fetch.max.bytes", fetch.to_string())
            // Kafka answers with one whole batch at least, however large.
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
            // A partition whose queue was full is fetched again so soon.
            .set("fetch.queue.backoff.ms", "1")
            .set("queued.max.messages.kbytes", PARTITION_FETCH_KBYTES.to_string());
        config
    }

    /// Returns the configuration for questions about topics and their creation. The isolation level says which ends of
    /// partitions are answered.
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
        // After the pass-through: what is set here wins.
        config
            .set("bootstrap.servers", &self.bootstrap)
            .set("socket.timeout.ms", SOCKET_TIMEOUT_MS.to_string())
            .set("retry.backoff.ms", RETRY_BACKOFF_MS.to_string())
            .set("retry.backoff.max.ms", (2 * RETRY_BACKOFF_MS).to_string())
            // Each client would keep histograms of each broker, for Kafka to ask for (KIP-714): ten megabytes on a node with eight writers.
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
            let why = java_security(key).unwrap_or("librdkafka does not take its name or its value");
            Err(rejected(format!("property {key}"), why))
        }
    }
}

fn why_refused(key: &str) -> &'static str {
    match key {
        "transactional.id" | "acks" | "request.required.acks" | "enable.idempotence" => {
            "fencing and exactly-once rest on it; remove it"
        }
        "transaction.timeout.ms" | "message.timeout.ms" | "socket.timeout.ms" | "retry.backoff.ms" | "linger.ms" => {
            "the timing of a takeover rests on it; remove it"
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
    fn what_safety_rests_on_cannot_be_configured() {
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
    fn a_refusal_never_repeats_the_value() {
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
    fn javas_security_settings_are_refused_with_the_way_out() {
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
    fn producer_properties_stay_away_from_readers() {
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
            options.for_producer("t", BATCH_BYTES).create_native_config().expect("a producer takes it");
            let reader = options.for_reader().create::<rdkafka::consumer::BaseConsumer>();
            reader.unwrap_or_else(|error| panic!("a reader does not take {bytes}: {error}"));
        }
        options.properties.insert("message.max.bytes".to_owned(), "2000".to_owned());
        options.properties.insert("receive.message.max.bytes".to_owned(), "1000".to_owned());
        assert_eq!(options.record_bytes_max("t"), 2_000 - FRAMING_BYTES_MAX, "whoever says so means it");
        options.for_reader().create::<rdkafka::consumer::BaseConsumer>().expect("a reader whose answers have room");
    }

    #[test]
    fn a_batch_and_a_record_are_never_larger_than_the_topic_takes() {
        let mut options = Options::new(ClusterId("c".to_owned()), "127.0.0.1:1");
        options.message_bytes_max = 4 << 20;
        assert_eq!(options.batch_bytes(["small"]), BATCH_BYTES, "nothing is known of it");
        options.topics.learn("small", 20_000);
        options.topics.learn("large", 8 << 20);
        assert_eq!((options.batch_bytes(["small"]), options.batch_bytes(["large"])), (20_000, BATCH_BYTES));
        assert_eq!(options.record_bytes_max("small"), 20_000 - FRAMING_BYTES_MAX);
        assert_eq!(options.record_bytes_max("large"), 4 << 20);
        options.properties.insert("batch.size".to_owned(), "16000000".to_owned());
        assert_eq!((options.batch_bytes(["small"]), options.batch_bytes(["large"])), (20_000, 8 << 20));
        assert_eq!(options.batch_bytes(["large", "small"]), 20_000, "a producer has one size for all");
        options.properties.insert("compression.type".to_owned(), "zstd".to_owned());
        assert_eq!(options.record_bytes_max("small"), 4 << 20, "it may be smaller than it looks");
        assert_eq!(options.batch_bytes(["small"]), 20_000);
    }
}
