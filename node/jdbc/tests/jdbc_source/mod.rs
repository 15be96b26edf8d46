//! The JDBC source against real databases, through the interface that a node uses.
#![allow(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

mod bulk;
mod clocks;
mod configuration;
mod faults;
mod offsets;
mod round_trip;
mod site;
mod tables;
mod transactions;
mod types;
