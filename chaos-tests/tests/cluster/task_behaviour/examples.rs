//! The configurations with which Kafka Connect is usually taught, and the handling of bad records.

use std::fs;

use serde_json::json;

use super::fixture::{Fixture, database, jdbc};

const TRANSFORMS: &str = "org.apache.kafka.connect.transforms";

#[test]
fn tables_are_copied_through_kafka_with_transforms_upserts_and_new_columns() {
    let (fixture, from, to) = (Fixture::start(1), database(), database());
    from.sql(
        "create table users (id serial primary key, name text not null, card text, notes text);
         create table orders (id serial primary key, total numeric(8,2), at timestamp);
         insert into users (name, card, notes) values ('ann', '4111', 'x'), ('bob', '5500', 'y');
         insert into orders (total, at) values (12.75, '2024-03-10 12:00:00.123')",
    );
    let source = json!({
        "mode": "incrementing", "incrementing.column.name": "id", "table.whitelist": "users,orders", "tasks.max": "2",
        "topic.prefix": fixture.name(""), "poll.interval.ms": "100",
        "transforms": "key,id,drop,mask",
        "transforms.key.type": format!("{TRANSFORMS}.ValueToKey"), "transforms.key.fields": "id",
        "transforms.id.type": format!("{TRANSFORMS}.ExtractField$Key"), "transforms.id.field": "id",
        "transforms.drop.type": format!("{TRANSFORMS}.ReplaceField$Value"), "transforms.drop.exclude": "notes",
        "transforms.mask.type": format!("{TRANSFORMS}.MaskField$Value"), "transforms.mask.fields": "card",
        "transforms.mask.replacement": "****",
    });
    fixture.put("source", &jdbc("Source", &from, &source));
    let sink = json!({
        "topics.regex": fixture.name("(users|orders)"), "tasks.max": "2", "auto.create": "true", "auto.evolve": "true",
        "insert.mode": "upsert", "pk.mode": "record_key", "pk.fields": "id",
    });
    fixture.put("sink", &jdbc("Sink", &to, &sink));
    let rows = |table: &str| {
        let name = fixture.name(table);
        let exists = to.sql(&format!("select to_regclass('{name}') is not null")).trim() == "t";
        if exists {
            to.sql(&format!("select to_jsonb(t) from {name} t order by id")).trim().replace(['"', ' '], "")
        } else {
            String::new()
        }
    };
    fixture.wait_equal(&"{id:1,card:****,name:ann}\n{id:2,card:****,name:bob}", || rows("users"));
    fixture.wait_equal(&"{at:2024-03-10T12:00:00.123,id:1,total:12.75}", || rows("orders"));

    from.sql("alter table orders add paid boolean; insert into orders (total, paid) values (1, true)");
    let evolved = "{at:2024-03-10T12:00:00.123,id:1,paid:null,total:12.75}\n{at:null,id:2,paid:true,total:1.00}";
    fixture.wait_equal(&evolved, || rows("orders"));
    assert!(fixture.records("users")[0].key.ends_with(r#""payload":1}"#));

    // One task now reads both tables, and continues after both former tasks.
    let mut config = jdbc("Source", &from, &source);
    config["tasks.max"] = "1".into();
    fixture.put("source", &config);
    from.sql("insert into users (name) values ('cy'); insert into orders (total) values (2)");
    fixture.wait_equal(&[3, 3], || ["users", "orders"].map(|topic| fixture.records(topic).len()));
}

#[test]
fn a_sink_fails_after_the_records_before_a_bad_one_and_a_tolerant_one_writes_dead_letters() {
    let (fixture, database) = (Fixture::start(1), database());
    database.sql("create table trades (id int, symbol varchar(3))");
    fixture.create_topic("in", &[]);
    let long = r#"{"id":2,"symbol":"a secret"}"#;
    fixture.produce("in", &[r#"{"id":1,"symbol":"BTC"}"#, long, r#"{"id":3}"#, "no JSON", r#"{"id":5}"#]);
    let mut config = jdbc("Sink", &database, &json!({ "topics": fixture.name("in"), "table.name.format": "trades" }));
    fixture.put("sink", &config);
    fixture.wait_message("sink", "failed: bad record: offset 1 of");
    assert!(!fixture.event("task.failed").contains("secret"));
    let ids = || database.sql("select string_agg(id::text, ',' order by id) from trades").trim().to_owned();
    assert_eq!(ids(), "1");

    config["errors.tolerance"] = "all".into();
    config["errors.deadletterqueue.topic.name"] = fixture.name("dead").into();
    config["errors.deadletterqueue.topic.replication.factor"] = "1".into();
    config["errors.deadletterqueue.context.headers.enable"] = "true".into();
    fixture.put("sink", &config);
    fixture.wait_equal(&"1,3,5", ids);
    fixture.wait_values("dead", &[long, "no JSON"]);
    let letters = fixture.records("dead");
    let header = |letter: usize, name| letters[letter].headers[&format!("__connect.errors.{name}")].as_str();
    assert_eq!([header(0, "stage"), header(0, "offset")], ["TASK_PUT", "1"]);
    assert_eq!([header(1, "stage"), header(1, "offset")], ["VALUE_CONVERTER", "3"]);
    assert!(fixture.event("record.rejected").contains("sent to the dead letter topic"));
}

#[test]
fn a_line_that_is_too_large_for_its_topic_stops_a_source_or_becomes_a_dead_letter() {
    let fixture = Fixture::start(1);
    fixture.create_topic("lines", &[("max.message.bytes", "2000")]);
    let (small, large) = (vec!["s".repeat(100); 100], "L".repeat(3_000));
    fs::write(fixture.path("in"), format!("{large}\n{}\n", small.join("\n"))).unwrap();
    let mut config =
        json!({ "connector.class": "FileStreamSource", "file": fixture.path("in"), "topic": fixture.name("lines") });
    fixture.put("source", &config);
    fixture.wait_message("source", "max.message.bytes");
    assert_eq!(fixture.records("lines"), []);

    config["errors.tolerance"] = "all".into();
    config["errors.deadletterqueue.topic.name"] = fixture.name("dead").into();
    fixture.put("source", &config);
    fixture.wait_values("lines", &small.iter().map(String::as_str).collect::<Vec<_>>());
    fixture.wait_values("dead", &[&large]);
}
