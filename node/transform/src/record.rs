//! A record between the source and the converters, as transforms see and change it.

use std::sync::Arc;

use crate::{
    Message,
    data::{Schema, Type, Value},
};

/// The part of a record that a transform works on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordPart {
    Key,
    Value,
}

/// A value, and its schema if it has one.
#[derive(Debug, Clone, PartialEq)]
pub struct Data {
    pub schema: Option<Arc<Schema>>,
    pub value: Value,
}

impl Data {
    pub const NULL: Self = Self { schema: None, value: Value::Null };

    pub const fn schemaless(value: Value) -> Self {
        Self { schema: None, value }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct Header {
    pub key: Arc<str>,
    pub data: Data,
}

/// A record as a source task returns it, or as a sink task receives it.
#[derive(Debug, Clone, PartialEq)]
pub struct ConnectRecord {
    pub topic: Arc<str>,
    pub partition: Option<i32>,
    /// Milliseconds since 1970.
    pub timestamp_ms: Option<i64>,
    pub key: Data,
    pub value: Data,
    pub headers: Vec<Header>,
}

#[derive(Debug, Clone)]
pub(crate) struct SourceRecord {
    pub(crate) topic: Arc<str>,
    pub(crate) partition: Option<i32>,
    pub(crate) timestamp_ms: i64,
    key: Data,
    value: Data,
    /// True while no transform has replaced the value.
    pub(crate) is_untouched: bool,
    pub(crate) headers: Vec<Header>,
}

impl SourceRecord {
    pub(crate) fn new(message: &Message<'_>, value: Data) -> Self {
        Self {
            topic: Arc::clone(message.topic),
            partition: message.partition,
            timestamp_ms: message.timestamp_ms,
            key: Data::NULL,
            value,
            is_untouched: true,
            headers: Vec::new(),
        }
    }

    pub(crate) const fn get(&self, side: RecordPart) -> &Data {
        match side {
            RecordPart::Key => &self.key,
            RecordPart::Value => &self.value,
        }
    }

    pub(crate) fn set(&mut self, side: RecordPart, data: Data) {
        match side {
            RecordPart::Key => self.key = data,
            RecordPart::Value => {
                self.value = data;
                self.is_untouched = false;
            }
        }
    }
}

/// Returns the payload as the source connector provides it: a string or bytes, with the matching schema.
pub(crate) fn plain(message: &Message<'_>) -> Data {
    let text = std::str::from_utf8(message.payload).ok().filter(|_| message.is_text);
    match text {
        Some(text) => Data { schema: Some(Arc::new(Schema::new(Type::String))), value: Value::string(text) },
        None => Data {
            schema: Some(Arc::new(Schema::new(Type::Bytes))),
            value: Value::Bytes(Arc::new(message.payload.clone())),
        },
    }
}
