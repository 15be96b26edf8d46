//! A Struct made of some fields of another: the result of ValueToKey, ReplaceField and HeaderFrom.

use std::sync::Arc;

use crate::{
    data::{Schema, Struct, Value},
    exception::Exception,
    record::Data,
};

#[derive(Debug)]
pub(super) struct Projection {
    pub(super) schema: Arc<Schema>,
    /// For each field of `schema`, its position in the original.
    pub(super) positions: Vec<usize>,
}

impl Projection {
    pub(super) fn apply(&self, old: &Struct, uses_defaults: bool) -> Result<Data, Exception> {
        let mut new = Struct::new(Arc::clone(&self.schema))?;
        for (to, from) in self.positions.iter().enumerate() {
            new.put_at(to, old.read_at(*from, uses_defaults)?.clone())?;
        }
        Ok(Data { schema: Some(Arc::clone(&self.schema)), value: Value::structure(new) })
    }
}
