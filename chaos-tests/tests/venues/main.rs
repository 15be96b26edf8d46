//! The recipes in `deploy/examples/feeds`, on a cluster of three nodes, against imitations of their venues. The imitations
//! are in `servers`; they enforce each venue's rules, and note every one that a client breaks.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is a failed test")]

mod cursors;
mod probes;
mod recipes;
mod snapshots;
mod venues;
