//! Reads the newest records of a connector's topics, or its newest dead letters, from Kafka.

use std::{
    cmp::Reverse,
    time::{Duration, Instant},
};

use twinfeed_cluster::health::Condition;
use twinfeed_connectors::TaskError;
use twinfeed_kafka::kafka::{
    self,
    task::{Consumed, Fetcher, SinkGroup, blocking, consumer_settings},
};
use twinfeed_model::{connector::Config, spec::TopicSelection, spec_keys::DEAD_LETTER_TOPIC};

use super::{Admin, Caller, Error, find_connector, offsets::KAFKA_UNAVAILABLE};

const RECORDS_MAX: usize = 20;
/// Transaction markers and aborted records also have offsets, so more are read than are returned.
const OFFSETS_PER_PARTITION: i64 = 100;
const FETCH_BYTES_MAX: usize = 4 << 20;
const READ_TIMEOUT: Duration = Duration::from_secs(15);

impl Admin {
    /// Returns the newest committed records, newest first. Those of other producers to the same topics are included.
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
            read_newest(&options, &topics)
        });
        Ok(read.await?)
    }
}

fn read_newest(options: &kafka::Options, topics: &TopicSelection) -> Result<Vec<Consumed>, TaskError> {
    let (settings, _) = consumer_settings("", &Config::new()).expect("the default settings are valid");
    let group = SinkGroup::open(options, &settings)?;
    let partitions = Vec::from_iter(group.partitions(topics)?);
    let starts = group.starts(&partitions)?;
    let mut ends = group.ends(&partitions)?;
    ends.retain(|partition, end| *end > starts[partition]);
    let from = ends.iter().map(|(at, end)| (at.clone(), starts[at].max(end - OFFSETS_PER_PARTITION))).collect();
    let fetcher = Fetcher::open(options, &settings, &from)?;
    let began = Instant::now();
    let mut newest = Vec::new();
    while !ends.is_empty() {
        if began.elapsed() > READ_TIMEOUT {
            return Err(TaskError::Unavailable("Kafka has not returned the records in time".to_owned()));
        }
        newest.extend(fetcher.fetch(usize::MAX, FETCH_BYTES_MAX)?);
        newest.sort_by_key(|it: &Consumed| Reverse((it.record.timestamp_ms, it.offset)));
        newest.truncate(RECORDS_MAX);
        let reached = fetcher.positions();
        ends.retain(|partition, end| reached.get(partition).is_none_or(|position| position < end));
    }
    Ok(newest)
}
