//! Topic metadata clients that all writers of a node share, so that hundreds of writers reopening at once do not open
//! hundreds of connections to a broker that is already slow. `topic`, `tail` and `producer` use them through
//! `Options::topics`.
//!
//! They also share what has been learned about topics and brokers, which outlives any one producer. Everything
//! here blocks: callers have their own threads.

use std::{
    any::Any,
    collections::HashMap,
    fmt,
    sync::{Arc, Mutex, MutexGuard, OnceLock},
    time::{Duration, Instant},
};

use rdkafka::Offset;
use twinfeed_model::connector::Config;

use super::{
    client::METADATA_TTL, history::ProducerHistory, limits::TopicLimits, marker_latency::MarkerLatency,
    topic_client::TopicClient,
};
use crate::kafka::{
    blocking::lock,
    connection::Connection,
    error::Error,
    partition::KafkaPartition,
    tokens::{TokenSource, Tokens},
    topic_access::TopicAccess,
};

/// Maximum number of shared clients, one per set of properties (connectors may differ). Further clients are not shared.
const SHARED_MAX: usize = 16;
/// A client unused for this long is closed when another one is created. A standby uses its client every few minutes.
const UNUSED_MAX: Duration = Duration::from_secs(600);
/// Maximum number of cached topic limits, and of producer histories. Beyond it they are cleared and learned again.
const ENTRIES_MAX: usize = 20_000;
/// How long a topic's limit is cached: both the initialisation and its producer ask for it.
const RULES_TTL: Duration = Duration::from_secs(10);

/// The clients and caches that all writers of a node share. Cheap to clone; created once per node.
#[derive(Clone, Default)]
pub struct SharedTopicClients {
    shared: Arc<Mutex<Vec<SharedClientEntry>>>,
    limits: Arc<Mutex<HashMap<String, TopicLimits>>>,
    histories: Arc<Mutex<HashMap<String, ProducerHistory>>>,
    marker_latency: Arc<Mutex<MarkerLatency>>,
    tokens: Option<Arc<Tokens>>,
    access: Arc<TopicAccess>,
    /// The clients of the checkpoint topic. Their module imports this one, so their type is not named here.
    checkpoints: Arc<OnceLock<Box<dyn Any + Send + Sync>>>,
}

/// A shared client, and the options that it was created from.
struct SharedClientEntry {
    bootstrap: String,
    properties: Config,
    topic_client: Arc<TopicClient>,
    used: Instant,
}

impl SharedTopicClients {
    /// Creates the shared state of a node whose Kafka clients, of every kind, log in with SASL OAUTHBEARER and tokens
    /// from `source`. The node's properties must set `security.protocol`.
    pub fn with_token_source(source: TokenSource) -> Self {
        Self { tokens: Some(Tokens::start(source)), ..Self::default() }
    }

    #[doc(hidden)]
    pub fn with_access(self, access: TopicAccess) -> Self {
        Self { access: access.into(), ..self }
    }

    /// Returns the node's limits on the topics of connectors.
    #[doc(hidden)]
    pub fn access(&self) -> &TopicAccess {
        &self.access
    }

    pub(crate) fn tokens(&self) -> Option<&Arc<Tokens>> {
        self.tokens.as_ref()
    }

    pub(crate) fn checkpoints<T: Any + Default + Send + Sync>(&self) -> &T {
        self.checkpoints.get_or_init(|| Box::new(T::default())).downcast_ref().expect("only one type is stored")
    }

    /// Returns the client for these settings, shared by all callers with the same ones.
    pub(crate) fn lookup(&self, connection: Connection<'_>) -> Result<Arc<TopicClient>, Error> {
        let mut shared = lock(&self.shared);
        let now = Instant::now();
        let same = |known: &&mut SharedClientEntry| {
            known.bootstrap == connection.bootstrap && known.properties == *connection.properties
        };
        if let Some(known) = shared.iter_mut().find(same) {
            known.used = now;
            return Ok(Arc::clone(&known.topic_client));
        }
        shared.retain(|known| now - known.used < UNUSED_MAX);
        // Every later caller gets this client, so its login must not depend on the first one's options.
        let topic_client = Arc::new(TopicClient::create(Connection { tokens: self.tokens(), ..connection })?);
        if shared.len() < SHARED_MAX {
            let bootstrap = connection.bootstrap.to_owned();
            let properties = connection.properties.clone();
            shared.push(SharedClientEntry {
                bootstrap,
                properties,
                topic_client: Arc::clone(&topic_client),
                used: now,
            });
        }
        Ok(topic_client)
    }

    /// Returns the marker latency that the writers of this node have observed.
    pub(crate) fn marker_latency(&self) -> MutexGuard<'_, MarkerLatency> {
        lock(&self.marker_latency)
    }

    /// Records a failed request, so that the next one uses a new client, unless this one is still young.
    pub(crate) fn failed(&self, topic_client: &Arc<TopicClient>) {
        if topic_client.is_replaceable() {
            lock(&self.shared).retain(|known| !Arc::ptr_eq(&known.topic_client, topic_client));
        }
    }

    /// Returns what is known about a topic's limits.
    pub(crate) fn limits(&self, topic: &str) -> TopicLimits {
        lock(&self.limits).get(topic).cloned().unwrap_or_default()
    }

    pub(crate) fn update_limits<T>(&self, topic: &str, update: impl FnOnce(&mut TopicLimits) -> T) -> T {
        update(entry(&mut lock(&self.limits), topic))
    }

    /// Uses the history of the producers with this transactional id.
    pub(crate) fn history<T>(&self, transactional_id: &str, update: impl FnOnce(&mut ProducerHistory) -> T) -> T {
        update(entry(&mut lock(&self.histories), transactional_id))
    }

    /// Reads the configuration of these topics. That of a topic which Kafka does not describe becomes unknown.
    pub(crate) fn describe(&self, topic_client: &TopicClient, topics: &[&str], deadline: Instant) {
        let mut rules: HashMap<String, _> = topic_client.rules(topics, deadline).into_iter().collect();
        for topic in topics {
            self.update_limits(topic, |limits| limits.described(rules.remove(*topic), Instant::now()));
        }
    }

    /// Returns the leaders of these partitions. Also refreshes the limits of their topics, unless recently fetched, and
    /// connects the clients to the brokers that a takeover will query.
    pub(crate) fn refresh(
        &self,
        connection: Connection<'_>,
        partitions: &[KafkaPartition],
        deadline: Instant,
    ) -> Result<Vec<Result<i32, Error>>, Error> {
        let topic_client = self.lookup(connection)?;
        let leaders = topic_client
            .readable
            .leaders_cached(partitions, METADATA_TTL, deadline)
            .inspect_err(|_| self.failed(&topic_client))?;
        let led = partitions.iter().zip(&leaders).filter(|(_, leader)| leader.is_ok());
        let led: Vec<KafkaPartition> = led.map(|(partition, _)| partition.clone()).collect();
        let ends =
            [&topic_client.logs, &topic_client.readable].map(|client| client.offsets(&led, Offset::End, deadline));
        if ends.iter().flatten().any(Result::is_err) {
            self.failed(&topic_client);
        }
        let mut topics: Vec<&str> = led.iter().map(|partition| partition.topic.as_str()).collect();
        topics.dedup();
        topics.retain(|topic| !self.limits(topic).is_newer_than(RULES_TTL, Instant::now()));
        self.describe(&topic_client, &topics, deadline);
        Ok(leaders)
    }
}

fn entry<'a, T: Default>(known: &'a mut HashMap<String, T>, name: &str) -> &'a mut T {
    if known.len() >= ENTRIES_MAX && !known.contains_key(name) {
        known.clear();
    }
    known.entry(name.to_owned()).or_default()
}

impl fmt::Debug for SharedTopicClients {
    // The properties hold credentials.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Topics").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use twinfeed_model::ids::ClusterId;

    use super::*;
    use crate::kafka::Options;

    #[test]
    fn only_writers_with_the_same_properties_share_a_client() {
        let options = Options::new(ClusterId("c".to_owned()), "127.0.0.1:1");
        let topic_client = options.lookup().expect("a client");
        let second = options.clone();
        assert!(Arc::ptr_eq(&topic_client, &second.lookup().expect("the same")));
        let mut other = options.clone();
        other.properties.insert("sasl.username".to_owned(), "feeds".to_owned());
        assert!(!Arc::ptr_eq(&topic_client, &other.lookup().expect("another")));
        for n in 0..2 * SHARED_MAX {
            other.properties.insert("sasl.username".to_owned(), n.to_string());
            other.lookup().expect("a client");
        }
        assert_eq!(lock(&options.topics.shared).len(), SHARED_MAX);
    }

    #[test]
    fn the_cache_of_topic_limits_is_bounded() {
        let topics = SharedTopicClients::default();
        let now = Instant::now();
        (0..=ENTRIES_MAX).for_each(|n| topics.update_limits(&n.to_string(), |limits| limits.described(None, now)));
        assert_eq!(lock(&topics.limits).len(), 1);
        assert!(topics.limits(&ENTRIES_MAX.to_string()).is_newer_than(RULES_TTL, now));
    }
}
