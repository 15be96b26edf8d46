//! Protobuf. The body starts with the position of the message type in its file.

mod built_in;
mod connect;
mod decode;
mod derive;
mod encode;
mod files;
mod known;

use std::{collections::BTreeMap, sync::Arc};

use prost_reflect::{DynamicMessage, FileDescriptor, Kind, MessageDescriptor};

pub(super) use self::derive::derive;
use self::known::Known;
use super::{Format, RegisteredSchema, Settings, UnusableSchema, misfit::Misfit, varint};
use crate::{data::Schema, record::Data};

pub(super) struct Protobuf {
    file: FileDescriptor,
    /// The type to write, and its position as the body starts with it.
    written: (MessageDescriptor, Vec<u8>),
    /// By full name. A recursive type has none, and is read as a map.
    connect: BTreeMap<String, Arc<Schema>>,
    settings: Settings,
}

impl Protobuf {
    pub(super) fn parse(schema: &RegisteredSchema, settings: Settings) -> Result<Self, UnusableSchema> {
        let file = files::compile(schema)?;
        let pool = file.parent_pool().clone();
        let mut own = pool.all_messages().filter(|message| message.parent_file() == file);
        let message = match &settings.message {
            Some(name) => own
                .find(|it| it.full_name() == name || it.name() == name)
                .ok_or_else(|| UnusableSchema::incomplete("it", format!("message {name}")))?,
            None => file.messages().next().ok_or_else(|| UnusableSchema::incomplete("it", "message"))?,
        };
        let indexes = indexes(&message);
        let mut position = Vec::new();
        if indexes != [0] {
            varint::put_zigzag(&mut position, indexes.len() as i64);
        }
        indexes.into_iter().for_each(|index| varint::put_zigzag(&mut position, index));
        Ok(Self { connect: connect::schemas(&file), file, written: (message, position), settings })
    }

    fn take_type(&self, body: &mut &[u8]) -> Option<MessageDescriptor> {
        let mut next = || usize::try_from(varint::take_zigzag(body)?).ok();
        let count = next()?;
        let outer = self.file.messages().nth(if count == 0 { 0 } else { next()? })?;
        (1..count).try_fold(outer, |outer, _| declared_in(&outer).nth(next()?))
    }
}

/// Returns the nested types without those that stand for map entries, as Confluent's Java code counts them.
fn declared_in(outer: &MessageDescriptor) -> impl Iterator<Item = MessageDescriptor> {
    outer.child_messages().filter(|child| !child.is_map_entry())
}

/// Returns the index of a type among its siblings, after those of the types that enclose it.
fn indexes(message: &MessageDescriptor) -> Vec<i64> {
    let (mut indexes, index) = match message.parent_message() {
        Some(outer) => (indexes(&outer), declared_in(&outer).position(|it| it == *message)),
        None => (Vec::new(), message.parent_file().messages().position(|it| it == *message)),
    };
    indexes.push(index.unwrap_or_default() as i64);
    indexes
}

impl Format for Protobuf {
    fn is_text(&self) -> bool {
        matches!(Known::of(&self.written.0), Some(Known::Wrapper(field)) if matches!(field.kind(), Kind::String | Kind::Bytes))
    }

    fn encode(&self, data: &Data, _: Option<&[u8]>, out: &mut Vec<u8>) -> Result<(), Misfit> {
        let (message, position) = &self.written;
        out.extend_from_slice(position);
        encode::Encoder { settings: &self.settings, depth: 0 }.message(message, None, &data.value, out)
    }

    fn decode(&self, mut body: &[u8]) -> Result<Data, Misfit> {
        let of = self.take_type(&mut body).ok_or_else(|| Misfit::new("it names no message type of the schema"))?;
        let schema = self.connect.get(of.full_name()).cloned();
        let message = DynamicMessage::decode(of, body).map_err(|error| Misfit::new(error.to_string()))?;
        Ok(Data { value: decode::message(&message, schema.as_ref())?, schema })
    }
}
