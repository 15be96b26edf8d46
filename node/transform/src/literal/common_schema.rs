//! The common type of the values in an array or map, if they have one. Numbers widen to the largest type among them.

use std::sync::Arc;

use super::NoValue;
use crate::{
    data::{Schema, Type, Value, schema::Logical},
    record::Data,
};

const DAY_MS: i64 = 86_400_000;

#[derive(Debug, Default)]
pub(super) struct CommonSchema {
    common: Option<Arc<Schema>>,
    is_mixed: bool,
}

impl CommonSchema {
    /// Merges a value's type into the common type. Nulls are ignored.
    pub(super) fn merge(&mut self, data: Option<&Data>) {
        let Some(schema) = data.and_then(|data| data.schema.as_ref()).filter(|_| !self.is_mixed) else { return };
        let is_wider = |old: &Schema| match (old.kind, schema.kind) {
            (old, new) if old == new => Some(true),
            (old, new) if old <= Type::Float64 && new <= Type::Float64 => Some(new > old),
            _ => None,
        };
        match self.common.as_ref().map(|old| is_wider(old)) {
            None | Some(Some(true)) => self.common = Some(Arc::clone(schema)),
            Some(Some(false)) => {}
            Some(None) => {
                self.common = None;
                self.is_mixed = true;
            }
        }
    }

    pub(super) fn schema(&self) -> Option<Arc<Schema>> {
        self.common.clone()
    }
}

/// Converts a value to the common type.
pub(super) fn align(schema: &Schema, value: Value) -> Result<Value, NoValue> {
    let Some(number) = value.as_integer() else {
        return match (schema.kind, value) {
            (_, Value::Null) => Err(NoValue),
            (Type::Float64, Value::Float32(number)) => Ok(Value::Float64(number.into())),
            // A date cannot be converted to a number without a logical type.
            (kind, Value::Date(_)) if schema.as_logical().is_none() && kind <= Type::Float64 => Err(NoValue),
            (_, other) => Ok(other),
        };
    };
    Ok(match (schema.as_logical(), schema.kind) {
        (Some(Logical::Date), _) => Value::Date(i64::from(number as i32) * DAY_MS),
        (Some(Logical::Time), _) if !(0..=DAY_MS).contains(&i64::from(number as i32)) => return Err(NoValue),
        (Some(Logical::Time), _) => Value::Date(i64::from(number as i32)),
        (Some(_), _) => Value::Date(number),
        (None, Type::Int8) => Value::Int8(number as i8),
        (None, Type::Int16) => Value::Int16(number as i16),
        (None, Type::Int32) => Value::Int32(number as i32),
        (None, Type::Float32) => Value::Float32(number as f64 as f32),
        (None, Type::Float64) => Value::Float64(number as f64),
        (None, _) => Value::Int64(number),
    })
}
