//! JsonConverter's input: plain JSON, or an envelope of a schema and a payload. Schemas that were read are cached.

use std::{
    collections::VecDeque,
    sync::{Arc, PoisonError, RwLock},
};

use super::{json::Settings, read_schema::read_schema, typed::Typing};
use crate::{
    data::{Schema, Value},
    exception::{Exception, NO_ENVELOPE, data},
    json::{Numbers, Reader, invalid},
    record::{Data, RecordPart},
};

/// More than the tables that one connector writes at a time, and few enough for a linear search.
const SCHEMAS_MAX: usize = 256;
/// Room for that many schemas of about 100 fields each. The newest schema is kept whatever its size.
const SCHEMA_BYTES_MAX: usize = 2 * 1024 * 1024;

/// How JsonConverter begins every envelope.
const ENVELOPE_START: &[u8] = b"{\"schema\":";

/// The schemas of recent envelopes, by their JSON text.
#[derive(Debug, Default)]
pub(super) struct ReadSchemas {
    /// Newest first.
    entries: RwLock<VecDeque<(Box<str>, Arc<Schema>)>>,
}

impl ReadSchemas {
    /// Finds the schema that `text` starts with, and its length. A JSON object is never the prefix of another.
    fn find(&self, text: &str) -> Option<(usize, Arc<Schema>)> {
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
        let (known, schema) = entries.iter().find(|(known, _)| text.starts_with(&**known))?;
        Some((known.len(), Arc::clone(schema)))
    }

    /// Adds a schema, and returns the shared instance: that of an equal schema with another text, if there is one.
    fn insert(&self, text: &str, schema: Schema) -> Arc<Schema> {
        let mut entries = self.entries.write().unwrap_or_else(PoisonError::into_inner);
        let equal = entries.iter().find(|(_, known)| **known == schema);
        let schema = equal.map_or_else(|| Arc::new(schema), |(_, known)| Arc::clone(known));
        let mut bytes = text.len();
        let fits = |(known, _): &&(Box<str>, Arc<Schema>)| {
            bytes += known.len();
            bytes <= SCHEMA_BYTES_MAX
        };
        let kept = entries.iter().take(SCHEMAS_MAX - 1).take_while(fits).count();
        entries.truncate(kept);
        entries.push_front((Box::from(text), Arc::clone(&schema)));
        schema
    }
}

/// The member `schema` of an envelope.
enum SchemaMember<'a> {
    Known(Arc<Schema>),
    New(&'a str, Value),
}

/// The members of a JSON object that may be an envelope.
#[derive(Default)]
struct Members<'a> {
    schema: Option<SchemaMember<'a>>,
    payload: Option<(&'a str, Value)>,
    has_others: bool,
}

pub(super) fn decode(settings: &Settings, cache: &ReadSchemas, bytes: &[u8]) -> Result<Data, Exception> {
    if !settings.has_schemas {
        return schemaless(bytes);
    }
    match settings.detects.filter(|_| !bytes.starts_with(ENVELOPE_START)) {
        None => {}
        Some(RecordPart::Value) => return only_value(bytes).map(Data::schemaless).ok_or_else(invalid),
        Some(RecordPart::Key) => {
            let json = only_value(bytes).filter(|_| matches!(bytes, [b'{' | b'"', ..]));
            let other = || {
                std::str::from_utf8(bytes).map_or_else(|_| Value::Bytes(Arc::new(bytes.to_vec().into())), Value::string)
            };
            return Ok(Data::schemaless(json.unwrap_or_else(other)));
        }
    }
    let mut reader = Reader::new(bytes, Numbers::Decimal).ok_or_else(invalid)?;
    if let Some(schema) = &settings.schema_content {
        // Read as null, an empty record would pass for a tombstone.
        if reader.peek().is_none() {
            return Err(data("The record is empty, and does not match the schema in schema.content"));
        }
        return typed(settings, Arc::clone(schema), &reader.document().ok_or_else(invalid)?, bytes.len());
    }
    let Members { schema: Some(schema), payload: Some((text, payload)), has_others: false } =
        members(&mut reader, cache).ok_or_else(invalid)?
    else {
        return Err(data(NO_ENVELOPE));
    };
    let schema = match schema {
        SchemaMember::Known(schema) => schema,
        SchemaMember::New(_, Value::Null) => return schemaless(text.as_bytes()),
        SchemaMember::New(text, json) => {
            cache.insert(text, read_schema(&json, &mut Typing::new(settings.uses_defaults, text.len()))?)
        }
    };
    typed(settings, schema, &payload, bytes.len())
}

/// Reads exactly one JSON value. Connect would ignore a second one, and take an empty record for a tombstone.
fn only_value(bytes: &[u8]) -> Option<Value> {
    let mut reader = Reader::new(bytes, Numbers::Exact)?;
    reader.peek()?;
    reader.document().filter(|_| reader.peek().is_none())
}

fn schemaless(bytes: &[u8]) -> Result<Data, Exception> {
    Reader::new(bytes, Numbers::Exact)
        .and_then(|mut reader| reader.document())
        .map(Data::schemaless)
        .ok_or_else(invalid)
}

fn typed(settings: &Settings, schema: Arc<Schema>, json: &Value, bytes: usize) -> Result<Data, Exception> {
    let value = Typing::new(settings.uses_defaults, bytes).convert(&schema, json)?;
    Ok(Data { schema: Some(schema), value })
}

/// Reads the top level of a record. Returns None for invalid JSON.
fn members<'a>(reader: &mut Reader<'a>, cache: &ReadSchemas) -> Option<Members<'a>> {
    let mut members = Members::default();
    if reader.peek() != Some(b'{') {
        return reader.document().map(|_| members);
    }
    reader.members(|reader, name| {
        reader.peek()?;
        let rest = reader.rest();
        if *name == *"schema"
            && let Some((length, schema)) = cache.find(rest)
        {
            reader.skip(length);
            members.schema = Some(SchemaMember::Known(schema));
            return Some(());
        }
        let value = reader.value()?;
        let text = &rest[..rest.len() - reader.rest().len()];
        match &*name {
            "schema" => members.schema = Some(SchemaMember::New(text, value)),
            "payload" => members.payload = Some((text, value)),
            _ => members.has_others = true,
        }
        Some(())
    })?;
    Some(members)
}
