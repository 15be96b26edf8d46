//! Reads topics from the beginning like an ordinary consumer: read_committed, without a group, and independent of the
//! node's client settings. Broker restarts are among the faults under test, so transient errors are waited out.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::future::{select_all, try_join_all};
use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{Consumer as _, StreamConsumer},
    error::KafkaError,
    message::BorrowedMessage,
};
use tokio::time::{Instant, sleep, timeout};
use twinfeed_kafka::kafka::record::{HEADER_KEY, Stamp};

use super::{Error, order::Provenance};

/// Time without events after which the consumer is checked: it may have lost its brokers, or may just be idle.
const BROKER_CHECK_AFTER: Duration = Duration::from_secs(5);
/// Timeout of one metadata request.
const METADATA_STEP: Duration = Duration::from_millis(500);

/// Readers of several topics, polled round-robin so that a busy topic does not starve the others.
pub(super) struct TopicReaders {
    readers: Vec<TopicReader>,
    first: usize,
}

impl TopicReaders {
    /// Opens a reader for each topic, waiting up to `wait` for it to exist.
    pub(super) async fn open(
        bootstrap: &str,
        topics: &[String],
        only: Option<i32>,
        wait: Duration,
    ) -> Result<Self, Error> {
        let opened = topics.iter().map(|topic| TopicReader::open(bootstrap, topic, only, wait));
        Ok(Self { readers: try_join_all(opened).await?, first: 0 })
    }

    /// Returns the next record and the index of its topic; None if none arrives within `wait`.
    pub(super) async fn next(&mut self, wait: Duration) -> Option<(usize, BorrowedMessage<'_>)> {
        for reader in &mut self.readers {
            reader.find_brokers().await;
        }
        let count = self.readers.len();
        self.first = (self.first + 1) % count;
        let (before, after) = self.readers.split_at_mut(self.first);
        let from = self.first;
        let order = after.iter_mut().chain(before);
        let next = select_all(order.map(|reader| Box::pin(reader.next())));
        let (message, position, _) = timeout(wait, next).await.ok()?;
        Some(((from + position) % count, message?))
    }

    /// Returns true if every partition has been read up to its recent end.
    pub(super) fn is_at_end(&self) -> bool {
        self.readers.iter().all(|reader| reader.at_end.len() == reader.partitions.len())
    }
}

/// A reader of all partitions of a topic, or of one.
struct TopicReader {
    consumer: Arc<StreamConsumer>,
    bootstrap: String,
    topic: String,
    partitions: BTreeSet<i32>,
    /// The next offset to read, by partition.
    next: BTreeMap<i32, i64>,
    /// Time of the consumer's last event, or of the last check for brokers.
    last_event_at: Instant,
    /// Partitions read up to what was their end at that moment.
    at_end: BTreeSet<i32>,
}

impl TopicReader {
    /// Waits for the topic to exist, then reads it from its beginning.
    async fn open(bootstrap: &str, topic: &str, only: Option<i32>, wait: Duration) -> Result<Self, Error> {
        let consumer = consumer(bootstrap)?;
        let deadline = Instant::now() + wait;
        let partitions = loop {
            let partitions = partitions(&consumer, topic).await;
            if !partitions.is_empty() {
                break partitions;
            }
            if Instant::now() >= deadline {
                return Err(Error::NoTopic { topic: topic.to_owned(), bootstrap: bootstrap.to_owned() });
            }
            sleep(Duration::from_millis(50)).await;
        };
        let partitions: BTreeSet<i32> = partitions.into_iter().filter(|p| only.is_none_or(|o| o == *p)).collect();
        let bootstrap = bootstrap.to_owned();
        let topic = topic.to_owned();
        let next = BTreeMap::new();
        let at_end = BTreeSet::new();
        let received_at = Instant::now();
        let reader = Self { consumer, bootstrap, topic, partitions, next, last_event_at: received_at, at_end };
        reader.assign()?;
        Ok(reader)
    }

    fn assign(&self) -> Result<(), KafkaError> {
        let mut assignment = TopicPartitionList::new();
        for partition in &self.partitions {
            let from = self.next.get(partition).map_or(Offset::Beginning, |next| Offset::Offset(*next));
            assignment.add_partition_offset(&self.topic, *partition, from)?;
        }
        self.consumer.assign(&assignment)
    }

    /// Replaces a consumer that has lost its brokers. After a stall, a cluster may briefly list no brokers, and
    /// librdkafka then forgets all known brokers and sends no more requests.
    async fn find_brokers(&mut self) {
        if self.last_event_at.elapsed() < BROKER_CHECK_AFTER {
            return;
        }
        if partitions(&self.consumer, &self.topic).await.is_empty() {
            let renewed = consumer(&self.bootstrap).and_then(|new| {
                self.consumer = new;
                self.assign()
            });
            if let Err(error) = renewed {
                tracing::debug!(%error, "cannot create a new consumer");
            }
        }
        self.last_event_at = Instant::now();
    }

    /// Returns the next record, or None if the consumer returned an error or the end of a partition.
    async fn next(&mut self) -> Option<BorrowedMessage<'_>> {
        let received = self.consumer.recv().await;
        self.last_event_at = Instant::now();
        match received {
            Ok(message) => {
                self.at_end.remove(&message.partition());
                self.next.insert(message.partition(), message.offset() + 1);
                Some(message)
            }
            Err(KafkaError::PartitionEOF(partition)) => {
                self.at_end.insert(partition);
                None
            }
            Err(error) => {
                tracing::debug!(%error, "waiting for the broker");
                None
            }
        }
    }
}

fn consumer(bootstrap: &str) -> Result<Arc<StreamConsumer>, KafkaError> {
    let consumer: StreamConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", "twinfeed-verify")
        .set("enable.auto.commit", "false")
        .set("enable.auto.offset.store", "false")
        .set("isolation.level", "read_committed")
        .set("auto.offset.reset", "earliest")
        .set("enable.partition.eof", "true")
        .set("allow.auto.create.topics", "false")
        // Arrival times are measured, so avoid batching delays and retry a lost broker quickly.
        .set("fetch.wait.max.ms", "10")
        .set("fetch.error.backoff.ms", "10")
        .set("reconnect.backoff.max.ms", "200")
        // librdkafka would ignore that backoff, and `find_brokers` returns to the bootstrap servers anyway.
        .set("metadata.recovery.strategy", "none")
        .create()?;
    Ok(Arc::new(consumer))
}

async fn partitions(consumer: &Arc<StreamConsumer>, topic: &str) -> BTreeSet<i32> {
    // Requesting all topics never auto-creates one, whatever the broker's settings. The call blocks its thread.
    let consumer = Arc::clone(consumer);
    let fetched = tokio::task::spawn_blocking(move || consumer.fetch_metadata(None, METADATA_STEP)).await;
    let Ok(Ok(metadata)) = fetched else { return BTreeSet::new() };
    let found = metadata.topics().iter().find(|known| known.name() == topic && known.error().is_none());
    found.map(|found| found.partitions().iter().map(|partition| partition.id()).collect()).unwrap_or_default()
}

/// Decodes a record's stamp. This is the verifier's only dependency on the stamp format.
pub(super) fn provenance(message: &BorrowedMessage<'_>) -> Option<Provenance> {
    let Stamp { stream, epoch, sequence, accounts_from, sub_index, subscription, index, .. } =
        Stamp::decode(twinfeed_kafka::kafka::last_header(message, HEADER_KEY)?)?;
    Some(Provenance { stream, epoch, sequence, accounts_from, sub_index, subscription, index })
}
