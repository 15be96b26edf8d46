//! The partitions and topics that a connector's records go to, and topics that are deleted under it.

use std::slice;

use twinfeed_proto::admin::ConnectorState;

use crate::kafka::{
    nodes::{KEYED, Nodes, message, numbers, run},
    support::{create, delete, unique},
};

fn topic(partitions: i32) -> String {
    let topic = unique("placed");
    run(create(slice::from_ref(&topic), partitions));
    topic
}

#[test]
fn records_without_a_key_go_where_the_connector_says_and_the_default_is_reported() {
    let nodes = Nodes::one();
    // The name "foobar" is one of Kafka's test vectors: as a key it goes to partition 2 of 4.
    let choices = [("default", ""), ("fixed", "3"), ("foobar", "stream"), ("spread", "spread")];
    let topics = choices.map(|(name, choice)| {
        let topic = topic(4);
        nodes.connect(name, &topic, &[("twinfeed.partition", choice)]);
        topic
    });
    nodes.feed.script().send((0..8).map(|number| message(number, 1)));
    choices.iter().for_each(|(name, _)| nodes.committed(name, 8));
    let counts = topics.map(|topic| [0, 1, 2, 3].map(|partition| nodes.read(&topic, partition).len()));
    assert_eq!(counts, [[8, 0, 0, 0], [0, 0, 0, 8], [0, 0, 8, 0], [2, 2, 2, 2]]);
    assert_eq!(choices.map(|(name, _)| nodes.cluster.events(name, "partitions.unused").len()), [1, 0, 0, 0]);
}

#[test]
fn a_deleted_topic_of_a_keyed_or_routed_stream_is_not_created_again_and_its_records_are_a_gap() {
    let nodes = Nodes::one();
    let keyed = topic(3);
    let own = topic(1);
    let routed = topic(3);
    nodes.connect("keyed", &keyed, &KEYED);
    let routes = format!(r#"{{"k0":"{routed}"}}"#);
    let routing = [("twinfeed.topic.field", "/s"), ("twinfeed.topic.values", &routes), ("twinfeed.writer", "own")];
    nodes.connect("routed", &own, &routing);
    nodes.feed.script().send((0..10).map(|number| message(7 * number, 1)));
    ["keyed", "routed"].into_iter().for_each(|name| nodes.committed(name, 10));
    // Its producer has never looked the topic up, like that of a stream that has been quiet for long.
    let quiet = topic(3);
    nodes.connect("quiet", &quiet, &[&KEYED[..], &[("twinfeed.writer", "own")]].concat());
    run(delete(&[&keyed, &routed, &quiet]));
    nodes.feed.script().send([message(700, 1)]);
    for (name, topic) in [("keyed", &keyed), ("routed", &routed), ("quiet", &quiet)] {
        let failed = nodes.cluster.wait_status(name, "failed", |status| status.state() == ConnectorState::Failed);
        assert!(failed.message.contains(topic) && failed.message.contains("create it"), "{}", failed.message);
    }
    run(create(&[keyed, routed.clone()], 3));
    ["keyed", "routed"].into_iter().for_each(|name| nodes.committed(name, 11));
    assert_eq!(numbers(&nodes.read(&routed, 0)), [700]);
    assert!(nodes.event("keyed", "gap").message.contains("Kafka has lost committed records"));
}
