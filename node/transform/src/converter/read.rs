//! Parsing of the converter class and its settings from a configuration.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    Converter,
    json::Settings,
    read_schema::read_schema,
    registry::{self, SchemaFormat},
    typed::Typing,
};
use crate::{
    compile::Compiler,
    data::{Schema, Value},
    exception::{Exception, data},
    json::{Numbers, Reader},
    record::RecordPart,
    section::{Findings, Section},
};

/// Apache Kafka's converters, with JsonConverter at its defaults.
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

/// Returns the converter classes for keys and values.
pub(crate) fn classes() -> impl Iterator<Item = &'static str> {
    let own = header_classes().filter(|class| *class != Converter::SimpleHeader.class());
    own.chain(SchemaFormat::ALL.map(SchemaFormat::class))
}

/// Returns the converter classes for headers.
pub(crate) fn header_classes() -> impl Iterator<Item = &'static str> {
    KNOWN.into_iter().map(|converter| converter.class())
}

/// Returns true if `name` is the class's full name, or its simple name with or without its suffix.
fn is_named(class: &str, name: &str) -> bool {
    let simple = class.rsplit('.').next().unwrap_or_default();
    let suffix = if class == Converter::SimpleHeader.class() { "HeaderConverter" } else { "Converter" };
    class == name || simple == name || simple.strip_suffix(suffix) == Some(name)
}

/// Reads the converter configured under `key`, or `default` if there is none. Returns None after recording an error.
pub(crate) fn read(compiler: &mut Compiler<'_>, key: &'static str, default: Converter) -> Option<Converter> {
    let name = compiler.config.get(key).map(|name| name.trim());
    let format = SchemaFormat::ALL.into_iter().find(|format| name.is_some_and(|name| is_named(format.class(), name)));
    if let Some(format) = format.filter(|_| key != "header.converter") {
        let mut section = section(compiler, key);
        let settings = registry::Settings::read(&mut section, key, format);
        section.warn_of_unknown(format.class());
        return Some(Converter::Registry(settings));
    }
    let config = compiler.config;
    let findings = &mut compiler.findings;
    let named = |name: &str| KNOWN.into_iter().find(|known| is_named(known.class(), name));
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
    let mut section = section(compiler, key);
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

fn section<'a>(compiler: &'a mut Compiler<'_>, key: &str) -> Section<'a> {
    let mut section = compiler.section(format!("{key}."));
    for without_effect in ["converter.type", "plugin.version"] {
        section.raw(without_effect);
    }
    section
}

fn refuse(config: &BTreeMap<String, String>, key: &'static str, name: &str, findings: &mut Findings) {
    let message = format!("Invalid value {name} for configuration {key}: Class {name} could not be found.");
    let hint = "there are Apache Kafka's converters, such as JsonConverter, and for keys and values Confluent's for Avro, \
                Protobuf and JSON Schema";
    Section::new(config, String::new(), findings).error(key, message, hint);
}

fn read_json(section: &mut Section<'_>, default: &Settings) -> Option<Settings> {
    section.raw("schemas.cache.size");
    let uses_defaults = section.uses_defaults();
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
