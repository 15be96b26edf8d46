//! Checkpoints spare `coverage` the records. Without them, the headers still list the gaps, and those are still filled.

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use rdkafka::{
    ClientConfig,
    consumer::{BaseConsumer, Consumer as _},
};
use serde_json::json;
use twinfeed_chaos::{
    broker::acls::{Acl, OPTIONAL_ACLS, REQUIRED_ACLS, Resource},
    harness::{KafkaOptions, delete_topic},
    testing::TestCluster,
};

use crate::providers::{
    coverage::{COMPLETE, Coverage},
    provider::now_ms,
    recorded::{BY_PERIOD, NO_KEYS, Recorded, by_period, outage},
};

/// The prefix of the topics for which the principal has permissions.
const PERMITTED: &str = "permitted";
/// About a twentieth of what the added records have.
const FURTHER_BYTES_MAX: u64 = 500_000;

fn checkpoint_topic(cluster: &TestCluster) -> Option<String> {
    let client: BaseConsumer = ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).create().unwrap();
    let metadata = client.fetch_metadata(None, Duration::from_secs(60)).unwrap();
    metadata.topics().iter().map(|topic| topic.name().to_owned()).find(|name| name.contains("checkpoint"))
}

fn delete_checkpoints(cluster: &TestCluster) {
    let topic = cluster.wait("the checkpoint topic", || checkpoint_topic(cluster));
    delete_topic(cluster.bootstrap(), &topic).unwrap();
}

/// Leaves a gap open until the node has restarted, and checks that it is then listed and filled. Returns the stream and the loss.
fn fill_after_restart(cluster: &mut TestCluster, while_stopped: fn(&TestCluster)) -> (Recorded, Range<u64>) {
    let is_available = Arc::new(AtomicBool::new(false));
    let answers = Arc::clone(&is_available);
    let recorded = Recorded::create(cluster, PERMITTED, BY_PERIOD, move |target, published| {
        if answers.load(Ordering::SeqCst) { by_period(target, published) } else { ("404 Not Found", String::new()) }
    });
    let recorded = recorded.trading(cluster, 1);
    let lost = outage(cluster, &[&recorded], || {});
    recorded.wait_stuck(cluster, "404");
    cluster.terminate("n1").unwrap();
    while_stopped(cluster);
    cluster.start_node("n1").unwrap();
    recorded.wait_gap(cluster, &lost);
    is_available.store(true, Ordering::SeqCst);
    recorded.wait_filled(cluster, &lost);
    (recorded, lost)
}

/// Checks that the topic has every message since the start of the first loss.
fn assert_nothing_lost(cluster: &TestCluster, recorded: &Recorded, from_ms: u64) {
    let to_ms = now_ms();
    recorded.wait_complete(cluster, to_ms);
    recorded.wait_coverage(cluster, "the last fill", |coverage| coverage.exit_code == 0);
    let missing = recorded.missing(cluster, &(from_ms..to_ms));
    assert!(missing.is_empty(), "{missing:?}");
}

/// Publishes records of a kilobyte that cannot be compressed to less than half, and pauses the connector once it has them.
fn record_and_pause(cluster: &TestCluster, recorded: &Recorded, numbers: Range<usize>) {
    recorded.wait_connected(cluster);
    for number in numbers.clone() {
        let padding: Vec<String> = (0..32).map(|_| format!("{:032x}", rand::random::<u128>())).collect();
        recorded.provider.publish(json!({"t": number, "padding": padding.concat()}).to_string(), false);
    }
    cluster.wait_until("the records", || cluster.records(&recorded.name).len() >= numbers.end);
    recorded.pause(cluster);
    cluster.wait_until("no connection", || recorded.provider.feed.script().connections.is_empty());
}

/// Returns the fewest bytes that Kafka has sent to the node during one of three calls of `coverage`.
fn bytes_read_by_coverage(cluster: &mut TestCluster, connector: &str) -> u64 {
    let measure = |_| {
        let before = cluster.kafka().proxies[0].response_bytes();
        let coverage = Coverage::of(cluster, connector).unwrap();
        assert_ne!(coverage.periods(COMPLETE).count(), 0, "{coverage:?}");
        cluster.kafka().proxies[0].response_bytes() - before
    };
    (0..3).map(measure).min().unwrap()
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn coverage_reads_no_more_of_ten_times_the_records_and_gaps_outlast_the_checkpoint_topic() {
    let mut cluster = TestCluster::with_own_kafka(KafkaOptions::Own { proxied: true }, 1);
    let large = Recorded::create(&cluster, "large", NO_KEYS, by_period);
    large.wait_complete(&cluster, 0);
    record_and_pause(&cluster, &large, 0..1_000);
    let of_few = bytes_read_by_coverage(&mut cluster, &large.name);
    cluster.admin.resume(&large.name).unwrap();
    record_and_pause(&cluster, &large, 1_000..10_000);
    let of_many = bytes_read_by_coverage(&mut cluster, &large.name);
    assert!(of_few > 0 && of_many < of_few + FURTHER_BYTES_MAX, "{of_few} bytes, and then {of_many}");

    // This leaves only the headers, which is all that release 0.2.0 has written.
    let (recorded, first) = fill_after_restart(&mut cluster, delete_checkpoints);

    delete_checkpoints(&cluster);
    let second = outage(&cluster, &[&recorded], || {});
    recorded.wait_filled(&cluster, &second);
    cluster.wait("a new checkpoint topic", || checkpoint_topic(&cluster));
    recorded.wait_filled(&cluster, &first);
    assert_nothing_lost(&cluster, &recorded, first.start);
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_principal_without_access_to_the_checkpoint_topic_records_and_fills_and_the_status_names_the_acl() {
    let mut cluster = TestCluster::with_own_kafka(KafkaOptions::Guarded { long_lived: false }, 1);
    let access = cluster.kafka().one().unwrap().guard().unwrap();
    let mut of_topics = [REQUIRED_ACLS, OPTIONAL_ACLS].concat();
    of_topics.retain(|acl| acl.resource == Resource::Topic);
    access.revoke(&of_topics).unwrap();
    access.grant(&of_topics.iter().map(|acl| Acl { prefix: PERMITTED, ..*acl }).collect::<Vec<_>>()).unwrap();

    let (recorded, lost) = fill_after_restart(&mut cluster, |_| {});
    recorded.wait_history(&cluster, "the missing ACL", |history| {
        history.checkpoint_problem.contains("grant") && history.checkpoint_problem.contains("checkpoint")
    });
    assert_nothing_lost(&cluster, &recorded, lost.start);
    assert_eq!(checkpoint_topic(&cluster), None);
}
