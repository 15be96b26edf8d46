//! Pure cluster decisions: how a command changes the state, where writers run, and what a node must start or stop.
//!
//! `raft` applies log entries through [`State`], `coordinator` calls [`solve`], [`second_standby_changes`] and [`even_out`], and
//! `worker` calls [`diff`]. No clock, randomness, runtime or IO: time is an argument and comes from the log entry, so
//! every replica reaches the same result.

mod balance;
mod limits;
mod load;
mod placement;
mod placement_model;
mod reconcile;
mod requests;
mod second_standby;
mod state;
mod task_placement;
mod tokens;
mod upgrade;

pub use crate::deprecated::control::*;
pub use balance::even_out;
pub use limits::{CONFIG_BYTES_MAX, NAME_BYTES_MAX, SLOW_WRITER_CONNECTORS_MAX};
pub use placement::solve;
pub use placement_model::{Liveness, NodeFacts, Placement, WriterFacts};
pub use reconcile::{RoleChange, RoleSpec, StreamSpec, diff, role};
pub use second_standby::{SecondStandbyChange, second_standby_changes};
pub use state::{State, StateError, Task, WriterMerge, config_bytes};
pub(crate) use task_placement::place_tasks;
pub use upgrade::{Upgrade, check_member, upgrade};
