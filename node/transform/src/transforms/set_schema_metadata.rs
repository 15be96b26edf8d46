//! SetSchemaMetadata: sets the schema's name or version. Connect supports this only for Structs.

use std::sync::Arc;

use super::Transform;
use crate::{
    cache::SchemaCache,
    data::{Schema, Value},
    exception::{Exception, data},
    record::{ChainRecord, Data, RecordPart},
    section::Section,
};

#[derive(Debug)]
struct SetSchemaMetadata {
    side: RecordPart,
    name: Option<Arc<str>>,
    version: Option<i32>,
    uses_defaults: bool,
    schemas: SchemaCache<Arc<Schema>>,
}

pub(super) fn read(section: &mut Section<'_>, side: RecordPart) -> Option<Arc<dyn Transform>> {
    let uses_defaults = section.uses_defaults();
    let name = section.optional("schema.name").map(Arc::from);
    let text = section.optional("schema.version");
    let version = text.as_deref().and_then(|text| {
        let bounds = (i32::MIN.into(), i32::MAX.into());
        i32::try_from(crate::data::number::parse_integer(text, bounds.0, bounds.1).ok()?).ok()
    });
    if let Some(text) = text.filter(|_| version.is_none()) {
        section.invalid_type("schema.version", &text, "Not a number of type INT");
        return None;
    }
    if name.is_none() && version.is_none() {
        section.error("type", "Neither schema name nor version configured", "set schema.name or schema.version");
        return None;
    }
    Some(Arc::new(SetSchemaMetadata { side, name, version, uses_defaults, schemas: SchemaCache::default() }))
}

impl Transform for SetSchemaMetadata {
    fn apply(&self, record: &mut ChainRecord) -> Result<(), Exception> {
        let Data { schema, value } = record.get(self.side);
        let Some(old) = schema else {
            let missing = data("Schema required for [updating schema metadata]");
            return if *value == Value::Null { Ok(()) } else { Err(missing) };
        };
        old.fields()?;
        let schema = self.schemas.get(old, || {
            let mut schema = Schema::clone(old);
            schema.name = self.name.clone().or(schema.name);
            schema.version = self.version.or(schema.version);
            Ok(Arc::new(schema))
        })?;
        let value = match value {
            Value::Struct(old) => {
                Value::structure(old.rebuild(&schema, self.uses_defaults, |_, value| Ok(value.clone()))?)
            }
            other => other.clone(),
        };
        record.set(self.side, Data { schema: Some(schema), value });
        Ok(())
    }
}
