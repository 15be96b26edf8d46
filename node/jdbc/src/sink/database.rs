//! What the sink needs from each kind of database.

use std::{ops::Range, sync::Arc};

use async_trait::async_trait;
use twinfeed_connectors::{Advance, Position, TopicPartition};

use super::{
    rows::Rows,
    table::{Table, TableName},
};
use crate::connection::DbError;

/// A task, as the table of offsets knows it.
#[derive(Debug, Clone)]
pub(super) struct Owner {
    /// The quoted name of the table of offsets.
    pub(super) table: String,
    pub(super) cluster: String,
    pub(super) connector: String,
    pub(super) epoch: i64,
    /// Random and positive. It tells runs with the same epoch apart, and names the lock by which their sessions are found.
    pub(super) token: i64,
}

/// A row of the table of offsets.
#[derive(Debug, Clone)]
pub(super) struct Claim {
    pub(super) partition: TopicPartition,
    pub(super) epoch: i64,
    pub(super) token: i64,
    pub(super) position: Option<Position>,
}

/// The columns that [`Claim::new`] takes.
pub(super) const CLAIM_COLUMNS: &str = "kafka_topic, kafka_partition, epoch, owner, next_offset, fingerprint";
pub(super) type ClaimRow = (String, i32, i64, i64, Option<i64>, i64);

impl Claim {
    pub(super) fn new((topic, partition, epoch, token, next, fingerprint): ClaimRow) -> Self {
        let position = next.map(|next| Position { next, fingerprint });
        Self { partition: TopicPartition { topic: topic.into(), partition }, epoch, token, position }
    }
}

#[async_trait]
pub(super) trait Database: Send {
    /// Returns None if there is no such table, and an error if the sink must not write to it.
    async fn describe(&mut self, name: &TableName) -> Result<Option<Table>, DbError>;

    /// Runs a statement that has no parameters.
    async fn execute(&mut self, statement: &str) -> Result<(), DbError>;

    /// Runs a statement that creates or changes a table. No transaction may be open.
    async fn define(&mut self, statement: &str) -> Result<(), DbError> {
        self.execute(statement).await
    }

    /// Returns the committed rows of the owner's connector, without waiting for locks on them.
    async fn claims(&mut self, owner: &Owner) -> Result<Vec<Claim>, DbError>;

    /// Ends the sessions of the owners `previous`, and takes the partitions that have no later epoch. It holds no lock while
    /// it waits for this process, which may freeze, and waits only briefly for the locks of others.
    async fn take_over(
        &mut self,
        owner: &Owner,
        partitions: &[TopicPartition],
        previous: &[i64],
    ) -> Result<(), DbError>;

    /// Starts a transaction and moves the positions in it. Returns false if one has another owner or another start.
    async fn begin(&mut self, owner: &Owner, advances: &[Advance]) -> Result<bool, DbError>;

    /// Writes a range of rows in the open transaction, as if one after another. An error may leave a part of them written.
    async fn write(&mut self, rows: &Arc<Rows>, range: Range<usize>) -> Result<(), DbError>;

    /// Returns a text that mentions the columns of a table's constraint or unique index. It is empty if there is no such one.
    async fn definition(&mut self, _table: &Table, _constraint: &str) -> Result<String, DbError> {
        Ok(String::new())
    }

    /// Returns whether the error of a write has ended the transaction, as an SQLite trigger can.
    async fn has_rolled_back(&mut self) -> Result<bool, DbError> {
        Ok(false)
    }

    /// Rolls back the transaction, if one is open.
    async fn roll_back(&mut self) -> Result<(), DbError> {
        self.execute("ROLLBACK").await
    }
}
