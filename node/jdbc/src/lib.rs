//! The JDBC source and sink for PostgreSQL, MySQL, MariaDB and SQLite, on native drivers.
#![forbid(unsafe_code)]

mod connection;
mod sink;
mod source;

pub use connection::sqlite_file;
pub use sink::SINK;
pub use source::SOURCE;
