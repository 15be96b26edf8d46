//! A token of one team reaches no topic of another, and its reads of messages are audited.

use std::{collections::BTreeSet, fs, time::Duration};

use serde_json::{Value, json};
use twinfeed_chaos::harness::http::{self, HttpResponse, Request};

use super::{
    environment::{database, jdbc},
    fixture::Fixture,
};
use crate::providers::provider::{Provider, Ticker};

const ROOT: &str = "root-token-0123456789abcdef0123456789";
const REFUSED: &str = "does not allow connector team-";
const TRANSFORMS: &str = "org.apache.kafka.connect.transforms";
/// The keys with "topic" in their names that give no access to one.
const HARMLESS: [&str; 5] = [
    "topic.creation.",
    "twinfeed.topic.create",
    "twinfeed.topic.field",
    "topics.to.tables",
    "errors.deadletterqueue.topic.replication",
];

/// A node, and a token for the connectors `team-*`.
struct Team {
    fixture: Fixture,
    token: String,
}

impl Team {
    fn start() -> Self {
        let mut fixture = Fixture::start(1);
        Self::restart_with(&mut fixture, &format!("[access]\nroot_token = {ROOT:?}"));
        let (_, printed) = fixture
            .cluster
            .wsctl("n1", Some(ROOT), "token create team --role operate --connectors team-* --quiet")
            .unwrap();
        Self { token: printed.split_whitespace().next().unwrap().to_owned(), fixture }
    }

    fn restart_with(fixture: &mut Fixture, table: &str) {
        let file = fixture.cluster.dir().join("n1.toml");
        fs::write(&file, format!("{}\n{table}\n", fs::read_to_string(&file).unwrap())).unwrap();
        fixture.cluster.kill("n1").unwrap();
        fixture.cluster.start_node("n1").unwrap();
        fixture.wait_equal(&0, || fixture.cluster.wsctl("n1", Some(ROOT), "connector ls").unwrap().0);
    }

    /// Limits the team to the topics `own*`, and lets it write to `drop`.
    fn limit(&mut self) {
        let [own, drop] = ["own*", "drop"].map(|topic| self.fixture.name(topic));
        let table = format!("[topics]\nread = ['team-*={own},twinfeed-*']\nwrite = ['team-*={own},{drop},twinfeed-*']");
        Self::restart_with(&mut self.fixture, &table);
    }

    fn http(&self, method: &str, path: &str, body: Option<&Value>) -> HttpResponse {
        let headers = [("authorization", &*format!("Bearer {}", self.token))];
        let request = Request { method, body: body.map(Value::to_string), headers: &headers, ..Request::get(path) };
        http::send(&self.fixture.cluster.nodes[0].connect, &request).unwrap()
    }

    fn wsctl(&self, arguments: &str) -> (i32, String) {
        self.fixture.cluster.wsctl("n1", Some(&self.token), arguments).unwrap()
    }

    fn create(&self, name: &str, config: &Value, state: &str) {
        let response =
            self.http("POST", "/connectors", Some(&json!({ "name": name, "config": config, "initial_state": state })));
        assert_eq!(response.status, 201, "{response:?}");
    }

    /// Returns the values that the status page shows as a connector's `records` or `dead-letters`.
    fn view(&self, name: &str, view: &str) -> Vec<Value> {
        let response = self.http("GET", &format!("/ui/api/streams/{name}/{view}"), None);
        assert_eq!(response.status, 200, "{response:?}");
        response.body["records"].as_array().unwrap().iter().map(|record| record["value"].clone()).collect()
    }

    fn wait_status(&self, name: &str, text: &str) {
        self.fixture.wait_equal(&text, || {
            let status = self.http("GET", &format!("/connectors/{name}/status"), None).body.to_string()
                + &self.wsctl(&format!("connector describe {name}")).1;
            if status.contains(text) { text.to_owned() } else { status }
        });
    }

    /// Returns a configuration of each class for this topic, the sources first.
    fn classes(&self, topic: &str) -> [Value; 5] {
        let (url, topic) = ("jdbc:postgresql://127.0.0.1:9/d", self.fixture.name(topic));
        [
            json!({"connector.class": "WebSocketSource", "websocket.url": "ws://127.0.0.1:9/", "kafka.topic": topic}),
            json!({"connector.class": "FileStreamSource", "file": self.fixture.path("in"), "topic": topic}),
            json!({"connector.class": "JdbcSource", "connection.url": url, "mode": "bulk", "query": "SELECT 1", "topic.prefix": topic}),
            json!({"connector.class": "FileStreamSink", "file": self.fixture.path("out"), "topics": topic}),
            json!({"connector.class": "JdbcSink", "connection.url": url, "topics": topic}),
        ]
    }

    /// Expects every API to refuse this configuration for the connector `name`, and for a new one.
    fn assert_refused(&self, name: &str, config: &Value) {
        let class = config["connector.class"].as_str().unwrap();
        for (method, path, body) in [
            (
                "POST",
                "/connectors".to_owned(),
                json!({ "name": "team-new", "config": config, "initial_state": "STOPPED" }),
            ),
            ("PUT", format!("/connectors/{name}/config"), config.clone()),
            ("PATCH", format!("/connectors/{name}/config"), config.clone()),
            ("PUT", format!("/connector-plugins/{class}/config/validate"), with(config, &json!({ "name": name }))),
            (
                "POST",
                format!("/ui/api/streams/{name}/config"),
                json!({ "config": config, "etag": "", "is_dry_run": false }),
            ),
        ] {
            let response = self.http(method, &path, Some(&body));
            let is_refused = response.status == 400 || path.ends_with("validate");
            assert!(
                is_refused && response.body.to_string().contains(REFUSED),
                "{method} {path} {config}: {response:?}"
            );
        }
        for (name, command) in [(name, "apply -f"), ("team-new", "connector create --from-file")] {
            let file = self.fixture.path("c.json");
            fs::write(&file, json!({ "name": name, "config": config }).to_string()).unwrap();
            let (code, printed) = self.wsctl(&format!("{command} {file}"));
            assert!(code != 0 && printed.contains(REFUSED), "{command} {config}: {printed}");
        }
    }
}

fn with(config: &Value, keys: &Value) -> Value {
    Value::Object([config, keys].into_iter().flat_map(|it| it.as_object().unwrap().clone()).collect())
}

fn routed_to(topic: &str) -> Value {
    json!({"transforms": "r", "transforms.r.type": format!("{TRANSFORMS}.RegexRouter"), "transforms.r.regex": ".+", "transforms.r.replacement": topic})
}

fn dead_letters(topic: &str) -> Value {
    json!({ "errors.tolerance": "all", "errors.deadletterqueue.topic.name": topic })
}

/// Returns the settings in which a key gives access to a topic. A new key is expected to do so, unless it is harmless.
fn uses_of(key: &str, class: &str, topic: &str) -> Vec<Value> {
    match key {
        "transforms" if class.ends_with("Source") => vec![
            routed_to(topic),
            json!({ key: "r", "transforms.r.type": format!("{TRANSFORMS}.TimestampRouter"), "transforms.r.topic.format": topic.to_owned() + "${timestamp}" }),
        ],
        "errors.deadletterqueue.topic.name" => vec![dead_letters(topic)],
        "twinfeed.topic.values" => {
            vec![json!({ "twinfeed.topic.field": "/s", key: json!({ "a": topic }).to_string() })]
        }
        // A feed ignores it.
        "offsets.storage.topic" if class == "WebSocketSource" => Vec::new(),
        // A pattern is accepted, and matches only what is allowed.
        "topics.regex" => Vec::new(),
        _ if !key.contains("topic") || HARMLESS.iter().any(|it| key.starts_with(it)) => Vec::new(),
        _ => vec![json!({ key: topic })],
    }
}

#[test]
fn no_key_of_any_class_names_a_forbidden_topic_through_any_api() {
    let mut team = Team::start();
    team.limit();
    let mut tried = BTreeSet::new();
    for (number, base) in team.classes("own").iter().enumerate() {
        let (name, class) = (format!("team-{number}"), base["connector.class"].as_str().unwrap());
        team.create(&name, base, "STOPPED");
        let validate = |config: &Value| {
            let named = with(config, &json!({ "name": name }));
            team.http("PUT", &format!("/connector-plugins/{class}/config/validate"), Some(&named)).body
        };
        for key in
            validate(base)["configs"].as_array().unwrap().iter().map(|it| it["definition"]["name"].as_str().unwrap())
        {
            let uses = |topic: &str| uses_of(key, class, topic).into_iter().map(|keys| with(base, &keys));
            uses(&team.fixture.name("own2"))
                .for_each(|config| assert_eq!(validate(&config)["error_count"], 0, "{config}"));
            for config in ["other", "twinfeed-offsets-a", "twinfeed-checkpoints-a"].into_iter().flat_map(uses) {
                team.assert_refused(&name, &config);
                tried.insert(key.to_owned());
            }
        }
    }
    assert!(tried.len() >= 9, "{tried:?}");
    team.assert_refused("team-2", &with(&team.classes("other")[2], &json!({ "query": "" })));
    team.assert_refused("team-3", &team.classes("drop")[3]);
}

#[test]
fn a_limit_holds_for_stored_connectors_patterns_and_tables() {
    let mut team = Team::start();
    for topic in ["own", "other", "drop"] {
        team.fixture.create_topic(topic, &[]);
        team.fixture.produce(topic, &[topic]);
    }
    fs::write(team.fixture.path("in"), "line\n").unwrap();
    let names = [0, 1, 2, 3, 4].map(|number| format!("team-{number}"));
    names.iter().zip(team.classes("other")).for_each(|(name, config)| team.create(name, &config, "STOPPED"));
    assert_eq!(team.view("team-3", "records"), ["other"], "without `topics.read`, a sink may read every topic");
    team.limit();
    for path in ["/ui/api/streams/team-3/records", "/connectors/team-3/offsets"] {
        assert!(team.http("GET", path, None).body.to_string().contains(REFUSED), "{path}");
    }
    for name in &names {
        assert_eq!(team.http("PUT", &format!("/connectors/{name}/resume"), None).status, 202);
        team.wait_status(name, REFUSED);
    }

    let fixture = &team.fixture;
    let sink = with(&team.classes("")[3], &dead_letters(&fixture.name("drop")));
    let sink = |pattern| with(&sink, &json!({ "topics": "", "topics.regex": fixture.name(pattern) }));
    team.create("team-literal", &sink("other"), "STOPPED");
    assert_eq!(["records", "dead-letters"].map(|view| team.view("team-literal", view).len()), [0, 0]);
    team.create("team-pattern", &sink("o.*"), "RUNNING");
    team.wait_status("team-pattern", "they are not read");
    fixture.wait_file("out", "own\n");

    let database = database();
    database.sql("create table other (id int); insert into other values (1)");
    let tables = jdbc("Source", &database, &json!({ "mode": "bulk", "topic.prefix": fixture.name("") }));
    for (name, config) in [("team-routed", with(&tables, &routed_to(&fixture.name("other")))), ("team-table", tables)] {
        team.create(name, &config, "RUNNING");
        team.wait_status(name, "topics.write does not allow");
    }
    fixture.wait_values("other", &["other"]);
}

#[test]
fn a_source_shows_only_its_own_records() {
    let team = Team::start();
    let fixture = &team.fixture;
    for topic in ["shared", "dead"] {
        fixture.create_topic(topic, &[("max.message.bytes", if topic == "dead" { "100000" } else { "10000" })]);
        fixture.produce(topic, &["theirs"]);
    }
    for (number, config) in team.classes("shared")[..3].iter().enumerate() {
        let name = format!("team-{number}");
        team.create(&name, &with(config, &dead_letters(&fixture.name("dead"))), "STOPPED");
        assert_eq!(["records", "dead-letters"].map(|view| team.view(&name, view).len()), [0, 0], "{config}");
    }
    fs::write(fixture.path("in"), format!("a\n{}\nb\n", "x".repeat(20_000))).unwrap();
    team.http("PUT", "/connectors/team-1/resume", None);
    fixture.wait_values("shared", &["theirs", "a", "b"]);
    fixture.produce("shared", &["theirs"]);
    team.http("PUT", "/connectors/team-1/stop", None);
    fixture.wait_equal(&["b", "a"], || team.view("team-1", "records"));
    fixture.wait_equal(&1, || team.view("team-1", "dead-letters").len());
    assert_eq!(team.view("team-2", "records").len(), 0);
}

#[test]
fn a_read_of_messages_is_audited_and_a_refused_dry_run_is_no_change() {
    let team = Team::start();
    let provider = Provider::start(|_, _| ("404 Not Found", String::new()));
    let feed = json!({ "websocket.url": provider.feed.url(""), "twinfeed.redundancy": "single" });
    team.create("team-0", &with(&team.classes("own")[0], &feed), "RUNNING");
    let _ticker = Ticker::start(Duration::from_millis(50), move |n| provider.publish(n.to_string(), false));
    assert_eq!(team.wsctl("wait connector/team-0 --for=state=RUNNING --timeout 90s").0, 0);
    for command in
        ["create team-0 --url ws://127.0.0.1:9/ --topic /", "create team-0 --url ws://127.0.0.1:9/ --topic t"]
    {
        let (code, printed) = team.wsctl(&format!("connector {command} --dry-run"));
        assert!(code != 0 && !printed.contains("Usage"), "{printed}");
    }
    team.view("team-0", "records");
    assert_eq!(team.wsctl("connector tap team-0 -n 1").0, 0);
    team.fixture.wait_equal(&[1, 2], || {
        let (_, printed) = team.fixture.cluster.wsctl("n1", Some(ROOT), "events --audit").unwrap();
        ["audit.change", "audit.read"]
            .map(|kind| printed.lines().filter(|it| it.contains(kind) && it.contains("team-0")).count())
    });
}
