//! The checkpoint topic on three brokers whose default is one replica, as Kafka's is.

use twinfeed_chaos::{
    broker::{BrokerCluster, BrokerClusterOptions},
    harness::create_topic,
    testing::TestCluster,
};

use super::exchange::Exchange;
use crate::providers::provider::now_ms;

const DEFAULTS: &str = "default.replication.factor=1\nmin.insync.replicas=1\n";

#[test]
#[ignore = "runs in `./dev test ci`"]
fn an_export_survives_a_broker_and_the_status_names_a_checkpoint_topic_with_too_few_replicas() {
    let mut brokers = BrokerCluster::start_with(&BrokerClusterOptions::default(), DEFAULTS).unwrap();
    let record = |cluster: &TestCluster| {
        let exchange = Exchange::start(cluster, "binance");
        exchange.apply(cluster, &[("topic.creation.default.replication.factor", "3")]);
        exchange.wait_recording(cluster);
        exchange
    };
    let cluster = TestCluster::start_on(brokers.bootstrap(), 1, &[]);
    let exchange = record(&cluster);
    let from_ms = now_ms();
    brokers.stop(2).unwrap();
    assert_ne!(exchange.audit(&cluster, &(from_ms..now_ms()), "jsonl", 0)["trades"], 0);
    assert!(!exchange.status(&cluster).contains("replication factor"));
    drop((exchange, cluster));

    let cluster = TestCluster::start_on(brokers.bootstrap(), 1, &[]);
    let topic = format!("twinfeed-checkpoints-{}", cluster.admin.status().unwrap().cluster_id);
    create_topic(brokers.bootstrap(), &topic, &[("cleanup.policy", "compact")]).unwrap();
    let exchange = record(&cluster);
    let note = format!("{topic} has a replication factor of 1, and the data has 3");
    cluster.wait_until("the note", || exchange.status(&cluster).contains(&note));
}
