//! Connections to real servers, which the tests start on loopback.

mod addresses;
mod calendar;
mod deadlines;
mod errors;
mod fixture;
mod keys;
mod logins;
mod sqlite;
mod tls;
mod urls;
