//! The sink's calls to SQLite.

use std::{ops::Range, sync::Arc};

use async_trait::async_trait;
use rusqlite::{Connection, Error, OptionalExtension, TransactionBehavior, params, params_from_iter, types::ValueRef};
use twinfeed_connectors::{Advance, TopicPartition};

use super::{
    database::{CLAIM_COLUMNS, Claim, ClaimRow, Database, Owner},
    rows::{Cell, Rows, Run},
    statements::Statements,
    table::{Column, ColumnType, Nullability, Operation, Table, TableName},
};
use crate::connection::{DbError, Dialect, Sqlite, TableType};

const TABLE: &str = "SELECT name, type = 'view', strict FROM pragma_table_list WHERE schema = 'main' AND name = ? COLLATE NOCASE \
    AND name <> 'sqlite_schema'";
/// A primary key of this type is the row id, which SQLite fills in.
const COLUMNS: &str = "SELECT name, type, NOT \"notnull\", dflt_value IS NOT NULL OR hidden <> 0, pk > 0 AND type LIKE 'INTEGER', \
    dflt_value IS NOT NULL FROM pragma_table_xinfo(?) ORDER BY cid";

#[async_trait]
impl Database for Sqlite {
    async fn describe(&mut self, name: &TableName) -> Result<Option<Table>, DbError> {
        let name = name.table().to_owned();
        self.run(move |connection| describe(connection, &name)).await
    }

    async fn execute(&mut self, statement: &str) -> Result<(), DbError> {
        let statement = statement.to_owned();
        self.run(move |connection| connection.execute_batch(&statement)).await
    }

    async fn claims(&mut self, owner: &Owner) -> Result<Vec<Claim>, DbError> {
        let query = format!("SELECT {CLAIM_COLUMNS} FROM {} WHERE cluster = ? AND connector = ?", owner.table);
        let parameters = [owner.cluster.clone(), owner.connector.clone()];
        self.run(move |connection| -> Result<_, Error> {
            connection.prepare(&query)?.query_map(parameters, |row| ClaimRow::try_from(row).map(Claim::new))?.collect()
        })
        .await
    }

    /// An earlier owner ran on the same node, and released its locks when it was dropped.
    async fn take_over(&mut self, owner: &Owner, partitions: &[TopicPartition], _: &[i64]) -> Result<(), DbError> {
        let Owner { table, cluster, connector, epoch, token } = owner.clone();
        let partitions = partitions.to_vec();
        let statement = format!(
            "INSERT INTO {table} AS stored (cluster, connector, kafka_topic, kafka_partition, epoch, owner) \
             VALUES (?, ?, ?, ?, ?, ?) ON CONFLICT (cluster, connector, kafka_topic, kafka_partition) \
             DO UPDATE SET epoch = excluded.epoch, owner = excluded.owner WHERE stored.epoch <= excluded.epoch"
        );
        self.run(move |connection| {
            let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
            for TopicPartition { topic, partition } in partitions {
                transaction
                    .prepare_cached(&statement)?
                    .execute(params![cluster, connector, &*topic, partition, epoch, token])?;
            }
            transaction.commit()
        })
        .await
    }

    async fn begin(&mut self, owner: &Owner, advances: &[Advance]) -> Result<bool, DbError> {
        let Owner { table, cluster, connector, token, .. } = owner.clone();
        let advances = advances.to_vec();
        let statement = format!(
            "UPDATE {table} SET next_offset = ?, fingerprint = ? WHERE cluster = ? AND connector = ? AND kafka_topic = ? \
             AND kafka_partition = ? AND owner = ? AND next_offset IS ?"
        );
        self.run(move |connection| -> Result<bool, Error> {
            connection.execute_batch("BEGIN IMMEDIATE")?;
            let mut update = connection.prepare_cached(&statement)?;
            for Advance { partition: TopicPartition { topic, partition }, from, to } in advances {
                let start = from.map(|from| from.next);
                if update.execute(params![
                    to.next,
                    to.fingerprint,
                    cluster,
                    connector,
                    &*topic,
                    partition,
                    token,
                    start
                ])? != 1
                {
                    return Ok(false);
                }
            }
            Ok(true)
        })
        .await
    }

    async fn write(&mut self, rows: &Arc<Rows>, range: Range<usize>) -> Result<(), DbError> {
        let rows = Arc::clone(rows);
        self.run(move |connection| rows.runs(range).iter().try_for_each(|run| write(connection, run))).await
    }

    async fn has_rolled_back(&mut self) -> Result<bool, DbError> {
        self.run(|connection| Ok::<_, Error>(connection.is_autocommit())).await
    }

    async fn roll_back(&mut self) -> Result<(), DbError> {
        self.run(|connection| if connection.is_autocommit() { Ok(()) } else { connection.execute_batch("ROLLBACK") })
            .await
    }
}

fn describe(connection: &Connection, name: &str) -> Result<Option<Table>, Error> {
    // SQLite notices another connection's change of the schema only when it reads the file.
    connection.query_row("SELECT COUNT(*) FROM sqlite_schema", [], |_| Ok(()))?;
    let found = connection.query_row(TABLE, [name], |row| <(String, bool, bool)>::try_from(row)).optional()?;
    let Some((name, is_view, is_strict)) = found else { return Ok(None) };
    let column = |row: &rusqlite::Row<'_>| {
        let (name, declared, is_nullable, has_default, is_row_id, has_own_default): (
            String,
            String,
            bool,
            bool,
            bool,
            bool,
        ) = row.try_into()?;
        Ok(Column {
            name,
            kind: column_type(&declared, is_strict),
            cast: None,
            is_null_by_default: !has_default && !is_view,
            nullability: Nullability::of(is_nullable, has_default || is_row_id),
            has_own_default,
            is_counter: false,
        })
    };
    let columns = connection.prepare(COLUMNS)?.query_map([&name], column)?.collect::<Result<_, _>>()?;
    let kind = if is_view { TableType::View } else { TableType::Table };
    Ok(Some(Table::new(Dialect::Sqlite.quote(&name), kind, columns)))
}

/// Follows SQLite's rules of affinity, and refines those types that it takes as numeric.
fn column_type(declared: &str, is_strict: bool) -> ColumnType {
    let declared = declared.to_ascii_uppercase();
    let has = |words: &[&str]| words.iter().any(|word| declared.contains(word));
    match declared.as_str() {
        _ if has(&["INT"]) => ColumnType::Integer,
        _ if has(&["CHAR", "CLOB", "TEXT"]) => ColumnType::Text,
        _ if has(&["BLOB"]) => ColumnType::Bytes,
        _ if has(&["REAL", "FLOA", "DOUB"]) => ColumnType::Float,
        _ if has(&["NUM", "DEC"]) => ColumnType::Decimal,
        _ if has(&["BOOL"]) => ColumnType::Boolean,
        _ if has(&["JSON"]) => ColumnType::NumericAffinity(Box::new(ColumnType::Json)),
        _ if has(&["DATETIME", "TIMESTAMP"]) => ColumnType::Timestamp { has_zone: false },
        "DATE" => ColumnType::Date,
        "TIME" => ColumnType::Time { has_zone: false },
        "" => ColumnType::Any,
        "ANY" if is_strict => ColumnType::Any,
        _ => ColumnType::NumericAffinity(Box::new(ColumnType::Any)),
    }
}

fn write(connection: &Connection, run: &Run<'_>) -> Result<(), Error> {
    let sql = Statements { layout: &run.layout, dialect: Dialect::Sqlite };
    let text = match run.layout.operation {
        Operation::Insert | Operation::Upsert => {
            let table = &run.layout.table.sql_name;
            let columns = sql.join(sql.all(), ", ", |_, name, _| name.to_owned());
            format!("INSERT INTO {table} AS stored ({columns}) VALUES {}{}", sql.placeholders(), sql.on_conflict())
        }
        Operation::Update => sql.update_one(),
        Operation::Delete => sql.delete_one(),
    };
    let mut statement = connection.prepare_cached(&text)?;
    for row in run.rows {
        statement.execute(params_from_iter(run.cells(row).map(parameter)))?;
    }
    Ok(())
}

fn parameter(cell: Cell<'_>) -> ValueRef<'_> {
    match cell {
        Cell::Null => ValueRef::Null,
        Cell::Integer(number) => ValueRef::Integer(number),
        Cell::Float(number) => ValueRef::Real(number),
        Cell::Text(text) => ValueRef::Text(text.as_bytes()),
        Cell::Bytes(bytes) => ValueRef::Blob(bytes),
    }
}
