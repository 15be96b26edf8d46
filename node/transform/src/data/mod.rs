//! Connect's data model: values and schemas, with Java's ordering, arithmetic and formatting.

pub(crate) mod decimal;
pub(crate) mod java_map;
pub(crate) mod number;
pub(crate) mod schema;
pub(crate) mod structure;
pub(crate) mod value;

pub(crate) use decimal::Decimal;
pub(crate) use java_map::JavaMap;
pub(crate) use schema::{Schema, Type};
pub(crate) use structure::Struct;
pub(crate) use value::Value;
