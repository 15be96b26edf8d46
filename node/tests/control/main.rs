//! Control plane decisions without sockets: the replicated state, placement, and failure storms on a thousand nodes.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is a failed test")]

mod placement;
mod reconcile;
mod state;
mod storms;
