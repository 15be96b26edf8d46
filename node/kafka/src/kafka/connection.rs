//! How to reach Kafka, and the librdkafka configuration that all kinds of client share.

use std::sync::Arc;

use rdkafka::config::{ClientConfig, FromClientConfigAndContext, RDKafkaLogLevel};
use twinfeed_model::connector::Config;

use super::{
    callbacks::KafkaCallbacks,
    error::{Error, rejected},
    properties::ALLOWED_FOR_PRODUCERS,
    tokens::{AnyClient, Tokens},
};

/// Above the largest backoff of a producer, so that a request which timed out always counts as retried.
const SOCKET_TIMEOUT_MS: u64 = 5_000;
/// `retry.backoff.ms` of all clients but producers, whose backoff follows the brokers.
const RETRY_BACKOFF_MS: u64 = 500;

/// Requests in a row that may time out before a secured connection is closed. By default one is enough, and a broker
/// that is slow because of logins would get another login for each.
const SECURED_TIMEOUTS_MAX: u32 = 10;

/// The settings with which a client connects. It has no `Debug`, as the properties hold credentials.
#[derive(Clone, Copy)]
pub struct Connection<'a> {
    pub(crate) bootstrap: &'a str,
    pub(crate) properties: &'a Config,
    pub(crate) tokens: Option<&'a Arc<Tokens>>,
}

impl Connection<'_> {
    /// Returns whether connections use TLS, authentication, or both.
    pub fn is_secured(&self) -> bool {
        self.properties.get("security.protocol").is_some_and(|protocol| !protocol.eq_ignore_ascii_case("plaintext"))
    }

    /// Returns the configuration for metadata requests and topic creation. The isolation level selects which end
    /// offsets are returned.
    pub(crate) fn for_topics(&self, isolation: &str) -> ClientConfig {
        let mut config = self.config(|key| !ALLOWED_FOR_PRODUCERS.contains(&key) && key != "message.max.bytes");
        config.set("isolation.level", isolation).set("allow.auto.create.topics", "false");
        config
    }

    /// Returns the configuration of any client, with the passed-through properties that `keep` selects.
    pub(crate) fn config(&self, keep: impl Fn(&str) -> bool) -> ClientConfig {
        keep_openssl_at_exit();
        let mut config = ClientConfig::new();
        config.set("client.id", "twinfeed").set("reconnect.backoff.ms", "50").set("reconnect.backoff.max.ms", "1000");
        if self.is_secured() {
            config.set("socket.max.fails", SECURED_TIMEOUTS_MAX.to_string());
        }
        for (key, value) in self.properties.iter().filter(|(key, _)| keep(key)) {
            config.set(key, value);
        }
        if self.tokens.is_some() {
            // Two names of one property, and either may have been passed through.
            config.set("sasl.mechanism", "OAUTHBEARER").set("sasl.mechanisms", "OAUTHBEARER");
        }
        // Set after the pass-through, so that these values take precedence.
        config
            .set("bootstrap.servers", self.bootstrap)
            .set("socket.timeout.ms", SOCKET_TIMEOUT_MS.to_string())
            .set("retry.backoff.ms", RETRY_BACKOFF_MS.to_string())
            .set("retry.backoff.max.ms", (2 * RETRY_BACKOFF_MS).to_string())
            // KIP-714 would keep histograms per client and broker: ten megabytes on a node with eight writers.
            .set("enable.metrics.push", "false")
            .set("socket.keepalive.enable", "true")
            .set("socket.nagle.disable", "true")
            .set_log_level(RDKafkaLogLevel::Warning);
        config
    }
}

/// Keeps a consumer from returning to the bootstrap servers by itself. librdkafka forgets its backoff each time, so every
/// consumer would connect 37 times a second for as long as Kafka is down or refuses its login. A consumer that finds no broker
/// is replaced instead (docs/adr/0033).
pub(crate) fn keep_reconnect_backoff(config: &mut ClientConfig) {
    config.set("metadata.recovery.strategy", "none");
}

/// Keeps OpenSSL from freeing its state when the process exits. Clients are destroyed on threads that can outlive `main`, and
/// would then crash the process. It has an effect only before librdkafka's first client has initialised OpenSSL.
#[doc(hidden)]
pub fn keep_openssl_at_exit() {
    openssl_sys::init();
}

/// Creates a client of any kind, which logs in with `tokens` if there are any.
pub(crate) fn create_client<T>(config: &ClientConfig, tokens: Option<&Arc<Tokens>>) -> Result<Arc<T>, Error>
where
    T: AnyClient + FromClientConfigAndContext<KafkaCallbacks> + 'static,
{
    // The error may quote a secret value, so drop it. `Options::check` has already reported bad properties.
    let refused = |_| rejected("the client's configuration", "check the properties passed to librdkafka");
    let client: Arc<T> = Arc::new(config.create_with_context(KafkaCallbacks::default()).map_err(refused)?);
    if let Some(tokens) = tokens {
        tokens.supply(client.clone());
    }
    Ok(client)
}
