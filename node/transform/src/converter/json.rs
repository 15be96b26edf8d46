//! JsonConverter: writes a value as Jackson does, with or without its schema.

use std::fmt::Write as _;

use bytes::Bytes;

use crate::{
    data::{
        Schema, Type, Value,
        number::{print_double, print_float},
        schema::Logical,
    },
    exception::{Exception, data, null_pointer},
    json::{base64, write_string},
    time::{date_as_int, time_as_int},
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Settings {
    pub(super) has_schemas: bool,
    /// True to write decimals as numbers instead of Base64.
    pub(super) is_numeric: bool,
}

impl Settings {
    pub(super) fn convert(&self, schema: Option<&Schema>, value: &Value) -> Result<Option<Bytes>, Exception> {
        if schema.is_none() && *value == Value::Null {
            return Ok(None);
        }
        let mut json = String::new();
        if self.has_schemas {
            json.push_str("{\"schema\":");
            write_schema(&mut json, schema, None)?;
            json.push_str(",\"payload\":");
            self.write(&mut json, schema, value)?;
            json.push('}');
        } else {
            self.write(&mut json, schema, value)?;
        }
        Ok(Some(Bytes::from(json)))
    }

    fn write(&self, json: &mut String, schema: Option<&Schema>, value: &Value) -> Result<(), Exception> {
        if *value == Value::Null {
            if schema.is_some_and(|schema| !schema.is_optional) {
                let message = "Conversion error: null value for field that is required and has no default value";
                return Err(data(message));
            }
            json.push_str("null");
            return Ok(());
        }
        if let Some(schema) = schema {
            if let Some(logical) = schema.as_logical() {
                return self.write_logical(json, logical, schema.scale, value);
            }
            // A mismatch can occur only within a header literal, whose schema is that of its last value.
            if value.kind() != Some(schema.kind) {
                let (kind, class) = (schema.kind, value.class());
                return Err(data(format!("Invalid type for {kind}: class {class}")));
            }
        }
        let inner = |of: fn(&Schema) -> Option<&std::sync::Arc<Schema>>| schema.and_then(of).map(|schema| &**schema);
        match value {
            Value::Null => {}
            Value::Boolean(_) | Value::Int8(_) | Value::Int16(_) | Value::Int32(_) | Value::Int64(_) => {
                json.push_str(&value.print()?);
            }
            Value::Float32(number) => write_number(json, number.is_finite(), &print_float(*number)),
            Value::Float64(number) => write_number(json, number.is_finite(), &print_double(*number)),
            Value::String(text) => write_string(json, text),
            Value::Bytes(bytes) => write_string(json, &base64(bytes)),
            Value::Date(_) | Value::Decimal(_) => {
                let class = value.class();
                return Err(data(format!("Java class class {class} does not have corresponding schema type.")));
            }
            Value::Array(values) => {
                json.push('[');
                for (position, value) in values.iter().enumerate() {
                    json.push_str(if position == 0 { "" } else { "," });
                    self.write(json, inner(|schema| schema.values.as_ref()), value)?;
                }
                json.push(']');
            }
            Value::Map(_) if schema.is_some_and(|schema| schema.keys.is_none()) => {
                return Err(null_pointer(
                    "Cannot invoke \"org.apache.kafka.connect.data.Schema.type()\" because the return value of \
                     \"org.apache.kafka.connect.data.Schema.keySchema()\" is null",
                ));
            }
            Value::Map(map) => {
                json.push('{');
                for (position, (name, value)) in map.iter().enumerate() {
                    Self::write_name(json, position == 0, name);
                    self.write(json, inner(|schema| schema.values.as_ref()), value)?;
                }
                json.push('}');
            }
            Value::Struct(structure) => {
                json.push('{');
                for (position, (field, value)) in structure.members()?.enumerate() {
                    Self::write_name(json, position == 0, &field.name);
                    self.write(json, Some(&field.schema), value)?;
                }
                json.push('}');
            }
        }
        Ok(())
    }

    fn write_name(json: &mut String, is_first: bool, name: &str) {
        json.push_str(if is_first { "" } else { "," });
        write_string(json, name);
        json.push(':');
    }

    fn write_logical(
        &self,
        json: &mut String,
        logical: Logical,
        scale: Option<i32>,
        value: &Value,
    ) -> Result<(), Exception> {
        match (logical, value) {
            (Logical::Decimal, Value::Decimal(decimal)) if self.is_numeric => {
                let _ = write!(json, "{decimal}");
            }
            (Logical::Decimal, Value::Decimal(decimal)) if Some(decimal.scale) != scale => {
                return Err(data(format!(
                    "Decimal value has mismatching scale for given Decimal schema. Schema has scale {}, value has scale {}.",
                    scale.unwrap_or_default(),
                    decimal.scale
                )));
            }
            (Logical::Decimal, Value::Decimal(decimal)) => write_string(json, &base64(&decimal.unscaled_bytes())),
            (Logical::Date, Value::Date(ms)) => {
                let _ = write!(json, "{}", date_as_int(*ms)?);
            }
            (Logical::Time, Value::Date(ms)) => {
                let _ = write!(json, "{}", time_as_int(*ms)?);
            }
            (Logical::Timestamp, Value::Date(ms)) => {
                let _ = write!(json, "{ms}");
            }
            (logical, other) => {
                let (name, expected) = match logical {
                    Logical::Decimal => ("Decimal", "BigDecimal"),
                    Logical::Date => ("Date", "Date"),
                    Logical::Time => ("Time", "Date"),
                    Logical::Timestamp => ("Timestamp", "Date"),
                };
                let class = other.class();
                return Err(data(format!("Invalid type for {name}, expected {expected} but was class {class}")));
            }
        }
        Ok(())
    }
}

/// Writes a number, or a string for infinity and NaN, which JSON cannot represent as numbers.
fn write_number(json: &mut String, is_finite: bool, text: &str) {
    if is_finite {
        json.push_str(text);
    } else {
        write_string(json, text);
    }
}

/// Writes a schema, including the field name if it is the schema of a field.
fn write_schema(json: &mut String, schema: Option<&Schema>, field: Option<&str>) -> Result<(), Exception> {
    let Some(schema) = schema else {
        json.push_str("null");
        return Ok(());
    };
    let name = match schema.kind {
        Type::Float32 => "float".to_owned(),
        Type::Float64 => "double".to_owned(),
        kind => kind.name().to_ascii_lowercase(),
    };
    let _ = write!(json, "{{\"type\":\"{name}\"");
    match schema.kind {
        Type::Array => {
            json.push_str(",\"items\":");
            write_schema(json, schema.values.as_deref(), None)?;
        }
        Type::Map => {
            json.push_str(",\"keys\":");
            write_schema(json, schema.keys.as_deref(), None)?;
            json.push_str(",\"values\":");
            write_schema(json, schema.values.as_deref(), None)?;
        }
        Type::Struct => {
            json.push_str(",\"fields\":[");
            for (position, field) in schema.fields()?.iter().enumerate() {
                json.push_str(if position == 0 { "" } else { "," });
                write_schema(json, Some(&field.schema), Some(&field.name))?;
            }
            json.push(']');
        }
        _ => {}
    }
    let _ = write!(json, ",\"optional\":{}", schema.is_optional);
    if let Some(name) = &schema.name {
        json.push_str(",\"name\":");
        write_string(json, name);
    }
    if let Some(version) = schema.version {
        let _ = write!(json, ",\"version\":{version}");
    }
    if let Some(scale) = schema.scale {
        let _ = write!(json, ",\"parameters\":{{\"scale\":\"{scale}\"}}");
    }
    if let Some(field) = field {
        json.push_str(",\"field\":");
        write_string(json, field);
    }
    json.push('}');
    Ok(())
}
