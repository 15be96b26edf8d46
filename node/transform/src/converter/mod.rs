//! Connect's converters, which translate between values and the bytes in Kafka, and the names Connect accepts for them.

mod decode;
mod envelope;
mod json;
mod read;
mod read_schema;
pub(crate) mod registry;
mod simple_header;
mod typed;

use std::sync::Arc;

use bytes::Bytes;

pub(crate) use json::to_plain_json;
pub(crate) use read::{classes, header_classes, read};

use self::registry::{RegistryCodec, SchemaSource};
use crate::{
    cache::SchemaCache,
    data::{Schema, Type, Value},
    exception::{Exception, data},
    record::Data,
};

/// A converter in use, with its caches.
pub(crate) struct Codec {
    pub(crate) converter: Converter,
    /// Does the work of a converter that uses a schema registry.
    registry: Option<RegistryCodec>,
    constant_schema: Option<Arc<Schema>>,
    written_schemas: SchemaCache<Arc<str>>,
    read_schemas: envelope::ReadSchemas,
}

impl Codec {
    pub(crate) fn new(converter: Converter, schemas: Option<Arc<dyn SchemaSource>>) -> Self {
        Self {
            registry: converter.registry().map(|settings| RegistryCodec::new(settings.clone(), schemas)),
            constant_schema: converter.constant_schema(),
            converter,
            written_schemas: SchemaCache::default(),
            read_schemas: envelope::ReadSchemas::default(),
        }
    }

    pub(crate) const fn class(&self) -> &'static str {
        self.converter.class()
    }

    pub(crate) fn encode(&self, topic: &Arc<str>, data: &Data) -> Result<Option<Bytes>, Exception> {
        if let Some(registry) = &self.registry {
            return registry.encode(topic, data);
        }
        match &self.converter {
            Converter::Json(settings) => settings.encode(data, &self.written_schemas),
            other => other.encode_without_schema(data.schema.as_deref(), &data.value),
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Converter {
    String,
    ByteArray,
    Json(json::Settings),
    Boolean,
    Short,
    Integer,
    Long,
    Float,
    Double,
    SimpleHeader,
    Registry(registry::Settings),
}

impl Converter {
    pub(crate) const fn class(&self) -> &'static str {
        match self {
            Self::String => "org.apache.kafka.connect.storage.StringConverter",
            Self::ByteArray => "org.apache.kafka.connect.converters.ByteArrayConverter",
            Self::Json(_) => "org.apache.kafka.connect.json.JsonConverter",
            Self::Boolean => "org.apache.kafka.connect.converters.BooleanConverter",
            Self::Short => "org.apache.kafka.connect.converters.ShortConverter",
            Self::Integer => "org.apache.kafka.connect.converters.IntegerConverter",
            Self::Long => "org.apache.kafka.connect.converters.LongConverter",
            Self::Float => "org.apache.kafka.connect.converters.FloatConverter",
            Self::Double => "org.apache.kafka.connect.converters.DoubleConverter",
            Self::SimpleHeader => "org.apache.kafka.connect.storage.SimpleHeaderConverter",
            Self::Registry(settings) => settings.format.class(),
        }
    }

    pub(crate) const fn registry(&self) -> Option<&registry::Settings> {
        if let Self::Registry(settings) = self { Some(settings) } else { None }
    }

    /// Serialises a value with any converter but JsonConverter.
    fn encode_without_schema(&self, schema: Option<&Schema>, value: &Value) -> Result<Option<Bytes>, Exception> {
        let only = match self {
            Self::ByteArray => Some((Type::Bytes, "ByteArrayConverter")),
            Self::Boolean => Some((Type::Boolean, "BooleanConverter")),
            _ => None,
        };
        if let (Some((kind, name)), Some(schema)) = (only, schema)
            && schema.kind != kind
        {
            return Err(data(format!("Invalid schema type for {name}: {}", schema.kind)));
        }
        if *value == Value::Null {
            return Ok(None);
        }
        let class = value.class();
        let number = |name: &str| data(format!("Failed to serialize to {name} (was class {class}): "));
        Ok(Some(match (self, value) {
            (Self::String, value) => Bytes::from(value.print()?),
            (Self::SimpleHeader, value) => Bytes::from(simple_header::print(value)?),
            (Self::ByteArray, Value::Bytes(bytes)) => Bytes::clone(bytes),
            (Self::Boolean, Value::Boolean(value)) => Bytes::copy_from_slice(&[u8::from(*value)]),
            (Self::Short, Value::Int16(number)) => Bytes::copy_from_slice(&number.to_be_bytes()),
            (Self::Integer, Value::Int32(number)) => Bytes::copy_from_slice(&number.to_be_bytes()),
            (Self::Long, Value::Int64(number)) => Bytes::copy_from_slice(&number.to_be_bytes()),
            (Self::Float, Value::Float32(number)) => Bytes::copy_from_slice(&number.to_be_bytes()),
            (Self::Double, Value::Float64(number)) => Bytes::copy_from_slice(&number.to_be_bytes()),
            (Self::Short, _) => return Err(number("short")),
            (Self::Integer, _) => return Err(number("integer")),
            (Self::Long, _) => return Err(number("long")),
            (Self::Float, _) => return Err(number("float")),
            (Self::Double, _) => return Err(number("double")),
            (Self::Boolean, _) => {
                return Err(data(format!("BooleanConverter is not compatible with objects of type class {class}")));
            }
            (Self::ByteArray | Self::Json(_) | Self::Registry(_), _) => {
                return Err(data(format!("ByteArrayConverter is not compatible with objects of type class {class}")));
            }
        }))
    }
}
