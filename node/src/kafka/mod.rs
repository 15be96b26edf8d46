//! All access to Kafka: one fenced transactional producer per writer, however many streams it has, the tail reader for
//! takeovers, and topic management. `pipeline` and `worker` call it; it knows nothing of Raft, streams or
//! deduplication.
//!
//! It gives two guarantees. A write either returns `Committed`, or an error that states what may have happened to it.
//! And a producer that was fenced, or whose outcome is unknown, never reopens itself.
//! The underlying rules were measured on Kafka 4.3.0 with librdkafka 2.12.1; each is explained where it is enforced.

mod aim;
mod batch;
mod blame;
mod client;
mod conversion;
mod error;
mod event_time;
mod events;
mod hearing;
mod leadership;
mod markers;
mod openings;
mod options;
mod overrides;
mod partitioner;
mod producer;
mod questions;
mod reading;
pub mod record;
mod tail;
mod topic;
mod topics;

pub use batch::Batch;
pub use conversion::{Accounts, Conversion, DeadLetters, Recipe};
pub use error::{Error, Retry, WriteError};
pub use openings::{Cause, Openings, Place};
pub use options::{Options, Target, check_property};
pub use overrides::{Overrides, overrides};
pub use producer::{Committed, FencedProducer, Warm};
pub use record::OutRecord;
pub use tail::{Tail, TailReader, TailRecord};
pub use topic::{TopicCreation, TopicInfo, ensure_topics, existing_topics};
pub use topics::Topics;
