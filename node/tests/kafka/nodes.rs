//! Real nodes with a feed that sends what the test says, for behaviour that spans configuration, writer and producer.

use std::{fs::OpenOptions, io::Write as _, time::Duration};

use twinfeed_chaos::{
    broker::Broker,
    harness::ClusterEvent,
    testing::{Broadcast, ScriptedServer, TestCluster},
};
use twinfeed_proto::admin::ConnectorState;

use crate::kafka::support::{ConsumedRecord, read_partition};

const WAIT_MAX: Duration = Duration::from_secs(40);

/// The transforms that make the field `s` the key.
pub(crate) const KEYED: [(&str, &str); 6] = [
    ("twinfeed.value.format", "json"),
    ("transforms", "key,plain"),
    ("transforms.key.type", "org.apache.kafka.connect.transforms.ValueToKey"),
    ("transforms.key.fields", "s"),
    ("transforms.plain.type", "org.apache.kafka.connect.transforms.ExtractField$Key"),
    ("transforms.plain.field", "s"),
];

/// Returns a JSON message of `bytes` bytes or more, with this number.
pub(crate) fn message(number: usize, bytes: usize) -> String {
    format!(r#"{{"s":"k{}","n":{number},"pad":"{}"}}"#, number % 7, "x".repeat(bytes))
}

/// Returns the numbers of the messages in these records.
pub(crate) fn numbers(records: &[ConsumedRecord]) -> Vec<usize> {
    let number =
        |record: &ConsumedRecord| serde_json::from_slice::<serde_json::Value>(&record.payload).ok()?["n"].as_u64();
    records.iter().map(|record| number(record).unwrap() as usize).collect()
}

pub(crate) struct Nodes {
    pub(crate) cluster: TestCluster,
    pub(crate) feed: ScriptedServer<Broadcast>,
    /// Kafka's address for the test itself.
    bootstrap: String,
}

impl Nodes {
    /// Starts one node on the shared broker.
    pub(crate) fn one() -> Self {
        Self::start(1, Broker::shared().bootstrap())
    }

    pub(crate) fn start(nodes: usize, bootstrap: &str) -> Self {
        let cluster = TestCluster::start_on(bootstrap, nodes, &[]).waiting_at_most(WAIT_MAX);
        Self { cluster, feed: ScriptedServer::start(Broadcast::default()), bootstrap: bootstrap.to_owned() }
    }

    /// Starts nodes that log in at `secured` with these properties. The test reads from `open`.
    pub(crate) fn logging_in(nodes: usize, secured: &str, properties: &[(String, String)], open: &str) -> Self {
        let mut started = Self { bootstrap: open.to_owned(), ..Self::start(nodes, secured) };
        let lines: Vec<String> = properties.iter().map(|(key, value)| format!("{key:?} = {value:?}\n")).collect();
        for name in (1..=nodes).map(|number| format!("n{number}")) {
            started.cluster.kill(&name).unwrap();
            let file = OpenOptions::new().append(true).open(started.cluster.dir().join(format!("{name}.toml")));
            write!(file.unwrap(), "[kafka.properties]\n{}", lines.concat()).unwrap();
            started.cluster.start_node(&name).unwrap();
        }
        started.cluster.wait_settled().unwrap();
        started
    }

    pub(crate) fn config<'a>(&self, topic: &str, more: &[(&'a str, &str)]) -> Vec<(&'a str, String)> {
        let url = self.feed.url("");
        let redundancy = if self.cluster.nodes.len() == 1 { "single" } else { "dual" };
        let own = [("websocket.url", url.as_str()), ("kafka.topic", topic), ("twinfeed.redundancy", redundancy)];
        let own = own.into_iter().chain([("twinfeed.websocket.ping.interval.ms", "0")]);
        own.chain(more.iter().copied()).map(|(key, value)| (key, value.to_owned())).collect()
    }

    /// Creates a connector and waits until it runs.
    pub(crate) fn connect(&self, name: &str, topic: &str, more: &[(&str, &str)]) {
        self.cluster.admin.create(name, &self.config(topic, more)).unwrap();
        self.cluster
            .wait_status(name, "running", |status| status.state() == ConnectorState::Running && !status.at_risk);
    }

    pub(crate) fn event(&self, name: &str, kind: &str) -> ClusterEvent {
        self.cluster.wait(kind, || self.cluster.events(name, kind).pop())
    }

    /// Waits until the connector has committed `count` records, dead letters not included.
    pub(crate) fn committed(&self, name: &str, count: usize) {
        self.cluster.wait_status(name, &format!("{count} records"), |status| status.records_committed >= count as u64);
    }

    pub(crate) fn read(&self, topic: &str, partition: i32) -> Vec<ConsumedRecord> {
        read_partition(&self.bootstrap, topic, partition, "read_committed")
    }

    /// Waits until partition 0 holds `count` records, and returns all that it holds.
    pub(crate) fn records(&self, topic: &str, count: usize) -> Vec<ConsumedRecord> {
        self.cluster
            .wait(&format!("{count} records in {topic}"), || Some(self.read(topic, 0)).filter(|all| all.len() >= count))
    }
}

/// Runs one of the asynchronous helpers. The cluster's admin client has its own runtime, so these tests have none.
pub(crate) fn run<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}
