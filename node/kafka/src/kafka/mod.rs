//! All access to Kafka: one fenced transactional producer per writer, however many streams it has, the tail reader for
//! takeovers, and topic management. `pipeline` and `worker` call it; it knows nothing of Raft, streams or
//! deduplication.
//!
//! Imports point downwards (`tests/layering.rs`): `checkpoints` uses `producer` and `tail`. Those use `topic`, `replicas`,
//! `options` and `metadata`, in that order, and all of them use the remaining files.
//!
//! It gives two guarantees. A write either returns `Committed`, or an error that states what may have happened to it.
//! And a producer that was fenced, or whose outcome is unknown, never reopens itself.
//! The underlying rules are tested on Kafka 4.3.0 with librdkafka 2.16; each is explained where it is enforced.

mod blocking;
mod callbacks;
#[doc(hidden)]
pub mod checkpoints;
mod connection;
mod dry_run;
mod error;
#[doc(hidden)]
pub mod fuzzing;
mod headers;
mod lookup_schedule;
mod metadata;
mod options;
mod overrides;
mod partition;
mod producer;
mod properties;
mod range;
pub mod record;
mod replicas;
mod staleness;
mod tail;
pub mod task;
mod tokens;
mod topic;
mod topic_access;

pub use crate::deprecated::kafka::*;
pub use crate::records::{Conversion, ConversionConfig, DeadLetters, SequenceCoverage, Target};
#[doc(hidden)]
pub use connection::keep_openssl_at_exit;
pub use dry_run::{default_value, dry_run};
pub use error::{Error, Retry, WriteError};
#[doc(hidden)]
pub use headers::{gap_list, last_header};
pub use metadata::{SharedTopicClients, TopicCreation};
pub use options::Options;
pub use overrides::{Overrides, overrides};
pub use producer::{
    Batch, Committed, FencedProducer, InitCause, InitPermit, InitPermits, Ledgers, StreamLedger, WarmProducer,
};
#[doc(hidden)]
pub use producer::{FlaggedRecord, WriteOutcome};
pub use properties::check_property;
pub use record::OutRecord;
#[doc(hidden)]
pub use tail::StreamTail;
pub(crate) use tail::{HistoryReader, ScanStart};
pub use tail::{HistoryScope, StreamLocation, Tail, TailReader, TailRecord};
pub use tokens::{OAuthToken, TokenSource};
pub use topic::{TopicInfo, check_keyless, ensure_any_topics, ensure_topics, existing_topics};
#[doc(hidden)]
pub use topic_access::{TopicAccess, TopicRule, TopicUse};
