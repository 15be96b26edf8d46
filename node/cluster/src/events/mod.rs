//! The event log: the cluster's events as far as this node has received them, and their persistence.
//!
//! Every module reports events through `EventLog::record`, which numbers them. `coordinator` replicates them between
//! nodes, and `EventLog` drops duplicates. `api` serves them, and `Journal` keeps loss events on disk. This module makes
//! no decisions and does not use Raft: it must work while the cluster has no leader.

mod journal;
mod log;
mod store;

pub use crate::deprecated::events::*;
pub use journal::{Journal, open};
pub use log::EventLog;
pub use store::EvictedEvents;
