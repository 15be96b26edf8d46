//! InsertField: adds topic, partition, timestamp or a fixed text as fields.

use std::sync::Arc;

use super::{Transform, edit_map, require_struct};
use crate::{
    cache::SchemaCache,
    data::{Field, Schema, Type, Value, schema::Logical},
    exception::{Exception, data},
    record::{ChainRecord, Data, RecordPart},
    section::Section,
};

const PURPOSE: &str = "field insertion";

#[derive(Debug)]
enum Source {
    Topic,
    Partition,
    /// Available only in a sink.
    Offset,
    Timestamp,
    Static(Arc<str>),
}

#[derive(Debug)]
struct Insertion {
    name: Arc<str>,
    is_optional: bool,
    source: Source,
}

#[derive(Debug)]
struct InsertField {
    side: RecordPart,
    /// In Connect's order.
    insertions: Vec<Insertion>,
    uses_defaults: bool,
    schemas: SchemaCache<Arc<Schema>>,
}

pub(super) fn read(section: &mut Section<'_>, side: RecordPart) -> Option<Arc<dyn Transform>> {
    let uses_defaults = section.uses_defaults();
    let text = section.optional("static.value");
    let mut insertions = Vec::new();
    let mut insert = |spec: Option<String>, source| {
        let Some(spec) = spec else { return };
        let is_optional = !spec.ends_with('!');
        let name = spec.strip_suffix(['!', '?']).unwrap_or(&spec);
        insertions.push(Insertion { name: Arc::from(name), is_optional, source });
    };
    insert(section.optional("topic.field"), Source::Topic);
    insert(section.optional("partition.field"), Source::Partition);
    insert(section.optional("offset.field"), Source::Offset);
    insert(section.optional("timestamp.field"), Source::Timestamp);
    let static_field = section.optional("static.field");
    if static_field.is_some() && text.is_none() {
        let message = "Invalid value null for configuration static.value: No value specified for static field";
        section.error("static.value", message, "set it to the field's value");
        return None;
    }
    insert(static_field, Source::Static(Arc::from(text.unwrap_or_default())));
    if insertions.is_empty() {
        section.error("type", "No field insertion configured", "set topic.field, timestamp.field or static.field");
        return None;
    }
    if !section.is_sink && insertions.iter().any(|insertion| matches!(insertion.source, Source::Offset)) {
        let message = "A source connector has no offsets to insert: Connect fails with each record";
        section.error("offset.field", message, "remove it");
        return None;
    }
    Some(Arc::new(InsertField { side, insertions, uses_defaults, schemas: SchemaCache::default() }))
}

impl Insertion {
    fn schema(&self) -> Schema {
        let schema = match self.source {
            Source::Topic | Source::Static(_) => Schema::new(Type::String),
            Source::Partition => Schema::new(Type::Int32),
            Source::Offset => Schema::new(Type::Int64),
            Source::Timestamp => Schema::logical(Logical::Timestamp),
        };
        schema.optional(self.is_optional)
    }

    /// Returns the value to insert. None if the record has none, in which case the field is left unchanged.
    fn value(&self, record: &ChainRecord, has_schema: bool) -> Result<Option<Value>, Exception> {
        Ok(match &self.source {
            Source::Topic => Some(Value::String(Arc::clone(&record.topic))),
            Source::Partition => record.partition.map(Value::Int32),
            Source::Offset => {
                let no_sink = || data(format!("Only SinkRecord supported for [{PURPOSE}]"));
                Some(Value::Int64(record.offset.ok_or_else(no_sink)?))
            }
            Source::Timestamp if has_schema => record.timestamp_ms.map(Value::Date),
            Source::Timestamp => record.timestamp_ms.map(Value::Int64),
            Source::Static(text) => Some(Value::String(Arc::clone(text))),
        })
    }
}

impl Transform for InsertField {
    fn apply(&self, record: &mut ChainRecord) -> Result<(), Exception> {
        let Data { schema, value } = record.get(self.side);
        if *value == Value::Null {
            return Ok(());
        }
        if schema.is_none() {
            return edit_map(record, self.side, PURPOSE, |map, record| {
                for insertion in &self.insertions {
                    if let Some(value) = insertion.value(record, false)? {
                        map.put(Arc::clone(&insertion.name), value);
                    }
                }
                Ok(())
            });
        }
        let old = require_struct(value, PURPOSE)?;
        let fields = old.schema.fields()?;
        let schema = self.schemas.get(&old.schema, || {
            let added = self.insertions.iter().map(|new| Field::new(&new.name, Arc::new(new.schema())));
            Ok(Arc::new(Schema::of_fields(fields.iter().cloned().chain(added).collect())?.named_as(&old.schema)))
        })?;
        let mut new = old.rebuild(&schema, self.uses_defaults, |_, value| Ok(value.clone()))?;
        for (position, insertion) in (fields.len()..).zip(&self.insertions) {
            if let Some(value) = insertion.value(record, true)? {
                new.put_at(position, value)?;
            }
        }
        record.set(self.side, Data { schema: Some(schema), value: Value::structure(new) });
        Ok(())
    }
}
