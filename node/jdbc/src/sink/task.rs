//! A task: one transaction for each batch, and the search for the records that the database refuses.

use std::{ops::Range, sync::Arc, time::Duration};

use async_trait::async_trait;
use twinfeed_connectors::{Advance, Position, Rejected, SinkBatch, SinkTask, TaskContext, TaskError, TopicPartition};

use super::{
    blame,
    config::Config,
    database::{Database, Owner},
    offsets,
    rows::Rows,
    table::Column,
    targets::Targets,
};
use crate::connection::{Cause, DbError, ErrorKind};

const WRITE: &str = "write to the database";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Transaction {
    None,
    /// It has failed, or lacks good records. PostgreSQL would answer a commit of a failed one without an error.
    Incomplete,
    Complete,
}

pub(super) struct Task {
    config: Arc<Config>,
    database: Box<dyn Database>,
    owner: Owner,
    targets: Targets,
    partitions: Vec<TopicPartition>,
    /// Kept for its buffers, and shared with SQLite's thread during a write.
    rows: Arc<Rows>,
    transaction: Transaction,
    /// Why the last batch has a bad record, if a foreign key is the reason.
    foreign_key_violation: Option<String>,
    /// How often a batch has been postponed since the last commit.
    retries: i64,
}

impl Task {
    pub(super) async fn open(
        config: Arc<Config>,
        mut database: Box<dyn Database>,
        context: &TaskContext,
    ) -> Result<Self, TaskError> {
        let owner = offsets::open(&mut *database, &config, context).await?;
        let targets = Targets::new(Arc::clone(&config), owner.table.clone());
        let (partitions, rows) = Default::default();
        Ok(Self {
            config,
            database,
            owner,
            targets,
            partitions,
            rows,
            transaction: Transaction::None,
            foreign_key_violation: None,
            retries: 0,
        })
    }

    async fn roll_back(&mut self) -> Result<(), TaskError> {
        if self.transaction != Transaction::None {
            self.transaction = Transaction::Incomplete;
            self.database.roll_back().await.map_err(|error| error.during("roll back"))?;
            self.transaction = Transaction::None;
        }
        Ok(())
    }

    /// Converts a batch to rows and starts its transaction. Returns the records that cannot be converted.
    async fn start(&mut self, batch: SinkBatch<'_>) -> Result<Vec<Rejected>, TaskError> {
        // Tables are changed outside the transaction, which MySQL would commit.
        self.roll_back().await?;
        self.foreign_key_violation = None;
        let mut rows = Arc::into_inner(std::mem::take(&mut self.rows)).unwrap_or_default();
        let rejected = self.targets.convert(&mut *self.database, batch, &mut rows).await?;
        self.rows = Arc::new(rows);
        self.begin(batch.advances).await?;
        Ok(rejected)
    }

    async fn begin(&mut self, advances: &[Advance]) -> Result<(), TaskError> {
        self.transaction = Transaction::Incomplete;
        let table = &self.owner.table;
        match self.database.begin(&self.owner, advances).await {
            Ok(true) => Ok(()),
            Ok(false) => {
                let text = format!("another task has claimed a partition, or its offset in {table} was changed");
                self.roll_back().await?;
                Err(TaskError::Fenced(text))
            }
            Err(error) => Err(error.during(format_args!("store the offsets in {table}"))),
        }
    }

    async fn execute(&mut self, statement: &str) -> Result<(), TaskError> {
        self.database.execute(statement).await.map_err(|error| error.during(WRITE))
    }

    /// Writes the rows in ever smaller parts, in order, and returns those that the database refuses one by one.
    async fn write_apart(&mut self, batch: SinkBatch<'_>) -> Result<Vec<Rejected>, TaskError> {
        let count = self.rows.rows.len();
        let mut written = Vec::new();
        let mut rejected = Vec::new();
        let mut start = 0;
        let mut size = count.div_ceil(2);
        self.execute("SAVEPOINT part").await?;
        while start < count {
            let part = start..count.min(start + size);
            let Err(error) = self.database.write(&self.rows, part.clone()).await else {
                self.execute("RELEASE SAVEPOINT part; SAVEPOINT part").await?;
                start = part.end;
                size = part.len() * 2;
                written.push(part);
                continue;
            };
            if error.kind != ErrorKind::Record {
                return Err(error.during(WRITE));
            }
            self.undo_part(batch.advances, &written).await?;
            size = part.len().div_ceil(2);
            if part.len() == 1 {
                self.rule_out_table(start, &error, batch.advances, &written).await?;
                rejected.push(self.reject(start, &error)?);
                start = if batch.is_tolerant { part.end } else { count };
            }
        }
        Ok(rejected)
    }

    /// Returns to the state after the parts that were written.
    async fn undo_part(&mut self, advances: &[Advance], written: &[Range<usize>]) -> Result<(), TaskError> {
        if !self.database.has_rolled_back().await.map_err(|error| error.during(WRITE))? {
            return self.execute("ROLLBACK TO SAVEPOINT part").await;
        }
        self.begin(advances).await?;
        for part in written {
            self.database.write(&self.rows, part.clone()).await.map_err(|error| error.during(WRITE))?;
        }
        self.execute("SAVEPOINT part").await
    }

    /// Fails if the error of a row does not depend on its record.
    async fn rule_out_table(
        &mut self,
        row: usize,
        error: &DbError,
        advances: &[Advance],
        written: &[Range<usize>],
    ) -> Result<(), TaskError> {
        let rows = Arc::clone(&self.rows);
        let row = &rows.rows[row];
        let table = &row.layout.table;
        let defaulted = blame::defaulted(&rows, row);
        let blocked = |columns: &[&Column]| {
            let names = Vec::from_iter(columns.iter().map(|column| column.name.as_str())).join(", ");
            let suspects = if names.is_empty() {
                "its defaults".to_owned()
            } else {
                format!("the default or the sequence of {names}")
            };
            let table = &table.sql_name;
            Err(TaskError::Blocked(format!(
                "{table} refuses a value that no record has given it: {error}; check {suspects}, and the table's triggers"
            )))
        };
        let definition = match &error.cause {
            Cause::Unknown => {
                let Some(blank) = blame::without_values(&rows, row) else { return Ok(()) };
                let outcome = self.database.write(&Arc::new(blank), 0..1).await;
                self.undo_part(advances, written).await?;
                return match outcome {
                    Err(again) if again == *error => blocked(&defaulted),
                    Err(other) if matches!(other.kind, ErrorKind::Locked | ErrorKind::Unavailable) => {
                        Err(other.during(WRITE))
                    }
                    _ => Ok(()),
                };
            }
            _ if defaulted.is_empty() => return Ok(()),
            Cause::Constraint(name) => self.database.definition(table, name).await.map_err(|it| it.during(WRITE))?,
            Cause::Columns(text) => text.clone(),
        };
        let columns = blame::mentioned(row, &definition);
        if !columns.is_empty() && columns.iter().all(|it| defaulted.contains(it)) { blocked(&columns) } else { Ok(()) }
    }

    /// Blames a row's record for an error, unless no record with its schema could succeed.
    fn reject(&mut self, row: usize, error: &DbError) -> Result<Rejected, TaskError> {
        let row = &self.rows.rows[row];
        let table = &row.layout.table.sql_name;
        if let Some(column) = self.rows.column_that_schema_lacks(row).filter(|_| error.violates_not_null()) {
            return Err(TaskError::Blocked(format!(
                "{table} requires the column {}, and the records' schema has no such field; give the column a default, \
                 or add the field with the InsertField transform",
                column.name
            )));
        }
        let reason = format!("{table}: {error}");
        if error.violates_foreign_key() {
            self.foreign_key_violation.get_or_insert_with(|| reason.clone());
        }
        Ok(Rejected { index: row.record, reason })
    }
}

#[async_trait]
impl SinkTask for Task {
    async fn claim(&mut self, partitions: &[TopicPartition]) -> Result<Vec<Option<Position>>, TaskError> {
        self.roll_back().await?;
        self.partitions = partitions.to_vec();
        offsets::claim(&mut *self.database, &self.owner, partitions).await
    }

    async fn put(&mut self, batch: SinkBatch<'_>) -> Result<Vec<Rejected>, TaskError> {
        let mut rejected = self.start(batch).await?;
        match self.database.write(&self.rows, 0..self.rows.rows.len()).await {
            Ok(()) => {}
            Err(error) if error.kind == ErrorKind::Record => {
                // No record is blamed for a column whose type or default has changed.
                self.targets.forget();
                rejected = self.start(batch).await?;
                rejected.extend(self.write_apart(batch).await?);
                rejected.sort_by_key(|it| it.index);
            }
            Err(error) => return Err(error.during(WRITE)),
        }
        if batch.is_tolerant || rejected.is_empty() {
            self.transaction = Transaction::Complete;
        } else {
            rejected.truncate(1);
        }
        Ok(rejected)
    }

    /// The row that a foreign key refers to may be on its way, through another task or connector.
    async fn postpone(&mut self) -> Result<Option<(Duration, String)>, TaskError> {
        let retries_max = self.config.retries_max;
        let Some(violation) = self.foreign_key_violation.take().filter(|_| self.retries < retries_max) else {
            return Ok(None);
        };
        self.roll_back().await?;
        self.retries += 1;
        Ok(Some((self.config.retry_delay, format!("{violation}; retry {} of {retries_max} follows", self.retries))))
    }

    async fn commit(&mut self) -> Result<(), TaskError> {
        match self.transaction {
            Transaction::None => return Ok(()),
            Transaction::Incomplete => return Err(TaskError::Unavailable("the batch is incomplete".to_owned())),
            Transaction::Complete => self.transaction = Transaction::Incomplete,
        }
        self.database.execute("COMMIT").await.map_err(|error| error.during("commit"))?;
        self.retries = 0;
        self.transaction = Transaction::None;
        Ok(())
    }

    fn remark(&self) -> Option<String> {
        self.targets.remark()
    }

    async fn check(&mut self) -> Result<(), TaskError> {
        offsets::positions(&mut *self.database, &self.owner, &self.partitions).await.map(drop)
    }
}
