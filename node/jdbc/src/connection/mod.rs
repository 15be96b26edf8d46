//! The connection to a database, shared by the sink and the source.
//!
//! [`Settings::read`] validates the keys of both connectors, and [`Settings::connect`] returns a driver's own client. Pass
//! every call to a server through [`CallWatchdog::run`], and every call to SQLite through [`Sqlite::run`].

mod background;
mod dialect;
mod error;
mod mysql;
mod parameters;
mod postgres;
mod settings;
mod sqlite;
#[cfg(test)]
mod tests;
mod tls;
mod url;
mod watch;

pub(crate) use dialect::Dialect;
pub(crate) use error::{Cause, DbError, ErrorKind};
pub(crate) use mysql::MySql;
pub(crate) use postgres::Postgres;
pub(crate) use settings::{Access, Connection, KEYS, PREFIXES, Settings, TableType};
pub(crate) use sqlite::Sqlite;
pub(crate) use twinfeed_transform::{Calendar, CivilDate};
pub(crate) use url::ZeroDates;
pub use url::sqlite_file;
pub(crate) use watch::CallWatchdog;
