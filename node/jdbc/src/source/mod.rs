//! `JdbcSourceConnector`: tables, or the result of a query, to topics.
//!
//! A task gives its tables turns on one connection. In an incremental mode it notes a table's highest key, waits until no row
//! can still appear below it, and reads up to that horizon in pages. A page is streamed, so its size does not affect memory.

mod batch;
mod bulk;
mod changes;
mod clock;
mod column;
mod config;
mod convert;
mod database;
mod highest_key;
mod keys;
mod mysql;
mod offset;
mod outbox;
mod plan;
mod postgres;
mod query;
mod reader;
mod selection;
mod sql;
mod sqlite;
mod task;
mod time;

use std::sync::Arc;

use async_trait::async_trait;
use twinfeed_config::{KeyReader, KeyTable, Warning};
use twinfeed_connectors::{
    Connector, ConnectorClass, Direction, JsonObject, Source, SourceOffset, SourceTask, TaskContext, TaskError,
    TopicKey,
};

use self::{config::Config, database::Database};
use crate::connection::{self, Access, Connection};

/// The class of the JDBC source.
pub const SOURCE_CLASS: ConnectorClass = ConnectorClass::tasks(
    &[
        "io.confluent.connect.jdbc.JdbcSourceConnector",
        "io.aiven.connect.jdbc.JdbcSourceConnector",
        "JdbcSourceConnector",
        "JdbcSource",
    ],
    Direction::Source,
    &[connection::KEYS, KeyTable::new("JDBC source", keys::ALL)],
    |keys| Some(Connector::Source(Arc::new(JdbcSource(Arc::new(Config::read(keys)?))))),
)
.with_prefixes(connection::PREFIXES);

struct JdbcSource(Arc<Config>);

#[async_trait]
impl Source for JdbcSource {
    fn is_local(&self) -> bool {
        self.0.settings.is_local()
    }

    fn task_count(&self, tasks_max: u32) -> u32 {
        if self.0.query.is_some() { 1 } else { self.0.selection.task_count(tasks_max) }
    }

    fn topic_key(&self) -> Option<TopicKey> {
        Some(TopicKey { key: keys::TOPIC_PREFIX.name, is_prefix: self.0.query.is_none() })
    }

    fn origin_of(&self, topic: &str) -> Option<String> {
        let table = topic.strip_prefix(&self.0.topic_prefix).filter(|_| self.0.query.is_none())?;
        Some(format!("table {table:?}"))
    }

    fn warnings_of_change(&self, former: &mut KeyReader<'_>, next: &mut KeyReader<'_>) -> Vec<Warning> {
        changes::warnings(former, next)
    }

    fn check_offset(&self, partition: &JsonObject, offset: Option<&JsonObject>) -> Result<(), String> {
        // What an earlier configuration has stored may always be removed.
        let Some(offset) = offset else { return Ok(()) };
        offset::check(&self.0, partition, offset).map_err(|error| error.to_string())
    }

    async fn open(&self, context: &TaskContext, offsets: &[SourceOffset]) -> Result<Box<dyn SourceTask>, TaskError> {
        let config = Arc::clone(&self.0);
        let opened = match config.settings.connect(context, Access::Read).await? {
            Connection::Postgres(connection) => Ok(postgres::open(connection, &config)),
            Connection::MySql(connection) => mysql::open(connection, &config).await,
            Connection::Sqlite(connection) => Ok(sqlite::open(connection)),
        };
        let database: Box<dyn Database> = opened.map_err(|error| error.during("set up the database session"))?;
        let task = task::Task::new(config, database, context, offsets);
        Ok(outbox::drive(|outbox| task.run(outbox)))
    }
}
