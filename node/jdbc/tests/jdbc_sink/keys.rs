//! The validation of a configuration.

use std::sync::Arc;

use twinfeed_connectors::Sink;

use crate::jdbc_sink::site::*;

fn with_url(keys: Keys<'_>) -> Result<Arc<dyn Sink>, String> {
    parse(&[&[("connection.url", "jdbc:postgresql://127.0.0.1/db")], keys].concat())
}

#[test]
fn a_configuration_that_cannot_work_is_refused_with_its_key() {
    let cases: [(Keys<'_>, &str); 12] = [
        (&[("insert.mode", "merge")], "insert.mode: Invalid value"),
        (&[("insert.mode", "upsert")], "pk.mode: upsert and update need a key"),
        (&[("insert.mode", "update"), ("pk.fields", "id")], "pk.mode: upsert and update need a key"),
        (&[("delete.enabled", "true"), ("pk.mode", "record_value")], "delete.enabled: "),
        (&[("pk.mode", "kafka"), ("pk.fields", "a,b")], "pk.fields: pk.mode=kafka needs three"),
        (&[("pk.mode", "record_key"), ("pk.fields", "a,a")], "pk.fields: a name is listed twice"),
        (&[("table.name.format", "a..${topic}")], "table.name.format: "),
        (&[("twinfeed.offsets.table", "pg_temp.o")], "twinfeed.offsets.table: "),
        (&[("topics.to.tables.mapping", "a")], "topic:table"),
        (&[("topics.to.tables.mapping", "a:b,a:c")], "listed twice"),
        (&[("batch.size", "-1")], "batch.size: "),
        (&[("timestamp.precision.mode", "seconds")], "timestamp.precision.mode: "),
    ];
    for (keys, text) in cases {
        let errors = with_url(keys).err().unwrap_or_default();
        assert!(errors.contains(text), "{keys:?}: {errors}");
    }
}

#[test]
fn batches_and_tasks_follow_the_configuration() {
    let sizes = ["", "0", "10"].map(|size| with_url(&[("batch.size", size)]).unwrap().batch_records_max());
    assert_eq!(sizes, [3000, 1, 10]);
    let server = with_url(&[]).unwrap();
    let file = parse(&[("connection.url", "jdbc:sqlite:/data/a.db")]).unwrap();
    assert_eq!([server, file].map(|sink| (sink.is_local(), sink.task_count(4))), [(false, 4), (true, 1)]);
}

#[test]
fn the_manual_describes_every_name_and_key_of_the_sink() {
    let manual = include_str!("../../../../docs/jdbc-sink.md");
    let own_keys = twinfeed_jdbc::SINK_CLASS.tables.last().unwrap().keys.iter().map(|key| key.name);
    for name in own_keys.chain(twinfeed_jdbc::SINK_CLASS.names.iter().copied()) {
        assert!(manual.contains(&format!("`{name}`")), "{name}");
    }
}
