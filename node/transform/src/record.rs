//! A record between a connector and the converters, as transforms see and change it.

use std::sync::{Arc, LazyLock};

use crate::{
    Message,
    data::{Schema, Type, Value},
};

/// The header by which a takeover recognises its stream's records: see docs/records.md.
pub(crate) const OWN_HEADER: &str = "tf";

/// The schemas of all messages. They are shared, because caches recognise a schema by its address.
static TEXT: LazyLock<Arc<Schema>> = LazyLock::new(|| Arc::new(Schema::new(Type::String)));
static BINARY: LazyLock<Arc<Schema>> = LazyLock::new(|| Arc::new(Schema::new(Type::Bytes)));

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
    /// No value and no schema.
    pub const NULL: Self = Self { schema: None, value: Value::Null };

    /// Wraps a value that has no schema.
    pub const fn schemaless(value: Value) -> Self {
        Self { schema: None, value }
    }
}

/// A header of a record. A key may occur more than once.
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

/// A record on its way through the transforms.
#[derive(Debug, Clone)]
pub(crate) struct ChainRecord {
    pub(crate) topic: Arc<str>,
    pub(crate) partition: Option<i32>,
    pub(crate) timestamp_ms: Option<i64>,
    /// Known only in a sink.
    pub(crate) offset: Option<i64>,
    key: Data,
    value: Data,
    /// True while no transform has replaced the value.
    pub(crate) is_untouched: bool,
    /// Set by a transform that filters the record out.
    pub(crate) is_dropped: bool,
    pub(crate) headers: Vec<Header>,
}

impl ChainRecord {
    pub(crate) fn new(message: &Message<'_>, value: Data) -> Self {
        Self {
            topic: Arc::clone(message.topic),
            partition: message.partition,
            timestamp_ms: Some(message.timestamp_ms),
            offset: None,
            key: Data::NULL,
            value,
            is_untouched: true,
            is_dropped: false,
            headers: Vec::new(),
        }
    }

    pub(crate) fn of(record: ConnectRecord, offset: Option<i64>) -> Self {
        let ConnectRecord { topic, partition, timestamp_ms, key, value, headers } = record;
        Self { topic, partition, timestamp_ms, offset, key, value, is_untouched: false, is_dropped: false, headers }
    }

    pub(crate) fn finish(self) -> ConnectRecord {
        let Self { topic, partition, timestamp_ms, key, value, headers, .. } = self;
        ConnectRecord { topic, partition, timestamp_ms, key, value, headers }
    }

    pub(crate) const fn get(&self, side: RecordPart) -> &Data {
        match side {
            RecordPart::Key => &self.key,
            RecordPart::Value => &self.value,
        }
    }

    /// Takes the value of a part, to be replaced. Unless it is shared, it can then be changed without a copy.
    pub(crate) fn take(&mut self, side: RecordPart) -> Value {
        let data = if side == RecordPart::Key { &mut self.key } else { &mut self.value };
        std::mem::replace(&mut data.value, Value::Null)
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
        Some(text) => Data { schema: Some(Arc::clone(&TEXT)), value: Value::string(text) },
        None => Data { schema: Some(Arc::clone(&BINARY)), value: Value::Bytes(Arc::new(message.payload.clone())) },
    }
}
