//! Translates Protobuf message types into Connect's schemas. Every field is optional, and so are those of a oneof.

use std::{collections::BTreeMap, sync::Arc};

use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};

use super::{
    super::misfit::DEPTH_MAX,
    known::{Known, declared_scale},
};
use crate::data::{Field, Logical, Schema, Type};

type Schemas = BTreeMap<String, Arc<Schema>>;

/// Returns the schemas of a file's types and of those that they use, by full name. Recursive types have none.
pub(super) fn schemas(file: &FileDescriptor) -> Schemas {
    let mut done = Schemas::new();
    for of in file.parent_pool().all_messages().filter(|message| message.parent_file() == *file) {
        message(&of, 0, &mut done);
    }
    done
}

fn message(of: &MessageDescriptor, depth: usize, done: &mut Schemas) -> Option<Arc<Schema>> {
    if let Some(schema) = done.get(of.full_name()) {
        return Some(Arc::clone(schema));
    }
    let depth = Some(depth + 1).filter(|depth| *depth <= DEPTH_MAX)?;
    let schema = match Known::of(of) {
        Some(Known::Timestamp) => Schema::logical(Logical::Timestamp),
        Some(Known::Date) => Schema::logical(Logical::Date),
        Some(Known::TimeOfDay) => Schema::logical(Logical::Time),
        Some(Known::Decimal) => Schema::decimal(None),
        Some(Known::Wrapper(field)) => single(&field, depth, done)?,
        None => {
            let translate = |field: FieldDescriptor| {
                let schema = match field.kind() {
                    Kind::Message(entry) if field.is_map() => {
                        Schema::map(single(&entry.map_entry_value_field(), depth, done)?.into())
                    }
                    _ if field.is_list() => Schema::array(single(&field, depth, done)?.into()),
                    _ => single(&field, depth, done)?,
                };
                Some(Field { name: field.name().into(), schema: schema.optional(true).into() })
            };
            let mut schema = Schema::of_fields(of.fields().map(translate).collect::<Option<_>>()?).ok()?;
            schema.name = Some(of.full_name().into());
            schema
        }
    };
    Some(Arc::clone(done.entry(of.full_name().to_owned()).or_insert(schema.into())))
}

fn single(field: &FieldDescriptor, depth: usize, done: &mut Schemas) -> Option<Schema> {
    Some(Schema::new(match field.kind() {
        Kind::Message(of) if matches!(Known::of(&of), Some(Known::Decimal)) => {
            return Some(Schema::decimal(declared_scale(field)));
        }
        Kind::Message(of) => return message(&of, depth, done).map(Arc::unwrap_or_clone),
        Kind::Bool => Type::Boolean,
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Type::Int32,
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 | Kind::Uint32 | Kind::Fixed32 | Kind::Uint64 | Kind::Fixed64 => {
            Type::Int64
        }
        Kind::Float => Type::Float32,
        Kind::Double => Type::Float64,
        Kind::String | Kind::Enum(_) => Type::String,
        Kind::Bytes => Type::Bytes,
    }))
}
