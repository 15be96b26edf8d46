//! The keys that both connectors have.

use std::{borrow::Cow, fmt, sync::Arc};

use jiff::tz::{Offset, TimeZone};
use twinfeed_config::{Key, KeyKind, KeyReader, KeyTable, References, Secrecy};
use twinfeed_connectors::{TaskContext, TaskError};

use super::{
    Calendar, Dialect, MySql, Postgres, Sqlite, ZeroDates,
    parameters::{self, Refusal},
    url::{TlsMode, Url, split_scheme},
};

const URL: Key = Key::new("connection.url", KeyKind::Text, "The JDBC URL of the database.")
    .required()
    .secrecy(Secrecy::JdbcUrl)
    .references(References::Secrets);
const USER: Key = Key::new("connection.user", KeyKind::Text, "The database user.").references(References::Secrets);
const PASSWORD: Key = Key::new("connection.password", KeyKind::Password, "The password of the database user.")
    .references(References::Secrets);
const ATTEMPTS: Key = Key::new(
    "connection.attempts",
    KeyKind::Number { min: 1, max: i32::MAX as i64 },
    "No effect: a task keeps trying to connect, and its status says why it cannot.",
)
.or("3")
.references(References::Secrets);
const BACKOFF: Key = Key::new(
    "connection.backoff.ms",
    KeyKind::Number { min: 0, max: i64::MAX },
    "No effect: the node chooses the delay between attempts to connect.",
)
.or("10000")
.references(References::Secrets);
const ZONE: Key = Key::new("db.timezone", KeyKind::Text, "The time zone of columns that have none.").or("UTC");
const QUOTE: Key = Key::new(
    "quote.sql.identifiers",
    KeyKind::Choice(&["always", "never"]),
    "With never, names are folded to lower case for PostgreSQL, as if they were not quoted.",
)
.or("always");
const AIVEN_QUOTE: Key =
    Key::new("sql.quote.identifiers", KeyKind::Flag, "Aiven's key: false means quote.sql.identifiers=never.")
        .or("true");
const TABLE_TYPES: Key = Key::new(
    "table.types",
    KeyKind::List,
    "The kinds of table to use: TABLE, PARTITIONED TABLE, VIEW, MATERIALIZED VIEW, FOREIGN TABLE.",
)
.or("TABLE");
const DIALECT: Key = Key::new(
    "dialect.name",
    KeyKind::Choice(&["PostgreSqlDatabaseDialect", "MySqlDatabaseDialect", "SqliteDatabaseDialect"]),
    "The kind of database, which must agree with the URL.",
);
const CALENDAR: Key = Key::new(
    "date.calendar.system",
    KeyKind::Choice(&["LEGACY", "PROLEPTIC_GREGORIAN"]),
    "The calendar of dates before 1582; LEGACY is the Julian calendar.",
)
.or("LEGACY");
const PROVIDER: Key = Key::new(
    "jdbc.credentials.provider.class",
    KeyKind::Choice(&["io.confluent.connect.jdbc.util.DefaultJdbcCredentialsProvider"]),
    "Only the default is supported: use connection.user and connection.password.",
);

/// The keys that [`Settings::read`] reads.
pub(crate) const KEYS: KeyTable = KeyTable::new(
    "JDBC source and sink: connection",
    &[URL, USER, PASSWORD, ATTEMPTS, BACKOFF, ZONE, QUOTE, AIVEN_QUOTE, TABLE_TYPES, DIALECT, CALENDAR, PROVIDER],
);
/// The prefixes below which [`Settings::read`] reads further keys.
pub(crate) const PREFIXES: &[Key] = &[
    Key::new("connection.", KeyKind::Text, "Parameters of the JDBC URL.").references(References::Secrets),
    Key::new("jdbc.credentials.provider.", KeyKind::Text, "Settings of the credentials provider."),
];

/// An item of `table.types`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TableType {
    Table,
    Partitioned,
    View,
    MaterializedView,
    Foreign,
}

/// What a task does with its database. SQLite creates a missing file only for writing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Write,
}

/// An open connection, which is closed when it is dropped.
pub(crate) enum Connection {
    Postgres(Postgres),
    MySql(MySql),
    Sqlite(Sqlite),
}

/// The settings that both connectors have.
#[derive(Clone)]
pub(crate) struct Settings {
    /// PostgreSQL if the scheme of the URL is an unresolved reference.
    pub(crate) dialect: Dialect,
    /// The time zone of columns that have none.
    pub(crate) zone: TimeZone,
    /// Whether `db.timezone` is set.
    pub(crate) is_zone_given: bool,
    pub(crate) calendar: Calendar,
    pub(crate) table_types: Vec<TableType>,
    is_quoting: bool,
    /// None while it contains an unresolved reference.
    url: Option<Arc<Url>>,
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings").field("dialect", &self.dialect).finish_non_exhaustive()
    }
}

impl Settings {
    /// Validates the keys. Returns None only after recording an error.
    pub(crate) fn read(keys: &mut KeyReader<'_>) -> Option<Self> {
        let errors = keys.errors.len();
        keys.number(&ATTEMPTS);
        keys.number(&BACKOFF);
        keys.text(&PROVIDER);
        let text = keys.text(&URL);
        let url = text.filter(|_| !keys.is_unresolved(URL.name)).and_then(|text| read_url(keys, text));
        let dialect = text.and_then(split_scheme).map(|(dialect, _)| dialect);
        check_dialect(keys, dialect);
        let settings = Self {
            dialect: dialect.unwrap_or(Dialect::Postgres),
            zone: read_zone(keys),
            is_zone_given: keys.is_given(&ZONE),
            calendar: if keys.text(&CALENDAR) == Some("LEGACY") { Calendar::Legacy } else { Calendar::Gregorian },
            table_types: read_table_types(keys),
            is_quoting: keys.flag(&AIVEN_QUOTE) & (keys.text(&QUOTE) == Some("always")),
            url: url.map(Arc::new),
        };
        (keys.errors.len() == errors).then_some(settings)
    }

    /// Returns whether the database is a file.
    pub(crate) fn is_local(&self) -> bool {
        self.dialect == Dialect::Sqlite
    }

    /// Returns a name from a configuration or a record as the database spells it under `quote.sql.identifiers`.
    pub(crate) fn fold<'a>(&self, name: &'a str) -> Cow<'a, str> {
        let is_folded = !self.is_quoting && self.dialect == Dialect::Postgres;
        if is_folded { name.to_ascii_lowercase().into() } else { name.into() }
    }

    /// Returns whether MySQL's `TINYINT(1)` is a boolean: with a `jdbc:mariadb:` URL, unless `tinyInt1isBit=false`.
    pub(crate) fn is_tinyint_boolean(&self) -> bool {
        self.url.as_ref().is_some_and(|url| url.mysql.is_mariadb_url && !url.mysql.is_tinyint_number)
    }

    /// Returns the zone in which a source's offsets hold local times: `db.timezone`, or else the zone that a MySQL URL names.
    /// The URL's zone changes no value, as with MySQL's driver, but stored offsets depend on it.
    pub(crate) fn offset_zone(&self) -> TimeZone {
        let of_url = self.url.as_ref().and_then(|url| parse_zone(url.mysql.zone.as_deref()?));
        of_url.filter(|_| !self.is_zone_given).unwrap_or_else(|| self.zone.clone())
    }

    /// Returns whether the URL has `readOnly=true`.
    pub(crate) fn is_read_only(&self) -> bool {
        self.url.as_ref().is_some_and(|url| url.is_read_only)
    }

    /// Returns MySQL's `zeroDateTimeBehavior`.
    pub(crate) fn zero_dates(&self) -> ZeroDates {
        self.url.as_ref().map(|url| url.mysql.zero_dates).unwrap_or_default()
    }

    /// Connects to the first suitable host. Every wait has a deadline.
    pub(crate) async fn connect(&self, context: &TaskContext, access: Access) -> Result<Connection, TaskError> {
        let unresolved = || TaskError::Failed("connection.url contains a reference that was not resolved".to_owned());
        let url = self.url.as_ref().ok_or_else(unresolved)?;
        Ok(match url.dialect {
            Dialect::Postgres => Connection::Postgres(Postgres::connect(url, context).await?),
            Dialect::MySql => Connection::MySql(MySql::connect(url, context).await?),
            Dialect::Sqlite => Connection::Sqlite(Sqlite::open(url, context, access).await?),
        })
    }
}

fn read_url(keys: &mut KeyReader<'_>, text: &str) -> Option<Url> {
    let invalid =
        |keys: &mut KeyReader<'_>, why: &str| keys.error(URL.name, format!("the URL is invalid: {why}"), URL.doc);
    let (mut url, parameters) = Url::parse(text).map_err(|why| invalid(keys, why)).ok()?;
    // The URL's own parameters are applied last, and so take precedence.
    for (name, value) in keys.under("connection.") {
        let key = format!("connection.{name}");
        if ["url", "attempts", "backoff.ms"].contains(&name) || keys.is_unresolved(&key) {
            continue;
        }
        match parameters::apply(&mut url, name, value) {
            Ok(()) => {}
            Err(Refusal::Unknown) => check_unknown_key(keys, &key, name),
            Err(refusal) => refuse(keys, &key, &format!("the parameter {name}"), refusal),
        }
    }
    // After a mistake with a delimiter, an unknown name may be a part of a password.
    let mut may_be_secret = false;
    for (position, (name, value)) in parameters.iter().enumerate() {
        may_be_secret |= ["pass", "pwd"].iter().any(|word| name.to_ascii_lowercase().contains(word));
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') && !value.contains('@');
        match parameters::apply(&mut url, name, value) {
            Ok(()) => {}
            Err(Refusal::Unknown) if may_be_secret || !is_plain => {
                refuse(keys, URL.name, &format!("parameter number {}", position + 1), Refusal::Unknown);
            }
            Err(refusal) => refuse(keys, URL.name, &format!("the parameter {name}"), refusal),
        }
    }
    let is_resolved = !keys.under("connection.").any(|(name, _)| keys.is_unresolved(&format!("connection.{name}")));
    if is_resolved && url.tls.certificate_file.is_some() != url.tls.key_file.is_some() {
        invalid(keys, "sslcert and sslkey must be given together");
    }
    if is_resolved && url.tls.mode() == TlsMode::VerifyCa && url.tls.root_file.is_none() {
        invalid(keys, "verifying only the certificate authority needs its certificate in sslrootcert");
    }
    if is_resolved && url.tls.mode() < TlsMode::VerifyCa && url.tls.root_file.is_some() {
        keys.warn(URL.name, "the server is not verified against sslrootcert; set sslmode to verify-full");
    }
    Some(url)
}

/// A JDBC driver ignores a parameter that it does not know, so a key is refused only if its loss could matter.
fn check_unknown_key(keys: &mut KeyReader<'_>, key: &str, name: &str) {
    // This is the key of Debezium's sink.
    let is_user = name.eq_ignore_ascii_case("username") && !keys.is_given(&USER);
    match parameters::misspelt(name).or(is_user.then_some("user")) {
        Some(meant) => {
            keys.error(key, format!("Unknown configuration {key}"), format!("did you mean connection.{meant}?"))
        }
        None if parameters::concerns_security(name) => {
            refuse(keys, key, &format!("the parameter {name}"), Refusal::Unknown)
        }
        None => keys.warn(key, "unknown key; it is stored but has no effect"),
    }
}

fn refuse(keys: &mut KeyReader<'_>, key: &str, parameter: &str, refusal: Refusal) {
    let why = match refusal {
        Refusal::Unknown => "is unknown, and could affect data or security".to_owned(),
        Refusal::Because(why) => why,
    };
    keys.error(key, format!("{parameter} {why}"), "Remove or correct it; docs/databases.md lists the parameters.");
}

fn check_dialect(keys: &mut KeyReader<'_>, of_url: Option<Dialect>) {
    let (Some(name), Some(of_url)) = (keys.text(&DIALECT), of_url) else { return };
    let prefix = match of_url {
        Dialect::Postgres => "PostgreSql",
        Dialect::MySql => "MySql",
        Dialect::Sqlite => "Sqlite",
    };
    if !name.starts_with(prefix) {
        keys.invalid(&DIALECT, name, "connection.url names another kind of database");
    }
}

fn read_zone(keys: &mut KeyReader<'_>) -> TimeZone {
    let name = keys.text(&ZONE).unwrap_or_default();
    parse_zone(name).unwrap_or_else(|| {
        keys.invalid(&ZONE, name, "Not a time zone such as Europe/Paris or +02:00");
        TimeZone::UTC
    })
}

fn parse_zone(name: &str) -> Option<TimeZone> {
    if name == "UTC" || name == "Z" {
        return Some(TimeZone::UTC);
    }
    let offset = name.strip_prefix("GMT").or_else(|| name.strip_prefix("UTC")).unwrap_or(name);
    let Some(digits) = offset.strip_prefix(['+', '-']).filter(|digits| digits.is_ascii()) else {
        return TimeZone::get(name).ok().filter(|zone| !zone.is_unknown());
    };
    let compact = if digits.len() > 2 { digits.split_at(digits.len() - 2) } else { (digits, "0") };
    let (hours, minutes) = digits.split_once(':').unwrap_or(compact);
    let hours = hours.parse::<u8>().ok()?;
    let minutes = minutes.parse::<u8>().ok().filter(|it| *it < 60)?;
    let seconds = i32::from(hours) * 3600 + i32::from(minutes) * 60;
    Offset::from_seconds(if offset.starts_with('-') { -seconds } else { seconds }).ok().map(TimeZone::fixed)
}

fn read_table_types(keys: &mut KeyReader<'_>) -> Vec<TableType> {
    let mut types = Vec::new();
    for name in keys.list(&TABLE_TYPES) {
        match name.to_ascii_uppercase().as_str() {
            "TABLE" => types.push(TableType::Table),
            "PARTITIONED TABLE" => types.push(TableType::Partitioned),
            "VIEW" => types.push(TableType::View),
            "MATERIALIZED VIEW" => types.push(TableType::MaterializedView),
            "FOREIGN TABLE" => types.push(TableType::Foreign),
            _ => keys.invalid(
                &TABLE_TYPES,
                name,
                "Not TABLE, PARTITIONED TABLE, VIEW, MATERIALIZED VIEW or FOREIGN TABLE",
            ),
        }
    }
    types
}
