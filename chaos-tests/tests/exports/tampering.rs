//! Damages topics behind the nodes' back.

use std::time::Duration;

use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions, AlterConfig, ResourceSpecifier},
    client::DefaultClientContext,
    consumer::{BaseConsumer, Consumer as _},
    error::KafkaError,
    message::OwnedMessage,
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use twinfeed_chaos::harness::{create_topic, delete_topic, wait_for};

const TIMEOUT: Duration = Duration::from_secs(60);

fn client(bootstrap: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", bootstrap);
    config
}

/// Returns the committed record of each offset. A transaction marker has none.
pub(super) fn read(bootstrap: &str, topic: &str, partition: i32) -> Vec<Option<OwnedMessage>> {
    let consumer: BaseConsumer =
        client(bootstrap).set("group.id", topic).set("enable.partition.eof", "true").create().unwrap();
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition_offset(topic, partition, Offset::Beginning).unwrap();
    consumer.assign(&partitions).unwrap();
    let end = consumer.fetch_watermarks(topic, partition, TIMEOUT).unwrap().1;
    let mut records = vec![None; usize::try_from(end).unwrap()];
    loop {
        match consumer.poll(TIMEOUT).unwrap() {
            // The topic may still be written.
            Ok(message) if message.offset() >= end => return records,
            Ok(message) => records[usize::try_from(message.offset()).unwrap()] = Some(message.detach()),
            Err(KafkaError::PartitionEOF(_)) => return records,
            Err(error) => panic!("{error}"),
        }
    }
}

/// Replaces a topic of one partition by a copy in which the records keep their offsets. An offset without a record gets
/// a record of another producer.
pub(super) fn replace(bootstrap: &str, topic: &str, records: &[Option<&OwnedMessage>]) {
    delete_topic(bootstrap, topic).unwrap();
    wait_for("the new topic", TIMEOUT, || create_topic(bootstrap, topic, &[]).ok()).unwrap();
    let producer: BaseProducer = client(bootstrap).set("enable.idempotence", "true").create().unwrap();
    let mut at_ms = records.iter().flatten().find_map(|record| record.timestamp().to_millis()).unwrap();
    for record in records {
        let mut copy: BaseRecord<'_, [u8], [u8]> = BaseRecord::to(topic).partition(0).payload(&b"other"[..]);
        if let Some(record) = record {
            (copy.key, copy.payload, copy.headers) = (record.key(), record.payload(), record.headers().cloned());
            at_ms = record.timestamp().to_millis().unwrap();
        }
        producer.send(copy.timestamp(at_ms)).map_err(|(error, _)| error).unwrap();
    }
    producer.flush(TIMEOUT).unwrap();
}

fn wait<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

/// Removes the oldest records of a partition, as retention does. `share` is between 0 and 1.
pub(super) fn remove_share(bootstrap: &str, topic: &str, partition: i32, share: f64) {
    let admin: AdminClient<DefaultClientContext> = client(bootstrap).create().unwrap();
    let (first, end) = admin.inner().fetch_watermarks(topic, partition, TIMEOUT).unwrap();
    let mut before = TopicPartitionList::new();
    let offset = first + ((end - first) as f64 * share) as i64;
    before.add_partition_offset(topic, partition, Offset::Offset(offset)).unwrap();
    let removed = wait(admin.delete_records(&before, &AdminOptions::new())).unwrap();
    removed.elements().iter().for_each(|element| element.error().unwrap());
}

/// Sets the largest batch that the checkpoint topic accepts. Returns false if the topic does not exist.
pub(super) fn limit_batches(bootstrap: &str, topic: &str, bytes: &str) -> bool {
    let settings =
        [("max.message.bytes", bytes), ("cleanup.policy", "compact"), ("message.timestamp.type", "LogAppendTime")];
    configure(bootstrap, topic, &settings)
}

/// Gives a topic these settings, and resets all others. Returns false if the topic does not exist.
pub(super) fn configure(bootstrap: &str, topic: &str, settings: &[(&str, &str)]) -> bool {
    let admin: AdminClient<DefaultClientContext> = client(bootstrap).create().unwrap();
    let config =
        settings.iter().fold(AlterConfig::new(ResourceSpecifier::Topic(topic)), |it, (key, value)| it.set(key, value));
    wait(admin.alter_configs([&config], &AdminOptions::new())).unwrap().iter().all(Result::is_ok)
}
