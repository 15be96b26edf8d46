//! How messages become records: transforms, predicates and converters, which their own crate validates, and the handling
//! of messages on which they fail.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use twinfeed_transform::{Chain, is_key};

use super::{ConfigReader, TopicSpec, check_topic_name};
use crate::{calendar::TopicCalendar, connector::Config, message_match::Pointer, spec_keys as keys};

/// Maximum number of entries in `twinfeed.topic.values`.
const TOPICS_MAX: usize = 1_000;

/// The settings for building records.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RecordSpec {
    /// The keys of transforms, predicates and converters. Empty: messages are written unchanged.
    pub conversion: Config,
    /// A message that cannot be converted is skipped instead of stopping the stream.
    pub tolerates_failures: bool,
    /// Errors about such a message may quote it.
    pub quotes_messages: bool,
    /// The connector's topic as transforms see it; they may send all records to another.
    pub input_topic: String,
    /// Topics besides the connector's own that records may go to.
    pub other_topics: Vec<String>,
    /// The destination of skipped messages.
    pub dead_letters: Option<DeadLetterSpec>,
    /// Routing by message content.
    pub topics: Option<TopicsByValue>,
    /// The field that holds a message's event time.
    pub timestamp: Option<Pointer>,
    /// The topic that receives gap reports.
    pub gap_topic: Option<String>,
}

/// A mapping from the value of a message field to a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicsByValue {
    pub field: Pointer,
    pub topics: BTreeMap<String, Arc<str>>,
}

/// A dead letter queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetterSpec {
    pub topic: String,
    /// Add headers that describe the error.
    pub has_context: bool,
}

impl RecordSpec {
    /// Returns None if messages are written unchanged to one topic. The configuration was validated when it was accepted.
    pub fn chain(&self) -> Option<Chain> {
        let is_more = self.topics.is_some() || self.timestamp.is_some() || self.gap_topic.is_some();
        Chain::compile(&self.conversion).ok().filter(|chain| is_more || !chain.is_verbatim())
    }

    /// Returns whether transforms may give records a key.
    pub fn has_keys(&self) -> bool {
        self.chain().is_some_and(|chain| chain.makes_keys())
    }

    /// Returns the calendar if records are routed by time. Its topics are not in `other_topics`.
    pub fn calendar(&self) -> Option<TopicCalendar> {
        TopicCalendar::new(self.chain().filter(Chain::routes_by_time)?, self.inputs())
    }

    fn inputs(&self) -> BTreeSet<String> {
        let chosen = self.topics.iter().flat_map(|by| by.topics.values()).map(ToString::to_string);
        chosen.chain([self.input_topic.clone()]).collect()
    }
}

impl ConfigReader<'_> {
    /// Also updates `topic` if transforms route all records to another topic.
    pub(super) fn records(&mut self, topic: &mut TopicSpec) -> RecordSpec {
        let conversion = self.config.iter().filter(|(key, _)| is_key(key));
        let mut spec = RecordSpec {
            conversion: conversion.map(|(key, value)| (key.clone(), value.clone())).collect(),
            input_topic: topic.name.clone(),
            topics: self.topics_by_value(),
            timestamp: self.pointer(keys::TIMESTAMP_FIELD),
            ..RecordSpec::default()
        };
        self.route(&mut spec, topic);
        let policy = self.error_policy(|name| conflict_with_records(name, &spec, topic));
        spec.tolerates_failures = policy.is_tolerant;
        spec.quotes_messages = policy.quotes_records;
        spec.dead_letters =
            policy.dead_letter_topic.map(|topic| DeadLetterSpec { topic, has_context: policy.has_context_headers });
        spec.other_topics.extend(spec.dead_letters.iter().map(|letters| letters.topic.clone()));
        spec.gap_topic = self.side_topic(keys::GAP_TOPIC, |name| conflict_with_records(name, &spec, topic));
        spec.other_topics.extend(spec.gap_topic.clone());
        self.check_heartbeat();
        self.check_symbol_gaps();
        spec
    }

    fn topics_by_value(&mut self) -> Option<TopicsByValue> {
        let field = self.pointer(keys::TOPIC_FIELD);
        let values = self.text(keys::TOPIC_VALUES);
        match (self.text(keys::TOPIC_FIELD).is_some(), values.is_some()) {
            (true, false) => self.lacks(keys::TOPIC_FIELD, keys::TOPIC_VALUES),
            (false, true) => self.lacks(keys::TOPIC_VALUES, keys::TOPIC_FIELD),
            _ => {}
        }
        let Ok(topics) = serde_json::from_str::<BTreeMap<String, Arc<str>>>(&values?) else {
            let message =
                format!("Invalid value for configuration {}: Not a JSON object of strings", keys::TOPIC_VALUES);
            self.error(keys::TOPIC_VALUES, message, r#"for example {"BTCUSDT":"trades-btc"}"#);
            return None;
        };
        if topics.len() > TOPICS_MAX {
            let message = format!("More than {TOPICS_MAX} values in configuration {}", keys::TOPIC_VALUES);
            self.error(
                keys::TOPIC_VALUES,
                message,
                "split them across several connectors: a takeover reads the end of every topic",
            );
        }
        Some(TopicsByValue { field: field?, topics })
    }

    fn route(&mut self, spec: &mut RecordSpec, topic: &mut TopicSpec) {
        let chain = match Chain::compile(&spec.conversion) {
            Ok(chain) => chain,
            Err(errors) => return self.keys.errors.extend(errors),
        };
        self.keys.warnings.extend_from_slice(chain.warnings());
        self.check_registries(&chain);
        let topics: BTreeSet<_> = spec.inputs().iter().flat_map(|topic| chain.topics(topic, 0)).collect();
        let bad = topics.iter().find_map(|topic| Some((topic, check_topic_name(topic).err()?)));
        if let Some((routed, why)) = bad.filter(|_| check_topic_name(&topic.name).is_ok()) {
            return self.error(keys::TRANSFORMS, format!("Records would go to topic {routed:?}: {why}"), "");
        }
        // The connector's own topic stays, so that a standby has one to connect to before the next one exists.
        if chain.routes_by_time() {
            if spec.calendar().is_none() {
                let message = "Configuration transforms cannot be accepted: TimestampRouter would start a new topic more than once a minute";
                self.error(keys::TRANSFORMS, message, "remove seconds and milliseconds from timestamp.format");
            }
            return;
        }
        // A topic that gets no records is not created.
        if let Some(first) = topics.first().filter(|_| !topics.contains(topic.name.as_str())) {
            topic.name = first.to_string();
        }
        let others = topics.iter().filter(|other| ***other != *topic.name);
        spec.other_topics = others.map(ToString::to_string).collect();
    }
}

/// Returns why `topic` cannot take anything else, if the stream writes its records there.
fn conflict_with_records(topic: &str, spec: &RecordSpec, own: &TopicSpec) -> Option<&'static str> {
    let is_written = topic == own.name || spec.other_topics.iter().any(|other| other == topic);
    is_written.then_some("the connector writes its records there")
}
