//! MaskField: replaces a field with the empty value of its type, or with a replacement.

use std::sync::Arc;

use super::{Transform, edit_map, require_struct};
use crate::{
    data::{Decimal, JavaMap, Value},
    exception::{Exception, data},
    record::{ChainRecord, Data, RecordPart},
    section::Section,
};

const PURPOSE: &str = "mask fields";

#[derive(Debug)]
struct MaskField {
    side: RecordPart,
    /// In Java's iteration order, which matters because a field missing from a Map is added as null.
    fields: Vec<Arc<str>>,
    replacement: Option<String>,
    uses_defaults: bool,
}

pub(super) fn read(section: &mut Section<'_>, side: RecordPart) -> Option<Arc<dyn Transform>> {
    let uses_defaults = section.uses_defaults();
    let replacement = section.optional("replacement");
    if replacement.as_deref() == Some("") {
        section.invalid("replacement", "", "String must be non-empty");
        return None;
    }
    let names = section.names("fields", None)?;
    let fields = JavaMap::<()>::set_of(names.iter()).iter().map(|(name, ())| Arc::clone(name)).collect();
    Some(Arc::new(MaskField { side, fields, replacement, uses_defaults }))
}

impl MaskField {
    fn masked(&self, value: &Value) -> Result<Value, Exception> {
        match &self.replacement {
            _ if *value == Value::Null => Ok(Value::Null),
            None => emptied(value),
            Some(replacement) => replaced(value, replacement),
        }
    }
}

fn emptied(value: &Value) -> Result<Value, Exception> {
    Ok(match value {
        Value::Boolean(_) => Value::Boolean(false),
        Value::Int8(_) => Value::Int8(0),
        Value::Int16(_) => Value::Int16(0),
        Value::Int32(_) => Value::Int32(0),
        Value::Int64(_) => Value::Int64(0),
        Value::Float32(_) => Value::Float32(0.0),
        Value::Float64(_) => Value::Float64(0.0),
        Value::String(_) => Value::string(""),
        Value::Date(_) => Value::Date(0),
        Value::Array(_) => Value::Array(Arc::default()),
        Value::Map(_) => Value::map(JavaMap::hashed()),
        Value::Decimal(_) => Value::Decimal(Arc::new(Decimal::from(0))),
        Value::Null | Value::Bytes(_) | Value::Struct(_) => {
            return Err(data(format!("Cannot mask value of type: class {}", value.class())));
        }
    })
}

fn replaced(value: &Value, replacement: &str) -> Result<Value, Exception> {
    let number = || {
        Decimal::parse(replacement)
            .map_err(|_| data(format!("Unable to convert {replacement} (class java.lang.String) to a number")))
    };
    Ok(match value {
        Value::Int8(_) => Value::Int8(number()?.to_long() as i8),
        Value::Int16(_) => Value::Int16(number()?.to_long() as i16),
        Value::Int32(_) => Value::Int32(number()?.to_long() as i32),
        Value::Int64(_) => Value::Int64(number()?.to_long()),
        // Convert through a double, as Connect does.
        Value::Float32(_) => Value::Float32(number()?.to_float::<f64>() as f32),
        Value::Float64(_) => Value::Float64(number()?.to_float()),
        Value::String(_) => Value::string(replacement),
        Value::Decimal(_) => Value::Decimal(Arc::new(
            Decimal::parse(replacement)
                .map_err(|_| data(format!("Unable to convert {replacement} (class java.lang.String) to number")))?,
        )),
        _ => {
            let class = value.class();
            return Err(data(format!("Cannot mask value of type class {class} with custom replacement.")));
        }
    })
}

impl Transform for MaskField {
    fn apply(&self, record: &mut ChainRecord) -> Result<(), Exception> {
        let Data { schema, value } = record.get(self.side);
        if schema.is_none() {
            return edit_map(record, self.side, PURPOSE, |map, _| {
                for field in &self.fields {
                    map.put(Arc::clone(field), self.masked(map.get(field).unwrap_or(&Value::Null))?);
                }
                Ok(())
            });
        }
        let old = require_struct(value, PURPOSE)?;
        let masked = old.rebuild(&old.schema, self.uses_defaults, |field, value| {
            if self.fields.contains(&field.name) { self.masked(value) } else { Ok(value.clone()) }
        })?;
        record.set(self.side, Data { schema: schema.clone(), value: Value::structure(masked) });
        Ok(())
    }
}
