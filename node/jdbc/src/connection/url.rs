//! JDBC URLs. No error repeats a part of a URL that could belong to a password.

use std::{net::Ipv6Addr, path::PathBuf, time::Duration};

use percent_encoding::percent_decode_str;

use super::Dialect;

/// A database, and how to connect to it. It holds a password, so it does not implement `Debug`.
#[derive(Clone)]
pub(super) struct Url {
    pub(super) dialect: Dialect,
    pub(super) hosts: Vec<(String, u16)>,
    pub(super) database: Option<String>,
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
    pub(super) tls: TlsOptions,
    pub(super) connect_timeout: Duration,
    pub(super) socket_timeout: Option<Duration>,
    pub(super) is_read_only: bool,
    pub(super) postgres: PostgresOptions,
    pub(super) mysql: MySqlOptions,
    pub(super) sqlite: SqliteOptions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TlsMode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

#[derive(Clone, Default)]
pub(super) struct TlsOptions {
    /// The value of `sslmode`, which overrides the older parameters.
    pub(super) mode: Option<TlsMode>,
    /// The driver's default, as changed by the older parameters.
    pub(super) implied_mode: Option<TlsMode>,
    pub(super) root_file: Option<String>,
    pub(super) certificate_file: Option<String>,
    pub(super) key_file: Option<String>,
}

impl TlsOptions {
    pub(super) fn mode(&self) -> TlsMode {
        match self.mode.or(self.implied_mode).unwrap_or(TlsMode::Prefer) {
            TlsMode::Require if self.root_file.is_some() => TlsMode::VerifyCa,
            mode => mode,
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct PostgresOptions {
    pub(super) search_path: Option<String>,
    pub(super) application_name: Option<String>,
    pub(super) options: Option<String>,
    /// Whether the server should be a primary; None for any server.
    pub(super) wants_primary: Option<bool>,
    /// Whether another kind of server is accepted if there is none of the wanted kind.
    pub(super) accepts_any: bool,
}

/// What MySQL's date `0000-00-00` is read as.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ZeroDates {
    #[default]
    Exception,
    Null,
    /// 0001-01-01.
    Round,
}

#[derive(Clone, Default)]
pub(super) struct MySqlOptions {
    /// Whether the URL starts with `jdbc:mariadb:`.
    pub(super) is_mariadb_url: bool,
    pub(super) zero_dates: ZeroDates,
    pub(super) is_tinyint_number: bool,
    pub(super) zone: Option<String>,
}

#[derive(Clone, Default)]
pub(super) struct SqliteOptions {
    pub(super) path: PathBuf,
    pub(super) busy_timeout: Option<Duration>,
    pub(super) journal_mode: Option<&'static str>,
    pub(super) has_foreign_keys: bool,
}

/// The default of PostgreSQL's JDBC driver.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// More hosts would make one attempt to connect take minutes.
const HOSTS_MAX: usize = 16;

const SCHEMES: [(&str, Dialect); 4] = [
    ("jdbc:postgresql:", Dialect::Postgres),
    ("jdbc:mysql:", Dialect::MySql),
    ("jdbc:mariadb:", Dialect::MySql),
    ("jdbc:sqlite:", Dialect::Sqlite),
];

/// Returns the dialect of a URL, and the text after its scheme.
pub(super) fn split_scheme(text: &str) -> Option<(Dialect, &str)> {
    SCHEMES.iter().find_map(|(scheme, dialect)| Some((*dialect, text.strip_prefix(scheme)?)))
}

/// Returns the file that a SQLite URL names.
pub fn sqlite_file(url: &str) -> Option<PathBuf> {
    Url::parse(url).ok().filter(|(url, _)| url.dialect == Dialect::Sqlite).map(|(url, _)| url.sqlite.path)
}

/// Returns whether a wrong delimiter has made a password part of another value, which a server's errors would repeat.
pub(super) fn contains_password(value: &str) -> bool {
    let value = value.to_ascii_lowercase();
    value.contains("password=") || value.contains("pwd=")
}

/// The names and values of a URL's parameters, in order.
pub(super) type Parameters = Vec<(String, String)>;

impl Url {
    /// Parses a URL, and returns its parameters without applying them.
    pub(super) fn parse(text: &str) -> Result<(Self, Parameters), &'static str> {
        let (dialect, rest) = split_scheme(text)
            .ok_or("it must start with jdbc:postgresql:, jdbc:mysql:, jdbc:mariadb: or jdbc:sqlite:")?;
        let (location, query) = rest.split_once('?').unwrap_or((rest, ""));
        if contains_password(&percent_decode_str(location).decode_utf8_lossy()) {
            return Err("a password precedes its parameters, which follow a ?; use connection.password");
        }
        let is_mariadb_url = text.starts_with("jdbc:mariadb:");
        let mut url = Self {
            dialect,
            hosts: Vec::new(),
            database: None,
            user: None,
            password: None,
            tls: TlsOptions { implied_mode: is_mariadb_url.then_some(TlsMode::Disable), ..TlsOptions::default() },
            connect_timeout: CONNECT_TIMEOUT,
            socket_timeout: None,
            is_read_only: false,
            postgres: PostgresOptions::default(),
            mysql: MySqlOptions { is_mariadb_url, ..MySqlOptions::default() },
            sqlite: SqliteOptions::default(),
        };
        match dialect {
            Dialect::Sqlite => url.sqlite.path = parse_path(location)?,
            _ => url.set_server(location)?,
        }
        let pairs = query.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            // MariaDB's driver does not decode values.
            Ok((name.to_owned(), if is_mariadb_url { value.to_owned() } else { decode(value)? }))
        });
        Ok((url, pairs.collect::<Result<_, &str>>()?))
    }

    fn set_server(&mut self, location: &str) -> Result<(), &'static str> {
        if location.contains(['@', ';', '=', '&']) {
            return Err(
                "its hosts or database contain one of @ ; = &; parameters follow a ?, and credentials belong in \
                        connection.user and connection.password",
            );
        }
        let (hosts, database) = match location.strip_prefix("//") {
            Some(rest) => rest.split_once('/').unwrap_or((rest, "")),
            None if self.dialect == Dialect::Postgres => ("", location.strip_prefix('/').unwrap_or(location)),
            None => {
                return Err(
                    "// must follow the scheme; loadbalance:, replication: and similar modes are not supported",
                );
            }
        };
        let default_port = if self.dialect == Dialect::Postgres { 5432 } else { 3306 };
        self.hosts = hosts.split(',').map(|host| parse_host(host, default_port)).collect::<Result<_, _>>()?;
        if self.hosts.len() > HOSTS_MAX {
            return Err("it has more than 16 hosts");
        }
        self.database = Some(decode(database)?).filter(|name| !name.is_empty());
        Ok(())
    }
}

fn decode(text: &str) -> Result<String, &'static str> {
    let spaced = text.replace('+', " ");
    let is_escape = |rest: &str| rest.as_bytes().get(..2).is_some_and(|hex| hex.iter().all(u8::is_ascii_hexdigit));
    let decoded = percent_decode_str(&spaced).decode_utf8().ok();
    let valid = decoded.filter(|it| !it.contains('\0') && text.split('%').skip(1).all(is_escape));
    valid.map(String::from).ok_or("it contains an invalid percent escape; write % as %25")
}

fn parse_host(text: &str, default_port: u16) -> Result<(String, u16), &'static str> {
    const INVALID: &str = "a host is neither a name, an IPv4 address nor an IPv6 address in brackets";
    let (host, port) = if let Some(rest) = text.strip_prefix('[') {
        rest.split_once(']').filter(|(host, _)| host.parse::<Ipv6Addr>().is_ok()).ok_or(INVALID)?
    } else {
        let (host, port) = text.split_at(text.find(':').unwrap_or(text.len()));
        if !host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte)) {
            return Err(INVALID);
        }
        (if host.is_empty() { "localhost" } else { host }, port)
    };
    let number = port.strip_prefix(':').and_then(|digits| digits.parse().ok()).filter(|number| *number > 0);
    let port = if port.is_empty() { default_port } else { number.ok_or("a port is not a number from 1 to 65535")? };
    Ok((host.to_owned(), port))
}

fn parse_path(location: &str) -> Result<PathBuf, &'static str> {
    if location.is_empty() || location.starts_with(':') {
        return Err("a database in memory would be lost at a restart; name a file");
    }
    if location.starts_with("file:") || location.contains('\0') {
        return Err("a plain path must follow jdbc:sqlite:, not a file: URI");
    }
    Ok(PathBuf::from(location))
}
