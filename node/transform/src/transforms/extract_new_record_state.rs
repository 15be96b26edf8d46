//! Debezium's ExtractNewRecordState: replaces a change event with the row that it describes.

use std::sync::Arc;

use twinfeed_config::KeyReader;

use super::{Transform, require_struct};
use crate::{
    cache::SchemaCache,
    data::{Field, Schema, Struct, Type, Value},
    exception::{Exception, data},
    record::{ChainRecord, Data, Header, RecordPart},
    section::{Section, split_list},
};

pub(super) const CLASS: &str = "io.debezium.transforms.ExtractNewRecordState";
const PURPOSE: &str = "unwrapping a change event";
const MODE: &str = "delete.tombstone.handling.mode";
/// The keys that Debezium had for that before version 2.5.
const OLD_MODE: &str = "delete.handling.mode";
const OLD_TOMBSTONES: &str = "drop.tombstones";

/// What becomes of a delete event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Deletes {
    Drop,
    /// A null value.
    Tombstone,
    /// The deleted row. Every row gets the field `__deleted`.
    Rewrite,
}

/// An item of `add.fields` or `add.headers`.
#[derive(Debug)]
struct Addition {
    /// The struct of the envelope in which the field is looked for first.
    parent: Option<Arc<str>>,
    field: Arc<str>,
    name: Arc<str>,
}

#[derive(Debug)]
struct ExtractNewRecordState {
    deletes: Deletes,
    keeps_tombstones: bool,
    fields: Vec<Addition>,
    headers: Vec<Addition>,
    topic_field: Option<String>,
    uses_defaults: bool,
    /// By the schema of the envelope.
    schemas: SchemaCache<Arc<Schema>>,
}

/// Returns whether `replace.null.with.default` is false by default throughout a sink with these keys. That is so if the sink unwraps
/// change events: their schemas have the defaults of the columns, but a null in them is a NULL in the source table.
#[doc(hidden)]
pub fn keeps_nulls(keys: &KeyReader<'_>) -> bool {
    let value = |name: &str| keys.under(name).find_map(|(rest, value)| rest.is_empty().then_some(value));
    let aliases = split_list(value("transforms").unwrap_or_default());
    aliases.iter().any(|alias| value(&format!("transforms.{alias}.type")) == Some(CLASS))
}

pub(super) fn read(section: &mut Section<'_>, _: RecordPart) -> Option<Arc<dyn Transform>> {
    if section.optional("drop.fields.header.name").is_some_and(|name| !name.is_empty()) {
        section.error("drop.fields.header.name", "Dropping fields by a header is not supported", "use ReplaceField");
    }
    let topic_field = section.optional("route.by.field").filter(|name| !name.is_empty());
    if topic_field.is_some() && !section.is_sink {
        section.error("route.by.field", "Only a sink connector can route by a field", "remove it");
    }
    let (deletes, keeps_tombstones) = read_mode(section)?;
    Some(Arc::new(ExtractNewRecordState {
        deletes,
        keeps_tombstones,
        fields: read_additions(section, "add.fields", "add.fields.prefix"),
        headers: read_additions(section, "add.headers", "add.headers.prefix"),
        topic_field,
        uses_defaults: section.uses_defaults(),
        schemas: SchemaCache::default(),
    }))
}

/// Returns what becomes of deletes, and whether tombstones are kept.
fn read_mode(section: &mut Section<'_>) -> Option<(Deletes, bool)> {
    if [OLD_MODE, OLD_TOMBSTONES].map(|old| section.renamed(old, MODE)) != [MODE; 2] {
        let deletes = match section.choice(OLD_MODE, &["drop", "rewrite", "none"], "drop")? {
            "drop" => Deletes::Drop,
            "rewrite" => Deletes::Rewrite,
            _ => Deletes::Tombstone,
        };
        return Some((deletes, !section.flag(OLD_TOMBSTONES, true)));
    }
    let modes = ["drop", "tombstone", "rewrite", "rewrite-with-tombstone", "delete-to-tombstone"];
    Some(match section.choice(MODE, &modes, "tombstone")? {
        "drop" => (Deletes::Drop, false),
        "rewrite" => (Deletes::Rewrite, false),
        "rewrite-with-tombstone" => (Deletes::Rewrite, true),
        _ => (Deletes::Tombstone, false),
    })
}

/// Reads items of the form `field`, `parent.field` or either of them followed by `:name`.
fn read_additions(section: &mut Section<'_>, key: &'static str, prefix_key: &'static str) -> Vec<Addition> {
    let prefix = section.optional(prefix_key).unwrap_or_else(|| "__".to_owned());
    let addition = |item: &Arc<str>| {
        let (path, name) =
            item.split_once(':').map_or((&**item, item.replace('.', "_")), |(path, name)| (path, name.to_owned()));
        let (parent, field) = match (path.split_once('.'), path) {
            (Some((parent, field)), _) => (Some(parent), field),
            (None, "op" | "ts_ms" | "ts_us" | "ts_ns") => (None, path),
            (None, "id" | "total_order" | "data_collection_order") => (Some("transaction"), path),
            (None, _) => (Some("source"), path),
        };
        Addition { parent: parent.map(Arc::from), field: field.into(), name: format!("{prefix}{name}").into() }
    };
    split_list(&section.optional(key).unwrap_or_default()).iter().map(addition).collect()
}

impl Addition {
    /// Returns its schema and value, or None if the envelope has no such field.
    fn find<'a>(&self, envelope: &'a Struct) -> Option<(&'a Arc<Schema>, &'a Value)> {
        let in_parent = self.parent.as_ref().and_then(|parent| {
            let (schema, value) = member(envelope, parent)?;
            let field = schema.field(&self.field).ok()??;
            let value = if let Value::Struct(parent) = value { member(parent, &self.field)?.1 } else { &Value::Null };
            Some((&field.schema, value))
        });
        in_parent.or_else(|| member(envelope, &self.field))
    }
}

fn member<'a>(structure: &'a Struct, name: &str) -> Option<(&'a Arc<Schema>, &'a Value)> {
    structure.members().ok()?.find(|(field, _)| *field.name == *name).map(|(field, value)| (&field.schema, value))
}

fn optional(schema: &Schema) -> Arc<Schema> {
    Arc::new(Schema::new(schema.kind).named_as(schema).optional(true))
}

impl Transform for ExtractNewRecordState {
    fn apply(&self, record: &mut ChainRecord) -> Result<(), Exception> {
        let Data { schema, value } = record.get(RecordPart::Value).clone();
        if value == Value::Null {
            record.is_dropped = !self.keeps_tombstones;
            let operation = Data { schema: Some(Arc::new(Schema::new(Type::String))), value: Value::string("d") };
            let headers = self.headers.iter().filter(|header| &*header.field == "op");
            record
                .headers
                .extend(headers.map(|header| Header { key: Arc::clone(&header.name), data: operation.clone() }));
            return Ok(());
        }
        // Heartbeats and the like pass unchanged, and so does everything without a schema.
        if !schema.is_some_and(|schema| schema.name.as_ref().is_some_and(|name| name.ends_with(".Envelope"))) {
            return Ok(());
        }
        let envelope = require_struct(&value, PURPOSE)?;
        let (row, is_deleted) = match (envelope.get("after")?, envelope.get("before")?) {
            (Value::Struct(after), _) => (after, false),
            (_, Value::Struct(before)) if self.deletes != Deletes::Drop => (before, true),
            // A truncation has neither row.
            _ => {
                record.is_dropped = true;
                return Ok(());
            }
        };
        for header in &self.headers {
            if let Some((schema, value)) = header.find(envelope) {
                let data = Data { schema: Some(optional(schema)), value: value.clone() };
                record.headers.push(Header { key: Arc::clone(&header.name), data });
            }
        }
        match self.topic_field.as_ref().map(|field| row.get(field)).transpose()? {
            Some(Value::String(topic)) if !topic.trim().is_empty() => record.topic = Arc::clone(topic),
            None | Some(Value::Null | Value::String(_)) => {}
            Some(_) => return Err(data("The field that route.by.field names is not a string")),
        }
        let is_tombstone = is_deleted && self.deletes == Deletes::Tombstone;
        record.set(RecordPart::Value, if is_tombstone { Data::NULL } else { self.extend(row, envelope, is_deleted)? });
        Ok(())
    }
}

impl ExtractNewRecordState {
    /// Returns the row with the fields that are added to it.
    fn extend(&self, row: &Struct, envelope: &Struct, is_deleted: bool) -> Result<Data, Exception> {
        let is_rewritten = self.deletes == Deletes::Rewrite;
        let added: Vec<_> = self.fields.iter().filter_map(|it| Some((&it.name, it.find(envelope)?))).collect();
        let schema = self.schemas.get(&envelope.schema, || {
            let mut fields = row.schema.fields()?.to_vec();
            fields.extend(is_rewritten.then(|| Field::new(&"__deleted".into(), optional(&Schema::new(Type::String)))));
            fields.extend(added.iter().map(|(name, (schema, _))| Field::new(name, optional(schema))));
            Ok(Arc::new(Schema::of_fields(fields)?.named_as(&row.schema)))
        })?;
        let uses_defaults = is_rewritten && self.uses_defaults;
        let own = row.members()?.map(|(field, value)| field.schema.or_default(value, uses_defaults).clone());
        let deleted = is_rewritten.then(|| Value::string(is_deleted.to_string()));
        let values = own.chain(deleted).chain(added.iter().map(|(_, (_, value))| (*value).clone())).collect();
        Ok(Data { value: Value::structure(Struct::of(Arc::clone(&schema), values)), schema: Some(schema) })
    }
}
