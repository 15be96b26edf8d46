//! ReplaceField: excludes, includes or renames fields.

use std::sync::Arc;

use super::{Transform, projection::Projection, require_map, require_struct};
use crate::{
    cache::SchemaCache,
    data::{Field, JavaMap, Schema, Value},
    exception::{Exception, data},
    record::{ChainRecord, Data, RecordPart},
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
    uses_defaults: bool,
    schemas: SchemaCache<Arc<Projection>>,
}

pub(super) fn read(section: &mut Section<'_>, side: RecordPart) -> Option<Arc<dyn Transform>> {
    let uses_defaults = section.uses_defaults();
    let [exclude, include] = [("blacklist", "exclude"), ("whitelist", "include")].map(|(old, new)| {
        let name = section.renamed(old, new);
        section.names(name, Some(""))
    });
    let renames = read_renames(section)?;
    let mut originals = JavaMap::hashed();
    for (old, new) in renames.iter() {
        originals.put(Arc::clone(new), Arc::clone(old));
    }
    Some(Arc::new(ReplaceField {
        side,
        exclude: exclude?,
        include: include?,
        renames,
        originals,
        uses_defaults,
        schemas: SchemaCache::default(),
    }))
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

    fn projection(&self, old: &Schema) -> Result<Arc<Projection>, Exception> {
        let all = old.fields()?;
        let kept = || all.iter().enumerate().filter(|(_, field)| self.keeps(&field.name));
        let fields = kept().map(|(_, field)| Field::new(&self.renamed(&field.name), Arc::clone(&field.schema)));
        let schema = Arc::new(Schema::of_fields(fields.collect())?.named_as(old));
        // Connect finds a value by reversing the renames, even for a field that had the new name all along.
        let position = |(position, field): (usize, &Field)| {
            let name = self.renamed(&field.name);
            let Some(original) = self.originals.get(&name) else { return Ok(position) };
            let position = all.iter().position(|field| field.name == *original);
            position.ok_or_else(|| data(format!("{original} is not a valid field name")))
        };
        Ok(Arc::new(Projection { schema, positions: kept().map(position).collect::<Result<_, _>>()? }))
    }
}

impl Transform for ReplaceField {
    fn apply(&self, record: &mut ChainRecord) -> Result<(), Exception> {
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
            self.schemas.get(&old.schema, || self.projection(&old.schema))?.apply(old, self.uses_defaults)?
        };
        record.set(self.side, replaced);
        Ok(())
    }
}
