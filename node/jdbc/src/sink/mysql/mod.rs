//! The sink's calls to MySQL and MariaDB.

mod bulk;
mod catalog;

use std::{ops::Range, sync::Arc};

use async_trait::async_trait;
use mysql_async::{Conn, Error, Value, prelude::Queryable};
use twinfeed_connectors::{Advance, TopicPartition};

use super::{
    database::{CLAIM_COLUMNS, Claim, Database, Owner},
    rows::Rows,
    table::{Operation, Table, TableName},
};
use crate::connection::{DbError, ErrorKind, MySql};

/// Makes the server refuse a value rather than change it, and fixes how statements are parsed.
const SQL_MODE: &str = "STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION";
const KEEP_ZERO: &str = "NO_AUTO_VALUE_ON_ZERO";
/// The errors of `KILL` for a session that has ended, and for one of another user, which can only be waited for.
const NOT_KILLED: [u16; 2] = [1094, 1095];
/// Well below the limit of 65,535 parameters.
const CLAIMS_PER_STATEMENT: usize = 1000;
/// The current offset of the server's zone from UTC, in minutes.
const SERVER_OFFSET: &str =
    "SELECT TIMESTAMPDIFF(MINUTE, UTC_TIMESTAMP(), CONVERT_TZ(UTC_TIMESTAMP(), '+00:00', @@global.time_zone))";

pub(super) struct Session {
    connection: MySql,
    is_mariadb: bool,
    encoding: bulk::Encoding,
}

impl Session {
    pub(super) async fn start(mut connection: MySql, operation: Operation) -> Result<Self, DbError> {
        let MySql { conn, watchdog } = &mut connection;
        // An id of 0 identifies a row in an upsert or an update. In an insert it asks for a new id, unless the server is set otherwise.
        let has_keys = operation != Operation::Insert;
        let mode =
            format!("IF({has_keys} OR FIND_IN_SET('{KEEP_ZERO}', @@sql_mode), '{SQL_MODE},{KEEP_ZERO}', '{SQL_MODE}')");
        watchdog.run(conn.query_drop(format!("SET sql_mode = {mode}, completion_type = 0"))).await?;
        let facts = watchdog.run(conn.query_first("SELECT VERSION() LIKE '%MariaDB%', @@max_allowed_packet")).await?;
        let (is_mariadb, packet_bytes_max) =
            facts.ok_or_else(|| DbError::new(ErrorKind::Unavailable, "the server did not report its version"))?;
        Ok(Self { connection, is_mariadb, encoding: bulk::Encoding { packet_bytes_max, offset_minutes: 0 } })
    }

    /// Gives defaults and triggers the clock that other clients have. The session gets the server's current offset and not its
    /// zone, in which the text of a `TIMESTAMP` would be ambiguous for an hour each autumn.
    async fn follow_server_clock(&mut self) -> Result<(), DbError> {
        let MySql { conn, watchdog } = &mut self.connection;
        let minutes = watchdog.run(conn.query_first::<Option<i64>, _>(SERVER_OFFSET)).await?.flatten().unwrap_or(0);
        // MariaDB accepts no greater offset.
        let minutes = if self.is_mariadb { minutes.min(13 * 60) } else { minutes };
        if minutes != self.encoding.offset_minutes {
            let sign = if minutes < 0 { '-' } else { '+' };
            self.execute(&format!("SET time_zone = '{sign}{}:{:02}'", minutes.abs() / 60, minutes.abs() % 60)).await?;
            self.encoding.offset_minutes = minutes;
        }
        Ok(())
    }
}

#[async_trait]
impl Database for Session {
    async fn describe(&mut self, name: &TableName) -> Result<Option<Table>, DbError> {
        let MySql { conn, watchdog } = &mut self.connection;
        watchdog.run(catalog::describe(conn, name, self.is_mariadb)).await
    }

    async fn execute(&mut self, statement: &str) -> Result<(), DbError> {
        let MySql { conn, watchdog } = &mut self.connection;
        watchdog.run(conn.query_drop(statement)).await
    }

    async fn claims(&mut self, owner: &Owner) -> Result<Vec<Claim>, DbError> {
        let MySql { conn, watchdog } = &mut self.connection;
        let query = format!("SELECT {CLAIM_COLUMNS} FROM {} WHERE cluster = ? AND connector = ?", owner.table);
        let rows = watchdog.run(conn.exec(query, (&owner.cluster, &owner.connector))).await?;
        let foreign = |_| DbError::new(ErrorKind::Blocked, "its columns have other types than the sink gives them");
        rows.into_iter().map(|row| mysql_async::from_row_opt(row).map(Claim::new).map_err(foreign)).collect()
    }

    async fn take_over(
        &mut self,
        owner: &Owner,
        partitions: &[TopicPartition],
        previous: &[i64],
    ) -> Result<(), DbError> {
        let MySql { conn, watchdog } = &mut self.connection;
        watchdog.run(end_sessions(conn, previous)).await?;
        // The lock lasts as long as the session, and lets the next owner find it.
        let prepare = format!("DO GET_LOCK('twinfeed-{}', 0); SET innodb_lock_wait_timeout = 1", owner.token);
        watchdog.run(conn.query_drop(prepare)).await?;
        for partitions in partitions.chunks(CLAIMS_PER_STATEMENT) {
            let statement = format!(
                "INSERT INTO {} (cluster, connector, kafka_topic, kafka_partition, epoch, owner) VALUES {} \
                 ON DUPLICATE KEY UPDATE owner = IF(epoch <= VALUES(epoch), VALUES(owner), owner), \
                 epoch = GREATEST(epoch, VALUES(epoch))",
                owner.table,
                vec!["(?, ?, ?, ?, ?, ?)"; partitions.len()].join(", ")
            );
            let row = |it: &TopicPartition| -> [Value; 6] {
                let cluster = (&owner.cluster).into();
                let connector = (&owner.connector).into();
                [cluster, connector, (&*it.topic).into(), it.partition.into(), owner.epoch.into(), owner.token.into()]
            };
            let parameters: Vec<_> = partitions.iter().flat_map(row).collect();
            watchdog.run(conn.exec_drop(statement, parameters)).await?;
        }
        watchdog.run(conn.query_drop("SET innodb_lock_wait_timeout = DEFAULT")).await
    }

    async fn begin(&mut self, owner: &Owner, advances: &[Advance]) -> Result<bool, DbError> {
        self.follow_server_clock().await?;
        self.execute("START TRANSACTION").await?;
        let MySql { conn, watchdog } = &mut self.connection;
        // One row at a time: a scan would lock the rows of other tasks.
        let statement = format!(
            "UPDATE {} SET next_offset = ?, fingerprint = ? WHERE cluster = ? AND connector = ? AND kafka_topic = ? \
             AND kafka_partition = ? AND owner = ? AND next_offset <=> ?",
            owner.table
        );
        for Advance { partition: TopicPartition { topic, partition }, from, to } in advances {
            let cluster = &owner.cluster;
            let connector = &owner.connector;
            let start = from.map(|from| from.next);
            let parameters = (to.next, to.fingerprint, cluster, connector, &**topic, partition, owner.token, start);
            watchdog.run(conn.exec_drop(&*statement, parameters)).await?;
            if conn.affected_rows() != 1 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn definition(&mut self, table: &Table, constraint: &str) -> Result<String, DbError> {
        let MySql { conn, watchdog } = &mut self.connection;
        watchdog.run(catalog::definition(conn, table, constraint)).await
    }

    async fn write(&mut self, rows: &Arc<Rows>, range: Range<usize>) -> Result<(), DbError> {
        for run in rows.runs(range) {
            bulk::write(&mut self.connection, &run, self.encoding).await?;
        }
        Ok(())
    }
}

async fn end_sessions(conn: &mut Conn, tokens: &[i64]) -> Result<(), Error> {
    for token in tokens {
        let holder: Option<Option<u64>> = conn.query_first(format!("SELECT IS_USED_LOCK('twinfeed-{token}')")).await?;
        let Some(session) = holder.flatten() else { continue };
        match conn.query_drop(format!("KILL CONNECTION {session}")).await {
            Err(Error::Server(error)) if NOT_KILLED.contains(&error.code) => {}
            result => result?,
        }
    }
    Ok(())
}
