//! Avro. `schema` parses a schema, `connect` and `derive` translate from and to Connect's, and the rest handles values.

mod connect;
mod decode;
mod derive;
mod encode;
mod schema;

use std::sync::Arc;

pub(super) use self::derive::derive;
use self::{
    decode::Decoder,
    encode::Encoder,
    schema::{Kind, Types},
};
use super::{Format, RegisteredSchema, Settings, UnusableSchema, misfit::Misfit};
use crate::{
    data::{Schema, Value},
    record::Data,
};

pub(super) struct Avro {
    types: Types,
    root: usize,
    /// None for a recursive schema, whose records are read as maps.
    connect: Option<Arc<Schema>>,
    settings: Settings,
}

impl Avro {
    pub(super) fn parse(schema: &RegisteredSchema, settings: Settings) -> Result<Self, UnusableSchema> {
        let mut types = Types::default();
        for (name, text) in &schema.references {
            types
                .add(text)
                .map_err(|cause| UnusableSchema::InReference { name: name.clone(), cause: Box::new(cause) })?;
        }
        let root = types.add(&schema.text)?;
        Ok(Self { connect: connect::schema(&types, root, &settings), types, root, settings })
    }
}

impl Format for Avro {
    fn is_text(&self) -> bool {
        let root = self.types.only_branch(self.root).unwrap_or(self.root);
        matches!(self.types[root].kind, Kind::String | Kind::Bytes(None))
    }

    /// Confluent writes no length if the whole schema is `bytes`, with or without a logical type.
    fn encode(&self, data: &Data, _: Option<&[u8]>, out: &mut Vec<u8>) -> Result<(), Misfit> {
        match (&self.types[self.root].kind, &data.value) {
            (Kind::Bytes(None), Value::String(text)) => out.extend_from_slice(text.as_bytes()),
            (Kind::Bytes(decimal), value) => out.extend_from_slice(&encode::bytes(value, *decimal)?),
            (_, value) => Encoder::new(&self.types, &self.settings, out).write(self.root, value)?,
        }
        Ok(())
    }

    fn decode(&self, body: &[u8]) -> Result<Data, Misfit> {
        let value = match self.types[self.root].kind {
            Kind::Bytes(decimal) => decode::binary(body, decimal)?,
            _ => Decoder::read_all(&self.types, self.root, self.connect.as_ref(), body)?,
        };
        Ok(Data { schema: self.connect.clone(), value })
    }
}
