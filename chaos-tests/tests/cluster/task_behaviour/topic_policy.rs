//! Every kind of topic that a node creates, on a broker whose policy limits their settings.

use std::fs;

use rdkafka::{
    ClientConfig,
    consumer::{BaseConsumer, Consumer as _},
};
use serde_json::json;
use twinfeed_chaos::{
    broker::{Broker, BrokerOptions},
    harness::create_topic,
};

use super::{environment::TIMEOUT, fixture::Fixture};
use crate::providers::provider::Provider;

#[test]
#[ignore = "runs in `./dev test ci`"]
fn every_topic_is_created_under_the_policy_of_a_hosted_service() {
    let classes = tempfile::tempdir().unwrap();
    let policy = classes.path().join("HostedPolicy.java");
    fs::write(&policy, include_str!("HostedPolicy.java")).unwrap();
    let broker =
        Broker::start_with(&BrokerOptions::default(), "create.topic.policy.class.name=HostedPolicy", Some(&policy))
            .unwrap();
    create_topic(broker.bootstrap(), "small", &[("segment.bytes", "4194304")]).expect_err("the policy applies");
    let fixture = Fixture::start_on(broker.bootstrap(), 1, &[]);
    let tolerant = |name: &str, mut config: serde_json::Value| {
        config["errors.tolerance"] = "all".into();
        config["errors.deadletterqueue.topic.name"] = format!("dead-{name}").into();
        fixture.put(name, &config);
    };
    fs::write(fixture.path("in"), format!("no JSON\n{}\n", "x".repeat(2 << 20))).unwrap();
    tolerant("source", json!({ "connector.class": "FileStreamSource", "file": fixture.path("in"), "topic": "lines" }));
    tolerant(
        "sink",
        json!({
            "connector.class": "FileStreamSink", "file": fixture.path("out"), "topics": "lines",
            "value.converter": "org.apache.kafka.connect.json.JsonConverter",
        }),
    );
    let provider = Provider::start(|_, _| ("404 Not Found", String::new()));
    tolerant(
        "feed",
        json!({
            "connector.class": "WebSocketSource", "websocket.url": provider.feed.url(""), "twinfeed.redundancy": "single",
            "kafka.topic": "feed", "twinfeed.topic.field": "/s", "twinfeed.topic.values": r#"{"a":"routed"}"#,
            "twinfeed.gap.topic.name": "gaps", "twinfeed.gap.heartbeat.interval.ms": "1000",
            "twinfeed.value.format": "json", "transforms": "day",
            "transforms.day.type": "org.apache.kafka.connect.transforms.TimestampRouter",
        }),
    );
    fixture.wait_equal(&1, || provider.feed.script().connections.len());
    [r#"{"s":"a"}"#, "no JSON"].into_iter().for_each(|message| provider.publish(message.to_owned(), false));

    let consumer: BaseConsumer = ClientConfig::new().set("bootstrap.servers", broker.bootstrap()).create().unwrap();
    let expected = "lines dead-source dead-sink feed routed-2 dead-feed gaps twinfeed-offsets- twinfeed-checkpoints-";
    fixture.wait_equal(&expected, || {
        let metadata = consumer.fetch_metadata(None, TIMEOUT).unwrap();
        let exists = |prefix: &&str| metadata.topics().iter().any(|topic| topic.name().starts_with(prefix));
        Vec::from_iter(expected.split(' ').filter(exists)).join(" ")
    });
}
