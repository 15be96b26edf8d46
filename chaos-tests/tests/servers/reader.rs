//! A cluster that reads one server into a topic of its own.

use std::{collections::BTreeMap, process::Command, time::Duration};

use serde_json::{Value, json};
use twinfeed_chaos::{
    broker::Broker,
    harness::{binary, records, sleep_for, wait_for},
    port::Port,
    testing::{TestCluster, unique},
};

use crate::servers::publisher::{Protocol, Publisher};

const RECIPES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/examples/feeds");
pub(crate) const NAME: &str = "feed";
pub(crate) const STEP_MAX: Duration = Duration::from_secs(180);
/// About four seconds of messages.
const MESSAGES_PER_STEP: usize = 400;
/// Longer than any of the servers keeps an idle connection whose client does not take part in its pings.
const IDLE_TIME: Duration = Duration::from_secs(17);

pub(crate) type Config = BTreeMap<String, String>;

pub(crate) fn config(keys: &[(&str, &str)]) -> Config {
    keys.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// Returns a recipe of `deploy/examples/feeds`, with `keys` in place of its own.
pub(crate) fn recipe(name: &str, keys: &[(&str, &str)]) -> Config {
    let file: Value = serde_json::from_slice(&std::fs::read(format!("{RECIPES}/{name}.json")).unwrap()).unwrap();
    let mut recipe: Config = serde_json::from_value(file["config"].clone()).unwrap();
    recipe.extend(config(keys));
    recipe
}

pub(crate) struct Reader {
    pub(crate) cluster: TestCluster,
    topic: String,
}

impl Reader {
    /// Starts a cluster whose nodes have these environment variables.
    pub(crate) fn start(environment: &[(&str, &str)]) -> Self {
        Self { cluster: TestCluster::start_with(3, environment), topic: unique("servers") }
    }

    /// Probes the feed while messages are published. Requires the verdict `REDUNDANT`, and returns the advised configuration.
    pub(crate) fn probe(&self, config: &Config, port: &Port, protocol: Protocol) -> Config {
        let file = self.cluster.dir().join("probed.json");
        std::fs::write(&file, json!({ "name": NAME, "config": config }).to_string()).unwrap();
        let mut wsctl = Command::new(binary("wsctl").unwrap());
        wsctl.args(["connector", "probe", "-o", "json", "-f"]).arg(file);
        let publisher = Publisher::start(port, protocol);
        let output = wsctl.env("WSCTL_ENDPOINTS", &self.cluster.nodes[0].admin).output().unwrap();
        publisher.stop();
        let report = String::from_utf8_lossy(&output.stderr);
        println!("{report}");
        assert!(output.status.success() && report.contains("\nREDUNDANT: "), "{report}");
        serde_json::from_value(serde_json::from_slice::<Value>(&output.stdout).unwrap()["config"].take()).unwrap()
    }

    /// Creates the connector, and waits until it is redundant.
    pub(crate) fn create(&self, mut config: Config) {
        config.insert("kafka.topic".to_owned(), self.topic.clone());
        config.insert("websocket.reconnect.interval.ms".to_owned(), "500".to_owned());
        config.insert("websocket.reconnect.backoff.max.ms".to_owned(), "2000".to_owned());
        self.cluster.create(NAME, &Vec::from_iter(config));
        self.wait_redundant();
    }

    pub(crate) fn wait_redundant(&self) {
        self.cluster.wait_redundant(NAME).unwrap_or_else(|error| panic!("{error}\n{}", self.describe()));
    }

    /// Leaves the connections idle, and then publishes while two owners are killed in turn. The idle connections must stay
    /// open, and the topic must hold each payload once and in order. `payloads` returns the payloads in a record.
    pub(crate) fn assert_exact_through_kills(
        &mut self,
        port: &Port,
        protocol: Protocol,
        payloads: fn(&[u8]) -> Vec<String>,
    ) {
        sleep_for(IDLE_TIME);
        assert_eq!(self.events("subscription.lost"), [""; 0]);
        let publisher = Publisher::start(port, protocol);
        for _ in 0..2 {
            publisher.wait_messages(MESSAGES_PER_STEP);
            self.wait_redundant();
            let owner = self.cluster.kill_owner(NAME);
            publisher.wait_messages(MESSAGES_PER_STEP);
            self.cluster.start_node(&owner).unwrap();
            self.cluster.wait_settled().unwrap();
        }
        self.wait_redundant();
        let (published, _socket) = publisher.stop();
        let found = self.read_until(payloads, |found| found.last() == published.last());
        let wrong = (0..found.len().max(published.len())).find(|n| found.get(*n) != published.get(*n));
        let wrong = wrong.map(|n| (found.get(n), published.get(n)));
        assert_eq!(wrong, None, "{} of {} messages\n{}", found.len(), published.len(), self.describe());
        assert_eq!(self.events("gap"), [""; 0]);
        println!("{} messages", found.len());
    }

    /// Returns what `items` finds in the topic's records, once that is complete or the time is up.
    pub(crate) fn read_until<T>(&self, items: fn(&[u8]) -> Vec<T>, is_complete: impl Fn(&[T]) -> bool) -> Vec<T> {
        let mut found = Vec::new();
        // The caller reports what is missing.
        let _ = wait_for("a complete topic", STEP_MAX, || {
            let stored = records(Broker::shared().bootstrap(), &self.topic).ok()?;
            found = stored.iter().flat_map(|record| items(&record.value)).collect();
            is_complete(&found).then_some(())
        });
        found
    }

    /// Returns the connector's events whose kind begins with `kind`.
    pub(crate) fn events(&self, kind: &str) -> Vec<String> {
        let events = self.cluster.admin.events().unwrap().into_iter();
        events.filter(|it| it.connector == NAME && it.kind.starts_with(kind)).map(|it| it.to_string()).collect()
    }

    pub(crate) fn describe(&self) -> String {
        let status = self.cluster.admin.connector(NAME).ok().and_then(|it| it.status).unwrap_or_default();
        format!("{}\n{}", status.message, self.events("").join("\n"))
    }
}
