//! One connector that reads a provider, on a cluster of its own.

use serde_json::Value;
use twinfeed_chaos::{
    harness::StoredRecord,
    testing::{TestCluster, unique},
};

use crate::providers::provider::Provider;

pub(crate) struct Stream {
    pub(crate) cluster: TestCluster,
    pub(crate) name: String,
}

impl Stream {
    pub(crate) fn start(name: &str, provider: &Provider, keys: &[(&str, &str)]) -> Self {
        let cluster = TestCluster::start(3);
        let name = unique(name);
        let mut config = vec![
            ("websocket.url", provider.feed.url("")),
            ("kafka.topic", name.clone()),
            ("websocket.reconnect.interval.ms", "1000".to_owned()),
            ("twinfeed.websocket.ping.interval.ms", "1000".to_owned()),
        ];
        config.extend(keys.iter().map(|(key, value)| (*key, value.replace("HTTP", &provider.http))));
        cluster.create(&name, &config);
        let stream = Self { cluster, name };
        stream.cluster.wait_until("two connections", || provider.feed.script().connections.len() == 2);
        stream.owner();
        stream
    }

    /// Returns the owner, once the stream is redundant.
    pub(crate) fn owner(&self) -> String {
        self.cluster.wait_redundant(&self.name).unwrap().status.unwrap().owner
    }

    /// Kills the owner. Returns it and its successor, once the stream is redundant again.
    pub(crate) fn kill_owner(&mut self) -> (String, String) {
        let killed = self.owner();
        self.cluster.kill(&killed).unwrap();
        self.cluster.wait_until("a new owner", || self.owner() != killed);
        (killed, self.owner())
    }

    pub(crate) fn records(&self) -> Vec<StoredRecord> {
        self.cluster.records(&self.name)
    }

    pub(crate) fn values(&self) -> Vec<String> {
        self.records().into_iter().map(|record| String::from_utf8(record.value).unwrap()).collect()
    }

    /// Returns the messages of this kind of event.
    pub(crate) fn events(&self, kind: &str) -> Vec<String> {
        self.cluster.events(&self.name, kind).into_iter().map(|event| event.message).collect()
    }

    /// Returns the number of open gaps and of filled ones, as `wsctl connector coverage` shows them on this node.
    pub(crate) fn gaps(&self, node: &str) -> Option<(usize, usize)> {
        let (_, text) = self.cluster.wsctl(node, None, &format!("-q connector coverage {} -o json", self.name)).ok()?;
        let periods = serde_json::from_str::<Value>(&text).ok()?["periods"].as_array()?.clone();
        let count = |state: &str| periods.iter().filter(|period| period["state"] == state).count();
        Some((count("STATE_GAP"), count("STATE_FILLED")))
    }
}
