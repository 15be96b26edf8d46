//! Metrics, traces and logging. Counters are incremented through handles from this crate; everything else is derived at
//! scrape time from the facts that the node supplies. No other crate names a metric or touches a subscriber.
//!
//! | subject | files |
//! |---|---|
//! | metrics | `derived.rs` (computed from the writers' reports, such as `twinfeed_feed_*`), `metrics.rs` (the others) |
//! | traces | `traces.rs`, `otlp.rs` |
//! | the log; its levels; the names in filters and lines | `logging.rs`; `levels.rs`; `targets.rs` |

#[cfg(test)]
mod captured;
pub mod cause;
mod compat;
mod deprecated;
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
mod targets;
mod tasks;
pub mod traces;

pub use crate::deprecated::telemetry::*;
pub use compat::CompatNames;
pub use exposition::Exposition;
pub use facts::{Facts, RaftFacts, RelayFacts, Risk, StateLabel};
pub use metrics::Metrics;
pub use tasks::TaskFacts;
