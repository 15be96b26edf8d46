//! What can be asked of Kafka about many partitions at once, by a client that is there: who leads them, and where they begin
//! and end. `topics` asks for all writers of a node, `tail` with its own client, which also connects it to the leaders.
//!
//! Each partition has an answer of its own. One that is gone or has no leader costs the others a few more questions and
//! nothing else. Everything here blocks.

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

/// More topics are looked up among all of the cluster, in one answer. librdkafka asks for one by name, or for all.
const TOPICS_BY_NAME_MAX: usize = 8;
const EVENTS_PER_DRAIN_MAX: usize = 32;
/// Where nobody answers within this time, and within so many times as long as the last answer took, another broker may lead by now: it is
/// asked who does, and that one is asked.
const PATIENCE_MIN: Duration = Duration::from_millis(60);
const PATIENCE_TIMES: u32 = 4;
/// A partition whose leader says that it leads it not: so often it is asked again, after this pause from the second time on.
const STALE_ATTEMPTS_MAX: u32 = 5;
const STALE_PAUSE: Duration = Duration::from_millis(20);

/// An answer about all topics is large, and writers by the dozen ask in the same moment.
pub(super) const LATELY: Duration = Duration::from_millis(250);
/// An answer about all topics is held for so many times as long as it took: a busy broker is not kept busy by being asked.
const HELD_TIMES: u32 = 10;
/// Who waits for topics that were created a moment ago must see them well within `topic_ms_max`.
const HELD_MAX: Duration = Duration::from_secs(2);

/// An answer about all topics.
struct Heard {
    at: Instant,
    took: Duration,
    topics: Arc<Metadata>,
}

/// What Kafka said last of all topics, and whether somebody is asking.
#[derive(Default)]
struct All {
    heard: Option<Heard>,
    is_asked: bool,
}

/// The object that questions go to, until it is deaf.
#[derive(Clone)]
struct Asked {
    consumer: Arc<BaseConsumer<Events>>,
    hearing: Arc<Hearing>,
}

impl Asked {
    fn create(config: &ClientConfig, hearing: Hearing) -> Result<Self, Error> {
        let consumer = config
            .create_with_context(Events::default())
            // The text may repeat a value, and so a secret.
            .map_err(|_| rejected("the client's configuration", "see the properties passed through"))?;
        Ok(Self { consumer: Arc::new(consumer), hearing: Arc::new(hearing) })
    }
}

/// A client that is asked. The ends that it is told are those of its `isolation.level`: of the log, or of what can be read.
#[derive(Clone)]
pub(super) struct Questions {
    asked: Arc<Mutex<Asked>>,
    /// Makes the next one. It holds credentials.
    config: Arc<ClientConfig>,
    pub(super) bootstrap: String,
    /// Writers by the dozen ask in the same moment: one does, and the others wait for its answer.
    all: Arc<(Mutex<All>, Condvar)>,
    /// How many microseconds the last answer about offsets took. It orders nothing, so Relaxed is enough.
    took_us: Arc<AtomicU64>,
}

/// Answers about topics.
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
    /// Makes a consumer of this configuration, which is one of these options.
    pub(super) fn create(options: &Options, config: ClientConfig) -> Result<Self, Error> {
        Ok(Self {
            asked: Arc::new(Mutex::new(Asked::create(&config, Hearing::new(options))?)),
            config: Arc::new(config),
            bootstrap: options.bootstrap.clone(),
            all: Arc::default(),
            took_us: Arc::default(),
        })
    }

    /// The present one: any question may replace it.
    pub(super) fn consumer(&self) -> Arc<BaseConsumer<Events>> {
        self.asked().consumer
    }

    /// How long to wait for anything else of the consumer before asking for metadata; see [`Hearing::patience`].
    pub(super) fn patience(&self) -> Duration {
        self.asked().hearing.patience()
    }

    fn asked(&self) -> Asked {
        self.asked.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Once, however many threads have found this one deaf.
    fn replace(&self, deaf: Asked) -> Result<(), Error> {
        let mut present = self.asked.lock().unwrap_or_else(PoisonError::into_inner);
        if Arc::ptr_eq(&present.consumer, &deaf.consumer) {
            tracing::debug!(bootstrap = self.bootstrap, "a client that finds no broker is replaced");
            *present = Asked::create(&self.config, deaf.hearing.anew())?;
        }
        // Destroying joins threads, and this may be within a takeover.
        spawn("kafka-drop", move || drop(deaf));
        Ok(())
    }

    /// The brokers that lead these partitions, as Kafka knows it now. Fails if nobody answers.
    pub(super) fn leaders(&self, of: &[Partition], deadline: Instant) -> Result<Vec<Result<i32, Error>>, Error> {
        // Asked anew each time: what the client learns by it is where it sends the next question.
        self.leaders_lately(of, Duration::ZERO, deadline)
    }

    /// The same, or as Kafka has said lately where there are many; see [`held_for`].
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
            // What is not among all may be forbidden: only an answer to its name says so. Hundreds that are missing are mostly about to
            // be created, by a broker that has better things to do than to say so of each.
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
            // Who takes no former answer takes none either that was asked for before.
            if !known.is_asked || age_max.is_zero() {
                break;
            }
            if left(deadline).is_zero() {
                return Err(waited.unreachable("a question about all topics is not answered yet".to_owned()));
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

    /// What Kafka says of these topics, or has said lately where there are many; see [`held_for`]. Fails if nobody answers.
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
        let Some(topic) = topic else { return missing("does not exist, or may not be seen by this user".to_owned()) };
        match topic.error().map(Code::from) {
            Some(code) if class(code) == Class::Rejected => {
                return Err(refusal(format!("to look at topic {name}"), code, code.to_string(), "READ and WRITE"));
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

    /// The ends of these partitions, or their beginnings: one question to each broker that leads some.
    pub(super) fn offsets(&self, of: &[Partition], which: Offset, deadline: Instant) -> Vec<Result<i64, Error>> {
        // Nobody's silence: a takeover asks about nothing, too, and must not wait for that.
        if of.is_empty() {
            return Vec::new();
        }
        let waited = Waited::now(&self.bootstrap);
        let mut patience =
            PATIENCE_MIN.max(PATIENCE_TIMES * Duration::from_micros(self.took_us.load(Ordering::Relaxed)));
        let mut answers = self.attempt(of, which, deadline.min(Instant::now() + patience));
        while answers.iter().all(|answer| answer.as_ref().is_err_and(is_silence)) && !left(deadline).is_zero() {
            patience *= 2;
            // A broker that is gone may refuse at once, and again until another leads.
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
            // Led all the same, but by another broker, as the client has just learned; or by one that has yet to hear of it.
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

    /// librdkafka gives no answer at all where one partition has none. So whoever is to blame is found by halves.
    fn attempt(&self, of: &[Partition], which: Offset, deadline: Instant) -> Vec<Result<i64, KafkaError>> {
        if of.is_empty() {
            return Vec::new();
        }
        let mut asked = TopicPartitionList::with_capacity(of.len());
        for Partition { topic, number } in of {
            // As a time, -1 asks for the end and -2 for the beginning, which is what these offsets are in numbers.
            let added = asked.add_partition_offset(topic, *number, which);
            debug_assert!(added.is_ok(), "every end has a number");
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

    /// A broker that does not answer must leave time to ask the others without it. False if nobody is known who could be asked.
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
        // With others beside it a broker has one chance, and alone as many as there is time for.
        let share = if led.len() > 1 { left(deadline) / led.len() as u32 } else { patience.min(left(deadline)) };
        for places in led.values() {
            let asked: Vec<Partition> = places.iter().map(|at| of[*at].clone()).collect();
            let told = self.attempt(&asked, which, Instant::now() + share);
            places.iter().zip(told).for_each(|(at, told)| answers[*at] = told);
        }
        !led.is_empty()
    }

    /// What Kafka says of this topic, or of all.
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

    /// Serves what waits for this client, as nobody else does: messages of an earlier read, which keep the next one from fetching, and events. After a failure
    /// its reason, such as a refused login, is among them; a poll serves one at most, and gives nothing back whether it has or not.
    pub(super) fn serve_events(&self, has_failed: bool) {
        let consumer = self.consumer();
        for _ in 0..EVENTS_PER_DRAIN_MAX {
            if consumer.poll(Duration::ZERO).is_none() && !has_failed {
                break;
            }
        }
    }
}

/// How old an answer about all topics may be that took so long, for somebody who takes one of `age_max`. Who takes none gets none.
fn held_for(age_max: Duration, took: Duration) -> Duration {
    if age_max.is_zero() { age_max } else { age_max.max((took * HELD_TIMES).min(HELD_MAX)) }
}

/// Whether nobody answered, rather than answered that one partition is in trouble.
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
    fn a_slow_answer_is_held_for_longer_but_never_for_long() {
        let held = |took_ms| held_for(LATELY, Duration::from_millis(took_ms)).as_millis();
        assert_eq!([3, 100, 5_000].map(held), [250, 1_000, 2_000]);
        assert_eq!(held_for(Duration::ZERO, HELD_MAX), Duration::ZERO, "asked anew");
    }
}
