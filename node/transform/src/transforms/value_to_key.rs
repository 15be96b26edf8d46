//! ValueToKey: builds the key from fields of the value.

use std::sync::Arc;

use super::{Transform, require_map, require_struct};
use crate::{
    data::{JavaMap, Schema, Struct, Type, Value},
    exception::{Exception, data},
    record::{Data, RecordPart, SourceRecord},
    section::Section,
};

const PURPOSE: &str = "copying fields from value to key";

#[derive(Debug)]
struct ValueToKey {
    fields: Vec<Arc<str>>,
}

pub(super) fn read(section: &mut Section<'_>, _side: RecordPart) -> Option<Arc<dyn Transform>> {
    section.flag("replace.null.with.default", true);
    let fields = section.names("fields", None)?;
    Some(Arc::new(ValueToKey { fields }))
}

impl Transform for ValueToKey {
    fn apply(&self, record: &mut SourceRecord) -> Result<(), Exception> {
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
            let mut schema = Schema::new(Type::Struct);
            for name in &self.fields {
                let field = value.schema.field(name)?;
                let field = field.ok_or_else(|| data(format!("Field does not exist: {name}")))?;
                schema.add(name, Arc::clone(&field.schema))?;
            }
            let schema = Arc::new(schema);
            let mut key = Struct::new(Arc::clone(&schema))?;
            for name in &self.fields {
                key.put(name, value.get(name)?.clone())?;
            }
            Data { schema: Some(schema), value: Value::structure(key) }
        };
        record.set(RecordPart::Key, key);
        Ok(())
    }
}
