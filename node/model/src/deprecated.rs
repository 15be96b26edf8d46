//! Released names of public items that have since been renamed or replaced. Nothing in this workspace uses them.
#![allow(deprecated, reason = "the deprecated items refer to each other")]

use twinfeed_config::{Importance, Key, KeyKind};

use self::spec_keys::{KeyDefinition, KeyType, OutOfRange};

/// Returns the released form of `keys`, of which there are `N`.
const fn views<const N: usize>(keys: &[Key]) -> [KeyDefinition; N] {
    let mut views = [view(&keys[0]); N];
    let mut index = 0;
    while index < N {
        views[index] = view(&keys[index]);
        index += 1;
    }
    views
}

const fn view(key: &Key) -> KeyDefinition {
    let kind = match key.kind {
        KeyKind::Text | KeyKind::List => KeyType::Text,
        KeyKind::Password => KeyType::Password,
        KeyKind::Flag => KeyType::Flag,
        KeyKind::Number { min, max } if matches!(key.type_name.as_bytes(), b"INT") => KeyType::Int { min, max },
        KeyKind::Number { min, max } => KeyType::Long { min, max },
        KeyKind::Choice(choices) => KeyType::Choice(choices),
    };
    KeyDefinition {
        name: key.name,
        kind,
        required: key.is_required,
        default: key.default,
        importance: key.importance,
        outside: if key.is_clamped { OutOfRange::Clamped } else { OutOfRange::Refused },
        doc: key.doc,
    }
}

pub(crate) mod spec_keys {
    use super::{Importance, feed_keys::FEED_KEYS, rule_keys::RULE_KEYS, views};
    use crate::{
        archive_keys::ARCHIVE_TABLE,
        connection_keys::CONNECTION_TABLE,
        framework_keys::STREAM_TABLE,
        spec_keys::{CONDUKTOR_TABLE, TWINFEED_TABLE},
        symbol_keys::SYMBOL_TABLE,
    };

    #[deprecated(note = "replaced by `twinfeed_config::Key`")]
    pub use self::{KeyType as Kind, OutOfRange as Outside};

    /// The type of a value, named as Kafka's `ConfigDef` names it.
    #[deprecated(note = "replaced by `twinfeed_config::Key`")]
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub enum KeyType {
        /// STRING
        Text,
        /// PASSWORD: hidden wherever it is shown.
        Password,
        /// BOOLEAN
        Flag,
        /// INT within bounds.
        Int { min: i64, max: i64 },
        /// LONG within bounds.
        Long { min: i64, max: i64 },
        /// STRING out of a list.
        Choice(&'static [&'static str]),
    }

    impl KeyType {
        /// Kafka's name of the type.
        pub const fn name(self) -> &'static str {
            match self {
                Self::Text | Self::Choice(_) => "STRING",
                Self::Password => "PASSWORD",
                Self::Flag => "BOOLEAN",
                Self::Int { .. } => "INT",
                Self::Long { .. } => "LONG",
            }
        }
    }

    /// The handling of a number that is out of bounds.
    #[deprecated(note = "replaced by `twinfeed_config::Key`")]
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub enum OutOfRange {
        /// An error.
        Refused,
        /// The nearest bound is used, with a warning, because the original connector accepts any number for this key.
        Clamped,
    }

    /// One configuration key.
    #[deprecated(note = "replaced by `twinfeed_config::Key`")]
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct KeyDefinition {
        pub name: &'static str,
        pub kind: KeyType,
        pub required: bool,
        pub default: Option<&'static str>,
        pub importance: Importance,
        pub outside: OutOfRange,
        pub doc: &'static str,
    }

    #[deprecated(note = "use the tables of `classes::WEBSOCKET_CLASS`")]
    pub const CONNECTOR_KEYS: &[KeyDefinition] = &views::<{ CONDUKTOR_TABLE.len() }>(CONDUKTOR_TABLE);
    #[deprecated(note = "use the tables of `classes::WEBSOCKET_CLASS`")]
    pub const TWINFEED_KEYS: &[KeyDefinition] = &views::<{ TWINFEED_TABLE.len() }>(TWINFEED_TABLE);
    #[deprecated(note = "use the tables of `classes::WEBSOCKET_CLASS`")]
    pub const FRAMEWORK_KEYS: &[KeyDefinition] = &views::<{ STREAM_TABLE.len() }>(STREAM_TABLE);
    /// The tables that were added after these views were deprecated. They have no public view of their own.
    const LATER_KEYS: [&[KeyDefinition]; 3] = [
        &views::<{ CONNECTION_TABLE.len() }>(CONNECTION_TABLE),
        &views::<{ SYMBOL_TABLE.len() }>(SYMBOL_TABLE),
        &views::<{ ARCHIVE_TABLE.len() }>(ARCHIVE_TABLE),
    ];

    #[deprecated(note = "use `classes::all_keys`")]
    pub fn all() -> impl Iterator<Item = &'static KeyDefinition> {
        let tables = [CONNECTOR_KEYS, TWINFEED_KEYS, FEED_KEYS, RULE_KEYS];
        tables.into_iter().chain(LATER_KEYS).chain([FRAMEWORK_KEYS]).flatten()
    }

    #[deprecated(note = "use `classes::find_key`")]
    pub fn definition(name: &str) -> Option<&'static KeyDefinition> {
        all().find(|key| key.name == name)
    }
}

pub(crate) mod feed_keys {
    use super::{KeyDefinition, views};
    use crate::feed_keys::FEED_TABLE;

    #[deprecated(note = "use the tables of `classes::WEBSOCKET_CLASS`")]
    pub const FEED_KEYS: &[KeyDefinition] = &views::<{ FEED_TABLE.len() }>(FEED_TABLE);
}

pub(crate) mod rule_keys {
    use super::{KeyDefinition, views};
    use crate::rule_keys::RULE_TABLE;

    #[deprecated(note = "use the tables of `classes::WEBSOCKET_CLASS`")]
    pub const RULE_KEYS: &[KeyDefinition] = &views::<{ RULE_TABLE.len() }>(RULE_TABLE);
}

pub(crate) mod classes {
    use twinfeed_connectors::{Class, Direction, Key, file};

    use crate::{connector::Config, framework_keys as framework, spec_keys::CONNECTOR_CLASS};

    #[deprecated(note = "use `ALL_CLASSES`")]
    pub static CLASSES: [&Class; 4] = [&file::SOURCE, &file::SINK, &twinfeed_jdbc::SOURCE, &twinfeed_jdbc::SINK];

    #[deprecated(note = "use `find_class`")]
    pub fn class_named(name: &str) -> Option<&'static Class> {
        CLASSES.into_iter().find(|class| class.names.contains(&name.trim()))
    }

    #[deprecated(note = "use `task_class`")]
    pub fn class_of(config: &Config) -> Option<&'static Class> {
        class_named(config.get(CONNECTOR_CLASS)?)
    }

    #[deprecated(note = "use `all_keys`")]
    pub fn keys_of(class: &Class) -> impl Iterator<Item = &'static Key> + use<> {
        let of_direction = if class.direction == Direction::Source { SOURCE_KEYS } else { SINK_KEYS };
        class.keys().chain(TASK_KEYS).chain(of_direction)
    }

    #[deprecated(note = "use `all_keys` or `find_key`")]
    pub const TASKS_MAX: Key = Key::view(&framework::TASKS_MAX);
    #[deprecated(note = "use `all_keys` or `find_key`")]
    pub const NODE: Key = Key::view(&framework::NODE);
    #[deprecated(note = "use `all_keys` or `find_key`")]
    pub const TOLERANCE: Key = Key::view(&framework::TOLERANCE);
    #[deprecated(note = "use `all_keys` or `find_key`")]
    pub const LOG_ENABLE: Key = Key::view(&framework::LOG_ENABLE);
    #[deprecated(note = "use `all_keys` or `find_key`")]
    pub const LOG_MESSAGES: Key = Key::view(&framework::LOG_MESSAGES);
    #[deprecated(note = "use `all_keys` or `find_key`")]
    pub const DEAD_LETTER_TOPIC: Key = Key::view(&framework::DEAD_LETTER_TOPIC);
    #[deprecated(note = "use `all_keys` or `find_key`")]
    pub const DEAD_LETTER_REPLICAS: Key = Key::view(&framework::DEAD_LETTER_REPLICAS);
    #[deprecated(note = "use `all_keys` or `find_key`")]
    pub const DEAD_LETTER_HEADERS: Key = Key::view(&framework::DEAD_LETTER_HEADERS);
    #[deprecated(note = "use `all_keys` or `find_key`")]
    pub const OFFSETS_TOPIC: Key = Key::view(&framework::OFFSETS_TOPIC);
    #[deprecated(note = "use `all_keys` or `find_key`")]
    pub const TOPICS: Key = Key::view(&framework::TOPICS);
    #[deprecated(note = "use `all_keys` or `find_key`")]
    pub const TOPICS_REGEX: Key = Key::view(&framework::TOPICS_REGEX);
    #[deprecated(note = "use `all_keys` or `find_key`")]
    pub const TASK_KEYS: &[Key] = &Key::views::<{ framework::TASK_TABLE.keys.len() }>(framework::TASK_TABLE.keys);
    #[deprecated(note = "use `all_keys` or `find_key`")]
    pub const SOURCE_KEYS: &[Key] = &Key::views::<{ framework::SOURCE_TABLE.keys.len() }>(framework::SOURCE_TABLE.keys);
    #[deprecated(note = "use `all_keys` or `find_key`")]
    pub const SINK_KEYS: &[Key] = &Key::views::<{ framework::SINK_TABLE.keys.len() }>(framework::SINK_TABLE.keys);
}

pub(crate) mod access {
    #[deprecated(note = "renamed to `AccessRole`")]
    pub use crate::access::AccessRole as Role;
}

pub(crate) mod calendar {
    #[deprecated(note = "renamed to `TopicCalendar`")]
    pub type Calendar = crate::calendar::TopicCalendar;
}

pub(crate) mod command {
    #[deprecated(note = "renamed to `request_digest`")]
    pub use crate::command::request_digest as asked;
}

pub(crate) mod connector {
    #[deprecated(note = "renamed to `UrlSide`")]
    pub use crate::connector::UrlSide as Line;
}

pub(crate) mod event {
    #[deprecated(note = "renamed to `NumberedEvent`")]
    pub type Numbered = crate::event::NumberedEvent;
    #[deprecated(note = "renamed to `EventWatermarks`")]
    pub use crate::event::EventWatermarks as Through;
}

pub(crate) mod foreign_keys {
    #[deprecated(note = "renamed to `KeyHandling`")]
    pub use crate::foreign_keys::KeyHandling as Fate;
}

pub(crate) mod reply {
    #[deprecated(note = "renamed to `ReplyTemplate`")]
    pub use crate::reply::ReplyTemplate as Reply;
}

pub(crate) mod report {
    #[deprecated(note = "renamed to `SubscriptionStats`")]
    pub type Lines = crate::report::SubscriptionStats;
    #[deprecated(note = "renamed to `LocalSecondaryReport`")]
    pub type StandIn = crate::report::LocalSecondaryReport;
}

pub(crate) mod spec {
    #[deprecated(note = "renamed to `HandshakeSpec`")]
    pub type ConversationSpec = crate::spec::HandshakeSpec;
    #[deprecated(note = "renamed to `TransportSpec`")]
    pub type WaySpec = crate::spec::TransportSpec;
}

pub(crate) mod version {
    #[deprecated(note = "renamed to `SUPPORTED_VERSIONS`")]
    pub const SPEAKS: crate::version::SupportedVersions = crate::version::SUPPORTED_VERSIONS;
    #[deprecated(note = "renamed to `SupportedVersions`")]
    pub type Speaks = crate::version::SupportedVersions;
    #[deprecated(note = "renamed to `UnsupportedVersion`")]
    pub type Unspoken = crate::version::UnsupportedVersion;
}

impl crate::access::Pattern {
    #[deprecated(note = "renamed to `matches`")]
    pub fn fits(&self, text: &str) -> bool {
        self.matches(text)
    }
}

impl crate::command::Command {
    #[deprecated(note = "renamed to `bootstrap`")]
    pub fn found(id: crate::ids::ClusterId, name: String, epoch_floor: crate::ids::Epoch) -> Self {
        Self::bootstrap(id, name, epoch_floor)
    }
}

impl crate::quiet_hours::QuietHours {
    #[deprecated(note = "renamed to `contains`")]
    pub fn hold(&self, wall_ms: u64) -> bool {
        self.contains(wall_ms)
    }
}

impl crate::spec::ConnectorSpec {
    #[deprecated(note = "renamed to `keeps_connections_for`")]
    pub fn keeps_lines_for(&self, next: &Self) -> bool {
        self.keeps_connections_for(next)
    }
}

#[cfg(test)]
mod tests {
    use super::{classes::class_named, spec_keys::*};

    #[test]
    fn the_released_views_have_the_keys_of_the_classes() {
        let timeout = definition("websocket.connection.timeout.ms").expect("a key");
        assert_eq!(timeout.kind, KeyType::Long { min: 100, max: 600_000 });
        assert_eq!((timeout.default, timeout.outside), (Some("30000"), OutOfRange::Clamped));
        assert_eq!(definition("websocket.message.queue.size").expect("a key").kind.name(), "INT");
        for class in crate::classes::ALL_CLASSES {
            let released: Vec<&str> = match class_named(class.name()) {
                Some(view) => view.keys().map(|key| key.name).collect(),
                None => all().map(|key| key.name).collect(),
            };
            assert_eq!(released, class.keys().map(|key| key.name).collect::<Vec<_>>());
        }
    }
}
