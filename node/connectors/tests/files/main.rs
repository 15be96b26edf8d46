//! The file source and sink, on real files.
#![allow(clippy::unwrap_used, reason = "a failed step of a test is a failed test")]

mod access;
mod crashes;
mod rotation;
mod sink;
mod site;
mod source;
