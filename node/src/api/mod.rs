//! What the outside may ask: the admin API over gRPC, and as Kafka Connect's REST API; the status page; metrics and probes over HTTP. `node.rs` serves both.
//! It checks, proposes and shows. It decides nothing and starts nothing: a change is made by whoever watches the state.

mod accepting;
mod admin;
mod admin_access;
mod admin_cluster;
mod admin_connectors;
mod audit;
mod browser;
mod caller;
mod changes;
mod comparison;
mod condition;
pub mod connect;
mod convert;
mod deadline;
mod effect;
mod guard;
pub mod http;
mod log_levels;
mod mismatch;
mod moves;
mod page;
mod paging;
mod plugins;
mod restart;
mod status;
mod tap;
mod watch;

pub use admin::{Admin, Limits};
pub use condition::states;
pub use guard::Guard;
pub use log_levels::service as log_level_service;
