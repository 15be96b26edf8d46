//! Records carry their stream's ledger, and `wsctl connector coverage` computes the gaps from them alone.

use std::{
    net::Ipv4Addr,
    process::Command,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    error::KafkaError,
    message::Headers as _,
};
use serde_json::Value;
use twinfeed_chaos::{
    broker::Broker,
    harness::{Cluster, Feed, FeedOptions, binary, wait_for},
    testing::{TestCluster, unique},
};

/// Timeout of every wait; only a failing test reaches it.
const TIMEOUT: Duration = Duration::from_secs(90);
const NAME: &str = "trades";
const PARTITIONS: i32 = 3;

/// A record, with its headers decoded as docs/records.md describes them.
#[derive(Debug)]
struct Record {
    offset: i64,
    epoch: u64,
    sequence: u64,
    complete_through_ms: u64,
    last_sequence: u64,
    gap_count: u64,
    is_flagged: bool,
    gaps: Option<Value>,
    value: Vec<u8>,
}

fn read(topic: &str, partition: i32) -> Vec<Record> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", Broker::shared().bootstrap())
        .set("group.id", "coverage")
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", "true")
        .create()
        .unwrap();
    let mut start = TopicPartitionList::new();
    start.add_partition_offset(topic, partition, Offset::Beginning).unwrap();
    consumer.assign(&start).unwrap();
    let mut records = Vec::new();
    let deadline = Instant::now() + TIMEOUT;
    loop {
        assert!(Instant::now() < deadline, "{topic} was not read to its end");
        let message = match consumer.poll(Duration::from_millis(100)) {
            Some(Ok(message)) => message,
            Some(Err(KafkaError::PartitionEOF(_))) => return records,
            Some(Err(_)) | None => continue,
        };
        let header = |key| message.headers().unwrap().iter().find(|header| header.key == key)?.value;
        let tf = header("tf").unwrap();
        assert_eq!((tf[0], tf.len()), (3, 103));
        let number =
            |at: usize, bytes: usize| tf[at..at + bytes].iter().fold(0_u64, |sum, byte| sum << 8 | u64::from(*byte));
        records.push(Record {
            offset: message.offset(),
            epoch: number(1, 8),
            sequence: number(9, 8),
            complete_through_ms: number(82, 8),
            last_sequence: number(90, 8),
            gap_count: number(98, 4),
            is_flagged: tf[102] & 1 == 1,
            gaps: header("tf.gap").map(|list| serde_json::from_slice(list).unwrap()),
            value: message.payload().unwrap().to_vec(),
        });
    }
}

fn start_node() -> TestCluster {
    TestCluster::start_with(1, &[("TWINFEED_SECRETS__BACKUP_KEY", &"0123456789abcdef".repeat(2))])
}

fn start_stream(cluster: &Cluster, topic: &str, repeats: f64, keys: &[(&'static str, &str)]) -> Feed {
    let options = FeedOptions { rate: Some(100), subscribers: 1, repeats, ..FeedOptions::default() };
    let feed = Feed::start(cluster.dir(), Ipv4Addr::LOCALHOST.into(), &options).unwrap();
    let mut config = vec![
        ("websocket.url", feed.url("a")),
        ("kafka.topic", topic.to_owned()),
        ("twinfeed.redundancy", "single".to_owned()),
        ("twinfeed.websocket.ping.interval.ms", "500".to_owned()),
    ];
    config.extend(keys.iter().map(|(key, value)| (*key, (*value).to_owned())));
    cluster.admin.create(NAME, &config).unwrap();
    feed
}

#[track_caller]
fn run(cluster: &Cluster, arguments: &str) {
    let (code, text) = cluster.wsctl("n1", None, arguments).unwrap();
    assert_eq!(code, 0, "{arguments}: {text}");
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}

fn ms(time: &Value) -> u64 {
    let time = humantime::parse_rfc3339(time.as_str().unwrap()).unwrap();
    time.duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}

/// Waits until a complete period ends after the present moment. Returns the exit code and the open gaps.
fn wait_complete(cluster: &Cluster) -> (i32, Vec<Value>) {
    let asked_ms = now_ms();
    let complete = || {
        let (code, text) = cluster.wsctl("n1", None, &format!("-q connector coverage {NAME} -o json")).ok()?;
        let periods = serde_json::from_str::<Value>(&text).ok()?["periods"].as_array()?.clone();
        periods.iter().find(|period| period["state"] == "STATE_COMPLETE" && ms(&period["endTime"]) > asked_ms)?;
        Some((code, periods.into_iter().filter(|period| period["state"] == "STATE_GAP").collect()))
    };
    wait_for("a complete period", TIMEOUT, complete).map_err(|error| cluster.explain(error)).unwrap()
}

fn contains(gap: &Value, at_ms: u64) -> bool {
    (ms(&gap["startTime"])..=ms(&gap["endTime"])).contains(&at_ms)
}

/// Checks that exactly the records at which the gap count rises have the flag and a list, and that `gap` names them.
fn check_records(topic: &str, gap: &Value) {
    let partitions: Vec<Vec<Record>> = (0..PARTITIONS).map(|partition| read(topic, partition)).collect();
    for (partition, records) in partitions.iter().enumerate() {
        for pair in records.windows(2) {
            let previous = &pair[0];
            let record = &pair[1];
            let count_before = if previous.epoch == record.epoch { previous.gap_count } else { 0 };
            let has_risen = record.gap_count > count_before;
            assert_eq!((record.is_flagged, record.gaps.is_some()), (has_risen, has_risen), "{pair:?}");
            let is_last = |other: &Record| other.epoch == record.epoch && other.sequence == record.last_sequence;
            assert!(record.sequence <= record.last_sequence && partitions.iter().flatten().any(is_last), "{record:?}");
        }
        let first = records.iter().find(|record| record.is_flagged).unwrap();
        assert_eq!(first.gaps.as_ref().unwrap()[0]["cause"], gap["cause"]);
        assert_eq!(gap["positions"][partition]["offset"], first.offset.to_string());
    }
}

#[test]
fn a_gap_is_flagged_in_every_partition_and_is_still_known_after_the_loss_of_every_node() {
    let mut old = start_node();
    let topic = unique("coverage");
    let partitions = PARTITIONS.to_string();
    let keys = [("twinfeed.partition", "spread"), ("topic.creation.default.partitions", partitions.as_str())];
    let _feed = start_stream(&old, &topic, 0.3, &keys);
    assert_eq!(wait_complete(&old), (0, Vec::new()));

    let pause = |cluster: &Cluster| {
        cluster.admin.pause(NAME).unwrap();
        run(cluster, &format!("wait connector/{NAME} --for=state=PAUSED"));
    };
    pause(&old);
    let paused_ms = now_ms();
    old.admin.resume(NAME).unwrap();
    let (code, gaps) = wait_complete(&old);
    assert!(code == 1 && gaps.len() == 1 && contains(&gaps[0], paused_ms), "{code} {gaps:?} {paused_ms}");
    assert_eq!(gaps[0]["cause"], "not_subscribed");

    let backup = old.dir().join("backup").display().to_string();
    run(&old, &format!("cluster backup {backup}"));
    old.kill("n1").unwrap();
    let killed_ms = now_ms();
    let new = start_node();
    run(&new, &format!("cluster restore {backup} --yes"));
    let (code, gaps) = wait_complete(&new);
    assert_eq!(code, 1);
    for at_ms in [paused_ms, killed_ms] {
        assert!(gaps.iter().any(|gap| contains(gap, at_ms)), "{at_ms} {gaps:?}");
    }
    pause(&new);
    check_records(&topic, &gaps[0]);
}

#[test]
fn a_connector_that_is_restored_into_new_nodes_is_exported_although_a_later_connector_had_its_name() {
    let mut old = start_node();
    let topic = unique("coverage-restored");
    let _feed = start_stream(&old, &topic, 0.0, &[]);
    wait_complete(&old);
    let backup = old.dir().join("backup").display().to_string();
    run(&old, &format!("cluster backup {backup}"));
    // The old cluster's revisions pass those that a new cluster begins with.
    for number in 0..10 {
        run(&old, &format!("connector set {NAME} twinfeed.websocket.pong.timeout.ms={}", 20_000 + number));
    }
    run(&old, &format!("connector delete {NAME} --yes"));
    let _later_feed = start_stream(&old, &topic, 0.0, &[]);
    wait_complete(&old);
    old.kill("n1").unwrap();

    let new = start_node();
    run(&new, &format!("cluster restore {backup} --yes"));
    let (bootstrap, cluster_id) = (new.bootstrap(), new.admin.status().unwrap().cluster_id);
    let arguments =
        format!("export {NAME} --bootstrap {bootstrap} --cluster {cluster_id} --from 3s --to 2s --wait 0s -o -");
    let is_complete = || {
        let output = Command::new(binary("twinfeed").unwrap()).args(arguments.split(' ')).output().unwrap();
        (output.status.success() && !output.stdout.is_empty()).then_some(())
    };
    wait_for("a complete export", TIMEOUT, is_complete).map_err(|error| new.explain(error)).unwrap();
}

#[test]
fn an_idle_stream_says_that_it_is_complete() {
    let cluster = start_node();
    let topic = unique("coverage-idle");
    let gap_topic = format!("{topic}-gaps");
    let keys = [("twinfeed.gap.topic.name", gap_topic.as_str()), ("twinfeed.gap.heartbeat.interval.ms", "1000")];
    // A connection that falls silent after a repeat may be stuck, so the silence would be unknown.
    let feed = start_stream(&cluster, &topic, 0.0, &keys);
    wait_complete(&cluster);
    feed.pause().unwrap();
    let silent_ms = now_ms();

    // The first period may still end with the feed's last records.
    wait_complete(&cluster);
    assert_eq!(wait_complete(&cluster), (0, Vec::new()));
    let record = read(&gap_topic, 0).pop().unwrap();
    let notice: Value = serde_json::from_slice(&record.value).unwrap();
    assert_eq!(notice["kind"], "complete");
    let through_ms: u64 = notice["attributes"]["complete_through_ms"].as_str().unwrap().parse().unwrap();
    assert!(through_ms > silent_ms && record.complete_through_ms > silent_ms, "{record:?} {notice}");
    let metric = cluster.total("twinfeed_complete_through_timestamp_seconds").unwrap();
    assert!(metric * 1e3 > silent_ms as f64, "{metric}");
}
