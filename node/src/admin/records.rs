//! Reads the newest records of a connector, or its newest dead letters, from Kafka.

use std::{
    cmp::Reverse,
    time::{Duration, Instant},
};

use twinfeed_cluster::health::Condition;
use twinfeed_connectors::{Connector, TaskError};
use twinfeed_kafka::kafka::{
    self, TopicUse,
    record::{HEADER_KEY, Stamp, stream_id},
    task::{Consumed, Fetcher, SinkGroup, blocking, consumer_settings},
};
use twinfeed_model::{
    connector::Config,
    spec::{TopicSelection, check_topic_name},
    spec_keys::DEAD_LETTER_TOPIC,
};

use super::{
    Admin, Caller, Error, find_connector,
    offsets::{KAFKA_UNAVAILABLE, OffsetStore},
};

const CONNECTOR_HEADER: &str = "__connect.errors.connector.name";
const RECORDS_MAX: usize = 20;
/// How far from the end of each partition the search goes, step by step, until it has enough records. Transaction markers and the
/// records of other streams also have offsets.
const DEPTHS: [i64; 3] = [100, 3_000, 100_000];
const FETCH_BYTES_MAX: usize = 4 << 20;
const READ_TIMEOUT: Duration = Duration::from_secs(15);

impl Admin {
    /// Returns the newest committed records, newest first: those that a source has written, or those that a sink may read.
    pub(crate) async fn recent_records(
        &self,
        caller: &Caller,
        name: &str,
        wants_dead_letters: bool,
    ) -> Result<Vec<Consumed>, Error> {
        let snapshot = self.read_connector(caller, name).await?;
        let connector = find_connector(&snapshot, name)?;
        let letters =
            connector.config.get(DEAD_LETTER_TOPIC).map(|it| it.trim().to_owned()).filter(|it| !it.is_empty());
        let topics = match &letters {
            _ if !wants_dead_letters => Condition::of(&snapshot, connector).topic(),
            Some(topic) => topic.clone(),
            None => return Err(Error::precondition("NO_DEAD_LETTERS", format!("{name} has no {DEAD_LETTER_TOPIC}"))),
        };
        let topics = topics.split(',').map(str::trim).filter(|topic| check_topic_name(topic).is_ok());
        let topics = TopicSelection::Names(topics.map(str::to_owned).collect());
        let stream = stream_id(snapshot.state.cluster_id(), name, connector.created);
        let store = self.offset_store(&snapshot, name)?;
        let is_source = |store: &OffsetStore| matches!(store.spec.connector, Connector::Source(_));
        if let Some(store) = store.as_ref().filter(|it| is_source(it))
            && !store.has_topic().await?
        {
            return Ok(Vec::new());
        }
        let name = name.to_owned();
        let unavailable = |text: String| Error::Unavailable { reason: KAFKA_UNAVAILABLE, text };
        let options = self.kafka.clone().ok_or_else(|| unavailable("this node does not use Kafka".to_owned()))?;
        let busy = |_| unavailable("this node is busy with other probes and reads; try again".to_owned());
        // The permit stays with the read, which goes on if the caller leaves.
        let permit = self.probes.clone().try_acquire_owned().map_err(busy)?;
        let read = blocking(move || {
            let _permit = permit;
            match store {
                None => read_newest(&options, &topics, |it| stream_of(it) == Some(stream)),
                Some(store) if is_source(&store) => {
                    let is_wanted = |topic: &str| (letters.as_deref() == Some(topic)) == wants_dead_letters;
                    store.source_log()?.newest_records(RECORDS_MAX, is_wanted)
                }
                Some(_) => read_newest(&options, &topics, |it| match header(it, CONNECTOR_HEADER) {
                    Some(writer) if wants_dead_letters => writer == name.as_bytes(),
                    _ => options.topics.access().allows(&name, TopicUse::Read, &it.origin.topic),
                }),
            }
        });
        Ok(read.await?)
    }
}

fn read_newest(
    options: &kafka::Options,
    topics: &TopicSelection,
    is_shown: impl Fn(&Consumed) -> bool,
) -> Result<Vec<Consumed>, TaskError> {
    let (settings, _) = consumer_settings("", &Config::new()).expect("the default settings are valid");
    let group = SinkGroup::open(options, &settings)?;
    let partitions = Vec::from_iter(group.partitions(topics)?);
    let starts = group.starts(&partitions)?;
    let ends = group.ends(&partitions)?;
    let began = Instant::now();
    let mut newest = Vec::new();
    let mut searched = 0;
    for depth in DEPTHS {
        let mut unread = ends.clone();
        unread.retain(|partition, end| *end - searched > starts[partition]);
        if unread.is_empty() || newest.len() == RECORDS_MAX {
            break;
        }
        let from = unread.iter().map(|(at, end)| (at.clone(), starts[at].max(end - depth))).collect();
        let fetcher = Fetcher::open(options, &settings, &from)?;
        let is_wanted = |it: &Consumed| it.offset < ends[&it.origin] - searched && is_shown(it);
        while !unread.is_empty() {
            if began.elapsed() > READ_TIMEOUT {
                let late = || TaskError::Unavailable("Kafka has not returned the records in time".to_owned());
                return (searched > 0).then_some(newest).ok_or_else(late);
            }
            newest.extend(fetcher.fetch(usize::MAX, FETCH_BYTES_MAX)?.into_iter().filter(is_wanted));
            newest.sort_by_key(|it: &Consumed| Reverse((it.record.timestamp_ms, it.offset)));
            newest.truncate(RECORDS_MAX);
            let reached = fetcher.positions();
            unread.retain(|partition, end| reached.get(partition).is_none_or(|position| *position < *end - searched));
        }
        searched = depth;
    }
    Ok(newest)
}

fn stream_of(consumed: &Consumed) -> Option<u64> {
    Some(Stamp::decode(header(consumed, HEADER_KEY)?)?.stream)
}

fn header<'a>(consumed: &'a Consumed, wanted: &str) -> Option<&'a [u8]> {
    consumed.record.headers.iter().rfind(|(name, _)| &**name == wanted)?.1.as_deref()
}
