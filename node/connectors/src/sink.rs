//! The interface of a sink: a target that stores records together with their Kafka offsets.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use twinfeed_transform::ConnectRecord;

use crate::{TaskContext, TaskError};

/// A partition of a Kafka topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    pub topic: Arc<str>,
    pub partition: i32,
}

/// How far a partition has been written to the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// The offset of the next record to write.
    pub next: i64,
    /// A fingerprint of the record before `next`, by which the loop recognises a recreated topic. 0 if unknown.
    pub fingerprint: i64,
}

/// The change of one partition's position by a batch. It may also move backwards, after offsets were altered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Advance {
    pub partition: TopicPartition,
    /// The position that the claim returned or that the last commit stored.
    pub from: Option<Position>,
    pub to: Position,
}

/// A record after converters and transforms.
#[derive(Debug, Clone, PartialEq)]
pub struct SinkRecord {
    /// Where it was read. Transforms may have changed the topic in `record`.
    pub origin: TopicPartition,
    pub offset: i64,
    pub record: ConnectRecord,
}

/// The content of one transaction. It may have no records.
#[derive(Debug, Clone, Copy)]
pub struct SinkBatch<'a> {
    /// In offset order within each partition.
    pub records: &'a [SinkRecord],
    pub advances: &'a [Advance],
    /// False if the loop will not commit a batch with a rejected record, so that only the first needs to be found.
    pub is_tolerant: bool,
}

/// A record that the target will never accept. `errors.tolerance` decides what happens to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejected {
    /// Its position in [`SinkBatch::records`].
    pub index: usize,
    /// What is wrong with it, without its content.
    pub reason: String,
}

/// A valid configuration of a sink class.
#[async_trait]
pub trait Sink: Send + Sync {
    /// See [`Connector::is_local`](crate::Connector::is_local).
    fn is_local(&self) -> bool;

    /// Returns the number of tasks, at most `tasks_max`. The loop divides the partitions among them.
    fn task_count(&self, tasks_max: u32) -> u32;

    /// Returns the maximum number of records in a batch. The loop also limits its bytes.
    fn batch_records_max(&self) -> usize;

    /// Opens a task.
    async fn open(&self, context: &TaskContext) -> Result<Box<dyn SinkTask>, TaskError>;
}

/// A running sink task. It may be dropped at any point, also during a call, and then releases its connections and locks.
/// Every wait has a deadline.
#[async_trait]
pub trait SinkTask: Send {
    /// Fences the earlier owners of these partitions, even frozen ones, and returns the stored position of each.
    async fn claim(&mut self, partitions: &[TopicPartition]) -> Result<Vec<Option<Position>>, TaskError>;

    /// Writes a batch without committing it, and returns the records that it left out, in order. If the previous batch was
    /// not committed, it is rolled back first.
    async fn put(&mut self, batch: SinkBatch<'_>) -> Result<Vec<Rejected>, TaskError>;

    /// Rolls the last batch back if the target may accept its rejected records later. Returns the delay before the batch is to
    /// be put again, and what it waits for. With None, the batch is as `put` has left it.
    async fn postpone(&mut self) -> Result<Option<(Duration, String)>, TaskError> {
        Ok(None)
    }

    /// Makes the records and positions of the last batch durable, both or neither.
    async fn commit(&mut self) -> Result<(), TaskError>;

    /// Returns what an operator should know about the latest batches.
    fn remark(&self) -> Option<String> {
        None
    }

    /// Checks that the target is still usable. Called every few seconds while there is nothing to write.
    async fn check(&mut self) -> Result<(), TaskError>;
}
