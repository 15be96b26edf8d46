//! The compiled chain of transforms and converters that each message passes through.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;

use crate::{
    Failure, Fate, KeyError, Message, Record, Warning,
    compile::Compiler,
    converter::{self, Converter},
    data::Value,
    exception::{Exception, data},
    failure, json,
    predicates::Predicate,
    record::{Data, RecordPart, SourceRecord, plain},
    section::{Findings, Section},
    transforms::{Class, Transform},
};

const VALUE_FORMAT: &str = "twinfeed.value.format";
/// The configuration keys, and key prefixes, that define a chain.
const KEYS: [&str; 6] =
    ["transforms", "predicates", "key.converter", "value.converter", "header.converter", VALUE_FORMAT];

/// Returns true if `Chain::compile` reads the key `name`.
pub fn is_key(name: &str) -> bool {
    KEYS.iter().any(|key| name.strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.starts_with('.')))
}

/// One transform and the condition under which it applies.
#[derive(Clone)]
pub(crate) struct ChainStage {
    /// The configuration key of its type.
    pub(crate) key: String,
    pub(crate) class: &'static Class,
    /// None if the stage drops the record.
    pub(crate) transform: Option<Arc<dyn Transform>>,
    /// The predicate, and whether it is negated.
    pub(crate) predicate: Option<(Predicate, bool)>,
}

/// The transforms and converters of a connector. Compiled once per configuration, and cheap to clone.
#[derive(Clone)]
pub struct Chain {
    stages: Arc<[ChainStage]>,
    /// True if the payload is parsed as JSON.
    is_json: bool,
    /// True if a message that no transform changed is written verbatim, unless its value is null.
    keeps_untouched: bool,
    keys: Converter,
    values: Converter,
    headers: Converter,
    warnings: Arc<[Warning]>,
}

impl std::fmt::Debug for Chain {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.stages.iter().map(|stage| stage.class.name)).finish()
    }
}

impl Chain {
    /// Compiles the keys for which [`is_key`] is true, and ignores all others.
    ///
    /// # Errors
    /// One error for every invalid key, not only the first.
    pub fn compile(config: &BTreeMap<String, String>) -> Result<Self, Vec<KeyError>> {
        let mut compiler = Compiler { config, findings: Findings::default() };
        let stages = compiler.stages();
        let mut findings = compiler.findings;
        let format = Section::new(config, String::new(), &mut findings).choice(VALUE_FORMAT, &["text", "json"], "text");
        let is_json = format == Some("json");
        let default = if is_json { Converter::PLAIN_JSON } else { Converter::String };
        let keys = converter::read(config, "key.converter", Converter::String, &mut findings);
        let values = converter::read(config, "value.converter", default, &mut findings);
        let headers = converter::read(config, "header.converter", Converter::SimpleHeader, &mut findings);
        let (Some(keys), Some(values), Some(headers), true) = (keys, values, headers, findings.errors.is_empty())
        else {
            return Err(findings.errors);
        };
        if is_json || !warn_of_texts(&stages, &mut findings) {
            warn_of_java_text(&stages, &keys, &values, &mut findings);
        }
        let is_plain = matches!(values, Converter::String | Converter::ByteArray);
        let keeps_untouched = is_plain || !config.contains_key("value.converter");
        let (stages, warnings) = (stages.into(), findings.warnings.into());
        Ok(Self { stages, is_json, keeps_untouched, keys, values, headers, warnings })
    }

    /// Returns the warnings about settings that are valid but may not have the intended effect.
    pub fn warnings(&self) -> &[Warning] {
        &self.warnings
    }

    /// Returns true if the chain changes nothing, so that the payload can be written without calling `apply`.
    pub fn is_verbatim(&self) -> bool {
        self.stages.is_empty() && !self.is_json && self.keeps_untouched
    }

    /// Returns true if a record may be routed to a topic other than the connector's.
    pub fn routes(&self) -> bool {
        self.stages.iter().any(|stage| stage.class.is_router)
    }

    /// Returns true if a record's topic may depend on its timestamp.
    pub fn routes_by_time(&self) -> bool {
        self.stages.iter().any(|stage| stage.class.name.ends_with(".TimestampRouter"))
    }

    /// Returns the topics that records with this timestamp may be routed to, given the connector's topic `own`.
    pub fn topics(&self, own: &str, timestamp_ms: i64) -> BTreeSet<Arc<str>> {
        let mut topics: BTreeSet<Arc<str>> = [Arc::from(own)].into();
        for stage in self.stages.iter().filter(|stage| stage.class.is_router) {
            let Some(router) = &stage.transform else { continue };
            let mut next = BTreeSet::new();
            for topic in topics {
                let (payload, partition) = (Bytes::new(), None);
                let message = Message { topic: &topic, partition, timestamp_ms, is_text: true, payload: &payload };
                let mut record = SourceRecord::new(&message, plain(&message));
                // Without a record, only a predicate on the topic name can be evaluated.
                let applies = match &stage.predicate {
                    Some((predicate @ Predicate::TopicNameMatches(_), negate)) => {
                        Some(predicate.test(&record) != *negate)
                    }
                    Some(_) => None,
                    None => Some(true),
                };
                if applies != Some(true) {
                    next.insert(Arc::clone(&topic));
                }
                if applies != Some(false) && router.apply(&mut record).is_ok() {
                    next.insert(record.topic);
                }
            }
            topics = next;
        }
        topics
    }

    /// Returns true if a record may have a key.
    pub fn makes_keys(&self) -> bool {
        let makes = |name: &str| name.ends_with(".ValueToKey") || name.ends_with("$Key");
        self.stages.iter().any(|stage| makes(stage.class.name))
    }

    /// Returns true if a message may be filtered out.
    pub fn filters(&self) -> bool {
        self.stages.iter().any(|stage| stage.class.is_filter())
    }

    /// Returns what Kafka Connect would write for `message`.
    ///
    /// # Errors
    /// The exception with which Kafka Connect would fail its task.
    pub fn apply(&self, message: &Message<'_>) -> Result<Fate, Failure> {
        let value = self.read(message)?;
        let mut record = SourceRecord::new(message, value);
        for stage in &*self.stages {
            let applies = stage.predicate.as_ref().is_none_or(|(predicate, negate)| predicate.test(&record) != *negate);
            match &stage.transform {
                _ if !applies => {}
                None => return Ok(Fate::Filtered),
                Some(transform) => {
                    transform.apply(&mut record).map_err(failed(failure::Stage::Transformation, stage.class.name))?;
                }
            }
        }
        self.write(&record, message.payload).map(Fate::Written)
    }

    fn read(&self, message: &Message<'_>) -> Result<Data, Failure> {
        if !self.is_json {
            return Ok(plain(message));
        }
        let broken = || data("Converting byte[] to Kafka Connect data failed due to serialization error: ");
        let class = Converter::PLAIN_JSON.class();
        let value =
            json::read(message.payload).ok_or_else(broken).map_err(failed(failure::Stage::ValueConverter, class))?;
        Ok(Data::schemaless(value))
    }

    fn write(&self, record: &SourceRecord, payload: &Bytes) -> Result<Record, Failure> {
        let convert = |converter: &Converter, data: &Data, stage| {
            converter.convert(data.schema.as_deref(), &data.value).map_err(failed(stage, converter.class()))
        };
        let mut headers = Vec::with_capacity(record.headers.len());
        for header in &record.headers {
            let value = convert(&self.headers, &header.data, failure::Stage::HeaderConverter)?;
            headers.push((Arc::clone(&header.key), value));
        }
        let key = convert(&self.keys, record.get(RecordPart::Key), failure::Stage::KeyConverter)?;
        let value = if record.is_untouched && self.keeps_untouched && record.get(RecordPart::Value).value != Value::Null
        {
            Some(payload.clone())
        } else {
            convert(&self.values, record.get(RecordPart::Value), failure::Stage::ValueConverter)?
        };
        let (topic, partition, timestamp_ms) = (Arc::clone(&record.topic), record.partition, record.timestamp_ms);
        Ok(Record { topic, partition, key, value, headers, timestamp_ms })
    }
}

fn failed(stage: failure::Stage, class: &'static str) -> impl FnOnce(Exception) -> Failure {
    move |exception| Failure { stage, class, exception: exception.class, message: exception.message }
}

/// Warns about a transform that needs fields and so always fails on a text value. Returns true if there is one.
fn warn_of_texts(stages: &[ChainStage], findings: &mut Findings) -> bool {
    let is_hoist = |stage: &&ChainStage| stage.class.name.ends_with(".HoistField$Value");
    let mut before_hoist = stages.iter().take_while(|stage| !is_hoist(stage));
    let Some(stage) = before_hoist.find(|stage| stage.class.needs_fields && stage.class.is_of_value()) else {
        return false;
    };
    let name = stage.class.name;
    let message = format!("{name} fails on every message, because a text value has no fields; set {VALUE_FORMAT}=json");
    findings.warn(&*stage.key, message);
    true
}

/// Warns if a key or value ends up as a Map or Struct and is passed to StringConverter.
fn warn_of_java_text(stages: &[ChainStage], keys: &Converter, values: &Converter, findings: &mut Findings) {
    let is_object = |is_of_side: fn(&str) -> bool| {
        let makes_one = |stage: &&ChainStage| stage.class.needs_fields || stage.class.name.contains(".HoistField$");
        let last = stages.iter().rev().find(|stage| is_of_side(stage.class.name) && makes_one(stage));
        last.is_some_and(|stage| !stage.class.name.contains(".ExtractField$"))
    };
    let is_value = |name: &str| name.ends_with("$Value");
    let is_key = |name: &str| name.ends_with("$Key") || name.ends_with(".ValueToKey");
    let hint = "use org.apache.kafka.connect.json.JsonConverter with schemas.enable=false";
    if *values == Converter::String && is_object(is_value) {
        findings.warn("value.converter", format!("writes an object as Java prints it, like {{a=1}}; {hint}"));
    }
    if *keys == Converter::String && is_object(is_key) {
        let message = format!("writes an object as Java prints it, like {{a=1}}; add ExtractField$Key, or {hint}");
        findings.warn("key.converter", message);
    }
}
