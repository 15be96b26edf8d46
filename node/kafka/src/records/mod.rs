//! Turns messages into records: transforms and converters, routing, partitions, timestamps and dead letters. Pure;
//! `kafka` calls it before each transaction.

mod conversion;
#[doc(hidden)]
pub mod event_time;
mod fault;
#[doc(hidden)]
pub mod key_and_headers;
mod partitioner;
mod sequence_coverage;
mod target;

pub use crate::deprecated::records::*;
pub use conversion::{Conversion, ConversionConfig, DeadLetters};
pub(crate) use conversion::{PartitionCounts, Refusal, Unconvertible, WantedTopics};
pub use fault::{Fault, Origin};
pub use partitioner::partition_of;
pub use sequence_coverage::SequenceCoverage;
pub use target::Target;
