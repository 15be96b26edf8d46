//! A small cache of what a transform or converter derives from a schema, so that this work is not repeated per record.

use std::{
    collections::VecDeque,
    sync::{Arc, PoisonError, RwLock},
};

use crate::{data::Schema, exception::Exception};

/// Records come in runs of one table or partition, so a miss is rare even if there are more schemas than this.
const ENTRIES_MAX: usize = 32;

/// Results by the identity of a schema. A miss costs time and never changes a result.
#[derive(Debug)]
pub(crate) struct SchemaCache<T> {
    /// Newest first. An entry keeps its schema alive, so that no other schema can have its address.
    entries: RwLock<VecDeque<(Arc<Schema>, T)>>,
}

impl<T> Default for SchemaCache<T> {
    fn default() -> Self {
        Self { entries: RwLock::default() }
    }
}

impl<T: Clone> SchemaCache<T> {
    /// Returns the result for `schema`, from `derive` if there is none yet. Errors are not kept.
    pub(crate) fn get(
        &self,
        schema: &Arc<Schema>,
        derive: impl FnOnce() -> Result<T, Exception>,
    ) -> Result<T, Exception> {
        let find = |entries: &VecDeque<(Arc<Schema>, T)>| {
            entries.iter().find(|(known, _)| Arc::ptr_eq(known, schema)).map(|(_, result)| result.clone())
        };
        if let Some(result) = find(&self.entries.read().unwrap_or_else(PoisonError::into_inner)) {
            return Ok(result);
        }
        let result = derive()?;
        let mut entries = self.entries.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(earlier) = find(&entries) {
            return Ok(earlier);
        }
        entries.truncate(ENTRIES_MAX - 1);
        entries.push_front((Arc::clone(schema), result.clone()));
        Ok(result)
    }
}
