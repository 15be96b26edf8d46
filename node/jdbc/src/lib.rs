//! The JDBC source and sink for PostgreSQL, MySQL, MariaDB and SQLite, on native drivers.
#![forbid(unsafe_code)]

mod connection;
mod sink;
mod source;

pub use connection::sqlite_file;
pub use sink::SINK;
pub use source::SOURCE;

/// The default name of the table in which a sink stores its positions. A source reads it only if a whitelist names it.
const OFFSETS_TABLE: &str = "twinfeed_offsets";
