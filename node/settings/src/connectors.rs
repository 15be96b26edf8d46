//! The node's keys for connectors: their defaults, and the files, secrets and topics that they may use.

use std::path::PathBuf;

use twinfeed_connectors::AllowedPaths;
use twinfeed_kafka::kafka;
use twinfeed_model::{
    classes::CONSUMER_OVERRIDE_PREFIX, connector::Config, defaults::is_converter_key,
    spec_keys::PRODUCER_OVERRIDE_PREFIX,
};
use twinfeed_net::SecretScope;

use super::{NodeConfig, check::Checker};

const DEFAULTS: &str = "connector_defaults";

/// `connector_defaults`, `files.allow`, `secrets.scopes` and `topics.*`.
#[derive(Debug, Clone, Default)]
pub struct ConnectorSettings {
    pub defaults: Config,
    pub files: AllowedPaths,
    pub(super) scopes: Vec<SecretScope>,
    #[doc(hidden)]
    pub topics: kafka::TopicAccess,
}

pub(super) fn read(checker: &mut Checker<'_>, config: &NodeConfig) -> ConnectorSettings {
    let defaults = Config::from(checker.properties(DEFAULTS));
    for problem in check_defaults(&defaults) {
        checker.problem(DEFAULTS, problem);
    }
    let path = |text: &str| if text.is_empty() { Err("a path is empty".to_owned()) } else { Ok(vec![text.into()]) };
    let own = config.tls.files.own.clone();
    let authority = config.tls.files.authority.clone();
    let mut denied: Vec<PathBuf> = vec![config.data_dir.clone(), config.secrets.file_root.clone()];
    denied.extend(own.into_iter().flat_map(|(certificate, key)| [certificate, key]).chain(authority));
    let files = AllowedPaths { allowed: checker.list("files.allow", path), denied };
    let scopes = checker.list("secrets.scopes", |rule| Ok(vec![rule.parse()?]));
    let [read, write] = ["topics.read", "topics.write"].map(|key| checker.list(key, |rule| Ok(vec![rule.parse()?])));
    ConnectorSettings { defaults, files, scopes, topics: kafka::TopicAccess { read, write } }
}

/// Converters are checked with the connectors that use them: a default that every connector replaces does no harm.
fn check_defaults(defaults: &Config) -> Vec<String> {
    let under = |prefix: &str| -> Config {
        let keys = defaults.iter();
        keys.filter_map(|(key, value)| Some((key.strip_prefix(prefix)?.to_owned(), value.clone()))).collect()
    };
    let mut errors = kafka::overrides(&under(PRODUCER_OVERRIDE_PREFIX), 0).err().unwrap_or_default();
    errors.extend(kafka::task::consumer_settings("", &under(CONSUMER_OVERRIDE_PREFIX)).err().unwrap_or_default());
    let mut problems: Vec<String> = errors.into_iter().map(|error| error.message).collect();
    for key in defaults.keys() {
        if key == "consumer.override.group.id" {
            problems.push(format!("`{key}` would make all sinks share their offsets; set it on a connector"));
        } else if !is_converter_key(key)
            && ![PRODUCER_OVERRIDE_PREFIX, CONSUMER_OVERRIDE_PREFIX].iter().any(|it| key.starts_with(it))
        {
            problems.push(format!(
                "`{key}` can have no default: only converters, producer.override.* and consumer.override.* can"
            ));
        }
    }
    problems
}
