//! The converters that use a schema registry: against a real one and Confluent's Python client, and behind a login.

mod guarded;
mod random_schemas;
mod real;
mod servers;

use serde_json::{Value, json};

/// Returns `config` with a value converter: `Avro`, `Protobuf` or `JsonSchema`, and its keys without their prefix.
fn converted(mut config: Value, format: &str, url: &str, keys: &[(&str, &str)]) -> Value {
    config["value.converter"] = json!(format!("{format}Converter"));
    for (key, value) in keys.iter().chain(&[("schema.registry.url", url)]) {
        config[format!("value.converter.{key}")] = json!(value);
    }
    config
}

const LATEST: [(&str, &str); 2] = [("auto.register.schemas", "false"), ("use.latest.version", "true")];
