//! PostgreSQL and MariaDB servers for tests, from Debian's packages.
//!
//! A server listens on a free loopback port, requires a password and offers TLS. It ends, and its data is removed, when it
//! is dropped or when the test process ends in any way. Every call blocks, and panics if it fails.
//!
//! `TWINFEED_TEST_DATABASE_ZONE` sets the servers' time zone, in the POSIX form. The command-line clients always use UTC.
//! `TWINFEED_TEST_MYSQL` names the directory of MySQL's programs, which then take the place of MariaDB's.
#![forbid(unsafe_code)]

mod database;
#[doc(hidden)]
pub mod evidence;
mod mariadb;
mod pgbouncer;
mod postgres;
mod server;
mod workspace;

pub use database::Database;
pub use mariadb::MariaDb;
pub use pgbouncer::PgBouncer;
pub use postgres::Postgres;
pub use server::Server;
