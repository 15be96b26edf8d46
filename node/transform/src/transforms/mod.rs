//! The transforms of Kafka Connect, one file each; `classes` has the table.

mod cast;
mod classes;
mod extract_field;
mod extract_new_record_state;
mod flatten;
mod header_from;
mod headers;
mod hoist_field;
mod insert_field;
mod mask_field;
mod projection;
mod replace_field;
mod routers;
mod set_schema_metadata;
mod timestamp_converter;
mod value_to_key;

use std::{fmt, sync::Arc};

pub(crate) use classes::{CLASSES, Class, PACKAGE};
pub use extract_new_record_state::keeps_nulls;

use crate::{
    data::{JavaMap, Struct, Value},
    exception::{Exception, data},
    record::{ChainRecord, Data, RecordPart},
};

pub(crate) trait Transform: fmt::Debug + Send + Sync {
    fn apply(&self, record: &mut ChainRecord) -> Result<(), Exception>;
}

fn require_map<'a>(value: &'a Value, purpose: &str) -> Result<&'a JavaMap<Value>, Exception> {
    match value {
        Value::Map(map) => Ok(map),
        _ => Err(not_a_map(value, purpose)),
    }
}

/// Replaces a schemaless part with `new HashMap<>(map)` as changed by `edit`.
fn edit_map(
    record: &mut ChainRecord,
    side: RecordPart,
    purpose: &str,
    edit: impl FnOnce(&mut JavaMap<Value>, &ChainRecord) -> Result<(), Exception>,
) -> Result<(), Exception> {
    let mut shared = match record.take(side) {
        Value::Map(map) => map,
        other => return Err(not_a_map(&other, purpose)),
    };
    let map = Arc::make_mut(&mut shared);
    map.rehash_as_copy();
    edit(map, record)?;
    record.set(side, Data::schemaless(Value::Map(shared)));
    Ok(())
}

fn not_a_map(value: &Value, purpose: &str) -> Exception {
    data(format!("Only Map objects supported in absence of schema for [{purpose}], found: {}", value.class()))
}

fn require_struct<'a>(value: &'a Value, purpose: &str) -> Result<&'a Struct, Exception> {
    match value {
        Value::Struct(structure) => Ok(structure),
        _ => Err(data(format!("Only Struct objects supported for [{purpose}], found: {}", value.class()))),
    }
}
