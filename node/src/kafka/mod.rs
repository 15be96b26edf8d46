//! All access to Kafka: one fenced transactional producer per writer, however many streams it has, the tail reader for
//! takeovers, and topic management. `pipeline` and `worker` call it; it knows nothing of Raft, streams or
//! deduplication.
//!
//! It gives two guarantees. A write either returns `Committed`, or an error that states what may have happened to it.
//! And a producer that was fenced, or whose outcome is unknown, never reopens itself.
//! The underlying rules were measured on Kafka 4.3.0 with librdkafka 2.12.1; each is explained where it is enforced.

mod batch;
mod callbacks;
mod client;
mod conversion;
mod diagnosis;
mod error;
mod event_time;
mod init_permits;
mod leadership;
mod lookup_schedule;
mod markers;
mod metadata;
mod options;
mod overrides;
mod partitioner;
mod producer;
mod reading;
pub mod record;
mod staleness;
mod tail;
mod topic;
mod topic_clients;

pub use crate::deprecated::kafka::*;
pub use batch::Batch;
pub use conversion::{Conversion, ConversionConfig, DeadLetters, SequenceCoverage};
pub use error::{Error, Retry, WriteError};
pub use init_permits::{InitCause, InitPermit, InitPermits};
pub use options::{Options, Target, check_property};
pub use overrides::{Overrides, overrides};
pub use producer::{Committed, FencedProducer, WarmProducer};
pub use record::OutRecord;
pub(crate) use tail::TimedTail;
pub use tail::{Tail, TailReader, TailRecord};
pub use topic::{TopicCreation, TopicInfo, ensure_topics, existing_topics};
pub use topic_clients::SharedTopicClients;
