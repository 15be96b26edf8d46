//! ReplaceField: excludes, includes or renames fields.

use std::sync::Arc;

use super::{Transform, require_map, require_struct};
use crate::{
    data::{JavaMap, Schema, Struct, Type, Value},
    exception::Exception,
    record::{Data, RecordPart, SourceRecord},
    section::{Section, print_list},
};

const PURPOSE: &str = "field replacement";

#[derive(Debug)]
struct ReplaceField {
    side: RecordPart,
    exclude: Vec<Arc<str>>,
    include: Vec<Arc<str>>,
    renames: JavaMap<Arc<str>>,
    /// Maps new names to old ones.
    originals: JavaMap<Arc<str>>,
}

pub(super) fn read(section: &mut Section<'_>, side: RecordPart) -> Option<Arc<dyn Transform>> {
    section.flag("replace.null.with.default", true);
    let exclude = section.names("exclude", Some(""));
    let include = section.names("include", Some(""));
    let renames = read_renames(section)?;
    let mut originals = JavaMap::hashed();
    for (old, new) in renames.iter() {
        originals.put(Arc::clone(new), Arc::clone(old));
    }
    Some(Arc::new(ReplaceField { side, exclude: exclude?, include: include?, renames, originals }))
}

fn read_renames(section: &mut Section<'_>) -> Option<JavaMap<Arc<str>>> {
    let text = section.optional("renames").unwrap_or_default();
    let pairs = crate::section::split_list(&text);
    let mut renames = JavaMap::hashed();
    for pair in &pairs {
        // Java's `split` drops trailing empty parts: `a:` is one part.
        let parts: Vec<&str> = pair.trim_end_matches(':').split(':').collect();
        let [old, new] = parts[..] else {
            // Kafka omits the prefix here.
            let message = format!(
                "Invalid value {} for configuration renames: Invalid rename mapping: {pair}",
                print_list(&pairs)
            );
            section.error("renames", message, "use old:new pairs");
            return None;
        };
        renames.put(Arc::from(old), Arc::from(new));
    }
    Some(renames)
}

impl ReplaceField {
    fn keeps(&self, name: &Arc<str>) -> bool {
        !self.exclude.contains(name) && (self.include.is_empty() || self.include.contains(name))
    }

    fn renamed(&self, name: &Arc<str>) -> Arc<str> {
        Arc::clone(self.renames.get(name).unwrap_or(name))
    }
}

impl Transform for ReplaceField {
    fn apply(&self, record: &mut SourceRecord) -> Result<(), Exception> {
        let Data { schema, value } = record.get(self.side);
        if *value == Value::Null {
            return Ok(());
        }
        let replaced = if schema.is_none() {
            let old = require_map(value, PURPOSE)?;
            let mut new = JavaMap::with_capacity(old.len());
            for (name, value) in old.iter().filter(|(name, _)| self.keeps(name)) {
                new.put(self.renamed(name), value.clone());
            }
            Data::schemaless(Value::map(new))
        } else {
            let old = require_struct(value, PURPOSE)?;
            let mut schema = Schema::new(Type::Struct).named_as(&old.schema);
            for field in old.schema.fields()?.iter().filter(|field| self.keeps(&field.name)) {
                schema.add(&self.renamed(&field.name), Arc::clone(&field.schema))?;
            }
            let schema = Arc::new(schema);
            let mut new = Struct::new(Arc::clone(&schema))?;
            for field in schema.fields()? {
                let original = self.originals.get(&field.name).unwrap_or(&field.name);
                new.put(&field.name, old.get(original)?.clone())?;
            }
            Data { schema: Some(schema), value: Value::structure(new) }
        };
        record.set(self.side, replaced);
        Ok(())
    }
}
