//! The sink's calls to PostgreSQL.

mod bulk;
mod catalog;

use std::{ops::Range, sync::Arc};

use async_trait::async_trait;
use tokio_postgres::{Error, Row, error::SqlState, types::Type};
use twinfeed_connectors::{Advance, TopicPartition};

use super::{
    database::{CLAIM_COLUMNS, Claim, Database, Owner},
    rows::Rows,
    table::{Table, TableName},
};
use crate::connection::{DbError, Postgres};

/// Ends the sessions that hold the advisory lock of one of the tokens. No timeout would end one that is inside `COPY`.
const TERMINATE: &str = "SELECT pg_catalog.pg_terminate_backend(pid) FROM pg_catalog.pg_locks \
    WHERE locktype = 'advisory' AND granted AND objsubid = 1 AND (classid::int8 << 32 | objid::int8) = ANY($1) \
    AND database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database())";

#[async_trait]
impl Database for Postgres {
    async fn describe(&mut self, name: &TableName) -> Result<Option<Table>, DbError> {
        self.in_transaction(&format!("BEGIN; {}", self.local_settings), catalog::describe(&self.client, name)).await
    }

    async fn execute(&mut self, statement: &str) -> Result<(), DbError> {
        self.watchdog.run(self.client.batch_execute(statement)).await
    }

    async fn define(&mut self, statement: &str) -> Result<(), DbError> {
        // Statements that are sent together form one transaction.
        self.execute(&format!("{}; {statement}", self.local_settings)).await
    }

    async fn claims(&mut self, owner: &Owner) -> Result<Vec<Claim>, DbError> {
        let query = format!("SELECT {CLAIM_COLUMNS} FROM {} WHERE cluster = $1 AND connector = $2", owner.table);
        let claim = |row: &Row| -> Result<Claim, Error> {
            let topic = row.try_get(0)?;
            let partition = row.try_get(1)?;
            let next = row.try_get(4)?;
            Ok(Claim::new((topic, partition, row.try_get(2)?, row.try_get(3)?, next, row.try_get(5)?)))
        };
        let parameters = [(&owner.cluster as _, Type::TEXT), (&owner.connector as _, Type::TEXT)];
        let rows = self.watchdog.run(self.client.query_typed(&query, &parameters)).await?;
        Ok(rows.iter().map(claim).collect::<Result<_, _>>()?)
    }

    async fn take_over(
        &mut self,
        owner: &Owner,
        partitions: &[TopicPartition],
        previous: &[i64],
    ) -> Result<(), DbError> {
        let statement = format!(
            "INSERT INTO {} AS stored (cluster, connector, kafka_topic, kafka_partition, epoch, owner) \
             SELECT $1, $2, topic, number, $3, $4 FROM unnest($5, $6) AS wanted (topic, number) \
             WHERE pg_catalog.set_config('lock_timeout', '200ms', true) IS NOT NULL \
             ON CONFLICT (cluster, connector, kafka_topic, kafka_partition) \
             DO UPDATE SET epoch = excluded.epoch, owner = excluded.owner WHERE stored.epoch <= excluded.epoch",
            owner.table
        );
        let (topics, numbers): (Vec<_>, Vec<_>) = partitions.iter().map(|it| (&*it.topic, it.partition)).unzip();
        let parameters = [
            (&owner.cluster as _, Type::TEXT),
            (&owner.connector as _, Type::TEXT),
            (&owner.epoch as _, Type::INT8),
            (&owner.token as _, Type::INT8),
            (&topics as _, Type::TEXT_ARRAY),
            (&numbers as _, Type::INT4_ARRAY),
        ];
        let calls = async {
            match self.client.query_typed(TERMINATE, &[(&previous, Type::INT8_ARRAY)]).await {
                // The session of another role can only be waited for.
                Err(error) if error.code() != Some(&SqlState::INSUFFICIENT_PRIVILEGE) => Err(error),
                _ => self.client.execute_typed(&statement, &parameters).await.map(drop),
            }
        };
        self.watchdog.run(calls).await
    }

    async fn begin(&mut self, owner: &Owner, advances: &[Advance]) -> Result<bool, DbError> {
        let begin = format!(
            "BEGIN ISOLATION LEVEL READ COMMITTED; {}; SELECT pg_catalog.pg_advisory_xact_lock({})",
            self.local_settings, owner.token
        );
        let statement = format!(
            "UPDATE {} AS stored SET next_offset = moved.next, fingerprint = moved.fingerprint \
             FROM unnest($4, $5, $6, $7, $8) AS moved (topic, number, start, next, fingerprint) \
             WHERE cluster = $1 AND connector = $2 AND owner = $3 AND kafka_topic = moved.topic \
             AND kafka_partition = moved.number AND next_offset IS NOT DISTINCT FROM moved.start",
            owner.table
        );
        let (topics, numbers, starts, nexts, fingerprints): (Vec<_>, Vec<_>, Vec<_>, Vec<_>, Vec<_>) = advances
            .iter()
            .map(|Advance { partition, from, to }| {
                (&*partition.topic, partition.partition, from.map(|from| from.next), to.next, to.fingerprint)
            })
            .collect();
        let parameters = [
            (&owner.cluster as _, Type::TEXT),
            (&owner.connector as _, Type::TEXT),
            (&owner.token as _, Type::INT8),
            (&topics as _, Type::TEXT_ARRAY),
            (&numbers as _, Type::INT4_ARRAY),
            (&starts as _, Type::INT8_ARRAY),
            (&nexts as _, Type::INT8_ARRAY),
            (&fingerprints as _, Type::INT8_ARRAY),
        ];
        // Not pipelined: if the transaction did not start, the update would commit by itself.
        self.execute(&begin).await?;
        Ok(self.watchdog.run(self.client.execute_typed(&statement, &parameters)).await? == advances.len() as u64)
    }

    async fn definition(&mut self, table: &Table, constraint: &str) -> Result<String, DbError> {
        let parameters = [(&table.sql_name as _, Type::TEXT), (&constraint as _, Type::TEXT)];
        Ok(self
            .watchdog
            .run(self.client.query_typed_one(catalog::CONSTRAINT_COLUMNS, &parameters))
            .await?
            .try_get(0)?)
    }

    async fn write(&mut self, rows: &Arc<Rows>, range: Range<usize>) -> Result<(), DbError> {
        self.watchdog.run(bulk::write(&self.client, &rows.runs(range))).await
    }
}
