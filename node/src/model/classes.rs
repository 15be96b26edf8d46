//! The connector classes that run as tasks, and the keys that they share. Any other class is the WebSocket source.

use twinfeed_connectors::{Class, Direction, Key, KeyKind, file};

use super::{connector::Config, spec_keys};

/// All classes that run as tasks.
pub static CLASSES: [&Class; 4] = [&file::SOURCE, &file::SINK, &twinfeed_jdbc::SOURCE, &twinfeed_jdbc::SINK];

/// Returns the class that has this name.
pub fn class_named(name: &str) -> Option<&'static Class> {
    CLASSES.into_iter().find(|class| class.names.contains(&name.trim()))
}

/// Returns the class of a configuration, unless that is a WebSocket connector.
pub fn class_of(config: &Config) -> Option<&'static Class> {
    class_named(config.get(spec_keys::CONNECTOR_CLASS)?)
}

/// Returns all keys of a class, including the shared ones, except those of transforms, converters and topic creation.
pub fn keys_of(class: &Class) -> impl Iterator<Item = &'static Key> + use<> {
    let of_direction = if class.direction == Direction::Source { SOURCE_KEYS } else { SINK_KEYS };
    class.keys().chain(TASK_KEYS).chain(of_direction)
}

/// Returns the converters that a class uses unless its configuration names others. A line of a file is written and read
/// as it is, like a feed's message. The other classes leave the choice to the transform crate.
pub(crate) fn default_converters(class: &Class) -> Config {
    let is_file = [&file::SOURCE, &file::SINK].into_iter().any(|it| std::ptr::eq(it, class));
    let keys = ["key.converter", "value.converter"].into_iter().filter(|_| is_file);
    keys.map(|key| (key.to_owned(), "StringConverter".to_owned())).collect()
}

pub const CONSUMER_OVERRIDE_PREFIX: &str = "consumer.override.";

pub const TASKS_MAX: Key = Key::new(
    spec_keys::TASKS_MAX,
    KeyKind::Number { min: 1, max: i32::MAX as i64 },
    "Maximum number of tasks. A connector has at most 64.",
)
.or("1");
pub const NODE: Key = Key::new(
    "twinfeed.node",
    KeyKind::Text,
    "Name of the only node on which the tasks run. A connector that uses a file needs it, unless the cluster has one node.",
);
pub const TOLERANCE: Key = Key::new(
    spec_keys::ERRORS_TOLERANCE,
    KeyKind::Choice(&["none", "all"]),
    "Handling of a bad record. none: the task fails before it. all: it goes to the dead letter topic, or is skipped if there is none.",
)
.or("none");
pub const LOG_ENABLE: Key =
    Key::new("errors.log.enable", KeyKind::Flag, "Whether every bad record is logged. Events report them in any case.")
        .or("false");
pub const LOG_MESSAGES: Key =
    Key::new(spec_keys::ERRORS_LOG_MESSAGES, KeyKind::Flag, "Whether errors about a bad record may quote it.")
        .or("false");
pub const DEAD_LETTER_TOPIC: Key =
    Key::new(spec_keys::DEAD_LETTER_TOPIC, KeyKind::Text, "Topic for bad records. Needs errors.tolerance=all.");
pub const DEAD_LETTER_REPLICAS: Key = Key::new(
    "errors.deadletterqueue.topic.replication.factor",
    KeyKind::Number { min: -1, max: 32_767 },
    "Replication factor with which the dead letter topic is created; -1 uses the broker's default.",
)
.or("-1");
pub const DEAD_LETTER_HEADERS: Key = Key::new(
    spec_keys::DEAD_LETTER_HEADERS,
    KeyKind::Flag,
    "Whether dead letters get the __connect.errors.* headers that describe the error.",
)
.or("false");
pub const OFFSETS_TOPIC: Key = Key::new(
    "offsets.storage.topic",
    KeyKind::Text,
    "Compacted topic for the source's offsets. The default is twinfeed-offsets- followed by the cluster's name.",
);
pub const TOPICS: Key = Key::new("topics", KeyKind::List, "Topics to read. Either this or topics.regex is required.");
pub const TOPICS_REGEX: Key =
    Key::new("topics.regex", KeyKind::Text, "Regular expression that matches the whole names of the topics to read.");

/// The keys of every class that runs as tasks.
pub const TASK_KEYS: &[Key] = &[
    TASKS_MAX,
    NODE,
    TOLERANCE,
    LOG_ENABLE,
    LOG_MESSAGES,
    DEAD_LETTER_TOPIC,
    DEAD_LETTER_REPLICAS,
    DEAD_LETTER_HEADERS,
];
pub const SOURCE_KEYS: &[Key] = &[OFFSETS_TOPIC];
pub const SINK_KEYS: &[Key] = &[TOPICS, TOPICS_REGEX];
