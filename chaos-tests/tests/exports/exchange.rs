//! An imitated exchange, and the market that records it.

use std::{ops::Range, path::Path, time::Duration};

use serde_json::{Value, json};
use twinfeed_chaos::{
    harness::{Process, http},
    testing::{TestCluster, unique},
};

use super::readers::{export, python, time};
use crate::providers::provider::now_ms;

const PING_INTERVAL_MS: u64 = 5_000;

pub(super) struct Exchange {
    /// That of the market and its topic.
    pub(super) name: String,
    pub(super) address: String,
    pub(super) recipe: String,
    process: Process,
}

impl Exchange {
    /// `arguments` are those of `exchange/main.py`.
    pub(super) fn start(cluster: &TestCluster, arguments: &str) -> Self {
        let recipe = format!("{}-spot", arguments.split(' ').next().unwrap());
        let name = unique(&recipe);
        let mut process = Process::start(&name, cluster.dir(), python("main.py").args(arguments.split(' '))).unwrap();
        Self { name, address: process.stdout_line("").unwrap(), recipe, process }
    }

    /// Applies the built-in recipe under this market's name, with the imitation in place of every host.
    pub(super) fn apply(&self, cluster: &TestCluster, keys: &[(&str, &str)]) {
        let wsctl = |arguments: &str| cluster.wsctl("n1", None, arguments).unwrap();
        self.apply_with(cluster, wsctl, self.definitions(wsctl, keys));
    }

    /// Returns the definitions of the recipe that a `wsctl` has.
    pub(super) fn definitions(&self, wsctl: impl Fn(&str) -> (i32, String), keys: &[(&str, &str)]) -> Vec<Value> {
        let (_, shown) = wsctl(&format!("recipe show {} -o json", self.recipe));
        let mut definitions: Vec<Value> = serde_json::from_str(&shown.replace(&self.recipe, &self.name)).unwrap();
        for definition in &mut definitions {
            let config = definition["config"].as_object_mut().unwrap();
            for (_, url) in config.iter_mut().filter(|(key, _)| key.ends_with(".url")) {
                let (scheme, rest) = url.as_str().unwrap().split_once("s://").unwrap();
                *url = format!("{scheme}://{}{}", self.address, &rest[rest.find('/').unwrap_or(rest.len())..]).into();
            }
            config.extend(keys.iter().map(|(key, value)| ((*key).to_owned(), json!(value))));
        }
        definitions
    }

    pub(super) fn apply_with(
        &self,
        cluster: &TestCluster,
        wsctl: impl Fn(&str) -> (i32, String),
        definitions: Vec<Value>,
    ) {
        std::fs::write(cluster.dir().join(format!("{}.json", self.name)), json!(definitions).to_string()).unwrap();
        let (code, printed) = wsctl(&format!("apply -f {}.json --yes", self.name));
        let mut warnings = printed.lines().filter(|line| line.contains("warning"));
        assert!(code == 0 && warnings.all(|it| it.contains("the subscription changes")), "{printed}");
    }

    pub(super) fn control(&self, command: &str) -> Value {
        let path = format!("/control/{command}");
        let response =
            http::send(&self.address, &http::Request { method: "POST", ..http::Request::get(&path) }).unwrap();
        assert_eq!(response.status, 200, "{} {command}: {}", self.name, self.process.log_tail());
        response.body
    }

    /// Returns the number of requests for `books` or `trades`.
    pub(super) fn requests(&self, kind: &str) -> u64 {
        self.control("state")["requests"][kind].as_u64().unwrap_or(0)
    }

    /// Returns the lines of `wsctl status` about this market.
    pub(super) fn status(&self, cluster: &TestCluster) -> String {
        let (_, printed) = cluster.wsctl("n1", None, "status").unwrap();
        Vec::from_iter(printed.lines().filter(|line| line.contains(&self.name))).join("\n")
    }

    /// Waits until `coverage --strict` passes for the connectors whose names go on with `pattern`.
    pub(super) fn wait_covered(&self, cluster: &TestCluster, pattern: &str, period: &Range<u64>) {
        let command = format!("connector coverage {}{pattern} --strict {}", self.name, bounds(period));
        cluster.wait_until(&command, || {
            std::thread::sleep(Duration::from_secs(1));
            cluster.wsctl("n1", None, &command).unwrap().0 == 0
        });
    }

    /// Waits until the market's verdict on some recent moment is complete.
    pub(super) fn wait_recording(&self, cluster: &TestCluster) {
        cluster.wait_until("a complete moment", || {
            std::thread::sleep(Duration::from_secs(1));
            let at_ms = now_ms() - PING_INTERVAL_MS;
            let command = format!("connector coverage {} --strict {}", self.name, bounds(&(at_ms - 1..at_ms)));
            cluster.wsctl("n1", None, &command).unwrap().0 == 0
        });
    }

    /// Exports a period, expecting this exit code, and has the exchange check the file. Returns what it has counted.
    pub(super) fn audit(&self, cluster: &TestCluster, period: &Range<u64>, extension: &str, code: i32) -> Value {
        let file = cluster.dir().join(format!("{}-{}.{extension}", self.name, period.end));
        export(cluster, &format!("{} {} --books -o {}", self.name, bounds(period), file.display()), code);
        let command = format!("audit?file={}", file.display());
        let audit = cluster.wait("the audit", || Some(self.control(&command)).filter(|audit| !audit.is_null()));
        assert_eq!(audit["faults"], json!([]), "{}: {audit:#}", self.name);
        println!("{}: {audit} after {}", self.name, self.control("state")["requests"]);
        audit
    }

    /// Has the exchange check this market in a dataset, and the tables of its SQL. Returns what it has counted.
    pub(super) fn judge_dataset(&self, cluster: &TestCluster, dataset: &Path, from_ms: u64) -> Value {
        let command = format!("dataset?directory={}/market%3D{}&from_ms={from_ms}", dataset.display(), self.name);
        let judged = cluster.wait("the judgement", || Some(self.control(&command)).filter(|judged| !judged.is_null()));
        assert!(judged["faults"] == json!([]), "{}: {judged:#}", self.name);
        println!("{}: {judged}", self.name);
        judged
    }

    /// Exports a period with an outage as a dataset, and checks its tables.
    pub(super) fn check_tables(&self, cluster: &TestCluster, period: &Range<u64>) {
        let flags = format!("--into data --every 10s --tables {} --to {}", self.recipe, time(period.end));
        export(cluster, &format!("{} {flags}", self.name), 1);
        let judged = self.judge_dataset(cluster, &cluster.dir().join("data"), period.start);
        assert!(judged["complete"]["trades"] != 0 && judged["known_books"] != 0, "{judged}");
    }
}

pub(super) fn bounds(period: &Range<u64>) -> String {
    format!("--from {} --to {}", time(period.start), time(period.end))
}
