//! Flatten: turns nested fields into top-level fields, joining their names with a delimiter.

use std::sync::Arc;

use super::{Transform, require_map, require_struct};
use crate::{
    data::{JavaMap, Schema, Struct, Type, Value},
    exception::{Exception, data},
    record::{Data, RecordPart, SourceRecord},
    section::Section,
};

const PURPOSE: &str = "flattening";
/// Limit on the total size of all flattened names. Deep objects with long names would otherwise expand enormously.
const NAMES_BYTES_MAX: usize = 64 * 1024 * 1024;

#[derive(Debug)]
struct Flatten {
    side: RecordPart,
    delimiter: String,
}

pub(super) fn read(section: &mut Section<'_>, side: RecordPart) -> Option<Arc<dyn Transform>> {
    let delimiter = section.optional("delimiter").unwrap_or_else(|| ".".to_owned());
    Some(Arc::new(Flatten { side, delimiter }))
}

struct Flat {
    members: JavaMap<Value>,
    names_bytes: usize,
}

impl Flatten {
    fn name(&self, prefix: &str, name: &Arc<str>) -> Arc<str> {
        if prefix.is_empty() { Arc::clone(name) } else { Arc::from(format!("{prefix}{}{name}", self.delimiter)) }
    }

    fn flatten_map(&self, map: &JavaMap<Value>, prefix: &str, flat: &mut Flat) -> Result<(), Exception> {
        for (name, value) in map.iter() {
            let name = self.name(prefix, name);
            flat.names_bytes += name.len();
            if flat.names_bytes > NAMES_BYTES_MAX {
                return Err(data(format!("The flattened field names exceed {NAMES_BYTES_MAX} bytes")));
            }
            match value {
                Value::Map(inner) => self.flatten_map(inner, &name, flat)?,
                Value::Date(_) | Value::Decimal(_) => {
                    return Err(data(format!(
                        "Flatten transformation was passed a value of type class {} which is not supported by Connect's \
                         data API",
                        value.class()
                    )));
                }
                Value::Struct(_) => {
                    return Err(data(format!(
                        "Flatten transformation does not support class {} for record without schemas (for field {name}).",
                        value.class()
                    )));
                }
                _ => flat.members.put(name, value.clone()),
            }
        }
        Ok(())
    }

    fn flatten_schema(
        &self,
        schema: &Schema,
        prefix: &str,
        is_optional: bool,
        flat: &mut Schema,
    ) -> Result<(), Exception> {
        for field in schema.fields()? {
            let name = self.name(prefix, &field.name);
            let is_optional = is_optional || field.schema.is_optional;
            match field.schema.kind {
                Type::Struct => self.flatten_schema(&field.schema, &name, is_optional, flat)?,
                Type::Map => {
                    return Err(data(format!(
                        "Flatten transformation does not support MAP for record with schemas (for field {name})."
                    )));
                }
                _ => flat.add(&name, Arc::new(Schema::clone(&field.schema).optional(is_optional)))?,
            }
        }
        Ok(())
    }

    fn flatten_struct(&self, structure: &Struct, prefix: &str, flat: &mut Struct) -> Result<(), Exception> {
        for (field, value) in structure.members()? {
            let name = self.name(prefix, &field.name);
            match value {
                Value::Struct(inner) => self.flatten_struct(inner, &name, flat)?,
                Value::Null if field.schema.kind == Type::Struct => {}
                _ => flat.put(&name, value.clone())?,
            }
        }
        Ok(())
    }
}

impl Transform for Flatten {
    fn apply(&self, record: &mut SourceRecord) -> Result<(), Exception> {
        let Data { schema, value } = record.get(self.side);
        if *value == Value::Null {
            return Ok(());
        }
        let flat = match schema {
            None => {
                let mut flat = Flat { members: JavaMap::linked(), names_bytes: 0 };
                self.flatten_map(require_map(value, PURPOSE)?, "", &mut flat)?;
                Data::schemaless(Value::map(flat.members))
            }
            Some(schema) => {
                let structure = require_struct(value, PURPOSE)?;
                let mut flat = Schema::new(Type::Struct).named_as(schema);
                self.flatten_schema(schema, "", schema.is_optional, &mut flat)?;
                let schema = Arc::new(flat);
                let mut flat = Struct::new(Arc::clone(&schema))?;
                self.flatten_struct(structure, "", &mut flat)?;
                Data { schema: Some(schema), value: Value::structure(flat) }
            }
        };
        record.set(self.side, flat);
        Ok(())
    }
}
