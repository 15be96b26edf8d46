//! The checked specification of a connector that runs as tasks.

use std::collections::BTreeSet;

use twinfeed_connectors::{Class, Connector, Direction, KeyReader};
use twinfeed_transform::{Chain, ChainKind, JavaRegex, is_key};

use super::{
    ConfigReader, FieldError, TopicSpec, Warning, check_topic_name, registry::allows_references, unknown::nearest,
};
use crate::model::{
    classes::{self, CONSUMER_OVERRIDE_PREFIX},
    connector::Config,
    defaults::with_defaults,
    foreign_keys::{KeyHandling, foreign_key},
    secret::{PROVIDERS_HINT, Secret},
    spec_keys as keys,
};

/// Maximum number of tasks of one connector, each of which has its own Kafka client and connection. Part of the log format.
pub(crate) const TASKS_PER_CONNECTOR_MAX: u32 = 64;
/// Keys that are read here or by `topic`, or have no effect on any class.
const FRAMEWORK: [&str; 3] = ["name", keys::CONNECTOR_CLASS, keys::TOPIC_CREATE];
/// Kafka Connect's keys that cannot change a record, with the reason.
const WITHOUT_EFFECT: [(&str, &str); 6] = [
    ("errors.retry.timeout", RETRIES),
    ("errors.retry.delay.max.ms", RETRIES),
    ("exactly.once.support", "is not needed: every record is written exactly once regardless of its value"),
    ("transaction.boundary", TRANSACTIONS),
    ("transaction.boundary.interval.ms", TRANSACTIONS),
    ("tasks.max.enforce", "has no effect: tasks.max always applies"),
];
const RETRIES: &str = "has no effect: a bad record is not retried, and Kafka and databases are retried indefinitely";
const TRANSACTIONS: &str = "has no effect: a transaction holds whatever has been read since the previous one";

/// A file or database connector as its tasks need it.
#[derive(Clone)]
pub(crate) struct TaskSpec {
    pub(crate) class: &'static Class,
    pub(crate) connector: Connector,
    pub(crate) task_count: u32,
    /// `twinfeed.node`.
    pub(crate) node: Option<String>,
    pub(crate) chain: Chain,
    pub(crate) errors: ErrorPolicy,
    /// How missing topics are created. Its `name` is empty.
    pub(crate) creation: TopicSpec,
    /// What a sink reads.
    pub(crate) topics: TopicSelection,
    pub(crate) offsets_topic: Option<String>,
    /// Without their prefixes; the `kafka` module decides which are allowed.
    pub(crate) producer_overrides: Config,
    pub(crate) consumer_overrides: Config,
}

/// The topics of a sink.
#[derive(Debug, Clone)]
pub(crate) enum TopicSelection {
    Names(BTreeSet<String>),
    Pattern(JavaRegex),
}

impl TopicSelection {
    pub(crate) fn contains(&self, topic: &str) -> bool {
        match self {
            Self::Names(names) => names.contains(topic),
            Self::Pattern(pattern) => !topic.starts_with("__") && pattern.is_match(topic),
        }
    }
}

/// The `errors.*` keys.
#[derive(Debug, Clone, Default)]
pub(crate) struct ErrorPolicy {
    pub(crate) is_tolerant: bool,
    pub(crate) logs_each: bool,
    pub(crate) quotes_records: bool,
    pub(crate) dead_letter_topic: Option<String>,
    /// -1 for the broker's default.
    pub(crate) dead_letter_replicas: i32,
    pub(crate) has_context_headers: bool,
}

/// Returns whether a node resolves the references in this key of a task's configuration.
pub(crate) fn is_resolved(key: &str) -> bool {
    let prefixes = ["connection.", keys::PRODUCER_OVERRIDE_PREFIX, CONSUMER_OVERRIDE_PREFIX];
    key == "query.masked" || prefixes.iter().any(|prefix| key.starts_with(prefix))
}

impl TaskSpec {
    /// Checks a configuration. `resolved` has the values of its keys with references, once a node has resolved them.
    ///
    /// # Errors
    /// Every key that is wrong, not only the first.
    pub(crate) fn parse(
        class: &'static Class,
        (name, config): (&str, &Config),
        resolved: &Config,
    ) -> Result<(Self, Vec<Warning>), Vec<FieldError>> {
        let mut reader = ConfigReader { config, errors: Vec::new(), warnings: Vec::new() };
        reader.check_name(name);
        reader.check_task_keys(class);
        reader.warn_of_raw_secrets();
        let has_reference = |value: &str| Secret::new(value).with_references_as("") != value;
        let unresolved = config.iter().filter(|(key, value)| has_reference(value) && !resolved.contains_key(*key));
        let unresolved: Vec<&str> = unresolved.map(|(key, _)| key.as_str()).collect();
        let complete: Config = config.iter().chain(resolved).map(|(key, value)| (key.clone(), value.clone())).collect();
        let mut keys = KeyReader::new(&complete, &unresolved);
        let connector = (class.parse)(&mut keys);
        let tasks_max = keys.number(&classes::TASKS_MAX).map_or(1, |number| number as u32);
        let task_count = connector.as_ref().map_or(1, |it| it.task_count(tasks_max.min(TASKS_PER_CONNECTOR_MAX)));
        if connector.is_some() && task_count < tasks_max {
            keys.warn(keys::TASKS_MAX, format!("this connector cannot use more than {task_count}"));
        }
        let is_sink = class.direction == Direction::Sink;
        let topics = if is_sink { topic_selection(&mut keys) } else { TopicSelection::Names(BTreeSet::new()) };
        let errors = error_policy(&mut keys, &topics);
        let offsets_topic = topic_name(&mut keys, &classes::OFFSETS_TOPIC);
        let node = keys.text(&classes::NODE).map(str::to_owned);
        let chain = Chain::compile_for(
            &with_defaults(config, &classes::default_converters(class)),
            if is_sink { ChainKind::Sink } else { ChainKind::Source },
        );
        let chain = chain.map_err(|errors| keys.errors.extend(errors)).ok();
        keys.warnings.extend(chain.iter().flat_map(Chain::warnings).cloned());
        keys.errors.into_iter().for_each(|error| reader.error(&error.key, error.message, error.hint));
        keys.warnings.into_iter().for_each(|warning| reader.warn(&warning.key, warning.message));
        chain.iter().for_each(|chain| reader.check_registries(chain));
        let creation = reader.topic_creation(String::new());
        let (Some(connector), Some(chain), true) = (connector, chain, reader.errors.is_empty()) else {
            return Err(reader.errors);
        };
        let overrides = ConfigReader { config: &complete, errors: Vec::new(), warnings: Vec::new() };
        let [producer_overrides, consumer_overrides] =
            [keys::PRODUCER_OVERRIDE_PREFIX, CONSUMER_OVERRIDE_PREFIX].map(|prefix| overrides.under(prefix, &[]));
        let spec = Self {
            class,
            connector,
            task_count,
            node,
            chain,
            errors,
            creation,
            topics,
            offsets_topic,
            producer_overrides,
            consumer_overrides,
        };
        Ok((spec, reader.warnings))
    }
}

fn topic_name(keys: &mut KeyReader<'_>, key: &twinfeed_connectors::Key) -> Option<String> {
    let topic = keys.text(key)?;
    check_topic_name(topic).map_err(|why| keys.invalid(key, topic, why)).ok().map(|()| topic.to_owned())
}

fn topic_selection(keys: &mut KeyReader<'_>) -> TopicSelection {
    let (names, pattern) = (keys.list(&classes::TOPICS), keys.text(&classes::TOPICS_REGEX));
    match (names.is_empty(), pattern) {
        (true, None) => keys.error(classes::TOPICS.name, "Must configure one of topics or topics.regex", ""),
        (false, Some(_)) => {
            keys.error(
                classes::TOPICS.name,
                "topics and topics.regex are mutually exclusive options, but both are set.",
                "",
            );
        }
        (true, Some(text)) => match JavaRegex::compile(text) {
            Ok(pattern) => return TopicSelection::Pattern(pattern),
            Err(why) => keys.invalid(&classes::TOPICS_REGEX, text, &format!("Invalid regex: {why}")),
        },
        (false, None) => {}
    }
    for (name, why) in names.iter().filter_map(|name| Some((name, check_topic_name(name).err()?))) {
        keys.invalid(&classes::TOPICS, name, why);
    }
    TopicSelection::Names(names.into_iter().map(str::to_owned).collect())
}

fn error_policy(keys: &mut KeyReader<'_>, read: &TopicSelection) -> ErrorPolicy {
    let is_tolerant = keys.text(&classes::TOLERANCE) == Some("all");
    let topic = topic_name(keys, &classes::DEAD_LETTER_TOPIC);
    if let Some(topic) = topic.as_ref().filter(|topic| read.contains(topic)) {
        keys.invalid(
            &classes::DEAD_LETTER_TOPIC,
            topic,
            "the connector reads this topic, so it would read its own errors",
        );
    } else if topic.is_some() && !is_tolerant {
        keys.warn(
            keys::DEAD_LETTER_TOPIC,
            "it has no effect with errors.tolerance=none: the task fails at a bad record",
        );
    }
    ErrorPolicy {
        is_tolerant,
        logs_each: keys.flag(&classes::LOG_ENABLE),
        quotes_records: keys.flag(&classes::LOG_MESSAGES),
        dead_letter_topic: topic.filter(|_| is_tolerant),
        dead_letter_replicas: keys.number(&classes::DEAD_LETTER_REPLICAS).map_or(-1, |number| number as i32),
        has_context_headers: keys.flag(&classes::DEAD_LETTER_HEADERS),
    }
}

impl ConfigReader<'_> {
    /// Reports unknown keys, and references that would not be resolved.
    fn check_task_keys(&mut self, class: &'static Class) {
        let config = self.config;
        let mut prefixes = vec![keys::PRODUCER_OVERRIDE_PREFIX, keys::TOPIC_CREATION_PREFIX];
        prefixes.extend((class.direction == Direction::Sink).then_some(CONSUMER_OVERRIDE_PREFIX));
        prefixes.extend(class.prefixes);
        for (key, value) in config {
            let (secret, definition) = (Secret::new(value.as_str()), classes::keys_of(class).find(|it| it.name == key));
            let is_known = definition.is_some()
                || FRAMEWORK.contains(&key.as_str())
                || (is_key(key) && key != keys::VALUE_FORMAT)
                || (prefixes.iter().any(|prefix| key.starts_with(prefix))
                    && !(key.starts_with(keys::TOPIC_CREATION_PREFIX) && foreign_key(key).is_some()));
            if !is_known {
                self.check_unknown_task_key(class, key, value);
            } else if is_resolved(key) {
                if let Some(why) = secret.bad_reference() {
                    self.error(key, format!("Invalid value for configuration {key}: {why}"), PROVIDERS_HINT);
                }
            } else if !allows_references(key) && secret.with_references_as("") != *value {
                let message =
                    format!("Invalid value for configuration {key}: references are not supported in this key");
                self.error(key, message, "use a literal value");
            }
        }
    }

    fn check_unknown_task_key(&mut self, class: &'static Class, key: &str, value: &str) {
        if let Some((_, why)) = WITHOUT_EFFECT.iter().find(|(name, _)| *name == key) {
            return self.warn(key, format!("it {why}"));
        }
        if key == classes::OFFSETS_TOPIC.name || key.starts_with(CONSUMER_OVERRIDE_PREFIX) {
            return self.warn(key, "it has no effect on this kind of connector");
        }
        let near = nearest(key, classes::keys_of(class).map(|it| it.name).chain(super::unknown::OF_CONVERSION));
        let unknown = format!("Unknown configuration {key}");
        match (foreign_key(key), near) {
            (Some(rule), _) if value.split(',').all(|item| rule.same.contains(&item.trim())) => {}
            (Some(rule), _) if rule.fate == KeyHandling::Ignored => self.warn(key, format!("it {}", rule.why)),
            (Some(rule), None) => {
                self.error(key, format!("Configuration {key} cannot be accepted: it {}", rule.why), "remove it");
            }
            (_, Some(near)) => self.error(key, unknown, format!("did you mean {near}?")),
            (None, None) if key.starts_with(keys::OWN_PREFIX) => {
                self.error(key, unknown, "docs/tasks.md lists the keys")
            }
            (None, None) => self.warn(key, "unknown key; it is stored but has no effect"),
        }
    }
}
