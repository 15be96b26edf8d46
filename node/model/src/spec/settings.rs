//! Everything that is parsed from the configuration of a WebSocket connector, and the one function that parses it.

use std::sync::Arc;

use super::{ConfigReader, ConnectorSpec, FeedOptions, FieldError, NamedVariable, RecordPolicy, Warning};
use crate::{
    classes::WEBSOCKET_CLASS,
    connector::{Config, Connector, Redundancy},
    spec_keys as keys,
};

/// The checked settings of a WebSocket connector. The three parts are released types, which other released items take.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectorSettings {
    pub spec: ConnectorSpec,
    /// Shared with the connector's sessions.
    pub options: Arc<FeedOptions>,
    pub policy: RecordPolicy,
}

impl ConnectorSettings {
    /// Checks a configuration map.
    ///
    /// # Errors
    /// Every key that is wrong, not only the first.
    pub fn parse(name: &str, config: &Config) -> Result<(Self, Vec<Warning>), Vec<FieldError>> {
        let mut reader = ConfigReader::new(config);
        reader.check_name(name);
        reader.check_framework();
        reader.check_keys(&WEBSOCKET_CLASS);
        reader.check_message_syntax();
        reader.warn_of_raw_secrets();
        let redundancy = match reader.text(keys::REDUNDANCY).as_deref() {
            Some("single") => Redundancy::Single,
            Some("triple") => Redundancy::Triple,
            _ => Redundancy::Dual,
        };
        let feed = reader.feed();
        let options = Arc::new(reader.feed_options());
        let mut topic = reader.topic();
        let records = reader.records(&mut topic);
        let message_bytes_max = feed.as_ref().map_or(0, |feed| feed.message_bytes_max as u64);
        reader.check_topics(&topic, &records.other_topics, message_bytes_max);
        reader.check_partition(&topic, &records);
        reader.check_compaction(&topic, &records);
        let is_interval_given = reader.is_given(keys::COMMIT_INTERVAL_MS);
        let commit_interval_ms = is_interval_given.then(|| reader.unsigned(keys::COMMIT_INTERVAL_MS));
        let buffer_bytes_max = reader.unsigned(keys::BUFFER_BYTES_MAX);
        let when_full = reader.when_full();
        let dedup_span_ms = reader.unsigned(keys::DEDUP_SPAN_MS);
        let (identity, distinct) = reader.copies();
        if let Some(feed) = &feed {
            reader.check_cursor_is_compared(&feed.rules, &identity);
        }
        let holdback_ms = reader.unsigned(keys::DEDUP_HOLDBACK_MS);
        let lost_wait_ms = reader.unsigned(keys::DEDUP_LOST_WAIT_MS);
        let producer_overrides = reader.under(keys::PRODUCER_OVERRIDE_PREFIX, &[]);
        let policy = reader.record_policy();
        let Some(mut feed) = feed.filter(|_| reader.keys.errors.is_empty()) else { return Err(reader.into_errors()) };
        feed.rules.variables = options.variables.iter().filter_map(NamedVariable::of).collect();
        let spec = ConnectorSpec {
            name: name.to_owned(),
            redundancy,
            feed,
            topic,
            records,
            commit_interval_ms,
            buffer_bytes_max,
            when_full,
            dedup_span_ms,
            identity,
            distinct,
            holdback_ms,
            lost_wait_ms,
            producer_overrides,
        };
        Ok((Self { spec, options, policy }, reader.keys.warnings))
    }

    /// Returns whether a running pair can do a rolling update to `next`.
    pub fn rolls_to(&self, next: &Self) -> bool {
        // Every field is named, so that a new field does not compile until its effect on an update is decided.
        let Self { spec, options, policy: _ } = self;
        spec.rolls_to(&next.spec) && options.rolls_to(&next.options)
    }

    /// Returns whether `next` needs no reconnect.
    pub fn keeps_connections_for(&self, next: &Self) -> bool {
        let Self { spec, options, policy: _ } = self;
        spec.keeps_connections_for(&next.spec) && options.keeps_connections_for(&next.options)
    }
}

impl Connector {
    /// Parses the stored configuration of a WebSocket connector.
    ///
    /// # Errors
    /// The keys that this release refuses. Another release may have accepted them.
    #[doc(hidden)]
    pub fn settings(&self) -> Result<ConnectorSettings, Vec<FieldError>> {
        ConnectorSettings::parse(&self.name, &self.config).map(|(settings, _)| settings)
    }
}
