//! Drives real Twinfeed processes against a real Kafka broker and checks the promise from outside.
//!
//! It may start binaries, talk to brokers and read topics. It never imports the node's internals: what it asserts is
//! what a user could see. Downwards: `run` plays a `story` on a `stage` built from the `harness` and a `broker`; what it
//! left behind is an `observation`, judged by `invariants` into a `verdict`; `results` keeps verdicts and tells them. `bench` measures
//! instead of judging, and alone runs the pure crates by themselves: what of a node's time is theirs cannot be seen from outside.

pub mod bench;
pub mod broker;
pub mod cache;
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
pub mod scenarios;
pub mod self_test;
pub mod stage;
pub mod story;
pub mod tier;
pub mod verdict;
