//! A cluster and the imitated venues that it reads.

use std::{collections::BTreeMap, process::Command, time::Duration};

use serde::Deserialize;
use serde_json::Value;
use twinfeed_chaos::{
    broker::Broker,
    cache,
    harness::{Admin, Cluster, Process, StoredRecord, http, records, sleep_for, wait_for},
    testing::{TestCluster, unique},
};

const SERVERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/venues/servers");
pub(crate) const RECIPES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/examples/feeds");
/// The recipes of venues that have closed. Their imitations still test traits that no other one has.
pub(crate) const RETIRED_RECIPES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/venues/retired");
pub(crate) const STEP_MAX: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(200);

/// The venue whose events go to one connection each, and so have no common order.
const DISTRIBUTED: &str = "slack";

pub(crate) type Config = BTreeMap<String, String>;

#[derive(Deserialize)]
pub(crate) struct Venue {
    port: u16,
    /// The path and the messages that a new user would try.
    pub(crate) probe: Value,
    pub(crate) needs_login: bool,
    /// Event `n` belongs to the channel `n % channels`. Only the events of one channel have an order.
    channels: i64,
    /// The interval of the message by which the recipe tells a quiet feed from a frozen one.
    pub(crate) heartbeat_seconds: Option<u64>,
}

#[derive(Deserialize)]
struct Started {
    venues: BTreeMap<String, Venue>,
    secrets: Config,
}

#[derive(Debug, Deserialize)]
pub(crate) struct VenueState {
    pub(crate) events: i64,
    /// The numbers of the subscribed connections.
    pub(crate) subscribed: Vec<u64>,
    pub(crate) refusals: Vec<String>,
    #[serde(default)]
    pub(crate) announced: bool,
    #[serde(default)]
    found: Vec<Vec<i64>>,
    #[serde(default)]
    faults: Vec<String>,
}

pub(crate) struct Venues {
    pub(crate) admin: Admin,
    pub(crate) all: BTreeMap<String, Venue>,
    /// Distinguishes this cluster's topics in the shared broker.
    suffix: String,
    _servers: (Process, tempfile::TempDir),
}

impl Venues {
    pub(crate) fn start() -> (TestCluster, Self) {
        let libraries = cache::python_packages(include_str!("servers/requirements.txt"));
        let directory = tempfile::tempdir().unwrap();
        let mut python = Command::new("python3");
        python.args(["-B", &format!("{SERVERS}/main.py")]).env("PYTHONPATH", libraries.unwrap());
        let mut servers = Process::start("venues", directory.path(), &mut python).unwrap();
        let Started { venues, secrets } = serde_json::from_str(&servers.stdout_line("").unwrap()).unwrap();
        let secrets: Vec<_> = secrets.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let cluster = TestCluster::start_with(3, &secrets);
        let suffix = unique("");
        let admin = Admin::new(cluster.nodes.iter().map(|node| node.admin.clone()).collect()).unwrap();
        (cluster, Self { admin, all: venues, suffix, _servers: (servers, directory) })
    }

    pub(crate) fn address(&self, name: &str) -> String {
        format!("127.0.0.1:{}", self.all[name].port)
    }

    pub(crate) fn topic(&self, name: &str) -> String {
        format!("{name}{}", self.suffix)
    }

    /// Returns a recipe with the imitation in place of every host.
    pub(crate) fn recipe(&self, name: &str) -> Config {
        let read = |directory| std::fs::read(format!("{directory}/{name}.json"));
        let recipe: Value = serde_json::from_slice(&read(RECIPES).or_else(|_| read(RETIRED_RECIPES)).unwrap()).unwrap();
        let mut config: Config = serde_json::from_value(recipe["config"].clone()).unwrap();
        for (_, url) in config.iter_mut().filter(|(key, _)| key.ends_with(".url")) {
            if let Some((scheme, rest)) = url.split_once("s://") {
                *url = format!(
                    "{scheme}://{}{}",
                    self.address(name),
                    &rest[rest.find(['/', '?']).unwrap_or(rest.len())..]
                );
            }
        }
        config
    }

    /// Returns a recipe that soon tries again. Discord's limit on logins rejects quick attempts, and its recipe may then wait
    /// for minutes.
    pub(crate) fn recipe_with_short_backoff(&self, name: &str) -> Config {
        let mut config = self.recipe(name);
        if let Some(longest_ms) = config.get_mut("websocket.reconnect.backoff.max.ms") {
            *longest_ms = longest_ms.parse::<u64>().unwrap().min(8_000).to_string();
        }
        config
    }

    /// Runs a step for all venues side by side.
    pub(crate) fn each(&self, step: impl Fn(&str) + Sync) {
        std::thread::scope(|scope| self.all.keys().for_each(|name| drop(scope.spawn(|| step(name)))));
    }

    pub(crate) fn create(&self, name: &str, mut config: Config) {
        config.insert("kafka.topic".to_owned(), self.topic(name));
        config.entry("websocket.reconnect.interval.ms".to_owned()).or_insert("500".to_owned());
        config.entry("websocket.reconnect.backoff.max.ms".to_owned()).or_insert("2000".to_owned());
        let config: Vec<(&str, String)> = config.iter().map(|(key, value)| (key.as_str(), value.clone())).collect();
        self.admin.create(name, &config).unwrap();
    }

    pub(crate) fn control(&self, name: &str, command: &str) -> VenueState {
        self.post(name, command, "{}")
    }

    fn post(&self, name: &str, command: &str, body: &str) -> VenueState {
        let path = format!("/control/{command}");
        let request = http::Request { method: "POST", body: Some(body.to_owned()), ..http::Request::get(&path) };
        let answer = http::send(&self.address(name), &request).unwrap();
        serde_json::from_value(answer.body.clone()).unwrap_or_else(|_| panic!("{name} {command}: {}", answer.body))
    }

    /// Waits until the venue has two subscribers, none of them among `gone`, and the stream is redundant on them.
    pub(crate) fn wait_redundant(&self, name: &str, gone: &[u64]) {
        let is_redundant = || {
            let subscribed = self.control(name, "state").subscribed;
            let status = self.admin.connector(name).ok().filter(Cluster::shows_redundant)?.status?;
            let is_current = status.subscriptions.len() == 2 && status.subscriptions.iter().all(|it| it.connected);
            Some(subscribed).filter(|now| is_current && now.len() == 2 && now.iter().all(|it| !gone.contains(it)))
        };
        // The status lags behind the connections, so it must hold for the same ones twice.
        let found = wait_for(&format!("{name} to be redundant"), STEP_MAX, || {
            let before = is_redundant();
            sleep_for(if before.is_some() { 5 * POLL } else { POLL });
            before.filter(|before| is_redundant().as_ref() == Some(before))
        });
        found.unwrap_or_else(|error| panic!("{error}: {:?}\n{}", self.control(name, "state"), self.describe(name)));
    }

    /// Waits until the venue has had `more` further events.
    pub(crate) fn wait_events(&self, name: &str, more: i64) {
        let until = self.control(name, "state").events + more;
        wait_for("events", STEP_MAX, || {
            sleep_for(POLL);
            (self.control(name, "state").events >= until).then_some(())
        })
        .unwrap();
    }

    /// Stops the venue's events, and returns their number and the topic's records once it has the last one.
    pub(crate) fn finish(&self, name: &str) -> (i64, Vec<(StoredRecord, Vec<i64>)>) {
        let events = self.control(name, "stop").events;
        let mut read = Vec::new();
        let is_complete = |read: &[(StoredRecord, Vec<i64>)]| {
            read.iter().flat_map(|it| &it.1).collect::<std::collections::BTreeSet<_>>().len() as i64 >= events
        };
        // A missing event is reported by the caller.
        let _ = wait_for("the last event", STEP_MAX, || {
            let stored = records(Broker::shared().bootstrap(), &self.topic(name)).ok()?;
            let found = self.post(name, "events", &hex_list(&stored)).found;
            read = stored.into_iter().zip(found).collect();
            is_complete(&read).then_some(())
        });
        (events, read)
    }

    /// Returns what is wrong with a finished stream: events that are not there once and in order, gaps, and broken rules.
    pub(crate) fn faults(&self, name: &str) -> Vec<String> {
        let (events, records) = self.finish(name);
        let (records, found): (Vec<StoredRecord>, Vec<Vec<i64>>) = records.into_iter().unzip();
        let (mut found, mut expected) = (found.concat(), Vec::from_iter(0..events));
        if name == DISTRIBUTED {
            found.sort_unstable();
        }
        for list in [&mut found, &mut expected] {
            list.sort_by_key(|n| n % self.all[name].channels);
        }
        let wrong = (0..expected.len().max(found.len())).find(|n| found.get(*n) != expected.get(*n));
        let near = |n: usize| &found[n.min(found.len())..found.len().min(n + 5)];
        let mut faults =
            Vec::from_iter(wrong.map(|n| format!("of {events} events, the topic has {:?} from position {n}", near(n))));
        faults.extend(self.events(name, "gap").into_iter().chain(self.control(name, "state").refusals));
        faults.extend(self.post(name, "faults", &hex_list(&records)).faults);
        faults.into_iter().map(|fault| format!("{name}: {fault}")).collect()
    }

    /// Returns the connector's events whose kind begins with `kind`.
    pub(crate) fn events(&self, name: &str, kind: &str) -> Vec<String> {
        let events = self.admin.events().unwrap().into_iter();
        events
            .filter(|event| event.connector == name && event.kind.starts_with(kind))
            .map(|event| event.to_string())
            .collect()
    }

    pub(crate) fn describe(&self, name: &str) -> String {
        let status = self.admin.connector(name).ok().and_then(|connector| connector.status).unwrap_or_default();
        format!("{}\n{}", status.message, self.events(name, "").join("\n"))
    }
}

/// Returns the records' values as a JSON list of hexadecimal strings.
fn hex_list(records: &[StoredRecord]) -> String {
    let hex = |record: &StoredRecord| record.value.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    Value::from_iter(records.iter().map(hex)).to_string()
}
