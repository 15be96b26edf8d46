//! The errors of the three drivers, classified by what the caller does about them.

use std::{error::Error, fmt, io};

use rusqlite::ErrorCode;
use twinfeed_connectors::TaskError;

/// What an error is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorKind {
    /// The values of a row. The message does not contain them.
    Record,
    /// A lock that another session holds, or a deadlock.
    Locked,
    /// The database is down, busy or unreachable.
    Unavailable,
    /// An operator must act: a permission, a table, free space, a certificate.
    Blocked,
}

/// What the database says about the cause of an error of the kind `Record`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Cause {
    /// Any expression that the statement evaluates may have failed.
    Unknown,
    /// The name of a constraint or an index.
    Constraint(String),
    /// A text that mentions the columns concerned. It is empty if a trigger has refused the row on purpose.
    Columns(String),
}

/// An error of a database or of the connection to it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(crate) struct DbError {
    pub(crate) kind: ErrorKind,
    /// PostgreSQL's SQLSTATE or MySQL's error number. Empty if no server sent the error. For SQLite, it is the SQLSTATE of
    /// a violated not-null or foreign key constraint, and otherwise empty.
    pub(crate) code: String,
    pub(crate) message: String,
    pub(crate) cause: Cause,
}

const GRANT: &str = "; grant the permission to the connector's database user";
const WRITABLE: &str = "; make the database writable, or connect to the primary";
const SPACE: &str = "; free space in the database's storage";
const LOGIN: &str = "; check connection.user, connection.password and the server's access rules";
const PARTITION: &str = "a row belongs to no partition of the table; create the partition";
const ENABLE_TLS: &str = "; enable TLS on the server, or change sslmode";
const PACKET: &str = "; raise that setting of the server";
const CLIENT_CERTIFICATE: &str = "; check sslcert, sslkey and the server's TLS settings";
const SERVER_CERTIFICATE: &str = "; check sslrootcert, the host name in connection.url and the server's certificate";

/// The words by which an error of a driver is known to need an operator, and the remedy. The drivers keep most of these
/// kinds of error private.
const CLIENT_REMEDIES: [(&str, &str); 4] = [
    ("max_allowed_packet", PACKET),
    ("does not support TLS", ENABLE_TLS),
    ("password missing", LOGIN),
    ("authentication", LOGIN),
];

impl DbError {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, code: String::new(), message: message.into(), cause: Cause::Unknown }
    }

    fn of_server(kind: ErrorKind, code: impl ToString, message: String) -> Self {
        Self { code: code.to_string(), ..Self::new(kind, message) }
    }

    /// Returns whether a column that must have a value got none.
    pub(crate) fn violates_not_null(&self) -> bool {
        ["23502", "1048", "1364"].contains(&self.code.as_str())
    }

    /// Returns whether a row refers to a missing row, or another row still refers to it.
    pub(crate) fn violates_foreign_key(&self) -> bool {
        ["23503", "1216", "1217", "1451", "1452"].contains(&self.code.as_str())
    }

    /// Converts to a task's error. `action` completes "cannot …".
    pub(crate) fn during(&self, action: impl fmt::Display) -> TaskError {
        let text = format!("cannot {action}: {}", self.message);
        match self.kind {
            ErrorKind::Locked | ErrorKind::Unavailable => TaskError::Unavailable(text),
            ErrorKind::Record | ErrorKind::Blocked => TaskError::Blocked(text),
        }
    }

    /// The error for a MySQL user whose authentication plugin the driver lacks.
    pub(super) fn unsupported_login() -> Self {
        // For an unknown user, MySQL asks for a plugin that it picks at random.
        let text = format!(
            "the user is unknown, or its authentication plugin is not supported (use mysql_native_password or \
             caching_sha2_password){LOGIN}"
        );
        Self::new(ErrorKind::Blocked, text)
    }

    /// Classifies an error that no server sent.
    fn of_client(error: &(dyn Error + 'static)) -> Self {
        let mut message = error.to_string();
        for cause in std::iter::successors(error.source(), |cause| (*cause).source()) {
            let text = cause.to_string();
            if !message.contains(&text) {
                message = format!("{message}: {text}");
            }
        }
        let driver_remedy =
            CLIENT_REMEDIES.iter().find(|(words, _)| message.contains(words)).map(|(_, remedy)| *remedy);
        match tls_remedy(error).or(driver_remedy) {
            Some(remedy) => Self::new(ErrorKind::Blocked, message + remedy),
            None => Self::new(ErrorKind::Unavailable, message),
        }
    }

    /// Classifies an error in setting up a PostgreSQL session, where an invalid value is one of the URL.
    pub(super) fn of_setup(error: tokio_postgres::Error) -> Self {
        let text = error.as_db_error().map(|server| server.message().to_owned());
        match (Self::from(error), text) {
            (Self { kind: ErrorKind::Record, code, .. }, Some(text)) => {
                let message = format!("{text} (SQLSTATE {code}); correct the parameters in connection.url");
                Self::of_server(ErrorKind::Blocked, code, message)
            }
            (error, _) => error,
        }
    }
}

/// Returns the remedy if the error, or one of its causes, is a TLS error that needs an operator.
fn tls_remedy(error: &(dyn Error + 'static)) -> Option<&'static str> {
    if let Some(tls) = error.downcast_ref::<rustls::Error>() {
        return match tls {
            rustls::Error::AlertReceived(_) => Some(CLIENT_CERTIFICATE),
            rustls::Error::InvalidCertificate(_)
            | rustls::Error::InvalidCertRevocationList(_)
            | rustls::Error::NoCertificatesPresented => Some(SERVER_CERTIFICATE),
            _ => None,
        };
    }
    // The source of an IO error is not the error that it wraps, but the source of that one.
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(wrapped) => tls_remedy(wrapped),
        None => tls_remedy(error.source()?),
    }
}

impl From<tokio_postgres::Error> for DbError {
    fn from(error: tokio_postgres::Error) -> Self {
        let Some(server) = error.as_db_error() else { return Self::of_client(&error) };
        let code = server.code().code();
        // The routines named GetNew… report exhausted transaction ids as an exceeded limit.
        let is_exhausted = code == "2200H" || server.routine().is_some_and(|name| name.starts_with("GetNew"));
        let (kind, advice) = match (code.get(..2).unwrap_or_default(), code) {
            _ if is_exhausted => (ErrorKind::Blocked, ""),
            (_, "23514") if server.routine() == Some("ExecFindPartition") => {
                let message = format!("{PARTITION} (table {}, SQLSTATE {code})", server.table().unwrap_or("unknown"));
                return Self::of_server(ErrorKind::Blocked, code, message);
            }
            ("22" | "23" | "44", _) | (_, "21000" | "54000" | "54001") => {
                let cause = match (server.constraint(), server.column()) {
                    _ if server.routine() == Some("exec_stmt_raise") => Cause::Columns(String::new()),
                    (Some(name), _) => Cause::Constraint(name.to_owned()),
                    (None, None) if code.starts_with("22") => Cause::Unknown,
                    (None, column) => Cause::Columns(column.unwrap_or_default().to_owned()),
                };
                return Self { cause, ..Self::of_server(ErrorKind::Record, code, describe_postgres(server)) };
            }
            ("40", _) | (_, "55P03") => (ErrorKind::Locked, ""),
            (_, "53100") => (ErrorKind::Blocked, SPACE),
            (_, "25006") => (ErrorKind::Unavailable, WRITABLE),
            ("08" | "25" | "53" | "57" | "58", _) => (ErrorKind::Unavailable, ""),
            ("28", _) => (ErrorKind::Blocked, LOGIN),
            (_, "42501") => (ErrorKind::Blocked, GRANT),
            _ => (ErrorKind::Blocked, ""),
        };
        Self::of_server(kind, code, format!("{} (SQLSTATE {code}){advice}", server.message()))
    }
}

/// Describes an error about values. The server's own message may quote them.
fn describe_postgres(error: &tokio_postgres::error::DbError) -> String {
    let code = error.code().code();
    let mut text = match code {
        "21000" => "a statement affects one row twice",
        "22001" => "a value is too long for its column",
        "22003" => "a number is out of range for its column",
        "22007" | "22008" | "22009" => "a date or time is invalid or out of range",
        "22021" | "22P05" => "a text contains a character that the database cannot store",
        "23502" => "a value is null or missing, which violates a not-null constraint",
        "23503" => "the row violates a foreign key constraint",
        "23505" => "a duplicate key violates a unique constraint",
        "23514" if error.constraint().is_none() => "the row belongs to another partition",
        "23514" | "44000" => "the row violates a check constraint",
        "54000" | "54001" => "a value exceeds a limit of the database, such as the size of an index entry",
        _ if code.starts_with("23") => "the row violates a constraint",
        _ => "a value is invalid for its type",
    }
    .to_owned();
    text += " (";
    for (label, name) in [("column", error.column()), ("constraint", error.constraint())] {
        text.extend(name.map(|name| format!("{label} {name}, ")));
    }
    format!("{text}SQLSTATE {code})")
}

impl From<mysql_async::Error> for DbError {
    fn from(error: mysql_async::Error) -> Self {
        use mysql_async::{DriverError, Error};
        let server = match &error {
            Error::Server(server) => server,
            Error::Driver(DriverError::NoClientSslFlagFromServer) => {
                return Self::new(ErrorKind::Blocked, format!("the server does not support TLS{ENABLE_TLS}"));
            }
            Error::Driver(
                DriverError::UnknownAuthPlugin { .. }
                | DriverError::CleartextPluginDisabled
                | DriverError::MysqlOldPasswordDisabled,
            ) => return Self::unsupported_login(),
            Error::Driver(driver) => return Self::of_client(driver),
            Error::Io(io) => return Self::of_client(io.source().unwrap_or(io)),
            _ => return Self::of_client(&error),
        };
        let number = server.code;
        if let Some(text) = describe_mysql(server) {
            let message = format!("{text} (error {number})");
            return Self { cause: mysql_cause(server), ..Self::of_server(ErrorKind::Record, number, message) };
        }
        let (kind, advice) = match number {
            1020 | 1205 | 1213 | 3572 => (ErrorKind::Locked, ""),
            1021 | 1114 => (ErrorKind::Blocked, SPACE),
            1290 | 1792 | 1836 => (ErrorKind::Unavailable, WRITABLE),
            1044 | 1142 | 1143 | 1227 => (ErrorKind::Blocked, GRANT),
            // MySQL also answers an unknown user with 1524, for a plugin that it picks at random.
            1045 | 1524 | 1698 => (ErrorKind::Blocked, LOGIN),
            1153 => (ErrorKind::Blocked, PACKET),
            1037 | 1040 | 1041 | 1053 | 1180 | 1203 | 1226 | 1317 | 1412 | 1615 | 1927 | 1969 | 3024 | 4031 => {
                (ErrorKind::Unavailable, "")
            }
            _ if server.state.starts_with("08") => (ErrorKind::Unavailable, ""),
            _ => (ErrorKind::Blocked, ""),
        };
        // The server's text would repeat the statement, which may be a secret or contain values.
        let text = match number {
            1064 => "the statement has a syntax error",
            1526 => PARTITION,
            _ => &server.message,
        };
        Self::of_server(kind, number, format!("{text} (error {number}){advice}"))
    }
}

/// Describes an error if it is about values. The server's own message may quote them.
fn describe_mysql(error: &mysql_async::ServerError) -> Option<&str> {
    Some(match error.code {
        // An exhausted AUTO_INCREMENT, and an ambiguous name, have the SQLSTATE of bad data.
        167 | 1052 => return None,
        // These name only columns and constraints.
        1048 | 1264 | 1265 | 1364 | 1369 | 1406 | 1451 | 1452 | 3819 | 4025 => &error.message,
        1062 | 1586 => "a duplicate key violates a unique constraint",
        1118 => "the row is too large for the table",

        1300 | 1366 | 3854 | 3988 => "a value is invalid for its type or character set",
        _ if error.state.starts_with("22") => "a value is invalid for its type",
        _ if error.state.starts_with("23") => "the row violates a constraint",
        _ => return None,
    })
}

/// MySQL names columns and constraints only in its message. A value that the message quotes comes before them.
fn mysql_cause(error: &mysql_async::ServerError) -> Cause {
    let quoted = || error.message.split(['\'', '`']);
    let last_quoted = quoted().nth_back(1).unwrap_or_default().to_owned();
    match (error.code, error.message.split_once("FOREIGN KEY")) {
        (1062 | 1586 | 3819, _) => Cause::Constraint(last_quoted),
        (4025, _) => Cause::Constraint(quoted().nth(1).unwrap_or_default().to_owned()),
        (1452, Some((_, definition))) => Cause::Columns(definition.to_owned()),
        (1644, _) => Cause::Columns(String::new()),
        _ if error.message.to_lowercase().contains("column ") => Cause::Columns(last_quoted),
        _ if error.state.starts_with("22") => Cause::Unknown,
        _ => Cause::Columns(String::new()),
    }
}

impl From<rusqlite::Error> for DbError {
    fn from(error: rusqlite::Error) -> Self {
        let (kind, advice) = match error.sqlite_error_code() {
            Some(ErrorCode::ConstraintViolation | ErrorCode::TypeMismatch | ErrorCode::TooBig) => {
                (ErrorKind::Record, "")
            }
            Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => (ErrorKind::Locked, ""),
            Some(ErrorCode::OperationInterrupted | ErrorCode::OutOfMemory | ErrorCode::SchemaChanged) => {
                (ErrorKind::Unavailable, "")
            }
            Some(ErrorCode::DiskFull) => (ErrorKind::Blocked, SPACE),
            Some(ErrorCode::CannotOpen | ErrorCode::ReadOnly | ErrorCode::PermissionDenied) => {
                (ErrorKind::Blocked, "; check that the file and its directory exist, and their permissions")
            }
            _ => (ErrorKind::Blocked, ""),
        };
        let code = match error.sqlite_error().map(|error| i32::from(error.extended_code)) {
            Some(rusqlite::ffi::SQLITE_CONSTRAINT_NOTNULL) => "23502",
            Some(rusqlite::ffi::SQLITE_CONSTRAINT_FOREIGNKEY) => "23503",
            _ => "",
        };
        // The text of an error in a statement would repeat the statement, which may be a secret.
        let text = match error {
            rusqlite::Error::SqlInputError { msg, .. } => msg,
            other => other.to_string(),
        };
        let columns = text.split_once("constraint failed: ").map_or("", |(_, columns)| columns);
        let cause = if code == "23503" { Cause::Unknown } else { Cause::Columns(columns.to_owned()) };
        Self { cause, ..Self::of_server(kind, code, text + advice) }
    }
}

/// Combines the failures of all addresses of a database. It needs an operator only if all of them do.
pub(super) fn combine(failures: &[TaskError]) -> TaskError {
    let mut texts: Vec<String> = failures.iter().map(TaskError::to_string).collect();
    texts.dedup();
    match failures {
        [] => TaskError::Unavailable("the database's host has no address".to_owned()),
        [only] => only.clone(),
        _ if failures.iter().any(|it| matches!(it, TaskError::Unavailable(_))) => {
            TaskError::Unavailable(texts.join("; "))
        }
        _ => TaskError::Blocked(texts.join("; ")),
    }
}
