//! A Connect value, with its Java class and Java's string form.

use std::{fmt::Write as _, sync::Arc};

use bytes::Bytes;

use super::{
    Decimal, JavaMap, Schema, Struct, Type,
    number::{print_float, write_double},
};
use crate::{
    converter::to_plain_json,
    exception::{Exception, unprintable},
    time::print_date,
};

/// A key, a value or a part of one. Cheap to clone.
#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    Null,
    Boolean(bool),
    Int8(i8),
    Int16(i16),
    Int32(i32),
    Int64(i64),
    Float32(f32),
    Float64(f64),
    String(Arc<str>),
    Bytes(Arc<Bytes>),
    Decimal(Arc<Decimal>),
    /// `java.util.Date`: milliseconds since 1970.
    Date(i64),
    Array(Arc<Vec<Value>>),
    Map(Arc<JavaMap<Value>>),
    Struct(Arc<Struct>),
}

impl Value {
    /// Creates a string value.
    pub fn string(text: impl AsRef<str>) -> Self {
        Self::String(Arc::from(text.as_ref()))
    }

    /// Creates a map value.
    pub fn map(map: JavaMap<Self>) -> Self {
        Self::Map(Arc::new(map))
    }

    /// Creates a Struct value.
    pub fn structure(structure: Struct) -> Self {
        Self::Struct(Arc::new(structure))
    }

    /// Returns the result of `getClass().getName()`.
    pub fn class(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean(_) => "java.lang.Boolean",
            Self::Int8(_) => "java.lang.Byte",
            Self::Int16(_) => "java.lang.Short",
            Self::Int32(_) => "java.lang.Integer",
            Self::Int64(_) => "java.lang.Long",
            Self::Float32(_) => "java.lang.Float",
            Self::Float64(_) => "java.lang.Double",
            Self::String(_) => "java.lang.String",
            Self::Bytes(_) => "[B",
            Self::Decimal(_) => "java.math.BigDecimal",
            Self::Date(_) => "java.util.Date",
            Self::Array(_) => "java.util.ArrayList",
            Self::Map(map) if map.is_linked() => "java.util.LinkedHashMap",
            Self::Map(_) => "java.util.HashMap",
            Self::Struct(_) => "org.apache.kafka.connect.data.Struct",
        }
    }

    /// Returns the type that Connect infers for a schemaless value. None for null, and for a class that needs a schema.
    pub const fn kind(&self) -> Option<Type> {
        Some(match self {
            Self::Null | Self::Decimal(_) | Self::Date(_) => return None,
            Self::Boolean(_) => Type::Boolean,
            Self::Int8(_) => Type::Int8,
            Self::Int16(_) => Type::Int16,
            Self::Int32(_) => Type::Int32,
            Self::Int64(_) => Type::Int64,
            Self::Float32(_) => Type::Float32,
            Self::Float64(_) => Type::Float64,
            Self::String(_) => Type::String,
            Self::Bytes(_) => Type::Bytes,
            Self::Array(_) => Type::Array,
            Self::Map(_) => Type::Map,
            Self::Struct(_) => Type::Struct,
        })
    }

    /// `String.valueOf`.
    ///
    /// # Errors
    /// Fails for bytes: Java prints a byte array as its memory address, so two nodes would write different records.
    pub fn print(&self) -> Result<String, Exception> {
        let mut text = String::new();
        self.print_to(&mut text)?;
        Ok(text)
    }

    /// Returns the value as JSON without an envelope, as for a column of that type.
    ///
    /// Decimals are numbers, bytes are Base64, and nulls stay null. A date is the number that its schema's logical type
    /// gives it, or milliseconds since 1970 without a schema. Infinity and NaN are strings.
    ///
    /// # Errors
    /// The value does not match `schema`.
    pub fn to_json(&self, schema: Option<&Schema>) -> Result<String, Exception> {
        to_plain_json(schema, self)
    }

    pub(crate) fn print_to(&self, text: &mut String) -> Result<(), Exception> {
        match self {
            Self::Null => text.push_str("null"),
            Self::Boolean(value) => text.push_str(if *value { "true" } else { "false" }),
            Self::Int8(_) | Self::Int16(_) | Self::Int32(_) | Self::Int64(_) => {
                text.push_str(itoa::Buffer::new().format(self.as_integer().unwrap_or_default()));
            }
            Self::Float32(value) => text.push_str(&print_float(*value)),
            Self::Float64(value) => write_double(text, *value),
            Self::String(value) => text.push_str(value),
            Self::Bytes(_) => return Err(unprintable()),
            Self::Decimal(value) => {
                let _ = write!(text, "{value}");
            }
            Self::Date(value) => text.push_str(&print_date(*value)),
            Self::Array(values) => {
                text.push('[');
                for (position, value) in values.iter().enumerate() {
                    text.push_str(if position == 0 { "" } else { ", " });
                    value.print_to(text)?;
                }
                text.push(']');
            }
            Self::Map(map) => {
                text.push('{');
                for (position, (key, value)) in map.iter().enumerate() {
                    let _ = write!(text, "{}{key}=", if position == 0 { "" } else { ", " });
                    value.print_to(text)?;
                }
                text.push('}');
            }
            Self::Struct(structure) => {
                text.push_str("Struct{");
                let present = structure.members()?.filter(|(_, value)| **value != Self::Null);
                for (position, (field, value)) in present.enumerate() {
                    let _ = write!(text, "{}{}=", if position == 0 { "" } else { "," }, field.name);
                    value.print_to(text)?;
                }
                text.push('}');
            }
        }
        Ok(())
    }

    /// Returns the number if the value has one of the four integer types.
    pub const fn as_integer(&self) -> Option<i64> {
        match self {
            Self::Int8(value) => Some(*value as i64),
            Self::Int16(value) => Some(*value as i64),
            Self::Int32(value) => Some(*value as i64),
            Self::Int64(value) => Some(*value),
            _ => None,
        }
    }
}
