//! Connect's data model: values and schemas, with Java's ordering, arithmetic and formatting.

pub(crate) mod decimal;
pub(crate) mod java_map;
pub(crate) mod number;
pub(crate) mod schema;
pub(crate) mod structure;
pub(crate) mod value;

pub use decimal::Decimal;
pub use java_map::JavaMap;
pub use number::NotANumber;
pub use schema::{Field, Logical, Schema, Type};
pub use structure::Struct;
pub use value::Value;
