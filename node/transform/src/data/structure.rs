//! Connect's Struct: values in the order of the fields of a schema.

use std::sync::Arc;

use super::{Schema, Value, schema::Field};
use crate::exception::{Exception, data};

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

    /// Returns the values in the order of the schema's fields.
    pub fn values(&self) -> &[Value] {
        &self.values
    }

    fn position(&self, name: &str) -> Result<usize, Exception> {
        let fields = self.schema.fields()?;
        let position = fields.iter().position(|field| *field.name == *name);
        position.ok_or_else(|| data(format!("{name} is not a valid field name")))
    }

    pub fn get(&self, name: &str) -> Result<&Value, Exception> {
        Ok(&self.values[self.position(name)?])
    }

    pub fn put(&mut self, name: &str, value: Value) -> Result<(), Exception> {
        let position = self.position(name)?;
        self.schema.fields()?[position].schema.check(&value, &format!("field: \"{name}\""))?;
        self.values[position] = value;
        Ok(())
    }

    pub fn members(&self) -> Result<impl Iterator<Item = (&Field, &Value)>, Exception> {
        Ok(self.schema.fields()?.iter().zip(&self.values))
    }

    pub fn check(&self) -> Result<(), Exception> {
        for (field, value) in self.members()? {
            field.schema.check(value, &format!("field: \"{}\"", field.name))?;
        }
        Ok(())
    }
}
