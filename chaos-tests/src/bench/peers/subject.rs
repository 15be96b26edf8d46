//! The two systems that read a feed into Kafka, behind one interface.

use anyhow::{Result, ensure};
use serde_json::json;
use twinfeed_proto::admin::TargetState;

use crate::{
    bench::cpu::Threads,
    harness::{
        Cluster, ClusterOptions,
        connect::{CONNECTOR, Worker},
        http::{self, Request},
        wait_for,
    },
};

/// Timeout for a change of connectors. Kafka Connect refuses requests while it rebalances.
const CHANGE_MAX: std::time::Duration = std::time::Duration::from_secs(60);

pub(in crate::bench) struct Connector {
    pub(super) name: String,
    pub(super) topic: String,
    pub(super) url: String,
}

pub(in crate::bench) trait Subject {
    /// Returns the number of connections that it opens to a feed.
    fn subscriptions(&self) -> usize;
    fn create(&self, connectors: &[Connector]) -> Result<()>;
    fn delete(&self, connector: &str) -> Result<()>;
    /// Returns whether all connectors run with all their subscriptions.
    fn is_healthy(&self) -> bool;
    /// Returns the CPU times of all its processes.
    fn threads(&self) -> Result<Threads>;
}

/// Starts three nodes with their default settings.
pub(super) fn twinfeed(bootstrap: &str) -> Result<Box<dyn Subject>> {
    Ok(Box::new(Cluster::start(ClusterOptions::new(bootstrap))?))
}

pub(super) fn connect(bootstrap: &str) -> Result<Box<dyn Subject>> {
    Ok(Box::new(Worker::start_exactly_once(bootstrap)?))
}

impl Subject for Cluster {
    fn subscriptions(&self) -> usize {
        2
    }

    fn create(&self, connectors: &[Connector]) -> Result<()> {
        let config = |Connector { name, topic, url }: &Connector| {
            // The default limit would be mistaken for the limit of the machine.
            let unlimited = ("twinfeed.websocket.received.per.second.max", "10000000".to_owned());
            (name.clone(), vec![("websocket.url", url.clone()), ("kafka.topic", topic.clone()), unlimited])
        };
        self.admin.create_all(&connectors.iter().map(config).collect::<Vec<_>>(), TargetState::Running)
    }

    fn delete(&self, connector: &str) -> Result<()> {
        self.admin.delete(connector)
    }

    fn is_healthy(&self) -> bool {
        self.admin.status().is_ok_and(|status| status.connectors.iter().all(Self::shows_redundant))
    }

    fn threads(&self) -> Result<Threads> {
        self.nodes.iter().map(|node| Threads::of(self.pid(&node.name)?)).collect()
    }
}

impl Worker {
    /// Repeats a request until it succeeds.
    fn change(&self, request: &Request<'_>) -> Result<()> {
        let is_final = |status| status < 500 && status != 409;
        let answer = || http::send(&self.address, request).ok().filter(|answer| is_final(answer.status));
        let answer = wait_for("Kafka Connect to accept a change", CHANGE_MAX, answer)?;
        ensure!(answer.status < 300, "{} {}: {}", request.method, request.path, answer.body);
        Ok(())
    }
}

impl Subject for Worker {
    fn subscriptions(&self) -> usize {
        1
    }

    fn create(&self, connectors: &[Connector]) -> Result<()> {
        connectors.iter().try_for_each(|Connector { name, topic, url }| {
            let config = json!({"connector.class": CONNECTOR, "websocket.url": url, "kafka.topic": topic});
            let path = format!("/connectors/{name}/config");
            self.change(&Request { method: "PUT", body: Some(config.to_string()), ..Request::get(&path) })
        })
    }

    fn delete(&self, connector: &str) -> Result<()> {
        self.change(&Request { method: "DELETE", ..Request::get(&format!("/connectors/{connector}")) })
    }

    fn is_healthy(&self) -> bool {
        let is_running = |connector: &serde_json::Value| connector["status"]["tasks"][0]["state"] == "RUNNING";
        http::send(&self.address, &Request::get("/connectors?expand=status"))
            .is_ok_and(|answer| answer.body.as_object().is_some_and(|all| all.values().all(is_running)))
    }

    fn threads(&self) -> Result<Threads> {
        Threads::of(self.pid())
    }
}
