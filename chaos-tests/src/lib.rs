//! Runs real Twinfeed processes against a real Kafka broker and checks the delivery guarantee from outside.
//!
//! This crate starts binaries, talks to brokers and reads topics. It never imports the node's internals, so it asserts
//! only what a user could see. From the top: `run` runs a scenario (`scenario`) on a fixture (`fixture`) built from the
//! `harness` and a `broker`. The run yields an `observation`, which `invariants` turn into a `verdict`; `results` stores
//! and tabulates verdicts. `bench` measures rather than checks. It is the only module that runs the pure crates
//! directly, because their share of a node's CPU time cannot be seen from outside. `testing` has the cluster fixture and
//! the scripted feed server of the integration tests.

pub mod bench;
pub mod broker;
pub mod cache;
mod deprecated;
pub mod fixture;
pub mod harness;
pub mod invariants;
mod jars;
pub mod linearizability;
pub mod maven;
pub mod observation;
pub mod port;
pub mod reference;
pub mod results;
pub mod run;
pub mod scenario;
pub mod scenarios;
pub mod self_test;
#[doc(hidden)]
pub mod testing;
pub mod tier;
pub mod verdict;

pub use deprecated::*;
