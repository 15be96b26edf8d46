//! Resolves `kafka.properties` and checks them as the node's Kafka clients will use them: each on its own, the login,
//! the files that they name, and finally all together in librdkafka. Never connects.

use std::path::Path;

use twinfeed_kafka::kafka;
use twinfeed_model::{
    connector::Config,
    ids::ClusterId,
    redaction::redacted_config,
    secret::{HIDDEN, Secret},
};
use twinfeed_net::SecretSources;

use super::{Kafka, findings::Findings, kafka_login, secrets};

const KEY: &str = "kafka.properties";
/// Replaces a value that cannot be resolved, if its property has no default. It is valid as text and as a number.
const PLACEHOLDER: &str = "1";
/// The files that a client reads when it is created with TLS.
const TLS_FILES: [&str; 5] =
    ["ssl.ca.location", "ssl.certificate.location", "ssl.crl.location", "ssl.key.location", "ssl.keystore.location"];
/// The CAs of the token server. librdkafka requires the file when it creates a client, but parses it only later.
const HTTPS_CA: &str = "https.ca.location";
/// The files that a client reads for each request to a token server.
const ASSERTION_FILES: [&str; 3] = [
    "sasl.oauthbearer.assertion.file",
    "sasl.oauthbearer.assertion.jwt.template.file",
    "sasl.oauthbearer.assertion.private.key.file",
];
/// Prefixes of the properties that make up the client's certificate. A part of them is invalid without the rest.
const IDENTITY: [&str; 3] = ["ssl.certificate.", "ssl.key.", "ssl.keystore."];
/// A shorter value is not removed from librdkafka's messages, because it would match their own words.
const HIDDEN_BYTES_MIN: usize = 6;

/// Replaces the properties with their resolved values, and checks them. `has_tokens` says that the node itself
/// supplies OAUTHBEARER tokens.
pub(super) async fn prepare(findings: &mut Findings<'_>, kafka: &mut Kafka, sources: &SecretSources, has_tokens: bool) {
    let written = kafka.properties.clone();
    let invalid_before = findings.invalid.len();
    let mut unavailable = Vec::new();
    for (name, value) in &written {
        let value = secrets::resolve(findings, KEY, name, &Secret::new(value.as_str()), sources).await;
        let value = value.unwrap_or_else(|| {
            unavailable.push(name.as_str());
            kafka::default_value(name).unwrap_or_else(|| PLACEHOLDER.to_owned())
        });
        if let Err(error) = kafka::check_property(name, &value) {
            findings.add_invalid(KEY, error.to_string());
        }
        kafka.properties.insert(name.clone(), value);
    }
    // A property with a default is a choice or a number, on which the validity of others may depend.
    if unavailable.iter().any(|name| kafka::default_value(name).is_some()) {
        return;
    }
    let properties = &kafka.properties;
    let tls_files = if kafka_login::protocol(properties).ends_with("ssl") { &TLS_FILES[..] } else { &[] };
    for name in tls_files.iter().chain([&HTTPS_CA]) {
        if !unavailable.contains(name) && !is_usable_file(findings, name, &written, properties) {
            unavailable.push(name);
        }
    }
    if findings.invalid.len() > invalid_before {
        return;
    }
    match kafka_login::check(properties, has_tokens) {
        Ok(warning) => findings.warnings.extend(warning.map(|what| format!("{KEY}: {what}"))),
        Err(error) => return findings.add_invalid(KEY, error.to_string()),
    }
    if let Err(why) = dry_run(&kafka.bootstrap, without(properties, &unavailable)) {
        findings.add_invalid(KEY, format!("librdkafka refuses them: {}", hide_values(why, &written, properties)));
    }
}

/// Checks the files that librdkafka reads only when it asks a token server.
pub(super) fn check_token_files(findings: &mut Findings<'_>, written: &Config, kafka: &Kafka) {
    let properties = &kafka.properties;
    if !kafka_login::is_oidc(properties) {
        return;
    }
    for name in ASSERTION_FILES {
        is_usable_file(findings, name, written, properties);
    }
    let Some(file) = properties.get(HTTPS_CA).filter(|file| Path::new(file).is_file()) else { return };
    let as_broker_ca = [("security.protocol", "ssl"), ("ssl.ca.location", file)];
    let as_broker_ca = Config::from(as_broker_ca.map(|(name, value)| (name.to_owned(), value.to_owned())));
    if dry_run(&kafka.bootstrap, as_broker_ca).is_err() {
        findings.add_invalid(KEY, format!("{HTTPS_CA}: `{}` holds no usable PEM certificate", written[HTTPS_CA]));
    }
}

/// Returns false if the property is set, but its file cannot be opened.
fn is_usable_file(findings: &mut Findings<'_>, name: &str, written: &Config, properties: &Config) -> bool {
    match properties.get(name).map(String::as_str) {
        None => true,
        // librdkafka searches the system's CA bundles.
        Some("probe") if name.ends_with(".ca.location") => true,
        Some(value) if value.contains("-----BEGIN") => {
            findings.add_invalid(KEY, format!("{name}: must be the path of a file, but is PEM text"));
            false
        }
        Some(path) => findings.is_readable_as(KEY, Path::new(path), &format!("{name}: `{}`", written[name])),
    }
}

/// Returns the properties that can be tried on this machine. Those of SASL stay, as any text can stand for them.
fn without(properties: &Config, unavailable: &[&str]) -> Config {
    let is_identity = |name: &str| IDENTITY.iter().any(|prefix| name.starts_with(prefix));
    let lacks_identity = unavailable.iter().any(|name| is_identity(name));
    let is_kept = |name: &str| {
        name.starts_with("sasl.") || !(unavailable.contains(&name) || (lacks_identity && is_identity(name)))
    };
    properties.iter().filter(|(name, _)| is_kept(name)).map(|(name, value)| (name.clone(), value.clone())).collect()
}

fn dry_run(bootstrap: &str, properties: Config) -> Result<(), String> {
    let mut options = kafka::Options::new(ClusterId::default(), bootstrap);
    options.properties = properties;
    kafka::dry_run(&options)
}

/// Removes from a message the values that `config print-effective` would not show.
fn hide_values(message: String, written: &Config, properties: &Config) -> String {
    let shown = redacted_config(written);
    let hidden = properties.iter().filter(|(name, value)| shown[*name] != **value && value.len() >= HIDDEN_BYTES_MIN);
    hidden.fold(message, |message, (_, value)| message.replace(value, HIDDEN))
}
