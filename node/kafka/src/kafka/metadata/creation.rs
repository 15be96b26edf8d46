//! The settings with which a missing topic is created. Pure.

use std::collections::BTreeMap;

use twinfeed_model::spec::TopicSpec;

/// The settings for creating a missing topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicCreation {
    /// False: a missing topic is an error.
    pub create: bool,
    /// -1 for the broker's default.
    pub partitions: i32,
    /// -1 for the broker's default.
    pub replication_factor: i32,
    /// Topic configuration such as `retention.ms`.
    pub properties: BTreeMap<String, String>,
}

impl TopicCreation {
    /// The settings for a topic that must already exist.
    pub(crate) const NEVER: Self =
        Self { create: false, partitions: -1, replication_factor: -1, properties: BTreeMap::new() };

    /// Builds the settings from the connector's configuration for this topic, sized so that the largest message fits.
    pub fn of(spec: &TopicSpec, topic: &str, message_bytes_max: usize) -> Self {
        let (_, settings) = spec.settings(topic);
        Self {
            create: spec.create,
            partitions: settings.partitions.unwrap_or(-1),
            replication_factor: settings.replication_factor.map_or(-1, i32::from),
            properties: settings.creation_properties(message_bytes_max),
        }
    }
}

/// The topics that any writer of the node is waiting to have created.
pub(crate) type PendingCreations = BTreeMap<String, TopicCreation>;
