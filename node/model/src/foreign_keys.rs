//! Kafka Connect framework keys that Twinfeed does not implement. A key that would change the output is refused with the
//! reason, since ignoring it could leak data. Only a key that cannot change a record is accepted, with a warning.

pub use crate::deprecated::foreign_keys::*;
/// How an unimplemented key is handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyHandling {
    /// The records or their destination would differ from what the key requests.
    Refused,
    /// The output does not depend on the key.
    Ignored,
}

/// The rule for one key, or for all keys with a prefix.
#[derive(Debug, Clone, Copy)]
pub struct ForeignKey {
    /// The key; a prefix when it ends in a dot.
    pub name: &'static str,
    /// Values, or list items, that request what Twinfeed does anyway.
    pub same: &'static [&'static str],
    pub fate: KeyHandling,
    /// Completes "it …".
    pub why: &'static str,
}

const fn refused(name: &'static str, same: &'static [&'static str], why: &'static str) -> ForeignKey {
    ForeignKey { name, same, fate: KeyHandling::Refused, why }
}

const fn ignored(name: &'static str, same: &'static [&'static str], why: &'static str) -> ForeignKey {
    ForeignKey { name, same, fate: KeyHandling::Ignored, why }
}

const RETRIES: &str = "has no effect: transform and converter errors are deterministic and not retried, and Kafka is retried indefinitely";
const DEFAULT_GROUP: &str = "has no effect: the default group covers all remaining topics; only groups listed in topic.creation.groups can select topics";
const PROVIDERS: &str = "cannot change how references are resolved; nodes support ${env:…}, ${file:…} and ${directory:…}, restricted by their secrets.* settings";
const CLIENT: &str = "is a node setting: set it in node.toml under [kafka.properties]";

/// All rules. The longest matching name wins.
pub const FOREIGN_KEYS: &[ForeignKey] = &[
    ignored("errors.retry.timeout", &["0"], RETRIES),
    ignored("errors.retry.delay.max.ms", &["60000"], RETRIES),
    ignored(
        "errors.deadletterqueue.topic.replication.factor",
        &[],
        "has no effect: topic.creation.* applies to all topics of a connector",
    ),
    ignored("errors.log.enable", &["false"], "has no effect: every error is logged and reported as an event"),
    ignored(
        "topic.creation.enable",
        &["true"],
        "has no effect: it is a setting of a Kafka Connect worker; the equivalent is twinfeed.topic.create=false",
    ),
    ignored("topic.creation.default.include", &[".*"], DEFAULT_GROUP),
    ignored("topic.creation.default.exclude", &[""], DEFAULT_GROUP),
    ignored(
        "exactly.once.support",
        &[],
        "is not needed: every message is written exactly once regardless of its value",
    ),
    ignored("transaction.boundary", &[], "has no effect: twinfeed.commit.interval.ms is the time between transactions"),
    ignored(
        "transaction.boundary.",
        &[],
        "has no effect: twinfeed.commit.interval.ms is the time between transactions",
    ),
    ignored("offsets.storage.topic", &[], "has no effect: a feed has no offsets to store"),
    ignored("tasks.max.enforce", &[], "has no effect: a connector is one stream"),
    ignored("config.action.reload", &[], "has no effect: references are resolved again for each connection"),
    ignored("connector.plugin.version", &[], "has no effect: the connector is part of the node"),
    refused("config.providers", &["", "env", "file", "directory"], PROVIDERS),
    refused("config.providers.env.class", &["org.apache.kafka.common.config.provider.EnvVarConfigProvider"], PROVIDERS),
    refused("config.providers.file.class", &["org.apache.kafka.common.config.provider.FileConfigProvider"], PROVIDERS),
    refused(
        "config.providers.directory.class",
        &["org.apache.kafka.common.config.provider.DirectoryConfigProvider"],
        PROVIDERS,
    ),
    refused("config.providers.", &[], PROVIDERS),
    ignored("admin.override.", &[], "has no effect: the node tunes its admin clients"),
    refused("admin.override.bootstrap.", &[], CLIENT),
    refused("admin.override.sasl.", &[], CLIENT),
    refused("admin.override.security.", &[], CLIENT),
    refused("admin.override.ssl.", &[], CLIENT),
    ignored("consumer.override.", &[], "has no effect on this kind of connector"),
];

/// Returns the rule for `name`, if there is one.
pub fn foreign_key(name: &str) -> Option<&'static ForeignKey> {
    let fits = |key: &&ForeignKey| if key.name.ends_with('.') { name.starts_with(key.name) } else { name == key.name };
    FOREIGN_KEYS.iter().filter(fits).max_by_key(|key| key.name.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_name_wins_and_names_are_unique() {
        for (index, key) in FOREIGN_KEYS.iter().enumerate() {
            assert!(FOREIGN_KEYS[..index].iter().all(|other| other.name != key.name), "{}", key.name);
        }
        let fate = |name: &str| foreign_key(name).map(|key| key.fate);
        assert_eq!(fate("errors.log.enable"), Some(KeyHandling::Ignored));
        assert_eq!(fate("admin.override.ssl.key.password"), Some(KeyHandling::Refused));
        assert_eq!(fate("transformers"), None);
    }
}
