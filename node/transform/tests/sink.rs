//! What a sink's chain guarantees beyond Connect's results: shared schemas, exact numbers, and limits for any input.

use std::sync::Arc;

use bytes::Bytes;
use twinfeed_transform::{Chain, ChainKind, ConnectRecord, Encoded, Failure, Stage};

const PLAIN: (&str, &str) = ("value.converter.schemas.enable", "false");

fn sink(config: &[(&str, &str)]) -> Chain {
    let config = config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    Chain::compile_for(&config, ChainKind::Sink).unwrap()
}

fn record(value: impl AsRef<[u8]>) -> Encoded {
    let value = Some(Bytes::copy_from_slice(value.as_ref()));
    Encoded { topic: Arc::from("t"), partition: Some(0), timestamp_ms: None, key: None, value, headers: Vec::new() }
}

fn decode(chain: &Chain, value: &str) -> Result<ConnectRecord, Failure> {
    chain.decode(&record(value), 0).map(Option::unwrap)
}

fn envelope(schema: &str, payload: &str) -> String {
    format!(r#"{{"schema":{schema},"payload":{payload}}}"#)
}

fn table(field: &str) -> String {
    format!(r#"{{"type":"struct","fields":[{{"type":"int32","optional":true,"field":"{field}"}}]}}"#)
}

fn json(record: &ConnectRecord) -> String {
    record.value.value.to_json(record.value.schema.as_deref()).unwrap()
}

#[test]
fn equal_schemas_are_shared_across_threads_and_transforms() {
    let rename = [
        ("transforms", "a"),
        ("transforms.a.type", "org.apache.kafka.connect.transforms.ReplaceField$Value"),
        ("transforms.a.renames", "a:b"),
    ];
    for chain in [sink(&[]), sink(&rename)] {
        let schema = |text: &str| decode(&chain.clone(), &envelope(text, "{}")).unwrap().value.schema.unwrap();
        let first = schema(&table("a"));
        assert_ne!(first, schema(&table("other")));
        let spaced = std::thread::scope(|scope| scope.spawn(|| schema(&table("a").replace(',', " , "))).join());
        assert!(Arc::ptr_eq(&first, &schema(&table("a"))) && Arc::ptr_eq(&first, &spaced.unwrap()));
        let forgotten = Arc::downgrade(&schema(&table("once")));
        for number in 0..1000 {
            schema(&table(&number.to_string()));
        }
        assert!(forgotten.upgrade().is_none(), "the caches are bounded");
    }
}

#[test]
fn the_own_header_never_fails_a_record() {
    let converter = ("header.converter", "JsonConverter");
    let reading = sink(&[
        converter,
        ("transforms", "a"),
        ("transforms.a.type", "Filter"),
        ("transforms.a.predicate", "p"),
        ("transforms.a.negate", "true"),
        ("predicates", "p"),
        ("predicates.p.type", "HasHeaderKey"),
        ("predicates.p.name", "tf"),
    ]);
    let with = |name: &str| Encoded {
        headers: vec![(Arc::from(name), Some(Bytes::from_static(b"\xff\0{")))],
        ..record(envelope("null", "1"))
    };
    assert_eq!(reading.decode(&with("tf"), 0).unwrap().unwrap().headers.len(), 1);
    assert_eq!(reading.decode(&with("other"), 0).unwrap_err().stage, Stage::HeaderConverter);
    assert_eq!(sink(&[converter]).decode(&with("other"), 0).unwrap().unwrap().headers, []);
}

#[test]
fn long_numbers_keep_their_digits_through_transforms_and_in_json() {
    let chain = sink(&[
        PLAIN,
        ("transforms", "a,b"),
        ("transforms.a.type", "org.apache.kafka.connect.transforms.Flatten$Value"),
        ("transforms.b.type", "org.apache.kafka.connect.transforms.Cast$Value"),
        ("transforms.b.spec", "b:string"),
    ]);
    let record = decode(&chain, r#"{"a":{"x":0.12345678901234567891},"b":18446744073709551617}"#).unwrap();
    assert_eq!(json(&record), r#"{"a.x":0.12345678901234567891,"b":"18446744073709551617"}"#);
    let decimal = r#"{"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}}"#;
    assert_eq!(json(&decode(&sink(&[]), &envelope(decimal, r#""z8c=""#)).unwrap()), "-123.45");
}

#[test]
fn an_empty_record_is_no_tombstone_under_a_configured_schema() {
    let chain = sink(&[("value.converter.schema.content", r#"{"type":"string","optional":true}"#)]);
    assert!(decode(&chain, " ").unwrap_err().message.contains("is empty"));
}

#[test]
fn input_that_is_too_deep_or_would_expand_fails() {
    let plain = sink(&[PLAIN]);
    let typed = sink(&[]);
    let nested = |depth: usize| r#"{"a":"#.repeat(depth) + "1" + &"}".repeat(depth);
    assert_eq!(json(&decode(&plain, &nested(1000)).unwrap()), nested(1000));
    let arrays = |depth: usize| r#"{"type":"array","items":"#.repeat(depth) + r#"{"type":"int8"}"# + &"}".repeat(depth);
    assert_eq!(json(&decode(&typed, &envelope(&arrays(99), "[]")).unwrap()), "[]");
    let array = |items: &str, element: &str| {
        envelope(&format!(r#"{{"type":"array","items":{items}}}"#), &format!("[{}]", vec![element; 2000].join(",")))
    };
    let long = "A".repeat(20_000);
    let decimal = |scale: i32, text: &str| {
        let name = "org.apache.kafka.connect.data.Decimal";
        envelope(&format!(r#"{{"type":"bytes","name":"{name}","parameters":{{"scale":"{scale}"}}}}"#), text)
    };
    let cases = [
        (&plain, nested(100_000), "serialization error"),
        (&plain, "1e999999999".to_owned(), "serialization error"),
        (&typed, envelope(&arrays(900), "[]"), "levels deep"),
        (&typed, array(&format!(r#"{{"type":"string","default":"{long}"}}"#), "null"), "times larger"),
        (&typed, array(&table(&long), "{}"), "times larger"),
        (&typed, decimal(0, &format!("\"{long}\"")), "too large"),
        (&typed, decimal(i32::MIN, "\"AQ==\""), "too large"),
    ];
    let unnoticed = cases.iter().enumerate().filter(|(_, (chain, value, expected))| {
        !decode(chain, value).is_err_and(|failure| failure.message.contains(expected))
    });
    assert_eq!(unnoticed.map(|(position, _)| position).collect::<Vec<_>>(), [0; 0]);
}

#[test]
fn a_damaged_record_has_the_same_result_whatever_is_cached() {
    let config = [
        ("transforms", "a"),
        ("transforms.a.type", "org.apache.kafka.connect.transforms.Flatten$Value"),
        ("transforms.a.predicate", "p"),
        ("predicates", "p"),
        ("predicates.p.type", "HasHeaderKey"),
        ("predicates.p.name", "h"),
    ];
    let warm = sink(&config);
    let whole = envelope(&table("é"), r#"{"é":12,"x":[1.5e3,"\u00e9"]}"#).into_bytes();
    assert!(warm.decode(&record(&whole), 0).is_ok());
    for position in 0..whole.len() {
        for byte in *b"{}[]\",:\\ 0-e\xff" {
            let mut damaged = whole.clone();
            damaged[position] = byte;
            let headers = vec![(Arc::from("h"), Some(Bytes::copy_from_slice(&damaged[position / 2..])))];
            let record = Encoded { headers, ..record(&damaged) };
            assert_eq!(warm.decode(&record, 0), sink(&config).decode(&record, 0), "{record:?}");
        }
    }
}

#[test]
fn without_converters_a_sink_reads_envelopes_plain_json_and_text_keys() {
    let chain = sink(&[]);
    let typed = decode(&chain, &envelope(&table("a"), r#"{"a":1}"#)).unwrap();
    let plain = decode(&chain, r#"{"a":1}"#).unwrap();
    assert_eq!((typed.value.schema.is_some(), plain.value.schema.is_some()), (true, false));
    assert_eq!([json(&typed), json(&plain)], [r#"{"a":1}"#; 2]);
    assert_eq!(decode(&chain, "text").unwrap_err().stage, Stage::ValueConverter);
    for (key, read) in [("12 B", r#""12 B""#), (r#""k""#, r#""k""#), (r#"{"id":1}"#, r#"{"id":1}"#)] {
        let record = Encoded { key: Some(Bytes::from(key)), ..record("{}") };
        assert_eq!(chain.decode(&record, 0).unwrap().unwrap().key.value.to_json(None).unwrap(), read);
    }
}

/// Returns what Debezium's ExtractNewRecordState makes of an insert, a delete, a tombstone and a truncation.
fn unwrapped(keys: &[(&str, &str)]) -> Vec<String> {
    let row = r#""type":"struct","optional":true,"fields":[{"field":"id","type":"string"}]"#;
    let schema = format!(
        r#"{{"type":"struct","name":"shop.Envelope","fields":[{{"field":"before",{row}}},{{"field":"after",{row}}},
        {{"field":"source","type":"struct","fields":[{{"field":"table","type":"string"}}]}},{{"field":"op","type":"string"}}]}}"#
    );
    let event = |op: &str, before: &str, after: &str| {
        let payload = format!(r#"{{"before":{before},"after":{after},"source":{{"table":"a"}},"op":"{op}"}}"#);
        Some(format!(r#"{{"schema":{schema},"payload":{payload}}}"#).into())
    };
    let keys = [("type", "io.debezium.transforms.ExtractNewRecordState")].into_iter().chain(keys.iter().copied());
    let keys = keys.map(|(key, value)| (format!("transforms.u.{key}"), value.to_owned()));
    let config = keys.chain([("transforms".to_owned(), "u".to_owned())]).collect();
    let chain = Chain::compile_for(&config, ChainKind::Sink).unwrap();
    assert!(chain.warnings().iter().all(|it| it.message.contains("its successor")), "{:?}", chain.warnings());
    let id = r#"{"id":"x"}"#;
    let show = |value| {
        let record =
            Encoded { topic: "t".into(), partition: None, timestamp_ms: None, key: None, value, headers: Vec::new() };
        let Some(record) = chain.decode(&record, 0).unwrap() else { return "dropped".to_owned() };
        let headers: String =
            record.headers.iter().map(|it| format!(" {}={}", it.key, it.data.value.print().unwrap())).collect();
        format!("{} {}{headers}", record.topic, record.value.value.print().unwrap())
    };
    [event("c", "null", id), event("d", id, "null"), None, event("t", "null", "null")].map(show).into()
}

#[test]
fn debeziums_envelope_is_unwrapped_with_each_handling_of_deletes() {
    let row = "t Struct{id=x}";
    let null = "t null";
    let dropped = "dropped";
    let kept = "t Struct{id=x,__deleted=false}";
    let deleted = "t Struct{id=x,__deleted=true}";
    let mode = "delete.tombstone.handling.mode";
    assert_eq!(unwrapped(&[]), [row, null, dropped, dropped]);
    assert_eq!(unwrapped(&[(mode, "drop")]), [row, dropped, dropped, dropped]);
    assert_eq!(unwrapped(&[(mode, "delete-to-tombstone")]), [row, null, dropped, dropped]);
    assert_eq!(unwrapped(&[(mode, "rewrite")]), [kept, deleted, dropped, dropped]);
    assert_eq!(unwrapped(&[(mode, "rewrite-with-tombstone")]), [kept, deleted, null, dropped]);
    assert_eq!(unwrapped(&[("drop.tombstones", "false")]), [row, dropped, null, dropped]);
    assert_eq!(unwrapped(&[("delete.handling.mode", "rewrite")]), [kept, deleted, dropped, dropped]);
}

#[test]
fn the_metadata_of_debeziums_envelope_becomes_fields_headers_and_the_topic() {
    let keys = [("add.fields", "op, table:from, source.table, lsn"), ("add.headers", "op"), ("route.by.field", "id")];
    assert_eq!(unwrapped(&keys)[..2], ["x Struct{id=x,__op=c,__from=a,__source_table=a} __op=c", "x null __op=d"]);
}

#[test]
fn a_time_that_a_pattern_would_change_is_a_bad_record() {
    let converter = |target: &str, format: &str| {
        let class = ("transforms.a.type", "org.apache.kafka.connect.transforms.TimestampConverter$Value");
        sink(&[
            PLAIN,
            ("transforms", "a"),
            class,
            ("transforms.a.target.type", target),
            ("transforms.a.format", format),
        ])
    };
    // The pattern, whether it gets a warning, a text, and its time unless it is bad.
    for (format, is_warned, text, expected) in [
        ("HH:mm:ss.SSSSSS", true, "07:08:09.654321", None),
        ("HH:mm:ss.SSSSSS", true, "07:08:09.000321", None),
        ("HH:mm:ss.SSSSSS", true, "00:00:09.000000", Some(9_000)),
        ("HH:mm:ss.SSS", false, "07:08:09.654321", None),
        ("HH:mm:ss.SSS", false, "07:08:09.5", None),
        ("HH:mm:ss.SSS", false, "00:00:09.500", Some(9_500)),
        ("yyyy-MM-dd", false, "1970-02-30", None),
        ("yyyy-MM-dd", false, "1970-13-01", None),
        ("yyyy-MM-dd HH:mm", false, "1970-01-01 24:00", Some(86_400_000)),
        ("yyyy-MM-dd HH:mm", false, "1970-01-01 25:00", None),
        ("yyyy-mm-dd", true, "1970-03-15", None),
        ("yyyy-MM-DD", true, "1970-03-15", None),
        ("hh:mm", true, "12:30", None),
        ("hh:mm", true, "13:00", Some(46_800_000)),
        ("hh:mm a", false, "12:00 AM", Some(0)),
    ] {
        let chain = converter("unix", format);
        assert_eq!(chain.warnings().iter().any(|it| it.key == "transforms.a.format"), is_warned, "{format}");
        let found = decode(&chain, &format!("{text:?}")).map(|record| json(&record));
        assert_eq!(found.ok(), expected.map(|ms: i64| ms.to_string()), "{text} as {format}");
    }
    let printing = converter("string", "ss.SSSSSS");
    assert!(decode(&printing, "9654").unwrap_err().message.contains("as 09.000654"));
    assert_eq!(json(&decode(&printing, "9000").unwrap()), r#""09.000000""#);
}
