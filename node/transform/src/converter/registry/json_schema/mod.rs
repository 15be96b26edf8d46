//! JSON Schema. The body is JSON, so a feed's message is checked and then written as it came.

mod connect;
mod derive;

use std::sync::Arc;

use jsonschema::{Retrieve, Uri, Validator};
use serde_json::Value as Json;

pub(super) use self::derive::derive;
use super::{Format, RegisteredSchema, Settings, UnusableSchema, misfit::Misfit, parse_json};
use crate::{
    converter::{json::to_json, typed::Typing},
    data::{Schema, Type, Value},
    json::{Numbers, Reader},
    record::Data,
};

pub(super) struct JsonSchema {
    /// None if nothing is validated.
    validator: Option<Validator>,
    /// None if Connect's schemas cannot express it. Records are then read without one.
    connect: Option<Arc<Schema>>,
    settings: Settings,
}

/// The schemas that `$ref` can name. Nothing else is fetched.
#[derive(Clone)]
struct References(Vec<(String, Json)>);

impl References {
    fn get(&self, uri: &str) -> Option<&Json> {
        let is_named = |name: &str| uri.strip_suffix(name).is_some_and(|base| base.is_empty() || base.ends_with('/'));
        let named = self.0.iter().filter(|(name, _)| is_named(name.trim_start_matches("./")));
        named.max_by_key(|(name, _)| name.len()).map(|(_, schema)| schema)
    }
}

impl Retrieve for References {
    fn retrieve(&self, uri: &Uri<String>) -> Result<Json, Box<dyn std::error::Error + Send + Sync>> {
        Ok(self.get(uri.as_str()).ok_or("it is not among the schema's references")?.clone())
    }
}

impl JsonSchema {
    pub(super) fn parse(schema: &RegisteredSchema, settings: Settings) -> Result<Self, UnusableSchema> {
        let parse = |text: &str| serde_json::from_str::<Json>(text).map_err(UnusableSchema::NotJson);
        let references = schema.references.iter().map(|(name, text)| Ok((name.clone(), parse(text)?)));
        let root = parse(&schema.text)?;
        let references = References(references.collect::<Result<_, UnusableSchema>>()?);
        let connect = connect::schema(&root, &references);
        let mut options = jsonschema::options().with_retriever(references);
        if root.get("$schema").is_none() {
            options = options.with_draft(jsonschema::Draft::Draft7);
        }
        let validator = settings.validates.unwrap_or(settings.has_given_schema()).then(|| options.build(&root));
        let validator = validator.transpose().map_err(|error| UnusableSchema::NotCompiled(error.to_string()))?;
        Ok(Self { validator, connect, settings })
    }

    fn validate(&self, json: &[u8]) -> Result<(), Misfit> {
        let Some(validator) = &self.validator else { return Ok(()) };
        let value: Json = serde_json::from_slice(json).map_err(|_| Misfit::new("it is not one valid JSON value"))?;
        validator.validate(&value).map_err(|error| {
            let path = error.instance_path().as_str().split('/').skip(1).collect::<Vec<_>>();
            path.into_iter().rfold(Misfit::new(format!("{:.300}", error.masked().to_string())), Misfit::at)
        })
    }
}

impl Format for JsonSchema {
    fn is_text(&self) -> bool {
        self.connect.as_ref().is_some_and(|schema| matches!(schema.kind, Type::String | Type::Bytes))
    }

    fn encode(&self, data: &Data, json: Option<&[u8]>, out: &mut Vec<u8>) -> Result<(), Misfit> {
        let Settings { has_numeric_decimals, uses_defaults, .. } = self.settings;
        let start = out.len();
        match json {
            Some(text) => out.extend_from_slice(text),
            None => {
                let text = to_json(data, has_numeric_decimals || data.schema.is_none(), uses_defaults);
                out.extend(text.map_err(|_| Misfit::new("it does not match its Connect schema"))?.into_bytes());
            }
        }
        self.validate(&out[start..])
    }

    fn decode(&self, body: &[u8]) -> Result<Data, Misfit> {
        self.validate(body)?;
        let Some(schema) = &self.connect else { return parse_json(body).map(Data::schemaless) };
        let json =
            Reader::whole(body, Numbers::Decimal).ok_or_else(|| Misfit::new("it is not one valid JSON value"))?;
        let convert = |schema, json| Typing::new(self.settings.uses_defaults, body.len()).convert(schema, json);
        let value = convert(schema, &json).map_err(|_| {
            let misfit = Misfit::new("it is missing, or has another type or too many digits");
            let Value::Map(members) = &json else { return misfit };
            let member = |name| members.get(name).unwrap_or(&Value::Null);
            let mut fields = schema.fields().unwrap_or_default().iter();
            fields
                .find(|it| convert(&it.schema, member(&it.name)).is_err())
                .into_iter()
                .fold(misfit, |misfit, it| misfit.at(&it.name))
        })?;
        Ok(Data { schema: Some(Arc::clone(schema)), value })
    }
}
