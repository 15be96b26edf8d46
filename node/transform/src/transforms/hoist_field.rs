//! HoistField: wraps the whole value in a Struct or a Map with a single field.

use std::sync::Arc;

use super::Transform;
use crate::{
    cache::SchemaCache,
    data::{Field, JavaMap, Schema, Struct, Value},
    exception::Exception,
    record::{ChainRecord, Data, RecordPart},
    section::Section,
};

#[derive(Debug)]
struct HoistField {
    side: RecordPart,
    field: Arc<str>,
    schemas: SchemaCache<Arc<Schema>>,
}

pub(super) fn read(section: &mut Section<'_>, side: RecordPart) -> Option<Arc<dyn Transform>> {
    let field = Arc::from(section.required("field")?);
    Some(Arc::new(HoistField { side, field, schemas: SchemaCache::default() }))
}

impl Transform for HoistField {
    fn apply(&self, record: &mut ChainRecord) -> Result<(), Exception> {
        let Data { schema, value } = record.get(self.side);
        let hoisted = match schema {
            None => {
                let mut map = JavaMap::hashed();
                map.put(Arc::clone(&self.field), value.clone());
                Data::schemaless(Value::map(map))
            }
            Some(inner) => {
                let wrap = || Schema::of_fields(vec![Field::new(&self.field, Arc::clone(inner))]).map(Arc::new);
                let schema = self.schemas.get(inner, wrap)?;
                let mut structure = Struct::new(Arc::clone(&schema))?;
                structure.put(&self.field, value.clone())?;
                Data { schema: Some(schema), value: Value::structure(structure) }
            }
        };
        record.set(self.side, hoisted);
        Ok(())
    }
}
