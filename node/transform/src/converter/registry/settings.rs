//! The keys of the registry converters, apart from those of the connection, which the node reads.

use super::SchemaFormat;
use crate::section::Section;

const CONNECTION_PREFIXES: [&str; 5] = ["basic.auth.", "bearer.auth.", "http.", "proxy.", "ssl."];
/// Keys that tune caches and retries, check what is checked for each record anyway, or belong to JsonConverter.
const WITHOUT_EFFECT: [&str; 11] = [
    "enhanced.avro.schema.support",
    "enhanced.protobuf.schema.support",
    "id.compatibility.strict",
    "latest.compatibility.strict",
    "max.retries",
    "max.schemas.per.subject",
    "retries.max.wait.ms",
    "retries.wait.ms",
    "schemas.cache.config",
    "schemas.cache.size",
    "schemas.enable",
];
/// Keys that would change the bytes or the schema, and so must not be ignored.
const UNSUPPORTED: [&str; 6] = [
    "context.name.strategy",
    "key.schema.id.serializer",
    "rule.executors",
    "use.latest.with.metadata",
    "use.schema.guid",
    "value.schema.id.serializer",
];

/// Returns the part of a key that follows its converter's prefix and `schema.registry.`, if the key concerns the
/// connection to a registry.
pub fn registry_connection_key(key: &str) -> Option<&str> {
    let name = key.strip_prefix("key.converter.").or_else(|| key.strip_prefix("value.converter."))?;
    let bare = name.strip_prefix("schema.registry.").unwrap_or(name);
    let is_known = ["schema.registry.url", "normalize.schemas"].contains(&name);
    (is_known || CONNECTION_PREFIXES.iter().any(|prefix| bare.starts_with(prefix))).then_some(bare)
}

/// Which schema a record is written with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Choice {
    Register,
    LookUp,
    Id(u32),
    Latest,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Subject {
    Topic,
    Record,
    TopicAndRecord,
    Fixed(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Settings {
    /// `key.converter` or `value.converter`.
    pub(crate) converter: &'static str,
    pub(crate) format: SchemaFormat,
    pub(crate) choice: Choice,
    pub(super) subject: Subject,
    pub(super) ignores_unknown_fields: bool,
    pub(super) scrubs_names: bool,
    pub(super) uses_defaults: bool,
    /// Avro: write the `connect.*` properties.
    pub(super) has_metadata: bool,
    /// Protobuf: the type to write.
    pub(super) message: Option<String>,
    pub(super) nullables: Nullables,
    /// JSON Schema: `json.fail.invalid.schema`, if it is set.
    pub(super) validates: Option<bool>,
    pub(super) allows_other_properties: bool,
    pub(super) has_numeric_decimals: bool,
}

/// The Protobuf form of an optional scalar.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Nullables {
    Optional,
    Wrapper,
    /// Null is read as zero.
    Plain,
}

impl Settings {
    /// Reads the keys. Errors are recorded in the section.
    pub(crate) fn read(section: &mut Section<'_>, converter: &'static str, format: SchemaFormat) -> Self {
        section.accept(|key| registry_connection_key(key).is_some());
        for name in WITHOUT_EFFECT {
            section.raw(name);
        }
        for name in UNSUPPORTED {
            if section.optional(name).is_some_and(|value| !value.is_empty()) {
                section.error(name, format!("Configuration {} is not supported", section.key(name)), "remove it");
            }
        }
        let is_protobuf = format == SchemaFormat::Protobuf;
        if is_protobuf && !section.flag("wrapper.for.raw.primitives", true) {
            section.invalid("wrapper.for.raw.primitives", "false", "only true is supported");
        }
        let nullables =
            match (section.flag("wrapper.for.nullables", false), section.flag("optional.for.nullables", true)) {
                (true, _) => Nullables::Wrapper,
                (false, true) => Nullables::Optional,
                (false, false) => Nullables::Plain,
            };
        let decimals = section.optional("decimal.format").unwrap_or_else(|| "BASE64".to_owned()).to_ascii_uppercase();
        if !["BASE64", "NUMERIC"].contains(&decimals.as_str()) {
            section.invalid("decimal.format", &decimals, "String must be one of (case insensitive): NUMERIC, BASE64");
        }
        Self {
            converter,
            format,
            choice: choice(section),
            subject: subject(section, converter),
            ignores_unknown_fields: section.choice("twinfeed.unknown.fields", &["fail", "ignore"], "fail")
                == Some("ignore"),
            scrubs_names: section.flag("scrub.invalid.names", false),
            uses_defaults: section.uses_defaults(),
            has_metadata: section.flag("connect.meta.data", true),
            message: is_protobuf.then(|| section.optional("twinfeed.message")).flatten(),
            nullables,
            validates: section.raw("json.fail.invalid.schema").map(|_| section.flag("json.fail.invalid.schema", false)),
            allows_other_properties: section.flag("object.additional.properties", true),
            has_numeric_decimals: decimals == "NUMERIC",
        }
    }

    /// Returns whether the schema is the user's, and not derived from the records.
    pub(crate) const fn has_given_schema(&self) -> bool {
        matches!(self.choice, Choice::Id(_) | Choice::Latest)
    }
}

fn choice(section: &mut Section<'_>) -> Choice {
    let registers = section.flag("auto.register.schemas", true);
    let is_latest = section.flag("use.latest.version", false);
    let id = section.optional("use.schema.id").filter(|id| id != "-1").and_then(|id| {
        let parsed = id.parse::<u32>().ok();
        if parsed.is_none() {
            section.invalid_type("use.schema.id", &id, "Not a number of type INT");
        }
        parsed
    });
    if registers && !section.is_sink && (is_latest || id.is_some()) {
        let key = section.key(if id.is_some() { "use.schema.id" } else { "use.latest.version" });
        section.findings.warn(key, "has no effect unless auto.register.schemas is false");
    }
    match id {
        _ if registers => Choice::Register,
        Some(id) => Choice::Id(id),
        None if is_latest => Choice::Latest,
        None => Choice::LookUp,
    }
}

fn subject(section: &mut Section<'_>, converter: &str) -> Subject {
    let names = ["key.subject.name.strategy", "value.subject.name.strategy"];
    let strategies = names.map(|name| section.optional(name));
    let own = usize::from(converter != "key.converter");
    let fixed = section.optional("twinfeed.subject").filter(|subject| !subject.is_empty());
    let strategy = strategies[own].as_deref().unwrap_or("TopicNameStrategy");
    let subject = match strategy.trim_start_matches("io.confluent.kafka.serializers.subject.") {
        "TopicNameStrategy" => Subject::Topic,
        "RecordNameStrategy" => Subject::Record,
        "TopicRecordNameStrategy" => Subject::TopicAndRecord,
        _ => {
            let why = "expected TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy";
            section.invalid(names[own], strategy, why);
            Subject::Topic
        }
    };
    fixed.map_or(subject, Subject::Fixed)
}
