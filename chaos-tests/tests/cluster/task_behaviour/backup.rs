//! A cluster with a stream, a JDBC source and a JDBC sink is backed up, and restored into new nodes.

use std::{fs, net::Ipv4Addr};

use serde_json::{Value, json};
use twinfeed_chaos::{
    broker::Broker,
    harness::{Feed, FeedOptions, Verifier, delete_topic},
    testing::TestCluster,
};
use twinfeed_test_databases::Database;

use super::environment::{Environment, TIMEOUT, database, jdbc};

const KEY: &str = "0123456789abcdef0123456789abcdef";
/// A frame is stamped when it is read, not when it is sent.
const GAP_SLACK_MS: u64 = 250;
const FEED_TOKEN: &str = "the-feeds-secret";

/// One Twinfeed cluster, and the admin token that it takes.
struct Site(TestCluster, Option<String>);

impl Site {
    fn start(nodes: usize, key: &str) -> Self {
        Self(TestCluster::start_with(nodes, &[("TWINFEED_SECRETS__BACKUP_KEY", key)]), None)
    }

    #[track_caller]
    fn run(&self, arguments: &str, code: i32) -> String {
        let ended = self.0.wsctl("n1", self.1.as_deref(), arguments).unwrap();
        assert_eq!(ended.0, code, "{:#}", self.0.explain(anyhow::anyhow!("{arguments}: {}", ended.1)));
        ended.1
    }

    fn create_token(&self, name: &str, options: &str) -> String {
        self.run(&format!("token create {name} {options} --out {name}.token"), 0);
        fs::read_to_string(self.0.dir().join(format!("{name}.token"))).unwrap().trim().to_owned()
    }

    /// Returns all that the API shows of the connectors and tokens, apart from their status and Raft position.
    fn contents(&self) -> (Vec<Value>, String) {
        let listed: Value = self.run("-q connector ls -o json", 0).parse().unwrap();
        let mut connectors = listed.get("items").unwrap_or(&listed).as_array().unwrap().clone();
        for connector in &mut connectors {
            connector.as_object_mut().unwrap().retain(|key, _| !["status", "etag", "revision"].contains(&key.as_str()));
        }
        (connectors, self.run("token ls -o json", 0) + &self.run("connector export", 0))
    }
}

/// The source copies the table `events` to a topic, and the sink inserts that into `copies`.
fn table_to_table(environment: &Environment, database: &Database) -> [Value; 2] {
    database.sql("create table events (id bigserial primary key); create table copies (id bigint)");
    let json = "org.apache.kafka.connect.json.JsonConverter";
    let source = json!({
        "name": environment.name("source"), "mode": "incrementing", "table.whitelist": "events", "poll.interval.ms": "20",
        "topic.prefix": environment.name(""), "value.converter": json, "offsets.storage.topic": environment.name("offsets"),
    });
    let sink = json!({
        "name": environment.name("sink"), "topics": environment.name("events"), "table.name.format": "copies", "value.converter": json,
    });
    [jdbc("Source", database, &source), jdbc("Sink", database, &sink)]
}

fn insert_and_expect(environment: &Environment, database: &Database, total: u64) {
    database.sql("insert into events select from generate_series(1, 100)");
    environment
        .wait_equal(&format!("{total}|{total}"), || database.sql("select count(*), count(distinct id) from copies"));
}

fn restore(is_old_cluster_alive: bool) {
    let environment = Environment::new();
    let database = database();
    let mut old = Site::start(3, KEY);
    let options = FeedOptions { rate: Some(100), ..FeedOptions::default() };
    let feed = Feed::start(environment.files.path(), Ipv4Addr::LOCALHOST.into(), &options).unwrap();
    feed.require_token(FEED_TOKEN).unwrap();
    let mut stream = feed.connector(&environment.name("feed"));
    stream.push(("websocket.auth.token", FEED_TOKEN.to_owned()));
    old.0.admin.create("feed", &stream).unwrap();
    old.0.admin.create_stopped("stopped", 1_000).unwrap();
    let definitions = environment.path("connectors.json");
    let file = environment.path("backup");
    fs::write(&definitions, json!(table_to_table(&environment, &database)).to_string()).unwrap();
    old.run(&format!("apply -f {definitions}"), 0);
    old.0.wait_redundant("feed").unwrap();
    insert_and_expect(&environment, &database, 100);
    old.1 = Some(old.create_token("ann", "--role admin"));
    let revoked = old.create_token("bob", "--role read --connectors a-* --expires 9d");
    old.run("token revoke bob --yes", 0);
    assert!(old.run(&format!("cluster backup {file}"), 0).contains("4 connectors and 2 tokens"));
    let contents = old.contents();
    insert_and_expect(&environment, &database, 200);
    if !is_old_cluster_alive {
        ["n1", "n2", "n3"].iter().for_each(|name| old.0.kill(name).unwrap());
    }

    let mut new = Site::start(3, &format!("a-newer-key-{KEY}\n{KEY}"));
    assert!(
        new.run(&format!("cluster restore {file} --dry-run"), 0).contains("would restore 4 connectors and 2 tokens")
    );
    assert!(new.run(&format!("cluster restore {file} --yes"), 0).contains("restored 4 connectors and 2 tokens"));
    for refused in [None, Some(revoked), old.1.clone()] {
        new.1 = refused;
        new.run("whoami --timeout 1m", if new.1 == old.1 { 0 } else { 6 });
    }
    assert_eq!(new.contents(), contents);
    new.run("wait connector/feed --for=redundant", 0);
    environment.wait_equal(&true, || new.run("events --connector feed", 0).contains(" gap "));
    if is_old_cluster_alive {
        old.run("wait connector/feed --for=state=FAILED", 0);
    }
    for total in [300, 400] {
        insert_and_expect(&environment, &database, total);
    }
    if is_old_cluster_alive {
        let describe = format!("connector describe {}", environment.name("source"));
        environment.wait_equal(&true, || old.run(&describe, 0).contains("has taken over the offsets"));
    }
    assert!(new.run(&format!("cluster restore {file} --yes"), 0).contains("restored 0 connectors and 0 tokens"));
    insert_and_expect(&environment, &database, 500);

    check_stream(&new, &feed, &environment.name("feed"), is_old_cluster_alive);
}

/// Checks that a reported gap covers every missing message, and that the old cluster wrote nothing after the new one.
fn check_stream(new: &Site, feed: &Feed, topic: &str, is_old_cluster_alive: bool) {
    feed.finish().unwrap();
    let verifier = Verifier::start_with(new.0.dir(), Broker::shared().bootstrap(), topic, feed, &["--idle-ms", "3000"]);
    let report = verifier.unwrap().verdict(TIMEOUT).unwrap();
    let events = new.run("-q events -o jsonl", 0);
    let gap = |event: Value| {
        let bound = |name: &str| event["attributes"][name].as_str()?.parse::<u64>().ok();
        (event["kind"] == "gap").then_some(bound("from_ms")? - GAP_SLACK_MS..=bound("to_ms")? + GAP_SLACK_MS)
    };
    let gaps: Vec<_> = events.lines().filter_map(|line| gap(line.parse().ok()?)).collect();
    for missing in &report.missing {
        assert!(
            gaps.iter().any(|gap| gap.contains(&missing.from_ms) && gap.contains(&missing.to_ms)),
            "{missing:?}: {gaps:?}"
        );
    }
    assert!(report.written > 0 && report.zombies == 0, "{report:?}");
    // A living cluster fences the new one in turn, until that has committed a record.
    assert!(is_old_cluster_alive || (report.duplicated == 0 && !report.missing.is_empty()), "{report:?}");
}

#[test]
fn after_the_loss_of_every_node_everything_is_back_and_tables_continue_exactly_once() {
    restore(false);
}

#[test]
#[ignore = "runs in `./dev test ci`"]
fn a_restore_fences_the_old_cluster_if_it_still_runs() {
    restore(true);
}

#[test]
fn a_source_whose_offsets_are_lost_continues_from_those_in_the_backup() {
    let environment = Environment::new();
    let database = database();
    let old = Site::start(1, KEY);
    let definitions = environment.path("connectors.json");
    let file = environment.path("backup");
    fs::write(&definitions, json!(table_to_table(&environment, &database)).to_string()).unwrap();
    old.run(&format!("apply -f {definitions}"), 0);
    insert_and_expect(&environment, &database, 100);
    old.run(&format!("cluster backup {file}"), 0);
    drop(old);
    delete_topic(Broker::shared().bootstrap(), &environment.name("offsets")).unwrap();
    let new = Site::start(1, KEY);
    assert!(new.run(&format!("cluster restore {file} --yes"), 0).contains("Kafka had no offsets"));
    insert_and_expect(&environment, &database, 200);
}

#[test]
fn a_restore_that_would_go_wrong_is_refused_and_changes_nothing() {
    let first = Site::start(1, KEY);
    let second = Site::start(1, &format!("another-{KEY}\n{KEY}"));
    let keyless = Site::start(1, "");
    assert!(keyless.run("cluster backup file", 5).contains("secrets.backup_key"));
    let file = first.0.dir().join("backup").display().to_string();
    second.0.admin.create_stopped("own", 100).unwrap();
    second.run(&format!("cluster backup {file}"), 0);
    assert!(first.run(&format!("cluster restore {file} --yes"), 5).contains("a key that is not in"));
    first.run(&format!("cluster backup {file}"), 0);
    let before = second.contents();
    assert!(second.run(&format!("cluster restore {file} --yes"), 5).contains("this one has connectors"));
    assert!(second.run("cluster restore n1.toml --yes", 5).contains("not written by"));
    assert!(second.run("cluster backup absent/file", 2).contains("cannot write absent/file"));
    assert_eq!(second.contents(), before);
}
