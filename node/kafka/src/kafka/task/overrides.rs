//! Validates a sink's `consumer.override.*` settings. Pure.

use twinfeed_config::nearest;
use twinfeed_model::{
    classes::CONSUMER_OVERRIDE_PREFIX,
    connector::Config,
    spec::{FieldError, Warning},
};

/// The settings with an effect. The others only tune a Java consumer or its group membership, or are unknown to it.
const USED: [&str; 3] = ["group.id", "auto.offset.reset", "isolation.level"];

/// How a sink reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerSettings {
    pub group: String,
    /// A partition without a position is read from its end.
    pub starts_at_end: bool,
    pub reads_uncommitted: bool,
}

/// Returns the settings of a connector, and warnings about those without effect.
///
/// # Errors
/// Every refused setting. Values are never quoted, since any value may be a secret.
pub fn consumer_settings(connector: &str, given: &Config) -> Result<(ConsumerSettings, Vec<Warning>), Vec<FieldError>> {
    let group = format!("connect-{connector}");
    let mut settings = ConsumerSettings { group, starts_at_end: false, reads_uncommitted: false };
    let mut warnings = Vec::new();
    let mut errors = Vec::new();
    for (name, value) in given {
        let key = format!("{CONSUMER_OVERRIDE_PREFIX}{name}");
        let mut refuse = |why: &str| {
            errors.push(FieldError {
                key: key.clone(),
                message: format!("{key} cannot be accepted: {why}"),
                hint: String::new(),
            });
        };
        match (name.as_str(), value.as_str()) {
            ("group.id", group) if group.is_empty() || group.contains("${") || group.contains('\0') => {
                refuse("it must be a literal name");
            }
            ("group.id", group) => group.clone_into(&mut settings.group),
            ("auto.offset.reset", "earliest" | "latest") => settings.starts_at_end = value == "latest",
            ("auto.offset.reset", _) => refuse("it must be earliest or latest"),
            ("isolation.level", "read_committed" | "read_uncommitted") => {
                settings.reads_uncommitted = value == "read_uncommitted";
            }
            ("isolation.level", _) => refuse("it must be read_committed or read_uncommitted"),
            _ if ["bootstrap.", "sasl.", "security.", "ssl."].iter().any(|prefix| name.starts_with(prefix)) => {
                refuse("brokers and Kafka security are configured on the node, in node.toml under [kafka]");
            }
            _ if name == "interceptor.classes"
                || name.ends_with(".deserializer") && !value.ends_with(".ByteArrayDeserializer") =>
            {
                refuse("it loads code that can change the records");
            }
            _ if nearest(name, USED.into_iter()).is_some() => {
                refuse("the settings with an effect are group.id, auto.offset.reset and isolation.level");
            }
            _ => warnings
                .push(Warning { key, message: "accepted and not used: the node tunes its consumers".to_owned() }),
        }
    }
    if errors.is_empty() { Ok((settings, warnings)) } else { Err(errors) }
}
