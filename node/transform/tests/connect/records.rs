//! Runs the cases of sources and sinks, and prints their results as the recording program does.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use serde_json::{Value as Json, json};
use twinfeed_transform::{
    Chain, ChainKind, Data, Encoded,
    data::{Schema, Type, Value},
};

use super::{TIMESTAMP_MS, failed, payload, written};

fn input(message: &Json, partition: Option<i32>) -> Encoded {
    let bytes = |json: &Json| -> Option<Bytes> { (!json.is_null()).then(|| payload(json).0) };
    let headers = message["headers"].as_array().into_iter().flatten();
    Encoded {
        topic: Arc::from("feed"),
        partition,
        timestamp_ms: message.get("timestamp").map_or(Some(TIMESTAMP_MS), Json::as_i64),
        key: bytes(&message["key"]),
        value: bytes(&message["value"]),
        headers: headers.map(|header| (Arc::from(header[0].as_str().unwrap()), bytes(&header[1]))).collect(),
    }
}

/// Returns what a source writes for the record that `message` gives as envelopes.
pub(super) fn encoded(chain: &Chain, message: &Json) -> Json {
    let config = ["key", "value"].map(|part| (format!("{part}.converter.replace.null.with.default"), "false".into()));
    let reader = Chain::compile_for(&config.into(), ChainKind::Sink).unwrap();
    let input = input(message, None);
    let record = match chain.encode(reader.decode(&input, 0).unwrap().unwrap()) {
        Ok(Some(record)) => record,
        Ok(None) => return json!("filtered"),
        Err(failure) => return failed(&failure),
    };
    assert_eq!((record.partition, record.timestamp_ms), (None, input.timestamp_ms));
    let mut result = json!({ "key": written(record.key.as_ref()), "value": written(record.value.as_ref()) });
    if !record.headers.is_empty() {
        result["headers"] =
            record.headers.iter().map(|(name, value)| json!([**name, written(value.as_ref())])).collect();
    }
    if record.topic != input.topic {
        result["topic"] = json!(*record.topic);
    }
    result
}

/// Returns what a sink receives for `message`.
pub(super) fn decoded(chain: &Chain, message: &Json) -> Json {
    let record = match chain.decode(&input(message, Some(3)), 42) {
        Ok(Some(record)) => record,
        Ok(None) => return json!("filtered"),
        Err(failure) => return failed(&failure),
    };
    let print = |data: &Data| format!("{} = {}", describe(data.schema.as_ref()), describe_value(&data.value));
    let mut result = json!({ "topic": *record.topic, "key": print(&record.key), "value": print(&record.value) });
    if !record.headers.is_empty() {
        result["headers"] =
            record.headers.iter().map(|header| format!("{}: {}", header.key, print(&header.data))).collect();
    }
    result
}

fn describe(schema: Option<&Arc<Schema>>) -> String {
    let Some(schema) = schema else { return "none".to_owned() };
    let mut parts: Vec<String> = match schema.kind {
        Type::Struct => {
            let fields = schema.fields().unwrap().iter();
            fields.map(|field| format!("{}: {}", field.name, describe(Some(&field.schema)))).collect()
        }
        Type::Map => vec![describe(schema.keys.as_ref()), describe(schema.values.as_ref())],
        Type::Array => vec![describe(schema.values.as_ref())],
        _ => Vec::new(),
    };
    let known = [
        ("name", schema.name.as_deref().map(str::to_owned)),
        ("version", schema.version.map(|version| version.to_string())),
        ("doc", schema.doc.as_deref().map(str::to_owned)),
        ("default", schema.default.as_ref().map(describe_value)),
        (".scale", schema.scale.map(|scale| scale.to_string())),
    ];
    let mut properties: BTreeMap<String, String> =
        known.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect();
    properties.extend(schema.parameters.iter().map(|(name, value)| (format!(".{name}"), value.to_string())));
    parts.extend(properties.iter().map(|(name, value)| format!("{name}={value}")));
    format!("{}{}({})", schema.kind, if schema.is_optional { "?" } else { "" }, parts.join(", "))
}

fn describe_value(value: &Value) -> String {
    let parts: Vec<String> = match value {
        Value::Null => return "null".to_owned(),
        Value::Bytes(bytes) => vec![bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()],
        Value::Date(ms) => vec![ms.to_string()],
        Value::Array(values) => values.iter().map(describe_value).collect(),
        Value::Map(map) => map.iter().map(|(name, value)| format!("{name}: {}", describe_value(value))).collect(),
        Value::Struct(structure) => structure.values().iter().map(describe_value).collect(),
        other => vec![other.print().unwrap()],
    };
    format!("{}({})", value.class().rsplit('.').next().unwrap(), parts.join(", "))
}
