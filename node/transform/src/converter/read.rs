//! Parsing of the converter class and its settings from a configuration.

use std::{collections::BTreeMap, sync::Arc};

use super::{Converter, json::Settings, read_schema::read_schema, typed::Typing};
use crate::{
    compile::Compiler,
    data::{Schema, Value},
    exception::{Exception, data},
    json::{Numbers, Reader},
    record::RecordPart,
    section::{Findings, Section},
};

/// All converters, with JsonConverter at its defaults.
const KNOWN: [Converter; 10] = [
    Converter::String,
    Converter::ByteArray,
    Converter::JSON,
    Converter::Boolean,
    Converter::Short,
    Converter::Integer,
    Converter::Long,
    Converter::Float,
    Converter::Double,
    Converter::SimpleHeader,
];
/// Substrings of the names of converters that need a schema registry.
const OF_REGISTRIES: [&str; 4] = ["avro", "protobuf", "jsonschema", "registry"];
const INSTEAD: &str = "use org.apache.kafka.connect.json.JsonConverter, which writes the schema into each record with \
                       schemas.enable=true, and none with false";

/// Returns the converter classes for keys and values.
pub(crate) fn classes() -> impl Iterator<Item = &'static str> {
    header_classes().filter(|class| *class != Converter::SimpleHeader.class())
}

/// Returns the converter classes for headers.
pub(crate) fn header_classes() -> impl Iterator<Item = &'static str> {
    KNOWN.into_iter().map(|converter| converter.class())
}

/// Returns true if `name` is the converter's simple class name, with or without its suffix.
fn is_alias(converter: &Converter, name: &str) -> bool {
    let simple = converter.class().rsplit('.').next().unwrap_or_default();
    let suffix = if *converter == Converter::SimpleHeader { "HeaderConverter" } else { "Converter" };
    simple == name || simple.strip_suffix(suffix) == Some(name)
}

/// Reads the converter configured under `key`, or `default` if there is none. Returns None after recording an error.
pub(crate) fn read(compiler: &mut Compiler<'_>, key: &'static str, default: Converter) -> Option<Converter> {
    let (config, findings) = (compiler.config, &mut compiler.findings);
    let name = config.get(key).map(|name| name.trim());
    let named = |name: &str| KNOWN.into_iter().find(|known| known.class() == name || is_alias(known, name));
    let converter = match name {
        None => default,
        Some(name) => match named(name) {
            Some(Converter::SimpleHeader) if key != "header.converter" => {
                let class = Converter::SimpleHeader.class();
                let message = format!("Class class {class} does not implement the Converter interface");
                Section::new(config, String::new(), findings).error(
                    key,
                    message,
                    "it can be used only as header.converter",
                );
                return None;
            }
            Some(converter) => converter,
            None => {
                refuse(config, key, name, findings);
                return None;
            }
        },
    };
    let mut section = compiler.section(format!("{key}."));
    for without_effect in ["converter.type", "plugin.version"] {
        section.raw(without_effect);
    }
    let converter = match converter {
        Converter::Json(settings) => Converter::Json(read_json(&mut section, &settings)?),
        Converter::String => {
            let encoding = section.optional("converter.encoding").unwrap_or_else(|| "UTF-8".to_owned());
            if !["utf-8", "utf8"].contains(&encoding.to_ascii_lowercase().as_str()) {
                section.error(
                    "converter.encoding",
                    format!("Only UTF-8 is supported for text, not {encoding}"),
                    "remove it",
                );
                return None;
            }
            Converter::String
        }
        other => other,
    };
    section.warn_of_unknown(converter.class());
    Some(converter)
}

fn refuse(config: &BTreeMap<String, String>, key: &'static str, name: &str, findings: &mut Findings) {
    let mut section = Section::new(config, String::new(), findings);
    if OF_REGISTRIES.iter().any(|part| name.to_ascii_lowercase().contains(part)) {
        let message = format!("{name} is not supported: it needs a schema registry, which Twinfeed does not use");
        section.error(key, message, INSTEAD);
    } else {
        let message = format!("Invalid value {name} for configuration {key}: Class {name} could not be found.");
        section.error(key, message, "only Apache Kafka's built-in converters are available");
    }
}

fn read_json(section: &mut Section<'_>, default: &Settings) -> Option<Settings> {
    section.raw("schemas.cache.size");
    let uses_defaults = section.flag("replace.null.with.default", true);
    let content = section.optional("schema.content");
    if content.is_some() && !section.is_sink {
        let key = section.key("schema.content");
        section.findings.warn(key, "has no effect: Connect uses it in sinks only");
    }
    let has_schemas = section.flag("schemas.enable", default.has_schemas);
    let format = section.optional("decimal.format").unwrap_or_else(|| "BASE64".to_owned());
    let is_numeric = format.eq_ignore_ascii_case("NUMERIC");
    if !is_numeric && !format.eq_ignore_ascii_case("BASE64") {
        section.invalid("decimal.format", &format, "String must be one of (case insensitive): NUMERIC, BASE64");
        return None;
    }
    let mut schema_content = None;
    if let Some(text) = content.filter(|text| section.is_sink && !text.is_empty()) {
        if !has_schemas {
            let key = section.key("schema.content");
            section.findings.warn(key, "has no effect unless schemas.enable is true");
        }
        match read_content(&text, uses_defaults) {
            Ok(schema) => schema_content = schema,
            Err(exception) => {
                let hint = "give a schema in the form that JsonConverter writes in the member \"schema\"";
                section.error("schema.content", exception.message, hint);
                return None;
            }
        }
    }
    let detects = default.detects.filter(|_| section.raw("schemas.enable").is_none() && schema_content.is_none());
    Some(Settings { has_schemas, detects, is_numeric, uses_defaults, schema_content })
}

fn read_content(text: &str, uses_defaults: bool) -> Result<Option<Arc<Schema>>, Exception> {
    match Reader::new(text.as_bytes(), Numbers::Decimal).and_then(|mut reader| reader.document()) {
        None => Err(data("Failed to parse schema in converter config due to serialization error: ")),
        Some(Value::Null) => Ok(None),
        Some(json) => Ok(Some(Arc::new(read_schema(&json, &mut Typing::new(uses_defaults, text.len()))?))),
    }
}

impl Converter {
    /// JsonConverter at its defaults.
    pub(crate) const JSON: Self = Self::Json(Settings {
        has_schemas: true,
        detects: None,
        is_numeric: false,
        uses_defaults: true,
        schema_content: None,
    });
    /// The default converter of a sink, whose topics may hold a feed's messages or a source's envelopes.
    pub(crate) const fn detecting(part: RecordPart) -> Self {
        Self::Json(Settings {
            has_schemas: true,
            detects: Some(part),
            is_numeric: false,
            uses_defaults: true,
            schema_content: None,
        })
    }
    /// The default converter for changed values when the payload is JSON.
    pub(crate) const PLAIN_JSON: Self = Self::Json(Settings {
        has_schemas: false,
        detects: None,
        is_numeric: false,
        uses_defaults: true,
        schema_content: None,
    });
}
