//! The interface between a node and its connector classes, and the two classes for files.
//!
//! A [`Class`] validates a configuration and yields a [`Source`] or a [`Sink`], which opens tasks. Tasks know neither Raft
//! nor Kafka. The node's two task loops own retries, transforms, converters, dead letters and metrics.
#![forbid(unsafe_code)]

mod class;
mod context;
mod error;
pub mod file;
mod keys;
mod sink;
mod source;

pub use class::{Class, Connector, Direction};
pub use context::{AllowedPaths, Host, TaskContext};
pub use error::TaskError;
pub use keys::{Key, KeyKind, KeyReader};
pub use sink::{Advance, Position, Rejected, Sink, SinkBatch, SinkRecord, SinkTask, TopicPartition};
pub use source::{JsonObject, Polled, Source, SourceOffset, SourceTask, Unreadable};
