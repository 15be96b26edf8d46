//! Shared helpers: options for the test broker, records, and an independent `read_committed` reader.

use std::{
    sync::LazyLock,
    time::{Duration, Instant},
};

use bytes::Bytes;
use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions, AlterConfig, NewTopic, ResourceSpecifier, TopicReplication},
    client::DefaultClientContext,
    consumer::{BaseConsumer, Consumer as _},
    error::KafkaError,
    message::{BorrowedHeaders, Headers as _},
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use twinfeed_chaos::broker::Broker;
pub(crate) use twinfeed_chaos::testing::unique;
use twinfeed_node::{
    kafka::{
        Error, Options, OutRecord, SharedTopicClients, Target, TopicCreation, TopicInfo, ensure_topics,
        record::{HEADER_KEY, Stamp},
    },
    model::ids::ClusterId,
};

use crate::kafka::single::{Committed, FencedProducer};

/// The stream that tests write by default.
pub(crate) const STREAM: u64 = 0x5757;

/// A record as any consumer sees it.
#[derive(Debug)]
pub(crate) struct ConsumedRecord {
    pub(crate) timestamp_ms: Option<i64>,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) payload: Vec<u8>,
    /// Headers other than Twinfeed's own.
    pub(crate) headers: Vec<(String, Vec<u8>)>,
    pub(crate) stamp: Option<Stamp>,
}

pub(crate) fn options() -> Options {
    static TOPICS: LazyLock<SharedTopicClients> = LazyLock::new(SharedTopicClients::default);
    let options = Options::new(ClusterId("test".to_owned()), Broker::shared().bootstrap());
    Options { topics: TOPICS.clone(), ..options }
}

pub(crate) fn creation(create: bool) -> TopicCreation {
    // Test records are dated 2023. The broker's first retention check, half a minute after start, would delete them.
    let properties = [("retention.ms".to_owned(), "-1".to_owned())].into();
    TopicCreation { create, partitions: 1, replication_factor: 1, properties }
}

/// Calls `ensure_topics` for one topic.
pub(crate) async fn ensure_topic(options: &Options, topic: &str, creation: &TopicCreation) -> Result<TopicInfo, Error> {
    let mut topics = ensure_topics(options, [(topic.to_owned(), creation.clone())].into()).await;
    topics.remove(topic).expect("an answer for each topic")
}

pub(crate) async fn new_topic(name: &str) -> Target {
    let topic = unique(name);
    ensure_topic(&options(), &topic, &creation(true)).await.expect("a topic");
    Target::new(topic, STREAM)
}

/// Returns `count` records of 200 bytes, with sequences from `first`.
pub(crate) fn records(epoch: u64, first: u64, count: u64) -> Vec<OutRecord> {
    (first..first + count)
        .map(|sequence| OutRecord {
            stream: STREAM,
            sub_index: 0,
            epoch,
            sequence,
            fingerprint: u128::from(sequence) << 64 | u128::from(epoch),
            mode: 0,
            subscription: 7,
            index: sequence + 100,
            received_at_ns: 1_700_000_000_123_456_789,
            timestamp_ms: 1_700_000_000_123,
            is_text: true,
            is_notice: false,
            payload: Bytes::from(format!("{:0>200}", format!("{epoch}/{sequence}"))),
            converted: None,
        })
        .collect()
}

/// Like `records`, for another stream.
pub(crate) fn records_of(stream: u64, epoch: u64, first: u64, count: u64) -> Vec<OutRecord> {
    records(epoch, first, count).into_iter().map(|record| OutRecord { stream, ..record }).collect()
}

/// Creates a topic with these properties.
pub(crate) async fn topic_with(name: &str, properties: &[(&str, &str)]) -> Result<Target, Error> {
    let topic = unique(name);
    let mut creation = creation(true);
    creation.properties.extend(properties.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())));
    ensure_topic(&options(), &topic, &creation).await.map(|_| Target::new(topic, STREAM))
}

/// Sets a property of a topic that exists.
pub(crate) async fn alter(target: &Target, key: &str, value: &str) {
    let admin: AdminClient<DefaultClientContext> =
        ClientConfig::new().set("bootstrap.servers", Broker::shared().bootstrap()).create().expect("an admin client");
    let change = AlterConfig::new(ResourceSpecifier::Topic(&target.topic)).set(key, value);
    let results = admin.alter_configs([&change], &AdminOptions::new()).await.expect("an answer");
    results.into_iter().for_each(|result| drop(result.expect("altered")));
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        let topic = [ResourceSpecifier::Topic(&target.topic)];
        let reported = admin.describe_configs(&topic, &AdminOptions::new()).await.expect("an answer").remove(0);
        if reported.expect("described").get(key).and_then(|entry| entry.value.as_deref()) == Some(value) {
            return;
        }
        assert!(Instant::now() < deadline, "{key} of {} is not changed", target.topic);
    }
}

/// Creates topics in one request, and returns when all their partitions have a leader.
pub(crate) async fn create(topics: &[String], partitions: i32) {
    let admin: AdminClient<DefaultClientContext> =
        ClientConfig::new().set("bootstrap.servers", Broker::shared().bootstrap()).create().expect("an admin client");
    let new = |topic| NewTopic::new(topic, partitions, TopicReplication::Fixed(1)).set("retention.ms", "-1");
    let new: Vec<NewTopic<'_>> = topics.iter().map(|topic| new(topic)).collect();
    let results = admin.create_topics(&new, &AdminOptions::new()).await.expect("an answer");
    results.into_iter().for_each(|result| drop(result.expect("created")));
    let deadline = Instant::now() + Duration::from_secs(60);
    let consumer = consumer(Broker::shared().bootstrap(), "read_committed");
    loop {
        let known = consumer.fetch_metadata(None, Duration::from_secs(30)).expect("metadata");
        let known = known.topics().iter().filter(|topic| topics.iter().any(|name| name == topic.name()));
        let led = known.flat_map(|topic| topic.partitions()).filter(|partition| partition.leader() >= 0).count();
        if led == topics.len() * partitions as usize {
            return;
        }
        assert!(Instant::now() < deadline, "only {led} partitions have a leader");
    }
}

/// Deletes topics, and returns when the broker no longer lists them.
pub(crate) async fn delete(topics: &[&str]) {
    let admin: AdminClient<DefaultClientContext> =
        ClientConfig::new().set("bootstrap.servers", Broker::shared().bootstrap()).create().expect("an admin client");
    let results = admin.delete_topics(topics, &AdminOptions::new()).await.expect("an answer");
    results.into_iter().for_each(|result| drop(result.expect("deleted")));
    let deadline = Instant::now() + Duration::from_secs(30);
    let consumer = consumer(Broker::shared().bootstrap(), "read_committed");
    loop {
        let known = consumer.fetch_metadata(None, Duration::from_secs(10)).expect("metadata");
        if !known.topics().iter().any(|topic| topics.contains(&topic.name())) {
            return;
        }
        assert!(Instant::now() < deadline, "{topics:?} are still there");
    }
}

/// Opens a transaction with one record, from an unrelated producer.
pub(crate) fn open_transaction_of_another(target: &Target) -> BaseProducer {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", Broker::shared().bootstrap())
        .set("transactional.id", unique("another"))
        .create()
        .expect("a producer");
    let timeout = Duration::from_secs(10);
    producer.init_transactions(timeout).expect("init");
    producer.begin_transaction().expect("begin");
    let record = BaseRecord::<(), str>::to(&target.topic).payload("another's").partition(target.partition);
    producer.send(record).map_err(|(e, _)| e).expect("send");
    producer.flush(timeout).expect("flush");
    producer
}

/// Opens a producer after it has had time to connect, as at a standby.
pub(crate) async fn open(transactional_id: &str, target: &Target) -> FencedProducer {
    FencedProducer::warm(&options(), transactional_id, target).expect("warm").open().await.expect("open")
}

/// A producer that is reopened after a slow commit, which can happen at any time on a loaded machine.
pub(crate) struct ReopeningProducer {
    pub(crate) id: String,
    target: Target,
    pub(crate) producer: FencedProducer,
}

impl ReopeningProducer {
    pub(crate) async fn open(target: &Target) -> Self {
        let id = unique("writer");
        let producer = open(&id, target).await;
        Self { id, target: target.clone(), producer }
    }

    pub(crate) async fn write(&mut self, records: Vec<OutRecord>) -> Committed {
        let committed = self.producer.write(records).await.expect("an undisturbed write");
        if committed.recycle {
            self.producer = open(&self.id, &self.target).await;
        }
        committed
    }
}

/// Reads what is committed in partition 0 of the shared broker.
pub(crate) fn read_committed(topic: &str) -> Vec<ConsumedRecord> {
    wait_and_read(Broker::shared().bootstrap(), topic)
}

/// Reads what is committed in partition 0, once no transaction is open in it.
pub(crate) fn wait_and_read(bootstrap: &str, topic: &str) -> Vec<ConsumedRecord> {
    wait_for_markers(bootstrap, topic);
    read(bootstrap, topic, "read_committed")
}

/// Waits until no transaction is open in partition 0. An abandoned one ends some time after its producer.
pub(crate) fn wait_for_markers(bootstrap: &str, topic: &str) {
    let end = |isolation| {
        let timeout = Duration::from_secs(10);
        consumer(bootstrap, isolation).fetch_watermarks(topic, 0, timeout).expect("watermarks").1
    };
    let deadline = Instant::now() + Duration::from_secs(30);
    while end("read_committed") != end("read_uncommitted") {
        assert!(Instant::now() < deadline, "a transaction stays open in {topic}");
    }
}

fn others(headers: &BorrowedHeaders) -> Vec<(String, Vec<u8>)> {
    let others = headers.iter().filter(|header| header.key != HEADER_KEY);
    others.map(|header| (header.key.to_owned(), header.value.unwrap_or_default().to_vec())).collect()
}

/// Reads all of partition 0 with a consumer that shares no code with the module under test.
pub(crate) fn read(bootstrap: &str, topic: &str, isolation: &str) -> Vec<ConsumedRecord> {
    read_partition(bootstrap, topic, 0, isolation)
}

pub(crate) fn read_partition(bootstrap: &str, topic: &str, partition: i32, isolation: &str) -> Vec<ConsumedRecord> {
    let consumer = consumer(bootstrap, isolation);
    let mut from = TopicPartitionList::new();
    from.add_partition_offset(topic, partition, Offset::Beginning).expect("an offset");
    consumer.assign(&from).expect("assign");
    let deadline = Instant::now() + Duration::from_secs(30);
    let mut seen = Vec::new();
    while Instant::now() < deadline {
        match consumer.poll(Duration::from_secs(1)) {
            Some(Ok(message)) => seen.push(ConsumedRecord {
                timestamp_ms: message.timestamp().to_millis(),
                key: message.key().map(<[u8]>::to_vec),
                payload: message.payload().unwrap_or_default().to_vec(),
                headers: message.headers().map(others).unwrap_or_default(),
                stamp: message.headers().and_then(|headers| {
                    headers.iter().find(|header| header.key == HEADER_KEY)?.value.and_then(Stamp::decode)
                }),
            }),
            Some(Err(KafkaError::PartitionEOF(_))) => return seen,
            Some(Err(error)) => panic!("{error}"),
            None => {}
        }
    }
    panic!("the end of {topic} was not reached");
}

fn consumer(bootstrap: &str, isolation: &str) -> BaseConsumer {
    ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", unique("check"))
        .set("isolation.level", isolation)
        .set("enable.partition.eof", "true")
        .set("enable.auto.commit", "false")
        .set("fetch.wait.max.ms", "10")
        .create()
        .expect("a consumer")
}

/// Returns the sequences in `seen`, in topic order.
pub(crate) fn sequences(seen: &[ConsumedRecord]) -> Vec<u64> {
    seen.iter().map(|record| record.stamp.expect("a header").sequence).collect()
}
