//! Confluent's converters for Avro, Protobuf and JSON Schema (docs/schema-registry.md). A key or value is a zero byte, the
//! schema's id in four bytes, and the body.
//!
//! A schema that is derived from Connect's is registered and then parsed like any other, so each format has one encoder.

mod avro;
mod json_schema;
mod members;
mod metadata;
mod misfit;
mod names;
mod protobuf;
mod scalars;
mod settings;
mod source;
mod unusable;
mod varint;

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock, PoisonError, RwLock},
};

use bytes::Bytes;

pub(crate) use self::settings::Settings;
use self::{
    misfit::Misfit,
    settings::{Choice, Subject},
    unusable::UnusableSchema,
};
pub use self::{
    settings::registry_connection_key,
    source::{RegisteredSchema, SchemaError, SchemaFormat, SchemaQuery, SchemaRequest, SchemaSource},
};
use crate::{
    cache::SchemaCache,
    data::{Schema, Type, Value},
    exception::{Exception, blocked, retriable, serialization},
    json::{Numbers, Reader},
    record::Data,
};

/// A full cache is emptied. A connector rarely has more than a few schemas.
const SCHEMAS_MAX: usize = 1_000;

/// The schemas of scalars that have none.
static SCALARS: LazyLock<Vec<Arc<Schema>>> = LazyLock::new(|| {
    Type::ALL.into_iter().filter(|kind| *kind < Type::Array).map(|kind| Arc::new(Schema::new(kind))).collect()
});

/// A parsed schema of one format.
trait Format: Send + Sync {
    /// Returns whether the whole schema is a string or bytes. Otherwise a text is parsed as JSON.
    fn is_text(&self) -> bool;

    /// Appends the body. `json` is the text that `data` was parsed from.
    fn encode(&self, data: &Data, json: Option<&[u8]>, out: &mut Vec<u8>) -> Result<(), Misfit>;

    fn decode(&self, body: &[u8]) -> Result<Data, Misfit>;
}

struct Parsed {
    id: u32,
    format: Box<dyn Format>,
}

/// The schema that stands for one of Connect's.
struct Derived {
    text: String,
    /// The full name of its record type.
    name: Option<String>,
}

/// The schemas that records of one Connect schema are written with.
#[derive(Default)]
struct ByTopic(RwLock<BTreeMap<Arc<str>, Arc<Parsed>>>);

/// A query. One for an id comes with the topic, whose subject selects the registry's context.
type CacheKey = (SchemaQuery, Option<Arc<str>>);

pub(crate) struct RegistryCodec {
    settings: Settings,
    source: Option<Arc<dyn SchemaSource>>,

    parsed: RwLock<BTreeMap<CacheKey, Arc<Parsed>>>,
    with_schema: SchemaCache<Arc<ByTopic>>,
    schemaless: Arc<ByTopic>,
}

impl RegistryCodec {
    pub(crate) fn new(settings: Settings, source: Option<Arc<dyn SchemaSource>>) -> Self {
        let (parsed, with_schema, schemaless) = Default::default();
        Self { settings, source, parsed, with_schema, schemaless }
    }

    pub(crate) fn encode(&self, topic: &Arc<str>, data: &Data) -> Result<Option<Bytes>, Exception> {
        if data.value == Value::Null {
            return Ok(None);
        }
        let Parsed { id, format } = &*self.schema_for(topic, data)?;
        let mut out = [&[0][..], &id.to_be_bytes()].concat();
        let text = match &data.value {
            _ if format.is_text() || !self.settings.has_given_schema() => None,
            Value::String(text) if is_message(data, text.as_bytes()) => Some(text.as_bytes()),
            Value::Bytes(bytes) if is_message(data, bytes) => Some(&bytes[..]),
            _ => None,
        };
        let written = match text {
            Some(text) => {
                parse_json(text).and_then(|value| format.encode(&Data::schemaless(value), Some(text), &mut out))
            }
            None => format.encode(data, None, &mut out),
        };
        written.map_err(|misfit| misfit.exception(format_args!("schema {id}")))?;
        Ok(Some(out.into()))
    }

    pub(crate) fn decode(&self, topic: &Arc<str>, bytes: &[u8]) -> Result<Data, Exception> {
        let Some((&[0, a, b, c, d], body)) = bytes.split_first_chunk() else {
            return Err(serialization(
                "Unknown magic byte! The record does not start with a schema id, so it needs another converter",
            ));
        };
        let id = u32::from_be_bytes([a, b, c, d]);
        let decoded = self.parsed(SchemaQuery::OfRecord { id }, topic)?.format.decode(body);
        decoded.map_err(|misfit| misfit.exception(format_args!("schema {id}")))
    }

    fn schema_for(&self, topic: &Arc<str>, data: &Data) -> Result<Arc<Parsed>, Exception> {
        let schema = data.schema.as_ref().or_else(|| SCALARS.iter().find(|it| Some(it.kind) == data.value.kind()));
        let known = match schema {
            Some(schema) => self.with_schema.get(schema, || Ok(Arc::default()))?,
            None => Arc::clone(&self.schemaless),
        };
        cached(&known.0, Arc::clone(topic), |topic| self.parsed(self.query(topic, schema.map(AsRef::as_ref))?, topic))
    }

    fn query(&self, topic: &str, schema: Option<&Schema>) -> Result<SchemaQuery, Exception> {
        let Settings { converter, choice, .. } = self.settings;
        let derived = match (choice, schema) {
            (Choice::Id(id), _) => return Ok(SchemaQuery::Configured { id }),
            (Choice::Latest, _) => None,
            (_, Some(schema)) => Some(self.derive(schema).map_err(|misfit| misfit.exception("a derived schema"))?),
            (_, None) => {
                return Err(blocked(format!(
                    "plain JSON needs a registered schema: set {converter}.auto.register.schemas=false and \
                     {converter}.use.latest.version=true"
                )));
            }
        };
        let name = derived.as_ref().and_then(|it| it.name.as_deref()).or_else(|| schema?.name.as_deref());
        let subject = self.subject(topic, name).ok_or_else(|| {
            blocked(format!(
                "the subject name strategy needs records with a named schema: set {converter}.twinfeed.subject"
            ))
        })?;
        Ok(match derived {
            None => SchemaQuery::Latest { subject },
            Some(Derived { text, .. }) if choice == Choice::Register => SchemaQuery::Register { subject, schema: text },
            Some(Derived { text, .. }) => SchemaQuery::LookUp { subject, schema: text },
        })
    }

    /// Returns the subject of a topic's records, unless the strategy needs a record name and there is none.
    fn subject(&self, topic: &str, record_name: Option<&str>) -> Option<String> {
        match &self.settings.subject {
            Subject::Fixed(subject) => Some(subject.clone()),
            Subject::Topic => Some(format!("{topic}-{}", self.settings.converter.trim_end_matches(".converter"))),
            Subject::Record => record_name.map(str::to_owned),
            Subject::TopicAndRecord => record_name.map(|name| format!("{topic}-{name}")),
        }
    }

    fn derive(&self, schema: &Schema) -> Result<Derived, Misfit> {
        match self.settings.format {
            SchemaFormat::Avro => avro::derive(schema, &self.settings),
            SchemaFormat::Protobuf => protobuf::derive(schema, &self.settings),
            SchemaFormat::Json => json_schema::derive(schema, &self.settings),
        }
    }

    fn parsed(&self, query: SchemaQuery, topic: &Arc<str>) -> Result<Arc<Parsed>, Exception> {
        let is_by_id = matches!(query, SchemaQuery::OfRecord { .. } | SchemaQuery::Configured { .. });
        cached(&self.parsed, (query, is_by_id.then(|| Arc::clone(topic))), |(query, topic)| {
            let Settings { converter, format, .. } = self.settings;
            let source = self.source.as_ref().ok_or_else(|| blocked("no schema registry is connected"))?;
            let request = SchemaRequest { converter, format, query: query.clone() };
            let schema = match topic.as_ref().and_then(|topic| self.subject(topic, None)) {
                Some(subject) => source.schema_of_subject(&request, &subject),
                None => source.schema(&request),
            };
            let schema = schema.map_err(|error| match error {
                SchemaError::UnknownId(id) => serialization(format!("The schema registry has no schema {id}")),
                SchemaError::Unavailable(why) => retriable(why),
                SchemaError::Refused(why) => blocked(why),
            })?;
            let format = self.parse(&schema).map_err(|why| {
                let why = format!("{converter} cannot use schema {}: {why}", schema.id);
                // Every record with a schema of the right format would fail alike, so that is no fault of this one.
                let is_foreign = matches!(query, SchemaQuery::OfRecord { .. }) && has_other_format(&schema, format);
                if is_foreign { serialization(why) } else { blocked(why) }
            })?;
            Ok(Arc::new(Parsed { id: schema.id, format }))
        })
    }

    fn parse(&self, schema: &RegisteredSchema) -> Result<Box<dyn Format>, UnusableSchema> {
        let settings = self.settings.clone();
        if let Some(other) = schema.format.as_ref().filter(|name| *name != settings.format.name()) {
            return Err(UnusableSchema::OtherFormat { found: other.clone(), expected: settings.format.name() });
        }
        Ok(match settings.format {
            SchemaFormat::Avro => Box::new(avro::Avro::parse(schema, settings)?),
            SchemaFormat::Protobuf => Box::new(protobuf::Protobuf::parse(schema, settings)?),
            SchemaFormat::Json => Box::new(json_schema::JsonSchema::parse(schema, settings)?),
        })
    }
}

/// A registry leaves the format out for Avro, whose schemas are JSON.
fn has_other_format(schema: &RegisteredSchema, expected: SchemaFormat) -> bool {
    match &schema.format {
        Some(name) => name != expected.name(),
        None => expected != SchemaFormat::Avro && schema.text.trim_start().starts_with(['{', '[', '"']),
    }
}

/// Returns whether a text is a message to be parsed. A string that was extracted from one is a value, unless it holds JSON.
fn is_message(data: &Data, text: &[u8]) -> bool {
    data.schema.is_some() || matches!(text.trim_ascii_start(), [b'{' | b'[', ..])
}

fn parse_json(text: &[u8]) -> Result<Value, Misfit> {
    let parsed = Reader::whole(text, Numbers::Exact);
    parsed.ok_or_else(|| Misfit::new("it is not one valid JSON value"))
}

fn cached<K: Ord>(
    cache: &RwLock<BTreeMap<K, Arc<Parsed>>>,
    key: K,
    get: impl FnOnce(&K) -> Result<Arc<Parsed>, Exception>,
) -> Result<Arc<Parsed>, Exception> {
    if let Some(known) = cache.read().unwrap_or_else(PoisonError::into_inner).get(&key) {
        return Ok(Arc::clone(known));
    }
    let parsed = get(&key)?;
    let mut cache = cache.write().unwrap_or_else(PoisonError::into_inner);
    if cache.len() >= SCHEMAS_MAX {
        cache.clear();
    }
    cache.insert(key, Arc::clone(&parsed));
    Ok(parsed)
}
