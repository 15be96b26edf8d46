//! Lists the secrets that the node itself uses, which no connector may read.

use std::path::{Path, PathBuf};

use twinfeed_kafka::aws::{Authorization, Source};
use twinfeed_model::secret::{Secret, SecretPart};
use twinfeed_net::NodeSecrets;

use super::{LoadedConfig, NodeConfig, aws_login::AwsLogin};

/// The Kafka properties whose values are secret.
const KAFKA_VALUES: [&str; 9] = [
    "sasl.oauthbearer.assertion.private.key.passphrase",
    "sasl.oauthbearer.assertion.private.key.pem",
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.client.secret",
    "sasl.oauthbearer.config",
    "sasl.password",
    "ssl.key.password",
    "ssl.key.pem",
    "ssl.keystore.password",
];
/// The Kafka properties that name a secret file.
const KAFKA_FILES: [&str; 4] = [
    "sasl.oauthbearer.assertion.file",
    "sasl.oauthbearer.assertion.private.key.file",
    "ssl.key.location",
    "ssl.keystore.location",
];
/// The variables that the node reads and that hold secrets among other text.
const VARIABLES: [&str; 3] =
    ["OTEL_EXPORTER_OTLP_HEADERS", "OTEL_EXPORTER_OTLP_TRACES_HEADERS", "TWINFEED_KAFKA__PROPERTIES"];

/// Returns the node's secrets. `resolved` is the configuration of `loaded` with its references resolved.
pub(super) fn list(loaded: &LoadedConfig, resolved: &NodeConfig) -> NodeSecrets {
    let mut own = NodeSecrets::default();
    for written in secret_values(&loaded.config) {
        written.parts().into_iter().for_each(|part| add_reference(&mut own, &part));
    }
    own.values.extend(secret_values(resolved));
    let keys = [&resolved.secrets.store_key, &resolved.secrets.backup_key];
    own.values.extend(keys.into_iter().flat_map(|keys| keys.expose().lines()).map(Secret::new));
    own.values.extend(VARIABLES.into_iter().filter_map(variable));
    own.files.extend(KAFKA_FILES.into_iter().filter_map(|name| resolved.kafka.properties.get(name)).map(PathBuf::from));
    let of_traces = loaded.traces.as_ref().and_then(|traces| traces.tls.as_ref());
    own.files.extend(of_traces.into_iter().chain([&resolved.tls.files]).filter_map(|tls| Some(tls.own.clone()?.1)));
    own.files.extend(loaded.file.clone());
    if let AwsLogin::On(options) = &loaded.aws {
        add_aws(&mut own, &options.source);
    }
    own
}

fn secret_values(config: &NodeConfig) -> Vec<Secret> {
    let of_kafka = KAFKA_VALUES.into_iter().filter_map(|name| config.kafka.properties.get(name)).map(Secret::new);
    let keys = [&config.access.root_token, &config.secrets.store_key, &config.secrets.backup_key];
    keys.into_iter().cloned().chain(of_kafka).collect()
}

fn add_reference(own: &mut NodeSecrets, part: &SecretPart<'_>) {
    match *part {
        SecretPart::Env(name) => own.values.extend(variable(name)),
        SecretPart::File { path, key: None } => own.files.push(path.into()),
        SecretPart::File { path, key: Some(key) } => own.properties.push((path.into(), key.to_owned())),
        SecretPart::Directory { path, file } => own.files.push(Path::new(path).join(file)),
        SecretPart::Literal(_) | SecretPart::Token => {}
    }
}

fn add_aws(own: &mut NodeSecrets, source: &Source) {
    match source {
        Source::Environment(credentials) => {
            own.values.push(credentials.secret_access_key.clone());
            own.values.extend(credentials.session_token.clone());
        }
        Source::Container { authorization: Some(Authorization::Token(token)), .. } => own.values.push(token.clone()),
        Source::Container { authorization: Some(Authorization::File(file)), .. }
        | Source::WebIdentity { token_file: file, .. } => own.files.push(file.clone()),
        Source::Container { authorization: None, .. } | Source::InstanceMetadata { .. } => {}
    }
}

fn variable(name: &str) -> Option<Secret> {
    std::env::var(name).ok().map(Secret::new)
}

#[cfg(test)]
#[path = "own_secrets_test.rs"]
mod tests;
