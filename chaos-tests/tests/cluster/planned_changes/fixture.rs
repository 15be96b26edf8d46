//! The fixture of the planned change tests: three nodes, a real broker, a feed server and one connector, with helpers.

use twinfeed_chaos::{
    harness::StoredRecord,
    testing::{ScriptedServer, TestCluster, unique},
};
use twinfeed_proto::admin::ConnectorStatus;

use super::feed_server::Market;

pub(crate) const NAME: &str = "prices";

pub(crate) struct PlannedChangeFixture {
    pub(crate) cluster: TestCluster,
    pub(crate) server: ScriptedServer<Market>,
    pub(crate) topic: String,
}

impl PlannedChangeFixture {
    /// Starts a connector that is connected and has received nothing. It subscribes to channel `a` unless `keys` override that.
    pub(crate) fn idle(keys: &[(&str, &str)]) -> Self {
        Self::idle_on(TestCluster::start(3), keys)
    }

    pub(crate) fn idle_on(cluster: TestCluster, keys: &[(&str, &str)]) -> Self {
        let rig = Self { cluster, server: ScriptedServer::start(Market::default()), topic: unique("planned") };
        let mut config = vec![
            ("websocket.url", rig.server.url("primary")),
            ("twinfeed.websocket.secondary.url", rig.server.url("secondary")),
            ("websocket.subscription.message", "a".to_owned()),
            ("kafka.topic", rig.topic.clone()),
        ];
        config.extend(keys.iter().map(|(key, value)| (*key, (*value).to_owned())));
        rig.cluster.create(NAME, &config);
        rig.wait_settled();
        rig
    }

    /// Like `idle`, but with messages flowing into the topic.
    pub(crate) fn busy(keys: &[(&str, &str)]) -> Self {
        Self::busy_on(TestCluster::start(3), keys)
    }

    pub(crate) fn busy_on(cluster: TestCluster, keys: &[(&str, &str)]) -> Self {
        let rig = Self::idle_on(cluster, keys);
        rig.server.script().is_open = true;
        rig.wait_records();
        rig.wait_settled();
        rig
    }

    pub(crate) fn wait_status(&self, what: &str, holds: impl Fn(&ConnectorStatus) -> bool) -> ConnectorStatus {
        self.cluster.wait_status(NAME, what, holds)
    }

    /// Waits until the status shows no problem, and the server has exactly the subscriptions that the status lists.
    pub(crate) fn wait_settled(&self) -> ConnectorStatus {
        self.wait_status("a stream with all its subscriptions", |status| {
            let subscribers = self.server.script().subscribers.len();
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
        self.cluster.events(NAME, kind).iter().map(ToString::to_string).collect()
    }

    /// Stops the feed, and returns the numbers of `channel` in each of these topics once the last one has been written.
    pub(crate) fn finish(&self, topics: &[&str], channel: &str) -> Vec<Vec<u64>> {
        self.server.script().is_open = false;
        let last = self.server.script().ticks - 1;
        let number = |record: &StoredRecord| {
            let message: serde_json::Value = serde_json::from_slice(&record.value).unwrap();
            message["n"].as_u64().filter(|_| message["channel"] == channel)
        };
        let read = |topic: &&str| self.cluster.records(topic).iter().filter_map(number).collect();
        self.cluster.wait("the last message in the topic", || {
            let numbers: Vec<Vec<u64>> = topics.iter().map(read).collect();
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
