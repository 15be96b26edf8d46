//! Translates a Kafka Connect worker's properties into the configuration of a single node, for `twinfeed standalone`.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use twinfeed_model::defaults::is_converter_key;

use super::{
    ConfigError, LoadedConfig, environment, exposure,
    source::{self, Problem, RawValue, ValueOrigin, Values},
    validate, worker_security,
};

const BOOTSTRAP: &str = "bootstrap.servers";
const OFFSETS_FILE: &str = "offset.storage.file.filename";
/// The prefixes of the settings of a worker's clients.
const CLIENTS: [&str; 3] = ["producer.", "consumer.", "admin."];
/// Prefixes of the keys that are read elsewhere in this file.
const TRANSLATED: [&str; 6] = [BOOTSTRAP, OFFSETS_FILE, "listeners", "rest.port", "rest.host.name", "config.providers"];
/// Prefixes of the keys that concern only a Java process, a Connect cluster, or its flushing of offsets.
const WITHOUT_COUNTERPART: [&str; 11] = [
    "admin.",
    "config.storage.",
    "exactly.once.source.support",
    "group.id",
    "internal.",
    "offset.",
    "plugin.",
    "rest.advertised.",
    "status.storage.",
    "task.shutdown.",
    "topic.tracking.",
];
/// Keys without which the worker would be less protected than its file says, with the alternative.
const REFUSED: [(&str, &str); 2] = [
    ("rest.extension.classes", "no Java classes are loaded; set TWINFEED_ACCESS__ROOT_TOKEN to require a login"),
    ("listeners.https.", "set TWINFEED_TLS__DIRECTORY to a directory of PEM files instead"),
];

/// A worker's properties: the trimmed value and the line of each key.
pub struct WorkerFile {
    entries: BTreeMap<String, (String, usize)>,
}

/// The node's values as they are translated.
struct Translation<'a> {
    worker: &'a WorkerFile,
    values: Values,
    problems: Vec<Problem>,
}

impl WorkerFile {
    /// Takes the entries in their order, each with its line. The last of a key applies.
    pub fn new(entries: impl IntoIterator<Item = (String, String, usize)>) -> Self {
        Self { entries: entries.into_iter().map(|(key, value, line)| (key, (value.trim().to_owned(), line))).collect() }
    }

    fn get(&self, key: &str) -> Option<&str> {
        self.entries.get(key).map(|(value, _)| value.as_str()).filter(|value| !value.is_empty())
    }

    fn origin(&self, key: &str) -> ValueOrigin {
        self.entries.get(key).map_or(ValueOrigin::Default, |(_, line)| ValueOrigin::File { line: *line })
    }

    /// Returns the file in which Kafka Connect keeps the offsets of sources.
    pub fn offsets_file(&self) -> Option<&Path> {
        self.get(OFFSETS_FILE).map(Path::new)
    }

    /// Returns each alias of a config provider with the provider's usual name, such as `file`. That is `None` if it is unknown.
    pub(crate) fn providers(&self) -> impl Iterator<Item = (&str, Option<&'static str>)> {
        let aliases = self.get("config.providers").unwrap_or_default().split(',').map(str::trim);
        aliases.filter(|alias| !alias.is_empty()).map(|alias| {
            let class = self.get(&format!("config.providers.{alias}.class")).unwrap_or_default();
            let name = match class.rsplit('.').next() {
                Some("FileConfigProvider") => Some("file"),
                Some("DirectoryConfigProvider") => Some("directory"),
                Some("EnvVarConfigProvider") => Some("env"),
                _ => None,
            };
            (alias, name)
        })
    }

    /// Returns a value in which the references use the providers' usual names.
    pub fn with_usual_providers(&self, value: &str) -> String {
        let known = self.providers().filter_map(|(alias, name)| Some((alias, name?)));
        known.fold(value.to_owned(), |value, (alias, name)| {
            value.replace(&format!("${{{alias}:"), &format!("${{{name}:"))
        })
    }

    /// Returns the node's configuration, in which `TWINFEED_…` variables take precedence. `place` names the file, and
    /// `usable_address` may replace a default listen address.
    ///
    /// # Errors
    /// Every key that is invalid or cannot be honoured.
    pub fn load(&self, place: &Path, usable_address: impl Fn(&str) -> String) -> Result<LoadedConfig, ConfigError> {
        let file = Some(place.to_owned());
        let place = format!("`{}`", place.display());
        match self.translate(&environment(), usable_address) {
            Ok(loaded) => Ok(LoadedConfig { place, file, ..loaded }),
            Err(problems) => Err(ConfigError::Invalid { place, problems }),
        }
    }

    fn translate(
        &self,
        environment: &[(String, String)],
        usable_address: impl Fn(&str) -> String,
    ) -> Result<LoadedConfig, Vec<Problem>> {
        let mut translation = Translation { worker: self, values: source::defaults(), problems: Vec::new() };
        for path in ["listen.internal", "listen.admin", "listen.http"] {
            if let Some((RawValue::Text(address), _)) = translation.values.get_mut(path) {
                *address = usable_address(address);
            }
        }
        translation.node();
        translation.listener();
        let warnings = translation.clients_and_converters();
        let Translation { mut values, mut problems, .. } = translation;
        source::read_environment(environment, &mut values, &mut problems);
        // A worker's providers read any variable and any file, unless they are limited.
        let is_unlimited = |path| values[path].1 == ValueOrigin::Default;
        let uses = |names: &[&str]| self.providers().any(|(_, name)| name.is_some_and(|name| names.contains(&name)));
        let reads_any_variable = uses(&["env"]) && is_unlimited("secrets.env_prefix");
        let reads_any_file = uses(&["file", "directory"]) && is_unlimited("secrets.file_root");
        let mut loaded = validate(values, problems, environment, "standalone")?;
        if reads_any_variable {
            loaded.config.secrets.env_prefix.clear();
        }
        if reads_any_file {
            loaded.config.secrets.file_root = PathBuf::from("/");
        }
        loaded.warnings.extend(warnings);
        Ok(loaded)
    }
}

impl Translation<'_> {
    /// Sets a key of the node from the worker's key `from`.
    fn set(&mut self, path: &'static str, value: impl Into<String>, from: &str) {
        self.values.insert(path, (RawValue::Text(value.into()), self.worker.origin(from)));
    }

    fn problem(&mut self, key: &str, what: impl Into<String>) {
        self.problems.push(Problem { origin: self.worker.origin(key), key: key.to_owned(), what: what.into() });
    }

    fn node(&mut self) {
        let worker = self.worker;
        let without_scheme = |address: &'_ str| address.rsplit("://").next().unwrap_or_default().trim().to_owned();
        match worker.get(BOOTSTRAP).map(|list| list.split(',').map(without_scheme).filter(|it| !it.is_empty())) {
            Some(addresses) => self.set("kafka.bootstrap", addresses.collect::<Vec<_>>().join(","), BOOTSTRAP),
            None if worker.get("connector.class").is_some() => {
                self.problem("connector.class", "this is a connector's file; the worker's file comes first");
            }
            None => {}
        }
        if let Some(file) = worker.get(OFFSETS_FILE) {
            self.set("data_dir", format!("{file}.twinfeed"), OFFSETS_FILE);
        }
        let mut limits = Vec::new();
        for (alias, name) in worker.providers() {
            let key = |suffix: &str| format!("config.providers.{alias}.{suffix}");
            if name.is_none() {
                let what =
                    "the providers are Kafka's FileConfigProvider, DirectoryConfigProvider and EnvVarConfigProvider";
                self.problem(&key("class"), what);
            } else if worker.get(&key("param.allowlist.pattern")).is_some() {
                self.problem(
                    &key("param.allowlist.pattern"),
                    "set TWINFEED_SECRETS__ENV_PREFIX to limit the variables instead",
                );
            }
            limits.extend(worker.get(&key("param.allowed.paths")).map(|paths| (key("param.allowed.paths"), paths)));
        }
        for (key, paths) in &limits {
            if paths.contains(',') || *paths != limits[0].1 {
                self.problem(key, "secrets are read below one directory; name the same single one for all providers");
            }
            self.set("secrets.file_root", *paths, key);
        }
    }

    /// Without a key, the REST API is on loopback only, where Connect's is open to all hosts.
    fn listener(&mut self) {
        let worker = self.worker;
        let (from, address) = match (worker.get("listeners"), worker.get("rest.host.name"), worker.get("rest.port")) {
            (Some(listener), ..) => match listener.split_once("://").filter(|_| !listener.contains(',')) {
                Some((scheme, address)) if scheme.eq_ignore_ascii_case("http") => ("listeners", address.to_owned()),
                Some((scheme, address)) if scheme.eq_ignore_ascii_case("https") => {
                    self.set("tls.admin", "required", "listeners");
                    ("listeners", address.to_owned())
                }
                _ => return self.problem("listeners", "must be one URL, such as http://127.0.0.1:8083"),
            },
            (None, None, None) => return,
            (None, host, port) => ("rest.port", format!("{}:{}", host.unwrap_or("127.0.0.1"), port.unwrap_or("8083"))),
        };
        let address = address.trim_end_matches('/');
        let address = if address.starts_with(':') { format!("0.0.0.0{address}") } else { address.to_owned() };
        if !exposure::is_loopback(&address) {
            self.set("listen.allow_unprotected", "true", from);
        }
        self.set("listen.connect", address, from);
    }

    /// Sorts all other keys into Kafka's security settings and the connectors' defaults. Returns a warning for each of the rest.
    fn clients_and_converters(&mut self) -> Vec<String> {
        let worker = self.worker;
        let mut security = BTreeMap::new();
        let mut defaults = BTreeMap::new();
        let mut warnings = Vec::new();
        let mut security_key = "";
        let mut default_key = "";
        for (key, (value, _)) in &worker.entries {
            let value = worker.with_usual_providers(value);
            let client = CLIENTS.into_iter().find(|prefix| key.starts_with(prefix));
            let name = &key[client.map_or(0, str::len)..];
            if let Some((_, instead)) = REFUSED.iter().find(|(prefix, _)| key.starts_with(prefix) && !value.is_empty())
            {
                self.problem(key, format!("is not supported: {instead}"));
            } else if worker_security::is_security_key(name) {
                security_key = key;
                if security.insert(name, value.clone()).is_some_and(|other| other != value) {
                    self.problem(
                        key,
                        format!("differs from another {name}, but all clients of a node share one login"),
                    );
                }
            } else if name == BOOTSTRAP && worker.get(BOOTSTRAP) != Some(&value) && client.is_some() {
                self.problem(key, format!("differs from {BOOTSTRAP}, but a node uses one Kafka cluster"));
            } else if let Some(client) = client.filter(|client| *client != "admin." && name != BOOTSTRAP) {
                default_key = key;
                defaults.insert(format!("{client}override.{name}"), value);
            } else if is_converter_key(key) {
                defaults.insert(key.clone(), value);
            } else if name != BOOTSTRAP && !TRANSLATED.iter().chain(&WITHOUT_COUNTERPART).any(|it| key.starts_with(it))
            {
                warnings.push(format!("the worker's key {key} has no effect"));
            }
        }
        match worker_security::translate(security) {
            Ok(properties) => {
                drop(self.values.insert("kafka.properties", (RawValue::Table(properties), worker.origin(security_key))))
            }
            Err((name, what)) => {
                let given = worker.entries.keys().find(|key| key.ends_with(name)).map_or(name, String::as_str);
                self.problem(given, what);
            }
        }
        self.values.insert("connector_defaults", (RawValue::Table(defaults), worker.origin(default_key)));
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translate(text: &str) -> Result<LoadedConfig, String> {
        let entries = twinfeed_properties::entries(text).map(|(line, entry)| (entry.expect("valid"), line));
        let worker = WorkerFile::new(entries.map(|(entry, line)| (entry.key, entry.value, line)));
        let problems = |problems: Vec<Problem>| problems.iter().map(Problem::to_string).collect();
        worker.translate(&[], str::to_owned).map_err(problems)
    }

    #[test]
    fn converters_and_client_settings_become_defaults_and_security_goes_to_the_node() {
        let loaded = translate(
            "bootstrap.servers=SASL_SSL://k1:9092, k2:9092\nvalue.converter=JsonConverter \nplugin.path=/x\nnonsense=1\n\
             offset.storage.file.filename=/var/offsets\nproducer.compression.type=zstd\nconsumer.auto.offset.reset=latest\n\
             listeners=HTTP://:8084\nconfig.providers=vars\nconfig.providers.vars.class=a.EnvVarConfigProvider\n\
             security.protocol=SASL_SSL\nproducer.security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n\
             consumer.sasl.jaas.config=a.PlainLoginModule required username=\"u\" password=\"${vars:P}\";",
        );
        let LoadedConfig { config, connectors, warnings, .. } = loaded.expect("valid");
        assert_eq!(
            (config.kafka.bootstrap.as_str(), config.listen.connect.as_str()),
            ("k1:9092,k2:9092", "0.0.0.0:8084")
        );
        assert_eq!(config.data_dir, Path::new("/var/offsets.twinfeed"));
        let defaults: Vec<String> = connectors.defaults.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let expected = [
            "consumer.override.auto.offset.reset=latest",
            "producer.override.compression.type=zstd",
            "value.converter=JsonConverter",
        ];
        assert_eq!(defaults, expected);
        assert_eq!(
            (config.kafka.properties["sasl.password"].as_str(), config.secrets.env_prefix.as_str()),
            ("${env:P}", "")
        );
        assert_eq!(config.secrets.file_root, Path::new("/etc/twinfeed/secrets"), "no provider for files is configured");
        assert!(
            warnings.len() == 2 && warnings[0].contains("not protected") && warnings[1].contains("nonsense"),
            "{warnings:?}"
        );
    }

    #[test]
    fn what_cannot_be_honoured_is_refused_with_its_line() {
        for (text, expected) in [
            ("rest.extension.classes=BasicAuth", "line 1: rest.extension.classes: is not supported"),
            ("bootstrap.servers=a:1\nproducer.bootstrap.servers=b:1", "line 2: producer.bootstrap.servers: differs"),
            ("security.protocol=SSL\nconsumer.security.protocol=PLAINTEXT", "share one login"),
            ("\nproducer.ssl.truststore.location=/trust.jks", "line 2: producer.ssl.truststore.location: "),
            ("producer.interceptor.classes=Mine", "interceptor.classes"),
            ("consumer.group.id=all", "share their offsets"),
            ("config.providers=vault\nconfig.providers.vault.class=Vault", "line 2: config.providers.vault.class"),
            ("listeners=http://a:1,http://b:2", "must be one URL"),
            ("name=c\nconnector.class=FileStreamSink", "the worker's file comes first"),
        ] {
            let refusal = translate(text).expect_err(text);
            assert!(refusal.contains(expected), "{refusal}");
        }
    }
}
