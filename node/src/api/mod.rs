//! External interfaces. `grpc`, `connect` (the Kafka Connect REST API) and `page` are adapters: each translates between
//! its protocol and the `admin` service, behind the same `guard`. `http` serves metrics and probes.

mod audit;
mod axum_listener;
mod browser;
pub mod connect;
pub(crate) mod dials;
mod grpc;
mod guard;
pub mod http;
mod leader;
mod log_levels;
mod page;
mod plugins;
pub(crate) mod providers;

pub use crate::{
    admin::{Admin, Limits},
    deprecated::api::*,
};
pub use guard::Guard;
pub use log_levels::service as log_level_service;
