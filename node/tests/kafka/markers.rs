//! Transaction markers: a write completes when they are written. A transaction whose marker Kafka has lost is aborted by
//! the next owner, before it can be committed with that owner's records (docs/adr/0007).

use std::time::{Duration, Instant};

use rdkafka::{
    ClientConfig,
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use twinfeed_chaos::{
    broker::{BrokerCluster, BrokerClusterOptions},
    harness::wait_for,
};
use twinfeed_node::{
    kafka::{Error, Options, Tail, Target, TopicCreation},
    model::ids::ClusterId,
};

use crate::kafka::{
    single::{FencedProducer, TailReader},
    support::{ReopeningProducer, STREAM, ensure_topic, new_topic, options, read, records, sequences, wait_and_read},
};

const ATTEMPTS_MAX: u32 = 20;
const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test]
async fn a_write_returns_when_its_records_can_be_read() {
    let target = new_topic("visible").await;
    let mut writer = ReopeningProducer::open(&target).await;
    let reader = TailReader::warm(&options(), &target).expect("warm");
    for batch in 0..100 {
        let written = writer.write(records(1, 1 + batch * 5, 5)).await;
        let end = reader.end_offsets().await.expect("end offsets");
        assert!(end[0].1 >= written.next_offsets[0].1, "batch {batch}: written to {written:?}, readable to {end:?}");
    }
}

/// The partition's only broker dies after the coordinator, on another broker, decides to commit and before the marker.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_with_a_lost_marker_is_not_committed_by_the_next_owner() {
    let mut brokers = BrokerCluster::start(&BrokerClusterOptions::default()).expect("brokers");
    let options = Options::new(ClusterId("test".to_owned()), brokers.bootstrap());
    let (target, leader) = topic_away_from_the_coordinator(&brokers, &options).await;

    let predecessor = predecessor(&brokers);
    predecessor.init_transactions(TIMEOUT).expect("init");
    predecessor.begin_transaction().expect("begin");
    for number in 0..20 {
        let payload = format!("forgotten {number}");
        let record = BaseRecord::<(), str>::to(&target.topic).partition(0).payload(&payload);
        predecessor.send(record).map_err(|(error, _)| error).expect("send");
    }
    predecessor.flush(TIMEOUT).expect("delivered");
    brokers.pause(leader).expect("pause");
    predecessor.commit_transaction(TIMEOUT).expect("the coordinator answers before the marker is written");
    brokers.kill(leader);
    // `init_transactions` returns once the previous transaction is complete.
    let next = self::predecessor(&brokers);
    next.init_transactions(TIMEOUT).expect("Kafka waits for the marker now: docs/adr/0007 is obsolete");
    brokers.restart(leader).expect("restart");
    let led_again = || (brokers.leader_of(&target.topic) == Some(leader)).then_some(());
    wait_for("the partition to be led again", TIMEOUT, led_again).expect("a leader");

    // Each broker learns of the new leader separately. Until then producer initialisation fails and is retried.
    let deadline = Instant::now() + TIMEOUT;
    let (mut owner, tail) = loop {
        match open(&options, &target).await {
            Err(Error::Unreachable { .. }) if Instant::now() < deadline => {}
            opened => break opened.expect("an initialised producer"),
        }
    };
    assert_eq!(tail.foreign, 0, "the tail ends before the open transaction");
    let written = owner.write(records(2, 1, 20)).await.expect("a write");
    assert!(written.next_offsets[0].1 > 41, "20 without a marker, 1 aborted, a marker, 20 written: {written:?}");
    owner.write(records(2, 21, 5)).await.expect("another write");
    let seen = wait_and_read(brokers.bootstrap(), &target.topic);
    assert_eq!(sequences(&seen), (1..=25).collect::<Vec<_>>());
    let all = read(brokers.bootstrap(), &target.topic, "read_uncommitted");
    assert_eq!(all.len(), 46, "the records without a marker are in the log, aborted");
}

/// A follower that is behind would report its own end as that of the partition. This one answers nothing at all.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in `./dev test full`"]
async fn a_tail_is_read_from_the_leader_whatever_the_rack_of_the_node() {
    let mut brokers = BrokerCluster::start(&BrokerClusterOptions::default()).expect("brokers");
    let mut options = Options::new(ClusterId("test".to_owned()), brokers.bootstrap());
    let target = Target::new("replicated", STREAM);
    let creation = TopicCreation { create: true, partitions: 1, replication_factor: 3, properties: [].into() };
    ensure_topic(&options, &target.topic, &creation).await.expect("a topic");
    let (mut owner, _) = open(&options, &target).await.expect("an initialised producer");
    owner.write(records(2, 1, 20)).await.expect("a write");
    wait_and_read(brokers.bootstrap(), &target.topic);

    let leader = wait_for("a leader", TIMEOUT, || brokers.leader_of(&target.topic)).expect("a leader");
    let follower = (leader + 1) % 3;
    options.properties.insert("client.rack".to_owned(), format!("rack{follower}"));
    let reader = TailReader::warm(&options, &target).expect("a reader");
    assert_eq!(reader.read(&[(0, 0)]).await.expect("a tail").records.len(), 20);
    brokers.pause(follower).expect("pause");
    assert_eq!(reader.read(&[(0, 0)]).await.expect("a tail from the leader").records.len(), 20);
}

/// Opens a producer and then reads the tail, as a takeover does.
async fn open(options: &Options, target: &Target) -> Result<(FencedProducer, Tail), Error> {
    let owner = FencedProducer::warm(options, "writer", target)?.open().await?;
    let tail = TailReader::warm(options, target)?.read(&[(0, 0)]).await?;
    Ok((owner, tail))
}

fn predecessor(brokers: &BrokerCluster) -> BaseProducer {
    ClientConfig::new()
        .set("bootstrap.servers", brokers.bootstrap())
        .set("transactional.id", "writer")
        .create()
        .expect("a producer")
}

/// Creates a topic with one replica, on a broker that is not the transaction coordinator.
async fn topic_away_from_the_coordinator(brokers: &BrokerCluster, options: &Options) -> (Target, usize) {
    let creation = TopicCreation { create: true, partitions: 1, replication_factor: 1, properties: [].into() };
    let first = Target::new("forgotten-0", STREAM);
    ensure_topic(options, &first.topic, &creation).await.expect("a topic");
    // The first initialisation creates the transaction state topic.
    drop(FencedProducer::warm(options, "first", &first).expect("warm").open().await.expect("open"));
    let coordinator = wait_for("a coordinator", TIMEOUT, || brokers.transaction_coordinator()).expect("a coordinator");
    for attempt in 1..ATTEMPTS_MAX {
        let target = Target::new(format!("forgotten-{attempt}"), STREAM);
        ensure_topic(options, &target.topic, &creation).await.expect("a topic");
        if let Some(leader) = brokers.leader_of(&target.topic).filter(|leader| *leader != coordinator) {
            return (target, leader);
        }
    }
    panic!("{ATTEMPTS_MAX} topics, all led by the coordinator");
}
