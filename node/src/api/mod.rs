//! External interfaces: the gRPC admin API, the Kafka Connect REST API, the status page, metrics and probes. `node.rs`
//! serves them. They validate, propose and report; the components that watch the cluster state carry out the changes.

mod admin;
mod admin_access;
mod admin_cluster;
mod admin_connectors;
mod audit;
mod axum_listener;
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
