//! PostgreSQL and MariaDB servers for tests, from Debian's packages.
//!
//! A server listens on a free loopback port, requires a password and offers TLS. It ends, and its data is removed, when it
//! is dropped or when the test process ends in any way. Every call blocks, and panics if it fails.
#![forbid(unsafe_code)]

mod database;
mod mariadb;
mod postgres;
mod server;
mod workspace;

pub use database::Database;
pub use mariadb::MariaDb;
pub use postgres::Postgres;
pub use server::Server;
