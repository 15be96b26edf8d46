//! What `coverage` says about the past does not depend on retention, on a neighbour's records or on the size of the topic.

use std::time::Duration;

use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions},
    client::DefaultClientContext,
    consumer::{BaseConsumer, Consumer as _},
    producer::{BaseRecord, DefaultProducerContext, Producer as _, ThreadedProducer},
};
use twinfeed_chaos::{harness::TopicReader, testing::TestCluster};

use crate::providers::{
    cases::{Cases, sized},
    coverage::{COMPLETE, Coverage, FILLED, GAP, bounds},
    provider::now_ms,
    recorded::{
        BY_PERIOD, LATENCY_MS_MAX, NO_KEYS, Recorded, by_period, keyed_by, let_messages_pass, outage, trade,
        wait_all_complete,
    },
};

/// Only a failing test reaches it.
const KAFKA_TIMEOUT: Duration = Duration::from_secs(90);
const HOLES: usize = 300;

fn client(cluster: &TestCluster) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap());
    config
}

fn end_offset(cluster: &TestCluster, topic: &str, partition: i32) -> i64 {
    let consumer: BaseConsumer = client(cluster).create().unwrap();
    consumer.fetch_watermarks(topic, partition, KAFKA_TIMEOUT).unwrap().1
}

/// Writes records without headers to partition 0, as another producer would.
pub(crate) fn write_as_neighbour(cluster: &TestCluster, topic: &str, count: i64) {
    let before = end_offset(cluster, topic, 0);
    let producer: ThreadedProducer<DefaultProducerContext> = client(cluster)
        .set("linger.ms", "100")
        .set("queue.buffering.max.messages", "6000000")
        .set("delivery.report.only.error", "true")
        .create()
        .unwrap();
    for _ in 0..count {
        producer.send(BaseRecord::<(), str>::to(topic).partition(0).payload("{}")).unwrap();
    }
    producer.flush(KAFKA_TIMEOUT).unwrap();
    assert!(end_offset(cluster, topic, 0) >= before + count);
}

/// Removes all records of a partition, as retention does.
pub(crate) fn remove_records(cluster: &TestCluster, topic: &str, partition: i32) {
    let admin: AdminClient<DefaultClientContext> = client(cluster).create().unwrap();
    let mut before = TopicPartitionList::new();
    before.add_partition_offset(topic, partition, Offset::End).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let removed = runtime.block_on(admin.delete_records(&before, &AdminOptions::new())).unwrap();
    removed.elements().iter().for_each(|element| element.error().unwrap());
}

/// Returns the partition of each record of a topic.
fn partitions(cluster: &TestCluster, topic: &str) -> Vec<i32> {
    let mut partitions = Vec::new();
    TopicReader::new(cluster.bootstrap(), topic).unwrap().read(|partition, _| partitions.push(partition)).unwrap();
    partitions
}

#[test]
fn retention_neither_closes_a_gap_nor_opens_one_and_an_outage_is_a_gap_while_it_lasts() {
    let mut cluster = TestCluster::start(1);
    let keys = [&keyed_by("s")[..], &[("topic.creation.default.partitions", "4")]].concat();
    let keyed = Recorded::create(&cluster, "keyed", &keys, by_period).trading(&cluster, 1);
    let down = Recorded::create(&cluster, "down", NO_KEYS, by_period).trading(&cluster, 1);
    let mut archived = Recorded::create(&cluster, "quiet-archived", BY_PERIOD, by_period).trading(&cluster, 1);
    let keys = [("twinfeed.cursor.field", "/t"), ("twinfeed.cursor.parameter", "cursor")];
    let mut resumed = Recorded::create(&cluster, "quiet-resumed", &keys, by_period).trading(&cluster, 1);
    wait_all_complete(&cluster, &[&keyed, &down, &archived, &resumed]);
    archived.stop_publishing();
    resumed.stop_publishing();
    let quiet_ms = now_ms();
    let busy_partition = partitions(&cluster, &keyed.name)[0];
    (0..12).for_each(|symbol| keyed.provider.publish(trade(&format!("QUIET{symbol}"), 1), false));

    down.provider.set_down(true);
    let lost = outage(&cluster, &[&keyed], || {});
    let mut cases = Cases::default();
    cases.check("an outage that lasts", || {
        let coverage = down.wait_gap(&cluster, &lost);
        assert!(coverage.periods(GAP).any(|gap| gap["ongoing"] == true), "{coverage:?}");
        down.wait_history(&cluster, "the interruption", |history| history.interrupted_since.is_some());
    });

    // Only the records of the busy partition have listed the gap.
    keyed.wait_gap(&cluster, &lost);
    keyed.wait_complete(&cluster, now_ms());
    remove_records(&cluster, &keyed.name, busy_partition);
    assert!(partitions(&cluster, &keyed.name).iter().any(|partition| *partition != busy_partition));
    cases.check("a trimmed partition", || keyed.wait_gap(&cluster, &lost));

    cluster.terminate("n1").unwrap();
    remove_records(&cluster, &archived.name, 0);
    remove_records(&cluster, &resumed.name, 0);
    cluster.start_node("n1").unwrap();
    cases.check("a trimmed partition after a restart", || keyed.wait_gap(&cluster, &lost));

    // A connection asks for the record before the last one.
    let cursor = (resumed.provider.history().len() - 1).to_string();
    let first = cluster.wait("a connection", || resumed.provider.feed.script().connections.first().cloned());
    cases.check("the cursor of a quiet feed", || {
        assert_eq!(first.parameter("cursor"), Some(cursor.as_str()));
    });

    let archived =
        archived.publishing(&cluster, |provider, count| provider.publish(trade("S0", 1_000_000 + count), false));
    let is_filled = |it: &Coverage| it.exit_code == 0 && it.periods(FILLED).count() > 0;
    let coverage = archived.wait_coverage(&cluster, "the fill of the restart", is_filled);
    assert!(!coverage.overlaps(FILLED, &(0..quiet_ms)), "{quiet_ms}: {coverage:?}");
    archived.assert_none_written(&cluster, &(0..quiet_ms + 1));
}

#[test]
fn a_time_that_only_a_quiet_streams_last_records_show_stays_complete_behind_a_neighbours_records() {
    let cluster = TestCluster::start(1);
    let mut quiet = Recorded::create(&cluster, "followed", NO_KEYS, by_period).trading(&cluster, 1);
    wait_all_complete(&cluster, &[&quiet]);
    let shown = let_messages_pass(&cluster, &[&quiet]);
    quiet.wait_complete(&cluster, shown.end);
    quiet.stop_publishing();
    cluster.wait_until("the last records", || cluster.records(&quiet.name).len() >= quiet.provider.history().len());
    write_as_neighbour(&cluster, &quiet.name, 2_000);
    let coverage = Coverage::of(&cluster, &quiet.name).unwrap();
    assert!(coverage.covers(COMPLETE, &shown), "{shown:?}: {coverage:?}");
}

/// Withholds every second one of 600 numbered trades, which are spread over 50 partitions.
fn with_holes(cluster: &TestCluster) -> Recorded {
    let keys = [
        ("twinfeed.dedup.mode", "sequence"),
        ("twinfeed.dedup.sequence.field", "/t"),
        ("twinfeed.dedup.lost.wait.ms", "500"),
        ("twinfeed.partition", "spread"),
        ("topic.creation.default.partitions", "50"),
    ];
    let mut recorded = Recorded::create(cluster, "holes", &keys, by_period).trading(cluster, 1);
    recorded.wait_complete(cluster, now_ms());
    recorded.stop_publishing();
    let next = recorded.provider.history().len() + 1;
    recorded.publishing(cluster, move |provider, count| {
        provider.publish(trade("S0", next + count), count < 2 * HOLES && count % 2 == 1);
    })
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn coverage_answers_for_a_crowded_topic_and_for_many_holes_and_a_pause_is_the_only_gap() {
    let cluster = &TestCluster::start(1);
    let paused = Recorded::create(cluster, "paused", NO_KEYS, by_period).trading(cluster, 1);
    let holes = with_holes(cluster);
    let after_holes = holes.provider.history().len() + 2 * HOLES;
    paused.wait_complete(cluster, now_ms());
    let before_ms = now_ms();
    paused.wait_complete(cluster, before_ms + LATENCY_MS_MAX);

    paused.pause(cluster);
    let paused_ms = now_ms();
    write_as_neighbour(cluster, &paused.name, sized(1_100_000, 6_000_000));
    let pause = paused_ms..let_messages_pass(cluster, &[&paused]).end;
    cluster.admin.resume(&paused.name).unwrap();
    paused.wait_complete(cluster, now_ms());
    let mut cases = Cases::default();
    cases.check("a pause beside a neighbour", || {
        let coverage = paused.wait_gap(cluster, &pause);
        let is_past_kept =
            coverage.covers(COMPLETE, &(before_ms - 1..before_ms)) && !coverage.overlaps(GAP, &(0..before_ms));
        assert!(is_past_kept, "{before_ms}: {coverage:?}");
    });

    let joined = Recorded::create(cluster, "joined", &[("kafka.topic", &paused.name)], by_period).trading(cluster, 1);
    cases.check("a crowded topic", || {
        joined.wait_complete(cluster, now_ms());
        assert_eq!(Coverage::of(cluster, &joined.name).unwrap().exit_code, 0);
    });

    cluster.wait_until("a trade after the last hole", || holes.provider.history().len() > after_holes);
    let holes_to_ms = now_ms();
    holes.wait_complete(cluster, holes_to_ms);
    let lost = holes.missing(cluster, &(0..holes_to_ms));
    assert_eq!(lost.len(), HOLES);
    let coverage = Coverage::of(cluster, &holes.name).unwrap();
    assert_eq!(coverage.exit_code, 1);
    for message in lost {
        let mut gaps = coverage.periods(GAP).map(bounds);
        assert!(
            gaps.any(|gap| (gap.start - LATENCY_MS_MAX..=gap.end).contains(&message.at_ms)),
            "{message:?}: {coverage:?}"
        );
    }
}
