//! The interface of a source: a system that can be read again from a stored offset.

use std::time::Duration;

use async_trait::async_trait;
use twinfeed_config::{KeyReader, Warning};
use twinfeed_transform::ConnectRecord;

use crate::{TaskContext, TaskError};

/// A source partition or a source offset, as Connect's REST API shows it.
pub type JsonObject = serde_json::Map<String, serde_json::Value>;

/// How far one source partition, such as a file or a table, has been read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceOffset {
    pub partition: JsonObject,
    pub offset: JsonObject,
}

/// The key that names a source's topic, as its transforms see it.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub struct TopicKey {
    pub key: &'static str,
    /// The value is only the beginning of each topic's name.
    pub is_prefix: bool,
}

/// A valid configuration of a source class.
#[async_trait]
pub trait Source: Send + Sync {
    /// See [`Connector::is_local`](crate::Connector::is_local).
    fn is_local(&self) -> bool;

    /// Returns the number of tasks, at most `tasks_max`. The tasks divide the source partitions among themselves by a rule
    /// that depends only on the configuration, their index and their count.
    fn task_count(&self, tasks_max: u32) -> u32;

    /// Checks an offset that an operator wants to set; `None` removes it.
    ///
    /// # Errors
    /// The reason why a task could not start from it.
    fn check_offset(&self, partition: &JsonObject, offset: Option<&JsonObject>) -> Result<(), String>;

    #[doc(hidden)]
    fn topic_key(&self) -> Option<TopicKey> {
        None
    }

    /// Names what is read into a topic, such as a table, given the topic's name before the transforms.
    #[doc(hidden)]
    fn origin_of(&self, _topic: &str) -> Option<String> {
        None
    }

    /// Returns a warning for each key whose change makes the stored offsets repeat or skip data. Both readers have valid keys.
    #[doc(hidden)]
    fn warnings_of_change(&self, _former: &mut KeyReader<'_>, _next: &mut KeyReader<'_>) -> Vec<Warning> {
        Vec::new()
    }

    /// Opens a task that continues after `offsets`, which are those of all the connector's tasks.
    async fn open(&self, context: &TaskContext, offsets: &[SourceOffset]) -> Result<Box<dyn SourceTask>, TaskError>;
}

/// A running source task. It may be dropped at any point, also during a call, and then releases its connections.
#[async_trait]
pub trait SourceTask: Send {
    /// Returns the next records, a few MiB at most. It does not wait for new data, and every wait has a deadline. The loop
    /// may call it again before the previous batch is committed, and drops the task if that commit fails.
    async fn poll(&mut self) -> Result<Polled, TaskError>;

    /// Returns the topics of the source partitions that the polls have found, if the configuration does not name them.
    #[doc(hidden)]
    fn topics(&self) -> Vec<String> {
        Vec::new()
    }
}

/// The result of one poll. Its records and offsets are committed in one Kafka transaction.
#[derive(Debug, Default)]
pub struct Polled {
    pub records: Vec<Result<ConnectRecord, Unreadable>>,
    /// The offsets that have changed, as they are after the last record.
    pub offsets: Vec<SourceOffset>,
    /// The delay before the next poll; zero if more data is ready.
    pub pause: Duration,
    /// What is known to be unread: bytes of a file, ids of a table.
    pub lag: Option<u64>,
    /// What the task is waiting for, or a limit on its guarantee. Shown in the status until the next poll.
    pub remark: Option<String>,
    /// Occurrences for the event log, such as a truncated file.
    pub notices: Vec<String>,
}

/// A line or row that cannot be turned into a record. `errors.tolerance` decides what happens to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unreadable {
    /// Where it is and what is wrong with it, without its content.
    pub reason: String,
    /// Its content, or the start of it, for the dead letter.
    pub content: bytes::Bytes,
}
