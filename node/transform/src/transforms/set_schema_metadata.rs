//! SetSchemaMetadata: sets the schema's name or version. Connect supports this only for Structs.

use std::sync::Arc;

use super::Transform;
use crate::{
    data::{Schema, Struct, Value},
    exception::{Exception, data},
    record::{Data, RecordPart, SourceRecord},
    section::Section,
};

#[derive(Debug)]
struct SetSchemaMetadata {
    side: RecordPart,
    name: Option<Arc<str>>,
    version: Option<i32>,
}

pub(super) fn read(section: &mut Section<'_>, side: RecordPart) -> Option<Arc<dyn Transform>> {
    section.flag("replace.null.with.default", true);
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
    Some(Arc::new(SetSchemaMetadata { side, name, version }))
}

impl Transform for SetSchemaMetadata {
    fn apply(&self, record: &mut SourceRecord) -> Result<(), Exception> {
        let Data { schema, value } = record.get(self.side);
        let Some(old) = schema else {
            let missing = data("Schema required for [updating schema metadata]");
            return if *value == Value::Null { Ok(()) } else { Err(missing) };
        };
        old.fields()?;
        let mut schema = Schema::clone(old);
        schema.name = self.name.clone().or(schema.name);
        schema.version = self.version.or(schema.version);
        let schema = Arc::new(schema);
        let value = match value {
            Value::Struct(old) => {
                let mut new = Struct::new(Arc::clone(&schema))?;
                for (field, value) in old.members()? {
                    new.put(&field.name, value.clone())?;
                }
                Value::structure(new)
            }
            other => other.clone(),
        };
        record.set(self.side, Data { schema: Some(schema), value });
        Ok(())
    }
}
