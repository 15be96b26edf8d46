//! Summaries for comparing many streams: the record count and a digest of the payloads in order. They are read with an
//! ordinary consumer. Finding out which messages a stream lacks is left to the verifier.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    time::{Duration, Instant},
};

use anyhow::Result;
use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
};

use super::streams::StreamId;

/// Reading ends after this long without a record: if all streams are complete, and if one is not.
const QUIET: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(15)];

/// Committed records of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Content {
    pub records: u64,
    /// Digest of all payloads, in order.
    pub digest: u64,
}

impl Content {
    fn add(&mut self, payload: &[u8]) {
        let mut hasher = DefaultHasher::new();
        (self.digest, payload).hash(&mut hasher);
        self.records += 1;
        self.digest = hasher.finish();
    }
}

/// The streams of a topic. The key `None` holds records without a stream id.
pub type Streams = BTreeMap<Option<StreamId>, Content>;

/// Reads partition 0 of these topics until `streams` streams have `each` records and nothing more arrives.
pub fn contents(
    bootstrap: &str,
    topics: impl IntoIterator<Item = String>,
    (streams, each): (usize, u64),
) -> Result<BTreeMap<String, Streams>> {
    let mut contents: BTreeMap<String, Streams> = topics.into_iter().map(|topic| (topic, Streams::new())).collect();
    let consumer = reader(bootstrap, contents.keys(), Offset::Beginning)?;
    let mut missing = streams as u64 * each;
    let mut news = Instant::now();
    while news.elapsed() < QUIET[usize::from(missing > 0)] {
        // Poll again after a timeout or an error of a busy broker.
        let Some(Ok(message)) = consumer.poll(Duration::from_millis(100)) else { continue };
        if let Some(streams) = contents.get_mut(message.topic()) {
            let content = streams.entry(StreamId::of(&message)).or_default();
            missing = missing.saturating_sub(u64::from(content.records < each));
            content.add(message.payload().unwrap_or_default());
            news = Instant::now();
        }
    }
    Ok(contents)
}

/// A record as a consumer sees it.
#[derive(Debug, Clone)]
pub struct StoredRecord {
    pub value: Vec<u8>,
    pub headers: Vec<(String, Vec<u8>)>,
}

/// Returns the committed records in partition 0 of a topic, up to its current end.
pub fn records(bootstrap: &str, topic: &str) -> Result<Vec<StoredRecord>> {
    let consumer = reader(bootstrap, [&topic.to_owned()], Offset::Beginning)?;
    let end = consumer.fetch_watermarks(topic, 0, QUIET[1])?.1;
    let mut last_record = Instant::now();
    let mut records = Vec::new();
    let mut next = 0;
    // A transaction marker takes the last offset.
    while end > 0 && (next == 0 || next + 1 < end) {
        let Some(Ok(message)) = consumer.poll(Duration::from_millis(100)) else {
            anyhow::ensure!(last_record.elapsed() < QUIET[1], "{topic} was read to the offset {next} of {end}");
            // This waits for a thread of librdkafka, which is too slow to do for each record.
            if let Offset::Offset(position) = consumer.position()?.elements()[0].offset() {
                next = position;
            }
            continue;
        };
        (next, last_record) = (message.offset() + 1, Instant::now());
        let headers = message.headers().into_iter().flat_map(rdkafka::message::Headers::iter);
        let headers =
            headers.map(|header| (header.key.to_owned(), header.value.unwrap_or_default().to_vec())).collect();
        records.push(StoredRecord { value: message.payload().unwrap_or_default().to_vec(), headers });
    }
    Ok(records)
}

/// Creates a consumer of partition 0 of these topics.
pub(crate) fn reader<'a>(
    bootstrap: &str,
    topics: impl IntoIterator<Item = &'a String>,
    from: Offset,
) -> Result<BaseConsumer> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", "twinfeed-chaos-contents")
        .set("enable.auto.commit", "false")
        .set("isolation.level", "read_committed")
        // By default, fetching pauses for a second whenever the queue fills.
        .set("fetch.queue.backoff.ms", "10")
        .create()?;
    let mut assignment = TopicPartitionList::new();
    topics.into_iter().try_for_each(|topic| assignment.add_partition_offset(topic, 0, from))?;
    consumer.assign(&assignment)?;
    Ok(consumer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loss_duplicates_and_reordering_change_the_summary() {
        let content = |payloads: &[&str]| {
            let mut content = Content::default();
            payloads.iter().for_each(|payload| content.add(payload.as_bytes()));
            content
        };
        let all = content(&["a", "b", "c"]);
        assert_eq!((all, all.records), (content(&["a", "b", "c"]), 3));
        for other in [&["a", "b"][..], &["a", "b", "b", "c"], &["a", "c", "b"], &["a", "bc", ""]] {
            assert_ne!(content(other), all, "{other:?}");
        }
    }
}
