//! The interface between a node and its connector classes, and the two classes for files.
//!
//! A [`ConnectorClass`] validates a configuration and yields a [`Source`] or a [`Sink`], which opens tasks. Tasks know neither Raft
//! nor Kafka. The node's two task loops own retries, transforms, converters, dead letters and metrics.
//!
//! | subject | files |
//! |---|---|
//! | declaring a class; its tasks | `class.rs`; `source.rs`, `sink.rs` |
//! | what a task gets from its node; its errors | `context.rs`; `error.rs` |
//! | the file source and sink | `file/` |
#![forbid(unsafe_code)]

mod class;
mod context;
mod deprecated;
mod error;
pub mod file;
mod sink;
mod source;

pub use class::{Connector, ConnectorClass, Direction, Parse};
pub use context::{AllowedPaths, Host, TaskContext};
#[allow(deprecated, reason = "these are the released names")]
pub use deprecated::{Class, Key, KeyReader};
pub use error::TaskError;
pub use sink::{Advance, Position, Rejected, Sink, SinkBatch, SinkRecord, SinkTask, TopicPartition};
#[doc(hidden)]
pub use source::TopicKey;
pub use source::{JsonObject, Polled, Source, SourceOffset, SourceTask, Unreadable};
pub use twinfeed_config::KeyKind;
