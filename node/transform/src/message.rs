//! The input and output types of a chain.

use std::sync::Arc;

use bytes::Bytes;

/// A feed message as the source connector would pass it to Connect: without a key or headers.
#[derive(Debug, Clone, Copy)]
pub struct Message<'a> {
    /// The connector's own topic.
    pub topic: &'a Arc<str>,
    /// None to let the producer's partitioner decide.
    pub partition: Option<i32>,
    /// The receive time, in milliseconds since 1970.
    pub timestamp_ms: i64,
    /// True if it arrived as a text frame.
    pub is_text: bool,
    pub payload: &'a Bytes,
}

/// The outcome of applying a chain to a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    Written(Record),
    /// A transform dropped it.
    Filtered,
}

/// A record as Kafka stores it: the output of a source's chain, and the input of a sink's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Encoded {
    pub topic: Arc<str>,
    pub partition: Option<i32>,
    /// Milliseconds since 1970.
    pub timestamp_ms: Option<i64>,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    /// In order; a name may occur more than once.
    pub headers: Vec<(Arc<str>, Option<Bytes>)>,
}

/// The record passed to the producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub topic: Arc<str>,
    pub partition: Option<i32>,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    /// In order; a name may occur more than once.
    pub headers: Vec<(Arc<str>, Option<Bytes>)>,
    pub timestamp_ms: i64,
}
