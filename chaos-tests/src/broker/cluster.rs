//! Three fully replicated brokers that can be killed, paused and restarted individually. One of them coordinates all
//! transactions, because the test brokers keep transaction state in a single partition.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::{Duration, Instant},
};

use rdkafka::consumer::Consumer as _;

use super::{
    Error, READY_MS_MAX, cached_software, client,
    process::BrokerProcess,
    properties::{Properties, Proxied},
    reserve_ports,
    software::KafkaInstall,
    wait_ready,
};
use crate::port::Port;

/// Number of brokers. The cluster tolerates the failure of one.
const BROKERS: usize = 3;
const METADATA_MS_MAX: u64 = 3_000;
pub(crate) const TRANSACTION_STATE: &str = "__transaction_state";

/// Listeners and roles of the brokers.
#[derive(Debug, Clone, Copy)]
pub struct BrokerClusterOptions {
    /// Listen address of all brokers; loopback by default.
    pub host: IpAddr,
    /// Opens a second listener per broker, advertised under the address of its proxy (`BrokerCluster::proxied`).
    pub proxies: Option<[SocketAddr; BROKERS]>,
    /// Number of brokers, counted from the first, that are also controllers. With one controller, the cluster still
    /// tracks in-sync replicas after the other two brokers are killed.
    pub controllers: usize,
}

impl Default for BrokerClusterOptions {
    fn default() -> Self {
        Self { host: IpAddr::V4(Ipv4Addr::LOCALHOST), proxies: None, controllers: BROKERS }
    }
}

/// A cluster in which every topic has three replicas and needs two of them. Dropping it kills all processes.
#[derive(Debug)]
pub struct BrokerCluster {
    bootstrap: String,
    addresses: Vec<String>,
    proxied: Vec<SocketAddr>,
    brokers: Vec<BrokerProcess>,
    _ports: Vec<Port>,
}

impl BrokerCluster {
    /// Starts three brokers and waits up to 60 s until all have joined.
    pub fn start(options: &BrokerClusterOptions) -> Result<Self, Error> {
        Self::start_with(options, "")
    }

    /// Like [`Self::start`], with further lines for each broker's properties, which replace the usual values.
    #[doc(hidden)]
    pub fn start_with(options: &BrokerClusterOptions, properties: &str) -> Result<Self, Error> {
        Self::start_on(&cached_software()?, options, properties)
    }

    /// Returns `host:port` of all brokers, for `bootstrap.servers`.
    pub fn bootstrap(&self) -> &str {
        &self.bootstrap
    }

    /// Returns the listeners behind the proxies, in broker order; empty without proxies.
    pub fn proxied(&self) -> &[SocketAddr] {
        &self.proxied
    }

    /// Kills one broker (SIGKILL) and keeps its data. Brokers are numbered from 0.
    pub fn kill(&mut self, broker: usize) {
        self.brokers[broker].kill();
    }

    /// Stops one broker gracefully (SIGTERM) and waits until it has handed over and exited.
    pub fn stop(&mut self, broker: usize) -> Result<(), Error> {
        self.brokers[broker].stop()
    }

    /// Pauses one broker (SIGSTOP) and confirms it from the process state.
    pub fn pause(&mut self, broker: usize) -> Result<(), Error> {
        self.brokers[broker].pause()
    }

    /// Resumes a paused broker.
    pub fn resume(&mut self, broker: usize) -> Result<(), Error> {
        self.brokers[broker].resume()
    }

    /// Restarts a killed broker without waiting for it; see `wait_answer`.
    pub fn restart(&mut self, broker: usize) -> Result<(), Error> {
        self.brokers[broker].start()
    }

    /// Kills all brokers, and starts them with their data on other ports. Nothing answers at the old addresses any more.
    #[doc(hidden)]
    pub fn replace_all(&mut self) -> Result<(), Error> {
        self.brokers.iter_mut().for_each(BrokerProcess::kill);
        let ports = reserve_ports(BROKERS)?;
        for ((broker, address), port) in self.brokers.iter_mut().zip(&mut self.addresses).zip(&ports) {
            let new = format!("{}{}", address.trim_end_matches(|c| c != ':'), port.number());
            broker.replace_in_properties(address, &new)?;
            broker.start()?;
            *address = new;
        }
        self._ports.extend(ports);
        self.bootstrap = self.addresses.join(",");
        (0..BROKERS).try_for_each(|broker| self.wait_answer(broker))
    }

    /// Returns whether the broker's process is running.
    pub fn is_alive(&self, broker: usize) -> bool {
        self.brokers[broker].is_alive()
    }

    /// Waits up to 60 s until this broker itself responds. Membership does not show that: a broker that restarts before
    /// its previous session has expired never leaves the member list.
    pub fn wait_answer(&self, broker: usize) -> Result<(), Error> {
        wait_ready(&self.brokers[broker], &self.addresses[broker])
    }

    /// Waits up to 60 s until the cluster has `count` members.
    pub fn wait_members(&self, count: usize) -> Result<(), Error> {
        let deadline = Instant::now() + Duration::from_millis(READY_MS_MAX);
        while self.members() != Some(count) {
            if Instant::now() > deadline {
                let logs: Vec<String> = self.brokers.iter().map(BrokerProcess::log_tail).collect();
                return Err(Error::NotReady { log: logs.join(" || ") });
            }
            std::thread::park_timeout(Duration::from_millis(100));
        }
        Ok(())
    }

    /// Returns the leader of a topic's partition 0; `None` if there is no leader or no broker responds.
    pub fn leader_of(&self, topic: &str) -> Option<usize> {
        let client = client(&self.bootstrap).ok()?;
        let metadata = client.fetch_metadata(Some(topic), Duration::from_millis(METADATA_MS_MAX)).ok()?;
        let partition = metadata.topics().first()?.partitions().iter().find(|partition| partition.id() == 0)?;
        // Node ids start at 1; -1 means no leader.
        usize::try_from(partition.leader()).ok()?.checked_sub(1)
    }

    /// Returns the number of in-sync replicas of a topic's partition 0; `None` if no broker responds.
    pub fn in_sync_of(&self, topic: &str) -> Option<usize> {
        let client = client(&self.bootstrap).ok()?;
        let metadata = client.fetch_metadata(Some(topic), Duration::from_millis(METADATA_MS_MAX)).ok()?;
        metadata.topics().first()?.partitions().first().map(|partition| partition.isr().len())
    }

    /// Returns the broker that coordinates all transactions; `None` before the first transaction.
    pub fn transaction_coordinator(&self) -> Option<usize> {
        self.leader_of(TRANSACTION_STATE)
    }

    fn start_on(software: &KafkaInstall, options: &BrokerClusterOptions, further: &str) -> Result<Self, Error> {
        let host = options.host;
        let reserved = reserve_ports(3 * BROKERS)?;
        let ports: Vec<u16> = reserved.iter().map(Port::number).collect();
        let (ports, rest) = ports.split_at(BROKERS);
        let (controllers, proxied) = rest.split_at(BROKERS);
        let mut brokers = Vec::new();
        for position in 0..BROKERS {
            let proxied = options.proxies.map(|at| Proxied { port: proxied[position], advertised: at[position] });
            let controllers = &controllers[..options.controllers];
            let port = ports[position];
            let properties = Properties {
                position,
                host,
                port,
                brokers: BROKERS,
                controllers,
                proxied,
                guarded: None,
                session_ms: super::SHORT_SESSION_MS,
            };
            brokers.push(BrokerProcess::format(software, position + 1, &[], |directory| {
                Ok(properties.text(directory) + further)
            })?);
        }
        brokers.iter_mut().try_for_each(BrokerProcess::start)?;
        let at = |port: &u16| SocketAddr::new(host, *port);
        let addresses: Vec<String> = ports.iter().map(|port| at(port).to_string()).collect();
        let proxied = options.proxies.iter().flat_map(|_| proxied.iter().map(at)).collect();
        let cluster = Self { bootstrap: addresses.join(","), addresses, proxied, brokers, _ports: reserved };
        cluster.wait_members(BROKERS)?;
        Ok(cluster)
    }

    fn members(&self) -> Option<usize> {
        let client = client(&self.bootstrap).ok()?;
        let metadata = client.fetch_metadata(None, Duration::from_millis(METADATA_MS_MAX)).ok()?;
        Some(metadata.brokers().len())
    }
}
