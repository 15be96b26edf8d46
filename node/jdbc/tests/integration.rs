//! The JDBC source and sink on real databases.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is a failed test")]

mod jdbc_sink;
mod jdbc_source;
