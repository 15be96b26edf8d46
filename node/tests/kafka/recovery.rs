//! A writer against a broker that freezes and dies during writes. After any error, a new producer and a tail read
//! determine which records were written.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use twinfeed_chaos::{
    broker::{Broker, BrokerOptions},
    harness::{
        kafka_proxy::{Api, KafkaProxy, RequestFault},
        proxy::Proxy,
        sleep_for, wait_for,
    },
    port::Port,
};
use twinfeed_node::{
    kafka::{Error, Options, OutRecord, SharedTopicClients, Target},
    model::ids::ClusterId,
};

use crate::kafka::{
    single::{Committed, FencedProducer, TailReader},
    support::{
        STREAM, creation, ensure_topic, new_topic, options, read_committed, records, sequences, unique, wait_and_read,
    },
};

const BATCH: u64 = 20;
const OWNERS: u32 = 30;
/// Enough readers for at least one to request metadata at the critical moment.
const READERS: usize = 16;
/// Maximum number of metadata requests in one takeover. Bounds the test.
const METADATA_REQUESTS_MAX: u32 = 100;
const FOUND_WITHIN: Duration = Duration::from_secs(20);
/// A write takes about 3 ms, so steps of this size hit every stage of it, including the commit.
const STAGE: Duration = Duration::from_micros(200);

/// The pipeline's writer, reduced to its calls to Kafka.
struct Writer {
    options: Options,
    target: Target,
    producer: FencedProducer,
    acked: Vec<(i32, i64)>,
    unusual: Vec<&'static str>,
}

impl Writer {
    async fn open(options: Options, target: Target) -> Self {
        let producer = open(&options, &target).await;
        Self { options, target, producer, acked: vec![(0, 0)], unusual: Vec::new() }
    }

    /// Resolves the outcome of a write. On return, every record of `batch` is in the topic exactly once.
    async fn finish(&mut self, mut batch: Vec<OutRecord>, mut outcome: Result<Committed, Error>) {
        loop {
            match outcome {
                Ok(committed) => {
                    self.acked = committed.next_offsets;
                    if committed.recycle {
                        self.unusual.push("committed, recycle");
                        self.producer = open(&self.options, &self.target).await;
                    }
                    return;
                }
                Err(error) => {
                    self.unusual.push(match error {
                        Error::Fenced { .. } => "fenced",
                        Error::OutcomeUnknown { .. } => "unknown",
                        Error::Aborted { .. } => "aborted",
                        other => panic!("{other}"),
                    });
                    self.producer = open(&self.options, &self.target).await;
                    let reader = TailReader::warm(&self.options, &self.target).expect("warm");
                    let tail = reader.read(&self.acked).await.expect("tail");
                    let written: BTreeSet<u64> = tail.records.iter().map(|record| record.sequence).collect();
                    batch.retain(|record| !written.contains(&record.sequence));
                    self.acked = tail.next_offsets;
                    if batch.is_empty() {
                        return;
                    }
                }
            }
            outcome = self.producer.write(batch.clone()).await;
        }
    }
}

/// Opens a producer as the worker does, retrying while the broker is unreachable.
async fn open(options: &Options, target: &Target) -> FencedProducer {
    for _ in 0..10 {
        match FencedProducer::warm(options, "writer", target).expect("warm").open().await {
            Ok(producer) => return producer,
            Err(Error::Unreachable { .. }) => {}
            Err(error) => panic!("{error}"),
        }
    }
    panic!("the broker did not come back");
}

/// The owner vanishes at every stage of a write, the commit included; its successor reads the tail and writes the rest.
#[tokio::test]
async fn no_record_is_lost_or_duplicated_by_owners_that_vanish() {
    let target = new_topic("vanish").await;
    let id = unique("writer");
    let reader = TailReader::warm(&options(), &target).expect("warm");
    // A broker's first transaction also creates its state topic, which is not part of a takeover.
    drop(crate::kafka::support::open(&id, &target).await);
    let mut acked = vec![(0, 0)];
    let mut written_by_predecessor = 0;
    let mut takeover_ms_max = 0.0_f64;
    for owner in 0..OWNERS {
        let batch = records(1, 1 + u64::from(owner) * BATCH, BATCH);
        let warm = FencedProducer::warm(&options(), &id, &target).expect("warm");
        let mut producer = crate::kafka::support::open(&id, &target).await;
        let vanished = tokio::time::timeout(STAGE * owner, producer.write(batch.clone())).await;
        drop(producer);
        if let Ok(outcome) = vanished {
            acked = outcome.expect("an undisturbed write").next_offsets;
            continue;
        }
        let began = std::time::Instant::now();
        let mut successor = warm.open().await.expect("takeover");
        let tail = reader.read(&acked).await.expect("tail");
        takeover_ms_max = takeover_ms_max.max(began.elapsed().as_secs_f64() * 1e3);
        assert!(matches!(tail.records.len() as u64, 0 | BATCH), "half a transaction is visible");
        acked = tail.next_offsets;
        if tail.records.is_empty() {
            acked = successor.write(batch).await.expect("the rest").next_offsets;
        } else {
            written_by_predecessor += 1;
        }
    }
    println!(
        "{OWNERS} owners vanished, {written_by_predecessor} after their commit was on its way; \
         takeover and tail at most {takeover_ms_max:.1} ms"
    );
    let all = u64::from(OWNERS) * BATCH;
    assert_eq!(sequences(&read_committed(&target.topic)), (1..=all).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_record_is_lost_or_duplicated_while_the_broker_freezes_and_dies() {
    let mut broker = Broker::start_own(&BrokerOptions::default()).expect("a broker of its own");
    let options = Options::new(ClusterId("test".to_owned()), broker.bootstrap());
    let target = Target::new("recovery", STREAM);
    ensure_topic(&options, &target.topic, &creation(true)).await.expect("a topic");
    let mut writer = Writer::open(options, target.clone()).await;
    let mut batches = (0..).map(|number| records(1, 1 + number * BATCH, BATCH));
    for frozen_ms in [100, 450, 900] {
        let mut thawed = tokio::task::spawn_blocking(move || {
            broker.pause().expect("pause");
            std::thread::sleep(Duration::from_millis(frozen_ms));
            broker.resume().expect("resume");
            broker
        });
        broker = loop {
            let batch = batches.next().expect("endless");
            let outcome = writer.producer.write(batch.clone()).await;
            writer.finish(batch, outcome).await;
            if thawed.is_finished() {
                break (&mut thawed).await.expect("no panic");
            }
        };
    }
    broker.stop().expect("stop");
    let batch = batches.next().expect("endless");
    let outcome = writer.producer.write(batch.clone()).await;
    assert!(matches!(outcome, Err(Error::Aborted { .. })), "{outcome:?}");
    broker.restart().expect("restart");
    writer.finish(batch, outcome).await;
    println!("not plainly committed: {:?}", writer.unusual);
    let all = batches.next().expect("endless")[0].sequence;
    assert_eq!(sequences(&wait_and_read(broker.bootstrap(), &target.topic)), (1..all).collect::<Vec<_>>());
}

/// After a freeze the controller considers the broker dead, so for a moment its metadata lists no broker, not even
/// itself. A client that requests metadata then would never find a broker again.
#[tokio::test(flavor = "multi_thread")]
async fn readers_reconnect_to_a_cluster_that_was_frozen() {
    let mut broker = Broker::start_own(&BrokerOptions::default()).expect("a broker");
    let options = Options::new(ClusterId("test".to_owned()), broker.bootstrap());
    let topic = unique("t-frozen");
    ensure_topic(&options, &topic, &creation(true)).await.expect("created");
    let target = Target::new(topic, STREAM);
    let readers: Vec<_> = (0..READERS).map(|_| TailReader::warm(&options, &target).expect("warm")).collect();
    for reader in &readers {
        wait_until(reader, Duration::from_secs(10)).await;
    }
    for _ in 0..3 {
        broker.pause().expect("paused");
        // Longer than the session timeout of the test brokers.
        tokio::time::sleep(Duration::from_secs(4)).await;
        let asking = readers.iter().map(|reader| wait_until(reader, FOUND_WITHIN));
        let asking = futures_util::future::join_all(asking);
        broker.resume().expect("resumed");
        asking.await;
    }
}

async fn wait_until(reader: &TailReader, within: Duration) {
    let reached = async {
        while !reader.ask().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(within, reached).await.expect("the reader reaches Kafka again");
}

/// A slow machine makes fewer attempts, so it cannot fail this test.
#[test]
fn a_reader_backs_off_while_no_broker_answers() {
    let closed = Port::reserve().expect("a port");
    let proxy = Proxy::start(([127, 0, 0, 1], 0).into(), closed.on_loopback()).expect("a proxy");
    let options = Options::new(ClusterId("test".to_owned()), proxy.address().to_string());
    let began = Instant::now();
    let _reader = TailReader::warm(&options, &Target::new("unreachable", STREAM)).expect("warm");
    wait_for("a first attempt", FOUND_WITHIN, || (proxy.connections() > 0).then_some(())).expect("it connects");
    sleep_for(Duration::from_secs(5));
    let per_second = proxy.connections() / began.elapsed().as_secs();
    assert!(per_second < 15, "{per_second} attempts a second");
}

/// Starts a dedicated broker behind a proxy, and returns options that connect through the proxy.
pub(crate) fn proxied() -> (KafkaProxy, Broker, Options) {
    let proxy = KafkaProxy::start(([127, 0, 0, 1], 0).into()).expect("a proxy");
    let broker = BrokerOptions { proxy: Some(proxy.address()), ..BrokerOptions::default() };
    let broker = Broker::start_own(&broker).expect("a broker");
    proxy.set_target(broker.proxied().expect("a listener for the proxy"));
    let options = Options::new(ClusterId("test".to_owned()), proxy.address().to_string());
    (proxy, broker, options)
}

/// Injects an empty broker list into each metadata request of a takeover in turn, whichever client sends it. All client
/// timeouts exceed the test's, so a client that waits for a broker it has forgotten is detected.
#[test]
fn no_client_of_a_takeover_waits_for_brokers_that_it_has_forgotten() {
    const FOR_EVER_MS: u64 = 600_000;
    let (proxy, broker, options) = proxied();
    let target = Target::new("listed", STREAM);
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let direct = Options::new(options.cluster.clone(), broker.bootstrap());
        ensure_topic(&direct, &target.topic, &creation(true)).await.expect("a topic");
        open(&direct, &target).await.write(records(1, 1, BATCH)).await.expect("written");
        for passed in 0..METADATA_REQUESTS_MAX {
            let open_ms_max = FOR_EVER_MS;
            let read_ms_max = FOR_EVER_MS;
            let topics = SharedTopicClients::default();
            let options = Options { open_ms_max, read_ms_max, topics, ..options.clone() };
            let touched = proxy.touched();
            proxy.set_after(passed, Api::Metadata, RequestFault::ListNobody, 1);
            let taken_over = tokio::time::timeout(FOUND_WITHIN, take_over(&options, &target)).await;
            assert_eq!(taken_over, Ok(BATCH), "after {passed} metadata requests");
            if proxy.touched() == touched {
                assert!(passed > 0, "no metadata request was sent");
                return;
            }
        }
        panic!("a takeover sends more than {METADATA_REQUESTS_MAX} metadata requests");
    });
}

/// Returns the number of records in the tail. Retries on failure, as a writer does.
async fn take_over(options: &Options, target: &Target) -> u64 {
    let _producer = open(options, target).await;
    let reader = TailReader::warm(options, target).expect("warm");
    for _ in 0..3 {
        match reader.read(&[(0, 0)]).await {
            Ok(tail) => return tail.records.len() as u64,
            Err(error) => assert!(matches!(error, Error::Unreachable { .. }), "{error}"),
        }
    }
    panic!("the tail is not read");
}

/// A new leader refuses the first request of a write and accepts the second, which was already in flight.
#[test]
fn refused_records_do_not_count_as_written_because_later_ones_are() {
    const TOPIC: &str = "just-made";
    let (proxy, broker, mut options) = proxied();
    options.properties.insert("batch.num.messages".to_owned(), "2".to_owned());
    // The proxy has its own runtime, which cannot be created or dropped inside another.
    let unusual = tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        ensure_topic(&options, TOPIC, &creation(true)).await.expect("a topic");
        let mut writer = Writer::open(options, Target::new(TOPIC, STREAM)).await;
        // All records are queued before the first is sent.
        proxy.set(Api::AddPartitionsToTxn, RequestFault::Hold(Duration::from_millis(200)), 1);
        proxy.set(Api::Produce, RequestFault::Misaddress(TOPIC), 1);
        let outcome = writer.producer.write(records(1, 1, BATCH)).await;
        writer.finish(records(1, 1, BATCH), outcome).await;
        writer.unusual
    });
    assert_eq!(sequences(&wait_and_read(broker.bootstrap(), TOPIC)), (1..=BATCH).collect::<Vec<_>>());
    assert_eq!(unusual.first(), Some(&"aborted"), "Kafka refuses the second now: the check is obsolete");
}
