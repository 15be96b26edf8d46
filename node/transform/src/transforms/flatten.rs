//! Flatten: turns nested fields into top-level fields, joining their names with a delimiter.

use std::sync::Arc;

use super::{Transform, require_map, require_struct};
use crate::{
    cache::SchemaCache,
    data::{Field, JavaMap, Schema, Struct, Type, Value},
    exception::{Exception, data},
    record::{ChainRecord, Data, RecordPart},
    section::Section,
};

const PURPOSE: &str = "flattening";
/// Limit on the total size of all flattened names. Deep objects with long names would otherwise expand enormously.
const NAMES_BYTES_MAX: usize = 64 * 1024 * 1024;

#[derive(Debug)]
struct Flatten {
    side: RecordPart,
    delimiter: String,
    schemas: SchemaCache<Arc<Schema>>,
}

pub(super) fn read(section: &mut Section<'_>, side: RecordPart) -> Option<Arc<dyn Transform>> {
    let delimiter = section.optional("delimiter").unwrap_or_else(|| ".".to_owned());
    Some(Arc::new(Flatten { side, delimiter, schemas: SchemaCache::default() }))
}

/// The members or fields that have been collected so far.
struct Flat<T> {
    members: T,
    names_bytes: usize,
}

impl<T> Flat<T> {
    fn count(&mut self, name: &str) -> Result<(), Exception> {
        self.names_bytes += name.len();
        if self.names_bytes > NAMES_BYTES_MAX {
            return Err(data(format!("The flattened field names exceed {NAMES_BYTES_MAX} bytes")));
        }
        Ok(())
    }
}

impl Flatten {
    fn name(&self, prefix: &str, name: &Arc<str>) -> Arc<str> {
        if prefix.is_empty() { Arc::clone(name) } else { Arc::from(format!("{prefix}{}{name}", self.delimiter)) }
    }

    fn flatten_map(
        &self,
        map: &JavaMap<Value>,
        prefix: &str,
        flat: &mut Flat<JavaMap<Value>>,
    ) -> Result<(), Exception> {
        for (name, value) in map.iter() {
            let name = self.name(prefix, name);
            flat.count(&name)?;
            match value {
                Value::Map(inner) => self.flatten_map(inner, &name, flat)?,
                // A decimal without a schema is a sink's long number, which Connect would have read as a double.
                Value::Date(_) => {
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
        flat: &mut Flat<Vec<Field>>,
    ) -> Result<(), Exception> {
        for field in schema.fields()? {
            let name = self.name(prefix, &field.name);
            flat.count(&name)?;
            let is_optional = is_optional || field.schema.is_optional;
            match field.schema.kind {
                Type::Struct => self.flatten_schema(&field.schema, &name, is_optional, flat)?,
                Type::Map => {
                    return Err(data(format!(
                        "Flatten transformation does not support MAP for record with schemas (for field {name})."
                    )));
                }
                _ => flat
                    .members
                    .push(Field { name, schema: Arc::new(Schema::clone(&field.schema).optional(is_optional)) }),
            }
        }
        Ok(())
    }

    fn schema(&self, old: &Schema) -> Result<Arc<Schema>, Exception> {
        let mut flat = Flat { members: Vec::new(), names_bytes: 0 };
        self.flatten_schema(old, "", old.is_optional, &mut flat)?;
        Ok(Arc::new(Schema::of_fields(flat.members)?.named_as(old)))
    }
}

/// Copies the fields of a Struct of `schema` to `flat`, from `position` on. Those of a null Struct stay null.
fn flatten_struct(
    schema: &Schema,
    structure: Option<&Struct>,
    flat: &mut Struct,
    position: &mut usize,
) -> Result<(), Exception> {
    for (from, field) in schema.fields()?.iter().enumerate() {
        let value = structure.map(|structure| structure.read_at(from, true)).transpose()?;
        if field.schema.kind == Type::Struct {
            let inner = value.filter(|value| **value != Value::Null).map(|value| require_struct(value, PURPOSE));
            flatten_struct(&field.schema, inner.transpose()?, flat, position)?;
            continue;
        }
        if let Some(value) = value {
            flat.put_at(*position, value.clone())?;
        }
        *position += 1;
    }
    Ok(())
}

impl Transform for Flatten {
    fn apply(&self, record: &mut ChainRecord) -> Result<(), Exception> {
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
                let flat_schema = self.schemas.get(schema, || self.schema(schema))?;
                let mut flat = Struct::new(Arc::clone(&flat_schema))?;
                flatten_struct(schema, Some(structure), &mut flat, &mut 0)?;
                Data { schema: Some(flat_schema), value: Value::structure(flat) }
            }
        };
        record.set(self.side, flat);
        Ok(())
    }
}
