//! HoistField: wraps the whole value in a Struct or a Map with a single field.

use std::sync::Arc;

use super::Transform;
use crate::{
    data::{JavaMap, Schema, Struct, Type, Value},
    exception::Exception,
    record::{Data, RecordPart, SourceRecord},
    section::Section,
};

#[derive(Debug)]
struct HoistField {
    side: RecordPart,
    field: Arc<str>,
}

pub(super) fn read(section: &mut Section<'_>, side: RecordPart) -> Option<Arc<dyn Transform>> {
    let field = Arc::from(section.required("field")?);
    Some(Arc::new(HoistField { side, field }))
}

impl Transform for HoistField {
    fn apply(&self, record: &mut SourceRecord) -> Result<(), Exception> {
        let Data { schema, value } = record.get(self.side);
        let hoisted = match schema {
            None => {
                let mut map = JavaMap::hashed();
                map.put(Arc::clone(&self.field), value.clone());
                Data::schemaless(Value::map(map))
            }
            Some(inner) => {
                let mut schema = Schema::new(Type::Struct);
                schema.add(&self.field, Arc::clone(inner))?;
                let schema = Arc::new(schema);
                let mut structure = Struct::new(Arc::clone(&schema))?;
                structure.put(&self.field, value.clone())?;
                Data { schema: Some(schema), value: Value::structure(structure) }
            }
        };
        record.set(self.side, hoisted);
        Ok(())
    }
}
