//! Where sources and sinks continue: after altered offsets, a new connector of the same name, or a changed topic.

use std::{fs, process::Command};

use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions},
    client::DefaultClientContext,
    producer::Producer as _,
};
use serde_json::{Value, json};
use twinfeed_chaos::{
    broker::Broker,
    harness::{binary, delete_topic},
};

use super::{
    environment::{TIMEOUT, database, jdbc},
    fixture::Fixture,
};

fn file_sink(fixture: &Fixture) -> Value {
    json!({
        "connector.class": "org.apache.kafka.connect.file.FileStreamSinkConnector",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
        "file": fixture.path("out"),
        "topics": fixture.name("in"),
    })
}

#[test]
fn the_offsets_of_a_source_are_shown_altered_reset_and_kept_for_its_successor() {
    let fixture = Fixture::start(1);
    fs::write(fixture.path("in"), "ä\nb\n").unwrap();
    let config =
        json!({ "connector.class": "FileStreamSource", "file": fixture.path("in"), "topic": fixture.name("lines") });
    let offsets = ("source", "/offsets");
    let partition = json!({ "filename": fixture.path("in") });
    fixture.put("source", &config);
    fixture.wait_values("lines", &["ä", "b"]);
    let shown = fixture.rest("GET", offsets, None).body["offsets"].clone();
    assert_eq!(
        (shown.as_array().unwrap().len(), &shown[0]["partition"], &shown[0]["offset"]["position"]),
        (1, &partition, &json!(5))
    );

    let to = |position: i64| json!({ "offsets": [{ "partition": partition, "offset": { "position": position } }] });
    assert_eq!(fixture.rest("PATCH", offsets, Some(&to(3))).status, 400, "it is running");
    fixture.set("source", "stop");
    assert_eq!([-1, 3].map(|position| fixture.rest("PATCH", offsets, Some(&to(position))).status), [400, 200]);
    fixture.set("source", "resume");
    fixture.wait_values("lines", &["ä", "b", "b"]);

    assert_eq!(fixture.rest("DELETE", ("source", ""), None).status, 204);
    fs::write(fixture.path("in"), "ä\nb\nc\n").unwrap();
    fixture.put("source", &config);
    fixture.wait_values("lines", &["ä", "b", "b", "c"]);

    fixture.set("source", "stop");
    assert_eq!(fixture.rest("DELETE", offsets, None).status, 200);
    assert_eq!(fixture.rest("GET", offsets, None).body, json!({ "offsets": [] }));
    fixture.set("source", "resume");
    fixture.wait_values("lines", &["ä", "b", "b", "c", "ä", "b", "c"]);
}

#[test]
fn altered_offsets_of_a_sink_apply_once_and_a_reset_outlives_the_connector() {
    let fixture = Fixture::start(1);
    fixture.create_topic("in", &[]);
    fixture.produce("in", &["a", "b", "c"]);
    fixture.put("sink", &file_sink(&fixture));
    fixture.wait_file("out", "a\nb\nc\n");
    let offsets = ("sink", "/offsets");
    let partition = json!({ "kafka_topic": fixture.name("in"), "kafka_partition": 0 });
    let at = |offset: i64| json!({ "offsets": [{ "partition": partition, "offset": { "kafka_offset": offset } }] });
    fixture.wait_equal(&at(3), || fixture.rest("GET", offsets, None).body);

    fixture.set("sink", "stop");
    assert_eq!([-1, 4, 2].map(|offset| fixture.rest("PATCH", offsets, Some(&at(offset))).status), [400, 400, 200]);
    assert_eq!(fixture.rest("GET", offsets, None).body, at(2));
    fixture.set("sink", "resume");
    fixture.wait_file("out", "a\nb\nc\nc\n");
    assert!(fixture.rest("POST", ("sink", "/tasks/0/restart"), None).status < 300);
    fixture.produce("in", &["d"]);
    fixture.wait_file("out", "a\nb\nc\nc\nd\n");

    fixture.set("sink", "stop");
    assert_eq!(fixture.rest("DELETE", offsets, None).status, 200);
    assert_eq!(fixture.rest("GET", offsets, None).body, json!({ "offsets": [] }));
    assert_eq!(fixture.rest("DELETE", ("sink", ""), None).status, 204);
    fixture.put("sink", &file_sink(&fixture));
    fixture.wait_file("out", "a\nb\nc\nc\nd\na\nb\nc\nd\n");
}

#[test]
fn a_sink_waits_for_its_topic_and_reads_a_recreated_one_from_its_start() {
    let fixture = Fixture::start(1);
    fixture.put("sink", &file_sink(&fixture));
    fixture.wait_message("sink", "does not exist yet");
    fixture.create_topic("in", &[]);
    fixture.produce("in", &["a", "b"]);
    fixture.wait_file("out", "a\nb\n");

    fixture.set("sink", "pause");
    delete_topic(Broker::shared().bootstrap(), &fixture.name("in")).unwrap();
    fixture.create_topic("in", &[]);
    // More records than before, so the offsets alone do not show that it is another topic.
    fixture.produce("in", &["x", "y", "z"]);
    fixture.set("sink", "resume");
    fixture.wait_file("out", "a\nb\nx\ny\nz\n");
}

#[test]
fn wsctl_alters_offsets_in_the_format_that_it_prints_and_resets_them() {
    let fixture = Fixture::start(1);
    let offsets = |arguments: &[&str]| {
        let mut wsctl = Command::new(binary("wsctl").unwrap());
        wsctl.args([
            "--endpoints",
            &fixture.cluster.nodes[0].admin,
            "--no-input",
            "connector",
            "offsets",
            &fixture.name("sink"),
        ]);
        let output = wsctl.args(arguments).output().unwrap();
        if output.status.success() {
            Ok(String::from_utf8(output.stdout).unwrap())
        } else {
            Err(String::from_utf8(output.stderr).unwrap())
        }
    };
    fixture.create_topic("in", &[]);
    fixture.produce("in", &["a"]);
    fixture.put("sink", &file_sink(&fixture));
    fixture.wait_equal(&true, || offsets(&["-o", "json"]).unwrap().contains("kafka_offset"));
    let saved = fixture.path("offsets.json");
    fs::write(&saved, offsets(&["-o", "json"]).unwrap()).unwrap();
    fixture.produce("in", &["b"]);
    fixture.wait_file("out", "a\nb\n");
    let refusal = offsets(&["--alter", &saved, "--yes"]).unwrap_err();
    assert!(refusal.to_lowercase().contains("stop"), "{refusal}");

    for (change, expected) in
        [(&["--alter", &saved, "--yes"][..], "a\nb\nb\n"), (&["--reset", "--yes"], "a\nb\nb\na\nb\n")]
    {
        fixture.set("sink", "stop");
        assert!(offsets(&["--reset"]).unwrap_err().contains("--yes"));
        offsets(change).unwrap();
        fixture.set("sink", "resume");
        fixture.wait_file("out", expected);
    }
}

#[test]
fn a_recreated_topic_is_recognised_by_a_marker_in_place_of_the_last_record() {
    let fixture = Fixture::start(1);
    fixture.create_topic("in", &[]);
    fixture.produce("in", &["a", "b"]);
    fixture.put("sink", &file_sink(&fixture));
    fixture.wait_file("out", "a\nb\n");
    fixture.set("sink", "stop");
    delete_topic(Broker::shared().bootstrap(), &fixture.name("in")).unwrap();
    fixture.create_topic("in", &[]);
    for value in ["x", "y"] {
        fixture.begin_transaction("in", &[value]).commit_transaction(TIMEOUT).unwrap();
    }
    fixture.set("sink", "resume");
    fixture.wait_file("out", "a\nb\nx\ny\n");
}

#[test]
fn an_offset_within_an_open_transaction_repeats_nothing_and_the_group_ends_without_lag() {
    let fixture = Fixture::start(1);
    fixture.create_topic("in", &[]);
    fixture.produce("in", &["a"]);
    let open = fixture.begin_transaction("in", &["b", "c"]);
    fixture.set_group_offset("sink", "in", 2);
    fixture.put("sink", &file_sink(&fixture));
    fixture.event("task.started");
    open.commit_transaction(TIMEOUT).unwrap();
    fixture.wait_file("out", "c\n");
    // After the transaction's marker.
    fixture.wait_equal(&4, || {
        fixture.rest("GET", ("sink", "/offsets"), None).body["offsets"][0]["offset"]["kafka_offset"].clone()
    });
}

#[test]
fn a_running_sink_never_overwrites_an_offset_that_was_set_in_its_group() {
    let fixture = Fixture::start(1);
    fixture.create_topic("in", &[]);
    fixture.produce("in", &["a", "b"]);
    fixture.put("sink", &file_sink(&fixture));
    fixture.wait_file("out", "a\nb\n");
    fixture.wait_equal(&2, || {
        fixture.rest("GET", ("sink", "/offsets"), None).body["offsets"][0]["offset"]["kafka_offset"].clone()
    });
    fixture.set_group_offset("sink", "in", 1);
    assert!(fixture.rest("POST", ("sink", "/tasks/0/restart"), None).status < 300);
    fixture.wait_file("out", "a\nb\nb\n");
}

/// Deletes all records of a topic, as its retention would.
fn expire(topic: &str) {
    let admin: AdminClient<DefaultClientContext> =
        ClientConfig::new().set("bootstrap.servers", Broker::shared().bootstrap()).create().unwrap();
    let mut ends = TopicPartitionList::new();
    ends.add_partition_offset(topic, 0, Offset::End).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(admin.delete_records(&ends, &AdminOptions::new())).unwrap().elements()[0].error().unwrap();
}

#[test]
fn a_source_warns_of_offsets_that_can_expire_and_reports_only_those_that_have() {
    let fixture = Fixture::start(1);
    let database = database();
    let table = |name: &str| {
        database.sql(&format!("create table {name} (id serial primary key); insert into {name} values (1)"))
    };
    let wait_records = |counts: [usize; 3]| {
        fixture.wait_equal(&counts, || ["quiet", "busy", "fresh"].map(|it| fixture.records(it).len()))
    };
    let gaps = || fixture.cluster.events(&fixture.name("source"), "gap");
    fixture.create_topic("offsets", &[("cleanup.policy", "compact,delete")]);
    let keys = json!({
        "mode": "incrementing", "poll.interval.ms": "200", "topic.prefix": fixture.name(""), "offsets.storage.topic": fixture.name("offsets"),
    });
    table("quiet");
    table("busy");
    fixture.put("source", &jdbc("Source", &database, &keys));
    fixture.wait_message("source", "retention can delete the offsets");
    fixture.wait_equal(&2, || fixture.status("source").records_committed);

    expire(&fixture.name("offsets"));
    database.sql("insert into busy values (2)");
    fixture.wait_equal(&2, || fixture.records("busy").len());
    fixture.set("source", "stop");
    table("fresh");
    fixture.set("source", "resume");
    wait_records([2, 2, 1]);
    assert!(fixture.event("gap").contains("public.quiet") && gaps().len() == 1, "{:?}", gaps());

    fixture.set("source", "stop");
    assert_eq!(fixture.rest("DELETE", ("source", "/offsets"), None).status, 200);
    fixture.set("source", "resume");
    wait_records([3, 4, 2]);
    assert_eq!(gaps().len(), 1, "a reset is no loss");
}

#[test]
fn a_quiet_connector_shows_its_topics_after_a_restart() {
    let mut fixture = Fixture::start(1);
    let database = database();
    database.sql(
        "create table a (id serial primary key); insert into a values (1); create table empty (id serial primary key)",
    );
    fs::write(fixture.path("in"), "line\n").unwrap();
    let routed = json!({
        "mode": "incrementing", "transforms": "r", "transforms.r.type": "org.apache.kafka.connect.transforms.RegexRouter",
        "transforms.r.regex": "(.+)", "transforms.r.replacement": fixture.name("$1"),
    });
    fixture.put("table", &jdbc("Source", &database, &routed));
    fixture.put(
        "file",
        &json!({ "connector.class": "FileStreamSource", "file": fixture.path("in"), "topic": fixture.name("in") }),
    );
    fixture.put("sink", &file_sink(&fixture));
    let wait_topics = |fixture: &Fixture| {
        for (name, topic) in [("table", "a"), ("file", "in"), ("sink", "in")] {
            let expected = json!({ fixture.name(name): { "topics": [fixture.name(topic)] } });
            fixture.wait_equal(&expected, || fixture.rest("GET", (name, "/topics"), None).body);
        }
    };
    wait_topics(&fixture);
    fixture.cluster.kill("n1").unwrap();
    fixture.cluster.start_node("n1").unwrap();
    fixture.cluster.wait_answering("n1").unwrap();
    wait_topics(&fixture);
    assert_eq!(fixture.status("table").records_committed, 0);
}
