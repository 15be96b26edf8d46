//! Configurations as people have them in Kafka Connect, and the changes that they make to them.

use std::fs;

use serde_json::{Value, json};

use super::{
    environment::{database, jdbc},
    fixture::Fixture,
};

const TRANSFORMS: &str = "org.apache.kafka.connect.transforms";

/// Returns the exit code and the output of `wsctl apply --dry-run`.
fn dry_run(fixture: &Fixture, connector: &str, config: &Value) -> (i32, String) {
    let path = fixture.path("connector.json");
    fs::write(&path, json!({ "name": fixture.name(connector), "config": config }).to_string()).unwrap();
    fixture.cluster.wsctl(&fixture.cluster.nodes[0].name, None, &format!("apply --dry-run -f {path}")).unwrap()
}

fn with(config: &Value, keys: &Value) -> Value {
    let mut config = config.clone();
    config.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    config
}

#[test]
fn a_stray_key_is_a_warning_and_a_near_miss_is_an_error() {
    let (fixture, database) = (Fixture::start(1), database());
    let sink = jdbc("Sink", &database, &json!({ "topics": "t", "table.name.format": "t" }));
    let mut wrong = Vec::new();
    for (key, is_accepted) in [
        ("connection.driver_class", true),
        ("connection.pool.min_size", true),
        ("connection.username", true),
        ("topic", true),
        ("table.name", true),
        ("trim.sensitive.logs", true),
        ("errors.deadletterqueue.topic.partitions", true),
        ("consumer.override.send.buffer.bytes", true),
        ("producer.override.schema.registry.url", true),
        ("admin.override.request.timeout.ms", true),
        ("connection.pasword", false),
        ("connection.ssl.mode", false),
        ("insert.mod", false),
        ("delete.enable", false),
        ("consumer.override.auto.offset.rest", false),
        ("twinfeed.anything", false),
    ] {
        let (code, printed) = dry_run(&fixture, "sink", &with(&sink, &json!({ key: "1" })));
        wrong.extend(((code == 0) != is_accepted || !printed.contains(key)).then_some((key, printed)));
    }
    assert_eq!(wrong, []);
}

#[test]
fn a_table_whose_name_cannot_be_a_topic_is_named_with_the_remedy() {
    let (fixture, database) = (Fixture::start(1), database());
    database.sql(r#"create table "order items" (id serial primary key); insert into "order items" default values"#);
    let source = jdbc("Source", &database, &json!({ "mode": "incrementing", "topic.prefix": fixture.name("") }));
    fixture.put("source", &source);
    fixture.wait_message(
        "source",
        &format!(r#"table "order items" cannot be written to the topic "{}""#, fixture.name("order items")),
    );
    let message = fixture.status("source").message;
    assert!(message.contains("RegexRouter") && !message.contains("errors.tolerance"), "{message}");
    let router = json!({
        "transforms": "route", "transforms.route.type": format!("{TRANSFORMS}.RegexRouter"),
        "transforms.route.regex": "(.*) (.*)", "transforms.route.replacement": "$1_$2",
    });
    fixture.put("source", &with(&source, &router));
    fixture.wait_equal(&1, || fixture.records("order_items").len());
}

#[test]
fn a_change_that_writes_rows_again_is_announced_and_reported() {
    let (fixture, database) = (Fixture::start(1), database());
    database.sql("create table t (id serial primary key, n int not null, at timestamp not null); insert into t values (1, 1, '2024-01-01')");
    let source = jdbc(
        "Source",
        &database,
        &json!({ "mode": "incrementing", "topic.prefix": fixture.name(""), "poll.interval.ms": "100" }),
    );
    fixture.put("source", &source);
    fixture.wait_equal(&1, || fixture.records("t").len());
    let by_time = json!({ "mode": "timestamp", "timestamp.column.name": "at" });
    for (keys, warning) in [
        (&by_time, Some("! mode: the former mode's offsets do not apply, so all rows are written again")),
        (&json!({ "mode": "bulk" }), Some("! mode: all rows are written again, at every poll")),
        (&json!({ "incrementing.column.name": "n" }), Some("rows can be repeated or skipped")),
        (&json!({ "topic.prefix": "other-" }), Some("only the rows after them are written")),
        (&json!({ "mode": "INCREMENTING", "poll.interval.ms": "200" }), None),
    ] {
        let (_, printed) = dry_run(&fixture, "source", &with(&source, keys));
        let is_as_expected = warning.map_or(!printed.contains("alter its offsets"), |it| printed.contains(it));
        assert!(is_as_expected, "{keys}: {printed}");
    }
    fixture.put("source", &with(&source, &by_time));
    let notice = fixture.event("task.notice");
    assert!(notice.contains("public.t is read from the start, and its rows are written again"), "{notice}");
    fixture.wait_equal(&2, || fixture.records("t").len());
}

#[test]
fn a_null_of_a_change_event_stays_null_unless_the_sink_asks_for_defaults() {
    let (fixture, database) = (Fixture::start(1), database());
    let row = |field: &str| {
        let columns = json!([{ "field": "id", "type": "int32" }, { "field": "n", "type": "int32", "optional": true, "default": 7 }]);
        json!({ "field": field, "type": "struct", "optional": true, "fields": columns })
    };
    let schema = json!({ "type": "struct", "name": "cdc.t.Envelope", "fields": [row("before"), row("after")] });
    fixture.create_topic("cdc", &[]);
    fixture.produce("cdc", &[&format!(r#"{{"schema":{schema},"payload":{{"after":{{"id":1,"n":null}}}}}}"#)]);
    for (table, keys, expected) in [
        ("plain", json!({}), "1|t"),
        (
            "renaming",
            json!({ "transforms": "unwrap,rename", "transforms.rename.type": format!("{TRANSFORMS}.ReplaceField$Value") }),
            "1|t",
        ),
        ("defaults", json!({ "replace.null.with.default": "true" }), "1|f"),
    ] {
        database.sql(&format!("create table {table} (id int primary key, n int default 7)"));
        let sink = json!({
            "topics": fixture.name("cdc"), "table.name.format": table,
            "transforms": "unwrap", "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState",
        });
        fixture.put(table, &jdbc("Sink", &database, &with(&sink, &keys)));
        fixture.wait_equal(&expected, || database.sql(&format!("select id, n is null from {table}")));
    }
}
