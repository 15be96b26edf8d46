//! The cluster of a test: real nodes on loopback, with settings under which a busy machine is no second fault.

use std::{
    net::Ipv4Addr,
    ops::{Deref, DerefMut},
    time::{Duration, Instant},
};

use anyhow::anyhow;
use twinfeed_proto::admin::ConnectorStatus;

use crate::{
    broker::Broker,
    harness::{Cluster, ClusterEvent, ClusterOptions, Kafka, KafkaOptions, OLD_NODE, StoredRecord, records, sleep_for},
};

/// Environment variables of every node. The last value of a name wins.
type Variables<'a> = &'a [(&'a str, &'a str)];

/// Keeps a node that is short of CPU from losing its streams or its leadership. A killed node is still noticed at once.
pub const STEADY_ROLES: Variables<'static> = &[
    ("TWINFEED_CLUSTER__DEAD_AFTER", "10s"),
    ("TWINFEED_CLUSTER__REBALANCE", "false"),
    ("TWINFEED_CLUSTER__HEARTBEAT", "250ms"),
    ("TWINFEED_CLUSTER__ELECTION_MIN", "750ms"),
    ("TWINFEED_CLUSTER__ELECTION_MAX", "1s"),
];
/// For the tests of moving and merging writers.
pub const REBALANCING: (&str, &str) = ("TWINFEED_CLUSTER__REBALANCE", "true");
/// By default, the delay before a reconnect is random and grows to a minute.
const QUICK_RECONNECTS: [(&str, &str); 2] =
    [("websocket.reconnect.interval.ms", "200"), ("websocket.reconnect.backoff.max.ms", "2000")];
/// Only a failing test reaches it.
const WAIT_MAX: Duration = Duration::from_secs(120);
/// A wait pauses for five times as long as its condition took, within these bounds, to leave the machine to the nodes.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A running cluster. If the test panics, the cluster's status, events and last log lines are printed.
#[derive(Debug)]
pub struct TestCluster {
    cluster: Cluster,
    /// Kafka's address for the test itself.
    bootstrap: String,
    kafka: Option<Kafka>,
    wait_max: Duration,
}

impl TestCluster {
    /// Starts nodes on the shared broker.
    pub fn start(nodes: usize) -> Self {
        Self::start_with(nodes, &[])
    }

    pub fn start_with(nodes: usize, variables: Variables<'_>) -> Self {
        Self::start_on(Broker::shared().bootstrap(), nodes, variables)
    }

    pub fn start_on(bootstrap: &str, nodes: usize, variables: Variables<'_>) -> Self {
        Self::launch("twinfeed", bootstrap, nodes, &[STEADY_ROLES, variables].concat())
    }

    /// Starts nodes with brokers that the test may break.
    pub fn with_own_kafka(options: KafkaOptions, nodes: usize) -> Self {
        let kafka = Kafka::start(options, Ipv4Addr::LOCALHOST.into()).expect("Kafka starts");
        let login: Vec<_> = kafka.environment.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let mut cluster = Self::start_on(kafka.bootstrap(), nodes, &login);
        kafka.direct().clone_into(&mut cluster.bootstrap);
        cluster.kafka = Some(kafka);
        cluster
    }

    /// Starts nodes without [`STEADY_ROLES`], for a test of how they treat a silent node.
    pub fn with_real_timeouts(nodes: usize, variables: Variables<'_>) -> Self {
        Self::launch("twinfeed", Broker::shared().bootstrap(), nodes, variables)
    }

    /// Starts the nodes of the release that [`OLD_NODE`] names.
    pub fn of_older_release(nodes: usize, variables: Variables<'_>) -> Self {
        Self::launch(OLD_NODE, Broker::shared().bootstrap(), nodes, &[STEADY_ROLES, variables].concat())
    }

    fn launch(binary: &'static str, bootstrap: &str, nodes: usize, variables: Variables<'_>) -> Self {
        let environment = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let cluster = Cluster::start(ClusterOptions { nodes, binary, environment, ..ClusterOptions::new(bootstrap) });
        Self {
            cluster: cluster.expect("the nodes start"),
            bootstrap: bootstrap.to_owned(),
            kafka: None,
            wait_max: WAIT_MAX,
        }
    }

    /// Sets the time after which a wait fails.
    pub fn waiting_at_most(mut self, limit: Duration) -> Self {
        self.wait_max = limit;
        self
    }

    pub fn bootstrap(&self) -> &str {
        &self.bootstrap
    }

    /// Returns the brokers of [`Self::with_own_kafka`].
    pub fn kafka(&mut self) -> &mut Kafka {
        self.kafka.as_mut().expect("the cluster has brokers of its own")
    }

    /// Creates a WebSocket connector, which reconnects quickly unless `keys` say otherwise. The last value of a key wins.
    #[track_caller]
    pub fn create(&self, connector: &str, keys: &[(impl AsRef<str>, impl AsRef<str>)]) {
        let keys = QUICK_RECONNECTS.into_iter().chain(keys.iter().map(|(key, value)| (key.as_ref(), value.as_ref())));
        let config: Vec<_> = keys.map(|(key, value)| (key, value.to_owned())).collect();
        self.admin.create(connector, &config).expect("the connector is created");
    }

    /// Polls until `condition` returns a value.
    #[track_caller]
    pub fn wait<T>(&self, what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
        let began = Instant::now();
        loop {
            let asked = Instant::now();
            if let Some(value) = condition() {
                return value;
            }
            assert!(began.elapsed() < self.wait_max, "{what}: not within {:?}", self.wait_max);
            sleep_for((5 * asked.elapsed()).clamp(PAUSE_MIN, PAUSE_MAX));
        }
    }

    #[track_caller]
    pub fn wait_until(&self, what: &str, mut holds: impl FnMut() -> bool) {
        self.wait(what, || holds().then_some(()));
    }

    #[track_caller]
    pub fn wait_status(
        &self,
        connector: &str,
        what: &str,
        holds: impl Fn(&ConnectorStatus) -> bool,
    ) -> ConnectorStatus {
        self.wait(what, || self.admin.connector(connector).ok()?.status.filter(&holds))
    }

    /// Returns the connector's events of this kind.
    #[track_caller]
    pub fn events(&self, connector: &str, kind: &str) -> Vec<ClusterEvent> {
        let mut events = self.wait("the events", || self.admin.events().ok());
        events.retain(|event| event.connector == connector && event.kind == kind);
        events
    }

    /// Returns the committed records in partition 0 of a topic, once it exists.
    #[track_caller]
    pub fn records(&self, topic: &str) -> Vec<StoredRecord> {
        self.wait(topic, || records(&self.bootstrap, topic).ok())
    }

    /// Kills the connector's owner, and returns its name.
    #[track_caller]
    pub fn kill_owner(&mut self, connector: &str) -> String {
        let owner = self.wait_status(connector, "an owner", |status| !status.owner.is_empty()).owner;
        self.kill(&owner).expect("the owner is running");
        owner
    }
}

impl Deref for TestCluster {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl DerefMut for TestCluster {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{:#}", self.explain(anyhow!("the test has failed")));
        }
    }
}
