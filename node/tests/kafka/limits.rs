//! A topic's limits on size, age and keys, as a connector meets them: with and without the ACL to read them.

use twinfeed_chaos::{
    broker::{
        Broker,
        acls::{Login, PASSWORD, REQUIRED_ACLS},
    },
    harness::create_topic,
};
use twinfeed_node::{clock::wall_ms, kafka::Target};
use twinfeed_proto::admin::ConnectorState;

use crate::kafka::{
    acls::GUARDED,
    nodes::{KEYED, Nodes, message, numbers, run},
    support::{alter, unique},
};

const SMALL: [(&str, &str); 1] = [("max.message.bytes", "100000")];
const HOUR_MS: u64 = 3_600_000;

fn topic(broker: &Broker, settings: &[(&str, &str)]) -> String {
    let topic = unique("t-limits");
    create_topic(broker.bootstrap(), &topic, settings).unwrap();
    topic
}

/// Runs the test on a node that has only the documented minimum of ACLs.
fn with_least_acls(test: impl FnOnce(&Nodes, &Broker)) {
    let broker = GUARDED.blocking_lock();
    let guard = broker.guard().unwrap();
    guard.grant(REQUIRED_ACLS).unwrap();
    let properties = guard.properties(Login::Plain, PASSWORD);
    test(&Nodes::logging_in(1, &guard.bootstrap(Login::Plain), &properties, broker.bootstrap()), &broker);
}

/// Sends 600 messages of 5 kB at once, of which number 300 has 150 kB, and expects that one as a dead letter.
fn only_the_oversize_record_is_a_dead_letter(nodes: &Nodes, broker: &Broker, is_routed: bool) {
    let small = topic(broker, &SMALL);
    let other = topic(broker, &[]);
    let letters = topic(broker, &[]);
    let routes = serde_json::Map::from_iter((0..7).map(|key| (format!("k{key}"), small.clone().into())));
    let routes = serde_json::Value::from(routes).to_string();
    let mut config = vec![
        ("errors.tolerance", "all"),
        ("errors.deadletterqueue.topic.name", &letters),
        ("errors.deadletterqueue.context.headers.enable", "true"),
        ("twinfeed.commit.interval.ms", "300"),
    ];
    if is_routed {
        config.extend([("twinfeed.topic.field", "/s"), ("twinfeed.topic.values", &routes)]);
    }
    nodes.connect("c", if is_routed { &other } else { &small }, &config);
    nodes.feed.script().send((0..600).map(|number| message(number, if number == 300 { 150_000 } else { 5_000 })));
    assert_eq!(numbers(&nodes.records(&small, 599)), Vec::from_iter((0..600).filter(|number| *number != 300)));
    let letters = nodes.records(&letters, 1);
    assert_eq!(numbers(&letters), [300]);
    assert!(letters[0].headers.iter().any(|(_, value)| value.ends_with(b"RecordTooLargeException")));
    assert!(nodes.event("c", "record.failed").message.contains("max.message.bytes"));
}

#[test]
fn batches_fit_a_routed_topic() {
    only_the_oversize_record_is_a_dead_letter(&Nodes::one(), Broker::shared(), true);
}

#[test]
fn batches_fit_a_topic_whose_limit_cannot_be_read() {
    with_least_acls(|nodes, broker| only_the_oversize_record_is_a_dead_letter(nodes, broker, false));
}

#[test]
fn an_oversize_record_is_skipped_or_waits_and_a_raised_limit_applies() {
    let nodes = Nodes::one();
    let [skips, waits] = [(); 2].map(|()| topic(Broker::shared(), &SMALL));
    nodes.connect("skips", &skips, &[]);
    nodes.connect("waits", &waits, &[("errors.tolerance", "none")]);
    nodes.feed.script().send([message(0, 10), message(1, 150_000), message(2, 10)]);
    nodes.event("skips", "record.rejected");
    let failed = nodes.cluster.wait_status("waits", "failed", |status| status.state() == ConnectorState::Failed);
    assert!(failed.message.contains("max.message.bytes"), "{}", failed.message);
    for topic in [&skips, &waits] {
        run(alter(&Target::new(topic, 0), "max.message.bytes", "1000000"));
    }
    nodes.feed.script().send([message(3, 150_000)]);
    assert_eq!(numbers(&nodes.records(&skips, 3)), [0, 2, 3]);
    assert_eq!(numbers(&nodes.records(&waits, 4)), [0, 1, 2, 3]);
}

/// Sends five messages from a minute ago, of which the third is a day old instead, and then five more.
fn only_the_old_timestamp_is_replaced(nodes: &Nodes, broker: &Broker) {
    let topic = topic(broker, &[("message.timestamp.before.max.ms", &HOUR_MS.to_string())]);
    nodes.connect("c", &topic, &[("twinfeed.timestamp.field", "/at")]);
    let began_ms = wall_ms();
    let usual_ms = wall_ms() - 60_000;
    let at = |number| if number == 2 { usual_ms - 24 * HOUR_MS } else { usual_ms };
    for numbers in [0..5, 5..10] {
        nodes.feed.script().send(numbers.clone().map(|number| format!(r#"{{"n":{number},"at":{}}}"#, at(number))));
        nodes.committed("c", numbers.end);
    }
    let mut times: Vec<u64> = nodes.read(&topic, 0).iter().map(|it| it.timestamp_ms.unwrap_or(0) as u64).collect();
    assert!(times.remove(2) >= began_ms && times == [usual_ms; 9], "{times:?}");
    let event = nodes.event("c", "timestamps.refused").message;
    assert!(event.contains("message.timestamp.before.max.ms") && !event.contains("clock"), "{event}");
}

#[test]
fn one_old_event_time_changes_only_its_record() {
    only_the_old_timestamp_is_replaced(&Nodes::one(), Broker::shared());
}

#[test]
fn one_old_event_time_changes_only_its_record_if_the_limit_cannot_be_read() {
    with_least_acls(only_the_old_timestamp_is_replaced);
}

#[test]
fn an_event_time_with_an_offset_is_the_same_moment() {
    let nodes = Nodes::one();
    let topic = topic(Broker::shared(), &[("retention.ms", "-1")]);
    nodes.connect("c", &topic, &[("twinfeed.timestamp.field", "/at")]);
    nodes
        .feed
        .script()
        .send(["2023-11-15T00:13:20+02:00", "2023-11-14T17:13:20-05:00"].map(|at| format!(r#"{{"at":"{at}"}}"#)));
    let times: Vec<_> = nodes.records(&topic, 2).iter().map(|record| record.timestamp_ms).collect();
    assert_eq!(times, [Some(1_700_000_000_000); 2]);
}

#[test]
fn a_compacted_topic_takes_records_with_keys_and_one_without_is_a_dead_letter() {
    let nodes = Nodes::one();
    let letters = topic(Broker::shared(), &[]);
    let compacted = topic(Broker::shared(), &[("cleanup.policy", "compact")]);
    let tolerant = [("errors.tolerance", "all"), ("errors.deadletterqueue.topic.name", &letters)];
    nodes.connect("c", &compacted, &[&KEYED[..], &tolerant].concat());
    nodes.feed.script().send([message(0, 1), r#"{"s":null,"n":1}"#.to_owned(), message(2, 1)]);
    let keys: Vec<_> = nodes.records(&compacted, 2).into_iter().map(|record| record.key.unwrap()).collect();
    assert_eq!(keys, [b"k0", b"k2"]);
    assert_eq!(numbers(&nodes.records(&letters, 1)), [1]);
}
