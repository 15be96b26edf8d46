//! The checked specification of a connector, read from its configuration map. The API checks with it before anything
//! is stored, workers build their roles from it, and displays go through `redaction`.
//! Pure: it reads no file, no environment and no clock; references to secrets stay references.

mod adapters;
mod archive;
mod backfill;
mod books;
mod budget;
mod buffer;
mod compression;
mod connection_rules;
mod dedup;
mod description;
mod errors;
mod handshake;
mod headers;
mod keep_alive;
mod login;
mod message_syntax;
mod oauth2;
mod options;
mod policy;
mod records;
mod registry;
mod released_variables;
mod request;
mod rules;
mod settings;
mod symbol_reader;
mod symbol_template;
mod symbols;
mod task;
mod templates;
mod topic;
mod transport;
mod unknown;
mod variables;

use serde_json::value::RawValue;
pub use twinfeed_config::Warning;
use twinfeed_config::{Key, KeyError, KeyKind, KeyReader};
use twinfeed_dedup::{Distinct, MessageIdentity};
use twinfeed_writer::WhenFull;

pub(crate) use self::archive::request_placeholders;
pub use self::buffer::spills;
#[doc(hidden)]
pub use self::{
    budget::RequestWeights, description::describe, settings::ConnectorSettings, symbol_reader::SymbolReader,
};
use super::{
    classes::{ALL_CLASSES, WEBSOCKET_CLASS, stream_key},
    connector::{Config, Redundancy},
    feed_keys::{RECEIVED_PER_SECOND_MAX, SUBSCRIPTION_MESSAGES_MAX},
    feed_url::FeedUrl,
    redaction::may_hold_raw_secret,
    secret::Secret,
    spec_keys as keys,
};
pub use crate::deprecated::spec::*;

pub use super::{feed_url::public_url, redaction::redacted_config};
pub use archive::{ArchiveSpec, Paging};
pub use backfill::{BackfillSpec, CHANNEL};
pub use books::{BookSpec, BookUpdate};
pub use compression::Compression;
pub use connection_rules::*;
pub use errors::ErrorPolicy;
pub use handshake::HandshakeSpec;
pub use keep_alive::KeepAliveSpec;
pub use login::LoginSpec;
pub use oauth2::OAuth2Spec;
pub use options::FeedOptions;
pub use policy::{PartitionChoice, RecordPolicy};
pub use records::{RecordSpec, TopicsByValue};
pub use registry::{RegistryLogin, RegistrySpec};
pub use released_variables::{NamedVariable, Variable};
pub use request::RequestSpec;
pub use rules::FeedRules;
pub use rules::{ChannelSpec, CursorSpec, SplitSpec};
use symbol_template::SymbolItem;
pub use symbol_template::SymbolTemplate;
pub use symbols::*;
pub use task::{TASKS_PER_CONNECTOR_MAX, TaskSpec, TopicSelection, is_resolved};
#[doc(hidden)]
pub use templates::VariableSpec;
pub use topic::{TopicGroup, TopicSettings, TopicSpec, check_topic_name};
pub use transport::TransportSpec;
#[doc(hidden)]
pub use variables::{Computation, SignatureAlgorithm};
pub use variables::{Hash, HttpCall, JwtAlgorithm, SigningKey};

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

impl From<KeyError> for FieldError {
    fn from(error: KeyError) -> Self {
        Self { key: error.key, message: error.message, hint: error.hint }
    }
}

impl ConnectorSpec {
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

/// A [`KeyReader`] with the checks that involve several keys. Its methods take the name of a key of the WebSocket source.
struct ConfigReader<'a> {
    /// As submitted, with its references.
    config: &'a Config,
    keys: KeyReader<'a>,
}

fn definition(name: &str) -> &'static Key {
    stream_key(name).expect("the caller names a key of the WebSocket source")
}

impl<'a> ConfigReader<'a> {
    fn new(config: &'a Config) -> Self {
        Self { config, keys: KeyReader::new(config, &[]) }
    }

    fn into_errors(self) -> Vec<FieldError> {
        self.keys.errors.into_iter().map(FieldError::from).collect()
    }

    fn error(&mut self, key: &str, message: impl Into<String>, hint: impl Into<String>) {
        self.keys.error(key, message, hint);
    }

    /// Adds an error in Kafka's wording for an invalid value. `value` must not be a secret.
    fn invalid(&mut self, key: &str, value: &str, why: &str, hint: &str) {
        self.error(key, format!("Invalid value {value} for configuration {key}: {why}"), hint);
    }

    fn warn(&mut self, key: &str, message: impl Into<String>) {
        self.keys.warn(key, message);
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
        if let Some(class) = class.filter(|class| !WEBSOCKET_CLASS.names.contains(class)) {
            let known = ALL_CLASSES.iter().map(|class| class.name()).collect::<Vec<_>>().join(", ");
            let message = format!(
                "Failed to find any class that implements Connector and which name matches {class}, \
                 available connectors are: {known}"
            );
            self.error(keys::CONNECTOR_CLASS, message, "use one of these; Twinfeed loads no Java plugins");
        }
        if let Some(tasks) = self.config.get(keys::TASKS_MAX).filter(|tasks| !tasks.trim().is_empty()) {
            match tasks.trim().parse::<i32>() {
                Ok(1) => {}
                Ok(2..) => self.warn(keys::TASKS_MAX, "a connector is one stream; further tasks are not started"),
                Ok(_) => self.invalid(keys::TASKS_MAX, tasks, "Value must be at least 1", "use 1"),
                Err(_) => self.invalid(keys::TASKS_MAX, tasks, "Not a number of type INT", "use 1"),
            }
        }
    }

    /// Returns the trimmed value, or the default if the value is missing or blank.
    fn text(&mut self, name: &str) -> Option<String> {
        self.keys.text(definition(name)).map(str::to_owned)
    }

    /// Like `text`, but returns a blank value too, for which the caller reports the error of the Conduktor connector.
    fn required(&mut self, name: &str) -> Option<String> {
        match self.config.get(name) {
            Some(value) => Some(value.trim().to_owned()),
            None => self.text(name),
        }
    }

    fn is_given(&self, key: &str) -> bool {
        self.config.get(key).is_some_and(|value| !value.trim().is_empty())
    }

    /// Returns whether the key is set to this choice. It reports no error, so it may be called for a key many times.
    fn has_value(&self, key: &str, choice: &str) -> bool {
        self.config.get(key).is_some_and(|given| given.trim().eq_ignore_ascii_case(choice))
    }

    fn flag(&mut self, name: &str) -> bool {
        self.keys.flag(definition(name))
    }

    /// Returns the lower bound in place of an invalid number, so that the remaining checks can continue.
    fn number(&mut self, name: &str) -> i64 {
        let key = definition(name);
        match (self.keys.number(key), key.kind) {
            (Some(number), _) => number,
            (None, KeyKind::Number { min, .. }) if self.is_given(name) => min,
            (None, _) => 0,
        }
    }

    fn unsigned(&mut self, name: &str) -> u64 {
        u64::try_from(self.number(name)).unwrap_or(0)
    }

    fn feed(&mut self) -> Option<FeedSpec> {
        let primary_url = self.required(keys::WEBSOCKET_URL).and_then(|text| self.url(keys::WEBSOCKET_URL, &text));
        let secondary_url = self.text(keys::SECONDARY_URL).and_then(|text| self.url(keys::SECONDARY_URL, &text));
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
        subscription_messages.extend(self.symbol_messages(subscription_messages.len()));
        let is_complete = primary_url.is_some();
        let spec = FeedSpec {
            // Without a valid URL, the other keys are still checked.
            primary_url: primary_url.unwrap_or_else(|| FeedUrl { text: Secret::default(), public: String::new() }),
            secondary_url,
            conversation: self.handshake(subscription_messages.len()),
            subscription_messages,
            keep_alive: self.keep_alive(),
            headers,
            login: self.login(has_protocol_header),
            way: self.transport(),
            tls_ca_file: self.text(keys::TLS_CA_FILE),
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
        is_complete.then_some(spec)
    }

    fn url(&mut self, name: &str, text: &str) -> Option<FeedUrl> {
        match FeedUrl::parse(text) {
            Ok(url) => Some(url),
            Err(why) => {
                self.invalid(name, &public_url(text), &why, "for example wss://example.org/feed");
                None
            }
        }
    }

    fn further_messages(&mut self) -> Vec<Secret> {
        let Some(text) = self.text(keys::SUBSCRIPTION_MESSAGES) else { return Vec::new() };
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
        let is_excepted = |name: &str| except.iter().any(|key| key.strip_prefix(prefix) == Some(name));
        let inside = self.keys.under(prefix).filter(|(name, _)| !is_excepted(name));
        inside.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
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
