//! Kafka Connect's REST API as its clients see it. Requests recorded against a real Connect 4.3.0 are replayed in order to a
//! real distributed worker and to three nodes in turn. The worker must respond as recorded. A node must respond like the
//! worker, unless docs/contributing/connect-rest-tests.md explains the difference.
//!
//! `exchanges.json` was recorded with a standalone worker running the connector that Twinfeed replaces; its `distributed`
//! field holds this test's worker's response where that differs. Long lists were truncated in the recording, and are
//! compared by status and error count; `definitions.json` has the keys of one such response.

mod differences;

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    time::{Duration, Instant},
};

use differences::Differences;
use serde::Deserialize;
use serde_json::{Value, json};
use twinfeed_chaos::{
    broker::Broker,
    harness::{
        Feed, FeedOptions,
        connect::Worker,
        http::{self, HttpResponse, Request},
        sleep_for,
    },
    testing::TestCluster,
};

/// The feed URL in the recording, at which nothing listens.
const UNREACHABLE_URL: &str = "ws://127.0.0.1:9/ws";
/// Timeout for a state to reflect a request, which normally takes a moment.
const SETTLE_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, Deserialize)]
struct Exchange {
    note: String,
    method: String,
    path: String,
    body: Option<String>,
    #[serde(default)]
    content_type: Option<String>,
    #[serde(default)]
    accept: Option<String>,
    status: u16,
    location: Option<String>,
    #[serde(default)]
    answer: Value,
    #[serde(default)]
    cut: bool,
    distributed: Option<Distributed>,
}

#[derive(Debug, Deserialize)]
struct Distributed {
    status: u16,
    answer: Value,
}

impl Exchange {
    /// Returns the name under which docs/contributing/connect-rest-tests.md lists the exchange.
    fn name(&self) -> String {
        let note = if self.note.is_empty() { String::new() } else { format!(" ({})", self.note) };
        format!("{} {}{note}", self.method, self.path)
    }

    fn recorded(&self) -> HttpResponse {
        let (status, body) = match &self.distributed {
            Some(Distributed { status, answer }) => (*status, answer.clone()),
            None => (self.status, self.answer.clone()),
        };
        HttpResponse { status, location: self.location.clone(), body }
    }

    fn is_whole(&self) -> bool {
        !self.cut || self.distributed.is_some()
    }

    fn is_same(&self, wanted: &HttpResponse, given: &HttpResponse) -> bool {
        let is_same_body = if self.is_whole() {
            comparable(&given.body) == comparable(&wanted.body)
        } else {
            wanted.body.get("error_count").is_none_or(|count| *count == given.body["error_count"])
        };
        given.status == wanted.status
            && (wanted.location.is_none() || given.location == wanted.location)
            && is_same_body
    }

    /// Sends the recorded request, with `url` as the feed URL.
    fn ask(&self, address: &str, url: &str) -> HttpResponse {
        let request = Request {
            method: &self.method,
            body: self.body.as_ref().map(|body| body.replace(UNREACHABLE_URL, url)),
            content_type: self.content_type.as_deref().unwrap_or("application/json"),
            accept: self.accept.as_deref().unwrap_or("*/*"),
            ..Request::get(&self.path)
        };
        let mut answer = http::send(address, &request).unwrap();
        answer.body = serde_json::from_str(&answer.body.to_string().replace(url, UNREACHABLE_URL)).unwrap();
        answer.location = answer.location.map(|location| location.replace(&format!("http://{address}"), ""));
        answer
    }

    /// Repeats the request until the response is the wanted one, or `passes` no longer considers it transient.
    fn settled(
        &self,
        address: &str,
        url: &str,
        wanted: &HttpResponse,
        passes: impl Fn(&HttpResponse) -> bool,
    ) -> HttpResponse {
        let until = Instant::now() + SETTLE_MAX;
        loop {
            let answer = self.ask(address, url);
            if self.is_same(wanted, &answer) || !passes(&answer) || Instant::now() > until {
                return answer;
            }
            sleep_for(Duration::from_millis(100));
        }
    }
}

/// Normalises a response: blanks worker ids, versions and timestamps, and sorts lists.
fn comparable(value: &Value) -> Value {
    const OWN: [&str; 5] = ["worker_id", "version", "commit", "kafka_cluster_id", "last_modified"];
    match value {
        Value::Object(fields) => {
            let field = |(name, value): (&String, &Value)| {
                let value = if OWN.contains(&name.as_str()) { Value::Null } else { comparable(value) };
                (name.clone(), value)
            };
            Value::Object(fields.iter().map(field).collect())
        }
        Value::Array(items) => {
            let mut items: Vec<Value> = items.iter().map(comparable).collect();
            items.sort_by_key(ToString::to_string);
            Value::Array(items)
        }
        other => other.clone(),
    }
}

struct RestFixture {
    cluster: TestCluster,
    feed: Feed,
    _dir: tempfile::TempDir,
}

impl RestFixture {
    fn set() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let feed = FeedOptions { rate: Some(50), ..FeedOptions::default() };
        let feed = Feed::start(dir.path(), IpAddr::V4(Ipv4Addr::LOCALHOST), &feed).unwrap();
        // The recording's feed was unreachable. This one is up, so that a connector runs, but equally silent.
        feed.silence("a").unwrap();
        let cluster = TestCluster::start_with(3, &[("TWINFEED_LOG", "warn")]);
        Self { cluster, feed, _dir: dir }
    }
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn three_nodes_answer_as_a_distributed_worker_does() {
    let exchanges: Vec<Exchange> = serde_json::from_str(include_str!("exchanges.json")).unwrap();
    let worker = Worker::start(Broker::shared().bootstrap()).unwrap();
    let fixture = RestFixture::set();
    let mut differences = Differences::read();
    let url = fixture.feed.url("a");
    for (exchange, node) in exchanges.iter().zip(fixture.cluster.nodes.iter().cycle()) {
        let name = exchange.name();
        let recorded = exchange.recorded();
        // A worker rebalances after each change, and meanwhile refuses requests or returns stale state.
        let live = exchange.settled(&worker.address, UNREACHABLE_URL, &recorded, |answer| answer.status != 201);
        assert!(
            exchange.is_same(&recorded, &live),
            "{name}\nrecorded {recorded:?}\nworker {live:?}\n{}",
            worker.log_tail()
        );
        // A connector needs a moment to start. There is no point in waiting for a response that is known to differ.
        let settles = exchange.method == "GET" && !differences.expected(&name);
        let answer = exchange.settled(&node.connect, &url, &live, |answer| settles && answer.status == live.status);
        if !exchange.is_same(&live, &answer) {
            differences.seen(&name, &live, &answer);
        }
    }
    differences.assert_matches(exchanges.len(), exchanges.iter().filter(|exchange| !exchange.is_whole()).count());
}

#[test]
fn keys_are_described_as_connect_describes_them() {
    let recorded: Vec<Value> = serde_json::from_str(include_str!("definitions.json")).unwrap();
    let fixture = RestFixture::set();
    let config = json!({
        "connector.class": "io.conduktor.connect.websocket.WebSocketSourceConnector",
        "websocket.url": "http://x", "kafka.topic": "t", "name": "x", "transforms": "a", "transforms.a.type": "No",
    });
    let request = Request {
        method: "PUT",
        body: Some(config.to_string()),
        ..Request::get("/connector-plugins/WebSocketSource/config/validate")
    };
    let answer = http::send(&fixture.cluster.nodes[0].connect, &request).unwrap();
    let configs = answer.body["configs"].as_array().unwrap();
    let by_name: BTreeMap<&str, &Value> =
        configs.iter().map(|config| (config["definition"]["name"].as_str().unwrap(), config)).collect();
    let mut others = Vec::new();
    for definition in &recorded {
        let ours = by_name[definition["name"].as_str().unwrap()]["definition"].as_object().unwrap();
        let fields = definition.as_object().unwrap().iter().filter(|(field, value)| ours.get(*field) != Some(value));
        others.extend(fields.map(|(field, value)| format!("{field} of {}: {value}", definition["name"])));
    }
    assert!(others.is_empty(), "{others:#?}");
    let errors = |name: &str| by_name[name]["value"]["errors"].as_array().unwrap().len();
    assert_eq!((answer.status, errors("websocket.url"), errors("kafka.topic")), (200, 1, 0));
    let all: usize = by_name.keys().map(|name| errors(name)).sum();
    assert_eq!(answer.body["error_count"], all, "each error is attached to its key");
    assert!(all >= 2, "{}", answer.body);
}

#[test]
fn a_cluster_wide_log_level_reaches_every_node() {
    let fixture = RestFixture::set();
    let ask = |node: usize, method: &str, path: &str, body: Option<&str>| {
        let body = body.map(str::to_owned);
        let request = Request { method, body, ..Request::get(path) };
        http::send(&fixture.cluster.nodes[node].connect, &request).unwrap()
    };
    let levels = |logger: &str| {
        let path = format!("/admin/loggers/{logger}");
        [0, 1, 2].map(|node| ask(node, "GET", &path, None).body["level"].as_str().unwrap().to_owned())
    };
    let set = ask(1, "PUT", "/admin/loggers/twinfeed_node::feed?scope=cluster", Some(r#"{"level":"DEBUG"}"#));
    assert_eq!((set.status, levels("twinfeed_node::feed")), (204, ["DEBUG"; 3].map(str::to_owned)));
    let own = ask(0, "PUT", "/admin/loggers/twinfeed_node::raft?scope=worker", Some(r#"{"level":"ERROR"}"#));
    assert_eq!((own.status, levels("twinfeed_node::raft")), (200, ["ERROR", "WARN", "WARN"].map(str::to_owned)));
}
