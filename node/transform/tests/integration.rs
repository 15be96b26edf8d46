//! The tests of transforms and converters through their public interface.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is a failed test")]

mod chain;
mod connect;
mod documented;
mod registry;
mod sink;
