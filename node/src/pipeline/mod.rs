//! One actor per writer and node: runs the decisions of `twinfeed-writer` against a real feed, relay and Kafka.
//!
//! `actor` is the event loop, `members` its streams, `connections` their connections and `spills` their spill files.
//! `producer_init` is the takeover sequence, `tails` reads the topics, `dated_topics` selects among time-based topics, and `failure`
//! maps Kafka errors to remedies. `archive` fills gaps, and `books` places order books that are fetched by HTTP.
//!
//! This module makes no decisions and does not depend on Raft. The actor gets its role from the worker, checks through
//! a closure whether it is still the assigned owner, and passes both to the writer.

mod actor;
mod archive;
mod books;
mod connections;
mod cursors;
mod dated_topics;
mod failure;
mod handle;
mod ledger;
mod members;
mod options;
mod pace;
mod pending;
mod producer_init;
mod relay_end;
mod scheduler;
mod snapshot_places;
mod spills;
mod tails;
mod topic_change;
mod warm_up;

pub use crate::deprecated::pipeline::*;
pub(crate) use handle::SplitStream;
pub use handle::{WriterHandle, start, start_with_policies};
pub use options::{EventSink, StreamOptions, StreamSetup, WriterOptions};
pub use producer_init::{Confirm, ConfirmError};
pub use twinfeed_writer::AssignedRole as Role;
