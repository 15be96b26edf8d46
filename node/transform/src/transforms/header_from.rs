//! HeaderFrom: moves or copies fields into headers.

use std::sync::Arc;

use super::{
    Transform,
    headers::{add_header, free_names},
    projection::Projection,
    require_map, require_struct,
};
use crate::{
    cache::SchemaCache,
    data::{JavaMap, Schema, Struct, Value},
    exception::{Exception, null_pointer},
    record::{ChainRecord, Data, RecordPart},
    section::{Section, print_list},
};

#[derive(Debug)]
struct HeaderFrom {
    side: RecordPart,
    /// Pairs of field name and header name.
    pairs: Vec<(Arc<str>, Arc<str>)>,
    operation: &'static str,
    uses_defaults: bool,
    schemas: SchemaCache<Arc<Projection>>,
}

const MOVE: &str = "move";

fn read_names(section: &mut Section<'_>, name: &'static str) -> Option<Vec<Arc<str>>> {
    let names = section.list(name)?;
    if names.is_empty() {
        section.invalid(name, &print_list(&names), "Empty list");
        return None;
    }
    Some(names)
}

pub(super) fn read(section: &mut Section<'_>, side: RecordPart) -> Option<Arc<dyn Transform>> {
    let uses_defaults = section.uses_defaults();
    let fields = read_names(section, "fields");
    let headers = read_names(section, "headers").and_then(|names| free_names(section, "headers", names));
    section.required("operation")?;
    let operation = section.choice("operation", &[MOVE, "copy"], "")?;
    let fields = fields?;
    let headers = headers?;
    if fields.len() != headers.len() {
        let message = "'fields' config must have the same number of elements as 'headers' config.";
        section.error("headers", message, "name one header for each field");
        return None;
    }
    Some(Arc::new(HeaderFrom {
        side,
        pairs: fields.into_iter().zip(headers).collect(),
        operation,
        uses_defaults,
        schemas: SchemaCache::default(),
    }))
}

impl HeaderFrom {
    fn moves(&self, name: &str) -> bool {
        self.operation == MOVE && self.pairs.iter().any(|(field, _)| **field == *name)
    }

    /// Returns the Struct without the moved fields.
    fn rest_of(&self, old: &Arc<Struct>, schema: &Arc<Schema>) -> Result<Data, Exception> {
        if self.operation != MOVE {
            return Ok(Data { schema: Some(Arc::clone(schema)), value: Value::Struct(Arc::clone(old)) });
        }
        let projection = self.schemas.get(schema, || {
            let kept = schema.fields()?.iter().cloned().enumerate().filter(|(_, field)| !self.moves(&field.name));
            let (positions, fields) = kept.unzip();
            Ok(Arc::new(Projection { schema: Arc::new(Schema::of_fields(fields)?.named_as(schema)), positions }))
        })?;
        projection.apply(old, self.uses_defaults)
    }
}

impl Transform for HeaderFrom {
    fn apply(&self, record: &mut ChainRecord) -> Result<(), Exception> {
        let Data { schema, value } = record.get(self.side).clone();
        let purpose = format!("header {}", self.operation);
        let rest = match (&schema, &value) {
            (None, _) => {
                let old = require_map(&value, &purpose)?;
                let mut rest = JavaMap::copy_of(old);
                for (field, header) in &self.pairs {
                    if self.operation == MOVE {
                        rest.remove(field);
                    }
                    let value = old.get(field).cloned().unwrap_or(Value::Null);
                    add_header(record, header, Data::schemaless(value))?;
                }
                Data::schemaless(Value::map(rest))
            }
            (Some(schema), Value::Struct(old)) => {
                let rest = self.rest_of(old, schema)?;
                for (name, header) in &self.pairs {
                    let field = schema.field(name)?.ok_or_else(|| {
                        null_pointer(
                            "Cannot invoke \"org.apache.kafka.connect.data.Field.schema()\" because the return value of \
                             \"org.apache.kafka.connect.data.Schema.field(String)\" is null",
                        )
                    })?;
                    let data = Data {
                        schema: Some(Arc::clone(&field.schema)),
                        value: old.read(name, self.uses_defaults)?.clone(),
                    };
                    add_header(record, header, data)?;
                }
                rest
            }
            (Some(_), _) => {
                require_struct(&value, &purpose)?;
                return Ok(());
            }
        };
        let is_untouched = record.is_untouched;
        record.set(self.side, rest);
        // A copy changes only Connect's member order, so the value still counts as untouched.
        record.is_untouched |= is_untouched && self.operation != MOVE;
        Ok(())
    }
}
