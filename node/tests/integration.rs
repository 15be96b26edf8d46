//! The tests of the daemon's modules. Those that need a process of their own, or another harness, are listed in Cargo.toml.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is a failed test")]

mod api;
mod control;
mod corpora;
mod documented;
mod http;
mod kafka;
mod keys;
#[path = "../websocket/tests/feed/kit.rs"]
mod kit;
mod layering;
mod pipeline;
mod presence;
mod raft_cluster;
mod relay;
mod released;
mod tool;
