//! The checked specification of a connector, read from its configuration map. The API checks with it before anything
//! is stored, workers build their roles from it, and displays go through `redaction`.
//! Pure: it reads no file, no environment and no clock; references to secrets stay references.

mod backfill;
mod buffer;
mod compression;
mod dedup;
mod handshake;
mod headers;
mod keep_alive;
mod login;
mod message_syntax;
mod oauth2;
mod policy;
mod records;
mod registry;
mod rules;
mod task;
mod templates;
mod topic;
mod transport;
mod unknown;
mod variables;

use serde_json::value::RawValue;
use twinfeed_dedup::{Distinct, MessageIdentity};
use twinfeed_writer::WhenFull;

pub use self::buffer::spills;
use super::{
    connector::{Config, Redundancy},
    feed_keys::{RECEIVED_PER_SECOND_MAX, SUBSCRIPTION_MESSAGES_MAX},
    feed_url::FeedUrl,
    redaction::may_hold_raw_secret,
    secret::Secret,
    spec_keys::{self as keys, KeyType, OutOfRange},
};
pub use crate::deprecated::model_spec::*;

pub use super::{feed_url::public_url, redaction::redacted_config};
pub use backfill::{BackfillSpec, CHANNEL};
pub use compression::Compression;
pub use handshake::HandshakeSpec;
pub use keep_alive::KeepAliveSpec;
pub use login::LoginSpec;
pub use oauth2::OAuth2Spec;
pub use policy::{PartitionChoice, RecordPolicy};
pub use records::{RecordSpec, TopicsByValue};
pub(crate) use registry::{RegistryLogin, RegistrySpec};
pub use rules::FeedRules;
pub(crate) use rules::{ChannelSpec, CursorSpec, SplitSpec};
pub(crate) use task::{ErrorPolicy, TASKS_PER_CONNECTOR_MAX, TaskSpec, TopicSelection, is_resolved};
pub(crate) use templates::NamedVariable;
pub use topic::{TopicGroup, TopicSettings, TopicSpec, check_topic_name};
pub use transport::TransportSpec;
pub(crate) use variables::{Hash, HttpCall, JwtAlgorithm, SigningKey, Variable};

/// A connector as the data plane needs it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectorSpec {
    pub name: String,
    pub redundancy: Redundancy,
    pub feed: FeedSpec,
    pub topic: TopicSpec,
    pub records: RecordSpec,
    /// Time between transactions; None: as short as Kafka can keep up with.
    pub commit_interval_ms: Option<u64>,
    /// Maximum unwritten bytes kept while Kafka is unavailable.
    pub buffer_bytes_max: u64,
    pub when_full: WhenFull,
    /// How long a message may be matched with its copy from the other subscription.
    pub dedup_span_ms: u64,
    /// The rule by which two messages count as copies of each other.
    pub identity: MessageIdentity,
    /// The messages that are written only once even if the feed itself repeats them.
    pub distinct: Distinct,
    /// How long a message waits for lower sequence numbers, and how long those may be missing before a gap is reported.
    pub holdback_ms: u64,
    pub lost_wait_ms: u64,
    /// `producer.override.*` without the prefix; the `kafka` module decides which are allowed. References are unresolved.
    pub producer_overrides: Config,
}

/// The subscription settings, which are the same for both subscriptions except for the URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedSpec {
    pub primary_url: FeedUrl,
    /// None: the secondary subscription uses the primary's URL.
    pub secondary_url: Option<FeedUrl>,
    /// Text frames sent on every connection, in order.
    pub subscription_messages: Vec<Secret>,
    pub conversation: HandshakeSpec,
    pub keep_alive: KeepAliveSpec,
    pub headers: Vec<(String, Secret)>,
    pub login: LoginSpec,
    pub way: TransportSpec,
    pub tls_ca_file: Option<String>,
    pub reconnect_enabled: bool,
    pub reconnect_interval_ms: u64,
    pub reconnect_backoff_max_ms: u64,
    /// None: no limit.
    pub reconnect_attempts_max: Option<u32>,
    pub connect_timeout_ms: u64,
    /// Timeout for each of the TLS handshake, the upgrade, and sending a subscription message.
    pub upgrade_timeout_ms: u64,
    /// 0: never.
    pub idle_timeout_ms: u64,
    /// How long the subscription may be behind the other one before it reconnects. 0: no limit.
    pub behind_timeout_ms: u64,
    /// 0: send no pings.
    pub ping_interval_ms: u64,
    pub pong_timeout_ms: u64,
    pub message_bytes_max: usize,
    /// The source from which missing messages are fetched.
    pub backfill: Option<BackfillSpec>,
    /// Compression that the server applies inside binary messages.
    pub payload_compression: Option<Compression>,
    /// Maximum frames queued between socket and writer.
    pub queue_frames_max: usize,
    /// Maximum messages read per second on each connection, including keep-alives and pings.
    pub received_per_second_max: u32,
    pub rules: FeedRules,
}

/// A validation error for one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldError {
    pub key: String,
    /// A full sentence in Kafka Connect's wording, without secrets.
    pub message: String,
    /// What to do; may be empty.
    pub hint: String,
}

/// A setting that is accepted but may not have the expected effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warning {
    pub key: String,
    pub message: String,
}

impl ConnectorSpec {
    /// Checks a configuration map.
    ///
    /// # Errors
    /// Every key that is wrong, not only the first.
    pub fn parse(name: &str, config: &Config) -> Result<(Self, Vec<Warning>), Vec<FieldError>> {
        let mut reader = ConfigReader { config, errors: Vec::new(), warnings: Vec::new() };
        reader.check_name(name);
        reader.check_framework();
        reader.check_unknown();
        reader.check_references();
        reader.check_message_syntax();
        reader.warn_of_raw_secrets();
        let redundancy = match reader.text(keys::REDUNDANCY).as_deref() {
            Some("single") => Redundancy::Single,
            Some("triple") => Redundancy::Triple,
            _ => Redundancy::Dual,
        };
        let feed = reader.feed();
        let mut topic = reader.topic();
        let records = reader.records(&mut topic);
        let message_bytes_max = feed.as_ref().map_or(0, |feed| feed.message_bytes_max as u64);
        reader.check_topics(&topic, &records.other_topics, message_bytes_max);
        reader.check_partition(&topic, &records);
        reader.check_compaction(&topic, &records);
        let is_interval_given = reader.present(keys::COMMIT_INTERVAL_MS).is_some();
        let commit_interval_ms = is_interval_given.then(|| reader.unsigned(keys::COMMIT_INTERVAL_MS));
        let buffer_bytes_max = reader.unsigned(keys::BUFFER_BYTES_MAX);
        let when_full = reader.when_full();
        let dedup_span_ms = reader.unsigned(keys::DEDUP_SPAN_MS);
        let (identity, distinct) = reader.copies();
        feed.iter().for_each(|feed| reader.check_cursor_is_compared(&feed.rules, &identity));
        let [holdback_ms, lost_wait_ms] =
            [keys::DEDUP_HOLDBACK_MS, keys::DEDUP_LOST_WAIT_MS].map(|key| reader.unsigned(key));
        let producer_overrides = reader.under(keys::PRODUCER_OVERRIDE_PREFIX, &[]);
        match (feed, reader.errors.is_empty()) {
            (Some(feed), true) => {
                let name = name.to_owned();
                let spec = Self {
                    name,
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
                Ok((spec, reader.warnings))
            }
            _ => Err(reader.errors),
        }
    }

    /// Returns whether a running pair can do a rolling update to `next`: two subscriptions, one under each configuration,
    /// must still recognise each other's copies of their common messages.
    pub fn rolls_to(&self, next: &Self) -> bool {
        let is_pair = self.redundancy != Redundancy::Single && next.redundancy != Redundancy::Single;
        is_pair
            && (&self.identity, self.distinct) == (&next.identity, next.distinct)
            && self.feed.keep_alive.ignored == next.feed.keep_alive.ignored
            && self.feed.payload_compression == next.feed.payload_compression
            && self.feed.rules.messages == next.feed.rules.messages
            && self.feed.rules.cursor.as_ref().map(|it| &it.field)
                == next.feed.rules.cursor.as_ref().map(|it| &it.field)
    }

    /// Returns whether `next` needs no reconnect: it differs only in how records are built, routed and produced, or adds
    /// subscriptions to a single one.
    pub fn keeps_connections_for(&self, next: &Self) -> bool {
        let redundancy = if self.redundancy == Redundancy::Single { next.redundancy } else { self.redundancy };
        let Self { records, topic, producer_overrides, .. } = next.clone();
        Self { records, topic, producer_overrides, redundancy, ..self.clone() } == *next
    }
}

/// Reads keys one by one and collects all errors and warnings.
struct ConfigReader<'a> {
    config: &'a Config,
    errors: Vec<FieldError>,
    warnings: Vec<Warning>,
}

impl ConfigReader<'_> {
    fn error(&mut self, key: &str, message: impl Into<String>, hint: impl Into<String>) {
        self.errors.push(FieldError { key: key.into(), message: message.into(), hint: hint.into() });
    }

    /// Adds an error in Kafka's wording for an invalid value. `value` must not be a secret.
    fn invalid(&mut self, key: &str, value: &str, why: &str, hint: &str) {
        self.error(key, format!("Invalid value {value} for configuration {key}: {why}"), hint);
    }

    fn warn(&mut self, key: &str, message: impl Into<String>) {
        self.warnings.push(Warning { key: key.into(), message: message.into() });
    }

    fn check_name(&mut self, name: &str) {
        if let Err(why) = check_connector_name(name) {
            self.error("name", why, "use letters, digits, `-`, `_` and `.`");
        }
        if let Some(inside) = self.config.get("name").filter(|inside| inside.trim() != name) {
            let message = format!("Connector name configuration ({inside}) doesn't match connector name ({name})");
            self.error("name", message, "leave `name` out of the configuration");
        }
    }

    fn check_framework(&mut self) {
        let class = self.config.get(keys::CONNECTOR_CLASS).map(|class| class.trim());
        if let Some(class) = class.filter(|class| !keys::CONNECTOR_CLASSES.contains(class)) {
            let others = super::classes::CLASSES.map(twinfeed_connectors::Class::name);
            let known = format!("{}, {}", keys::CONNECTOR_CLASSES[0], others.join(", "));
            let message = format!(
                "Failed to find any class that implements Connector and which name matches {class}, \
                 available connectors are: {known}"
            );
            self.error(keys::CONNECTOR_CLASS, message, "use one of these; Twinfeed loads no Java plugins");
        }
        if let Some(tasks) = self.config.get(keys::TASKS_MAX) {
            match tasks.trim().parse::<i32>() {
                Ok(1) => {}
                Ok(2..) => self.warn(keys::TASKS_MAX, "a connector is one stream; further tasks are not started"),
                Ok(_) => self.invalid(keys::TASKS_MAX, tasks, "Value must be at least 1", "use 1"),
                Err(_) => self.invalid(keys::TASKS_MAX, tasks, "Not a number of type INT", "use 1"),
            }
        }
    }

    /// Returns the trimmed value or the default, checked against the key's choices.
    fn text(&mut self, name: &str) -> Option<String> {
        let definition = keys::definition(name).expect("the caller names a key of the table");
        let value = match self.config.get(name) {
            Some(value) => value.trim().to_owned(),
            None if definition.required => {
                let message = format!("Missing required configuration \"{name}\" which has no default value.");
                self.error(name, message, definition.doc);
                return None;
            }
            None => definition.default?.to_owned(),
        };
        if let KeyType::Choice(choices) = definition.kind
            && !choices.contains(&value.as_str())
        {
            let why = format!("String must be one of: {}", choices.join(", "));
            self.invalid(name, &value, &why, definition.doc);
            return None;
        }
        Some(value)
    }

    /// Returns the value if it is present and not blank.
    fn present(&mut self, name: &str) -> Option<String> {
        self.text(name).filter(|value| !value.is_empty())
    }

    fn is_given(&self, key: &str) -> bool {
        self.config.get(key).is_some_and(|value| !value.trim().is_empty())
    }

    fn flag(&mut self, name: &str) -> bool {
        let Some(value) = self.text(name) else { return false };
        match value.to_ascii_lowercase().as_str() {
            "true" => true,
            "false" => false,
            _ => {
                self.invalid(name, &value, "Expected value to be either true or false", "");
                false
            }
        }
    }

    fn number(&mut self, name: &str) -> i64 {
        let definition = keys::definition(name).expect("the caller names a key of the table");
        let Some(value) = self.text(name) else { return 0 };
        self.number_of(name, &value, definition)
    }

    /// Parses the value of `name` with the type and bounds of `definition`.
    fn number_of(&mut self, name: &str, value: &str, definition: &keys::KeyDefinition) -> i64 {
        let (KeyType::Int { min, max } | KeyType::Long { min, max }) = definition.kind else {
            unreachable!("{} is a number in the table", definition.name)
        };
        let Ok(number) = value.parse::<i64>() else {
            let why = format!("Not a number of type {}", definition.kind.name());
            self.invalid(name, value, &why, definition.doc);
            return min;
        };
        if (min..=max).contains(&number) {
            return number;
        }
        match definition.outside {
            OutOfRange::Clamped => {
                let taken = number.clamp(min, max);
                self.warn(name, format!("{number} is outside {min}..={max}; {taken} is used"));
                taken
            }
            OutOfRange::Refused => {
                self.invalid(name, value, &format!("Value must be in {min}..={max}"), definition.doc);
                min
            }
        }
    }

    fn unsigned(&mut self, name: &str) -> u64 {
        u64::try_from(self.number(name)).unwrap_or(0)
    }

    fn feed(&mut self) -> Option<FeedSpec> {
        let primary_url = self.url(keys::WEBSOCKET_URL);
        let secondary_url = self.url(keys::SECONDARY_URL);
        let headers = self.headers();
        let has_protocol_header = headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("sec-websocket-protocol"));
        let mut subscription_messages: Vec<Secret> = self
            .config
            .get(keys::SUBSCRIPTION_MESSAGE)
            .filter(|m| !m.is_empty())
            .map(Secret::new)
            .into_iter()
            .collect();
        subscription_messages.extend(self.further_messages());
        let mut spec = FeedSpec {
            primary_url: FeedUrl { text: Secret::default(), public: String::new() },
            secondary_url,
            conversation: self.conversation(subscription_messages.len()),
            subscription_messages,
            keep_alive: self.keep_alive(),
            headers,
            login: self.login(has_protocol_header),
            way: self.transport(),
            tls_ca_file: self.present(keys::TLS_CA_FILE),
            reconnect_enabled: self.flag(keys::RECONNECT_ENABLED),
            reconnect_interval_ms: self.unsigned(keys::RECONNECT_INTERVAL_MS),
            reconnect_backoff_max_ms: self.unsigned(keys::RECONNECT_BACKOFF_MAX_MS),
            reconnect_attempts_max: u32::try_from(self.number(keys::RECONNECT_MAX_ATTEMPTS)).ok().filter(|n| *n > 0),
            connect_timeout_ms: self.unsigned(keys::CONNECTION_TIMEOUT_MS),
            upgrade_timeout_ms: self.unsigned(keys::UPGRADE_TIMEOUT_MS),
            idle_timeout_ms: self.unsigned(keys::IDLE_TIMEOUT_MS),
            behind_timeout_ms: self.unsigned(keys::BEHIND_TIMEOUT_MS),
            ping_interval_ms: self.unsigned(keys::PING_INTERVAL_MS),
            pong_timeout_ms: self.unsigned(keys::PONG_TIMEOUT_MS),
            message_bytes_max: self.unsigned(keys::MESSAGE_BYTES_MAX) as usize,
            backfill: self.backfill(),
            payload_compression: self.payload_compression(),
            queue_frames_max: self.unsigned(keys::MESSAGE_QUEUE_SIZE) as usize,
            received_per_second_max: self.unsigned(RECEIVED_PER_SECOND_MAX) as u32,
            rules: self.rules(),
        };
        self.check_outgoing(&spec);
        spec.primary_url = primary_url?;
        Some(spec)
    }

    fn url(&mut self, name: &str) -> Option<FeedUrl> {
        let text = self.text(name)?;
        match FeedUrl::parse(&text) {
            Ok(url) => Some(url),
            Err(why) => {
                self.invalid(name, &public_url(&text), &why, "for example wss://example.org/feed");
                None
            }
        }
    }

    fn further_messages(&mut self) -> Vec<Secret> {
        let Some(text) = self.present(keys::SUBSCRIPTION_MESSAGES) else { return Vec::new() };
        let Ok(values) = serde_json::from_str::<Vec<&RawValue>>(&text) else {
            let message = format!("Invalid value for configuration {}: Not a JSON array", keys::SUBSCRIPTION_MESSAGES);
            self.error(keys::SUBSCRIPTION_MESSAGES, message, r#"for example [{"op":"subscribe"},"ping"]"#);
            return Vec::new();
        };
        if values.len() > SUBSCRIPTION_MESSAGES_MAX {
            let message = format!("More than {SUBSCRIPTION_MESSAGES_MAX} subscription messages");
            self.error(keys::SUBSCRIPTION_MESSAGES, message, "combine them into fewer messages");
        }
        let frame = |value: &RawValue| match serde_json::from_str::<String>(value.get()) {
            Ok(text) => Secret::new(text),
            Err(_) => Secret::new(value.get()),
        };
        values.into_iter().map(frame).collect()
    }

    fn under(&self, prefix: &str, except: &[&str]) -> Config {
        let inside = self.config.iter().filter(|(key, _)| !except.contains(&key.as_str()));
        inside
            .filter_map(|(key, value)| Some((key.strip_prefix(prefix)?.to_owned(), value.trim().to_owned())))
            .collect()
    }

    fn warn_of_raw_secrets(&mut self) {
        for (key, _) in self.config.iter().filter(|(key, value)| may_hold_raw_secret(key, value)) {
            self.warn(key, "it may hold a raw secret, which is stored in the cluster state; use ${env:…} or ${file:…}");
        }
    }
}

/// Checks a connector name: 1..=255 characters, no `/`, no control characters, no leading or trailing whitespace.
///
/// # Errors
/// The reason why the name is invalid.
pub fn check_connector_name(name: &str) -> Result<(), String> {
    if name.trim().is_empty() {
        return Err("Connector name must not be empty".into());
    }
    if name.trim() != name {
        return Err("Connector name must not begin or end with whitespace".into());
    }
    if name.chars().count() > 255 {
        return Err("Connector name must have at most 255 characters".into());
    }
    match name.chars().find(|c| c.is_control() || *c == '/') {
        Some(bad) => Err(format!("Connector name must not contain {bad:?}")),
        None => Ok(()),
    }
}

#[cfg(test)]
#[path = "spec_test.rs"]
mod tests;
