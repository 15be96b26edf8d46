//! The node's configuration: one TOML file, over it the environment, under it the defaults. The only reader of
//! configuration files and environment variables; everything else gets values. `load` reports every problem at once,
//! before a port is bound. Rooms have options of their own; `node.rs` makes them from this.

mod check;
mod command;
mod keys;
mod reference;
mod source;
mod traces;

use std::{
    env, fs, io,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    time::Duration,
};

use thiserror::Error;
use twinfeed_wire::Files;

use crate::{
    access::{CertificateRule, ClaimRule},
    model::{
        connector::Config,
        network::{Network, ports},
        secret::{PROVIDERS_HINT, Secret},
    },
    telemetry::{Dialect, logging, otlp},
};

use check::Checker;
pub use command::{Command, run};
pub use reference::{document, paths, variables};
pub use source::Problem;
use source::{Origin, Raw, Values};

/// Exit code of a process whose configuration cannot be used (EX_CONFIG of sysexits.h): a restart will not help.
pub const EXIT_CODE: u8 = 78;

/// Largest configuration file, in bytes; a larger one is not a configuration.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A checked configuration.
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
    /// How often the log says how the streams fare; zero: never.
    pub summary: Duration,
    /// Whose names the metrics have beside their own.
    pub dialects: Vec<Dialect>,
    pub limits: Limits,
}

/// The cluster as this node knows it before it has met it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cluster {
    pub name: String,
    /// Empty: a cluster of this node alone.
    pub members: Vec<Member>,
    pub epoch_floor: u64,
    pub heartbeat: Duration,
    pub election_min: Duration,
    pub election_max: Duration,
    pub dead_after: Duration,
    /// Whether this node, while it leads, moves writers for balance.
    pub rebalance: bool,
}

/// A node of the first start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub name: String,
    /// host:port of its internal listener.
    pub address: String,
}

/// Where the node listens, and where it says that it does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listen {
    pub internal: String,
    pub admin: String,
    pub http: String,
    /// Empty: the usual port of Connect, if it is free.
    pub connect: String,
    pub advertise_internal: String,
    pub advertise_admin: String,
    /// Other hosts may reach listeners without TLS.
    pub allow_unprotected: bool,
}

/// Whom the node shows what, and where it speaks TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tls {
    pub files: Files,
    pub internal: TlsMode,
    pub admin: TlsMode,
    pub http: TlsMode,
}

/// Whether a listener speaks TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsMode {
    Off,
    /// With whoever speaks it.
    Optional,
    Required,
}

/// Whom the node lets in, beside holders of the cluster's tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Access {
    /// Empty: none. A reference is not resolved yet.
    pub root_token: Secret,
    pub certificates: Vec<CertificateRule>,
    pub issuer: Option<IssuerAt>,
    pub metrics: MetricsFor,
}

impl Access {
    /// Whether this node knows nobody by itself.
    fn is_empty(&self) -> bool {
        self.root_token.is_empty() && self.certificates.is_empty() && self.issuer.is_none()
    }
}

/// An OpenID Connect provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuerAt {
    pub url: String,
    /// A file, or an `https` URL.
    pub keys: String,
    /// A file of authorities that the URL's server may be known by, beside the public ones.
    pub authority: Option<String>,
    pub audience: String,
    pub rules: Vec<ClaimRule>,
}

/// Who may read the metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricsFor {
    Everybody,
    /// Whoever has the role for it, once anybody is asked who he is.
    Readers,
}

/// How Kafka is reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Kafka {
    pub bootstrap: String,
    /// References are not resolved yet.
    pub properties: Config,
}

/// What the node connects to for connectors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Feeds {
    pub allow: Vec<Network>,
    pub deny: Vec<Network>,
    pub ports: Vec<RangeInclusive<u16>>,
    /// Without TLS, too.
    pub plain: bool,
}

/// What references may name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Secrets {
    pub env_prefix: String,
    pub file_root: PathBuf,
    /// Empty: none. A reference is not resolved yet.
    pub store_key: Secret,
}

/// Bounds of the node as a whole.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    pub internal_message_bytes_max: usize,
    pub admin_message_bytes_max: usize,
    pub http_connections_max: usize,
    pub shutdown_grace: Duration,
}

/// A configuration with what is worth saying about it.
#[derive(Debug, Clone)]
pub struct Loaded {
    pub config: NodeConfig,
    /// Allowed, and probably not meant; to be logged at the start.
    pub warnings: Vec<String>,
    /// None: no traces are sent.
    pub traces: Option<otlp::Options>,
    values: Values,
}

impl Loaded {
    /// The effective values as a configuration file, each with where it was set; secrets are hidden.
    pub fn effective(&self) -> String {
        reference::effective(&self.values)
    }
}

/// Why there is no usable configuration. The process ends with `EXIT_CODE`.
#[derive(Debug, Error)]
pub enum ConfigError {
    #[error("cannot read the configuration `{}`", path.display())]
    Unreadable {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("the configuration {place} cannot be used:{}", lines(problems))]
    Invalid { place: String, problems: Vec<Problem> },
}

fn lines(problems: &[Problem]) -> String {
    problems.iter().map(|problem| format!("\n  {problem}")).collect()
}

/// Reads the file, if one is named, and the environment, and checks everything.
///
/// # Errors
/// When the file cannot be read, or with every key that is unknown or whose value does not fit.
pub fn load(path: Option<&Path>) -> Result<Loaded, ConfigError> {
    let text = path.map(read).transpose()?.unwrap_or_default();
    // Variables that are not Unicode cannot be ours: our names and values are ASCII or UTF-8.
    let unicode = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };
    let environment: Vec<(String, String)> = env::vars_os().filter_map(unicode).collect();
    let place = path.map_or("from the environment".to_owned(), |path| format!("`{}`", path.display()));
    parse(&text, &environment, &hostname()).map_err(|problems| ConfigError::Invalid { place, problems })
}

fn read(path: &Path) -> Result<String, ConfigError> {
    let unreadable = |source| ConfigError::Unreadable { path: path.to_owned(), source };
    let bytes = fs::metadata(path).map_err(unreadable)?.len();
    if bytes > FILE_BYTES_MAX {
        let what = format!("{bytes} bytes are more than the {FILE_BYTES_MAX} allowed");
        return Err(unreadable(io::Error::new(io::ErrorKind::FileTooLarge, what)));
    }
    fs::read_to_string(path).map_err(unreadable)
}

/// The host's name as a node name, or `node` where it has none.
fn hostname() -> String {
    // A hardened service does not see /proc/sys.
    let read = |path| fs::read_to_string(path).ok();
    let name = read("/proc/sys/kernel/hostname").or_else(|| read("/etc/hostname")).unwrap_or_default();
    let fits = |letter: &char| letter.is_ascii_alphanumeric() || "._-".contains(*letter);
    let name: String = name.trim().chars().filter(fits).take(63).collect();
    if name.is_empty() { "node".to_owned() } else { name }
}

/// Checks a configuration text under an environment. Pure; `load` is the reader.
fn parse(text: &str, environment: &[(String, String)], hostname: &str) -> Result<Loaded, Vec<Problem>> {
    let (mut values, problems) = source::collect(text, environment);
    open_feeds(&mut values);
    let mut checker = Checker { values: &values, problems };
    let mut config = build(&mut checker);
    if config.name.is_empty() {
        config.name = hostname.to_owned();
    }
    complete_addresses(&mut checker, &mut config);
    check_cluster(&mut checker, &config);
    check_listeners(&mut checker, &config.listen);
    check_protection(&mut checker, &config);
    let traces = traces::read(environment, &mut checker.problems);
    let problems = checker.problems;
    if problems.is_empty() {
        let warnings = warnings(&config);
        Ok(Loaded { config, warnings, traces, values })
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
        dialects: checker.list("metrics.compat", |name| Dialect::named(name).map(|dialect| vec![dialect])),
        limits: Limits {
            internal_message_bytes_max: bytes(checker.number("limits.internal_message_bytes_max")),
            admin_message_bytes_max: bytes(checker.number("limits.admin_message_bytes_max")),
            http_connections_max: bytes(checker.number("limits.http_connections_max")),
            shutdown_grace: checker.duration("limits.shutdown_grace"),
        },
    }
}

fn tls(checker: &mut Checker<'_>) -> Tls {
    let mut path = |key| Some(PathBuf::from(checker.text(key))).filter(|path| !path.as_os_str().is_empty());
    let directory = path("tls.directory");
    let mut file = |key, name| path(key).or_else(|| directory.as_ref().map(|directory| directory.join(name)));
    let certificate = file("tls.certificate", "certificate.pem");
    let (key, authority) = (file("tls.key", "key.pem"), file("tls.authority", "authority.pem"));
    let mut mode = |path| match checker.text(path).as_str() {
        "optional" => TlsMode::Optional,
        "required" => TlsMode::Required,
        _ => TlsMode::Off,
    };
    let (internal, admin, http) = (mode("tls.internal"), mode("tls.admin"), mode("tls.http"));
    let wanted = [internal, admin, http].iter().any(|mode| *mode != TlsMode::Off);
    for (path, is_missing) in [
        ("tls.certificate", certificate.is_none() && (wanted || key.is_some())),
        ("tls.key", key.is_none() && (wanted || certificate.is_some())),
        ("tls.authority", authority.is_none() && internal != TlsMode::Off),
    ] {
        if is_missing {
            checker.problem(path, "or `tls.directory` must be set for TLS: `twinfeed tls init` makes the files");
        }
    }
    Tls { files: Files { own: certificate.zip(key), authority }, internal, admin, http }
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
        "open" => MetricsFor::Everybody,
        _ => MetricsFor::Readers,
    };
    let certificates = checker.list("access.certificates", |rule| rule.parse().map(|rule| vec![rule]));
    Access { root_token, certificates, issuer: issuer(checker), metrics }
}

fn issuer(checker: &mut Checker<'_>) -> Option<IssuerAt> {
    let (url, keys) = (checker.text("access.issuer"), checker.text("access.issuer_keys"));
    let (authority, audience) = (checker.text("access.issuer_authority"), checker.text("access.audience"));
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
        checker.problem(path, "must be set, too, for signed tokens to be taken");
    }
    if keys.starts_with("http://") {
        checker.problem(
            "access.issuer_keys",
            "must be an https URL, or a file: whoever changes the keys on their way is let in",
        );
    }
    Some(IssuerAt { url, keys, authority: Some(authority).filter(|file| !file.is_empty()), audience, rules })
}

/// Whoever reaches an admin API on loopback reaches what else is there without us; others do not. Networks of one's own have most
/// feeds that are not public, and are open to whoever is in them.
fn open_feeds(values: &mut Values) {
    let is_local = matches!(&values["listen.admin"], (Raw::Text(address), _) if is_loopback(address));
    if let Some((Raw::List(allow), Origin::Default)) = values.get_mut("feeds.allow") {
        *allow = ["loopback", "private"].into_iter().skip(usize::from(!is_local)).map(str::to_owned).collect();
    }
}

fn feeds(checker: &mut Checker<'_>) -> Feeds {
    let scheme = |text: &str| match text {
        "ws" => Ok(vec![true]),
        "wss" => Ok(vec![false]),
        _ => Err(format!("`{text}` is no scheme of a feed: write ws or wss")),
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

/// A reference that nobody resolves would be sent to Kafka as it stands.
fn kafka_properties(checker: &mut Checker<'_>) -> Config {
    let properties = Config::from(checker.properties("kafka.properties"));
    for (name, value) in &properties {
        if let Some(why) = Secret::new(value.as_str()).bad_reference() {
            checker.problem("kafka.properties", format!("`{name}`: {why}; {PROVIDERS_HINT}"));
        }
    }
    properties
}

/// Other nodes must be able to call an advertised address: it is the member list's, or a listener's that is not a wildcard.
fn complete_addresses(checker: &mut Checker<'_>, config: &mut NodeConfig) {
    let listed = config.cluster.members.iter().find(|member| member.name == config.name);
    let listen = &mut config.listen;
    if listen.advertise_internal.is_empty() {
        listen.advertise_internal = listed.map_or(&listen.internal, |member| &member.address).clone();
    } else if let Some(member) = listed.filter(|member| member.address != listen.advertise_internal) {
        let (own, theirs) = (&listen.advertise_internal, &member.address);
        checker.problem(
            "listen.advertise_internal",
            format!("is `{own}`, but `cluster.members` says `{theirs}`: the others would call a wrong address"),
        );
    }
    if listen.advertise_admin.is_empty() {
        listen.advertise_admin.clone_from(&listen.admin);
    }
    for (path, address) in
        [("listen.advertise_internal", &listen.advertise_internal), ("listen.advertise_admin", &listen.advertise_admin)]
    {
        if is_wildcard(address) {
            checker.problem(path, format!("must be set: nobody can call `{address}`"));
        }
    }
}

fn check_cluster(checker: &mut Checker<'_>, config: &NodeConfig) {
    let Cluster { heartbeat, election_min, election_max, dead_after, .. } = config.cluster;
    if election_min < heartbeat * 3 {
        checker.problem("cluster.election_min", "must be at least three times cluster.heartbeat");
    }
    if election_max <= election_min {
        checker.problem("cluster.election_max", "must be more than cluster.election_min, or elections tie for ever");
    }
    if dead_after < heartbeat * 3 {
        checker.problem("cluster.dead_after", "must be at least three times cluster.heartbeat");
    }
}

fn check_listeners(checker: &mut Checker<'_>, listen: &Listen) {
    let taken = |a: &String, b: &String| a == b && !a.ends_with(":0");
    if taken(&listen.admin, &listen.internal) {
        checker.problem("listen.admin", "is the address of listen.internal, too");
    }
    if taken(&listen.http, &listen.internal) || taken(&listen.http, &listen.admin) {
        checker.problem("listen.http", "is the address of another listener, too");
    }
    if [&listen.internal, &listen.admin, &listen.http].into_iter().any(|other| taken(&listen.connect, other)) {
        checker.problem("listen.connect", "is the address of another listener, too");
    }
}

/// Nobody opens a cluster to strangers without having said so.
fn check_protection(checker: &mut Checker<'_>, config: &NodeConfig) {
    check_admin(checker, config);
    let NodeConfig { listen, tls, .. } = config;
    if tls.internal == TlsMode::Off && others_reach(&listen.internal) && !listen.allow_unprotected {
        checker.problem(
            "listen.internal",
            format!(
                "other hosts can reach `{}`, and whoever does can change the cluster: set up TLS (`twinfeed tls init`, \
                 `tls.internal`), or say `listen.allow_unprotected = true` where every host is trusted",
                listen.internal
            ),
        );
    }
}

/// What people and tools speak to needs both: secrets are no secrets in plain text, and TLS alone lets everybody in.
fn check_admin(checker: &mut Checker<'_>, config: &NodeConfig) {
    let NodeConfig { listen, tls, access, .. } = config;
    let has_keys = !access.is_empty();
    let lacks = match (tls.admin, has_keys) {
        (TlsMode::Off, true) => "set up TLS (`twinfeed tls init`, `tls.admin`)",
        (TlsMode::Off, false) => "set up TLS (`twinfeed tls init`, `tls.admin`) and `access.root_token`",
        (_, false) => "set `access.root_token` or `access.certificates`",
        (_, true) => "",
    };
    for (path, address) in [("listen.admin", &listen.admin), ("listen.connect", &listen.connect)] {
        if !lacks.is_empty() && others_reach(address) && !listen.allow_unprotected {
            let what = format!(
                "other hosts can reach `{address}`, and whoever does can delete every connector: {lacks}, or say \
                 `listen.allow_unprotected = true` where every host is trusted"
            );
            checker.problem(path, what);
        }
    }
    let is_told = access.metrics == MetricsFor::Everybody || (tls.http != TlsMode::Off && has_keys);
    if !is_told && others_reach(&listen.http) && !listen.allow_unprotected {
        let what = format!(
            "other hosts can reach `{}`: say `access.metrics = \"open\"` if they may read the metrics, or set `tls.http` and \
             `access.root_token`",
            listen.http
        );
        checker.problem("listen.http", what);
    }
}

fn warnings(config: &NodeConfig) -> Vec<String> {
    let mut warnings = Vec::new();
    let NodeConfig { listen, tls, .. } = config;
    if others_reach(&listen.internal) {
        let address = &listen.internal;
        warnings.extend(match tls.internal {
            TlsMode::Off => Some(format!("listen.internal = {address} is open: let only trusted hosts reach it")),
            TlsMode::Optional => Some(format!(
                "listen.internal = {address} is open while tls.internal = \"optional\": set \"required\" once every node speaks TLS"
            )),
            TlsMode::Required => None,
        });
    }
    for (path, address) in [("listen.admin", &listen.admin), ("listen.connect", &listen.connect)] {
        let is_open = tls.admin == TlsMode::Off || config.access.is_empty();
        if is_open && others_reach(address) {
            warnings.push(format!("{path} = {address} is not protected: let only trusted hosts reach it"));
        }
    }
    if config.cluster.members.len() == 2 {
        let what = "cluster.members names two nodes: with either gone, nothing can be reassigned; take three";
        warnings.push(what.to_owned());
    }
    warnings
}

fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

fn is_wildcard(address: &str) -> bool {
    matches!(host(address), "0.0.0.0" | "[::]" | "*")
}

/// Of what is no address, something else is told.
fn others_reach(address: &str) -> bool {
    address.contains(':') && !is_loopback(address)
}

fn is_loopback(address: &str) -> bool {
    let host = host(address);
    host == "localhost" || host == "[::1]" || host.starts_with("127.")
}

#[cfg(test)]
#[path = "config_test.rs"]
mod tests;
