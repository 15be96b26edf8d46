//! Connect's Struct: values in the order of the fields of a schema.

use std::sync::Arc;

use super::{Schema, Value, schema::Field};
use crate::exception::{Exception, data};

/// A row of named values, with the schema that describes them.
#[derive(Debug, Clone, PartialEq)]
pub struct Struct {
    pub schema: Arc<Schema>,
    values: Vec<Value>,
}

impl Struct {
    /// Creates a Struct with all fields null. `schema` must be a Struct schema.
    pub fn new(schema: Arc<Schema>) -> Result<Self, Exception> {
        let values = vec![Value::Null; schema.fields()?.len()];
        Ok(Self { schema, values })
    }

    /// Creates a Struct without validation. The caller provides one suitable value for each field, in order.
    pub fn of(schema: Arc<Schema>, values: Vec<Value>) -> Self {
        Self { schema, values }
    }

    /// Returns the values in the order of the schema's fields, without defaults.
    pub fn values(&self) -> &[Value] {
        &self.values
    }

    fn position(&self, name: &str) -> Result<usize, Exception> {
        let position = self.members()?.position(|(field, _)| *field.name == *name);
        position.ok_or_else(|| data(format!("{name} is not a valid field name")))
    }

    /// Returns the value of a field, or the field's default if the value is null.
    pub fn get(&self, name: &str) -> Result<&Value, Exception> {
        self.read(name, true)
    }

    /// Returns the value of a field. A null is replaced by the field's default only if `uses_defaults` is true.
    pub fn read(&self, name: &str, uses_defaults: bool) -> Result<&Value, Exception> {
        self.read_at(self.position(name)?, uses_defaults)
    }

    pub(crate) fn read_at(&self, position: usize, uses_defaults: bool) -> Result<&Value, Exception> {
        let (field, value) = self.schema.fields()?.get(position).zip(self.values.get(position)).ok_or_else(mismatch)?;
        Ok(field.schema.or_default(value, uses_defaults))
    }

    /// Sets a field, after checking the value against the field's schema.
    pub fn put(&mut self, name: &str, value: Value) -> Result<(), Exception> {
        self.put_at(self.position(name)?, value)
    }

    pub(crate) fn put_at(&mut self, position: usize, value: Value) -> Result<(), Exception> {
        let (field, slot) =
            self.schema.fields()?.get(position).zip(self.values.get_mut(position)).ok_or_else(mismatch)?;
        field.check(&value)?;
        *slot = value;
        Ok(())
    }

    /// Iterates over the fields and their values, without defaults.
    pub fn members(&self) -> Result<impl Iterator<Item = (&Field, &Value)>, Exception> {
        Ok(self.schema.fields()?.iter().zip(&self.values))
    }

    /// Copies the values, each passed through `change`, to the first fields of a new Struct of `schema`.
    pub(crate) fn rebuild(
        &self,
        schema: &Arc<Schema>,
        uses_defaults: bool,
        change: impl Fn(&Field, &Value) -> Result<Value, Exception>,
    ) -> Result<Self, Exception> {
        let mut new = Self::new(Arc::clone(schema))?;
        for (position, (field, value)) in self.members()?.enumerate() {
            new.put_at(position, change(field, field.schema.or_default(value, uses_defaults))?)?;
        }
        Ok(new)
    }

    /// Validates every value. A null is valid in a field that is optional or has a default.
    pub fn check(&self) -> Result<(), Exception> {
        self.members()?.try_for_each(|(field, value)| field.check(field.schema.or_default(value, true)))
    }
}

/// Creates the error for a Struct that does not have the schema that it is said to have.
pub(super) fn mismatch() -> Exception {
    data("Struct schemas do not match.")
}
