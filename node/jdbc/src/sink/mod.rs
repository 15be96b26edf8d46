//! `JdbcSinkConnector`: writes each record to a table once.
//!
//! A [`task`] turns a batch into [`rows`] by the columns of each [`target`], and writes them through a [`database`] in the
//! transaction that advances its [`offsets`].

mod blame;
mod coercion;
mod config;
mod convert;
mod database;
mod ddl;
mod fields;
mod infinity;
mod logical;
mod mysql;
mod offsets;
mod postgres;
mod rows;
mod sqlite;
mod statements;
mod table;
mod target;
mod targets;
mod task;
mod time;

use std::sync::Arc;

use async_trait::async_trait;
use twinfeed_config::{KeyReader, KeyTable};
use twinfeed_connectors::{Connector, ConnectorClass, Direction, Sink, SinkTask, TaskContext, TaskError};

use self::{config::Config, database::Database, task::Task};
use crate::connection::{self, Access, Connection};

/// The class of the JDBC sink.
pub const SINK_CLASS: ConnectorClass = ConnectorClass::tasks(
    &[
        "io.confluent.connect.jdbc.JdbcSinkConnector",
        "io.aiven.connect.jdbc.JdbcSinkConnector",
        "JdbcSinkConnector",
        "JdbcSink",
    ],
    Direction::Sink,
    &[connection::KEYS, KeyTable::new("JDBC sink", config::KEYS)],
    parse,
)
.with_prefixes(connection::PREFIXES);

struct JdbcSink(Arc<Config>);

fn parse(keys: &mut KeyReader<'_>) -> Option<Connector> {
    Some(Connector::Sink(Arc::new(JdbcSink(Arc::new(Config::read(keys)?)))))
}

#[async_trait]
impl Sink for JdbcSink {
    fn is_local(&self) -> bool {
        self.0.settings.is_local()
    }

    fn task_count(&self, tasks_max: u32) -> u32 {
        // SQLite has one writer at a time.
        if self.is_local() { 1 } else { tasks_max }
    }

    fn batch_records_max(&self) -> usize {
        self.0.batch_size
    }

    async fn open(&self, context: &TaskContext) -> Result<Box<dyn SinkTask>, TaskError> {
        let database: Box<dyn Database> = match self.0.settings.connect(context, Access::Write).await? {
            Connection::Postgres(connection) => Box::new(connection),
            Connection::MySql(connection) => {
                let session = mysql::Session::start(connection, self.0.operation).await;
                Box::new(session.map_err(|error| error.during("set up the session"))?)
            }
            Connection::Sqlite(connection) => Box::new(connection),
        };
        Ok(Box::new(Task::open(Arc::clone(&self.0), database, context).await?))
    }
}
