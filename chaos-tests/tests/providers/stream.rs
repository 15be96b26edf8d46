//! One connector that reads a provider, on a cluster of its own.

use std::time::Duration;

use serde_json::Value;
use twinfeed_chaos::{
    broker::Broker,
    harness::{Cluster, ClusterOptions, StoredRecord, records, wait_for},
};

use crate::provider::Provider;

/// Timeout of every wait; only a failing test reaches it.
const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct Stream {
    pub(crate) cluster: Cluster,
    pub(crate) name: String,
}

impl Stream {
    pub(crate) fn start(name: &str, provider: &Provider, keys: &[(&str, &str)]) -> Self {
        let cluster = Cluster::start(ClusterOptions::new(Broker::shared().bootstrap())).unwrap();
        let name = format!("{name}-{}", std::process::id());
        let mut config = vec![
            ("websocket.url", provider.feed.clone()),
            ("kafka.topic", name.clone()),
            ("websocket.reconnect.interval.ms", "1000".to_owned()),
            ("twinfeed.websocket.ping.interval.ms", "1000".to_owned()),
        ];
        config.extend(keys.iter().map(|(key, value)| (*key, value.replace("HTTP", &provider.http))));
        cluster.admin.create(&name, &config).unwrap();
        let stream = Self { cluster, name };
        stream.wait("two connections", || provider.connections() == 2);
        stream.owner();
        stream
    }

    pub(crate) fn wait(&self, what: &str, mut is_done: impl FnMut() -> bool) {
        let result = wait_for(what, TIMEOUT, || is_done().then_some(()));
        result.map_err(|error| self.cluster.explain(error)).unwrap();
    }

    /// Returns the owner, once the stream is redundant.
    pub(crate) fn owner(&self) -> String {
        self.cluster.wait_redundant(&self.name).unwrap().status.unwrap().owner
    }

    /// Kills the owner. Returns it and its successor, once the stream is redundant again.
    pub(crate) fn kill_owner(&mut self) -> (String, String) {
        let killed = self.owner();
        self.cluster.kill(&killed).unwrap();
        self.wait("a new owner", || self.owner() != killed);
        (killed, self.owner())
    }

    pub(crate) fn records(&self) -> Vec<StoredRecord> {
        records(Broker::shared().bootstrap(), &self.name).unwrap_or_default()
    }

    pub(crate) fn values(&self) -> Vec<String> {
        self.records().into_iter().map(|record| String::from_utf8(record.value).unwrap()).collect()
    }

    /// Returns the messages of this kind of event.
    pub(crate) fn events(&self, kind: &str) -> Vec<String> {
        let events = self.cluster.admin.events().unwrap_or_default().into_iter();
        events.filter(|event| event.kind == kind).map(|event| event.message).collect()
    }

    /// Returns the number of open gaps and of filled ones, as `wsctl connector coverage` shows them on this node.
    pub(crate) fn gaps(&self, node: &str) -> Option<(usize, usize)> {
        let (_, text) = self.cluster.wsctl(node, None, &format!("-q connector coverage {} -o json", self.name)).ok()?;
        let periods = serde_json::from_str::<Value>(&text).ok()?["periods"].as_array()?.clone();
        let count = |state: &str| periods.iter().filter(|period| period["state"] == state).count();
        Some((count("STATE_GAP"), count("STATE_FILLED")))
    }
}
