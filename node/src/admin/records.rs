//! Reads the newest records of a connector, or its newest dead letters, from Kafka.

use std::{
    cmp::Reverse,
    time::{Duration, Instant},
};

use twinfeed_cluster::health::Condition;
use twinfeed_connectors::TaskError;
use twinfeed_kafka::kafka::{
    self,
    record::{HEADER_KEY, Stamp, stream_id},
    task::{Consumed, Fetcher, SinkGroup, blocking, consumer_settings},
};
use twinfeed_model::{classes::task_class, connector::Config, spec::TopicSelection, spec_keys::DEAD_LETTER_TOPIC};

use super::{Admin, Caller, Error, find_connector, offsets::KAFKA_UNAVAILABLE};

const RECORDS_MAX: usize = 20;
/// How far from the end of each partition the search goes, step by step, until it has enough records. Transaction markers and the
/// records of other streams also have offsets.
const DEPTHS: [i64; 3] = [100, 3_000, 100_000];
const FETCH_BYTES_MAX: usize = 4 << 20;
const READ_TIMEOUT: Duration = Duration::from_secs(15);

impl Admin {
    /// Returns the newest committed records, newest first. Of a stream, only those that it has written are returned.
    pub(crate) async fn recent_records(
        &self,
        caller: &Caller,
        name: &str,
        wants_dead_letters: bool,
    ) -> Result<Vec<Consumed>, Error> {
        let snapshot = self.read_connector(caller, name).await?;
        let connector = find_connector(&snapshot, name)?;
        let topics = match connector.config.get(DEAD_LETTER_TOPIC).filter(|topic| !topic.trim().is_empty()) {
            _ if !wants_dead_letters => Condition::of(&snapshot, connector).topic(),
            Some(topic) => topic.clone(),
            None => return Err(Error::precondition("NO_DEAD_LETTERS", format!("{name} has no {DEAD_LETTER_TOPIC}"))),
        };
        let stream = stream_id(snapshot.state.cluster_id(), name, connector.created);
        let stream = task_class(&connector.config).is_none().then_some(stream);
        let is_name = |topic: &&str| {
            !topic.is_empty() && topic.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it))
        };
        let topics =
            TopicSelection::Names(topics.split(',').map(str::trim).filter(is_name).map(str::to_owned).collect());
        let unavailable = |text: String| Error::Unavailable { reason: KAFKA_UNAVAILABLE, text };
        let options = self.kafka.clone().ok_or_else(|| unavailable("this node does not use Kafka".to_owned()))?;
        let busy = |_| unavailable("this node is busy with other probes and reads; try again".to_owned());
        // The permit stays with the read, which goes on if the caller leaves.
        let permit = self.probes.clone().try_acquire_owned().map_err(busy)?;
        let read = blocking(move || {
            let _permit = permit;
            read_newest(&options, &topics, stream)
        });
        Ok(read.await?)
    }
}

fn read_newest(
    options: &kafka::Options,
    topics: &TopicSelection,
    stream: Option<u64>,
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
        let is_wanted = |it: &Consumed| {
            it.offset < ends[&it.origin] - searched && stream.is_none_or(|id| stream_of(it) == Some(id))
        };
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
    let (_, header) = consumed.record.headers.iter().rfind(|(name, _)| &**name == HEADER_KEY)?;
    Some(Stamp::decode(header.as_ref()?)?.stream)
}
