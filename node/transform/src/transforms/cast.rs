//! Cast: converts fields, or the whole value, to another type with the semantics of Java's casts and parsers.

use std::sync::Arc;

use super::{Transform, edit_map, require_struct};
use crate::{
    cache::SchemaCache,
    data::{
        Decimal, Field, JavaMap, Schema, Type, Value,
        number::{NotANumber, parse_double, parse_float, parse_integer},
        schema::Logical,
    },
    exception::{Exception, data, schema_builder},
    json::base64,
    record::{ChainRecord, Data, RecordPart},
    section::{Section, print_list},
    time::{date_as_int, print_iso, time_as_int},
};

const PURPOSE: &str = "cast types";

#[derive(Debug)]
struct Cast {
    side: RecordPart,
    casts: JavaMap<Type>,
    whole: Option<Type>,
    uses_defaults: bool,
    schemas: SchemaCache<Arc<Schema>>,
}

const fn is_input(kind: Type) -> bool {
    !matches!(kind, Type::Array | Type::Map | Type::Struct)
}

const fn is_output(kind: Type) -> bool {
    is_input(kind) && !matches!(kind, Type::Bytes)
}

fn list(is_in: fn(Type) -> bool) -> String {
    let names: Vec<Arc<str>> =
        Type::ALL.into_iter().filter(|kind| is_in(*kind)).map(|kind| Arc::from(kind.name())).collect();
    print_list(&names)
}

pub(super) fn read(section: &mut Section<'_>, side: RecordPart) -> Option<Arc<dyn Transform>> {
    let uses_defaults = section.uses_defaults();
    let specs = section.list("spec")?;
    match parse_specs(&specs) {
        Ok((casts, whole)) => {
            Some(Arc::new(Cast { side, casts, whole, uses_defaults, schemas: SchemaCache::default() }))
        }
        Err(message) => {
            section.error("spec", message, "use field:type pairs, or one type for the whole value");
            None
        }
    }
}

/// Parses the specs into the casts of fields and the cast of the whole value.
fn parse_specs(specs: &[Arc<str>]) -> Result<(JavaMap<Type>, Option<Type>), String> {
    let parse_type = |name: &str| {
        let name = name.trim();
        let known = Type::ALL.into_iter().find(|kind| kind.name() == name.to_uppercase());
        let kind = known.ok_or_else(|| format!("Invalid type found in casting spec: {name}"))?;
        let refused = || {
            format!("Cast transformation does not support casting to {kind}; supported types are {}", list(is_output))
        };
        if is_output(kind) { Ok(kind) } else { Err(refused()) }
    };
    if specs.is_empty() {
        return Err("Must specify at least one field to cast.".to_owned());
    }
    let mut casts = JavaMap::hashed();
    let mut whole = None;
    for spec in specs {
        // Java's `split` drops trailing empty parts.
        match spec.trim_end_matches(':').split(':').collect::<Vec<_>>()[..] {
            [kind] => whole = Some(parse_type(kind)?),
            [name, kind] => casts.put(Arc::from(name.trim()), parse_type(kind)?),
            _ => {
                let list = print_list(specs);
                return Err(format!("Invalid value {list} for configuration renames: Invalid rename mapping: {spec}"));
            }
        }
    }
    if whole.is_some() && specs.len() > 1 {
        return Err(
            "Cast transformations that specify a type to cast the entire value to may only specify a single cast in \
                    their spec"
                .to_owned(),
        );
    }
    Ok((casts, whole))
}

/// Converts a date to the number that its logical type encodes it as.
fn encoded(schema: Option<&Schema>, value: &Value) -> Result<Value, Exception> {
    let (Some(logical), Value::Date(ms)) = (schema.and_then(Schema::as_logical), value) else {
        return Ok(value.clone());
    };
    Ok(match logical {
        Logical::Date => Value::Int32(date_as_int(*ms)?),
        Logical::Time => Value::Int32(time_as_int(*ms)?),
        Logical::Timestamp | Logical::Decimal => Value::Int64(*ms),
    })
}

fn cast(schema: Option<&Schema>, value: &Value, to: Type) -> Result<Value, Exception> {
    if *value == Value::Null {
        return Ok(Value::Null);
    }
    // A decimal without a schema is a sink's long number, which Connect would have read as a double.
    let inferred = if matches!(value, Value::Decimal(_)) { Some(Type::Float64) } else { value.kind() };
    let from = schema.map(|schema| schema.kind).or(inferred).ok_or_else(|| {
        data(format!(
            "Cast transformation was passed a value of type class {} which is not supported by Connect's data API",
            value.class()
        ))
    })?;
    if !is_input(from) {
        let inputs = list(is_input);
        return Err(data(format!(
            "Cast transformation does not support casting from {from}; supported types are {inputs}"
        )));
    }
    if to == Type::String {
        return Ok(Value::string(match value {
            Value::Date(ms) => print_iso(*ms),
            Value::Bytes(bytes) => base64(bytes),
            other => other.print()?,
        }));
    }
    let value = encoded(schema, value)?;
    let number = match &value {
        Value::String(text) => parse(text, to),
        Value::Boolean(value) => Ok(narrow(i64::from(*value), to)),
        Value::Float32(number) => Ok(narrow_float(f64::from(*number), to)),
        Value::Float64(number) => Ok(narrow_float(*number, to)),
        Value::Decimal(number) => Ok(narrow_decimal(number, to)),
        other => match other.as_integer() {
            Some(number) => Ok(narrow(number, to)),
            None => return Err(data(format!("Unexpected type in Cast transformation: class {}", value.class()))),
        },
    };
    number.map_err(|NotANumber| {
        let text = value.print().unwrap_or_default();
        data(format!("Value ({text}) was out of range for requested data type"))
    })
}

fn parse(text: &str, to: Type) -> Result<Value, NotANumber> {
    let integer = |min: i64, max: i64| parse_integer(text, min, max);
    Ok(match to {
        Type::Int8 => narrow(integer(i8::MIN.into(), i8::MAX.into())?, to),
        Type::Int16 => narrow(integer(i16::MIN.into(), i16::MAX.into())?, to),
        Type::Int32 => narrow(integer(i32::MIN.into(), i32::MAX.into())?, to),
        Type::Float32 => Value::Float32(parse_float(text)?),
        Type::Float64 => Value::Float64(parse_double(text)?),
        Type::Boolean => Value::Boolean(text.eq_ignore_ascii_case("true")),
        _ => Value::Int64(integer(i64::MIN, i64::MAX)?),
    })
}

/// Applies Java's narrowing conversion, which discards the upper bits.
fn narrow(number: i64, to: Type) -> Value {
    match to {
        Type::Int8 => Value::Int8(number as i8),
        Type::Int16 => Value::Int16(number as i16),
        Type::Int32 => Value::Int32(number as i32),
        Type::Float32 => Value::Float32(number as f32),
        Type::Float64 => Value::Float64(number as f64),
        Type::Boolean => Value::Boolean(number != 0),
        _ => Value::Int64(number),
    }
}

/// Narrows a float as Java does: it saturates to an int first, and only then loses its upper bits.
fn narrow_float(number: f64, to: Type) -> Value {
    match to {
        Type::Int8 | Type::Int16 | Type::Int32 => narrow(i64::from(number as i32), to),
        Type::Float32 => Value::Float32(number as f32),
        Type::Float64 => Value::Float64(number),
        _ => narrow(number as i64, to),
    }
}

fn narrow_decimal(number: &Decimal, to: Type) -> Value {
    match to {
        Type::Float32 => Value::Float32(number.to_float()),
        Type::Float64 => Value::Float64(number.to_float()),
        _ => narrow(number.to_long(), to),
    }
}

/// Gives `new` the optionality of `old`, and its default cast to the new type.
fn cast_schema(old: &Schema, new: Schema) -> Result<Arc<Schema>, Exception> {
    let mut new = new.optional(old.is_optional);
    if let Some(default) = &old.default {
        let default = cast(Some(old), default, new.kind)?;
        new.check(&default, &"value").map_err(|_| schema_builder("Invalid default value"))?;
        new.default = Some(default);
    }
    Ok(Arc::new(new))
}

impl Cast {
    fn schema(&self, old: &Schema) -> Result<Arc<Schema>, Exception> {
        if let Some(kind) = self.whole {
            return cast_schema(old, Schema::new(kind).named_as(old));
        }
        let field = |field: &Field| match self.casts.get(&field.name) {
            Some(kind) => Ok(Field::new(&field.name, cast_schema(&field.schema, Schema::new(*kind))?)),
            None => Ok(field.clone()),
        };
        let fields = old.fields()?.iter().map(field).collect::<Result<_, _>>()?;
        cast_schema(old, Schema::of_fields(fields)?.named_as(old))
    }
}

impl Transform for Cast {
    fn apply(&self, record: &mut ChainRecord) -> Result<(), Exception> {
        let Data { schema: old_schema, value } = record.get(self.side);
        if *value == Value::Null {
            return Ok(());
        }
        let schema = old_schema.as_ref().map(|old| self.schemas.get(old, || self.schema(old))).transpose()?;
        let value = match (self.whole, &schema) {
            (Some(kind), _) => cast(old_schema.as_deref(), value, kind)?,
            (None, None) => {
                return edit_map(record, self.side, PURPOSE, |map, _| {
                    for (field, kind) in self.casts.iter() {
                        map.put(Arc::clone(field), cast(None, map.get(field).unwrap_or(&Value::Null), *kind)?);
                    }
                    Ok(())
                });
            }
            (None, Some(schema)) => {
                let change = |field: &Field, value: &Value| match self.casts.get(&field.name) {
                    Some(kind) => cast(Some(&field.schema), value, *kind),
                    None => Ok(value.clone()),
                };
                Value::structure(require_struct(value, PURPOSE)?.rebuild(schema, self.uses_defaults, change)?)
            }
        };
        record.set(self.side, Data { schema, value });
        Ok(())
    }
}
