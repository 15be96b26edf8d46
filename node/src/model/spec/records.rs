//! How messages become records: transforms, predicates and converters, which a crate of their own checks, and what becomes of a
//! message that they fail with.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use twinfeed_transform::{Chain, KeyError, is_key};

use super::{FieldError, Reader, TopicSpec, Warning, check_topic_name};
use crate::model::{calendar::Calendar, connector::Config, message_match::Pointer, spec_keys as keys};

/// Values that choose a topic, at most.
const TOPICS_MAX: usize = 1_000;

/// What a record is made by.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RecordSpec {
    /// The keys of transforms, predicates and converters. Empty: a message is written as it came.
    pub conversion: Config,
    /// A message that cannot be converted is left out instead of keeping the stream from writing.
    pub tolerates_failures: bool,
    /// What is said of such a message may quote it.
    pub quotes_messages: bool,
    /// The connector's topic as transforms see it; they may send all records to another.
    pub input_topic: String,
    /// Topics besides the connector's own that records may go to.
    pub other_topics: Vec<String>,
    /// Where a message goes that is tolerated.
    pub dead_letters: Option<DeadLetterSpec>,
    /// Messages choose their topic.
    pub topics: Option<TopicsByValue>,
    /// Where a message says when it happened.
    pub timestamp: Option<Pointer>,
    /// The topic that is told what is missing.
    pub gap_topic: Option<String>,
}

/// Topics by what a message says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicsByValue {
    pub field: Pointer,
    pub topics: BTreeMap<String, Arc<str>>,
}

/// A dead letter queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetterSpec {
    pub topic: String,
    /// Headers say what was wrong.
    pub has_context: bool,
}

impl RecordSpec {
    /// None: messages are written as they came, all to one topic. The configuration was checked when it was accepted.
    pub fn chain(&self) -> Option<Chain> {
        let is_more = self.topics.is_some() || self.timestamp.is_some() || self.gap_topic.is_some();
        Chain::compile(&self.conversion).ok().filter(|chain| is_more || !chain.is_verbatim())
    }

    /// Where topics follow the time. These are not among `other_topics`.
    pub fn calendar(&self) -> Option<Calendar> {
        Calendar::new(self.chain().filter(Chain::routes_by_time)?, self.inputs())
    }

    fn inputs(&self) -> BTreeSet<String> {
        let chosen = self.topics.iter().flat_map(|by| by.topics.values()).map(ToString::to_string);
        chosen.chain([self.input_topic.clone()]).collect()
    }
}

impl Reader<'_> {
    /// Also says where records go, if transforms send all of them to another topic.
    pub(super) fn records(&mut self, topic: &mut TopicSpec) -> RecordSpec {
        let conversion = self.config.iter().filter(|(key, _)| is_key(key));
        let mut spec = RecordSpec {
            conversion: conversion.map(|(key, value)| (key.clone(), value.clone())).collect(),
            tolerates_failures: self.text(keys::ERRORS_TOLERANCE).as_deref() == Some("all"),
            quotes_messages: self.flag(keys::ERRORS_LOG_MESSAGES),
            input_topic: topic.name.clone(),
            topics: self.topics_by_value(),
            timestamp: self.pointer(keys::TIMESTAMP_FIELD),
            ..RecordSpec::default()
        };
        self.route(&mut spec, topic);
        spec.dead_letters = self.dead_letters(&spec, topic);
        spec.other_topics.extend(spec.dead_letters.iter().map(|letters| letters.topic.clone()));
        spec.gap_topic = self.topic_beside(keys::GAP_TOPIC, &spec, topic);
        spec.other_topics.extend(spec.gap_topic.clone());
        spec
    }

    fn topics_by_value(&mut self) -> Option<TopicsByValue> {
        let (field, values) = (self.pointer(keys::TOPIC_FIELD), self.present(keys::TOPIC_VALUES));
        match (self.present(keys::TOPIC_FIELD).is_some(), values.is_some()) {
            (true, false) => self.lacks(keys::TOPIC_FIELD, keys::TOPIC_VALUES),
            (false, true) => self.lacks(keys::TOPIC_VALUES, keys::TOPIC_FIELD),
            _ => {}
        }
        let Ok(topics) = serde_json::from_str::<BTreeMap<String, Arc<str>>>(&values?) else {
            let message = format!("Invalid value for configuration {}: Not a JSON object of texts", keys::TOPIC_VALUES);
            self.error(keys::TOPIC_VALUES, message, r#"for example {"BTCUSDT":"trades-btc"}"#);
            return None;
        };
        if topics.len() > TOPICS_MAX {
            let message = format!("More than {TOPICS_MAX} values in configuration {}", keys::TOPIC_VALUES);
            self.error(keys::TOPIC_VALUES, message, "a takeover reads the ends of all topics: use more connectors");
        }
        Some(TopicsByValue { field: field?, topics })
    }

    fn route(&mut self, spec: &mut RecordSpec, topic: &mut TopicSpec) {
        let chain = match Chain::compile(&spec.conversion) {
            Ok(chain) => chain,
            Err(errors) => {
                let error = |error: KeyError| FieldError { key: error.key, message: error.message, hint: error.hint };
                return self.errors.extend(errors.into_iter().map(error));
            }
        };
        let warning = |it: &twinfeed_transform::Warning| Warning { key: it.key.clone(), message: it.message.clone() };
        self.warnings.extend(chain.warnings().iter().map(warning));
        let topics: BTreeSet<_> = spec.inputs().iter().flat_map(|topic| chain.topics(topic, 0)).collect();
        let bad = topics.iter().find_map(|topic| Some((topic, check_topic_name(topic).err()?)));
        if let Some((routed, why)) = bad.filter(|_| check_topic_name(&topic.name).is_ok()) {
            return self.error(keys::TRANSFORMS, format!("Records would go to topic {routed:?}: {why}"), "");
        }
        // Its own topic stays, for a standby to be connected to while the next one is not there yet.
        if chain.routes_by_time() {
            if spec.calendar().is_none() {
                let message = "Configuration transforms cannot be accepted: TimestampRouter would begin a new topic more than once a minute";
                self.error(keys::TRANSFORMS, message, "take seconds and milliseconds out of timestamp.format");
            }
            return;
        }
        // A topic that nothing goes to is not made.
        if let Some(first) = topics.first().filter(|_| !topics.contains(topic.name.as_str())) {
            topic.name = first.to_string();
        }
        let others = topics.iter().filter(|other| ***other != *topic.name);
        spec.other_topics = others.map(ToString::to_string).collect();
    }

    fn dead_letters(&mut self, spec: &RecordSpec, own: &TopicSpec) -> Option<DeadLetterSpec> {
        let has_context = self.flag(keys::DEAD_LETTER_HEADERS);
        let key = keys::DEAD_LETTER_TOPIC;
        let topic = self.topic_beside(key, spec, own)?;
        if !spec.tolerates_failures {
            self.warn(key, "nothing goes there, as errors.tolerance is none: it needs errors.tolerance=all");
            return None;
        }
        Some(DeadLetterSpec { topic, has_context })
    }

    /// A topic for what is no record of the feed.
    fn topic_beside(&mut self, key: &str, spec: &RecordSpec, own: &TopicSpec) -> Option<String> {
        let topic = self.present(key)?;
        if let Err(why) = check_topic_name(&topic) {
            self.invalid(key, &topic, why, "1 to 249 of a-z A-Z 0-9 . _ -");
        } else if topic == own.name || spec.other_topics.contains(&topic) {
            self.invalid(key, &topic, "the connector writes its records there", "name another topic");
        }
        Some(topic)
    }
}
