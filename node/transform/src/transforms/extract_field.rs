//! ExtractField: replaces the whole value with one of its fields.

use std::sync::Arc;

use super::{Transform, require_map, require_struct};
use crate::{
    data::{Schema, Struct, Value},
    exception::{Exception, illegal_argument},
    field_path::{FieldPath, read_path},
    record::{ChainRecord, Data, RecordPart},
    section::Section,
};

const PURPOSE: &str = "field extraction";
const NESTED: &str = "nested field access";

#[derive(Debug)]
struct ExtractField {
    side: RecordPart,
    path: FieldPath,
    uses_defaults: bool,
}

pub(super) fn read(section: &mut Section<'_>, side: RecordPart) -> Option<Arc<dyn Transform>> {
    let uses_defaults = section.uses_defaults();
    let path = read_path(section, "field")?;
    Some(Arc::new(ExtractField { side, path, uses_defaults }))
}

impl Transform for ExtractField {
    fn apply(&self, record: &mut ChainRecord) -> Result<(), Exception> {
        let Data { schema, value } = record.get(self.side);
        let extracted = match schema {
            None => Data::schemaless(self.of_map(value)?),
            Some(schema) => self.of_struct(schema, value)?,
        };
        record.set(self.side, extracted);
        Ok(())
    }
}

impl ExtractField {
    fn of_map(&self, value: &Value) -> Result<Value, Exception> {
        let mut value = value;
        let mut purpose = PURPOSE;
        for step in &self.path.steps {
            if *value == Value::Null {
                return Ok(Value::Null);
            }
            value = require_map(value, purpose)?.get(step).unwrap_or(&Value::Null);
            purpose = NESTED;
        }
        Ok(value.clone())
    }

    fn of_struct(&self, schema: &Arc<Schema>, value: &Value) -> Result<Data, Exception> {
        let structure = if *value == Value::Null { None } else { Some(require_struct(value, PURPOSE)?) };
        let mut found = schema;
        for step in &self.path.steps {
            let unknown = || illegal_argument(format!("Unknown field: {}", self.path.text));
            found = &found.field(step)?.ok_or_else(unknown)?.schema;
        }
        let value = structure.map_or(Ok(Value::Null), |structure| self.inside(structure))?;
        Ok(Data { schema: Some(Arc::clone(found)), value })
    }

    /// Follows the path. The schema has all its fields, but an intermediate Struct may be null.
    fn inside(&self, structure: &Struct) -> Result<Value, Exception> {
        let mut structure = structure;
        for (position, step) in self.path.steps.iter().enumerate() {
            let is_last = position + 1 == self.path.steps.len();
            let value = structure.read(step, self.uses_defaults || !is_last)?;
            if is_last || *value == Value::Null {
                return Ok(value.clone());
            }
            structure = require_struct(value, NESTED)?;
        }
        Ok(Value::Null)
    }
}
