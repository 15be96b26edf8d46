//! The clusters of these tests: one that is shared by all tests that break only their own feed, and private ones.

use std::{
    net::Ipv4Addr,
    sync::{Mutex, MutexGuard, PoisonError, mpsc},
    thread::{self, JoinHandle},
};

use anyhow::{Context as _, Result};
use twinfeed_chaos::{
    broker::Broker,
    harness::{Cluster, ClusterOptions, Kafka, KafkaOptions},
};

/// Keeps a slow machine, and the creation of other tests' connectors, from moving a stream. A killed node is still
/// noticed at once.
const STEADY_ROLES: [(&str, &str); 2] =
    [("TWINFEED_CLUSTER__REBALANCE", "false"), ("TWINFEED_CLUSTER__DEAD_AFTER", "10s")];

/// The addresses by which a test reaches a cluster and reads its topics.
#[derive(Debug, Clone)]
pub(crate) struct Addresses {
    pub(crate) admin: Vec<String>,
    pub(crate) bootstrap: String,
}

impl Addresses {
    fn of(cluster: &Cluster, bootstrap: &str) -> Self {
        Self { admin: cluster.nodes.iter().map(|node| node.admin.clone()).collect(), bootstrap: bootstrap.to_owned() }
    }
}

/// A `Cluster` cannot move between threads, so a thread of its own holds the shared one.
struct SharedCluster {
    addresses: Addresses,
    running: mpsc::Sender<()>,
    holder: JoinHandle<()>,
}

static SHARED: Mutex<Option<SharedCluster>> = Mutex::new(None);
/// Held while a test runs a broker of its own, because several would starve each other.
static OWN_BROKER: Mutex<()> = Mutex::new(());

/// Returns the shared cluster, which the first call starts.
pub(crate) fn shared() -> Result<Addresses> {
    let mut shared = SHARED.lock().unwrap();
    if let Some(cluster) = shared.as_ref() {
        return Ok(cluster.addresses.clone());
    }
    let (running, stopped) = mpsc::channel();
    let (report, started) = mpsc::channel();
    let holder = thread::spawn(move || match PrivateCluster::start(3) {
        Ok(cluster) => {
            report.send(Ok(cluster.addresses.clone())).unwrap();
            // The call returns when the sender is dropped.
            let _ = stopped.recv();
        }
        Err(error) => report.send(Err(error)).unwrap(),
    });
    let addresses = started.recv()?.context("cannot start the shared cluster")?;
    *shared = Some(SharedCluster { addresses: addresses.clone(), running, holder });
    Ok(addresses)
}

/// Stops the shared cluster and removes its data.
pub(crate) fn stop_shared() {
    if let Some(SharedCluster { running, holder, .. }) = SHARED.lock().unwrap().take() {
        drop(running);
        holder.join().unwrap();
    }
}

/// A cluster whose nodes a test may break.
pub(crate) struct PrivateCluster {
    pub(crate) cluster: Cluster,
    pub(crate) kafka: Kafka,
    pub(crate) addresses: Addresses,
    _own_broker: Option<MutexGuard<'static, ()>>,
}

impl PrivateCluster {
    /// Starts nodes that use the shared broker.
    pub(crate) fn start(nodes: usize) -> Result<Self> {
        Self::start_with(nodes, KafkaOptions::Shared, Vec::new())
    }

    /// Starts nodes with a broker that the test may break too.
    pub(crate) fn with_own_broker(nodes: usize) -> Result<Self> {
        Self::start_with(nodes, KafkaOptions::Own { proxied: false }, Vec::new())
    }

    pub(crate) fn start_with(
        nodes: usize,
        kafka: KafkaOptions,
        mut environment: Vec<(String, String)>,
    ) -> Result<Self> {
        let is_own = kafka != KafkaOptions::Shared;
        let own_broker = is_own.then(|| OWN_BROKER.lock().unwrap_or_else(PoisonError::into_inner));
        let kafka = Kafka::start(kafka, Ipv4Addr::LOCALHOST.into())?;
        environment.extend(STEADY_ROLES.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let cluster = Cluster::start(ClusterOptions { nodes, environment, ..ClusterOptions::new(kafka.bootstrap()) })?;
        let addresses = Addresses::of(&cluster, kafka.direct());
        Ok(Self { cluster, kafka, addresses, _own_broker: own_broker })
    }

    pub(crate) fn broker(&mut self) -> Result<&mut Broker> {
        self.kafka.one()
    }
}
