//! Translates a Connect schema into Avro's.

use serde_json::{Value as Json, json};

use super::super::{Derived, Settings, metadata, misfit::Misfit, names};
use crate::data::{Logical, Schema, Type};

const UNNAMED: &str = "io.confluent.connect.avro.ConnectDefault";
/// The digits of a decimal whose schema gives none.
const PRECISION: i32 = 64;

pub(in super::super) fn derive(schema: &Schema, settings: &Settings) -> Result<Derived, Misfit> {
    let mut deriver = Deriver { settings, records: Vec::new() };
    let text = deriver.nullable(schema)?.to_string();
    let name = deriver.records.into_iter().next().filter(|_| schema.kind == Type::Struct).map(|(name, _)| name);
    Ok(Derived { text, name })
}

struct Deriver<'a> {
    settings: &'a Settings,
    /// The records that are defined so far, with their full names.
    records: Vec<(String, &'a Schema)>,
}

impl<'a> Deriver<'a> {
    /// A field's default must be of the first type of its union.
    fn nullable(&mut self, schema: &'a Schema) -> Result<Json, Misfit> {
        let required = self.required(schema)?;
        Ok(match (schema.is_optional, metadata::default(schema)) {
            (false, _) => required,
            (true, None) => json!(["null", required]),
            (true, Some(_)) => json!([required, "null"]),
        })
    }

    fn required(&mut self, schema: &'a Schema) -> Result<Json, Misfit> {
        let mut avro = match (schema.as_logical(), schema.kind) {
            (Some(Logical::Decimal), _) => {
                let scale = schema.scale.unwrap_or(0).max(0);
                let given = schema.parameters.iter().find(|(name, _)| &**name == "connect.decimal.precision");
                let precision =
                    given.and_then(|(_, digits)| digits.parse().ok()).filter(|digits| *digits >= scale.max(1));
                let precision = precision.unwrap_or(if scale < PRECISION { PRECISION } else { scale + PRECISION });
                json!({ "type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale })
            }
            (Some(Logical::Date), _) => json!({ "type": "int", "logicalType": "date" }),
            (Some(Logical::Time), _) => json!({ "type": "int", "logicalType": "time-millis" }),
            (Some(Logical::Timestamp), _) => json!({ "type": "long", "logicalType": "timestamp-millis" }),
            (None, Type::Int8) => json!({ "type": "int", "connect.type": "int8" }),
            (None, Type::Int16) => json!({ "type": "int", "connect.type": "int16" }),
            (None, Type::Int32) => json!({ "type": "int" }),
            (None, Type::Int64) => json!({ "type": "long" }),
            (None, Type::Float32) => json!({ "type": "float" }),
            (None, Type::Float64) => json!({ "type": "double" }),
            (None, Type::Boolean) => json!({ "type": "boolean" }),
            (None, Type::String) => json!({ "type": "string" }),
            (None, Type::Bytes) => json!({ "type": "bytes" }),
            (None, Type::Array) => json!({ "type": "array", "items": self.nullable(metadata::items(schema)?)? }),
            (None, Type::Map) => json!({ "type": "map", "values": self.nullable(metadata::items(schema)?)? }),
            (None, Type::Struct) => self.record(schema)?,
        };
        let Some(properties) = avro.as_object_mut() else { return Ok(avro) };
        if self.settings.has_metadata {
            properties.extend(schema.name.as_ref().map(|name| ("connect.name".to_owned(), json!(name))));
            properties.extend(metadata::version_and_parameters(schema));
        }
        Ok(if properties.len() == 1 { avro["type"].take() } else { avro })
    }

    /// A name can be defined only once. An equal record is referred to by it, and another one gets a number.
    fn record(&mut self, schema: &'a Schema) -> Result<Json, Misfit> {
        let is_equal = |known: &Schema| known.name == schema.name && known.fields() == schema.fields();
        if let Some((name, _)) = self.records.iter().find(|(_, known)| is_equal(known)) {
            return Ok(json!(name));
        }
        let base = names::qualified(schema.name.as_deref().unwrap_or(UNNAMED), self.settings)?;
        let numbered = (2..).map(|number| format!("{base}{number}"));
        let is_free = |name: &String| self.records.iter().all(|(known, _)| known != name);
        let name = std::iter::once(base.clone()).chain(numbered).find(is_free).unwrap_or_default();
        self.records.push((name.clone(), schema));
        let mut fields = Vec::new();
        for field in schema.fields().unwrap_or_default() {
            let of = self.nullable(&field.schema).map_err(|misfit| misfit.at(&field.name))?;
            let mut avro = json!({ "name": names::simple(&field.name, self.settings)?, "type": of });
            if let Some(default) = metadata::default(&field.schema).or(field.schema.is_optional.then_some(Json::Null)) {
                avro["default"] = default;
            }
            fields.push(avro);
        }
        Ok(match name.rsplit_once('.') {
            Some((namespace, name)) => {
                json!({ "type": "record", "name": name, "namespace": namespace, "fields": fields })
            }
            None => json!({ "type": "record", "name": name, "fields": fields }),
        })
    }
}
