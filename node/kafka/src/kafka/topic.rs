//! Checks that a stream's topic exists, and creates it if the connector allows that. `worker` calls it before a
//! producer is created; nothing here reads or writes records.

use std::{
    collections::{BTreeMap, BTreeSet},
    thread,
    time::{Duration, Instant},
};

use tokio::sync::oneshot;
use twinfeed_writer::Backoff;

use super::{
    blocking::spawn,
    error::{Error, rejected},
    metadata::{METADATA_TTL, PendingCreations, TopicClient, TopicCreation},
    options::Options,
};

const TOPIC_BYTES_MAX: usize = 249;
/// Extra timeout per topic. Kafka creates about a hundred a second at best, and responds only when all are created.
const CREATION_TIME_PER_TOPIC: Duration = Duration::from_millis(50);
/// Maximum number of topics created in one request. The broker does little else until they all exist, and meanwhile the
/// transactions of running streams wait for their markers.
const CREATE_BATCH_MAX: usize = 64;
/// Pause between checks whether a new topic is known everywhere, since there is no event for that; it doubles.
const POLL_BACKOFF: Backoff = Backoff::from_millis(20, 320);

/// A topic that exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicInfo {
    pub partitions: usize,
    /// The largest payload that both the client and the topic accept, in bytes.
    pub record_bytes_max: usize,
}

/// Looks topics up, and creates those that are missing and may be created. Each step is bounded by `topic_ms_max`, plus
/// extra time for creating many. Existing topics are accepted unchanged, unless they refuse records without a key. All
/// are requested together, because a thousand streams bring a thousand topics.
pub async fn ensure_topics(
    options: &Options,
    topics: BTreeMap<String, TopicCreation>,
) -> BTreeMap<String, Result<TopicInfo, Error>> {
    let checked = |(topic, info): (String, Result<TopicInfo, Error>)| {
        let info = info.and_then(|info| check_keyless(options, &topic).map(|()| info));
        (topic, info)
    };
    ensure_any_topics(options, topics).await.into_iter().map(checked).collect()
}

/// Like [`ensure_topics`], but accepts compacted topics.
pub async fn ensure_any_topics(options: &Options, topics: BTreeMap<String, TopicCreation>) -> TopicResults<TopicInfo> {
    if topics.is_empty() {
        return BTreeMap::new();
    }
    let (reply, answer) = oneshot::channel();
    let options = options.clone();
    let names = topics.keys().cloned().collect::<Vec<_>>();
    // librdkafka's calls block.
    let work = move || drop(reply.send(ensure(&options, topics)));
    let started = thread::Builder::new().name("kafka-topic".to_owned()).spawn(work);
    let failed = match started {
        Ok(_) => match answer.await {
            Ok(found) => return found,
            Err(_) => Error::Closed,
        },
        Err(error) => rejected("to start a thread", error.to_string()),
    };
    names.into_iter().map(|name| (name, Err(failed.clone()))).collect()
}

/// Returns those of `topics` that exist and are visible to this client.
pub async fn existing_topics(options: &Options, topics: BTreeSet<String>) -> Result<BTreeSet<String>, Error> {
    let options = options.clone();
    let (reply, answer) = oneshot::channel();
    let existing = move || {
        let deadline = Instant::now() + Duration::from_millis(options.topic_ms_max);
        let names: Vec<&str> = topics.iter().map(String::as_str).collect();
        let partitions = options.lookup()?.partitions(&names, METADATA_TTL, deadline)?;
        Ok(topics
            .into_iter()
            .zip(partitions)
            .filter(|(_, found)| matches!(found, Ok(Some(_))))
            .map(|(name, _)| name)
            .collect())
    };
    spawn("kafka-topic", move || drop(reply.send(existing())));
    answer.await.unwrap_or(Err(Error::Closed))
}

type TopicResults<T> = BTreeMap<String, Result<T, Error>>;

/// Blocking version of `ensure_any_topics`.
pub(crate) fn ensure(options: &Options, topics: BTreeMap<String, TopicCreation>) -> TopicResults<TopicInfo> {
    let deadline = Instant::now() + Duration::from_millis(options.topic_ms_max);
    let all = |error: Error| topics.keys().map(|name| (name.clone(), Err(error.clone()))).collect();
    let lookup = match options.check().and_then(|()| options.lookup()) {
        Ok(lookup) => lookup,
        Err(error) => return all(error),
    };
    let found = find(options, &lookup, &topics, deadline).inspect_err(|_| options.topics.failed(&lookup));
    let found = match found {
        Ok(found) => found,
        Err(error) => return all(error),
    };
    let deadline = Instant::now() + Duration::from_millis(options.topic_ms_max);
    let existing: Vec<&str> = found.iter().filter(|(_, found)| found.is_ok()).map(|(name, _)| name.as_str()).collect();
    options.topics.describe(&lookup, &existing, deadline);
    let info = |(topic, partitions): (String, Result<usize, Error>)| {
        let record_bytes_max = options.record_bytes_max(&topic);
        (topic, partitions.map(|partitions| TopicInfo { partitions, record_bytes_max }))
    };
    found.into_iter().map(info).collect()
}

/// Calls `create` for a compacted topic of our own. While Kafka refuses the settings, as a broker's policy may, it leaves out one
/// more of the `optional` groups, from the last to the first.
pub(crate) fn create_compacted<T>(
    topic: &str,
    creation: TopicCreation,
    mut optional: &[&[(&str, &str)]],
    create: impl Fn(TopicCreation) -> Result<T, Error>,
) -> Result<T, Error> {
    loop {
        let settings = optional.concat().into_iter().chain([("cleanup.policy", "compact")]);
        let properties = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let why = match create(TopicCreation { properties, ..creation.clone() }) {
            Err(Error::Rejected { what, why, .. }) if what.contains("to create") && !why.contains("; grant ") => why,
            outcome => return outcome,
        };
        if optional.split_off_last().is_none() {
            // The usual remedy names a connector's settings, most of which do not apply to this topic.
            let reason = why.split(';').next().unwrap_or_default();
            return Err(rejected(
                format!("to create topic {topic}"),
                format!("{reason}; create it with cleanup.policy=compact"),
            ));
        }
    }
}

/// Topics that do not exist yet, with their creation settings.
type MissingTopics<'a> = BTreeMap<&'a str, &'a TopicCreation>;

/// Returns the partition count of each topic, creating it first if necessary. Fails if no broker answers.
fn find(
    options: &Options,
    lookup: &TopicClient,
    topics: &BTreeMap<String, TopicCreation>,
    deadline: Instant,
) -> Result<TopicResults<usize>, Error> {
    let mut found: TopicResults<usize> =
        topics.keys().filter_map(|topic| Some((topic.clone(), Err(check_name(topic).err()?)))).collect();
    let named = topics.iter().filter(|(topic, _)| !found.contains_key(*topic));
    let mut absent: MissingTopics<'_> = named.map(|(topic, creation)| (topic.as_str(), creation)).collect();
    collect_existing(lookup, &mut absent, &mut found, METADATA_TTL, deadline)?;
    let (mut absent, refused): (MissingTopics<'_>, MissingTopics<'_>) =
        absent.into_iter().partition(|(_, creation)| creation.create);
    found.extend(missing(refused, "does not exist; create it, or set twinfeed.topic.create=true"));
    if absent.is_empty() {
        return Ok(found);
    }
    lookup
        .pending_creations()
        .extend(absent.iter().map(|(topic, creation)| ((*topic).to_owned(), (*creation).clone())));
    let _turn = lookup.lock_creation();
    // The previous holder of the lock may have created these along with its own.
    let deadline = Instant::now() + Duration::from_millis(options.topic_ms_max);
    collect_existing(lookup, &mut absent, &mut found, METADATA_TTL, deadline)?;
    if absent.is_empty() {
        return Ok(found);
    }
    let own: Vec<(String, TopicCreation)> =
        absent.iter().map(|(topic, creation)| ((*topic).to_owned(), (*creation).clone())).collect();
    for own in own.chunks(CREATE_BATCH_MAX) {
        create(options, lookup, with_others(own, &mut lookup.pending_creations()), &mut absent, &mut found)?;
    }
    found.extend(missing(
        absent,
        "was created but is not known to the brokers yet; if this persists, check the brokers",
    ));
    Ok(found)
}

/// Fills up a creation request with topics that other writers are waiting for.
fn with_others(own: &[(String, TopicCreation)], pending_creations: &mut PendingCreations) -> PendingCreations {
    own.iter().for_each(|(topic, _)| drop(pending_creations.remove(topic)));
    let others = std::iter::from_fn(|| pending_creations.pop_first());
    own.iter().cloned().chain(others.take(CREATE_BATCH_MAX - own.len())).collect()
}

/// Creates the `wanted` topics and waits until brokers know them. Moves those that are in `absent` to `found`.
fn create(
    options: &Options,
    lookup: &TopicClient,
    wanted: PendingCreations,
    absent: &mut MissingTopics<'_>,
    found: &mut TopicResults<usize>,
) -> Result<(), Error> {
    let mut wanted: MissingTopics<'_> = wanted.iter().map(|(topic, creation)| (topic.as_str(), creation)).collect();
    let deadline =
        Instant::now() + Duration::from_millis(options.topic_ms_max) + CREATION_TIME_PER_TOPIC * wanted.len() as u32;
    for (topic, error) in lookup.create_topics(&wanted, deadline)? {
        wanted.remove(topic.as_str());
        // Any other writer that needs this topic gets the error when it tries itself.
        if absent.remove(topic.as_str()).is_some() {
            found.insert(topic, Err(error));
        }
    }
    let mut created = TopicResults::new();
    let mut age_max = Duration::ZERO;
    let mut pause = POLL_BACKOFF.first();
    loop {
        collect_existing(lookup, &mut wanted, &mut created, age_max, deadline)?;
        if wanted.is_empty() || Instant::now() >= deadline {
            break;
        }
        age_max = METADATA_TTL;
        thread::sleep(pause);
        pause = POLL_BACKOFF.after(pause);
    }
    found.extend(created.into_iter().filter(|(topic, _)| absent.remove(topic.as_str()).is_some()));
    Ok(())
}

/// Moves the topics that now exist from `absent` to `found`.
fn collect_existing(
    lookup: &TopicClient,
    absent: &mut MissingTopics<'_>,
    found: &mut TopicResults<usize>,
    age_max: Duration,
    deadline: Instant,
) -> Result<(), Error> {
    let names: Vec<&str> = absent.keys().copied().collect();
    for (topic, partitions) in names.iter().zip(lookup.partitions(&names, age_max, deadline)?) {
        if let Some(partitions) = partitions.transpose() {
            absent.remove(topic);
            found.insert((*topic).to_owned(), partitions);
        }
    }
    Ok(())
}

fn missing(topics: MissingTopics<'_>, why: &'static str) -> impl Iterator<Item = (String, Result<usize, Error>)> {
    let error = |topic: &str| Error::TopicMissing { topic: topic.to_owned(), why: why.to_owned() };
    topics.into_keys().map(move |topic| (topic.to_owned(), Err(error(topic))))
}

/// Refuses a topic that is known not to accept records without a key. A retry would not help.
pub fn check_keyless(options: &Options, topic: &str) -> Result<(), Error> {
    if options.topics.limits(topic).is_compacted() { Err(rejected(format!("topic {topic}"), NO_KEY)) } else { Ok(()) }
}

/// The reason why a compacted topic refuses a record, and the fix.
pub(crate) const NO_KEY: &str = "the topic is compacted (cleanup.policy) and so refuses records without a key; set one \
     with a transform such as ValueToKey, or use a topic with cleanup.policy=delete";

/// Applies Kafka's rule for topic names.
fn check_name(topic: &str) -> Result<(), Error> {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    if matches!(topic, "" | "." | "..") || topic.len() > TOPIC_BYTES_MAX || !topic.bytes().all(legal) {
        let why =
            format!("a topic name has 1 to {TOPIC_BYTES_MAX} of the characters a-z A-Z 0-9 . _ - and is not . or ..");
        return Err(rejected(format!("topic name {topic:?}"), why));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_has_the_writers_own_topics_and_as_many_others_as_fit() {
        let creation =
            TopicCreation { create: true, partitions: 1, replication_factor: 1, properties: BTreeMap::default() };
        let named = |names: std::ops::Range<usize>| names.map(|n| (format!("t{n:03}"), creation.clone()));
        let own = named(90..94).collect::<Vec<_>>();
        let mut pending_creations = named(0..100).collect::<PendingCreations>();
        let first = with_others(&own, &mut pending_creations);
        assert_eq!((first.len(), pending_creations.len()), (CREATE_BATCH_MAX, 100 - CREATE_BATCH_MAX));
        assert!(own.iter().all(|(topic, _)| first.contains_key(topic)));
        assert_eq!(with_others(&[], &mut pending_creations).len(), 100 - CREATE_BATCH_MAX, "each of them once");
    }

    #[test]
    fn names_follow_kafkas_rule() {
        let longest = "x".repeat(TOPIC_BYTES_MAX);
        for good in ["a", "feed.BTC-USD_1", longest.as_str()] {
            check_name(good).expect(good);
        }
        let too_long = "x".repeat(TOPIC_BYTES_MAX + 1);
        for bad in ["", ".", "..", "a b", "a/b", "é", too_long.as_str()] {
            assert!(matches!(check_name(bad), Err(Error::Rejected { .. })), "{bad}");
        }
    }
}
