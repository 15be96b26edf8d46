//! The properties that may be passed through to librdkafka: those that cannot affect fencing, exactly-once writes or
//! the duration of a takeover.

use rdkafka::config::ClientConfig;

use super::error::{Error, rejected};

/// Properties that may be passed through to every client.
const ALLOWED: &[&str] = &[
    "broker.address.family",
    "broker.address.ttl",
    "client.dns.lookup",
    "client.id",
    "client.rack",
    "connections.max.idle.ms",
    "enable.ssl.certificate.verification",
    "https.ca.location",
    "https.ca.pem",
    "log.connection.close",
    "message.max.bytes",
    "metadata.max.age.ms",
    "receive.message.max.bytes",
    "reconnect.backoff.max.ms",
    "reconnect.backoff.ms",
    "security.protocol",
    "socket.connection.setup.timeout.ms",
    "socket.receive.buffer.bytes",
    "socket.send.buffer.bytes",
    "topic.metadata.refresh.interval.ms",
];
/// Properties that may be passed through and make sense for producers only.
pub(crate) const ALLOWED_FOR_PRODUCERS: &[&str] = &[
    "batch.num.messages",
    "batch.size",
    "compression.codec",
    "compression.level",
    "compression.type",
    "queue.buffering.max.kbytes",
];
/// Prefixes of properties that may be passed through, except for those in `REFUSED_FAMILIES`.
const ALLOWED_FAMILIES: &[&str] = &["sasl.", "ssl."];
/// These load code or run a shell command, which a property file must not be able to do.
const REFUSED_FAMILIES: &[&str] = &["sasl.kerberos.kinit.cmd", "ssl.engine.", "ssl.providers"];

fn is_allowed(key: &str) -> bool {
    ALLOWED.contains(&key)
        || ALLOWED_FOR_PRODUCERS.contains(&key)
        || (ALLOWED_FAMILIES.iter().any(|family| key.starts_with(family))
            && !REFUSED_FAMILIES.iter().any(|family| key.starts_with(family)))
}

/// Checks one property that is to be passed through to librdkafka.
pub fn check_property(key: &str, value: &str) -> Result<(), Error> {
    if !is_allowed(key) {
        return Err(rejected(format!("property {key}"), why_refused(key)));
    }
    match ClientConfig::new().set(key, value).create_native_config() {
        Ok(_) => Ok(()),
        Err(_) => {
            let why = java_security(key).unwrap_or("librdkafka does not accept its name or value");
            Err(rejected(format!("property {key}"), why))
        }
    }
}

fn why_refused(key: &str) -> &'static str {
    match key {
        "transactional.id" | "acks" | "request.required.acks" | "enable.idempotence" => {
            "fencing and exactly-once writes depend on it; remove it"
        }
        "transaction.timeout.ms" | "message.timeout.ms" | "socket.timeout.ms" | "retry.backoff.ms" | "linger.ms" => {
            "takeover timing depends on it; remove it"
        }
        "debug" => "librdkafka's debug log may show credentials; remove it",
        _ if REFUSED_FAMILIES.iter().any(|family| key.starts_with(family)) || key == "plugin.library.paths" => {
            "it loads code or runs a command; remove it"
        }
        _ => "it is not on the list of properties that may be passed through; remove it",
    }
}

/// Describes librdkafka's equivalent of a Java client's security setting.
pub(crate) fn java_security(name: &str) -> Option<&'static str> {
    Some(match name {
        "ssl.keystore.type" | "ssl.truststore.type" => "stores are PEM files, so it is not needed",
        "ssl.keystore.key" => "it is called ssl.key.pem",
        "ssl.keystore.certificate.chain" => "it is called ssl.certificate.pem",
        "ssl.truststore.certificates" => "it is called ssl.ca.pem",
        "ssl.truststore.location" | "ssl.truststore.password" => {
            "CA certificates go in a PEM file, ssl.ca.location (from a JKS store: keytool -exportcert -rfc)"
        }
        "ssl.keystore.location" | "ssl.keystore.password" => {
            "a key and its certificate are PEM files, ssl.key.location and ssl.certificate.location, or a PKCS#12 store \
             (from a JKS store: keytool -importkeystore -deststoretype pkcs12)"
        }
        "sasl.jaas.config" => "PLAIN and SCRAM use sasl.username and sasl.password",
        "sasl.client.callback.handler.class" | "sasl.login.callback.handler.class" | "sasl.login.class" => {
            "no Java classes are loaded; OAUTHBEARER uses sasl.oauthbearer.*"
        }
        "ssl.protocol" | "ssl.enabled.protocols" | "ssl.provider" | "ssl.engine.factory.class" => {
            "OpenSSL chooses this, so it is not needed"
        }
        _ => return None,
    })
}
