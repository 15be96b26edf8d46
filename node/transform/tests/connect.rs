//! Compares every case in `tests/connect/` with Kafka Connect's recorded result: bytes, topics, headers and errors.
//! The recording program is in `chaos-tests/connect`.

mod records;

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use serde_json::{Value, json};
use twinfeed_transform::{Chain, ChainKind, Failure, Fate, KeyError, Message};

/// The receive time of the messages, unless a case specifies another.
const TIMESTAMP_MS: i64 = 1_700_000_000_123;
const FILES: [(&str, &str); 9] = [
    ("configurations", include_str!("connect/configurations.json")),
    ("headers", include_str!("connect/headers.json")),
    ("maps", include_str!("connect/maps.json")),
    ("routing", include_str!("connect/routing.json")),
    ("sinks", include_str!("connect/sinks.json")),
    ("sources", include_str!("connect/sources.json")),
    ("structs", include_str!("connect/structs.json")),
    ("timestamps", include_str!("connect/timestamps.json")),
    ("values", include_str!("connect/values.json")),
];

fn payload(message: &Value) -> (Bytes, bool) {
    match message.get("payload").unwrap_or(message) {
        Value::String(text) => (Bytes::from(text.clone()), true),
        binary => {
            let hex = binary["hex"].as_str().unwrap();
            let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
            ((0..hex.len()).step_by(2).map(byte).collect::<Vec<_>>().into(), false)
        }
    }
}

/// Encodes bytes as the fixtures do.
fn written(bytes: Option<&Bytes>) -> Value {
    let Some(bytes) = bytes else { return Value::Null };
    let hex = || bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    std::str::from_utf8(bytes).map_or_else(|_| json!({ "hex": hex() }), |text| json!(text))
}

fn failed(failure: &Failure) -> Value {
    json!({
        "exception": failure.exception,
        "message": failure.message,
        "stage": failure.stage.name(),
        "class": failure.class,
    })
}

fn result(chain: &Chain, message: &Value) -> Value {
    let topic: Arc<str> = Arc::from(message["topic"].as_str().unwrap_or("feed"));
    let timestamp_ms = message["timestamp"].as_i64().unwrap_or(TIMESTAMP_MS);
    let (payload, is_text) = payload(message);
    let record =
        match chain.apply(&Message { topic: &topic, partition: None, timestamp_ms, is_text, payload: &payload }) {
            Ok(Fate::Written(record)) => record,
            Ok(Fate::Filtered) => return json!("filtered"),
            Err(failure) => return failed(&failure),
        };
    assert_eq!((record.partition, record.timestamp_ms), (None, timestamp_ms));
    let mut result = json!({ "key": written(record.key.as_ref()), "value": written(record.value.as_ref()) });
    if !record.headers.is_empty() {
        result["headers"] =
            record.headers.iter().map(|(name, value)| json!([**name, written(value.as_ref())])).collect();
    }
    if record.topic != topic {
        result["topic"] = json!(*record.topic);
    }
    result
}

/// Describes how `errors` differ from Connect's. If Connect reports several errors for a key, only the first counts.
fn compare_errors(expected: &Value, errors: &[KeyError]) -> Option<String> {
    let expected: BTreeMap<&str, &str> =
        expected.as_object()?.iter().map(|(key, all)| (key.as_str(), all[0].as_str().unwrap())).collect();
    let mut found: BTreeMap<&str, &str> = BTreeMap::new();
    for error in errors {
        found.entry(&error.key).or_insert(&error.message);
    }
    (found != expected).then(|| format!("{found:#?}\ninstead of {expected:#?}"))
}

fn compare(case: &Value) -> Option<String> {
    let config: BTreeMap<String, String> = serde_json::from_value(case["config"].clone()).unwrap();
    let (compiled, result): (_, fn(&Chain, &Value) -> Value) = match case["direction"].as_str() {
        Some("source") => (Chain::compile_for(&config, ChainKind::Source), records::encoded),
        Some("sink") => (Chain::compile_for(&config, ChainKind::Sink), records::decoded),
        _ => (Chain::compile(&config), result),
    };
    let ours = &case["ours"];
    if let Some(refused) = ours["refused"].as_str() {
        let errors = compiled.err().unwrap_or_default();
        let is_refused = errors.iter().any(|error| error.message.contains(refused));
        return (!is_refused).then(|| format!("{errors:#?}\ninstead of {refused}"));
    }
    if let Some(warned) = ours["warned"].as_str() {
        let is_warned =
            compiled.as_ref().is_ok_and(|chain| chain.warnings().iter().any(|it| it.message.contains(warned)));
        return (!is_warned).then(|| format!("{compiled:#?}\ninstead of {warned}"));
    }
    let chain = match (compiled, case["errors"].is_null(), case["start"]["message"].as_str()) {
        (Err(errors), false, _) => return compare_errors(&case["errors"], &errors),
        (Err(errors), _, Some(start)) if errors.iter().any(|error| error.message == start) => return None,
        (Ok(chain), true, None) => chain,
        (other, ..) => return Some(format!("{other:#?}\ninstead of {}{}", case["errors"], case["start"])),
    };
    let expected = case["connect"].as_array().unwrap();
    let mut wrong = String::new();
    for (position, (message, connect)) in case["messages"].as_array().unwrap().iter().zip(expected).enumerate() {
        let expected = ours["results"].get(position.to_string()).unwrap_or(connect);
        let found = result(&chain, message);
        if found != *expected {
            wrong += &format!("{message}\n  gave       {found}\n  instead of {expected}\n");
        }
    }
    (!wrong.is_empty()).then_some(wrong)
}

#[test]
fn records_match_those_of_kafka_connect() {
    let mut cases = 0;
    let mut wrong = Vec::new();
    for (name, text) in FILES {
        let fixture: Value = serde_json::from_str(text).unwrap();
        for case in fixture["cases"].as_array().unwrap() {
            cases += 1;
            if let Some(difference) = compare(case) {
                wrong.push(format!("{name}: {}\n{difference}", case["name"]));
            }
            let reason = case["ours"].get("because").map(|reason| fixture["differences"].get(reason.as_str().unwrap()));
            assert_ne!(reason, Some(None), "{}: no such difference", case["name"]);
        }
    }
    assert!(wrong.is_empty(), "{} of {cases} cases differ:\n{}", wrong.len(), wrong.join("\n"));
}
