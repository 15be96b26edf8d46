//! Translates a Connect schema into a JSON Schema.

use serde_json::{Map, Value as Json, json};

use super::super::{Derived, Settings, metadata, misfit::Misfit};
use crate::data::{Logical, Schema, Type};

pub(in super::super) fn derive(schema: &Schema, settings: &Settings) -> Result<Derived, Misfit> {
    Ok(Derived { text: translate(schema, settings)?.to_string(), name: schema.name.as_deref().map(str::to_owned) })
}

fn translate(schema: &Schema, settings: &Settings) -> Result<Json, Misfit> {
    let typed = |kind: &str| json!({ "type": kind, "connect.type": schema.kind.name().to_ascii_lowercase() });
    let mut json = match schema.kind {
        Type::Int8 | Type::Int16 | Type::Int32 | Type::Int64 => typed("integer"),
        Type::Float32 | Type::Float64 => typed("number"),
        Type::Bytes if settings.has_numeric_decimals && schema.as_logical() == Some(Logical::Decimal) => {
            typed("number")
        }
        Type::Bytes => typed("string"),
        Type::Boolean => json!({ "type": "boolean" }),
        Type::String => json!({ "type": "string" }),
        Type::Array => json!({ "type": "array", "items": translate(metadata::items(schema)?, settings)? }),
        Type::Map => {
            let values = translate(metadata::items(schema)?, settings)?;
            json!({ "type": "object", "connect.type": "map", "additionalProperties": values })
        }
        Type::Struct => {
            let mut properties = Map::new();
            for (index, field) in schema.fields().unwrap_or_default().iter().enumerate() {
                let mut property = translate(&field.schema, settings).map_err(|misfit| misfit.at(&field.name))?;
                property["connect.index"] = index.into();
                properties.insert(field.name.to_string(), property);
            }
            json!({ "type": "object", "properties": properties })
        }
    };
    let closed = (schema.kind == Type::Struct && !settings.allows_other_properties).then_some(Json::Bool(false));
    let title = schema.name.as_ref().map(|name| json!(name));
    for (name, value) in [("additionalProperties", closed), ("title", title), ("default", metadata::default(schema))] {
        if let Some(value) = value {
            json[name] = value;
        }
    }
    metadata::version_and_parameters(schema).for_each(|(name, value)| json[name] = value);
    Ok(if schema.is_optional { json!({ "oneOf": [{ "type": "null" }, json] }) } else { json })
}
