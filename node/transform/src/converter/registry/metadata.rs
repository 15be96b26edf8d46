//! The parts of a Connect schema that every derived schema needs.

use serde_json::{Map, Value as Json, json};

use super::misfit::Misfit;
use crate::data::{Schema, Type};

/// Returns the schema of an array's items or a map's values.
pub(super) fn items(schema: &Schema) -> Result<&Schema, Misfit> {
    if schema.keys.as_ref().is_some_and(|keys| keys.kind != Type::String) {
        return Err(Misfit::new("only maps with string keys are supported"));
    }
    schema.values.as_deref().ok_or_else(|| Misfit::new("its elements have no schema"))
}

/// Returns the default of a number, boolean, string or time.
pub(super) fn default(schema: &Schema) -> Option<Json> {
    let default = schema.default.as_ref().filter(|_| schema.kind < Type::Bytes)?;
    serde_json::from_str(&default.to_json(Some(schema)).ok()?).ok()
}

/// Returns the properties `connect.version` and `connect.parameters`, if the schema has them.
pub(super) fn version_and_parameters(schema: &Schema) -> impl Iterator<Item = (String, Json)> {
    let scale = schema.scale.map(|scale| ("scale".to_owned(), json!(scale.to_string())));
    let others = schema.parameters.iter().map(|(name, value)| (name.to_string(), json!(value)));
    let parameters = Some(scale.into_iter().chain(others).collect::<Map<_, _>>()).filter(|all| !all.is_empty());
    let version = schema.version.map(|version| ("connect.version".to_owned(), json!(version)));
    version.into_iter().chain(parameters.map(|all| ("connect.parameters".to_owned(), Json::Object(all))))
}
