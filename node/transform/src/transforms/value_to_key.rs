//! ValueToKey: builds the key from fields of the value.

use std::sync::Arc;

use super::{Transform, projection::Projection, require_map, require_struct};
use crate::{
    cache::SchemaCache,
    data::{JavaMap, Schema, Value},
    exception::{Exception, data},
    record::{ChainRecord, Data, RecordPart},
    section::Section,
};

const PURPOSE: &str = "copying fields from value to key";

#[derive(Debug)]
struct ValueToKey {
    fields: Vec<Arc<str>>,
    uses_defaults: bool,
    schemas: SchemaCache<Arc<Projection>>,
}

pub(super) fn read(section: &mut Section<'_>, _side: RecordPart) -> Option<Arc<dyn Transform>> {
    let uses_defaults = section.uses_defaults();
    let fields = section.names("fields", None)?;
    Some(Arc::new(ValueToKey { fields, uses_defaults, schemas: SchemaCache::default() }))
}

impl ValueToKey {
    fn projection(&self, schema: &Schema) -> Result<Arc<Projection>, Exception> {
        let all = schema.fields()?;
        let position = |name: &Arc<str>| {
            all.iter()
                .position(|field| field.name == *name)
                .ok_or_else(|| data(format!("Field does not exist: {name}")))
        };
        let positions: Vec<usize> = self.fields.iter().map(position).collect::<Result<_, _>>()?;
        let schema = Schema::of_fields(positions.iter().map(|position| all[*position].clone()).collect())?;
        Ok(Arc::new(Projection { schema: Arc::new(schema), positions }))
    }
}

impl Transform for ValueToKey {
    fn apply(&self, record: &mut ChainRecord) -> Result<(), Exception> {
        let Data { schema, value } = record.get(RecordPart::Value);
        let key = if schema.is_none() {
            let value = require_map(value, PURPOSE)?;
            let mut key = JavaMap::with_capacity(self.fields.len());
            for field in &self.fields {
                key.put(Arc::clone(field), value.get(field).cloned().unwrap_or(Value::Null));
            }
            Data::schemaless(Value::map(key))
        } else {
            let value = require_struct(value, PURPOSE)?;
            self.schemas.get(&value.schema, || self.projection(&value.schema))?.apply(value, self.uses_defaults)?
        };
        record.set(RecordPart::Key, key);
        Ok(())
    }
}
