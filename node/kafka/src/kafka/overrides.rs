//! Validates a connector's `producer.override.*` settings, under their Java or librdkafka names. Settings that
//! takeovers and exactly-once writes depend on are accepted but ignored, with a warning, because configurations written
//! for other connectors contain them. Security settings belong to the node: creating a connector must not be a way to
//! weaken them. The API calls this on create, and `worker` when it creates a producer. Pure, except that librdkafka
//! checks the values.

use twinfeed_config::nearest;
use twinfeed_model::{
    connector::Config,
    secret::{Secret, SecretPart},
    spec::{FieldError, Warning},
    spec_keys::PRODUCER_OVERRIDE_PREFIX,
};

use super::properties::{check_property, java_security};

/// Buffer space that a producer needs to hold the largest batch at once, including the overhead of its records.
const BATCH_BYTES_MAX: u64 = 20 * 1024 * 1024;

/// The result of validating a connector's overrides.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Overrides {
    /// The properties to apply, under their librdkafka names.
    pub properties: Config,
    /// The settings that are accepted but ignored, with the reasons.
    pub warnings: Vec<Warning>,
}

/// How one setting is handled.
#[derive(Debug, Clone, Copy)]
enum OverrideRule {
    /// Passed on under this librdkafka name.
    Used(&'static str),
    /// The buffer size in bytes, converted to librdkafka's kilobytes.
    BufferBytes,
    /// The buffer size in kilobytes.
    BufferKilobytes,
    /// A compression level that applies only to this codec.
    Level(&'static str),
    /// A socket buffer size, where -1 selects the system default.
    SocketBytes(&'static str),
    /// Accepted but ignored, for this reason.
    NotUsed(&'static str),
    /// Accepted only for the byte array and string serializers, which do not change a record.
    Serializer,
    Refused(&'static str),
}

const TIMING: &str = "takeover timing depends on it, so the node sets it";
const EXACTLY_ONCE: &str = "exactly-once writing depends on it, so the node sets it";
const METRICS: &str = "the node exports its own metrics";
const NO_COUNTERPART: &str = "librdkafka has no such setting";
const PARTITION: &str = "twinfeed.partition chooses the partition of records without a key";
const CODE: &str = "it loads code";

/// The rule for every known setting.
const RULES: &[(&str, OverrideRule)] = &[
    ("batch.num.messages", OverrideRule::Used("batch.num.messages")),
    ("batch.size", OverrideRule::Used("batch.size")),
    ("broker.address.family", OverrideRule::Used("broker.address.family")),
    ("broker.address.ttl", OverrideRule::Used("broker.address.ttl")),
    ("buffer.memory", OverrideRule::BufferBytes),
    ("queue.buffering.max.kbytes", OverrideRule::BufferKilobytes),
    ("client.dns.lookup", OverrideRule::Used("client.dns.lookup")),
    ("client.id", OverrideRule::Used("client.id")),
    ("client.rack", OverrideRule::Used("client.rack")),
    ("compression.codec", OverrideRule::Used("compression.codec")),
    ("compression.level", OverrideRule::Used("compression.level")),
    ("compression.type", OverrideRule::Used("compression.type")),
    ("compression.gzip.level", OverrideRule::Level("gzip")),
    ("compression.lz4.level", OverrideRule::Level("lz4")),
    ("compression.zstd.level", OverrideRule::Level("zstd")),
    ("connections.max.idle.ms", OverrideRule::Used("connections.max.idle.ms")),
    ("log.connection.close", OverrideRule::Used("log.connection.close")),
    ("max.request.size", OverrideRule::Used("message.max.bytes")),
    ("message.max.bytes", OverrideRule::Used("message.max.bytes")),
    ("metadata.max.age.ms", OverrideRule::Used("metadata.max.age.ms")),
    ("receive.message.max.bytes", OverrideRule::Used("receive.message.max.bytes")),
    ("reconnect.backoff.max.ms", OverrideRule::Used("reconnect.backoff.max.ms")),
    ("reconnect.backoff.ms", OverrideRule::Used("reconnect.backoff.ms")),
    ("receive.buffer.bytes", OverrideRule::SocketBytes("socket.receive.buffer.bytes")),
    ("send.buffer.bytes", OverrideRule::SocketBytes("socket.send.buffer.bytes")),
    ("socket.receive.buffer.bytes", OverrideRule::Used("socket.receive.buffer.bytes")),
    ("socket.send.buffer.bytes", OverrideRule::Used("socket.send.buffer.bytes")),
    ("socket.connection.setup.timeout.ms", OverrideRule::Used("socket.connection.setup.timeout.ms")),
    ("topic.metadata.refresh.interval.ms", OverrideRule::Used("topic.metadata.refresh.interval.ms")),
    ("acks", OverrideRule::NotUsed(EXACTLY_ONCE)),
    ("request.required.acks", OverrideRule::NotUsed(EXACTLY_ONCE)),
    ("enable.idempotence", OverrideRule::NotUsed(EXACTLY_ONCE)),
    ("enable.gapless.guarantee", OverrideRule::NotUsed(EXACTLY_ONCE)),
    ("max.in.flight", OverrideRule::NotUsed(EXACTLY_ONCE)),
    ("max.in.flight.requests.per.connection", OverrideRule::NotUsed(EXACTLY_ONCE)),
    ("message.send.max.retries", OverrideRule::NotUsed(EXACTLY_ONCE)),
    ("retries", OverrideRule::NotUsed(EXACTLY_ONCE)),
    ("transactional.id", OverrideRule::NotUsed(EXACTLY_ONCE)),
    ("transaction.two.phase.commit.enable", OverrideRule::NotUsed(EXACTLY_ONCE)),
    ("delivery.timeout.ms", OverrideRule::NotUsed(TIMING)),
    ("linger.ms", OverrideRule::NotUsed(TIMING)),
    ("max.block.ms", OverrideRule::NotUsed(TIMING)),
    ("message.timeout.ms", OverrideRule::NotUsed(TIMING)),
    ("queue.buffering.max.messages", OverrideRule::NotUsed(TIMING)),
    ("queue.buffering.max.ms", OverrideRule::NotUsed(TIMING)),
    ("request.timeout.ms", OverrideRule::NotUsed(TIMING)),
    ("retry.backoff.max.ms", OverrideRule::NotUsed(TIMING)),
    ("retry.backoff.ms", OverrideRule::NotUsed(TIMING)),
    ("socket.keepalive.enable", OverrideRule::NotUsed(TIMING)),
    ("socket.nagle.disable", OverrideRule::NotUsed(TIMING)),
    ("socket.timeout.ms", OverrideRule::NotUsed(TIMING)),
    ("topic.metadata.propagation.max.ms", OverrideRule::NotUsed(TIMING)),
    ("transaction.timeout.ms", OverrideRule::NotUsed(TIMING)),
    ("auto.include.jmx.reporter", OverrideRule::NotUsed(METRICS)),
    ("enable.metrics.push", OverrideRule::NotUsed(METRICS)),
    ("metric.reporters", OverrideRule::NotUsed(METRICS)),
    ("metrics.num.samples", OverrideRule::NotUsed(METRICS)),
    ("metrics.recording.level", OverrideRule::NotUsed(METRICS)),
    ("metrics.sample.window.ms", OverrideRule::NotUsed(METRICS)),
    ("metadata.max.idle.ms", OverrideRule::NotUsed(NO_COUNTERPART)),
    ("metadata.recovery.strategy", OverrideRule::NotUsed(TIMING)),
    ("metadata.recovery.rebootstrap.trigger.ms", OverrideRule::NotUsed(TIMING)),
    ("socket.connection.setup.timeout.max.ms", OverrideRule::NotUsed(NO_COUNTERPART)),
    ("key.serializer", OverrideRule::Serializer),
    ("value.serializer", OverrideRule::Serializer),
    ("partitioner", OverrideRule::Refused(PARTITION)),
    ("partitioner.adaptive.partitioning.enable", OverrideRule::NotUsed(PARTITION)),
    ("partitioner.availability.timeout.ms", OverrideRule::NotUsed(PARTITION)),
    ("partitioner.class", OverrideRule::Refused(PARTITION)),
    ("partitioner.ignore.keys", OverrideRule::NotUsed(PARTITION)),
    ("bootstrap.servers", OverrideRule::Refused("the brokers belong to the node: set kafka.bootstrap in node.toml")),
    ("config.providers", OverrideRule::Refused("the providers of a node are ${env:…}, ${file:…} and ${directory:…}")),
    ("debug", OverrideRule::Refused("librdkafka's debug log may show credentials")),
    ("interceptor.classes", OverrideRule::Refused(CODE)),
    ("plugin.library.paths", OverrideRule::Refused(CODE)),
];

/// Prefixes of settings that only the node may set: credentials, trusted CAs, and files on the node.
const NODE_FAMILIES: &[&str] = &["enable.sasl.", "enable.ssl.", "https.", "sasl.", "security.", "ssl."];

/// Validates a connector's producer overrides. A value with an unresolved reference is not checked.
///
/// # Errors
/// Every refused setting, with a hint. Values are never quoted, since any value may be a secret.
pub fn overrides(given: &Config, message_bytes_max: usize) -> Result<Overrides, Vec<FieldError>> {
    let mut found = Overrides::default();
    let mut errors = Vec::new();
    for (name, value) in given {
        match check_override(name, value, given, message_bytes_max as u64) {
            Ok(OverrideDecision::Set(name, value)) => {
                if value
                    .parse::<u64>()
                    .is_ok_and(|bytes| name == "message.max.bytes" && bytes < message_bytes_max as u64)
                {
                    let text = format!(
                        "messages above this limit are left out, although up to {message_bytes_max} bytes are read from the feed"
                    );
                    found.warnings.push(Warning { key: key(name), message: text });
                }
                found.properties.insert(name.to_owned(), value);
            }
            Ok(OverrideDecision::Ignored(why)) => {
                found.warnings.push(Warning { key: key(name), message: format!("accepted and not used: {why}") });
            }
            Err((message, hint)) => errors.push(FieldError { key: key(name), message, hint }),
        }
    }
    if errors.is_empty() { Ok(found) } else { Err(errors) }
}

enum OverrideDecision {
    Set(&'static str, String),
    Ignored(&'static str),
}

fn key(name: &str) -> String {
    format!("{PRODUCER_OVERRIDE_PREFIX}{name}")
}

/// An error message and a hint.
type OverrideError = (String, String);

fn check_override(
    name: &str,
    value: &str,
    given: &Config,
    message_bytes_max: u64,
) -> Result<OverrideDecision, OverrideError> {
    if NODE_FAMILIES.iter().any(|family| name.starts_with(family)) {
        let what = format!("{} cannot be set by a connector: Kafka security is configured on the node", key(name));
        return Err((what, node_hint(name)));
    }
    let Some((_, rule)) = RULES.iter().find(|(known, _)| *known == name) else { return unknown(name) };
    let (to, value) = match *rule {
        OverrideRule::NotUsed(why) => return Ok(OverrideDecision::Ignored(why)),
        OverrideRule::Refused(why) => {
            return Err((format!("{} cannot be set: {why}", key(name)), "remove it".to_owned()));
        }
        OverrideRule::Serializer if value.ends_with("ByteArraySerializer") || value.ends_with("StringSerializer") => {
            return Ok(OverrideDecision::Ignored("records are written without a serializer"));
        }
        OverrideRule::Serializer => {
            return Err((format!("{} would change the bytes of a record", key(name)), "remove it".to_owned()));
        }
        OverrideRule::Level(codec) => {
            let codecs = ["compression.type", "compression.codec"];
            if !codecs.iter().any(|name| given.get(*name).is_some_and(|value| value == codec)) {
                return Ok(OverrideDecision::Ignored("compression.type selects a different codec"));
            }
            ("compression.level", value.to_owned())
        }
        OverrideRule::SocketBytes(to) => (to, if value == "-1" { "0".to_owned() } else { value.to_owned() }),
        OverrideRule::BufferBytes | OverrideRule::BufferKilobytes if has_reference(value) => {
            ("queue.buffering.max.kbytes", value.to_owned())
        }
        OverrideRule::BufferBytes => buffer(name, value, 1, message_bytes_max)?,
        OverrideRule::BufferKilobytes => buffer(name, value, 1024, message_bytes_max)?,
        OverrideRule::Used("batch.size") if value == "0" => ("batch.size", "1".to_owned()),
        OverrideRule::Used(to) => (to, value.to_owned()),
    };
    if !has_reference(&value) && check_property(to, &value).is_err() {
        let hint = if to == name { String::new() } else { format!("librdkafka calls it {to}") };
        return Err((
            format!("Invalid value for configuration {}: the Kafka client does not accept it", key(name)),
            hint,
        ));
    }
    Ok(OverrideDecision::Set(to, value))
}

/// Converts the producer's buffer size to kilobytes. The largest batch must fit, or nothing could be written.
fn buffer(name: &str, value: &str, unit: u64, message_bytes_max: u64) -> Result<(&'static str, String), OverrideError> {
    let Ok(number) = value.trim().parse::<u64>() else {
        return Err((
            format!("Invalid value for configuration {}: Not a number of type LONG", key(name)),
            String::new(),
        ));
    };
    let bytes_min = BATCH_BYTES_MAX + message_bytes_max;
    if number.saturating_mul(unit) < bytes_min {
        let what = format!(
            "Invalid value for configuration {}: the producer's buffer must hold a full batch and the largest message",
            key(name)
        );
        return Err((what, format!("set it to at least {}", bytes_min.div_ceil(unit))));
    }
    Ok(("queue.buffering.max.kbytes", number.saturating_mul(unit).div_ceil(1024).to_string()))
}

/// Returns whether the value contains an unresolved reference.
fn has_reference(value: &str) -> bool {
    Secret::new(value).parts().iter().any(|part| !matches!(part, SecretPart::Literal(_)))
}

fn node_hint(name: &str) -> String {
    let java = java_security(name).map(|remedy| format!(", where {remedy}")).unwrap_or_default();
    format!("set it in node.toml under [kafka.properties]{java}")
}

/// Kafka's producer ignores a setting that it does not know, so only the misspelling of a setting with an effect is an error.
fn unknown(name: &str) -> Result<OverrideDecision, OverrideError> {
    let with_effect = RULES.iter().filter(|(_, rule)| !matches!(rule, OverrideRule::NotUsed(_)));
    match nearest(name, with_effect.map(|(known, _)| *known)) {
        Some(near) => Err((format!("Unknown configuration {}", key(name)), format!("did you mean {}?", key(near)))),
        None => Ok(OverrideDecision::Ignored("it is not a supported setting of the Kafka producer or librdkafka")),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rdkafka::ClientConfig;
    use twinfeed_model::ids::ClusterId;

    use super::*;
    use crate::kafka::Options;

    fn given(pairs: &[(&str, &str)]) -> Config {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn used(pairs: &[(&str, &str)]) -> Overrides {
        overrides(&given(pairs), 4 << 20).expect("all are accepted")
    }

    fn refused(name: &str, value: &str) -> FieldError {
        let mut errors = overrides(&given(&[(name, value)]), 4 << 20).expect_err(name);
        assert_eq!((errors.len(), errors[0].key.clone()), (1, key(name)));
        errors.remove(0)
    }

    #[test]
    fn java_names_keep_their_java_meaning() {
        for (name, value, to, becomes) in [
            ("max.request.size", "2000000", "message.max.bytes", "2000000"),
            ("batch.size", "32768", "batch.size", "32768"),
            ("batch.size", "0", "batch.size", "1"),
            ("buffer.memory", "67108865", "queue.buffering.max.kbytes", "65537"),
            ("queue.buffering.max.kbytes", "65536", "queue.buffering.max.kbytes", "65536"),
            ("compression.type", "lz4", "compression.type", "lz4"),
            ("client.id", "feeds", "client.id", "feeds"),
            ("send.buffer.bytes", "-1", "socket.send.buffer.bytes", "0"),
            ("client.id", "${env:ID}", "client.id", "${env:ID}"),
        ] {
            let found = used(&[(name, value)]);
            assert_eq!(found.properties.get(to).map(String::as_str), Some(becomes), "{name}");
        }
        let both =
            used(&[("compression.type", "zstd"), ("compression.zstd.level", "5"), ("compression.lz4.level", "9")]);
        assert_eq!(both.properties["compression.level"], "5");
        assert_eq!(both.warnings.len(), 1);
    }

    #[test]
    fn librdkafka_accepts_every_name_that_is_passed_on() {
        for (name, rule) in RULES {
            if let OverrideRule::Used(to) | OverrideRule::SocketBytes(to) = rule {
                let values = ["1000", "true", "any", "use_all_dns_ips", "lz4", "5"];
                assert!(values.iter().any(|value| check_property(to, value).is_ok()), "{name} -> {to}");
            }
        }
    }

    #[test]
    fn settings_that_the_guarantee_depends_on_are_ignored_with_a_warning() {
        for name in [
            "linger.ms",
            "acks",
            "enable.idempotence",
            "retries",
            "delivery.timeout.ms",
            "request.timeout.ms",
            "max.in.flight.requests.per.connection",
            "transaction.timeout.ms",
            "transactional.id",
            "max.block.ms",
        ] {
            let found = used(&[(name, "1")]);
            assert!(found.properties.is_empty(), "{name}");
            assert_eq!(found.warnings[0].key, key(name));
            assert!(found.warnings[0].message.contains("depends on it"), "{:?}", found.warnings);
        }
        let serializer = used(&[("key.serializer", "org.apache.kafka.common.serialization.ByteArraySerializer")]);
        assert!(serializer.properties.is_empty());
        assert!(refused("value.serializer", "com.example.Avro").message.contains("change the bytes"));
    }

    #[test]
    fn a_connector_cannot_weaken_the_security_of_the_node() {
        for (name, hint) in [
            ("security.protocol", "node.toml under [kafka.properties]"),
            ("ssl.key.pem", "node.toml"),
            ("ssl.endpoint.identification.algorithm", "node.toml"),
            ("sasl.mechanism", "node.toml"),
            ("enable.ssl.certificate.verification", "node.toml"),
            ("https.ca.location", "node.toml"),
            ("ssl.keystore.location", "PEM"),
            ("ssl.truststore.location", "ssl.ca.location"),
            ("sasl.jaas.config", "sasl.username and sasl.password"),
        ] {
            let error = refused(name, "hunter2");
            assert!(error.hint.contains(hint) && error.message.contains("configured on the node"), "{error:?}");
            assert!(!format!("{error:?}").contains("hunter2"));
        }
        for name in ["bootstrap.servers", "interceptor.classes", "plugin.library.paths", "debug", "partitioner.class"] {
            refused(name, "x");
        }
    }

    #[test]
    fn typos_bad_values_and_too_small_buffers_are_refused() {
        assert_eq!(refused("compresion.type", "1").hint, "did you mean producer.override.compression.type?");
        assert_eq!(used(&[("no.such.thing", "1"), ("linger.m", "1")]).warnings.len(), 2);
        assert!(refused("compression.type", "hunter2").message.contains("does not accept it"));
        assert!(refused("max.request.size", "1").hint.contains("message.max.bytes"));
        assert!(refused("buffer.memory", "1048576").hint.contains("at least 25165824"));
        assert!(refused("buffer.memory", "lots").message.contains("Not a number"));
        let small = used(&[("max.request.size", "2000")]);
        assert!(small.warnings[0].message.contains("left out"), "{small:?}");
    }

    const FURTHER: [&str; 15] = [
        "ssl.key.location",
        "ssl.engine.location",
        "ssl.providers",
        "sasl.oauthbearer.token.endpoint.url",
        "sasl.oauthbearer.method",
        "sasl.kerberos.kinit.cmd",
        "enable.ssl.certificate.verification",
        "security.protocol",
        "SSL.KEY.LOCATION",
        " ssl.key.location",
        "metadata.broker.list",
        "group.id",
        "builtin.features",
        "opaque",
        "log_cb",
    ];
    const VALUES: [&str; 9] =
        ["true", "false", "none", "zstd", "-1", "", "canary", "/etc/passwd", "http://169.254.169.254/"];

    /// Generates settings with real or near-real names, and with values that could be dangerous.
    fn settings() -> impl Strategy<Value = Config> {
        let known = RULES.iter().map(|(name, _)| (*name).to_owned()).collect::<Vec<_>>();
        let name = prop_oneof![
            6 => prop::sample::select(known),
            4 => prop::sample::select(&FURTHER[..]).prop_map(str::to_owned),
            1 => "[a-z.]{0,20}",
        ];
        let value = prop_oneof!["[0-9]{1,12}", prop::sample::select(&VALUES[..]).prop_map(str::to_owned), ".{0,8}",];
        prop::collection::btree_map(name, value, 0..8).prop_map(Config::from)
    }

    proptest! {
        /// No override changes a producer setting that the guarantee or the node's security depends on.
        #[test]
        fn no_override_changes_a_setting_that_the_node_controls(given in settings()) {
            let node = [("sasl.username", "node"), ("security.protocol", "sasl_ssl"), ("ssl.ca.location", "/ca")];
            let mut options = Options::new(ClusterId("c".to_owned()), "127.0.0.1:1");
            options.properties = node.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
            let before = options.for_producer("t", options.tuning("t", []));
            match overrides(&given, 4 << 20) {
                Err(errors) => {
                    let shown = format!("{errors:?}");
                    prop_assert!(!shown.contains("canary"), "{}", shown);
                },
                Ok(found) => {
                    options.properties.extend(found.properties);
                    prop_assert!(options.check().is_ok());
                    let after = options.for_producer("t", options.tuning("t", []));
                    let changed = |config: &ClientConfig| {
                        let may_differ = |name: &str| RULES.iter().any(|(_, rule)| match rule {
                            OverrideRule::Used(to) | OverrideRule::SocketBytes(to) => *to == name,
                            OverrideRule::BufferBytes | OverrideRule::BufferKilobytes => name == "queue.buffering.max.kbytes",
                            OverrideRule::Level(_) => name == "compression.level",
                            OverrideRule::NotUsed(_) | OverrideRule::Serializer | OverrideRule::Refused(_) => false,
                        });
                        let all = config.config_map();
                        let kept = all.iter().filter(|(name, _)| !may_differ(name));
                        kept.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect::<Config>()
                    };
                    prop_assert_eq!(changed(&before), changed(&after));
                }
            }
        }
    }
}
