//! The JDBC sink, on real databases.
#![allow(clippy::unwrap_used, reason = "a failed step of a test is a failed test")]

mod modes;
mod site;
