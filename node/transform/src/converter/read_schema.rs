//! Reading of a schema from its JSON form, in an envelope or in `schema.content`.

use std::sync::Arc;

use super::{json::type_name, typed::Typing};
use crate::{
    data::{Field, Logical, Schema, Type, Value},
    exception::{Exception, data, schema_builder},
};

/// Far more than real schemas have. Everything that follows a schema is recursive, and must fit into a thread's stack.
const DEPTH_MAX: usize = 100;

pub(super) fn read_schema(json: &Value, typing: &mut Typing) -> Result<Schema, Exception> {
    read(json, typing, 1)
}

fn member<'a>(json: &'a Value, name: &str) -> Option<&'a Value> {
    if let Value::Map(members) = json { members.get(name) } else { None }
}

fn text(json: &Value, name: &str) -> Option<Arc<str>> {
    if let Some(Value::String(text)) = member(json, name) { Some(Arc::clone(text)) } else { None }
}

fn read(json: &Value, typing: &mut Typing, depth: usize) -> Result<Schema, Exception> {
    if depth > DEPTH_MAX {
        return Err(data(format!("The schema is nested more than {DEPTH_MAX} levels deep")));
    }
    let mut schema = read_type(json, typing, depth)?;
    schema.is_optional = member(json, "optional") == Some(&Value::Boolean(true));
    schema.name = text(json, "name");
    schema.version = member(json, "version").and_then(Value::as_integer).map(|version| version as i32);
    schema.doc = text(json, "doc");
    if let Some(Value::Map(parameters)) = member(json, "parameters") {
        for (name, value) in parameters.iter() {
            let Value::String(value) = value else { return Err(data("Schema parameters must have string values.")) };
            match value.parse() {
                Ok(scale) if **name == *"scale" && schema.as_logical() == Some(Logical::Decimal) => {
                    schema.scale = Some(scale);
                }
                _ => schema.parameters.push((Arc::clone(name), Arc::clone(value))),
            }
        }
    }
    if let Some(default) = member(json, "default") {
        schema.default = match typing.convert(&Arc::new(schema.clone()), default)? {
            Value::Null => None,
            // Connect accepts no default for a Struct.
            Value::Struct(_) => return Err(schema_builder("Invalid default value")),
            default => Some(default),
        };
    }
    Ok(schema)
}

/// Reads the type, with the schemas of its elements or fields.
fn read_type(json: &Value, typing: &mut Typing, depth: usize) -> Result<Schema, Exception> {
    let name = text(json, "type").ok_or_else(|| data("Schema must contain 'type' field"))?;
    let kind = Type::ALL.into_iter().find(|kind| *type_name(*kind) == *name);
    let mut schema = Schema::new(kind.ok_or_else(|| data(format!("Unknown schema type: {name}")))?);
    let mut inner = |json: &Value| read(json, typing, depth + 1).map(Arc::new);
    match schema.kind {
        Type::Array => {
            let items = member(json, "items").filter(|items| **items != Value::Null);
            schema.values = Some(inner(items.ok_or_else(|| data("Array schema did not specify the element type"))?)?);
        }
        Type::Map => {
            let keys = member(json, "keys").ok_or_else(|| data("Map schema did not specify the key type"))?;
            let values = member(json, "values").ok_or_else(|| data("Map schema did not specify the value type"))?;
            let mut part = |json: &Value, name: &str| match json {
                Value::Null => Err(schema_builder(format!("{name} cannot be null."))),
                json => inner(json).map(Some),
            };
            (schema.keys, schema.values) = (part(keys, "keySchema")?, part(values, "valueSchema")?);
        }
        Type::Struct => {
            let Some(Value::Array(fields)) = member(json, "fields") else {
                return Err(data("Struct schema's \"fields\" argument is not an array."));
            };
            let field = |json: &Value| {
                let name =
                    text(json, "field").ok_or_else(|| data("Struct schema's field name not specified properly"))?;
                Ok(Field { name, schema: inner(json)? })
            };
            return Schema::of_fields(fields.iter().map(field).collect::<Result<_, _>>()?);
        }
        _ => {}
    }
    Ok(schema)
}
