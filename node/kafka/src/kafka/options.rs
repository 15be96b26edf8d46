//! Kafka connection options, and the configuration of Twinfeed's producers and readers. `config` fills in `WriterOptions`.
//! Only this file and `connection` turn them into a librdkafka configuration.
//!
//! Safety does not depend on configuration: every setting that fencing, exactly-once writes or bounded takeovers need
//! is fixed here, and the pass-through accepts only properties that cannot affect them.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use rdkafka::{config::ClientConfig, consumer::Consumer as _};
use twinfeed_model::{connector::Config, ids::ClusterId};

use super::{
    connection::{Connection, keep_reconnect_backoff},
    error::{Error, rejected},
    metadata::{MetadataClient, SharedTopicClients, TopicClient, TopicLimits, TopicRules, Tuning},
    properties::{ALLOWED_FOR_PRODUCERS, check_property},
    record::FRAMING_BYTES_MAX,
};

/// The property that lets a consumer fetch from a follower.
pub(crate) const RACK: &str = "client.rack";
/// Time after which the broker aborts an abandoned transaction. It bounds how long a dead writer without a successor
/// blocks `read_committed` consumers; a takeover does not wait for it.
const TRANSACTION_TIMEOUT_MS: u64 = 20_000;
/// Below the transaction timeout, so that a record is delivered or failed before the coordinator aborts its
/// transaction.
pub(crate) const MESSAGE_TIMEOUT_MS: u64 = 8_000;
/// Maximum wait for the markers of a commit (`metadata::MarkerLatency`). Well below the transaction timeout: a late
/// AddPartitionsToTxn may begin an empty transaction after the commit, whose abort on timeout would pass for the
/// marker.
pub(crate) const MARKERS_MS_MAX: u64 = TRANSACTION_TIMEOUT_MS / 2;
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
pub(crate) const RECORDS_MAX: usize = 500_000;
/// librdkafka busy-polls while records wait behind a request in flight: rd_kafka_toppar_producer_serve counts records in
/// flight instead of requests. So it sends nothing until a request's records are queued and flushed, or this time has passed.
pub(crate) const LINGER_MS: u64 = 10;
/// Interval of a producer's statistics, if it has any. Each lists all its topics.
const STATISTICS_INTERVAL_MS: u64 = 1_000;
/// Maximum size of a fetch response for all partitions of a broker, unless a single record is larger.
const FETCH_BYTES: usize = 32 << 20;
/// How long a reader relies on the cleanup policy that a topic has had.
const POLICY_TTL: Duration = Duration::from_secs(10);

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

impl Options {
    pub fn connection(&self) -> Connection<'_> {
        Connection { bootstrap: &self.bootstrap, properties: &self.properties, tokens: self.topics.tokens() }
    }

    /// Returns the metadata client that is shared by all callers with the same connection settings.
    pub(crate) fn lookup(&self) -> Result<Arc<TopicClient>, Error> {
        self.topics.lookup(self.connection())
    }

    /// Creates a consumer with the configuration of [`Self::for_reader`].
    pub(crate) fn reader(&self) -> Result<MetadataClient, Error> {
        MetadataClient::create(self.connection(), self.for_reader())
    }

    /// Returns whether the reader of these options needs larger buffers than any other.
    pub(crate) fn has_large_records(&self) -> bool {
        self.client_bytes_max() > FETCH_BYTES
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
        self.record_bytes_max_of(&self.topics.limits(topic))
    }

    pub(crate) fn record_bytes_max_of(&self, limits: &TopicLimits) -> usize {
        let client = self.client_bytes_max();
        let topic =
            limits.rules.map(|TopicRules { batch_bytes_max, .. }| batch_bytes_max).filter(|_| !self.is_compressed());
        topic.map_or(client, |topic| topic.min(client)).saturating_sub(FRAMING_BYTES_MAX)
    }

    /// Returns the maximum batch size, which only a single larger record exceeds. Kafka rejects a batch above its
    /// topic's limit, however small the records are, and a producer has one batch size for all topics.
    fn batch_bytes<'a>(&self, topics: impl IntoIterator<Item = &'a str>) -> usize {
        let wanted = self.number("batch.size").unwrap_or(BATCH_BYTES);
        let limits = topics.into_iter().filter_map(|topic| Some(self.topics.limits(topic).rules?.batch_bytes_max));
        limits.fold(wanted, usize::min).max(1)
    }

    /// Returns the settings for the next producer with this id, which writes to these topics.
    pub(crate) fn tuning<'a>(&self, transactional_id: &str, topics: impl IntoIterator<Item = &'a str>) -> Tuning {
        let learned = self.topics.history(transactional_id, |history| history.tuning(Instant::now()));
        Tuning { batch_bytes: self.batch_bytes(topics).min(learned.batch_bytes).max(1), ..learned }
    }

    /// Reads the configuration of these topics again.
    pub(crate) fn describe(&self, topics: &[&str]) {
        if let Ok(lookup) = self.lookup() {
            self.topics.describe(&lookup, topics, Instant::now() + Duration::from_millis(self.topic_ms_max));
        }
    }

    /// Returns whether one of these topics is known to be compacted.
    #[doc(hidden)]
    pub fn is_any_compacted<'a>(&self, topics: impl Iterator<Item = &'a str>) -> bool {
        let topics: BTreeSet<&str> = topics.collect();
        let is_outdated = |topic: &&str| !self.topics.limits(topic).is_newer_than(POLICY_TTL, Instant::now());
        self.describe(&topics.iter().copied().filter(is_outdated).collect::<Vec<_>>());
        topics.iter().any(|topic| self.topics.limits(topic).is_compacted())
    }

    pub(crate) fn is_compressed(&self) -> bool {
        let codecs = ["compression.type", "compression.codec"].map(|key| self.properties.get(key));
        codecs.into_iter().flatten().any(|codec| codec != "none")
    }

    fn number(&self, key: &str) -> Option<usize> {
        self.properties.get(key).and_then(|value| value.parse().ok())
    }

    pub(crate) fn for_producer(&self, transactional_id: &str, tuning: Tuning) -> ClientConfig {
        let mut config = self.connection().config(|key| !key.is_empty());
        config
            .set("transactional.id", transactional_id)
            .set("enable.idempotence", "true")
            .set("acks", "all")
            .set("transaction.timeout.ms", TRANSACTION_TIMEOUT_MS.to_string())
            .set("message.timeout.ms", MESSAGE_TIMEOUT_MS.to_string())
            .set("queue.buffering.max.messages", RECORDS_MAX.to_string())
            .set("message.max.bytes", self.client_bytes_max().to_string())
            .set("batch.size", tuning.batch_bytes.to_string())
            .set("retry.backoff.ms", tuning.retry_backoff.as_millis().to_string())
            .set("retry.backoff.max.ms", (2 * tuning.retry_backoff).as_millis().to_string())
            .set("statistics.interval.ms", if tuning.has_statistics { STATISTICS_INTERVAL_MS } else { 0 }.to_string())
            // Otherwise a broker with auto.create.topics.enable would replace a deleted topic, with its own defaults.
            .set("allow.auto.create.topics", "false")
            .set("linger.ms", LINGER_MS.to_string())
            // A deleted topic fails its records soon instead of holding them for 30 s.
            .set("topic.metadata.propagation.max.ms", "3000");
        config
    }

    /// Returns the configuration of a reader without group membership: `assign` needs a group name, but nothing here
    /// joins or commits. It has no rack, so that it reads from leaders; `range` says why.
    #[doc(hidden)]
    pub fn for_reader(&self) -> ClientConfig {
        let mut config = self.connection().config(|key| !ALLOWED_FOR_PRODUCERS.contains(&key) && key != RACK);
        keep_reconnect_backoff(&mut config);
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
}

impl SharedTopicClients {
    /// Returns Kafka's cluster id, or `None` if no broker reported it in time.
    pub fn cluster_id(&self, options: &Options, within: Duration) -> Option<String> {
        self.lookup(options.connection()).ok()?.readable.consumer().client().fetch_cluster_id(within)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tuning() -> Tuning {
        Tuning { batch_bytes: BATCH_BYTES, ..Tuning::default() }
    }

    fn set_batch_limit(options: &Options, topic: &str, batch_bytes_max: usize) {
        let rules = TopicRules { batch_bytes_max, compacted: false, expires: false, age_ms_max: None, in_sync_min: 1 };
        options.topics.update_limits(topic, |limits| limits.described(Some(rules), Instant::now()));
    }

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
        let config = with("sasl.username", "feeds").for_producer("t", tuning());
        assert_eq!(config.get("sasl.username"), Some("feeds"));
    }

    #[test]
    fn fixed_properties_win_over_the_pass_through() {
        let config = with("socket.timeout.ms", "1").for_producer("t", tuning());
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
        let mut options = with("compression.type", "zstd");
        assert_eq!(options.for_producer("t", tuning()).get("compression.type"), Some("zstd"));
        assert_eq!(options.for_reader().get("compression.type"), None);
        options.properties.insert(RACK.to_owned(), "a".to_owned());
        assert_eq!(options.for_reader().get(RACK), None, "a follower could end a read early");
    }

    #[test]
    fn a_frame_that_may_be_read_may_be_written_and_read_back() {
        let mut options = Options::new(ClusterId("c".to_owned()), "127.0.0.1:1");
        assert_eq!(options.record_bytes_max("t"), 1_000_000 - FRAMING_BYTES_MAX);
        for bytes in [4 << 20, 128 << 20] {
            options.message_bytes_max = bytes;
            assert_eq!(options.record_bytes_max("t"), bytes);
            options.for_producer("t", tuning()).create_native_config().expect("valid for a producer");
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
        set_batch_limit(&options, "small", 20_000);
        set_batch_limit(&options, "large", 8 << 20);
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
