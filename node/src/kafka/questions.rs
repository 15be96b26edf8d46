//! Kafka metadata requests for many partitions at once, on an existing client: leaders, and start and end offsets.
//! `topics` sends them for all writers of a node; `tail` uses its own client, which also connects that client to the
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

use super::{
    client::spawn,
    error::{Class, Error, Waited, class, code_of, refusal, rejected},
    events::Events,
    hearing::Hearing,
    options::{Options, Partition},
};

/// With more topics than this, all of the cluster's are fetched at once. librdkafka can request only one topic, or all.
const TOPICS_BY_NAME_MAX: usize = 8;
const EVENTS_PER_DRAIN_MAX: usize = 32;
/// First timeout of an offset request: at least this, and `PATIENCE_TIMES` the last response time. After that the
/// leader may have changed, so the leaders are looked up and the request is repeated.
const PATIENCE_MIN: Duration = Duration::from_millis(60);
const PATIENCE_TIMES: u32 = 4;
/// Maximum retries for a partition whose broker answers that it is not the leader. `STALE_PAUSE` precedes all but the
/// first.
const STALE_ATTEMPTS_MAX: u32 = 5;
const STALE_PAUSE: Duration = Duration::from_millis(20);

/// How long metadata for all topics is reused: the response is large, and dozens of writers ask at the same moment.
pub(super) const LATELY: Duration = Duration::from_millis(250);
/// Metadata for all topics is cached for this multiple of its response time, to spare a busy broker.
const HELD_TIMES: u32 = 10;
/// Upper bound of that cache time: newly created topics must become visible well within `topic_ms_max`.
const HELD_MAX: Duration = Duration::from_secs(2);

/// A cached metadata response for all topics.
struct Heard {
    at: Instant,
    took: Duration,
    topics: Arc<Metadata>,
}

/// The last metadata for all topics, and whether a request is in flight.
#[derive(Default)]
struct All {
    heard: Option<Heard>,
    is_asked: bool,
}

/// The consumer that requests are sent on, until it is stale.
#[derive(Clone)]
struct Asked {
    consumer: Arc<BaseConsumer<Events>>,
    hearing: Arc<Hearing>,
}

impl Asked {
    fn create(config: &ClientConfig, hearing: Hearing) -> Result<Self, Error> {
        let consumer = config
            .create_with_context(Events::default())
            // The error may quote a secret value, so drop it.
            .map_err(|_| rejected("the client's configuration", "check the properties passed to librdkafka"))?;
        Ok(Self { consumer: Arc::new(consumer), hearing: Arc::new(hearing) })
    }
}

/// A metadata client. Its `isolation.level` selects whether end offsets are log ends or last stable offsets.
#[derive(Clone)]
pub(super) struct Questions {
    asked: Arc<Mutex<Asked>>,
    /// Used to create a replacement consumer. It holds credentials.
    config: Arc<ClientConfig>,
    pub(super) bootstrap: String,
    /// Dozens of writers ask at the same moment: one sends the request, and the others wait for its response.
    all: Arc<(Mutex<All>, Condvar)>,
    /// Duration of the last offset request, in microseconds. Relaxed is enough: it guards no other data.
    took_us: Arc<AtomicU64>,
}

/// Metadata responses for a set of topics.
#[derive(Default)]
pub(super) struct Told {
    all: Option<Arc<Metadata>>,
    named: HashMap<String, Metadata>,
}

impl Told {
    pub(super) fn topic(&self, name: &str) -> Option<&MetadataTopic> {
        let answer = self.named.get(name).or(self.all.as_deref())?;
        answer.topics().iter().find(|topic| topic.name() == name)
    }
}

impl Questions {
    /// Creates a consumer from `config`, which must be derived from `options`.
    pub(super) fn create(options: &Options, config: ClientConfig) -> Result<Self, Error> {
        Ok(Self {
            asked: Arc::new(Mutex::new(Asked::create(&config, Hearing::new(options))?)),
            config: Arc::new(config),
            bootstrap: options.bootstrap.clone(),
            all: Arc::default(),
            took_us: Arc::default(),
        })
    }

    /// Returns the current consumer. Any metadata request may replace it.
    pub(super) fn consumer(&self) -> Arc<BaseConsumer<Events>> {
        self.asked().consumer
    }

    /// Returns how long to wait for any other call before requesting metadata; see [`Hearing::patience`].
    pub(super) fn patience(&self) -> Duration {
        self.asked().hearing.patience()
    }

    fn asked(&self) -> Asked {
        self.asked.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Replaces a stale consumer once, however many threads have found it stale.
    fn replace(&self, deaf: Asked) -> Result<(), Error> {
        let mut present = self.asked.lock().unwrap_or_else(PoisonError::into_inner);
        if Arc::ptr_eq(&present.consumer, &deaf.consumer) {
            tracing::debug!(bootstrap = self.bootstrap, "replacing a client that finds no broker");
            *present = Asked::create(&self.config, deaf.hearing.anew())?;
        }
        // Destroying a client joins threads, which must not delay a takeover.
        spawn("kafka-drop", move || drop(deaf));
        Ok(())
    }

    /// Returns the current leader of each partition. Fails if no broker answers.
    pub(super) fn leaders(&self, of: &[Partition], deadline: Instant) -> Result<Vec<Result<i32, Error>>, Error> {
        // Never cached: the response also tells librdkafka where to send the next request.
        self.leaders_lately(of, Duration::ZERO, deadline)
    }

    /// Like `leaders`, but may use cached metadata if there are many topics; see [`held_for`].
    pub(super) fn leaders_lately(
        &self,
        of: &[Partition],
        age_max: Duration,
        deadline: Instant,
    ) -> Result<Vec<Result<i32, Error>>, Error> {
        let mut told = self.topics(of.iter().map(|partition| partition.topic.as_str()), age_max, deadline)?;
        let mut leaders = Vec::with_capacity(of.len());
        for partition in of {
            let mut leader = self.leader(partition, told.topic(&partition.topic));
            // A topic absent from the full list may be unauthorised, which only a request by name reveals. Limit those
            // requests: when hundreds are missing they are usually about to be created, and the broker is busy with
            // that.
            if leader.is_err() && told.named.len() < TOPICS_BY_NAME_MAX && !told.named.contains_key(&partition.topic) {
                told.named.insert(partition.topic.clone(), self.metadata(Some(&partition.topic), deadline)?);
                leader = self.leader(partition, told.topic(&partition.topic));
            }
            leaders.push(leader);
        }
        Ok(leaders)
    }

    fn all_topics(&self, age_max: Duration, deadline: Instant) -> Result<Arc<Metadata>, Error> {
        let (waited, (all, answered)) = (Waited::now(&self.bootstrap), &*self.all);
        let mut known = all.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            let is_held = |heard: &&Heard| heard.at.elapsed() < held_for(age_max, heard.took);
            if let Some(heard) = known.heard.as_ref().filter(is_held) {
                return Ok(Arc::clone(&heard.topics));
            }
            // A caller that accepts no cached response cannot use a request that is already in flight either.
            if !known.is_asked || age_max.is_zero() {
                break;
            }
            if left(deadline).is_zero() {
                return Err(waited.unreachable("a metadata request for all topics is still pending".to_owned()));
            }
            let waited = answered.wait_timeout(known, left(deadline));
            known = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        known.is_asked = true;
        drop(known);
        let asked = Instant::now();
        let told = self.metadata(None, deadline).map(Arc::new);
        let mut known = all.lock().unwrap_or_else(PoisonError::into_inner);
        known.is_asked = false;
        answered.notify_all();
        let topics = told?;
        known.heard = Some(Heard { at: Instant::now(), took: asked.elapsed(), topics: Arc::clone(&topics) });
        Ok(topics)
    }

    /// Returns the metadata of these topics, possibly cached if there are many; see [`held_for`]. Fails if no broker
    /// answers.
    pub(super) fn topics<'a>(
        &self,
        names: impl Iterator<Item = &'a str>,
        age_max: Duration,
        deadline: Instant,
    ) -> Result<Told, Error> {
        let names: BTreeSet<&str> = names.collect();
        let mut told = Told::default();
        if names.len() > TOPICS_BY_NAME_MAX {
            told.all = Some(self.all_topics(age_max, deadline)?);
        } else {
            for name in names {
                told.named.insert(name.to_owned(), self.metadata(Some(name), deadline)?);
            }
        }
        Ok(told)
    }

    fn leader(&self, partition: &Partition, topic: Option<&MetadataTopic>) -> Result<i32, Error> {
        let Partition { topic: name, number } = partition;
        let missing = |why: String| Err(Error::TopicMissing { topic: name.clone(), why });
        let leaderless = || Waited::now(&self.bootstrap).unreachable(format!("{partition} has no leader"));
        let Some(topic) = topic else { return missing("does not exist, or is not visible to this user".to_owned()) };
        match topic.error().map(Code::from) {
            Some(code) if class(code) == Class::Rejected => {
                return Err(refusal(format!("to describe topic {name}"), code, code.to_string(), "READ and WRITE"));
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
    pub(super) fn offsets(&self, of: &[Partition], which: Offset, deadline: Instant) -> Vec<Result<i64, Error>> {
        // Below, an empty list would look like a timeout, and a takeover without partitions must not wait for that.
        if of.is_empty() {
            return Vec::new();
        }
        let waited = Waited::now(&self.bootstrap);
        let mut patience =
            PATIENCE_MIN.max(PATIENCE_TIMES * Duration::from_micros(self.took_us.load(Ordering::Relaxed)));
        let mut answers = self.attempt(of, which, deadline.min(Instant::now() + patience));
        while answers.iter().all(|answer| answer.as_ref().is_err_and(is_silence)) && !left(deadline).is_zero() {
            patience *= 2;
            // A dead broker may refuse immediately and repeatedly, until there is a new leader.
            thread::sleep(STALE_PAUSE);
            if !self.ask_leaders_apart(of, which, (patience, deadline), &mut answers) {
                break;
            }
        }
        let mut reasons = HashMap::new();
        for attempt in 0..=STALE_ATTEMPTS_MAX {
            let is_refused = |at: &usize| answers[*at].as_ref().is_err_and(|error| !is_silence(error));
            let refused: Vec<usize> = (0..of.len()).filter(|at| !reasons.contains_key(at) && is_refused(at)).collect();
            if refused.is_empty() || attempt == STALE_ATTEMPTS_MAX {
                break;
            }
            let asked: Vec<Partition> = refused.iter().map(|at| of[*at].clone()).collect();
            let Ok(leaders) = self.leaders(&asked, deadline) else { break };
            let (led, without): (Vec<_>, Vec<_>) = refused.into_iter().zip(leaders).partition(|(_, led)| led.is_ok());
            reasons.extend(without.into_iter().filter_map(|(at, leader)| Some((at, leader.err()?))));
            // These have a leader: either another broker, which the client now knows, or one that is not aware of it
            // yet.
            thread::sleep(STALE_PAUSE * u32::from(attempt > 0));
            let asked: Vec<Partition> = led.iter().map(|(at, _)| of[*at].clone()).collect();
            let told = self.attempt(&asked, which, deadline);
            led.into_iter().zip(told).for_each(|((at, _), told)| answers[at] = told);
        }
        self.serve_events(answers.iter().any(Result::is_err));
        let unanswered = |error: KafkaError| waited.or_trouble(error.to_string(), self.consumer().context().trouble());
        let answer = |(at, answer): (usize, Result<i64, KafkaError>)| {
            answer.map_err(|error| reasons.remove(&at).unwrap_or_else(|| unanswered(error)))
        };
        answers.into_iter().enumerate().map(answer).collect()
    }

    /// Requests the offsets once. librdkafka fails the whole request if one partition fails, so bisect to find that
    /// one.
    fn attempt(&self, of: &[Partition], which: Offset, deadline: Instant) -> Vec<Result<i64, KafkaError>> {
        if of.is_empty() {
            return Vec::new();
        }
        let mut asked = TopicPartitionList::with_capacity(of.len());
        for Partition { topic, number } in of {
            // As timestamps, -1 requests the end and -2 the beginning, which are also the values of these offsets.
            let added = asked.add_partition_offset(topic, *number, which);
            debug_assert!(added.is_ok(), "both ends have a numeric value");
        }
        let began = Instant::now();
        match self.consumer().offsets_for_times(asked, left(deadline)) {
            Ok(told) => {
                self.took_us.store(began.elapsed().as_micros() as u64, Ordering::Relaxed);
                let offset = |told: &rdkafka::topic_partition_list::TopicPartitionListElem<'_>| {
                    told.error()?;
                    match told.offset() {
                        Offset::Offset(offset) => Ok(offset),
                        _ => Err(KafkaError::MetadataFetch(Code::LeaderNotAvailable)),
                    }
                };
                told.elements().iter().map(offset).collect()
            }
            Err(error) if of.len() == 1 || is_silence(&error) => vec![Err(error); of.len()],
            Err(_) => {
                let (first, second) = of.split_at(of.len() / 2);
                [self.attempt(first, which, deadline), self.attempt(second, which, deadline)].concat()
            }
        }
    }

    /// Queries each leader separately, so that a silent broker leaves time for the others. False if no leader is known.
    fn ask_leaders_apart(
        &self,
        of: &[Partition],
        which: Offset,
        (patience, deadline): (Duration, Instant),
        answers: &mut [Result<i64, KafkaError>],
    ) -> bool {
        let mut led: BTreeMap<i32, Vec<usize>> = BTreeMap::new();
        for (at, leader) in self.leaders(of, deadline).unwrap_or_default().into_iter().enumerate() {
            led.entry(leader.unwrap_or(-1)).or_default().push(at);
        }
        // With several leaders each gets one share of the time. A single leader is retried until the deadline.
        let share = if led.len() > 1 { left(deadline) / led.len() as u32 } else { patience.min(left(deadline)) };
        for places in led.values() {
            let asked: Vec<Partition> = places.iter().map(|at| of[*at].clone()).collect();
            let told = self.attempt(&asked, which, Instant::now() + share);
            places.iter().zip(told).for_each(|(at, told)| answers[*at] = told);
        }
        !led.is_empty()
    }

    /// Fetches the metadata of one topic, or of all, replacing the consumer if it is stale.
    pub(super) fn metadata(&self, topic: Option<&str>, deadline: Instant) -> Result<Metadata, Error> {
        let waited = Waited::now(&self.bootstrap);
        loop {
            let asked = self.asked();
            let answer = asked.hearing.metadata(asked.consumer.client(), topic, deadline);
            self.serve_events(answer.is_err());
            let answer = answer.map_err(|e| waited.or_trouble(e.to_string(), asked.consumer.context().trouble()));
            if !asked.hearing.is_deaf() {
                return answer;
            }
            self.replace(asked)?;
            if answer.is_ok() || left(deadline).is_zero() {
                return answer;
            }
        }
    }

    /// Drains this client's queue, which nothing else polls: events, and messages of an earlier read that would block
    /// the next fetch. After a failure the cause, such as failed authentication, is among the events. A poll serves at
    /// most one event and does not show whether it did, so in that case it polls a fixed number of times.
    pub(super) fn serve_events(&self, has_failed: bool) {
        let consumer = self.consumer();
        for _ in 0..EVENTS_PER_DRAIN_MAX {
            if consumer.poll(Duration::ZERO).is_none() && !has_failed {
                break;
            }
        }
    }
}

/// Returns the maximum age of cached metadata that took `took` to fetch. A caller with a zero `age_max` gets no cache.
fn held_for(age_max: Duration, took: Duration) -> Duration {
    if age_max.is_zero() { age_max } else { age_max.max((took * HELD_TIMES).min(HELD_MAX)) }
}

/// Returns whether no broker answered, as opposed to a broker reporting an error for one partition.
pub(super) fn is_silence(error: &KafkaError) -> bool {
    let code = code_of(error);
    code != Some(Code::LeaderNotAvailable) && code.map(class) == Some(Class::Unreachable)
}

pub(super) fn left(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_response_is_cached_for_longer_up_to_a_limit() {
        let held = |took_ms| held_for(LATELY, Duration::from_millis(took_ms)).as_millis();
        assert_eq!([3, 100, 5_000].map(held), [250, 1_000, 2_000]);
        assert_eq!(held_for(Duration::ZERO, HELD_MAX), Duration::ZERO, "never cached");
    }
}
