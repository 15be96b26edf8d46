//! Consensus on the cluster state: openraft over a durable log, and the handle with which other modules propose and read.
//!
//! `worker`, `coordinator` and `api` use [`RaftHandle`]; the composition root starts it, serves its routes and runs its
//! driver. Decisions belong to `control`; the data plane does not depend on this module.

mod caller;
mod campaign;
mod contacts;
mod driver;
mod durable_file;
mod error;
mod first_start;
mod handle;
mod heartbeats;
mod identity;
mod intake;
mod leader;
mod lineage;
mod lock_wait;
mod log_rows;
mod log_store;
mod member;
mod network;
mod open_sled;
mod options;
mod peers;
mod pre_vote;
mod read_index;
mod recovery;
mod recovery_plan;
mod seal;
mod service;
mod state_change;
mod state_machine;
mod status;
mod stores;
mod superseded;
mod transfer;
mod type_config;

pub use crate::deprecated::raft::*;
pub use driver::Driver;
pub use error::Error;
pub use handle::{RaftHandle, Started};
pub use identity::stored_cluster_name;
pub use options::Options;
pub use peers::{Peers, ProbeResult};
pub use recovery::Recovery;
pub use recovery_plan::{RecoveryPlan, epoch_floor};
pub use seal::{Seal, UnsealError};
#[doc(hidden)]
pub use service::is_message;
pub use status::RaftStatus;
pub use superseded::REMOVED;
