//! The clients that describe and create topics, for one set of connection settings. Everything here blocks.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};

use rdkafka::{
    admin::{
        AdminClient, AdminOptions, ConfigResource, NewTopic, OwnedResourceSpecifier, ResourceSpecifier,
        TopicReplication,
    },
    consumer::Consumer as _,
    error::RDKafkaErrorCode as Code,
};

use super::{
    client::MetadataClient,
    creation::{PendingCreations, TopicCreation},
    limits::TopicRules,
    reader_pool::ReaderPool,
};
use crate::{
    kafka::{
        blocking::{lock, spawn, time_left},
        callbacks::KafkaCallbacks,
        connection::{Connection, create_client},
        error::{Error, ErrorClass, RequestTimer, class, creation_refusal, describe, reason, refusal, rejected},
    },
    records::Target,
};

/// Timeout for fetching topic configurations during producer initialisation. Without the ACL, the limits stay unknown.
const RULES_MS_MAX: u64 = 2_000;
/// Minimum age at which a client is replaced after a failure. Replacement is needed because librdkafka reports the same
/// error only once, so an old client would keep showing an authentication failure that may be over.
const REPLACE_AGE_MIN: Duration = Duration::from_secs(10);
/// The same if logins are needed and were not refused. The broker may be slow because of logins, and new clients add more.
const SLOW_REPLACE_AGE_MIN: Duration = Duration::from_secs(60);

/// The metadata clients: two consumers and an admin client. Consumers are used because a producer's metadata request
/// may create the topic that it asks about.
pub(crate) struct TopicClient {
    /// Sees partitions as `read_committed` consumers do: up to the first open transaction.
    pub(crate) readable: MetadataClient,
    /// Sees the whole log.
    pub(crate) logs: MetadataClient,
    /// The consumers that read tails, if connections need a login.
    pub(crate) readers: ReaderPool<MetadataClient>,
    admin: Arc<AdminClient<KafkaCallbacks>>,
    created_at: Instant,
    is_secured: bool,
    creating: Mutex<()>,
    pending_creations: Mutex<PendingCreations>,
}

impl Drop for TopicClient {
    fn drop(&mut self) {
        // Destroying a client joins threads, one of which sleeps 100 ms at a time. That must not delay a takeover.
        let clients =
            (self.readable.clone(), self.logs.clone(), Arc::clone(&self.admin), std::mem::take(&mut self.readers));
        spawn("kafka-drop", move || drop(clients));
    }
}

impl TopicClient {
    pub(super) fn create(connection: Connection<'_>) -> Result<Self, Error> {
        let metadata_client = |isolation| MetadataClient::create(connection, connection.for_topics(isolation));
        Ok(Self {
            readable: metadata_client("read_committed")?,
            logs: metadata_client("read_uncommitted")?,
            admin: create_client(&connection.for_topics("read_committed"), connection.tokens)?,
            readers: ReaderPool::default(),
            created_at: Instant::now(),
            is_secured: connection.is_secured(),
            creating: Mutex::default(),
            pending_creations: Mutex::default(),
        })
    }

    /// Returns whether these clients are old enough to be replaced after a failure.
    pub(super) fn is_replaceable(&self) -> bool {
        let error = self.readable.consumer().context().last_error();
        let is_refused = error.is_some_and(|(code, _)| class(code) == ErrorClass::Rejected);
        self.created_at.elapsed() >= if self.is_secured && !is_refused { SLOW_REPLACE_AGE_MIN } else { REPLACE_AGE_MIN }
    }

    /// Waits until no other writer of this node is creating topics. If all writers requested a thousand topics at once,
    /// each would wait long for its own, and Kafka would have no time for the transactions of running streams.
    pub(crate) fn lock_creation(&self) -> MutexGuard<'_, ()> {
        lock(&self.creating)
    }

    /// Returns the topics that writers are waiting for. Each request has a fixed cost, so the lock holder creates them
    /// for all.
    pub(crate) fn pending_creations(&self) -> MutexGuard<'_, PendingCreations> {
        lock(&self.pending_creations)
    }

    /// Returns each topic's partition count, or `None` if it is missing or was just created and has no leader yet.
    /// Fails if no broker answers. `age_max` is as in `MetadataClient::leaders_cached`.
    pub(crate) fn partitions(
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
    pub(crate) fn stream_partitions(&self, of: &[Target], deadline: Instant) -> Vec<Result<Vec<Target>, Error>> {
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
    pub(crate) fn rules(&self, topics: &[&str], deadline: Instant) -> Vec<(String, TopicRules)> {
        self.rules_if_answered(topics, deadline).unwrap_or_default()
    }

    /// Like [`Self::rules`], but returns `None` if no broker has answered.
    pub(crate) fn rules_if_answered(&self, topics: &[&str], deadline: Instant) -> Option<Vec<(String, TopicRules)>> {
        let deadline = deadline.min(Instant::now() + Duration::from_millis(RULES_MS_MAX));
        let Some(first) = topics.first() else { return Some(Vec::new()) };
        // Use a broker that has just answered. Otherwise the request would go to the controller, and wait until there
        // is one.
        let broker = self.readable.metadata(Some(first), deadline).map(|metadata| metadata.orig_broker_id());
        let Ok(broker @ 0..) = broker else { return None };
        let response = self.wait_for(async {
            let asked: Vec<_> = topics.iter().map(|topic| ResourceSpecifier::Topic(topic)).collect();
            self.admin.describe_configs(&asked, &admin_options(time_left(deadline)).broker_id(broker)).await
        });
        let response = match response {
            Ok(Ok(response)) => response,
            failed => {
                tracing::debug!(?topics, error = ?failed.err(), "cannot read topic configurations");
                return None;
            }
        };
        let of_topic = |response: ConfigResource| match &response.specifier {
            OwnedResourceSpecifier::Topic(topic) => Some((topic.clone(), rules(&response)?)),
            _ => None,
        };
        Some(response.into_iter().filter_map(Result::ok).filter_map(of_topic).collect())
    }

    /// Creates these topics and returns those that Kafka refused. Fails if no broker answers.
    pub(crate) fn create_topics(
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
        let new = new.collect::<Vec<_>>();
        let options = admin_options(time_left(deadline));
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

/// Returns `None` for a refusal, which rdkafka reports as a success without entries.
fn rules(resource: &ConfigResource) -> Option<TopicRules> {
    let value = |key| resource.get(key).and_then(|entry| entry.value.as_deref());
    // Before Kafka 3.6 there is only the second, and until 4.0 it applies if the first has its default.
    let ages = ["message.timestamp.before.max.ms", "message.timestamp.difference.max.ms"].map(value);
    let age_ms_max = ages.into_iter().flatten().filter_map(|ms| ms.parse().ok()).find(|ms| *ms < i64::MAX);
    let is_stamped_by_broker = value("message.timestamp.type") == Some("LogAppendTime");
    let has_policy = |name| value("cleanup.policy").is_some_and(|list| list.split(',').any(|it| it.trim() == name));
    (!resource.entries.is_empty()).then(|| TopicRules {
        batch_bytes_max: value("max.message.bytes").and_then(|bytes| bytes.parse().ok()).unwrap_or(usize::MAX),
        compacted: has_policy("compact"),
        expires: has_policy("delete") && ["retention.ms", "retention.bytes"].map(value) != [Some("-1"); 2],
        age_ms_max: age_ms_max.filter(|_| !is_stamped_by_broker),
        in_sync_min: value("min.insync.replicas").and_then(|count| count.parse().ok()).unwrap_or(1),
    })
}

#[cfg(test)]
mod tests {
    use rdkafka::admin::{ConfigEntry, ConfigSource};

    use super::*;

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
        let policy = |policy| rules(&resource(&[("cleanup.policy", policy)])).expect("described").compacted;
        assert_eq!(["delete", "compact", "compact,delete", "delete, compact"].map(policy), [false, true, true, true]);
    }

    #[test]
    fn a_refused_description_is_not_a_topic_without_limits() {
        assert_eq!(rules(&resource(&[])), None);
        let listed = TopicRules {
            batch_bytes_max: 1_048_588,
            compacted: false,
            expires: false,
            age_ms_max: None,
            in_sync_min: 1,
        };
        assert_eq!(
            rules(&resource(&[("max.message.bytes", "1048588")])),
            Some(listed),
            "only what Kafka lists applies"
        );
    }
}
