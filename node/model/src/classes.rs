//! The list of connector classes. Validation, redaction, the plugin APIs and the generated reference all start from it.

use twinfeed_config::{Key, KeyKind, KeyTable};
use twinfeed_connectors::{ConnectorClass, Direction, file};

pub use super::deprecated::classes::*;
use super::{connector::Config, feed_keys, framework_keys as framework, rule_keys, spec_keys};

/// All connector classes. A new class needs one line here.
pub static ALL_CLASSES: &[&ConnectorClass] = &[
    // The class of a configuration that names none.
    &WEBSOCKET_CLASS,
    &file::SOURCE_CLASS,
    &file::SINK_CLASS,
    &twinfeed_jdbc::SOURCE_CLASS,
    &twinfeed_jdbc::SINK_CLASS,
];

/// The group in which forms show the keys that Twinfeed adds to the Conduktor connector.
pub const TWINFEED_GROUP: &str = "Twinfeed";
pub const CONSUMER_OVERRIDE_PREFIX: &str = framework::CONSUMER_OVERRIDES.name;

/// The class of the WebSocket source.
pub const WEBSOCKET_CLASS: ConnectorClass = ConnectorClass::stream(
    &spec_keys::CONNECTOR_CLASSES,
    &[
        KeyTable::new("Conduktor connector keys", spec_keys::CONDUKTOR_TABLE),
        KeyTable::new("Added by Twinfeed", spec_keys::TWINFEED_TABLE).in_group(TWINFEED_GROUP),
        KeyTable::new("Added by Twinfeed: feed connection and protocol", feed_keys::FEED_TABLE)
            .in_group(TWINFEED_GROUP),
        KeyTable::new("Added by Twinfeed: rules for messages", rule_keys::RULE_TABLE).in_group(TWINFEED_GROUP),
        KeyTable::new("Added by Twinfeed: further rules for connections", crate::connection_keys::CONNECTION_TABLE)
            .in_group(TWINFEED_GROUP),
        KeyTable::new("Added by Twinfeed: symbols", crate::symbol_keys::SYMBOL_TABLE).in_group(TWINFEED_GROUP),
        KeyTable::new("Added by Twinfeed: archives and order books", crate::archive_keys::ARCHIVE_TABLE)
            .in_group(TWINFEED_GROUP),
        KeyTable::new("Kafka Connect framework keys", framework::STREAM_TABLE).in_group(TWINFEED_GROUP),
    ],
)
.with_prefixes(&[Key::new(rule_keys::VARIABLE_PREFIX, KeyKind::Text, "Signatures, tokens and HTTP calls.")]);

/// Returns the class that has this name.
pub fn find_class(name: &str) -> Option<&'static ConnectorClass> {
    ALL_CLASSES.iter().copied().find(|class| class.names.contains(&name.trim()))
}

/// Returns the class of a configuration. It is the WebSocket source if the configuration names no known class.
pub fn connector_class(config: &Config) -> &'static ConnectorClass {
    config.get(spec_keys::CONNECTOR_CLASS).and_then(|name| find_class(name)).unwrap_or(&WEBSOCKET_CLASS)
}

/// Returns the class of a configuration if that class runs as tasks.
pub fn task_class(config: &Config) -> Option<&'static ConnectorClass> {
    Some(connector_class(config)).filter(|class| class.runs_as_tasks())
}

/// Returns the tables of a class, followed by those that it shares with the other classes that run as tasks.
pub fn all_tables(class: &ConnectorClass) -> impl Iterator<Item = &'static KeyTable> + use<> {
    let shared: &[KeyTable] = match class.direction {
        _ if !class.runs_as_tasks() => &[],
        Direction::Source => &[framework::TASK_TABLE, framework::SOURCE_TABLE],
        Direction::Sink => &[framework::TASK_TABLE, framework::SINK_TABLE],
    };
    class.tables.iter().chain(shared)
}

/// Returns the keys in [`all_tables`]. Those of transforms and converters are not among them.
pub fn all_keys(class: &ConnectorClass) -> impl Iterator<Item = &'static Key> + use<> {
    all_tables(class).flat_map(|table| table.keys)
}

/// Returns the definition of a key of a class, or else that of the family to which the key belongs.
pub fn find_key(class: &ConnectorClass, name: &str) -> Option<&'static Key> {
    let shared: &[Key] = match class.direction {
        Direction::Source => &[framework::PRODUCER_OVERRIDES, framework::TOPIC_CREATION],
        Direction::Sink => &[framework::PRODUCER_OVERRIDES, framework::TOPIC_CREATION, framework::CONSUMER_OVERRIDES],
    };
    let mut families = class.prefixes.iter().chain(shared);
    all_keys(class).find(|key| key.name == name).or_else(|| families.find(|family| name.starts_with(family.name)))
}

/// Returns the definition of a key of the WebSocket source.
pub(super) fn stream_key(name: &str) -> Option<&'static Key> {
    WEBSOCKET_CLASS.keys().find(|key| key.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_every_class_have_unique_names_and_valid_defaults() {
        for class in ALL_CLASSES {
            for key in all_keys(class) {
                assert_eq!(all_keys(class).filter(|other| other.name == key.name).count(), 1, "{}", key.name);
                match (key.kind, key.default) {
                    (KeyKind::Number { min, max }, Some(default)) => {
                        assert!((min..=max).contains(&default.parse().expect("a number")), "{}", key.name);
                    }
                    (KeyKind::Choice(choices), Some(default)) => assert!(choices.contains(&default), "{}", key.name),
                    _ => {}
                }
            }
        }
        assert_eq!(spec_keys::CONDUKTOR_TABLE.len(), 11, "the eleven keys of the connector that is replaced");
    }

    /// Redaction finds a key by its name alone, because it also sees configurations that are invalid.
    #[test]
    fn classes_agree_on_the_secrecy_of_the_keys_that_they_share() {
        let keys: Vec<&Key> = ALL_CLASSES.iter().flat_map(|class| class.keys()).collect();
        for key in &keys {
            assert!(keys.iter().all(|other| other.name != key.name || other.secrecy == key.secrecy), "{}", key.name);
        }
    }

    /// The reference lists a table once, by its title.
    #[test]
    fn tables_with_the_same_title_are_the_same() {
        let tables: Vec<&KeyTable> = ALL_CLASSES.iter().flat_map(|class| all_tables(class)).collect();
        for table in &tables {
            assert!(tables.iter().all(|other| other.title != table.title || other == table), "{}", table.title);
        }
    }
}
