//! Topic metadata clients that all writers of a node share, so that hundreds of writers reopening at once do not open
//! hundreds of connections to a broker that is already slow. `topic`, `tail`, `producer` and `client` use them through
//! `WriterOptions::topics`.
//!
//! It also caches each topic's batch size limit, as last learned from its configuration or from a rejection. Everything
//! here blocks: callers have their own threads.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use rdkafka::{
    Offset,
    admin::{
        AdminClient, AdminOptions, ConfigResource, NewTopic, OwnedResourceSpecifier, ResourceSpecifier,
        TopicReplication,
    },
    consumer::Consumer as _,
    error::RDKafkaErrorCode as Code,
};

use super::{
    callbacks::KafkaCallbacks,
    client::spawn,
    error::{Error, ErrorClass, RequestTimer, class, creation_refusal, describe, reason, refusal, rejected},
    markers::MarkerLatency,
    metadata::{METADATA_TTL, MetadataClient, time_left},
    options::{KafkaPartition, Options, Target},
    topic::{PendingCreations, TopicCreation},
};
use crate::model::connector::Config;

/// Maximum number of shared clients, one per set of properties (connectors may differ). Further clients are not shared.
const SHARED_MAX: usize = 16;
/// A client unused for this long is closed when another one is created. A standby uses its client every few minutes.
const UNUSED_MAX: Duration = Duration::from_secs(600);
/// Minimum age at which a client is replaced after a failure. Replacement is needed because librdkafka reports the same
/// error only once, so an old client would keep showing an authentication failure that may be over.
const REPLACE_AGE_MIN: Duration = Duration::from_secs(10);
/// Maximum number of cached topic limits. Beyond it the cache is cleared and the limits are fetched again.
const TOPICS_MAX: usize = 20_000;
/// Timeout for fetching topic configurations during producer initialisation. Without the ACL, the limits stay unknown.
const RULES_MS_MAX: u64 = 2_000;
/// How long a topic's limit is cached: both the initialisation and its producer ask for it.
const RULES_TTL: Duration = Duration::from_secs(10);

/// The clients and caches that all writers of a node share. Cheap to clone; created once per node.
#[derive(Clone, Default)]
pub struct SharedTopicClients {
    shared: Arc<Mutex<Vec<SharedClientEntry>>>,
    batch_bytes_max: Arc<Mutex<HashMap<String, CachedBatchLimit>>>,
    pace: Arc<Mutex<MarkerLatency>>,
}

/// The largest batch that a topic accepts, and when that was learned.
struct CachedBatchLimit {
    bytes: usize,
    at: Instant,
}

/// A shared client, and the options that it was created from.
struct SharedClientEntry {
    bootstrap: String,
    properties: Config,
    lookup: Arc<TopicClient>,
    used: Instant,
}

/// The constraints that a topic's configuration puts on records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TopicRules {
    /// The largest batch of records, framing included: `max.message.bytes`.
    pub(super) batch_bytes_max: usize,
    /// Records without a key are refused.
    pub(super) compacted: bool,
}

impl SharedTopicClients {
    /// Returns the client for these options, shared by all callers with the same options.
    pub(super) fn lookup(&self, options: &Options) -> Result<Arc<TopicClient>, Error> {
        let mut shared = lock(&self.shared);
        let now = Instant::now();
        let same = |known: &&mut SharedClientEntry| {
            known.bootstrap == options.bootstrap && known.properties == options.properties
        };
        if let Some(known) = shared.iter_mut().find(same) {
            known.used = now;
            return Ok(Arc::clone(&known.lookup));
        }
        shared.retain(|known| now - known.used < UNUSED_MAX);
        let lookup = Arc::new(TopicClient::create(options)?);
        if shared.len() < SHARED_MAX {
            let (bootstrap, properties) = (options.bootstrap.clone(), options.properties.clone());
            shared.push(SharedClientEntry { bootstrap, properties, lookup: Arc::clone(&lookup), used: now });
        }
        Ok(lookup)
    }

    /// Returns Kafka's cluster id, or `None` if no broker reported it in time.
    pub fn cluster_id(&self, options: &Options, within: Duration) -> Option<String> {
        self.lookup(options).ok()?.readable.consumer().client().fetch_cluster_id(within)
    }

    /// Returns the marker latency that the writers of this node have observed.
    pub(super) fn marker_latency(&self) -> MutexGuard<'_, MarkerLatency> {
        lock(&self.pace)
    }

    /// Records a failed request, so that the next one uses a new client, unless this one is still young.
    pub(super) fn failed(&self, lookup: &Arc<TopicClient>) {
        if lookup.born.elapsed() >= REPLACE_AGE_MIN {
            lock(&self.shared).retain(|known| !Arc::ptr_eq(&known.lookup, lookup));
        }
    }

    /// Returns the largest batch that the topic accepts, if known.
    pub(super) fn batch_bytes_max(&self, topic: &str) -> Option<usize> {
        lock(&self.batch_bytes_max).get(topic).map(|learned| learned.bytes)
    }

    /// Records the largest batch that the topic accepts.
    pub(super) fn set_batch_limit(&self, topic: &str, bytes: usize) {
        let mut known = lock(&self.batch_bytes_max);
        if known.len() >= TOPICS_MAX {
            known.clear();
        }
        known.insert(topic.to_owned(), CachedBatchLimit { bytes, at: Instant::now() });
    }

    /// Returns the leaders of these partitions. Also refreshes the limits of their topics, unless recently fetched, and
    /// connects the clients to the brokers that a takeover will query.
    pub(super) fn refresh(
        &self,
        options: &Options,
        partitions: &[KafkaPartition],
        deadline: Instant,
    ) -> Result<Vec<Result<i32, Error>>, Error> {
        let lookup = self.lookup(options)?;
        let leaders =
            lookup.readable.leaders_cached(partitions, METADATA_TTL, deadline).inspect_err(|_| self.failed(&lookup))?;
        let led = partitions.iter().zip(&leaders).filter(|(_, leader)| leader.is_ok());
        let led: Vec<KafkaPartition> = led.map(|(partition, _)| partition.clone()).collect();
        let ends = [&lookup.logs, &lookup.readable].map(|client| client.offsets(&led, Offset::End, deadline));
        if ends.iter().flatten().any(Result::is_err) {
            self.failed(&lookup);
        }
        let is_held = |learned: &CachedBatchLimit| learned.at.elapsed() < RULES_TTL;
        let mut topics: Vec<&str> = led.iter().map(|partition| partition.topic.as_str()).collect();
        topics.dedup();
        topics.retain(|topic| !lock(&self.batch_bytes_max).get(*topic).is_some_and(is_held));
        for (topic, rules) in lookup.rules(&topics, deadline) {
            self.set_batch_limit(&topic, rules.batch_bytes_max);
        }
        Ok(leaders)
    }
}

impl fmt::Debug for SharedTopicClients {
    // The properties hold credentials.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Topics").finish_non_exhaustive()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // No code under these locks can panic half-way through a change.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The metadata clients: two consumers and an admin client. Consumers are used because a producer's metadata request
/// may create the topic that it asks about.
pub(super) struct TopicClient {
    /// Sees partitions as `read_committed` consumers do: up to the first open transaction.
    pub(super) readable: MetadataClient,
    /// Sees the whole log.
    pub(super) logs: MetadataClient,
    admin: Arc<AdminClient<KafkaCallbacks>>,
    born: Instant,
    creating: Mutex<()>,
    wishes: Mutex<PendingCreations>,
}

impl Drop for TopicClient {
    fn drop(&mut self) {
        // Destroying a client joins threads, one of which sleeps 100 ms at a time. That must not delay a takeover.
        let clients = (self.readable.clone(), self.logs.clone(), Arc::clone(&self.admin));
        spawn("kafka-drop", move || drop(clients));
    }
}

impl TopicClient {
    fn create(options: &Options) -> Result<Self, Error> {
        let bad = |_| rejected("the client's configuration", "check the properties passed to librdkafka");
        let questions = |isolation| MetadataClient::create(options, options.for_topics(isolation));
        let admin = options.for_topics("read_committed").create_with_context(KafkaCallbacks::default()).map_err(bad)?;
        Ok(Self {
            readable: questions("read_committed")?,
            logs: questions("read_uncommitted")?,
            admin: Arc::new(admin),
            born: Instant::now(),
            creating: Mutex::default(),
            wishes: Mutex::default(),
        })
    }

    /// Waits until no other writer of this node is creating topics. If all writers requested a thousand topics at once,
    /// each would wait long for its own, and Kafka would have no time for the transactions of running streams.
    pub(super) fn lock_creation(&self) -> MutexGuard<'_, ()> {
        lock(&self.creating)
    }

    /// Returns the topics that writers are waiting for. Each request has a fixed cost, so the lock holder creates them
    /// for all.
    pub(super) fn pending_creations(&self) -> MutexGuard<'_, PendingCreations> {
        lock(&self.wishes)
    }

    /// Returns each topic's partition count, or `None` if it is missing or was just created and has no leader yet.
    /// Fails if no broker answers. `age_max` is as in `MetadataClient::leaders_cached`.
    pub(super) fn partitions(
        &self,
        topics: &[&str],
        age_max: Duration,
        deadline: Instant,
    ) -> Result<Vec<Result<Option<usize>, Error>>, Error> {
        let response = self.readable.topics(topics.iter().copied(), age_max, deadline)?;
        let partitions = |topic: &&str| {
            let Some(found) = response.topic(topic) else { return Ok(None) };
            match found.error().map(Code::from) {
                None => Ok(Some(found.partitions().len()).filter(|partitions| *partitions > 0)),
                Some(code) if class(code) == ErrorClass::Rejected => {
                    Err(refusal(format!("to describe topic {topic}"), code, describe(code), "READ and WRITE"))
                }
                Some(_) => Ok(None),
            }
        };
        Ok(topics.iter().map(partitions).collect())
    }

    /// Returns the partitions that may hold each stream's records: with keys or several topics, all current partitions.
    pub(super) fn stream_partitions(&self, of: &[Target], deadline: Instant) -> Vec<Result<Vec<Target>, Error>> {
        let topics: BTreeSet<&str> = of.iter().filter(|target| target.is_spread()).flat_map(Target::topics).collect();
        let topics: Vec<&str> = topics.into_iter().collect();
        let counts =
            if topics.is_empty() { Ok(Vec::new()) } else { self.partitions(&topics, Duration::ZERO, deadline) };
        let counts = counts.map(|counts| topics.into_iter().zip(counts).collect::<BTreeMap<_, _>>());
        let stream_partitions = |target: &Target| {
            if !target.is_spread() {
                return Ok(vec![target.clone()]);
            }
            let counts = counts.as_ref().map_err(Clone::clone)?;
            let mut stream_partitions = Vec::new();
            for topic in target.topics() {
                // A missing topic has no records.
                let count = counts.get(topic).cloned().transpose()?.flatten().unwrap_or(0);
                stream_partitions.extend((0..count as i32).map(|partition| target.at(topic, partition)));
            }
            // If no topic exists, return the stream's own partition, so that reading it reports the error.
            if stream_partitions.is_empty() { Ok(vec![target.clone()]) } else { Ok(stream_partitions) }
        };
        of.iter().map(stream_partitions).collect()
    }

    /// Returns the rules of the topics that Kafka describes. This needs an ACL (DescribeConfigs) that nothing else
    /// does.
    pub(super) fn rules(&self, topics: &[&str], deadline: Instant) -> Vec<(String, TopicRules)> {
        let deadline = deadline.min(Instant::now() + Duration::from_millis(RULES_MS_MAX));
        let Some(first) = topics.first() else { return Vec::new() };
        // Use a broker that has just answered. Otherwise the request would go to the controller, and wait until there
        // is one.
        let broker = self.readable.metadata(Some(first), deadline).map(|metadata| metadata.orig_broker_id());
        let Ok(broker @ 0..) = broker else { return Vec::new() };
        let response = self.wait_for(async {
            let asked: Vec<_> = topics.iter().map(|topic| ResourceSpecifier::Topic(topic)).collect();
            self.admin.describe_configs(&asked, &admin_options(time_left(deadline)).broker_id(broker)).await
        });
        let response = match response {
            Ok(Ok(response)) => response,
            failed => {
                tracing::debug!(?topics, error = ?failed.err(), "cannot read topic configurations");
                return Vec::new();
            }
        };
        let of_topic = |response: ConfigResource| match &response.specifier {
            OwnedResourceSpecifier::Topic(topic) => Some((topic.clone(), rules(&response))),
            _ => None,
        };
        response.into_iter().filter_map(Result::ok).filter_map(of_topic).collect()
    }

    /// Creates these topics and returns those that Kafka refused. Fails if no broker answers.
    pub(super) fn create_topics(
        &self,
        topics: &BTreeMap<&str, &TopicCreation>,
        deadline: Instant,
    ) -> Result<Vec<(String, Error)>, Error> {
        if topics.is_empty() {
            return Ok(Vec::new());
        }
        let waited = RequestTimer::now(&self.readable.bootstrap);
        let new = topics.iter().map(|(topic, creation)| {
            let new = NewTopic::new(topic, creation.partitions, TopicReplication::Fixed(creation.replication_factor));
            creation.properties.iter().fold(new, |new, (key, value)| new.set(key, value))
        });
        let (new, options) = (new.collect::<Vec<_>>(), admin_options(time_left(deadline)));
        let results = self.wait_for(async { self.admin.create_topics(&new, &options).await })?;
        let unanswered = |e: String| waited.timeout_error(e, self.admin.inner().context().last_error());
        let mut refused = Vec::new();
        for result in results.map_err(|e| unanswered(reason(&e)))? {
            match result {
                // Another client may have created it first; the result is looked up afterwards.
                Ok(_) | Err((_, Code::TopicAlreadyExists)) => {}
                Err((_, code)) if class(code) == ErrorClass::Unreachable => return Err(unanswered(describe(code))),
                Err((topic, code)) => {
                    let error = creation_refusal(&topic, code);
                    refused.push((topic, error));
                }
            }
        }
        Ok(refused)
    }

    /// Blocks on a response of the admin client, which arrives from that client's own thread.
    fn wait_for<T>(&self, answer: impl Future<Output = T>) -> Result<T, Error> {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        Ok(runtime.map_err(|e| rejected("to wait for Kafka's answer", e.to_string()))?.block_on(answer))
    }
}

fn admin_options(within: Duration) -> AdminOptions {
    AdminOptions::new().request_timeout(Some(within)).operation_timeout(Some(within))
}

fn rules(resource: &ConfigResource) -> TopicRules {
    let value = |key| resource.get(key).and_then(|entry| entry.value.as_deref());
    TopicRules {
        batch_bytes_max: value("max.message.bytes").and_then(|bytes| bytes.parse().ok()).unwrap_or(usize::MAX),
        compacted: value("cleanup.policy").is_some_and(|policy| policy.split(',').any(|p| p.trim() == "compact")),
    }
}

#[cfg(test)]
mod tests {
    use rdkafka::admin::{ConfigEntry, ConfigSource};

    use super::*;
    use crate::model::ids::ClusterId;

    fn resource(entries: &[(&str, &str)]) -> ConfigResource {
        let entry = |(name, value): &(&str, &str)| ConfigEntry {
            name: (*name).to_owned(),
            value: Some((*value).to_owned()),
            source: ConfigSource::Default,
            is_read_only: false,
            is_default: true,
            is_sensitive: false,
        };
        let specifier = OwnedResourceSpecifier::Topic("t".to_owned());
        ConfigResource { specifier, entries: entries.iter().map(entry).collect() }
    }

    #[test]
    fn a_topic_is_compacted_if_any_cleanup_policy_is_compact() {
        let policy = |policy| rules(&resource(&[("cleanup.policy", policy)])).compacted;
        assert_eq!(["delete", "compact", "compact,delete", "delete, compact"].map(policy), [false, true, true, true]);
        let silent = TopicRules { batch_bytes_max: usize::MAX, compacted: false };
        assert_eq!(rules(&resource(&[])), silent, "settings that Kafka does not list impose no rules");
        assert_eq!(rules(&resource(&[("max.message.bytes", "1048588")])).batch_bytes_max, 1_048_588);
    }

    #[test]
    fn only_writers_with_the_same_properties_share_a_client() {
        let options = Options::new(ClusterId("c".to_owned()), "127.0.0.1:1");
        let lookup = options.topics.lookup(&options).expect("a client");
        let second = options.clone();
        assert!(Arc::ptr_eq(&lookup, &second.topics.lookup(&second).expect("the same")));
        let mut other = options.clone();
        other.properties.insert("sasl.username".to_owned(), "feeds".to_owned());
        assert!(!Arc::ptr_eq(&lookup, &other.topics.lookup(&other).expect("another")));
        for n in 0..2 * SHARED_MAX {
            other.properties.insert("sasl.username".to_owned(), n.to_string());
            other.topics.lookup(&other).expect("a client");
        }
        assert_eq!(lock(&options.topics.shared).len(), SHARED_MAX);
    }

    #[test]
    fn the_cache_of_topic_limits_is_bounded() {
        let topics = SharedTopicClients::default();
        (0..=TOPICS_MAX).for_each(|n| topics.set_batch_limit(&n.to_string(), n));
        assert_eq!(lock(&topics.batch_bytes_max).len(), 1);
        assert_eq!(topics.batch_bytes_max(&TOPICS_MAX.to_string()), Some(TOPICS_MAX));
    }
}
