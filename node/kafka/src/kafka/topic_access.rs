//! Decides which topics a connector may read and write, by the node keys `topics.read` and `topics.write`. Pure.

use std::str::FromStr;

use twinfeed_connectors::{Connector, TopicKey};
use twinfeed_model::{
    access::Pattern,
    connector::Config,
    framework_keys::{OFFSETS_TOPIC, TOPICS},
    spec::{ConnectorSpec, FieldError, TaskSpec, TopicSelection},
    spec_keys::{DEAD_LETTER_TOPIC, GAP_TOPIC, KAFKA_TOPIC, TOPIC_VALUES, TRANSFORMS},
};

/// How the topics begin that hold the state of all teams. No `*` in a rule matches them.
const INTERNAL_PREFIXES: [&str; 3] = ["twinfeed-checkpoints-", "twinfeed-offsets-", "__"];

/// `connectors=topics`.
#[derive(Debug, Clone)]
pub struct TopicRule {
    connectors: Pattern,
    /// Each has one alternative.
    topics: Vec<Pattern>,
}

impl FromStr for TopicRule {
    type Err = String;

    fn from_str(rule: &str) -> Result<Self, String> {
        let Some((connectors, topics)) = rule.rsplit_once('=').filter(|(names, _)| !names.trim().is_empty()) else {
            return Err(format!("`{rule}` is not a rule of connectors and their topics, such as team-a-*=team-a.*"));
        };
        let topics = topics.split(',').map(str::trim).filter(|topic| !topic.is_empty());
        let is_legal = |letter: char| letter.is_ascii_alphanumeric() || "._-*".contains(letter);
        match topics.clone().find(|topic| !topic.chars().all(is_legal)) {
            Some(topic) => Err(format!("`{topic}` matches no topic; use only a-z A-Z 0-9 . _ - and * for any text")),
            None => Ok(Self { connectors: Pattern::new(connectors), topics: topics.map(Pattern::new).collect() }),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicUse {
    Read,
    Write,
}

/// The rules of a node. A connector that no rule of either list names may use every topic.
#[derive(Debug, Clone, Default)]
pub struct TopicAccess {
    pub read: Vec<TopicRule>,
    pub write: Vec<TopicRule>,
}

impl TopicAccess {
    pub fn allows(&self, connector: &str, usage: TopicUse, topic: &str) -> bool {
        let is_internal = INTERNAL_PREFIXES.iter().any(|prefix| topic.starts_with(prefix));
        self.allows_any(connector, usage, |it| if is_internal { it.as_str() == topic } else { it.matches(topic) })
    }

    /// Like [`Self::allows`], with the reason for a refusal.
    pub fn check(&self, connector: &str, usage: TopicUse, topic: &str) -> Result<(), String> {
        if self.allows(connector, usage, topic) { Ok(()) } else { Err(refusal(connector, usage, topic)) }
    }

    /// Returns an error for each topic of a stream that is not allowed. Of time-based topics, it checks the current ones.
    pub fn stream_errors(&self, spec: &ConnectorSpec, now_ms: u64) -> Vec<FieldError> {
        let records = &spec.records;
        let key = |topic: &str| match () {
            () if topic == records.input_topic => KAFKA_TOPIC,
            () if records.dead_letters.as_ref().is_some_and(|letters| letters.topic == topic) => DEAD_LETTER_TOPIC,
            () if records.gap_topic.as_deref() == Some(topic) => GAP_TOPIC,
            () if records.topics.iter().flat_map(|by| by.topics.values()).any(|it| **it == *topic) => TOPIC_VALUES,
            () => TRANSFORMS,
        };
        let dated = records.calendar().map(|calendar| calendar.at(now_ms)).unwrap_or_default();
        let topics = [&spec.topic.name].into_iter().chain(&records.other_topics).chain(&dated);
        let refused = topics.filter(|topic| !self.allows(&spec.name, TopicUse::Write, topic));
        refused.map(|topic| field_error(key(topic), &spec.name, TopicUse::Write, topic)).collect()
    }

    /// Returns an error for each topic that a task's configuration determines, and that is not allowed. The task itself
    /// checks those that depend on its tables, or on the topics that exist.
    pub fn task_errors(&self, name: &str, config: &Config, spec: &TaskSpec, now_ms: u64) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let mut check = |key: &str, usage, topic: &str| {
            errors.extend((!self.allows(name, usage, topic)).then(|| field_error(key, name, usage, topic)));
        };
        if let TopicSelection::Names(names) = &spec.topics {
            names.iter().for_each(|topic| check(TOPICS.name, TopicUse::Read, topic));
        }
        spec.errors.dead_letter_topic.iter().for_each(|topic| check(DEAD_LETTER_TOPIC, TopicUse::Write, topic));
        spec.offsets_topic.iter().for_each(|topic| check(OFFSETS_TOPIC.name, TopicUse::Write, topic));
        let Connector::Source(source) = &spec.connector else { return errors };
        let Some(TopicKey { key, is_prefix }) = source.topic_key() else { return errors };
        let value = config.get(key).map_or("", |value| value.trim());
        if !is_prefix {
            for topic in spec.chain.topics(value, now_ms as i64) {
                check(if *topic == *value { key } else { TRANSFORMS }, TopicUse::Write, &topic);
            }
        } else if !spec.chain.routes() && !self.allows_any(name, TopicUse::Write, |it| may_begin_with(it, value)) {
            errors.push(field_error(key, name, TopicUse::Write, &format!("{value}*")));
        }
        errors
    }

    fn allows_any(&self, connector: &str, usage: TopicUse, fits: impl Fn(&Pattern) -> bool) -> bool {
        let applies = |rule: &&TopicRule| rule.connectors.matches(connector);
        let rules = if usage == TopicUse::Read { &self.read } else { &self.write };
        !self.read.iter().chain(&self.write).any(|rule| applies(&rule))
            || rules.iter().filter(applies).flat_map(|rule| &rule.topics).any(fits)
    }
}

/// Returns whether a pattern matches some text with this prefix.
fn may_begin_with(pattern: &Pattern, prefix: &str) -> bool {
    let text = pattern.as_str();
    pattern.is_everything()
        || text.starts_with(prefix)
        || text.split_once('*').is_some_and(|it| prefix.starts_with(it.0))
}

fn refusal(connector: &str, usage: TopicUse, topic: &str) -> String {
    let (key, verb) = if usage == TopicUse::Read { ("topics.read", "read") } else { ("topics.write", "write to") };
    format!("the node key {key} does not allow connector {connector} to {verb} topic {topic}")
}

fn field_error(key: &str, connector: &str, usage: TopicUse, topic: &str) -> FieldError {
    let message = format!("Invalid value for configuration {key}: {}", refusal(connector, usage, topic));
    FieldError { key: key.to_owned(), message, hint: "use another topic, or ask the cluster's operator".to_owned() }
}

#[cfg(test)]
mod tests {
    use super::{TopicUse::*, *};

    #[test]
    fn a_connector_that_a_rule_names_may_use_only_the_topics_of_its_rules() {
        let rules = |rules: &[&str]| rules.iter().map(|rule| rule.parse().unwrap()).collect();
        let access = TopicAccess {
            read: rules(&["a-* = a.*, prices,", "all=*,twinfeed-offsets-own"]),
            write: rules(&["a-*,b=a.*", "a-1=extra", "none="]),
        };
        for (connector, usage, topic, is_allowed) in [
            ("a-1", Read, "prices", true),
            ("a-1", Write, "prices", false),
            ("a-1", Read, "ab", false),
            ("a-1", Write, "extra", true),
            ("a-2", Write, "extra", false),
            ("b", Read, "a.x", false),
            ("none", Write, "a.x", false),
            ("all", Read, "a.x", true),
            ("all", Read, "twinfeed-checkpoints-1", false),
            ("all", Read, "twinfeed-offsets-own", true),
            ("other", Write, "twinfeed-offsets-prod", true),
        ] {
            assert_eq!(access.allows(connector, usage, topic), is_allowed, "{connector} {usage:?} {topic}");
        }
        for bad in ["a", "=a", "a=b c", r"a=b\..+"] {
            assert!(bad.parse::<TopicRule>().is_err(), "{bad}");
        }
    }
}
