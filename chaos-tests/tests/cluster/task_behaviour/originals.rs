//! Twinfeed beside a real Kafka Connect 4.3, with its file connectors and Debezium's JDBC sink, on the same input.

use std::fs;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::{
    environment::{Environment, TIMEOUT, database, jdbc},
    workers::{self, Program},
};

const STRINGS: &str = "org.apache.kafka.connect.storage.StringConverter";
/// Every line end, an empty line, characters that JSON escapes, and an unfinished line.
const LINES: &str = "plain\ncrlf\r\ncr\r\"quoted\" \\ \t\u{1}\u{7f} /\n\näöü € 😀 \u{2028}\n{\"a\":1}\nunfinished";
const FINISHED_LINES: usize = 7;
const SCHEMALESS: [&str; 7] = [
    r#"{"b":[1,2.5,null,true],"a":{"z":"x y","y":{}},"price":1e21,"qty":0.00001,"id":9007199254740993}"#,
    r#"[[],"ä"]"#,
    r#""text""#,
    "12",
    "-0.0",
    "null",
    r#""end""#,
];
const WITH_SCHEMAS: [&str; 3] = [
    r#"{"schema":{"type":"struct","fields":[{"field":"id","type":"int32"},{"field":"none","type":"string","optional":true},{"field":"f","type":"float"},{"field":"d","type":"bytes","name":"org.apache.kafka.connect.data.Decimal","version":1,"parameters":{"scale":"2"}},{"field":"list","type":"array","items":{"type":"string"}},{"field":"map","type":"map","keys":{"type":"string"},"values":{"type":"int64"}}]},"payload":{"id":1,"none":null,"f":0.1,"d":"BNI=","list":["a","b"],"map":{"y":1,"x":2}}}"#,
    r#"{"schema":{"type":"int64","name":"org.apache.kafka.connect.data.Timestamp","version":1},"payload":1710072000123}"#,
    r#"{"schema":{"type":"string"},"payload":"end"}"#,
];

fn file_source(environment: &Environment, topic: &str, keys: &Value) -> Value {
    let config = json!({ "connector.class": "FileStreamSource", "file": environment.path("in"), "topic": environment.name(topic) });
    with(config, keys)
}

fn file_sink(environment: &Environment, topic: &str, keys: &Value) -> Value {
    let config = json!({ "connector.class": "FileStreamSink", "file": environment.path(topic), "topics": environment.name(topic) });
    with(config, keys)
}

fn with(mut config: Value, keys: &Value) -> Value {
    config.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    config
}

/// Returns the records that a program's file sources write, and the files that its file sinks write.
fn copy_files(program: Program) -> impl PartialEq + std::fmt::Debug {
    let environment = Environment::new();
    fs::write(environment.path("in"), LINES).unwrap();
    for (topic, values) in [("wrapped", &[][..]), ("bare", &[]), ("json", &SCHEMALESS), ("typed", &WITH_SCHEMAS)] {
        environment.create_topic(topic, &[]);
        environment.produce(topic, values);
    }
    let defaults = json!({});
    let strings = json!({ "value.converter": STRINGS });
    let schemaless = json!({ "value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "false" });
    let connectors = [
        ("wrapped-source", file_source(&environment, "wrapped", &defaults)),
        ("bare-source", file_source(&environment, "bare", &strings)),
        ("wrapped-sink", file_sink(&environment, "wrapped", &defaults)),
        ("bare-sink", file_sink(&environment, "bare", &strings)),
        ("json-sink", file_sink(&environment, "json", &schemaless)),
        ("typed-sink", file_sink(&environment, "typed", &defaults)),
    ];
    let _worker = workers::start(program, &environment, &connectors);
    let file = |name| fs::read_to_string(environment.path(name)).unwrap_or_default();
    let files = [
        ("wrapped", FINISHED_LINES),
        ("bare", FINISHED_LINES),
        ("json", SCHEMALESS.len()),
        ("typed", WITH_SCHEMAS.len()),
    ];
    let files = files.map(|(name, lines)| {
        environment.wait_equal(&lines, || file(name).matches('\n').count());
        file(name)
    });
    (["wrapped", "bare"].map(|topic| environment.records(topic)), files)
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn the_file_connectors_write_the_same_records_and_files_as_connects() {
    assert_eq!(copy_files(Program::Twinfeed), copy_files(Program::Connect));
}

/// Returns what file sinks with stray keys write through transforms whose keys or values Kafka 4 no longer accepts.
fn apply_old_keys(program: Program) -> Vec<String> {
    let environment = Environment::new();
    let fields = ["a", "b", "c"].map(|name| json!({ "field": name, "type": "int32" }));
    let payload = json!({ "a": 1, "b": 2, "c": 3 });
    let values = [json!({ "type": "struct", "fields": fields }), Value::Null]
        .map(|it| json!({ "schema": it, "payload": payload }).to_string());
    environment.create_topic("in", &[]);
    environment.produce("in", &values.each_ref().map(String::as_str));
    let cases = [
        ("ReplaceField", json!({ "transforms.t.blacklist": "a, c" })),
        ("ReplaceField", json!({ "transforms.t.whitelist": "a,b", "transforms.t.renames": "b:z" })),
        ("ReplaceField", json!({ "transforms.t.whitelist": "a,b", "transforms.t.blacklist": "b" })),
        ("ReplaceField", json!({ "transforms.t.blacklist": "a", "transforms.t.exclude": "b" })),
        ("ReplaceField", json!({ "transforms.t.whitelist": "a", "transforms.t.include": "" })),
        ("ReplaceField", json!({ "transforms.t.exclude": "a,a," })),
        ("MaskField", json!({ "transforms.t.fields": "a,,a" })),
    ];
    let stray = json!({
        "topic": "other", "connection.driver_class": "x", "errors.deadletterqueue.topic.partitions": "1", "topic.creation.enable": "false",
        "consumer.override.no.such.setting": "1", "admin.override.request.timeout.ms": "9000", "transforms.t.unknown": "1",
    });
    let names = Vec::from_iter((0..cases.len()).map(|number| format!("case-{number}")));
    let connectors = Vec::from_iter(names.iter().zip(&cases).map(|(name, (class, keys))| {
        let common = json!({
            "topics": environment.name("in"), "value.converter": "org.apache.kafka.connect.json.JsonConverter",
            "transforms": "t", "transforms.t.type": format!("org.apache.kafka.connect.transforms.{class}$Value"),
        });
        (name.as_str(), with(with(file_sink(&environment, name, keys), &common), &stray))
    }));
    let _worker = workers::start(program, &environment, &connectors);
    let file = |name: &String| fs::read_to_string(environment.path(name)).unwrap_or_default();
    environment.wait_equal(&true, || names.iter().all(|name| file(name).matches('\n').count() == values.len()));
    names.iter().map(file).collect()
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn old_and_stray_keys_have_the_effect_that_they_have_in_connect_3_9() {
    let theirs = apply_old_keys(Program::FormerConnect);
    assert_eq!(theirs[0], "Struct{b=2}\n{b=2}\n");
    assert_eq!(apply_old_keys(Program::Twinfeed), theirs);
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn standalone_mode_continues_where_connect_has_stopped() {
    let environment = Environment::new();
    environment.create_topic("out", &[]);
    let connectors = [
        ("source", file_source(&environment, "out", &json!({}))),
        ("sink", file_sink(&environment, "out", &json!({}))),
    ];
    for (program, lines) in [(Program::Connect, "a\nb\n"), (Program::Twinfeed, "a\nb\nc\n")] {
        fs::write(environment.path("in"), lines).unwrap();
        let mut worker = workers::start(program, &environment, &connectors);
        environment.wait_file("out", lines);
        worker.signal(Signal::TERM).unwrap();
        worker.wait(TIMEOUT).unwrap();
    }
    assert_eq!(environment.records("out").len(), 3);
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn the_jdbc_sink_creates_and_fills_a_table_as_debeziums_does() {
    let ours = Environment::new();
    let theirs = Environment::new();
    let databases @ [from, by_twinfeed, by_debezium] = &[(); 3].map(|()| database());
    from.sql(
        r"create table t (id bigint primary key, version serial, small smallint, whole int, single real, double float8,
            flag boolean, amount numeric(12,4), name text, raw bytea, day date, clock time(3), at timestamp(3));
          insert into t values
            (1, default, -32768, 7, 0.1, 1e-300, true, -12345678.0001, E'ä€😀 \'\\ \t\n', '\x00ff5c', '2024-02-29', '23:59:59.999', '2024-03-10 02:30:00.123'),
            (2, default, 0, 0, 0, 0, false, 0, '', '', '1969-12-31', '00:00', '1969-12-31 23:59:59.999');
          insert into t (id) values (9223372036854775807)",
    );
    let source = json!({
        "mode": "incrementing", "incrementing.column.name": "version", "topic.prefix": ours.name(""), "poll.interval.ms": "100",
        "transforms": "key", "transforms.key.type": "org.apache.kafka.connect.transforms.ValueToKey", "transforms.key.fields": "id",
    });
    let common = json!({ "topics": ours.name("t"), "insert.mode": "upsert" });
    let sink = with(json!({ "table.name.format": "t", "pk.mode": "record_key", "auto.create": "true" }), &common);
    let debezium = json!({
        "connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "connection.url": by_debezium.jdbc_url(),
        "connection.username": by_debezium.user(), "connection.password": by_debezium.password(),
        "collection.name.format": "t", "primary.key.mode": "record_key", "schema.evolution": "basic",
    });
    ours.create_topic("t", &[]);
    let connectors = [("source", jdbc("Source", from, &source)), ("sink", jdbc("Sink", by_twinfeed, &sink))];
    let _workers = [
        workers::start(Program::Twinfeed, &ours, &connectors),
        workers::start(Program::Connect, &theirs, &[("sink", with(debezium, &common))]),
    ];
    ours.wait_equal(&3, || ours.records("t").len());
    from.sql("update t set whole = null, name = 'updated', version = default where id = 2");

    let rows = |at: usize| match &*databases[at].sql("select to_regclass('t')") {
        "" => String::new(),
        _ => databases[at].sql("select to_jsonb(t) from t order by id"),
    };
    ours.wait_equal(&rows(0), || rows(1));
    theirs.wait_equal(&rows(0), || rows(2));
    let columns = "select attname, format_type(atttypid, atttypmod), attnotnull from pg_attribute
                   where attrelid = 't'::regclass and attnum > 0 order by attnum";
    let [ours, theirs] = [by_twinfeed, by_debezium].map(|database| database.sql(columns));
    let differences: Vec<_> = ours.lines().zip(theirs.lines()).filter(|(ours, theirs)| ours != theirs).collect();
    // As listed in docs/contributing/connector-internals.md.
    let listed = [
        ("amount|numeric|f", "amount|numeric(12,4)|f"),
        ("clock|time without time zone|f", "clock|time(6) without time zone|f"),
        ("at|timestamp without time zone|f", "at|timestamp(6) without time zone|f"),
    ];
    assert_eq!(differences, listed);
}
