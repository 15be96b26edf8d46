//! Finds the settings that librdkafka rejects only when it creates a client, such as an unusable certificate or an
//! incomplete login. `config` calls it before a node starts. It never opens a connection.

use rdkafka::{
    ClientConfig,
    client::{Client, DefaultClientContext},
    error::KafkaError,
    types::RDKafkaType,
};

use super::options::Options;

/// Creates and drops each kind of client that a node uses.
///
/// # Errors
/// librdkafka's reason, which may quote the value of a property.
pub fn dry_run(options: &Options) -> Result<(), String> {
    let clients = [
        (options.for_producer("dry-run", options.tuning("dry-run", [])), RDKafkaType::RD_KAFKA_PRODUCER),
        (options.for_reader(), RDKafkaType::RD_KAFKA_CONSUMER),
        (options.connection().for_topics("read_committed"), RDKafkaType::RD_KAFKA_PRODUCER),
    ];
    clients.into_iter().try_for_each(|(config, kind)| {
        let config = offline(config);
        let created = config.create_native_config().and_then(|native| {
            // Nothing polls the client, so its log is discarded.
            Client::new(&config, native, kind, DefaultClientContext)
        });
        created.map(drop).map_err(|error| match error {
            KafkaError::ClientCreation(why) | KafkaError::ClientConfig(_, why, ..) => why,
            other => other.to_string(),
        })
    })
}

/// Removes everything that a new client would connect to.
fn offline(mut config: ClientConfig) -> ClientConfig {
    config.remove("bootstrap.servers");
    // A client that logs in with OAUTHBEARER calls the token server as soon as it exists. Without SASL it does not, and
    // librdkafka still validates the `sasl.oauthbearer.*` properties.
    if ["sasl.mechanism", "sasl.mechanisms"].iter().any(|key| config.get(key) == Some("OAUTHBEARER")) {
        let is_tls = config.get("security.protocol").is_some_and(|name| name.to_ascii_lowercase().contains("ssl"));
        config.set("security.protocol", if is_tls { "ssl" } else { "plaintext" });
    }
    config
}

/// Returns librdkafka's default for a property, or `None` if it has none or is unknown.
pub fn default_value(key: &str) -> Option<String> {
    let value = ClientConfig::new().create_native_config().ok()?.get(key).ok()?;
    Some(value.trim_end_matches('\0').to_owned()).filter(|value| !value.is_empty())
}
