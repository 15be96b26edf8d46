//! The checked specification of a connector that runs as tasks.

use std::collections::BTreeSet;

use twinfeed_config::{Key, KeyReader, References};
use twinfeed_connectors::{Connector, ConnectorClass, Direction};
use twinfeed_transform::{Chain, ChainKind, JavaRegex};

use super::{ConfigReader, ErrorPolicy, FieldError, TopicSpec, Warning, check_topic_name};
use crate::{
    classes::{CONSUMER_OVERRIDE_PREFIX, connector_class, find_key},
    connector::Config,
    defaults::with_defaults,
    framework_keys as framework,
    secret::Secret,
    spec_keys::PRODUCER_OVERRIDE_PREFIX,
};

/// Maximum number of tasks of one connector, each of which has its own Kafka client and connection. Part of the log format.
pub const TASKS_PER_CONNECTOR_MAX: u32 = 64;

/// A file or database connector as its tasks need it.
#[derive(Clone)]
pub struct TaskSpec {
    pub class: &'static ConnectorClass,
    pub connector: Connector,
    pub task_count: u32,
    /// `twinfeed.node`.
    pub node: Option<String>,
    pub chain: Chain,
    pub errors: ErrorPolicy,
    /// How missing topics are created. Its `name` is empty.
    pub creation: TopicSpec,
    /// What a sink reads.
    pub topics: TopicSelection,
    pub offsets_topic: Option<String>,
    /// Without their prefixes; the `kafka` module decides which are allowed.
    pub producer_overrides: Config,
    pub consumer_overrides: Config,
}

/// The topics of a sink.
#[derive(Debug, Clone)]
pub enum TopicSelection {
    Names(BTreeSet<String>),
    Pattern(JavaRegex),
}

impl TopicSelection {
    pub fn contains(&self, topic: &str) -> bool {
        match self {
            Self::Names(names) => names.contains(topic),
            Self::Pattern(pattern) => !topic.starts_with("__") && pattern.is_match(topic),
        }
    }
}

/// Returns whether a node resolves the references in this key of a task's configuration.
pub fn is_resolved(class: &ConnectorClass, key: &str) -> bool {
    find_key(class, key).is_some_and(|key| key.references != References::Refused)
}

impl TaskSpec {
    /// Checks a configuration. `resolved` has the values of its keys with references, once a node has resolved them.
    ///
    /// # Errors
    /// Every key that is wrong, not only the first.
    pub fn parse(
        class: &'static ConnectorClass,
        name: &str,
        config: &Config,
        resolved: &Config,
    ) -> Result<(Self, Vec<Warning>), Vec<FieldError>> {
        let has_reference = |value: &str| Secret::new(value).with_references_as("") != value;
        let unresolved = config.iter().filter(|(key, value)| has_reference(value) && !resolved.contains_key(*key));
        let unresolved: Vec<&str> = unresolved.map(|(key, _)| key.as_str()).collect();
        let complete: Config = config.iter().chain(resolved).map(|(key, value)| (key.clone(), value.clone())).collect();
        let mut reader = ConfigReader { config, keys: KeyReader::new(&complete, &unresolved) };
        reader.check_name(name);
        reader.check_keys(class);
        reader.warn_of_raw_secrets();

        let connector = class.parse(&mut reader.keys);
        let task_count = task_count(&mut reader.keys, connector.as_ref());
        let topics = match class.direction {
            Direction::Sink => topic_selection(&mut reader.keys),
            Direction::Source => TopicSelection::Names(BTreeSet::new()),
        };
        let errors = reader.task_error_policy(&topics);
        let offsets_topic = topic_name(&mut reader.keys, &framework::OFFSETS_TOPIC);
        let node = reader.keys.text(&framework::NODE).map(str::to_owned);
        let chain = reader.task_chain(class);
        let creation = reader.topic_creation(String::new());

        let (Some(connector), Some(chain), true) = (connector, chain, reader.keys.errors.is_empty()) else {
            return Err(reader.into_errors());
        };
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
            producer_overrides: reader.under(PRODUCER_OVERRIDE_PREFIX, &[]),
            consumer_overrides: reader.under(CONSUMER_OVERRIDE_PREFIX, &[]),
        };
        Ok((spec, reader.keys.warnings))
    }

    /// Returns the warnings about a change from the configuration `former` to `next`, which is the one that `self` was parsed from.
    #[doc(hidden)]
    pub fn warnings_of_change(&self, former: &Config, next: &Config) -> Vec<Warning> {
        match &self.connector {
            Connector::Source(source) if connector_class(former).name() == self.class.name() => {
                source.warnings_of_change(&mut KeyReader::new(former, &[]), &mut KeyReader::new(next, &[]))
            }
            _ => Vec::new(),
        }
    }
}

/// Reads `tasks.max`, and warns if the connector cannot use that many tasks.
fn task_count(keys: &mut KeyReader<'_>, connector: Option<&Connector>) -> u32 {
    let tasks_max = keys.number(&framework::TASKS_MAX).map_or(1, |number| number as u32);
    let Some(connector) = connector else { return 1 };
    let count = connector.task_count(tasks_max.min(TASKS_PER_CONNECTOR_MAX));
    if count < tasks_max {
        keys.warn(framework::TASKS_MAX.name, format!("this connector cannot use more than {count}"));
    }
    count
}

fn topic_name(keys: &mut KeyReader<'_>, key: &Key) -> Option<String> {
    let topic = keys.text(key)?;
    check_topic_name(topic).map_err(|why| keys.invalid(key, topic, why)).ok().map(|()| topic.to_owned())
}

fn topic_selection(keys: &mut KeyReader<'_>) -> TopicSelection {
    let names = keys.list(&framework::TOPICS);
    let pattern = keys.text(&framework::TOPICS_REGEX);
    match (names.is_empty(), pattern) {
        (true, None) => keys.error(framework::TOPICS.name, "Must configure one of topics or topics.regex", ""),
        (false, Some(_)) => {
            keys.error(
                framework::TOPICS.name,
                "topics and topics.regex are mutually exclusive options, but both are set.",
                "",
            );
        }
        (true, Some(text)) => match JavaRegex::compile(text) {
            Ok(pattern) => return TopicSelection::Pattern(pattern),
            Err(why) => keys.invalid(&framework::TOPICS_REGEX, text, &format!("Invalid regex: {why}")),
        },
        (false, None) => {}
    }
    for (name, why) in names.iter().filter_map(|name| Some((name, check_topic_name(name).err()?))) {
        keys.invalid(&framework::TOPICS, name, why);
    }
    TopicSelection::Names(names.into_iter().map(str::to_owned).collect())
}

impl ConfigReader<'_> {
    fn task_error_policy(&mut self, consumed: &TopicSelection) -> ErrorPolicy {
        let shared = self.error_policy(|topic| {
            consumed.contains(topic).then_some("the connector reads this topic, so it would read its own errors")
        });
        ErrorPolicy {
            logs_each: self.keys.flag(&framework::LOG_ENABLE),
            dead_letter_replicas: self.keys.number(&framework::DEAD_LETTER_REPLICAS).map_or(-1, |number| number as i32),
            ..shared
        }
    }

    /// Compiles the transforms and converters, with the default converter of the class.
    fn task_chain(&mut self, class: &ConnectorClass) -> Option<Chain> {
        let mut defaults = Config::new();
        if let Some(converter) = class.default_converter {
            defaults.insert("key.converter".to_owned(), converter.to_owned());
            defaults.insert("value.converter".to_owned(), converter.to_owned());
        }
        let kind = if class.direction == Direction::Sink { ChainKind::Sink } else { ChainKind::Source };
        match Chain::compile_for(&with_defaults(self.config, &defaults), kind) {
            Ok(chain) => {
                self.keys.warnings.extend_from_slice(chain.warnings());
                self.check_registries(&chain);
                Some(chain)
            }
            Err(errors) => {
                self.keys.errors.extend(errors);
                None
            }
        }
    }
}
