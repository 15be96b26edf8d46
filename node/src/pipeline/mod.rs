//! One actor per writer and node: runs the decisions of `twinfeed-writer` against a real feed, relay and Kafka.
//!
//! `actor` is the event loop, `members` its streams, `lines` their connections and `spilled` their spill files.
//! `opening` is the takeover sequence, `tails` reads the topics, `dated` selects among time-based topics, and `failure`
//! maps Kafka errors to remedies.
//!
//! This module makes no decisions and does not depend on Raft. The actor gets its role from the worker, checks through
//! a closure whether it is still the assigned owner, and passes both to the writer.

mod actor;
mod dated;
mod failure;
mod handle;
mod junction;
mod lines;
mod members;
mod opening;
mod options;
mod pending;
mod relayed;
mod spilled;
mod tails;
mod topic_change;

pub use handle::{WriterHandle, start};
pub use opening::{Confirm, ConfirmError};
pub use options::{Emit, Options, StreamOptions};
pub use twinfeed_writer::Assigned as Role;
