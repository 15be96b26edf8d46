//! The checkpoint topic, and the questions about a stream's history that it helps to answer (docs/contributing/checkpoints.md).
//!
//! `store` has a node's clients: one thread that writes (`writing`) and one that reads (`reading`) for all streams. `queries`
//! combines the records with the headers in the stream's own topics, and `examination` does that for all streams of a verdict.

mod examination;
mod queries;
mod reading;
mod replicas;
mod store;
mod topic;
mod writing;

pub use crate::coverage::{Coverage, CoverageRow, UnknownReason};
pub use examination::{catalog, examine};
pub use queries::{CoverageRequest, coverage, last_checkpoint, recall, scan};
pub use replicas::ReplicaShortage;
pub use store::{read, record, record_beside};
pub use topic::{market_id, parse_key, topic_name};
pub use writing::Written;
