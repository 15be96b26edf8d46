//! Kafka metadata requests for many partitions at once, on an existing client: leaders, and start and end offsets.
//! `shared` sends them for all writers of a node; `tail` uses its own client, which also connects that client to the
//! leaders.
//!
//! Each partition gets its own result. A missing or leaderless partition costs a few extra requests and does not fail
//! the others. Everything here blocks.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{
        Arc, Condvar, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    error::{KafkaError, RDKafkaErrorCode as Code},
    metadata::{Metadata, MetadataTopic},
};

use crate::kafka::{
    blocking::{spawn, time_left},
    callbacks::KafkaCallbacks,
    connection::{Connection, create_client, keep_reconnect_backoff},
    error::{Error, ErrorClass, RequestTimer, class, describe, is_no_response, reason, refusal},
    partition::KafkaPartition,
    staleness::StalenessDetector,
    tokens::Tokens,
};

/// With more topics than this, all of the cluster's are fetched at once. librdkafka can request only one topic, or all.
const TOPICS_BY_NAME_MAX: usize = 8;
const EVENTS_PER_DRAIN_MAX: usize = 32;
/// First timeout of an offset request: at least this, and `OFFSETS_TIMEOUT_FACTOR` the last response time. After that the
/// leader may have changed, so the leaders are looked up and the request is repeated.
const OFFSETS_TIMEOUT_MIN: Duration = Duration::from_millis(60);
const OFFSETS_TIMEOUT_FACTOR: u32 = 4;
/// Maximum retries for a partition whose broker answers that it is not the leader. `STALE_PAUSE` precedes all but the
/// first.
const STALE_ATTEMPTS_MAX: u32 = 5;
const STALE_PAUSE: Duration = Duration::from_millis(20);

/// How long metadata for all topics is reused: the response is large, and dozens of writers ask at the same moment.
pub(crate) const METADATA_TTL: Duration = Duration::from_millis(250);
/// Metadata for all topics is cached for this multiple of its response time, to spare a busy broker.
const METADATA_TTL_FACTOR: u32 = 10;
/// Upper bound of that cache time: newly created topics must become visible well within `topic_ms_max`.
const METADATA_TTL_MAX: Duration = Duration::from_secs(2);

/// The time limits for retrying an offset request.
#[derive(Clone, Copy)]
struct RetryLimits {
    /// Timeout for one attempt if there is a single leader.
    timeout: Duration,
    /// Deadline for all attempts.
    deadline: Instant,
}

/// A cached metadata response for all topics.
struct CachedMetadata {
    at: Instant,
    took: Duration,
    topics: Arc<Metadata>,
}

/// The last metadata for all topics, and whether a request is in flight.
#[derive(Default)]
struct AllTopicsCache {
    outcome: Option<CachedMetadata>,
    is_asked: bool,
}

/// The consumer that requests are sent on, until it is stale.
#[derive(Clone)]
struct MetadataConsumer {
    consumer: Arc<BaseConsumer<KafkaCallbacks>>,
    staleness: Arc<StalenessDetector>,
}

/// A metadata client. Its `isolation.level` selects whether end offsets are log ends or last stable offsets.
#[derive(Clone)]
pub(crate) struct MetadataClient {
    consumer: Arc<Mutex<MetadataConsumer>>,
    /// Used to create a replacement consumer. It holds credentials.
    config: Arc<ClientConfig>,
    tokens: Option<Arc<Tokens>>,
    pub(crate) bootstrap: String,
    /// Dozens of writers ask at the same moment: one sends the request, and the others wait for its response.
    all: Arc<(Mutex<AllTopicsCache>, Condvar)>,
    /// Duration of the last offset request, in microseconds. Relaxed is enough: it guards no other data.
    took_us: Arc<AtomicU64>,
}

/// Metadata responses for a set of topics.
#[derive(Default)]
pub(crate) struct TopicsMetadata {
    all: Option<Arc<Metadata>>,
    named: HashMap<String, Metadata>,
}

impl TopicsMetadata {
    pub(crate) fn topic(&self, name: &str) -> Option<&MetadataTopic> {
        let answer = self.named.get(name).or(self.all.as_deref())?;
        answer.topics().iter().find(|topic| topic.name() == name)
    }
}

impl MetadataClient {
    /// Creates a consumer from `config`, which must be derived from `connection`.
    pub(crate) fn create(connection: Connection<'_>, mut config: ClientConfig) -> Result<Self, Error> {
        keep_reconnect_backoff(&mut config);
        let consumer = create_client(&config, connection.tokens)?;
        let staleness = Arc::new(StalenessDetector::new(connection));
        Ok(Self {
            consumer: Arc::new(Mutex::new(MetadataConsumer { consumer, staleness })),
            tokens: connection.tokens.cloned(),
            config: Arc::new(config),
            bootstrap: connection.bootstrap.to_owned(),
            all: Arc::default(),
            took_us: Arc::default(),
        })
    }

    /// Returns the current consumer. Any metadata request may replace it.
    pub(crate) fn consumer(&self) -> Arc<BaseConsumer<KafkaCallbacks>> {
        self.current().consumer
    }

    /// Returns how long to wait for any other call before requesting metadata; see [`StalenessDetector::stale_after`].
    pub(crate) fn stale_after(&self) -> Duration {
        self.current().staleness.stale_after()
    }

    fn current(&self) -> MetadataConsumer {
        self.consumer.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Replaces a stale consumer once, however many threads have found it stale.
    fn replace(&self, stale: MetadataConsumer) -> Result<(), Error> {
        let mut present = self.consumer.lock().unwrap_or_else(PoisonError::into_inner);
        if Arc::ptr_eq(&present.consumer, &stale.consumer) {
            tracing::debug!(bootstrap = self.bootstrap, "replacing a client that finds no broker");
            let consumer = create_client(&self.config, self.tokens.as_ref())?;
            *present = MetadataConsumer { consumer, staleness: Arc::new(stale.staleness.fresh()) };
        }
        // Destroying a client joins threads, which must not delay a takeover.
        spawn("kafka-drop", move || drop(stale));
        Ok(())
    }

    /// Returns the current leader of each partition. Fails if no broker answers.
    pub(crate) fn leaders(
        &self,
        partitions: &[KafkaPartition],
        deadline: Instant,
    ) -> Result<Vec<Result<i32, Error>>, Error> {
        // Never cached: the response also tells librdkafka where to send the next request.
        self.leaders_cached(partitions, Duration::ZERO, deadline)
    }

    /// Like `leaders`, but may use cached metadata if there are many topics; see [`cache_ttl`].
    pub(crate) fn leaders_cached(
        &self,
        partitions: &[KafkaPartition],
        age_max: Duration,
        deadline: Instant,
    ) -> Result<Vec<Result<i32, Error>>, Error> {
        let mut response =
            self.topics(partitions.iter().map(|partition| partition.topic.as_str()), age_max, deadline)?;
        let mut leaders = Vec::with_capacity(partitions.len());
        for partition in partitions {
            let mut leader = self.leader(partition, response.topic(&partition.topic));
            // A topic absent from the full list may be unauthorised, which only a request by name reveals. Limit those
            // requests: when hundreds are missing they are usually about to be created, and the broker is busy with
            // that.
            if leader.is_err()
                && response.named.len() < TOPICS_BY_NAME_MAX
                && !response.named.contains_key(&partition.topic)
            {
                response.named.insert(partition.topic.clone(), self.metadata(Some(&partition.topic), deadline)?);
                leader = self.leader(partition, response.topic(&partition.topic));
            }
            leaders.push(leader);
        }
        Ok(leaders)
    }

    fn all_topics(&self, age_max: Duration, deadline: Instant) -> Result<Arc<Metadata>, Error> {
        let waited = RequestTimer::now(&self.bootstrap);
        let (all, answered) = &*self.all;
        let mut known = all.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            let is_held = |outcome: &&CachedMetadata| outcome.at.elapsed() < cache_ttl(age_max, outcome.took);
            if let Some(outcome) = known.outcome.as_ref().filter(is_held) {
                return Ok(Arc::clone(&outcome.topics));
            }
            // A caller that accepts no cached response cannot use a request that is already in flight either.
            if !known.is_asked || age_max.is_zero() {
                break;
            }
            if time_left(deadline).is_zero() {
                return Err(waited.unreachable("a metadata request for all topics is still pending".to_owned()));
            }
            let waited = answered.wait_timeout(known, time_left(deadline));
            known = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        known.is_asked = true;
        drop(known);
        let started_at = Instant::now();
        let response = self.metadata(None, deadline).map(Arc::new);
        let mut known = all.lock().unwrap_or_else(PoisonError::into_inner);
        known.is_asked = false;
        answered.notify_all();
        let topics = response?;
        known.outcome =
            Some(CachedMetadata { at: Instant::now(), took: started_at.elapsed(), topics: Arc::clone(&topics) });
        Ok(topics)
    }

    /// Returns the metadata of these topics, possibly cached if there are many; see [`cache_ttl`]. Fails if no broker
    /// answers.
    pub(crate) fn topics<'a>(
        &self,
        names: impl Iterator<Item = &'a str>,
        age_max: Duration,
        deadline: Instant,
    ) -> Result<TopicsMetadata, Error> {
        let names: BTreeSet<&str> = names.collect();
        let mut response = TopicsMetadata::default();
        if names.len() > TOPICS_BY_NAME_MAX {
            response.all = Some(self.all_topics(age_max, deadline)?);
        } else {
            for name in names {
                response.named.insert(name.to_owned(), self.metadata(Some(name), deadline)?);
            }
        }
        Ok(response)
    }

    fn leader(&self, partition: &KafkaPartition, topic: Option<&MetadataTopic>) -> Result<i32, Error> {
        let KafkaPartition { topic: name, number } = partition;
        let missing = |why: String| Err(Error::TopicMissing { topic: name.clone(), why: why + "; create it" });
        let leaderless = || RequestTimer::now(&self.bootstrap).unreachable(format!("{partition} has no leader"));
        let Some(topic) = topic else { return missing("does not exist, or is not visible to this user".to_owned()) };
        match topic.error().map(Code::from) {
            Some(code) if class(code) == ErrorClass::Rejected => {
                return Err(refusal(format!("to describe topic {name}"), code, describe(code), "READ and WRITE"));
            }
            Some(Code::LeaderNotAvailable) => return Err(leaderless()),
            Some(_) => return missing("does not exist".to_owned()),
            None => {}
        }
        match topic.partitions().iter().find(|found| found.id() == *number) {
            Some(found) if found.leader() >= 0 => Ok(found.leader()),
            Some(_) => Err(leaderless()),
            None if topic.partitions().is_empty() => missing("does not exist".to_owned()),
            None => missing(format!("has no partition {number}, only {}", topic.partitions().len())),
        }
    }

    /// Returns the end or start offsets of these partitions, with one request per leader.
    pub(crate) fn offsets(
        &self,
        of: &[KafkaPartition],
        position: Offset,
        deadline: Instant,
    ) -> Vec<Result<i64, Error>> {
        // Below, an empty list would look like a timeout, and a takeover without partitions must not wait for that.
        if of.is_empty() {
            return Vec::new();
        }
        let waited = RequestTimer::now(&self.bootstrap);
        let mut timeout = OFFSETS_TIMEOUT_MIN
            .max(OFFSETS_TIMEOUT_FACTOR * Duration::from_micros(self.took_us.load(Ordering::Relaxed)));
        let mut answers = self.attempt(of, position, deadline.min(Instant::now() + timeout));
        let mut leaders = 1;
        while !time_left(deadline).is_zero() {
            let unanswered = answers.iter().filter(|answer| answer.as_ref().is_err_and(is_no_response)).count();
            // Once each of several leaders has had its share of the time, a silent one must not delay the others further.
            if unanswered == 0 || leaders == 0 || (leaders > 1 && unanswered < of.len()) {
                break;
            }
            timeout *= 2;
            // A dead broker may refuse immediately and repeatedly, until there is a new leader.
            thread::sleep(STALE_PAUSE);
            leaders = self.query_each_leader(of, position, RetryLimits { timeout, deadline }, &mut answers);
        }
        let mut reasons = HashMap::new();
        for attempt in 0..=STALE_ATTEMPTS_MAX {
            let is_refused = |at: &usize| answers[*at].as_ref().is_err_and(|error| !is_no_response(error));
            let refused: Vec<usize> = (0..of.len()).filter(|at| !reasons.contains_key(at) && is_refused(at)).collect();
            if refused.is_empty() || attempt == STALE_ATTEMPTS_MAX {
                break;
            }
            let partitions: Vec<KafkaPartition> = refused.iter().map(|at| of[*at].clone()).collect();
            let Ok(leaders) = self.leaders(&partitions, deadline) else { break };
            let (led, without): (Vec<_>, Vec<_>) = refused.into_iter().zip(leaders).partition(|(_, led)| led.is_ok());
            reasons.extend(without.into_iter().filter_map(|(at, leader)| Some((at, leader.err()?))));
            // These have a leader: either another broker, which the client now knows, or one that is not aware of it
            // yet.
            thread::sleep(STALE_PAUSE * u32::from(attempt > 0));
            let partitions: Vec<KafkaPartition> = led.iter().map(|(at, _)| of[*at].clone()).collect();
            let response = self.attempt(&partitions, position, deadline);
            led.into_iter().zip(response).for_each(|((at, _), response)| answers[at] = response);
        }
        self.serve_events(answers.iter().any(Result::is_err));
        let unanswered =
            |error: KafkaError| waited.timeout_error(reason(&error), self.consumer().context().last_error());
        let answer = |(at, answer): (usize, Result<i64, KafkaError>)| {
            answer.map_err(|error| reasons.remove(&at).unwrap_or_else(|| unanswered(error)))
        };
        answers.into_iter().enumerate().map(answer).collect()
    }

    /// Requests the offsets once. librdkafka fails the whole request if one partition fails, so bisect to find that
    /// one.
    fn attempt(&self, of: &[KafkaPartition], position: Offset, deadline: Instant) -> Vec<Result<i64, KafkaError>> {
        if of.is_empty() {
            return Vec::new();
        }
        let mut partitions = TopicPartitionList::with_capacity(of.len());
        for KafkaPartition { topic, number } in of {
            // As timestamps, -1 requests the end and -2 the beginning, which are also the values of these offsets.
            let added = partitions.add_partition_offset(topic, *number, position);
            debug_assert!(added.is_ok(), "both ends have a numeric value");
        }
        let began = Instant::now();
        match self.consumer().offsets_for_times(partitions, time_left(deadline)) {
            Ok(response) => {
                self.took_us.store(began.elapsed().as_micros() as u64, Ordering::Relaxed);
                let offset = |response: &rdkafka::topic_partition_list::TopicPartitionListElem<'_>| {
                    response.error()?;
                    match response.offset() {
                        Offset::Offset(offset) => Ok(offset),
                        _ => Err(KafkaError::MetadataFetch(Code::LeaderNotAvailable)),
                    }
                };
                response.elements().iter().map(offset).collect()
            }
            Err(error) if of.len() == 1 || is_no_response(&error) => vec![Err(error); of.len()],
            Err(_) => {
                let (first, second) = of.split_at(of.len() / 2);
                [self.attempt(first, position, deadline), self.attempt(second, position, deadline)].concat()
            }
        }
    }

    /// Queries each leader separately, so that a silent broker leaves time for the others. Returns their number.
    fn query_each_leader(
        &self,
        of: &[KafkaPartition],
        position: Offset,
        RetryLimits { timeout, deadline }: RetryLimits,
        answers: &mut [Result<i64, KafkaError>],
    ) -> usize {
        let mut led: BTreeMap<i32, Vec<usize>> = BTreeMap::new();
        for (at, leader) in self.leaders(of, deadline).unwrap_or_default().into_iter().enumerate() {
            led.entry(leader.unwrap_or(-1)).or_default().push(at);
        }
        // With several leaders each gets one share of the time. A single leader is retried until the deadline.
        let share =
            if led.len() > 1 { time_left(deadline) / led.len() as u32 } else { timeout.min(time_left(deadline)) };
        for indices in led.values() {
            let partitions: Vec<KafkaPartition> = indices.iter().map(|at| of[*at].clone()).collect();
            let response = self.attempt(&partitions, position, Instant::now() + share);
            indices.iter().zip(response).for_each(|(at, response)| answers[*at] = response);
        }
        led.len()
    }

    /// Fetches the metadata of one topic, or of all, replacing the consumer if it is stale.
    pub(crate) fn metadata(&self, topic: Option<&str>, deadline: Instant) -> Result<Metadata, Error> {
        let waited = RequestTimer::now(&self.bootstrap);
        loop {
            let current = self.current();
            let answer = current.staleness.metadata(current.consumer.client(), topic, deadline);
            self.serve_events(answer.is_err());
            let answer = answer.map_err(|e| waited.timeout_error(reason(&e), current.consumer.context().last_error()));
            if !current.staleness.is_stale() {
                return answer;
            }
            self.replace(current)?;
            if answer.is_ok() || time_left(deadline).is_zero() {
                return answer;
            }
        }
    }

    /// Drains this client's queue, which nothing else polls: events, and messages of an earlier read that would block
    /// the next fetch. After a failure the cause, such as failed authentication, is among the events. A poll serves at
    /// most one event and does not show whether it did, so in that case it polls a fixed number of times.
    pub(crate) fn serve_events(&self, has_failed: bool) {
        let consumer = self.consumer();
        for _ in 0..EVENTS_PER_DRAIN_MAX {
            if consumer.poll(Duration::ZERO).is_none() && !has_failed {
                break;
            }
        }
    }
}

/// Returns the maximum age of cached metadata that took `took` to fetch. A caller with a zero `age_max` gets no cache.
fn cache_ttl(age_max: Duration, took: Duration) -> Duration {
    if age_max.is_zero() { age_max } else { age_max.max((took * METADATA_TTL_FACTOR).min(METADATA_TTL_MAX)) }
}

#[cfg(test)]
mod tests {
    use rdkafka::{
        mocking::MockCluster,
        types::{RDKafkaApiKey, RDKafkaRespErr},
    };
    use twinfeed_model::ids::ClusterId;

    use super::*;
    use crate::kafka::Options;

    /// After a refusal the partitions are queried in halves, and the first timeout expires between the two.
    #[test]
    fn partitions_that_miss_the_first_timeout_are_queried_again() {
        crate::kafka::keep_openssl_at_exit();
        let cluster = MockCluster::new(1).expect("a mock cluster");
        cluster.create_topic("t", 2, 1).expect("a topic");
        let options = Options::new(ClusterId("test".to_owned()), cluster.bootstrap_servers());
        let client = MetadataClient::create(options.connection(), options.connection().for_topics("read_committed"))
            .expect("a client");
        let partitions = [0, 1].map(|number| KafkaPartition { topic: "t".to_owned(), number });
        let ends = || client.offsets(&partitions, Offset::End, Instant::now() + Duration::from_secs(30));
        assert!(matches!(ends()[..], [Ok(0), Ok(0)]));
        client.took_us.store(0, Ordering::Relaxed);
        cluster.broker_round_trip_time(1, OFFSETS_TIMEOUT_MIN * 2 / 5).expect("a delay");
        cluster.request_errors(
            RDKafkaApiKey::ListOffsets,
            &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED],
        );
        let ends = ends();
        assert!(matches!(ends[..], [Ok(0), Ok(0)]), "{ends:?}");
    }

    #[test]
    fn a_slow_response_is_cached_for_longer_up_to_a_limit() {
        let held = |took_ms| cache_ttl(METADATA_TTL, Duration::from_millis(took_ms)).as_millis();
        assert_eq!([3, 100, 5_000].map(held), [250, 1_000, 2_000]);
        assert_eq!(cache_ttl(Duration::ZERO, METADATA_TTL_MAX), Duration::ZERO, "never cached");
    }
}
