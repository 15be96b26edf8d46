//! Translates a JSON Schema into Connect's, if every part of it has exactly one type.

use std::sync::Arc;

use serde_json::Value as Json;

use super::{super::misfit::DEPTH_MAX, References};
use crate::data::{Field, Logical, Schema, Type};

/// References can multiply the size of a schema.
const TYPES_MAX: usize = 10_000;

pub(super) fn schema(root: &Json, references: &References) -> Option<Arc<Schema>> {
    Translator { references, types_left: TYPES_MAX }.translate(root, root, 0).map(Arc::new)
}

struct Translator<'a> {
    references: &'a References,
    types_left: usize,
}

impl Translator<'_> {
    /// `document` is the schema that `json` is a part of.
    fn translate(&mut self, json: &Json, document: &Json, depth: usize) -> Option<Schema> {
        self.types_left = self.types_left.checked_sub(1).filter(|_| depth < DEPTH_MAX)?;
        if let Some(reference) = json["$ref"].as_str() {
            let (name, pointer) = reference.split_once('#').unwrap_or((reference, ""));
            let document = if name.is_empty() { document } else { self.references.get(name)? };
            return self.translate(document.pointer(pointer)?, document, depth + 1);
        }
        if let Some(branches) = ["oneOf", "anyOf", "allOf"].iter().find_map(|key| json[key].as_array()) {
            let (only, is_optional) =
                only(branches, |branch| branch["type"] == "null").filter(|_| json["type"].is_null())?;
            let schema = self.translate(only, document, depth + 1)?;
            let is_optional = is_optional || schema.is_optional;
            return Some(schema.optional(is_optional));
        }
        let (kind, is_optional) = match &json["type"] {
            Json::Array(kinds) => only(kinds, |kind| kind == "null")?,
            kind => (kind, false),
        };
        let has_symbols = json["enum"].as_array().is_some_and(|symbols| symbols.iter().all(Json::is_string));
        let schema = match kind.as_str().or(has_symbols.then_some("string"))? {
            "array" => Schema::array(self.translate(&json["items"], document, depth + 1)?.into()),
            "object" if json["properties"].is_null() => {
                Schema::map(self.translate(&json["additionalProperties"], document, depth + 1)?.into())
            }
            "object" => self.structure(json, document, depth)?,
            kind => scalar(kind, json)?,
        };
        Some(schema.optional(is_optional))
    }

    fn structure(&mut self, json: &Json, document: &Json, depth: usize) -> Option<Schema> {
        let mut properties: Vec<_> = json["properties"].as_object()?.iter().collect();
        properties.sort_by_key(|(name, property)| (property["connect.index"].as_u64(), *name));
        let mut fields = Vec::new();
        for (name, property) in properties {
            // A schema that Connect has derived lists nothing as required, and marks what is optional.
            let is_required = property["connect.index"].is_number()
                || json["required"].as_array().is_some_and(|names| names.iter().any(|it| it == name));
            let mut schema = self.translate(property, document, depth + 1)?;
            schema.is_optional |= !is_required;
            fields.push(Field { name: name.as_str().into(), schema: schema.into() });
        }
        let mut schema = Schema::of_fields(fields).ok()?;
        schema.name = json["title"].as_str().map(Arc::from);
        Some(schema)
    }
}

/// Returns the one alternative that is not null, and whether null is another.
fn only(alternatives: &[Json], is_null: fn(&Json) -> bool) -> Option<(&Json, bool)> {
    let mut others = alternatives.iter().filter(|alternative| !is_null(alternative));
    Some((others.next().filter(|_| others.next().is_none())?, alternatives.len() > 1))
}

fn scalar(kind: &str, json: &Json) -> Option<Schema> {
    let all = [Logical::Decimal, Logical::Date, Logical::Time, Logical::Timestamp];
    match all.into_iter().find(|logical| json["title"] == logical.schema_name()) {
        Some(Logical::Decimal) => {
            return Some(Schema::decimal(json["connect.parameters"]["scale"].as_str()?.parse().ok()));
        }
        Some(logical) => return Some(Schema::logical(logical)),
        None => {}
    }
    let mut schema = Schema::new(match (kind, json["connect.type"].as_str()) {
        ("boolean", _) => Type::Boolean,
        ("integer", Some("int8")) => Type::Int8,
        ("integer", Some("int16")) => Type::Int16,
        ("integer", Some("int32")) => Type::Int32,
        ("integer", _) => Type::Int64,
        ("number", Some("float32")) => Type::Float32,
        ("number", _) => Type::Float64,
        ("string", Some("bytes")) => Type::Bytes,
        ("string", _) => Type::String,
        _ => return None,
    });
    // Other titles are prose.
    schema.name = json["title"].as_str().filter(|title| title.starts_with("io.debezium.")).map(Arc::from);
    Some(schema)
}
