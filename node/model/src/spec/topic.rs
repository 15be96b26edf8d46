//! The target topic, and the settings for creating missing topics, from Kafka Connect's `topic.creation.*` keys.

use std::collections::BTreeMap;

use twinfeed_config::{Key, nearest};
use twinfeed_transform::JavaRegex;

use super::{ConfigReader, RecordSpec};
use crate::{classes::stream_key, foreign_keys::foreign_key, framework_keys as framework, spec_keys as keys};

/// The group of topics that are in no other group.
const DEFAULT_GROUP: &str = "default";
/// Suffixes of a group's keys, other than Kafka's topic settings.
const INCLUDE: &str = "include";
const EXCLUDE: &str = "exclude";
const PARTITIONS: &str = "partitions";
const REPLICATION_FACTOR: &str = "replication.factor";

/// The topic settings that Kafka accepts. Any other would be refused only when the topic is created, long after the
/// configuration was submitted.
const TOPIC_SETTINGS: [&str; 36] = [
    "cleanup.policy",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "delete.retention.ms",
    "file.delete.delay.ms",
    "flush.messages",
    "flush.ms",
    "follower.replication.throttled.replicas",
    "index.interval.bytes",
    "leader.replication.throttled.replicas",
    "local.retention.bytes",
    "local.retention.ms",
    "max.compaction.lag.ms",
    MAX_MESSAGE_BYTES,
    "message.downconversion.enable",
    "message.format.version",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.difference.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "min.insync.replicas",
    "preallocate",
    "remote.log.copy.disable",
    "remote.log.delete.on.disable",
    "remote.storage.enable",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.index.bytes",
    "segment.jitter.ms",
    "segment.ms",
    "unclean.leader.election.enable",
];
/// The topic's limit of a batch of records, and so of a record.
const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
/// Allowance for the size of a record and its batch beyond the message: headers, framing, and headroom for both.
const RECORD_OVERHEAD_BYTES: u64 = 64 * 1024;
/// Kafka's default for `max.message.bytes`. Batches of small messages need it, however low the message limit is.
const TOPIC_BYTES_DEFAULT: u64 = 1_048_588;

/// The target topic and how missing topics are created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSpec {
    pub name: String,
    /// Create topics that are missing.
    pub create: bool,
    /// In matching order: the first group that includes a topic applies.
    pub groups: Vec<TopicGroup>,
    /// For topics that are in no group.
    pub default: TopicSettings,
}

/// Topics that are created with the same settings (KIP-158).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicGroup {
    pub name: String,
    pub include: JavaRegex,
    pub exclude: JavaRegex,
    pub settings: TopicSettings,
}

/// The settings for creating a topic.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TopicSettings {
    /// None: the broker's default.
    pub partitions: Option<i32>,
    /// None: the broker's default.
    pub replication_factor: Option<i16>,
    /// Further Kafka topic settings.
    pub properties: BTreeMap<String, String>,
}

impl TopicSpec {
    /// Returns a topic that is created with the brokers' defaults if it is missing.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), create: true, groups: Vec::new(), default: TopicSettings::default() }
    }

    /// Returns the name of this topic's group and its settings.
    pub fn settings(&self, topic: &str) -> (&str, &TopicSettings) {
        let is_in = |group: &&TopicGroup| group.include.is_match(topic) && !group.exclude.is_match(topic);
        let group = self.groups.iter().find(is_in);
        group.map_or((DEFAULT_GROUP, &self.default), |group| (&group.name, &group.settings))
    }
}

impl TopicSettings {
    /// Returns the settings for a new topic: the connector's, plus a `max.message.bytes` that fits the largest message
    /// unless the connector sets one.
    pub fn creation_properties(&self, message_bytes_max: usize) -> BTreeMap<String, String> {
        let mut properties = self.properties.clone();
        let fits = (message_bytes_max as u64).saturating_add(RECORD_OVERHEAD_BYTES).max(TOPIC_BYTES_DEFAULT);
        properties.entry(MAX_MESSAGE_BYTES.to_owned()).or_insert_with(|| fits.to_string());
        properties
    }
}

impl ConfigReader<'_> {
    pub(super) fn topic(&mut self) -> TopicSpec {
        let name = self.required(keys::KAFKA_TOPIC);
        if let Some(Err(why)) = name.as_deref().map(check_topic_name) {
            let shown = name.as_deref().unwrap_or_default();
            self.invalid(keys::KAFKA_TOPIC, shown, why, "use 1 to 249 characters of a-z A-Z 0-9 . _ -");
        }
        self.topic_creation(name.unwrap_or_default())
    }

    /// Reads `topic.creation.*`.
    pub(super) fn topic_creation(&mut self, name: String) -> TopicSpec {
        let names = self.group_names();
        self.check_groups(&names);
        let create = self.flag(keys::TOPIC_CREATE);
        if !create && self.config.keys().any(|key| key.starts_with(keys::TOPIC_CREATION_PREFIX)) {
            self.warn(keys::TOPIC_CREATE, "it is false, so topic.creation.* has no effect");
        }
        let default = self.topic_settings(DEFAULT_GROUP, &TopicSettings::default());
        let groups = names.into_iter().filter_map(|name| {
            let settings = self.topic_settings(&name, &default);
            let include = self.patterns(&name, INCLUDE);
            let exclude = self.patterns(&name, EXCLUDE);
            Some(TopicGroup { name, include: include?, exclude: exclude?, settings })
        });
        TopicSpec { name, create, groups: groups.collect(), default }
    }

    /// `default` may be listed, but always applies last.
    fn group_names(&mut self) -> Vec<String> {
        let Some(text) = self.text(keys::TOPIC_GROUPS) else { return Vec::new() };
        let given: Vec<&str> = text.split(',').map(str::trim).collect();
        let mut names: Vec<String> = Vec::new();
        for name in &given {
            if !names.iter().any(|known| known == name) {
                names.push((*name).to_owned());
            }
        }
        if names.len() < given.len() {
            let list = format!("[{}]", given.join(", "));
            self.invalid(keys::TOPIC_GROUPS, &list, "Duplicate alias provided.", "name each group once");
        } else if given.contains(&"") {
            self.invalid(keys::TOPIC_GROUPS, &text, "a group name is empty", "for example trades,quotes");
        }
        names.retain(|name| name != DEFAULT_GROUP);
        names
    }

    /// Reports `topic.creation.*` keys that belong to no group.
    fn check_groups(&mut self, names: &[String]) {
        let config = self.config;
        for key in config.keys().filter(|key| stream_key(key).is_none() && foreign_key(key).is_none()) {
            let Some(rest) = key.strip_prefix(keys::TOPIC_CREATION_PREFIX) else { continue };
            let is_of = |name: &str| rest.strip_prefix(name).is_some_and(|rest| rest.starts_with('.'));
            if is_of(DEFAULT_GROUP) || names.iter().any(|name| is_of(name)) {
                continue;
            }
            let group = rest.split_once('.').map(|(group, _)| group);
            let listed = names.iter().map(String::as_str).chain([DEFAULT_GROUP]);
            let meant = match group {
                Some(group) => {
                    nearest(group, listed).map(|near| key.replacen(&format!(".{group}."), &format!(".{near}."), 1))
                }
                None => nearest(rest, ["groups"].into_iter()).map(|_| keys::TOPIC_GROUPS.to_owned()),
            };
            match (meant, group) {
                (Some(meant), _) => {
                    self.error(key, format!("Unknown configuration {key}"), format!("did you mean {meant}?"))
                }
                (None, Some(group)) => {
                    self.warn(key, format!("it has no effect: {} does not list {group}", keys::TOPIC_GROUPS))
                }
                (None, None) => self.warn(key, format!("it has no effect: it names no group, such as {DEFAULT_GROUP}")),
            }
        }
    }

    /// Joins the list into one pattern, as Kafka Connect does.
    fn patterns(&mut self, group: &str, name: &str) -> Option<JavaRegex> {
        let key = format!("{}{group}.{name}", keys::TOPIC_CREATION_PREFIX);
        let list = self.config.get(&key).map(|text| text.trim()).unwrap_or_default();
        let pattern = list.split(',').map(str::trim).collect::<Vec<_>>().join("|");
        let compiled = JavaRegex::compile(&pattern);
        compiled
            .map_err(|why| {
                self.invalid(
                    &key,
                    list,
                    &format!("Invalid regex: {why}"),
                    "commas separate patterns, so a pattern cannot contain one",
                )
            })
            .ok()
    }

    /// Reads the settings of one group. Partitions and replication factor fall back to those of `default`.
    fn topic_settings(&mut self, group: &str, default: &TopicSettings) -> TopicSettings {
        let prefix = format!("{}{group}.", keys::TOPIC_CREATION_PREFIX);
        let own = [INCLUDE, EXCLUDE, PARTITIONS, REPLICATION_FACTOR].map(|name| format!("{prefix}{name}"));
        let properties = self.under(&prefix, &own.each_ref().map(String::as_str));
        let partitions = self.count(&own[2], &framework::TOPIC_PARTITIONS, default.partitions.map_or(-1, i64::from));
        let replicas = default.replication_factor.map_or(-1, i64::from);
        let replicas = self.count(&own[3], &framework::TOPIC_REPLICATION_FACTOR, replicas);
        let settings = TopicSettings {
            partitions: i32::try_from(partitions).ok().filter(|n| *n > 0),
            replication_factor: i16::try_from(replicas).ok().filter(|n| *n > 0),
            properties: properties.into_iter().collect(),
        };
        self.check_settings(&prefix, &settings);
        settings
    }

    /// Reads a number of partitions or replicas, with the bounds of the default group's key.
    fn count(&mut self, key: &str, like: &Key, default: i64) -> i64 {
        let Some(value) = self.config.get(key).map(|value| value.trim()).filter(|value| !value.is_empty()) else {
            return default;
        };
        let number = self.keys.parse_number(key, value, like).unwrap_or(-1);
        if number == 0 {
            self.invalid(key, value, "Value must be positive, or -1 to use the broker's default", like.doc);
        }
        number
    }

    fn check_settings(&mut self, prefix: &str, settings: &TopicSettings) {
        for (name, value) in &settings.properties {
            let key = format!("{prefix}{name}");
            if !TOPIC_SETTINGS.contains(&name.as_str()) && !name.starts_with("confluent.") {
                let near = nearest(name, [PARTITIONS, REPLICATION_FACTOR].into_iter().chain(TOPIC_SETTINGS));
                let hint = near.map_or("see Kafka's topic configurations".to_owned(), |near| {
                    format!("did you mean {prefix}{near}?")
                });
                self.error(&key, format!("Unknown configuration {key}: Kafka has no such topic setting"), hint);
            } else if name == MAX_MESSAGE_BYTES && value.parse::<i32>().is_err() {
                self.invalid(&key, value, "Not a number of type INT", "");
            } else if name == "min.insync.replicas" && settings.replication_factor.is_some_and(|n| exceeds(value, n)) {
                self.invalid(&key, value, "it exceeds the replication factor, so nothing could be written", "");
            }
        }
    }

    /// Refuses to create compacted topics for records without a key, and warns of compaction without a lag.
    pub(super) fn check_compaction(&mut self, topic: &TopicSpec, records: &RecordSpec) {
        let keyless = records.dead_letters.iter().map(|letters| &letters.topic).chain(&records.gap_topic);
        let keyless: Vec<&str> = keyless.map(|name| topic.settings(name).0).collect();
        let groups = topic.groups.iter().map(|group| (group.name.as_str(), &group.settings));
        for (group, settings) in groups.chain([(DEFAULT_GROUP, &topic.default)]) {
            let policy = settings.properties.get("cleanup.policy");
            let Some(policy) = policy.filter(|policy| policy.contains("compact")) else { continue };
            let key = format!("{}{group}.cleanup.policy", keys::TOPIC_CREATION_PREFIX);
            let why = "a compacted topic rejects records without a key";
            if !self.has_keys(records) {
                self.invalid(&key, policy, why, "use delete, or set a key with a transform such as ValueToKey");
            } else if keyless.contains(&group) {
                self.invalid(&key, policy, why, "put the dead letter and gap topics in a group of their own");
            } else if !settings.properties.contains_key("min.compaction.lag.ms") {
                let text = "set min.compaction.lag.ms too, to an hour or more: a takeover writes records again that have \
                            already been compacted away";
                self.warn(&key, text);
            }
        }
    }

    /// Warns about groups that match none of the connector's topics, and topic size limits below the message limit.
    pub(super) fn check_topics(&mut self, topic: &TopicSpec, others: &[String], message_bytes_max: u64) {
        let written: Vec<&str> = std::iter::once(&topic.name).chain(others).map(String::as_str).collect();
        let used: BTreeMap<&str, &TopicSettings> = written.iter().map(|name| topic.settings(name)).collect();
        for group in topic.groups.iter().filter(|group| !used.contains_key(group.name.as_str())) {
            let text =
                format!("{} has no effect: the group applies to none of the topics {}", group.name, written.join(", "));
            self.warn(keys::TOPIC_GROUPS, text);
        }
        for (group, settings) in used {
            let stated = settings.properties.get(MAX_MESSAGE_BYTES).and_then(|value| value.parse::<u64>().ok());
            let Some(topic_bytes_max) = stated.filter(|stated| message_bytes_max > *stated) else { continue };
            let key = format!("{}{group}.{MAX_MESSAGE_BYTES}", keys::TOPIC_CREATION_PREFIX);
            let text = format!(
                "{key} is {topic_bytes_max}, but messages of up to {message_bytes_max} bytes are read; those above the topic's limit \
                 cannot be written"
            );
            self.warn(keys::MESSAGE_BYTES_MAX, text);
        }
    }
}

fn exceeds(value: &str, replicas: i16) -> bool {
    value.parse::<i16>().is_ok_and(|value| value > replicas)
}

/// Checks a topic name by Kafka's rules, and also refuses names beginning with `__`, which Kafka uses internally.
///
/// # Errors
/// The reason why the name is invalid.
pub fn check_topic_name(topic: &str) -> Result<(), &'static str> {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    match topic {
        "" => Err("the topic name is empty"),
        "." | ".." => Err("the topic name cannot be . or .."),
        _ if topic.len() > 249 => Err("the topic name is longer than 249 characters"),
        _ if !topic.chars().all(legal) => Err("the topic name contains an illegal character"),
        _ if topic.starts_with("__") => Err("topic names that begin with __ are reserved for Kafka"),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_created_topic_accepts_the_largest_message_unless_configured_otherwise() {
        let mut topic = TopicSettings::default();
        assert_eq!(topic.creation_properties(4 << 20)[MAX_MESSAGE_BYTES], "4259840");
        assert_eq!(topic.creation_properties(2048)[MAX_MESSAGE_BYTES], "1048588");
        topic.properties.insert(MAX_MESSAGE_BYTES.to_owned(), "20000".to_owned());
        assert_eq!(topic.creation_properties(4 << 20)[MAX_MESSAGE_BYTES], "20000");
    }
}
