//! Metrics, traces and logging. Counters are incremented through handles from this module; everything else is derived at
//! scrape time from the facts that the node supplies. No other module names a metric or touches a subscriber, and this
//! module imports no other.

#[cfg(test)]
mod captured;
pub(crate) mod cause;
mod compat;
mod derived;
mod escaping;
mod exposition;
mod facts;
pub mod levels;
pub mod logging;
mod metrics;
pub mod otlp;
mod process;
pub mod repeats;
pub mod summary;
mod tasks;
pub mod traces;

pub use crate::deprecated::telemetry::*;
pub use compat::CompatNames;
pub use exposition::Exposition;
pub(crate) use facts::Risk;
pub use facts::{Facts, RaftFacts, RelayFacts, StateLabel};
pub use metrics::Metrics;
pub(crate) use tasks::TaskFacts;
