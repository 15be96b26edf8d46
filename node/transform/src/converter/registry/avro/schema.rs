//! Parses Avro schemas into a list of types that refer to each other by index.

use std::{collections::BTreeMap, ops::Index, sync::Arc};

use serde_json::Value as Json;

use super::super::{
    UnusableSchema,
    scalars::{NS_PER_DAY, NS_PER_MS, TimeKind},
};
use crate::{
    data::{Type, Value},
    json::{Numbers, Reader},
};

pub(super) struct AvroType {
    pub(super) kind: Kind,
    /// The full name of a record, enum or fixed, and otherwise the name of the kind.
    pub(super) name: Arc<str>,
    /// The Connect type of an `int`.
    pub(super) width: Type,
    /// What its values stand for: Connect's name for it, or else `avro.` and its logical type if that is a time.
    pub(super) meaning: Option<Arc<str>>,
}

pub(super) enum Kind {
    Null,
    Boolean,
    Int(Option<TimeUnit>),
    Long(Option<TimeUnit>),
    Float,
    Double,
    String,
    Bytes(Option<DecimalType>),
    Fixed(usize, Option<DecimalType>),
    Enum(Vec<Arc<str>>),
    Array(usize),
    Map(usize),
    Union(Vec<usize>),
    Record(Vec<Field>),
}

#[derive(Clone, Copy)]
pub(super) struct TimeUnit {
    pub(super) kind: TimeKind,
    pub(super) nanoseconds: i128,
}

#[derive(Clone, Copy)]
pub(super) struct DecimalType {
    pub(super) precision: usize,
    pub(super) scale: i32,
}

pub(super) struct Field {
    pub(super) name: Arc<str>,
    pub(super) aliases: Vec<Arc<str>>,
    pub(super) of: usize,
    pub(super) default: Option<Value>,
}

#[derive(Default)]
pub(super) struct Types {
    list: Vec<AvroType>,
    named: BTreeMap<Arc<str>, usize>,
}

impl Index<usize> for Types {
    type Output = AvroType;

    fn index(&self, index: usize) -> &AvroType {
        &self.list[index]
    }
}

impl Types {
    /// Adds the types of a schema, and returns the outermost.
    pub(super) fn add(&mut self, text: &str) -> Result<usize, UnusableSchema> {
        self.parse(&serde_json::from_str(text).map_err(UnusableSchema::NotJson)?, "")
    }

    pub(super) fn is_null(&self, index: usize) -> bool {
        matches!(self[index].kind, Kind::Null)
    }

    /// Returns the branch of a union that has only one besides null.
    pub(super) fn only_branch(&self, index: usize) -> Option<usize> {
        let Kind::Union(branches) = &self[index].kind else { return None };
        let mut others = branches.iter().copied().filter(|branch| !self.is_null(*branch));
        others.next().filter(|_| others.next().is_none())
    }

    fn push(&mut self, kind: Kind, name: &str, json: &Json) -> usize {
        let width = match json["connect.type"].as_str() {
            Some("int8") => Type::Int8,
            Some("int16") => Type::Int16,
            _ => Type::Int32,
        };
        let of_time = json["logicalType"].as_str().filter(|_| matches!(kind, Kind::Long(Some(_))));
        let meaning =
            json["connect.name"].as_str().map(Arc::from).or_else(|| Some(format!("avro.{}", of_time?).into()));
        self.list.push(AvroType { kind, name: name.into(), width, meaning });
        self.list.len() - 1
    }

    /// The JSON parser limits the depth of this recursion.
    fn parse(&mut self, json: &Json, namespace: &str) -> Result<usize, UnusableSchema> {
        let name = match (json, &json["type"]) {
            (Json::String(name), _) | (_, Json::String(name)) => name.as_str(),
            (Json::Array(branches), _) => {
                let branches = branches.iter().map(|branch| self.parse(branch, namespace)).collect::<Result<_, _>>()?;
                return Ok(self.push(Kind::Union(branches), "union", json));
            }
            (_, inner @ (Json::Object(_) | Json::Array(_))) => return self.parse(inner, namespace),
            _ => return Err(UnusableSchema::MissingType),
        };
        let kind = match name {
            "null" => Kind::Null,
            "boolean" => Kind::Boolean,
            "int" => Kind::Int(time_unit(name, json)),
            "long" => Kind::Long(time_unit(name, json)),
            "float" => Kind::Float,
            "double" => Kind::Double,
            "string" => Kind::String,
            "bytes" => Kind::Bytes(decimal_type(json)),
            "array" => Kind::Array(self.parse(&json["items"], namespace)?),
            "map" => Kind::Map(self.parse(&json["values"], namespace)?),
            "record" | "error" | "enum" | "fixed" if json.is_object() => return self.define(name, json, namespace),
            _ => {
                let known = self.named.get(&*full_name(name, namespace)).or_else(|| self.named.get(name));
                return known.copied().ok_or_else(|| UnusableSchema::UndefinedType(name.to_owned()));
            }
        };
        Ok(self.push(kind, name, json))
    }

    fn define(&mut self, kind: &str, json: &Json, enclosing: &str) -> Result<usize, UnusableSchema> {
        let name = json["name"].as_str().ok_or_else(|| UnusableSchema::incomplete(format!("a {kind}"), "name"))?;
        let name = full_name(name, json["namespace"].as_str().unwrap_or(enclosing));
        let lacks = |part: &str| UnusableSchema::incomplete(&name, part);
        // Named first, so that its fields can refer to it.
        let index = self.push(Kind::Null, &name, json);
        self.named.insert(name.as_str().into(), index);
        self.list[index].kind = match kind {
            "enum" => Kind::Enum(strings(&json["symbols"])),
            "fixed" => Kind::Fixed(json["size"].as_u64().ok_or_else(|| lacks("size"))? as usize, decimal_type(json)),
            _ => {
                let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
                let mut fields = Vec::new();
                for field in json["fields"].as_array().ok_or_else(|| lacks("fields"))? {
                    let default = field.get("default").map(Json::to_string);
                    fields.push(Field {
                        name: field["name"].as_str().ok_or_else(|| lacks("name for a field"))?.into(),
                        aliases: strings(&field["aliases"]),
                        of: self.parse(&field["type"], namespace)?,
                        default: default.and_then(|text| Reader::whole(text.as_bytes(), Numbers::Exact)),
                    });
                }
                Kind::Record(fields)
            }
        };
        Ok(index)
    }
}

fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() { name.to_owned() } else { format!("{namespace}.{name}") }
}

fn strings(json: &Json) -> Vec<Arc<str>> {
    json.as_array().into_iter().flatten().filter_map(Json::as_str).map(Arc::from).collect()
}

/// Avro ignores a logical type that is unknown or invalid.
fn time_unit(base: &str, json: &Json) -> Option<TimeUnit> {
    let (kind, nanoseconds) = match (base, json["logicalType"].as_str()?) {
        ("int", "date") => (TimeKind::Date, NS_PER_DAY),
        ("int", "time-millis") => (TimeKind::OfDay, NS_PER_MS),
        ("long", "time-micros") => (TimeKind::OfDay, 1_000),
        ("long", "timestamp-millis") => (TimeKind::Instant, NS_PER_MS),
        ("long", "timestamp-micros") => (TimeKind::Instant, 1_000),
        ("long", "timestamp-nanos") => (TimeKind::Instant, 1),
        ("long", "local-timestamp-millis") => (TimeKind::Local, NS_PER_MS),
        ("long", "local-timestamp-micros") => (TimeKind::Local, 1_000),
        ("long", "local-timestamp-nanos") => (TimeKind::Local, 1),
        _ => return None,
    };
    Some(TimeUnit { kind, nanoseconds })
}

fn decimal_type(json: &Json) -> Option<DecimalType> {
    let precision = json["precision"].as_u64().filter(|_| json["logicalType"] == "decimal")? as usize;
    Some(DecimalType { precision, scale: json["scale"].as_u64().unwrap_or(0).try_into().ok()? })
}
