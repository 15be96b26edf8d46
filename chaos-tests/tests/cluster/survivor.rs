//! The last of three nodes says what it cannot see, on every interface, and answers stale reads.

use std::{
    net::{IpAddr, Ipv4Addr},
    process::Command,
    time::Duration,
};

use serde_json::{Value, json};
use twinfeed_chaos::{
    harness::{
        Cluster, Feed, FeedOptions, binary, exposition,
        http::{Request, send},
        wait_for,
    },
    testing::{TestCluster, unique},
};
use twinfeed_proto::admin::{GetStatusResponse, TargetState};

/// Each has its own writer, so every node owns some, stands by for some, and has no role for the others.
const CONNECTORS: usize = 6;
/// Timeout of every wait; only a failing test reaches it.
const TIMEOUT: Duration = Duration::from_secs(120);
const PROCEDURE: &str = "\"Recover from the loss of a majority\" in docs/cluster.md";

/// The addresses of the node that is left, and one connector for each role that it can have.
struct Survivor {
    name: String,
    admin: String,
    connect: String,
    http: String,
    owned: String,
    standing_by: String,
    elsewhere: String,
}

impl Survivor {
    fn of(cluster: &Cluster, status: &GetStatusResponse, name: &str) -> Option<Self> {
        let with_roles = |roles: (bool, bool)| {
            let mut connectors = status.connectors.iter();
            let found = connectors
                .find(|it| it.status.as_ref().is_some_and(|it| (it.owner == name, it.standby == name) == roles));
            found.map(|connector| connector.name.clone())
        };
        let node = cluster.node(name).ok()?;
        Some(Self {
            name: name.to_owned(),
            admin: node.admin.clone(),
            connect: node.connect.clone(),
            http: node.http.clone(),
            owned: with_roles((true, false))?,
            standing_by: with_roles((false, true))?,
            elsewhere: with_roles((false, false))?,
        })
    }

    /// Returns the exit code, stdout and stderr.
    fn wsctl(&self, arguments: &str) -> (i32, String, String) {
        let mut command = Command::new(binary("wsctl").unwrap());
        let directory = tempfile::tempdir().unwrap();
        command.env("WSCTL_CONFIG", directory.path().join("contexts.json"));
        let ended =
            command.args(["--timeout=60s", "--endpoints", &self.admin]).args(arguments.split(' ')).output().unwrap();
        (
            ended.status.code().unwrap(),
            String::from_utf8(ended.stdout).unwrap(),
            String::from_utf8(ended.stderr).unwrap(),
        )
    }

    fn get(&self, path: &str, headers: &[(&str, &str)]) -> (u16, Value) {
        let response = send(&self.connect, &Request { headers, ..Request::get(path) }).unwrap();
        (response.status, response.body)
    }

    fn check_table(&self, table: &str) {
        for (name, expected) in [
            (&self.owned, ["RUNNING", "P+", "AT-RISK"]),
            (&self.standing_by, ["UNKNOWN", "P? S+", "AT-RISK"]),
            (&self.elsewhere, ["UNKNOWN", "P? S?", "unknown"]),
        ] {
            let row = table.lines().find(|line| line.trim_start().starts_with(name.as_str())).unwrap();
            assert!(expected.iter().all(|cell| row.contains(cell)), "{expected:?} in:\n{table}");
        }
        assert!(!table.contains("redundant"), "{table}");
    }

    fn check_status(&self) {
        let (code, table, _) = self.wsctl("status");
        assert!(code == 2 && table.contains("1/3 nodes up, 2 unknown") && table.contains(PROCEDURE), "{table}");
        assert!(!table.contains("wsctl node remove"), "that advice needs a quorum: {table}");
        self.check_table(&table);
    }

    fn check_page(&self) {
        let (_, page) = self.get("/ui/api/status", &[]);
        for member in page["head"]["members"].as_array().unwrap() {
            let is_me = member["name"] == self.name;
            assert_eq!((&member["up"], &member["unknown"]), (&json!(is_me), &json!(!is_me)), "{member}");
        }
        for stream in page["streams"].as_array().unwrap() {
            let state = if stream["owner"] == self.name { "running" } else { "unknown" };
            assert_eq!((&stream["state"], &stream["at_risk"]), (&json!(state), &json!(true)), "{stream}");
        }
        assert_eq!((&page["head"]["confirmed"], &page["totals"]["troubled"]), (&json!(false), &json!(CONNECTORS)));
    }

    fn check_rest_status(&self, name: &str, state: &str) {
        let (status, answer) = self.get(&format!("/connectors/{name}/status"), &[]);
        assert_eq!((status, &answer["tasks"][0]["state"]), (200, &json!(state)), "{answer}");
        assert!(answer["tasks"][0]["trace"].as_str().unwrap().contains("unknown"), "{answer}");
    }

    fn check_metrics(&self) {
        let text = exposition(&self.http).unwrap();
        for (name, state, risk) in [
            (&self.owned, "RUNNING", Some("1.0")),
            (&self.standing_by, "UNKNOWN", Some("1.0")),
            (&self.elsewhere, "UNKNOWN", None),
        ] {
            let value = |series: String| text.lines().find_map(|line| line.strip_prefix(&series));
            assert_eq!(value(format!("twinfeed_at_risk{{connector=\"{name}\"}} ")), risk, "{name}");
            let series = format!("twinfeed_connector_state{{connector=\"{name}\",state=\"{state}\"}} ");
            assert_eq!(value(series), Some("1.0"), "{name}");
        }
    }

    fn check_refusal(&self, arguments: &str) {
        let (code, _, error) = self.wsctl(arguments);
        assert!(code == 7 && error.contains("--stale") && error.contains(PROCEDURE), "{arguments}: {error}");
    }

    fn check_stale_reads(&self) {
        let read = |arguments: &str| {
            let (code, output, warning) = self.wsctl(&format!("--stale {arguments}"));
            assert!(code == 0 && warning.matches("stale read").count() == 1, "{arguments}: {warning}");
            output
        };
        self.check_table(&read("connector ls"));
        assert_eq!(serde_json::from_str::<Vec<Value>>(&read("connector export")).unwrap().len(), CONNECTORS);
        for (verb, expected) in [("get", "UNKNOWN"), ("describe", "cannot see owner"), ("history", "CreateConnector")] {
            let output = read(&format!("connector {verb} {}", self.elsewhere));
            assert!(output.contains(expected), "{verb}: {output}");
        }
        let members = read("cluster members");
        assert!(members.contains("unknown") && !members.contains("DOWN"), "{members}");
        let (status, names) = self.get("/connectors", &[("twinfeed-stale", "true")]);
        assert_eq!((status, names.as_array().map(Vec::len)), (200, Some(CONNECTORS)), "{names}");
    }
}

fn survives(is_leader: bool) {
    let mut cluster = TestCluster::with_real_timeouts(3, &[("TWINFEED_CLUSTER__REBALANCE", "false")]);
    // The feed is silent, so that nothing is committed. A slow commit would end its producer, and a new one needs a quorum
    // (docs/adr/0001).
    let options = FeedOptions { more: vec!["--silent".to_owned()], ..FeedOptions::default() };
    let feed = Feed::start(cluster.dir(), IpAddr::V4(Ipv4Addr::LOCALHOST), &options).unwrap();
    let mut config = feed.connector(&unique("survivor"));
    config.push(("twinfeed.writer", "own".to_owned()));
    let connectors: Vec<_> = (0..CONNECTORS).map(|number| (format!("c{number}"), config.clone())).collect();
    cluster.admin.create_all(&connectors, TargetState::Running).unwrap();
    cluster.wait_all_redundant(CONNECTORS, TIMEOUT).unwrap();
    let status = cluster.admin.status().unwrap();
    let mut names: Vec<&String> = status.members.iter().map(|member| &member.name).collect();
    let mut candidates = names.iter().filter(|name| (***name == status.leader) == is_leader);
    let survivor = candidates.find_map(|name| Survivor::of(&cluster, &status, name)).expect("a node with every role");
    // Frozen first, so that the cluster cannot react between the two kills.
    names.retain(|name| **name != survivor.name);
    names.iter().for_each(|name| cluster.pause(name).unwrap());
    names.iter().for_each(|name| cluster.kill(name).unwrap());
    let is_leaderless = || exposition(&survivor.http).ok()?.contains("twinfeed_raft_has_leader 0").then_some(());
    wait_for("the loss of the leader", TIMEOUT, is_leaderless).unwrap();
    // Most of these first wait seconds for a leader.
    std::thread::scope(|threads| {
        threads.spawn(|| survivor.check_status());
        threads.spawn(|| survivor.check_page());
        threads.spawn(|| survivor.check_rest_status(&survivor.owned, "RUNNING"));
        threads.spawn(|| survivor.check_rest_status(&survivor.elsewhere, "UNASSIGNED"));
        threads.spawn(|| survivor.check_refusal("connector export"));
        threads.spawn(|| survivor.check_refusal(&format!("--stale node remove --yes {}", names[0])));
        threads.spawn(|| survivor.check_metrics());
        threads.spawn(|| survivor.check_stale_reads());
    });
}

#[test]
fn a_surviving_follower_reports_unknown_for_what_it_cannot_see_and_at_risk_for_what_it_can() {
    survives(false);
}

#[test]
fn a_surviving_leader_reports_the_same() {
    survives(true);
}
