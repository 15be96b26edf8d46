//! The converters beside Confluent's Python serializers, on random schemas. `random_schemas.py` makes the cases.

use std::{collections::BTreeMap, sync::Arc};

use serde::Deserialize;
use serde_json::Value;
use twinfeed_transform::{Chain, ChainKind, Encoded, RegisteredSchema, SchemaError, SchemaRequest, SchemaSource};

use super::{LATEST, servers::run_python};

const CASES_PER_FORMAT: usize = 300;

#[derive(Debug, Deserialize)]
struct Case {
    format: String,
    text: String,
    references: Vec<(String, String)>,
    bytes: Vec<u8>,
    value: Value,
    /// The name of the Protobuf type.
    message: Vec<String>,
}

impl SchemaSource for Case {
    fn schema(&self, _: &SchemaRequest) -> Result<RegisteredSchema, SchemaError> {
        let id = u32::from_be_bytes(self.bytes[1..5].try_into().unwrap());
        Ok(RegisteredSchema { id, format: None, text: self.text.clone(), references: self.references.clone() })
    }
}

/// Reads the bytes, compares the value, writes it again, and compares the bytes.
fn compare(case: &Arc<Case>) -> Result<(), String> {
    let keys = LATEST.into_iter().chain(case.message.iter().map(|name| ("twinfeed.message", name.as_str())));
    let mut config: BTreeMap<_, _> =
        keys.map(|(key, value)| (format!("value.converter.{key}"), value.to_owned())).collect();
    config.insert("value.converter".to_owned(), case.format.clone());
    let source: Arc<dyn SchemaSource> = case.clone();
    let chain = |kind| Chain::compile_for(&config, kind).unwrap().with_schemas(&source);
    let value = Some(case.bytes.clone().into());
    let written =
        Encoded { topic: "t".into(), partition: None, timestamp_ms: None, key: None, value, headers: Vec::new() };
    let record = chain(ChainKind::Sink).decode(&written, 0).map_err(|failure| failure.message)?.unwrap();
    let read = record.value.value.to_json(record.value.schema.as_deref()).unwrap();
    if serde_json::from_str::<Value>(&read).unwrap() != case.value {
        return Err(format!("read {read}"));
    }
    let bytes = chain(ChainKind::Source).encode(record).map_err(|failure| failure.message)?.unwrap().value.unwrap();
    // The two escape and space JSON differently.
    let json = |bytes: &[u8]| (bytes[..5].to_vec(), serde_json::from_slice::<Value>(&bytes[5..]).unwrap());
    let is_equal = if case.format == "JsonSchema" { json(&bytes) == json(&case.bytes) } else { bytes == case.bytes };
    if is_equal { Ok(()) } else { Err(format!("wrote {:?}", &bytes[..])) }
}

#[test]
#[ignore = "runs in `./dev test full`"]
fn random_values_of_random_schemas_have_the_bytes_of_confluents_client() {
    let seed = std::env::var("PROPTEST_RNG_SEED").unwrap_or_else(|_| "1".to_owned());
    let cases: Vec<Case> =
        serde_json::from_value(run_python("random_schemas.py", &[&seed, &CASES_PER_FORMAT.to_string()])).unwrap();
    assert_eq!(cases.len(), 3 * CASES_PER_FORMAT);
    let differences =
        cases.into_iter().map(Arc::new).filter_map(|case| Some(format!("{}\n{case:?}", compare(&case).err()?)));
    let mut differences: Vec<_> = differences.collect();
    differences.sort_by_key(String::len);
    assert!(differences.is_empty(), "{} cases differ:\n{}", differences.len(), differences.join("\n"));
}
