//! Conversion of parsed JSON to the types that a schema gives it.
//!
//! Connect turns a value of the wrong type into zero, false or null, and cuts a number that is too large. Here both fail.

use std::sync::Arc;

use crate::{
    data::{Decimal, JavaMap, Logical, Schema, Struct, Type, Value},
    exception::{Exception, data},
    json::from_base64,
    time::DAY_MS,
};

/// Missing fields and defaults make a value larger than its JSON, without bound for a crafted record. The result may
/// take `BASE_BYTES`, and `GROWTH_MAX` bytes more for each byte of input; a dense array of digits needs 12.
const BASE_BYTES: usize = 4 * 1024 * 1024;
const GROWTH_MAX: usize = 32;
/// About 19,700 digits. The time to convert a decimal from binary grows with the square of its size.
const DECIMAL_BYTES_MAX: usize = 8 * 1024;

/// The conversion of one record, whose JSON was read with `Numbers::Decimal`.
pub(super) struct Typing {
    uses_defaults: bool,
    bytes_left: usize,
}

impl Typing {
    pub(super) const fn new(uses_defaults: bool, input_bytes: usize) -> Self {
        Self { uses_defaults, bytes_left: BASE_BYTES.saturating_add(input_bytes.saturating_mul(GROWTH_MAX)) }
    }

    fn charge(&mut self, bytes: usize) -> Result<(), Exception> {
        let left = self.bytes_left.checked_sub(bytes + size_of::<Value>());
        self.bytes_left = left.ok_or_else(|| {
            data(format!("The fields and defaults of its schema make the record more than {GROWTH_MAX} times larger"))
        })?;
        Ok(())
    }

    /// Charges for a default. It is shared in memory, but a sink writes it out each time.
    fn charge_default(&mut self, value: &Value) -> Result<(), Exception> {
        let mut member = |name: &str, value: &Value| self.charge(name.len()).and_then(|()| self.charge_default(value));
        match value {
            Value::Array(values) => values.iter().try_for_each(|value| member("", value)),
            Value::Map(map) => map.iter().try_for_each(|(name, value)| member(name, value)),
            Value::Struct(inner) => inner.members()?.try_for_each(|(field, value)| member(&field.name, value)),
            Value::String(text) => self.charge(text.len()),
            Value::Bytes(bytes) => self.charge(bytes.len()),
            Value::Decimal(decimal) => self.charge(decimal.precision()),
            _ => Ok(()),
        }
    }

    pub(super) fn convert(&mut self, schema: &Arc<Schema>, json: &Value) -> Result<Value, Exception> {
        if matches!(json, Value::Null) {
            return match &schema.default {
                Some(default) if self.uses_defaults => self.charge_default(default).map(|()| default.clone()),
                _ if schema.is_optional => Ok(Value::Null),
                _ => Err(data(format!("Invalid null value for required {} field", schema.kind))),
            };
        }
        if let Some(logical) = schema.as_logical() {
            return convert_logical(logical, schema, json);
        }
        match (schema.kind, json, &schema.values) {
            (Type::Struct, Value::Map(members), _) => {
                let fields = schema.fields()?;
                let mut values = Vec::with_capacity(fields.len());
                for field in fields {
                    self.charge(field.name.len())?;
                    values.push(self.convert(&field.schema, members.get(&field.name).unwrap_or(&Value::Null))?);
                }
                Ok(Value::structure(Struct::of(Arc::clone(schema), values)))
            }
            (Type::Struct, ..) => {
                Err(data(format!("Structs should be encoded as JSON objects, but found {}", node_type(json))))
            }
            (Type::Array, Value::Array(values), Some(items)) => {
                let values = values.iter().map(|value| self.convert(items, value));
                Ok(Value::Array(Arc::new(values.collect::<Result<_, _>>()?)))
            }
            (Type::Map, _, Some(values)) => self.convert_map(schema, values, json),
            (kind, ..) => primitive(kind, json),
        }
    }

    fn convert_map(&mut self, schema: &Schema, values: &Arc<Schema>, json: &Value) -> Result<Value, Exception> {
        let mut map = JavaMap::hashed();
        let found = node_type(json);
        match (schema.keys.as_ref().map_or(Type::String, |keys| keys.kind), json) {
            (Type::String, Value::Map(members)) => {
                for (name, value) in members.iter() {
                    map.put(Arc::clone(name), self.convert(values, value)?);
                }
            }
            (Type::String, _) => {
                return Err(data(format!(
                    "Maps with string fields should be encoded as JSON objects, but found {found}"
                )));
            }
            (_, Value::Array(pairs)) if pairs.is_empty() => {}
            (kind, Value::Array(_)) => {
                return Err(data(format!(
                    "Twinfeed supports only maps with STRING keys, and this one has {kind} keys"
                )));
            }
            _ => {
                return Err(data(format!(
                    "Maps with non-string fields should be encoded as JSON array of tuples, but found {found}"
                )));
            }
        }
        Ok(Value::map(map))
    }
}

/// Returns Jackson's name for the type of a JSON value.
const fn node_type(json: &Value) -> &'static str {
    match json {
        Value::Boolean(_) => "BOOLEAN",
        Value::String(_) => "STRING",
        Value::Array(_) => "ARRAY",
        Value::Map(_) => "OBJECT",
        _ => "NUMBER",
    }
}

fn primitive(kind: Type, json: &Value) -> Result<Value, Exception> {
    let is_number = matches!(json, Value::Int64(_) | Value::Decimal(_));
    let integer = || if let Value::Decimal(decimal) = json { decimal.as_exact_long() } else { json.as_integer() };
    let fitting = match (kind, json) {
        (Type::Boolean, Value::Boolean(_)) | (Type::String, Value::String(_)) => Some(json.clone()),
        (Type::Bytes, Value::String(text)) => {
            Some(Value::Bytes(Arc::new(from_base64(text).ok_or_else(|| data("Invalid bytes field"))?.into())))
        }
        (Type::Int8, _) if is_number => integer().and_then(|number| number.try_into().ok()).map(Value::Int8),
        (Type::Int16, _) if is_number => integer().and_then(|number| number.try_into().ok()).map(Value::Int16),
        (Type::Int32, _) if is_number => integer().and_then(|number| number.try_into().ok()).map(Value::Int32),
        (Type::Int64, _) if is_number => integer().map(Value::Int64),
        (Type::Float32, Value::Int64(number)) => Some(Value::Float32(*number as f32)),
        (Type::Float64, Value::Int64(number)) => Some(Value::Float64(*number as f64)),
        (Type::Float32, Value::Decimal(decimal)) => {
            Some(decimal.to_float::<f32>()).filter(|float| float.is_finite()).map(Value::Float32)
        }
        (Type::Float64, Value::Decimal(decimal)) => {
            Some(decimal.to_float::<f64>()).filter(|float| float.is_finite()).map(Value::Float64)
        }
        // JsonConverter writes these three as strings.
        (Type::Float32, Value::String(text)) if is_not_finite(text) => text.parse().ok().map(Value::Float32),
        (Type::Float64, Value::String(text)) if is_not_finite(text) => text.parse().ok().map(Value::Float64),
        _ => return Err(data(format!("Invalid type for {kind}: found {}", node_type(json)))),
    };
    fitting.ok_or_else(|| data(format!("The number {} does not fit into {kind}", json.print().unwrap_or_default())))
}

fn is_not_finite(text: &str) -> bool {
    matches!(text, "NaN" | "Infinity" | "-Infinity")
}

fn convert_logical(logical: Logical, schema: &Schema, json: &Value) -> Result<Value, Exception> {
    let int = json.as_integer().filter(|number| i32::try_from(*number).is_ok());
    let (name, expected) = match (logical, json, int) {
        (Logical::Decimal, Value::Decimal(_), _) => return Ok(json.clone()),
        (Logical::Decimal, Value::Int64(number), _) => return Ok(Value::Decimal(Arc::new(Decimal::from(*number)))),
        (Logical::Decimal, Value::String(text), _) => return binary_decimal(schema, text),
        (Logical::Date, _, Some(days)) => return Ok(Value::Date(days * DAY_MS)),
        (Logical::Time, _, Some(ms @ 0..=DAY_MS)) => return Ok(Value::Date(ms)),
        (Logical::Time, _, Some(_)) => {
            return Err(data("Time values must use number of milliseconds greater than 0 and less than 86400000"));
        }
        (Logical::Timestamp, Value::Int64(ms), _) => return Ok(Value::Date(*ms)),
        (Logical::Decimal, ..) => ("Decimal", "numeric or bytes"),
        (Logical::Date, ..) => ("Date", "integer"),
        (Logical::Time, ..) => ("Time", "integer"),
        (Logical::Timestamp, ..) => ("Timestamp", "integral"),
    };
    let found = node_type(json);
    Err(data(format!("Invalid type for {name}, underlying representation should be {expected} but was {found}")))
}

fn binary_decimal(schema: &Schema, text: &str) -> Result<Value, Exception> {
    let bytes = from_base64(text).filter(|bytes| !bytes.is_empty());
    let (bytes, scale) = bytes.zip(schema.scale).ok_or_else(|| data("Invalid bytes for Decimal field"))?;
    let decimal = (bytes.len() <= DECIMAL_BYTES_MAX).then(|| Decimal::from_unscaled_bytes(&bytes, scale));
    let decimal = decimal.filter(Decimal::has_usable_scale);
    let too_large = || data(format!("A Decimal of {} bytes with the scale {scale} is too large", bytes.len()));
    Ok(Value::Decimal(Arc::new(decimal.ok_or_else(too_large)?)))
}
