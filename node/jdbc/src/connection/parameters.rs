//! The parameters of the JDBC drivers: those that are honoured, those without effect, and those that are refused.

use std::time::Duration;

use twinfeed_config::nearest;

use super::{
    Dialect,
    url::{TlsMode, Url, ZeroDates, contains_password},
};

/// Why a parameter was not applied. It never holds the value.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    Unknown,
    /// The reason, as a predicate of the parameter.
    Because(String),
}

/// Parameters that only tune a Java driver, in lower case.
const POSTGRES_IGNORED: &str = "rewritebatchedinserts stringtype preparethreshold defaultrowfetchsize tcpkeepalive \
    tcpnodelay assumeminserverversion preparedstatementcachequeries preparedstatementcachesizemib binarytransfer \
    loggerlevel logservererrordetail logunclosedconnections autosave loadbalancehosts hostrecheckseconds \
    adaptivefetch preferquerymode sendbuffersize receivebuffersize cancelsignaltimeout";
const MYSQL_IGNORED: &str = "usecursorfetch rewritebatchedstatements characterencoding useunicode autoreconnect \
    defaultfetchsize cacheprepstmts prepstmtcachesize prepstmtcachesqllimit useserverprepstmts usebulkstmts \
    tcpkeepalive tcpnodelay allowpublickeyretrieval uselegacydatetimecode usejdbccomplianttimezoneshift \
    nullcatalogmeanscurrent nulldatabasemeanscurrent useinformationschema usecompression permitmysqlscheme \
    maxreconnects failoverreadonly allowmultiqueries usetimezone preserveinstants forceconnectiontimezonetosession \
    charactersetresults autoreconnectforpools elidesetautocommits maintaintimestats uselocalsessionstate \
    cacheresultsetmetadata cacheserverconfiguration nettimeoutforstreamingresults";
/// Parameters that name Java classes, key stores or local resources, in lower case.
const UNSUPPORTED: &str = "socketfactory socketfactoryarg sslfactory sslfactoryarg sslhostnameverifier sslpassword \
    sslpasswordcallback authenticationpluginclassname loggerfile trustcertificatekeystoreurl \
    trustcertificatekeystorepassword trustcertificatekeystoretype clientcertificatekeystoreurl \
    clientcertificatekeystorepassword clientcertificatekeystoretype truststore truststorepassword keystore \
    keystorepassword allowloadlocalinfileinpath localsocket pipe sessionvariables initsql queryinterceptors";
/// Flags that are accepted only if false.
const ALWAYS_OFF: &str = "allowloadlocalinfile allowlocalinfile allowurlinlocalinfile autodeserialize \
    enable_load_extension createdatabaseifnotexist";

/// The honoured parameters that decide the login, the server or the data, in lower case.
const IMPORTANT: &str = "user password sslmode sslrootcert sslcert sslkey readonly currentschema options targetservertype \
    servertimezone connectiontimezone zerodatetimebehavior tinyint1isbit foreign_keys";
/// Parts of the names of parameters that concern encryption or the login, in lower case.
const OF_SECURITY: &str = "ssl tls cert crypt auth gss krb kerberos jaas pass pwd token credential";

const TLS_MODES: [(&str, TlsMode); 13] = [
    ("disable", TlsMode::Disable),
    ("allow", TlsMode::Allow),
    ("prefer", TlsMode::Prefer),
    ("require", TlsMode::Require),
    ("verify-ca", TlsMode::VerifyCa),
    ("verify-full", TlsMode::VerifyFull),
    ("DISABLED", TlsMode::Disable),
    ("PREFERRED", TlsMode::Prefer),
    ("REQUIRED", TlsMode::Require),
    ("trust", TlsMode::Require),
    ("VERIFY_CA", TlsMode::VerifyCa),
    ("VERIFY_FULL", TlsMode::VerifyFull),
    ("VERIFY_IDENTITY", TlsMode::VerifyFull),
];

/// Whether the server should be a primary, and whether that is only a preference.
const SERVER_TYPES: [(&str, (Option<bool>, bool)); 8] = [
    ("any", (None, false)),
    ("primary", (Some(true), false)),
    ("master", (Some(true), false)),
    ("secondary", (Some(false), false)),
    ("slave", (Some(false), false)),
    ("preferPrimary", (Some(true), true)),
    ("preferSecondary", (Some(false), true)),
    ("preferSlave", (Some(false), true)),
];

const ZERO_DATES: [(&str, ZeroDates); 4] = [
    ("EXCEPTION", ZeroDates::Exception),
    ("CONVERT_TO_NULL", ZeroDates::Null),
    ("convertToNull", ZeroDates::Null),
    ("ROUND", ZeroDates::Round),
];

/// Applies one parameter. Names are compared without regard to case.
pub(super) fn apply(url: &mut Url, name: &str, value: &str) -> Result<(), Refusal> {
    let name = name.to_ascii_lowercase();
    if has(UNSUPPORTED, &name) {
        let is_about_tls = name.starts_with("ssl") || name.contains("store");
        let advice = "; certificates are unencrypted PEM files named by sslrootcert, sslcert and sslkey";
        return Err(Refusal::Because(format!("is not supported{}", if is_about_tls { advice } else { "" })));
    }
    if has(ALWAYS_OFF, &name) {
        return choose(value, &[("false", ())]);
    }
    if value.contains('\0') {
        return Err(Refusal::Because("contains a NUL character".to_owned()));
    }
    if name != "password" && contains_password(value) {
        return Err(Refusal::Because("contains a password; separate parameters with &".to_owned()));
    }
    let text = Some(value.to_owned()).filter(|text| !text.is_empty());
    match (url.dialect, name.as_str()) {
        (_, "readonly") => url.is_read_only = flag(value)?,
        (Dialect::Sqlite, _) => apply_sqlite(url, &name, value)?,
        (_, "user") => url.user = text,
        (_, "password") => url.password = text,
        (_, "sslmode") => url.tls.mode = Some(choose(value, &TLS_MODES)?),
        (_, "sslrootcert") | (Dialect::MySql, "serversslcert") => url.tls.root_file = text,
        (_, "sslcert") => url.tls.certificate_file = text,
        (_, "sslkey") => url.tls.key_file = text,
        (Dialect::Postgres, _) => apply_postgres(url, &name, value)?,
        (Dialect::MySql, _) => apply_mysql(url, &name, value)?,
    }
    Ok(())
}

fn apply_postgres(url: &mut Url, name: &str, value: &str) -> Result<(), Refusal> {
    let postgres = &mut url.postgres;
    match name {
        "ssl" => url.tls.implied_mode = (value.is_empty() || flag(value)?).then_some(TlsMode::VerifyFull),
        "currentschema" => postgres.search_path = Some(value.to_owned()),
        "applicationname" => postgres.application_name = Some(value.to_owned()),
        "options" => postgres.options = Some(value.to_owned()),
        "connecttimeout" | "logintimeout" => url.connect_timeout = timeout(value, 1000)?.unwrap_or(url.connect_timeout),
        "sockettimeout" => url.socket_timeout = timeout(value, 1000)?,
        "targetservertype" => (postgres.wants_primary, postgres.accepts_any) = choose(value, &SERVER_TYPES)?,
        "gssencmode" | "channelbinding" => choose(value, &[("disable", ()), ("allow", ()), ("prefer", ())])?,
        _ if has(POSTGRES_IGNORED, name) => {}
        _ => return Err(Refusal::Unknown),
    }
    Ok(())
}

fn apply_mysql(url: &mut Url, name: &str, value: &str) -> Result<(), Refusal> {
    let implied = url.tls.implied_mode;
    match name {
        "usessl" if url.mysql.is_mariadb_url && flag(value)? => url.tls.implied_mode = Some(TlsMode::VerifyFull),
        "usessl" if flag(value)? => url.tls.implied_mode = implied.max(Some(TlsMode::Require)),
        "usessl" => url.tls.implied_mode = Some(TlsMode::Disable),
        "requiressl" if flag(value)? => url.tls.implied_mode = implied.max(Some(TlsMode::Require)),
        "verifyservercertificate" if flag(value)? => url.tls.implied_mode = implied.max(Some(TlsMode::VerifyCa)),
        "requiressl" | "verifyservercertificate" => {}
        "connecttimeout" => url.connect_timeout = timeout(value, 1)?.unwrap_or(url.connect_timeout),
        "sockettimeout" => url.socket_timeout = timeout(value, 1)?,
        "connectiontimezone" | "servertimezone" => url.mysql.zone = Some(value.replace(' ', "+")),
        "zerodatetimebehavior" => url.mysql.zero_dates = choose(value, &ZERO_DATES)?,
        "tinyint1isbit" => url.mysql.is_tinyint_number = !flag(value)?,
        "enabledtlsprotocols" | "tlsversions" | "enabledsslprotocolsuites" => {
            if !value.split([',', ';', ' ']).any(|version| version == "TLSv1.2") {
                return Err(Refusal::Because("must list TLSv1.2, because TLS 1.2 and 1.3 are both offered".to_owned()));
            }
        }
        _ if has(MYSQL_IGNORED, name) => {}
        _ => return Err(Refusal::Unknown),
    }
    Ok(())
}

fn apply_sqlite(url: &mut Url, name: &str, value: &str) -> Result<(), Refusal> {
    match name {
        "user" | "password" => {}
        "busy_timeout" => url.sqlite.busy_timeout = Some(timeout(value, 1)?.unwrap_or_default()),
        "foreign_keys" => url.sqlite.has_foreign_keys = flag(value)?,
        // OFF and MEMORY cannot undo a transaction after a crash.
        "journal_mode" => {
            url.sqlite.journal_mode =
                Some(choose(value, &["DELETE", "TRUNCATE", "PERSIST", "WAL"].map(|it| (it, it)))?);
        }
        _ => return Err(Refusal::Unknown),
    }
    Ok(())
}

/// Returns the important parameter that an unknown name resembles.
pub(super) fn misspelt(name: &str) -> Option<&'static str> {
    nearest(name, IMPORTANT.split_whitespace())
}

pub(super) fn concerns_security(name: &str) -> bool {
    OF_SECURITY.split_whitespace().any(|part| name.to_ascii_lowercase().contains(part))
}

fn has(names: &str, name: &str) -> bool {
    names.split_whitespace().any(|it| it == name)
}

fn choose<T: Copy>(value: &str, choices: &[(&str, T)]) -> Result<T, Refusal> {
    let found = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(value));
    found.map(|(_, choice)| *choice).ok_or_else(|| {
        let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
        Refusal::Because(format!("must be {}", names.join(" or ")))
    })
}

fn flag(value: &str) -> Result<bool, Refusal> {
    choose(value, &[("true", true), ("false", false), ("on", true), ("off", false), ("1", true), ("0", false)])
}

/// Parses a timeout. Zero means that none is given.
fn timeout(value: &str, unit_ms: u64) -> Result<Option<Duration>, Refusal> {
    let count = value.parse::<i32>().ok().and_then(|count| u64::try_from(count).ok());
    let count = count.ok_or_else(|| Refusal::Because("must be a whole number from 0 to 2147483647".to_owned()))?;
    Ok((count > 0).then(|| Duration::from_millis(count * unit_ms)))
}
