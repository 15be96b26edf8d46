//! Reading from PostgreSQL.

mod catalog;
mod horizon;
mod values;

use std::{pin::Pin, sync::Arc};

use async_trait::async_trait;
use futures_util::TryStreamExt;
use tokio_postgres::{
    RowStream,
    types::{ToSql, Type},
};

use super::{
    config::Config,
    database::{Chunk, Database, Horizon, Mark, Rows},
    offset::Offset,
    plan::{Description, Input, Plan, Row, key_part},
    selection::{Selection, Table},
};
use crate::connection::{DbError, ErrorKind, Postgres, Watch};

/// Fixes the text of values, and keeps a locked table from holding up the others.
const PREPARE_SESSION: &str = "SET TimeZone = 'UTC'; SET bytea_output = hex; SET lock_timeout = '250ms'";
/// Also returns the server's own offset from UTC, which applications probably use.
const SERVER_ZONE: &str = "SELECT EXTRACT(timezone FROM now())::int8 * 1000000, now()";

struct PostgresSource {
    connection: Postgres,
    /// Whether the server's time zone agrees with `db.timezone`.
    is_in_zone: bool,
}

pub(super) async fn open(connection: Postgres, config: &Config) -> Result<Box<dyn Database>, DbError> {
    let Postgres { client, watch, .. } = &connection;
    let row = watch.run(client.query_typed_one(SERVER_ZONE, &[])).await?;
    let now = key_part(&values::cell(&row, 1))?.unwrap_or_default();
    let is_in_zone = config.formats.zone.local(now) - now == row.try_get::<_, i64>(0)?;
    watch.run(client.batch_execute(PREPARE_SESSION)).await?;
    if let Some(level) = &config.isolation {
        let statement = format!("SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL {level}");
        watch.run(client.batch_execute(&statement)).await?;
    }
    Ok(Box::new(PostgresSource { connection, is_in_zone }))
}

#[async_trait]
impl Database for PostgresSource {
    async fn tables(&mut self, selection: &Selection) -> Result<Vec<Table>, DbError> {
        self.connection.watch.run(catalog::tables(&self.connection.client, selection)).await
    }

    async fn describe(&mut self, input: &Input) -> Result<Description, DbError> {
        self.connection.watch.run(catalog::describe(&self.connection.client, input, self.is_in_zone)).await
    }

    async fn now(&mut self) -> Result<i64, DbError> {
        Ok(self.key("SELECT now()".to_owned()).await?.unwrap_or_default())
    }

    async fn key(&mut self, statement: String) -> Result<Option<i64>, DbError> {
        let Postgres { client, watch, .. } = &self.connection;
        let row = watch.run(client.query_typed_one(&horizon::marked(&statement), &[])).await?;
        key_part(&values::cell(&row, 0))
    }

    async fn horizon(&mut self, plan: &Plan, _after: &Offset, mark: &mut Mark) -> Result<Horizon, DbError> {
        self.connection.watch.run(horizon::find(&mut self.connection.client, plan, mark)).await
    }

    async fn select<'a>(&'a mut self, plan: &Arc<Plan>, statement: String) -> Result<Box<dyn Rows + 'a>, DbError> {
        let Postgres { client, watch, .. } = &self.connection;
        let parameters: [(&(dyn ToSql + Sync), Type); 0] = [];
        let stream = Box::pin(watch.run(client.query_typed_raw(&horizon::marked(&statement), parameters)).await?);
        let (plan, chunk) = (Arc::clone(plan), Chunk::new());
        Ok(Box::new(PostgresRows { stream: Some(stream), watch, plan, chunk, is_checked: false }))
    }
}

struct PostgresRows<'a> {
    /// None after its end.
    stream: Option<Pin<Box<RowStream>>>,
    watch: &'a Watch,
    plan: Arc<Plan>,
    chunk: Chunk,
    /// Whether the types of the result have been compared with the plan's.
    is_checked: bool,
}

#[async_trait]
impl Rows for PostgresRows<'_> {
    async fn next(&mut self) -> Result<Vec<Row>, DbError> {
        let reading = async {
            while let Some(stream) = &mut self.stream {
                let Some(row) = stream.try_next().await? else {
                    self.stream = None;
                    break;
                };
                let mut types = row.columns().iter().zip(&self.plan.description.wire_types);
                if !self.is_checked && types.any(|(column, expected)| values::wire_type(column.type_()) != *expected) {
                    return Err(DbError::new(ErrorKind::Blocked, "the type of a column has just changed"));
                }
                self.is_checked = true;
                if !self.chunk.add(self.plan.row(|position| values::cell(&row, position))?) {
                    break;
                }
            }
            Ok(self.chunk.take())
        };
        self.watch.run(reading).await
    }
}
