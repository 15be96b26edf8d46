//! The node's configuration: defaults, overridden by one TOML file, overridden by the environment. No other module reads
//! configuration files or environment variables. `load` reports every problem of the text at once, and `prepare` every
//! problem of the files and secrets that it names, before any port is bound. Other modules have their own option types,
//! which the daemon builds from this configuration.
//!
//! | subject | files |
//! |---|---|
//! | a key, with its default and documentation | `keys.rs`; its field is in this file |
//! | checks of files, secrets and Kafka clients | `preflight.rs` |
//! | the variables of a login to Amazon MSK | `aws_login.rs` |

mod aws_login;
mod check;
mod command;
mod connectors;
mod deprecated;
mod exposure;
mod findings;
mod kafka_login;
mod kafka_properties;
mod keys;
mod own_secrets;
mod preflight;
mod reference;
mod secrets;
mod source;
mod traces;
mod worker;
mod worker_security;

use std::{
    env, fs, io,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    time::Duration,
};

use aws_login::AwsLogin;
use check::Checker;
pub use command::{Command, run};
pub(crate) use connectors::ConnectorSettings;
use exposure::{is_loopback, is_wildcard};
pub use preflight::PreparedConfig;
pub use reference::{document, paths, variables};
pub use source::Problem;
use source::{RawValue, ValueOrigin, Values};
use thiserror::Error;
use twinfeed_cluster::access::{CertificateRule, ClaimRule};
use twinfeed_model::{
    connector::Config,
    network::{Network, ports},
    secret::{PROVIDERS_HINT, Secret},
};
use twinfeed_telemetry::{CompatNames, logging, otlp};
use twinfeed_wire::TlsFiles;
pub use worker::WorkerFile;

pub use crate::deprecated::config::*;

/// Exit code for an invalid configuration (EX_CONFIG in sysexits.h). A restart will not help.
pub const EXIT_CODE: u8 = 78;

/// Maximum size of a configuration file, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A validated configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeConfig {
    pub name: String,
    pub data_dir: PathBuf,
    /// Empty when unknown.
    pub zone: String,
    pub cluster: Cluster,
    pub listen: Listen,
    pub tls: Tls,
    pub access: Access,
    pub kafka: Kafka,
    pub feeds: Feeds,
    pub secrets: Secrets,
    pub log: logging::Options,
    /// Interval of the stream summary in the log. Zero disables it.
    pub summary: Duration,
    /// Compatibility metric names that are exposed in addition to Twinfeed's own.
    pub dialects: Vec<CompatNames>,
    pub limits: Limits,
}

/// Cluster settings that the node needs before it has joined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cluster {
    pub name: String,
    /// Empty for a single-node cluster.
    pub members: Vec<Member>,
    pub epoch_floor: u64,
    pub heartbeat: Duration,
    pub election_min: Duration,
    pub election_max: Duration,
    pub dead_after: Duration,
    /// Whether this node, while it is the leader, moves writers to balance the load.
    pub rebalance: bool,
}

/// An initial member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub name: String,
    /// host:port of its internal listener.
    pub address: String,
}

/// The node's listen and advertised addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listen {
    pub internal: String,
    pub admin: String,
    pub http: String,
    /// Empty selects Connect's default port, if it is free.
    pub connect: String,
    pub advertise_internal: String,
    pub advertise_admin: String,
    /// Whether listeners without TLS may be reachable from other hosts.
    pub allow_unprotected: bool,
}

/// The node's TLS files, and the TLS mode of each listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tls {
    pub files: TlsFiles,
    pub internal: TlsMode,
    pub admin: TlsMode,
    pub http: TlsMode,
}

/// Whether a listener uses TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsMode {
    Off,
    /// TLS with peers that support it, plain text with the others.
    Optional,
    Required,
}

/// The node's authentication methods, in addition to the cluster's tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Access {
    /// Empty if unset. A reference is not resolved yet.
    pub root_token: Secret,
    pub certificates: Vec<CertificateRule>,
    pub issuer: Option<IssuerConfig>,
    pub metrics: MetricsAccess,
}

impl Access {
    /// Whether this node has no authentication method configured.
    fn is_empty(&self) -> bool {
        self.root_token.is_empty() && self.certificates.is_empty() && self.issuer.is_none()
    }
}

/// An OpenID Connect provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuerConfig {
    pub url: String,
    /// A file, or an `https` URL.
    pub keys: String,
    /// A file of CA certificates to trust for the URL, in addition to the public ones.
    pub authority: Option<String>,
    pub audience: String,
    pub rules: Vec<ClaimRule>,
}

/// Who may read the metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricsAccess {
    Everybody,
    /// Callers with the read role, if authentication is on.
    Readers,
}

/// Kafka connection settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Kafka {
    pub bootstrap: String,
    /// References are not resolved yet.
    pub properties: Config,
}

/// The policy for outbound connections on behalf of connectors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Feeds {
    pub allow: Vec<Network>,
    pub deny: Vec<Network>,
    pub ports: Vec<RangeInclusive<u16>>,
    /// Whether connections without TLS are allowed.
    pub plain: bool,
}

/// Limits on secret references, and the keys that encrypt the store and backups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Secrets {
    pub env_prefix: String,
    pub file_root: PathBuf,
    /// Empty if unset. A reference is not resolved yet.
    pub store_key: Secret,
    pub backup_key: Secret,
}

/// Node-wide limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    pub internal_message_bytes_max: usize,
    pub admin_message_bytes_max: usize,
    pub http_connections_max: usize,
    pub shutdown_grace: Duration,
    pub rollout_wait: Duration,
}

/// A loaded configuration and its warnings.
#[derive(Debug, Clone)]
pub struct LoadedConfig {
    pub config: NodeConfig,
    /// Settings that are valid but probably unintended. They are logged at startup.
    pub warnings: Vec<String>,
    /// `None` if trace export is off.
    pub traces: Option<otlp::Options>,
    pub connectors: ConnectorSettings,
    aws: AwsLogin,
    values: Values,
    /// The file that was read, if any.
    file: Option<PathBuf>,
    /// The file's name, as errors show it.
    place: String,
}

impl LoadedConfig {
    /// Returns whether neither a file nor the environment sets a key.
    pub fn is_default(&self, path: &str) -> bool {
        self.values[path].1 == ValueOrigin::Default
    }

    /// Renders the effective values as a configuration file, with the origin of each and with secrets redacted.
    pub fn effective(&self) -> String {
        reference::effective(&self.values)
    }
}

/// A configuration error. The process exits with `EXIT_CODE`.
#[derive(Debug, Error)]
pub enum ConfigError {
    #[error("cannot read the configuration `{}`", path.display())]
    Unreadable {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("the configuration {place} is invalid:{}", lines(problems))]
    Invalid { place: String, problems: Vec<Problem> },
}

fn lines(problems: &[Problem]) -> String {
    problems.iter().map(|problem| format!("\n  {problem}")).collect()
}

/// Reads the file, if one is given, and the environment, and validates the result.
///
/// # Errors
/// When the file cannot be read, or with every unknown key and invalid value.
pub fn load(path: Option<&Path>) -> Result<LoadedConfig, ConfigError> {
    let text = path.map(read).transpose()?.unwrap_or_default();
    let place = path.map_or("from the environment".to_owned(), |path| format!("`{}`", path.display()));
    match parse(&text, &environment(), &hostname()) {
        Ok(loaded) => Ok(LoadedConfig { place, file: path.map(Path::to_owned), ..loaded }),
        Err(problems) => Err(ConfigError::Invalid { place, problems }),
    }
}

fn environment() -> Vec<(String, String)> {
    // Variables that are not Unicode cannot be ours: our names and values are ASCII or UTF-8.
    let unicode = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };
    env::vars_os().filter_map(unicode).collect()
}

fn read(path: &Path) -> Result<String, ConfigError> {
    let unreadable = |source| ConfigError::Unreadable { path: path.to_owned(), source };
    let bytes = fs::metadata(path).map_err(unreadable)?.len();
    if bytes > FILE_BYTES_MAX {
        let what = format!("its size of {bytes} bytes exceeds the limit of {FILE_BYTES_MAX}");
        return Err(unreadable(io::Error::new(io::ErrorKind::FileTooLarge, what)));
    }
    fs::read_to_string(path).map_err(unreadable)
}

/// Returns the host name as a valid node name, or `node` if there is none.
fn hostname() -> String {
    // A hardened service does not see /proc/sys.
    let read = |path| fs::read_to_string(path).ok();
    let name = read("/proc/sys/kernel/hostname").or_else(|| read("/etc/hostname")).unwrap_or_default();
    let fits = |letter: &char| letter.is_ascii_alphanumeric() || "._-".contains(*letter);
    let name: String = name.trim().chars().filter(fits).take(63).collect();
    if name.is_empty() { "node".to_owned() } else { name }
}

/// Parses and validates a configuration text together with an environment. Pure: `load` does the I/O.
fn parse(text: &str, environment: &[(String, String)], hostname: &str) -> Result<LoadedConfig, Vec<Problem>> {
    let (values, problems) = source::collect(text, environment);
    validate(values, problems, environment, hostname)
}

fn validate(
    mut values: Values,
    problems: Vec<Problem>,
    environment: &[(String, String)],
    hostname: &str,
) -> Result<LoadedConfig, Vec<Problem>> {
    default_feed_networks(&mut values);
    let mut checker = Checker { values: &values, problems };
    let mut config = build(&mut checker);
    if config.name.is_empty() {
        config.name = hostname.to_owned();
    }
    complete_addresses(&mut checker, &mut config);
    check_cluster(&mut checker, &config);
    check_listeners(&mut checker, &config.listen);
    exposure::check(&mut checker, &config);
    let aws = aws_login::read(&mut checker, environment, &mut config);
    let traces = traces::read(environment, &mut checker.problems);
    let connectors = connectors::read(&mut checker, &config);
    let problems = checker.problems;
    if problems.is_empty() {
        let warnings = warnings(&config);
        Ok(LoadedConfig { config, warnings, traces, connectors, aws, values, file: None, place: String::new() })
    } else {
        Err(problems)
    }
}

fn build(checker: &mut Checker<'_>) -> NodeConfig {
    let bytes = |value: u64| usize::try_from(value).expect("bounded far below usize in the table");
    NodeConfig {
        name: checker.text("name"),
        data_dir: PathBuf::from(checker.text("data_dir")),
        zone: checker.text("zone"),
        cluster: Cluster {
            name: checker.text("cluster.name"),
            members: checker.members("cluster.members"),
            epoch_floor: checker.number("cluster.epoch_floor"),
            heartbeat: checker.duration("cluster.heartbeat"),
            election_min: checker.duration("cluster.election_min"),
            election_max: checker.duration("cluster.election_max"),
            dead_after: checker.duration("cluster.dead_after"),
            rebalance: checker.text("cluster.rebalance") == "true",
        },
        listen: Listen {
            internal: checker.text("listen.internal"),
            admin: checker.text("listen.admin"),
            http: checker.text("listen.http"),
            connect: checker.text("listen.connect"),
            advertise_internal: checker.text("listen.advertise_internal"),
            advertise_admin: checker.text("listen.advertise_admin"),
            allow_unprotected: checker.text("listen.allow_unprotected") == "true",
        },
        tls: tls(checker),
        access: access(checker),
        kafka: Kafka { bootstrap: checker.text("kafka.bootstrap"), properties: kafka_properties(checker) },
        feeds: feeds(checker),
        secrets: Secrets {
            env_prefix: checker.text("secrets.env_prefix"),
            file_root: PathBuf::from(checker.text("secrets.file_root")),
            store_key: secret(checker, "secrets.store_key"),
            backup_key: secret(checker, "secrets.backup_key"),
        },
        log: logging::Options {
            filter: checker.text("log.filter"),
            format: match checker.text("log.format").as_str() {
                "text" => logging::Format::Text,
                "json" => logging::Format::Json,
                _ => logging::Format::Auto,
            },
        },
        summary: checker.duration("log.summary"),
        dialects: checker.list("metrics.compat", |name| CompatNames::named(name).map(|dialect| vec![dialect])),
        limits: Limits {
            internal_message_bytes_max: bytes(checker.number("limits.internal_message_bytes_max")),
            admin_message_bytes_max: bytes(checker.number("limits.admin_message_bytes_max")),
            http_connections_max: bytes(checker.number("limits.http_connections_max")),
            shutdown_grace: checker.duration("limits.shutdown_grace"),
            rollout_wait: checker.duration("limits.rollout_wait"),
        },
    }
}

fn tls(checker: &mut Checker<'_>) -> Tls {
    let mut path = |key| Some(PathBuf::from(checker.text(key))).filter(|path| !path.as_os_str().is_empty());
    let directory = path("tls.directory");
    let mut file = |key, name| path(key).or_else(|| directory.as_ref().map(|directory| directory.join(name)));
    let certificate = file("tls.certificate", "certificate.pem");
    let key = file("tls.key", "key.pem");
    let authority = file("tls.authority", "authority.pem");
    let mut mode = |path| match checker.text(path).as_str() {
        "optional" => TlsMode::Optional,
        "required" => TlsMode::Required,
        _ => TlsMode::Off,
    };
    let internal = mode("tls.internal");
    let admin = mode("tls.admin");
    let http = mode("tls.http");
    let wanted = [internal, admin, http].iter().any(|mode| *mode != TlsMode::Off);
    for (path, is_missing) in [
        ("tls.certificate", certificate.is_none() && (wanted || key.is_some())),
        ("tls.key", key.is_none() && (wanted || certificate.is_some())),
        ("tls.authority", authority.is_none() && internal != TlsMode::Off),
    ] {
        if is_missing {
            checker
                .problem(path, "must be set for TLS unless `tls.directory` is: `twinfeed tls init` creates the files");
        }
    }
    Tls { files: TlsFiles { own: certificate.zip(key), authority }, internal, admin, http }
}

fn secret(checker: &mut Checker<'_>, key: &'static str) -> Secret {
    let secret = Secret::new(checker.text(key));
    if let Some(why) = secret.bad_reference() {
        checker.problem(key, format!("{why}; {PROVIDERS_HINT}"));
    }
    secret
}

fn access(checker: &mut Checker<'_>) -> Access {
    let root_token = secret(checker, "access.root_token");
    let metrics = match checker.text("access.metrics").as_str() {
        "open" => MetricsAccess::Everybody,
        _ => MetricsAccess::Readers,
    };
    let certificates = checker.list("access.certificates", |rule| rule.parse().map(|rule| vec![rule]));
    Access { root_token, certificates, issuer: issuer(checker), metrics }
}

fn issuer(checker: &mut Checker<'_>) -> Option<IssuerConfig> {
    let url = checker.text("access.issuer");
    let keys = checker.text("access.issuer_keys");
    let authority = checker.text("access.issuer_authority");
    let audience = checker.text("access.audience");
    let rules = checker.list("access.claims", |rule| rule.parse().map(|rule| vec![rule]));
    let set = [
        ("access.issuer", !url.is_empty()),
        ("access.issuer_keys", !keys.is_empty()),
        ("access.claims", !rules.is_empty()),
    ];
    if set.iter().all(|(_, is_set)| !is_set) {
        return None;
    }
    for (path, _) in set.iter().filter(|(_, is_set)| !is_set) {
        checker.problem(path, "must also be set for signed tokens to be accepted");
    }
    if keys.starts_with("http://") {
        checker.problem(
            "access.issuer_keys",
            "must be an https URL or a file: over plain http an attacker could replace the keys",
        );
    }
    Some(IssuerConfig { url, keys, authority: Some(authority).filter(|file| !file.is_empty()), audience, rules })
}

/// Sets the default of `feeds.allow`. Private networks are allowed: most non-public feeds are there, open to any host in
/// them. Loopback is allowed only if the admin API is on loopback, as its callers can then reach loopback anyway.
fn default_feed_networks(values: &mut Values) {
    let is_local = matches!(&values["listen.admin"], (RawValue::Text(address), _) if is_loopback(address));
    if let Some((RawValue::List(allow), ValueOrigin::Default)) = values.get_mut("feeds.allow") {
        *allow = ["loopback", "private"].into_iter().skip(usize::from(!is_local)).map(str::to_owned).collect();
    }
}

fn feeds(checker: &mut Checker<'_>) -> Feeds {
    let scheme = |text: &str| match text {
        "ws" => Ok(vec![true]),
        "wss" => Ok(vec![false]),
        _ => Err(format!("`{text}` is not a feed scheme: use ws or wss")),
    };
    let schemes = checker.list("feeds.schemes", scheme);
    let feeds = Feeds {
        allow: checker.list("feeds.allow", Network::parse),
        deny: checker.list("feeds.deny", Network::parse),
        ports: checker.list("feeds.ports", |text| ports(text).map(|range| vec![range])),
        plain: schemes.contains(&true),
    };
    for (path, is_empty) in [("feeds.ports", feeds.ports.is_empty()), ("feeds.schemes", schemes.is_empty())] {
        if is_empty && !checker.problems.iter().any(|problem| problem.key == path) {
            checker.problem(path, "must not be empty: no feed could be read");
        }
    }
    feeds
}

/// Rejects invalid references, which would otherwise be sent to Kafka literally.
fn kafka_properties(checker: &mut Checker<'_>) -> Config {
    let properties = Config::from(checker.properties("kafka.properties"));
    for (name, value) in &properties {
        if let Some(why) = Secret::new(value.as_str()).bad_reference() {
            checker.problem("kafka.properties", format!("`{name}`: {why}; {PROVIDERS_HINT}"));
        }
    }
    properties
}

/// Defaults the advertised addresses from the member list or the listeners, and rejects wildcards, which are unreachable.
fn complete_addresses(checker: &mut Checker<'_>, config: &mut NodeConfig) {
    let listed = config.cluster.members.iter().find(|member| member.name == config.name);
    let listen = &mut config.listen;
    if listen.advertise_internal.is_empty() {
        listen.advertise_internal = listed.map_or(&listen.internal, |member| &member.address).clone();
    } else if let Some(member) = listed.filter(|member| member.address != listen.advertise_internal) {
        let own = &listen.advertise_internal;
        let theirs = &member.address;
        checker.problem(
            "listen.advertise_internal",
            format!("is `{own}`, but `cluster.members` has `{theirs}`: other nodes would connect to the wrong address"),
        );
    }
    if listen.advertise_admin.is_empty() {
        listen.advertise_admin.clone_from(&listen.admin);
    }
    for (path, address) in
        [("listen.advertise_internal", &listen.advertise_internal), ("listen.advertise_admin", &listen.advertise_admin)]
    {
        if is_wildcard(address) {
            checker.problem(path, format!("must be set, because `{address}` is a wildcard address"));
        }
    }
}

fn check_cluster(checker: &mut Checker<'_>, config: &NodeConfig) {
    let Cluster { heartbeat, election_min, election_max, dead_after, .. } = config.cluster;
    if election_min < heartbeat * 3 {
        checker.problem("cluster.election_min", "must be at least three times cluster.heartbeat");
    }
    if election_max <= election_min {
        checker
            .problem("cluster.election_max", "must be greater than cluster.election_min, or elections can tie forever");
    }
    if dead_after < heartbeat * 3 {
        checker.problem("cluster.dead_after", "must be at least three times cluster.heartbeat");
    }
}

fn check_listeners(checker: &mut Checker<'_>, listen: &Listen) {
    let taken = |a: &String, b: &String| a == b && !a.ends_with(":0");
    if taken(&listen.admin, &listen.internal) {
        checker.problem("listen.admin", "is the same address as listen.internal");
    }
    if taken(&listen.http, &listen.internal) || taken(&listen.http, &listen.admin) {
        checker.problem("listen.http", "is the same address as another listener");
    }
    if [&listen.internal, &listen.admin, &listen.http].into_iter().any(|other| taken(&listen.connect, other)) {
        checker.problem("listen.connect", "is the same address as another listener");
    }
}

fn warnings(config: &NodeConfig) -> Vec<String> {
    let mut warnings = exposure::warnings(config);
    if config.cluster.members.len() == 2 {
        let what = "cluster.members lists two nodes: if either fails there is no quorum and no takeover; use three";
        warnings.push(what.to_owned());
    }
    warnings
}

#[cfg(test)]
#[path = "config_test.rs"]
mod tests;
