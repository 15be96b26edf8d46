//! A source and a sink while Kafka's brokers fail.

use std::{
    fs::{self, File},
    io::Write as _,
    time::Duration,
};

use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use serde_json::json;
use twinfeed_chaos::{
    broker::{Broker, BrokerCluster, BrokerClusterOptions, BrokerOptions},
    harness::{
        create_topic,
        kafka_proxy::{Api, KafkaProxy, RequestFault},
        sleep_for, wait_for,
    },
};

use super::{environment::TIMEOUT, fixture::Fixture};

/// Starts a source from the file `in` to a topic, and a sink from there to the file `out`.
fn copy_through(fixture: &Fixture, topic: &str, offsets_topic: &str) {
    let source = json!({
        "connector.class": "FileStreamSource", "file": fixture.path("in"), "topic": topic, "offsets.storage.topic": offsets_topic,
    });
    fixture.put("source", &source);
    fixture.put("sink", &json!({ "connector.class": "FileStreamSink", "file": fixture.path("out"), "topics": topic }));
}

/// Returns the first answer that names a broker. Brokers learn of a leader separately, so asking again could give `None`.
fn wait_for_broker(ask: impl FnMut() -> Option<usize>) -> usize {
    wait_for("Kafka to name a broker", TIMEOUT, ask).unwrap()
}

/// Commits an offset for an unrelated group, as other consumers would. A new group coordinator of Kafka 4.3 may answer
/// no request for offsets until then (docs/kafka.md, "A group coordinator that does not answer").
fn wake_group_coordinator(brokers: &BrokerCluster, topic: &str) {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", brokers.bootstrap())
        .set("group.id", "unrelated")
        .set("session.timeout.ms", "10000");
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset(topic, 0, Offset::Offset(0)).unwrap();
    let commit = || config.create::<BaseConsumer>().unwrap().commit(&offsets, CommitMode::Sync).ok();
    wait_for("Kafka to accept a commit", TIMEOUT, commit).unwrap();
}

/// Creates compacted or ordinary topics with one replica until one is led by a broker that is not among `others`.
fn topic_away_from(brokers: &BrokerCluster, policy: &str, others: &[usize]) -> (String, usize) {
    for number in 0..40 {
        let topic = format!("{policy}-{number}");
        create_topic(brokers.bootstrap(), &topic, &[("cleanup.policy", policy), ("min.insync.replicas", "1")]).unwrap();
        let leader = wait_for_broker(|| brokers.leader_of(&topic));
        if !others.contains(&leader) {
            return (topic, leader);
        }
    }
    panic!("no topic is led by another broker than {others:?}");
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn a_source_repairs_a_transaction_whose_marker_kafka_has_skipped() {
    let mut brokers = BrokerCluster::start(&BrokerClusterOptions::default()).unwrap();
    let fixture = Fixture::start_on(brokers.bootstrap(), 1, &[]);
    // The first transaction creates the topic that determines the coordinator.
    fixture.put(
        "first",
        &json!({ "connector.class": "FileStreamSource", "file": fixture.path("none"), "topic": "first" }),
    );
    let coordinator = wait_for_broker(|| brokers.transaction_coordinator());
    let (topic, of_records) = topic_away_from(&brokers, "delete", &[coordinator]);
    let (offsets_topic, of_offsets) = topic_away_from(&brokers, "compact", &[coordinator, of_records]);
    let mut file = File::create(fixture.path("in")).unwrap();
    copy_through(&fixture, &topic, &offsets_topic);
    writeln!(file, "1").unwrap();
    fixture.wait_file("out", "1\n");
    fixture.wait_equal(&1, || fixture.status("source").records_committed);

    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", brokers.bootstrap()).set("isolation.level", "read_uncommitted");
    let watcher: BaseConsumer = config.create().unwrap();
    let end = || watcher.fetch_watermarks(&topic, 0, Duration::from_millis(200)).map_or(0, |(_, end)| end);
    fixture.wait_equal(&2, end);
    // The commit waits for its offset, and is decided once the records are in a partition whose broker is dead.
    brokers.pause(of_offsets).unwrap();
    writeln!(file, "2\n3").unwrap();
    fixture.wait_equal(&true, || end() > 2);
    sleep_for(Duration::from_millis(100));
    brokers.kill(of_records);
    brokers.resume(of_offsets).unwrap();
    fixture.wait_equal(&None, || brokers.leader_of(&topic));
    sleep_for(Duration::from_secs(3));
    brokers.restart(of_records).unwrap();
    wake_group_coordinator(&brokers, &topic);

    fixture.wait_file("out", "1\n2\n3\n");
    writeln!(file, "4").unwrap();
    fixture.wait_file("out", "1\n2\n3\n4\n");
    let events = fixture.cluster.admin.events().unwrap();
    assert!(events.iter().any(|event| event.message.contains("has written 2 records again")), "{events:#?}");
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn a_file_is_copied_line_for_line_while_brokers_are_killed_frozen_and_all_lost() {
    let mut brokers = BrokerCluster::start(&BrokerClusterOptions::default()).unwrap();
    let fixture = Fixture::start_on(brokers.bootstrap(), 1, &[]);
    let mut file = File::create(fixture.path("in")).unwrap();
    copy_through(&fixture, "lines", "offsets");
    let mut lines = 0..;
    let mut write_lines = |count| {
        for number in lines.by_ref().take(count) {
            writeln!(file, "{number}").unwrap();
            sleep_for(Duration::from_millis(2));
        }
    };
    let wait_copied = || fixture.wait_file("out", &fs::read_to_string(fixture.path("in")).unwrap());
    for fault in ["leader", "coordinator", "frozen leader", "offsets", "all"] {
        write_lines(200);
        wait_copied();
        fixture.wait_equal(&[Some(3); 2], || ["lines", "offsets"].map(|topic| brokers.in_sync_of(topic)));
        let victims: Vec<usize> = match fault {
            "coordinator" => vec![wait_for_broker(|| brokers.transaction_coordinator())],
            "offsets" => vec![wait_for_broker(|| brokers.leader_of("offsets"))],
            "all" => vec![0, 1, 2],
            _ => vec![wait_for_broker(|| brokers.leader_of("lines"))],
        };
        std::thread::scope(|scope| {
            scope.spawn(|| write_lines(3_000));
            sleep_for(Duration::from_secs(1));
            for victim in &victims {
                if fault == "frozen leader" { brokers.pause(*victim).unwrap() } else { brokers.kill(*victim) }
            }
        });
        for victim in victims {
            if fault == "frozen leader" { brokers.resume(victim).unwrap() } else { brokers.restart(victim).unwrap() }
        }
        wake_group_coordinator(&brokers, "lines");
    }
    write_lines(200);
    wait_copied();
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn a_sink_replaces_a_fetcher_that_has_forgotten_its_brokers() {
    let proxy = KafkaProxy::start(([127, 0, 0, 1], 0).into()).unwrap();
    let broker =
        Broker::start_own(&BrokerOptions { proxy: Some(proxy.address()), ..BrokerOptions::default() }).unwrap();
    proxy.set_target(broker.proxied().unwrap());
    create_topic(broker.bootstrap(), "lines", &[]).unwrap();
    let producer: BaseProducer = ClientConfig::new().set("bootstrap.servers", broker.bootstrap()).create().unwrap();
    let fixture = Fixture::start_on(&proxy.address().to_string(), 1, &[]);
    fixture
        .put("sink", &json!({ "connector.class": "FileStreamSink", "file": fixture.path("out"), "topics": "lines" }));
    let mut lines = 0;
    let mut copy_a_line = || {
        producer.send(BaseRecord::<(), _>::to("lines").partition(0).payload("line")).unwrap();
        producer.flush(TIMEOUT).unwrap();
        lines += 1;
        fixture.wait_file("out", &"line\n".repeat(lines));
    };
    copy_a_line();
    // The sink's other client may get the empty list instead of the fetcher, so this is repeated.
    for round in 1..=3 {
        proxy.disconnect_next_fetcher();
        proxy.set(Api::Metadata, RequestFault::ListNobody, 1);
        fixture.wait_equal(&(2 * round), || proxy.touched());
        copy_a_line();
    }
}
