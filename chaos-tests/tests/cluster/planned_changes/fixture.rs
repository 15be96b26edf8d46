//! The fixture of the planned change tests: three nodes, a real broker, a feed server and one connector, with helpers.

use std::{
    process::Command,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
};
use twinfeed_chaos::{
    broker::Broker,
    harness::{Cluster, ClusterOptions, binary, wait_for},
};
use twinfeed_proto::admin::ConnectorStatus;

use super::feed_server::ChannelServer;

pub(crate) const NAME: &str = "prices";
/// Timeout of every wait; only a failing test reaches it.
const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct PlannedChangeFixture {
    pub(crate) cluster: Cluster,
    pub(crate) server: ChannelServer,
    pub(crate) topic: String,
}

impl PlannedChangeFixture {
    /// Starts a connector that is connected and has received nothing. It subscribes to channel `a` unless `keys` override that.
    pub(crate) fn idle(keys: &[(&str, &str)]) -> Self {
        static TOPICS: AtomicU64 = AtomicU64::new(0);
        let topic = format!("planned-{}-{}", std::process::id(), TOPICS.fetch_add(1, Ordering::Relaxed));
        let cluster = Cluster::start(ClusterOptions::new(Broker::shared().bootstrap())).unwrap();
        let rig = Self { cluster, server: ChannelServer::start(), topic };
        let mut config = vec![
            ("websocket.url", rig.server.url("primary")),
            ("twinfeed.websocket.secondary.url", rig.server.url("secondary")),
            ("websocket.subscription.message", "a".to_owned()),
            ("websocket.reconnect.interval.ms", "200".to_owned()),
            ("kafka.topic", rig.topic.clone()),
        ];
        config.extend(keys.iter().map(|(key, value)| (*key, (*value).to_owned())));
        rig.cluster.admin.create(NAME, &config).unwrap();
        rig.wait_settled();
        rig
    }

    /// Like `idle`, but with messages flowing into the topic.
    pub(crate) fn busy(keys: &[(&str, &str)]) -> Self {
        let rig = Self::idle(keys);
        rig.server.market().is_open = true;
        rig.wait_records();
        rig.wait_settled();
        rig
    }

    pub(crate) fn wait<T>(&self, what: &str, condition: impl FnMut() -> Option<T>) -> T {
        wait_for(what, TIMEOUT, condition).unwrap_or_else(|error| panic!("{:#}", self.cluster.explain(error)))
    }

    pub(crate) fn wait_status(&self, what: &str, holds: impl Fn(&ConnectorStatus) -> bool) -> ConnectorStatus {
        self.wait(what, || self.cluster.admin.connector(NAME).ok()?.status.filter(&holds))
    }

    /// Waits until the status shows no problem, and the server has exactly the subscriptions that the status lists.
    pub(crate) fn wait_settled(&self) -> ConnectorStatus {
        self.wait_status("a stream with all its subscriptions", |status| {
            let subscribers = self.server.market().subscribers.len();
            status.message.is_empty() && status.reserve.is_empty() && subscribers == status.subscriptions.len()
        })
    }

    /// Waits until the current owner has written more records.
    pub(crate) fn wait_records(&self) {
        let before = self.wait_status("a status", |_| true);
        self.wait_status("more records", |now| {
            now.records_committed >= 50 + if now.epoch == before.epoch { before.records_committed } else { 0 }
        });
    }

    pub(crate) fn set(&self, key: &str, value: &str) {
        self.cluster.admin.configure(NAME, &[(key, value.to_owned())]).unwrap();
    }

    /// Returns the texts of the connector's events of this kind.
    pub(crate) fn events(&self, kind: &str) -> Vec<String> {
        let events = self.cluster.admin.events().unwrap().into_iter();
        events.filter(|event| event.kind == kind && event.connector == NAME).map(|event| event.to_string()).collect()
    }

    /// Runs `wsctl` and returns whether it succeeded.
    pub(crate) fn wsctl(&self, arguments: &[&str]) -> bool {
        let mut command = Command::new(binary("wsctl").unwrap());
        command.env("WSCTL_CONFIG", self.cluster.dir().join("wsctl.toml"));
        command.args(["--endpoints", &self.cluster.nodes[0].admin]).args(arguments).status().unwrap().success()
    }

    /// Stops the feed, and returns the numbers of `channel` in each of these topics once the last one has been written.
    pub(crate) fn finish(&self, topics: &[&str], channel: &str) -> Vec<Vec<u64>> {
        self.server.market().is_open = false;
        let last = self.server.market().ticks - 1;
        let consumer: BaseConsumer = ClientConfig::new()
            .set("bootstrap.servers", Broker::shared().bootstrap())
            .set("group.id", "planned-changes")
            .set("enable.auto.commit", "false")
            .set("enable.partition.eof", "true")
            .set("isolation.level", "read_committed")
            .create()
            .unwrap();
        self.wait("the last message in the topic", || {
            let numbers: Vec<_> = topics.iter().map(|topic| read(&consumer, topic, channel)).collect::<Option<_>>()?;
            numbers.last()?.contains(&last).then_some(numbers)
        })
    }

    /// Stops the feed, and checks that these topics, concatenated, hold every message of channel `a` once and in order, and
    /// that no gap was reported.
    pub(crate) fn assert_exact(&self, topics: &[&str]) {
        let numbers = self.finish(topics, "a");
        assert!(numbers.iter().all(|numbers| !numbers.is_empty()), "a topic is empty");
        let numbers = numbers.concat();
        let breaks: Vec<_> = numbers.windows(2).filter(|pair| pair[0] + 1 != pair[1]).collect();
        let gaps = self.events("gap");
        if numbers[0] != 0 || !breaks.is_empty() || !gaps.is_empty() {
            let events: Vec<_> = self.cluster.admin.events().unwrap().iter().map(ToString::to_string).collect();
            panic!("first number {}, breaks {breaks:?}, gaps {gaps:?}\n{}", numbers[0], events.join("\n"));
        }
    }
}

/// Reads the numbers of `channel` from a topic; `None` if it could not be read to its end.
fn read(consumer: &BaseConsumer, topic: &str, channel: &str) -> Option<Vec<u64>> {
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(topic, 0, Offset::Beginning).unwrap();
    consumer.unassign().unwrap();
    consumer.assign(&assignment).unwrap();
    let mut numbers = Vec::new();
    loop {
        match consumer.poll(Duration::from_secs(10))? {
            Ok(record) => {
                let message: serde_json::Value = serde_json::from_slice(record.payload()?).unwrap();
                numbers.extend(message["n"].as_u64().filter(|_| message["channel"] == channel));
            }
            Err(rdkafka::error::KafkaError::PartitionEOF(_)) => return Some(numbers),
            Err(_) => return None,
        }
    }
}
