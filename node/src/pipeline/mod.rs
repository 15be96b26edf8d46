//! One actor per writer and node: runs the decisions of `twinfeed-writer` against a real feed, relay and Kafka.
//!
//! `actor` is the loop, `members` its streams, `lines` their connections, `spilled` their files; `opening` is the takeover sequence, `tails` what the topics
//! hold, `dated` which of them where they follow the time, `failure` what Kafka's errors mean to a writer. It decides nothing: the actor learns its role from the worker and whether it is still the assigned owner through a closure, and hands both on. This
//! room does not know that Raft exists.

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
