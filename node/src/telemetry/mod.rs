//! Every metric name, every span and the log set-up. What only counts up is counted through handles from here; all else is derived at a scrape
//! from the facts that the node hands in. No other room names a metric or touches a subscriber. Telemetry imports no other room.

#[cfg(test)]
mod captured;
mod derived;
mod exposition;
mod facts;
mod foreign;
pub mod levels;
pub mod logging;
mod metrics;
pub mod otlp;
mod process;
pub mod repeats;
pub mod summary;
pub mod traces;

pub use exposition::Exposition;
pub use facts::{Facts, RaftFacts, RelayFacts, StateLabel};
pub use foreign::Dialect;
pub use metrics::Metrics;
