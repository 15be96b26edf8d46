//! Tests of real nodes, brokers and feed servers.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is a failed test")]

mod broker;
mod cluster;
mod exports;
mod market;
mod providers;
mod servers;
mod venues;
