//! Shared servers, a node that resolves only the names of a test, and statements on any kind of connection.

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, LazyLock},
};

use async_trait::async_trait;
use mysql_async::prelude::Queryable;
use rusqlite::OptionalExtension;
use tokio_postgres::SimpleQueryMessage;
use twinfeed_config::KeyReader;
use twinfeed_connectors::{AllowedPaths, Host, TaskContext, TaskError};
use twinfeed_test_databases::{Database, MariaDb, Postgres, Server};

use crate::connection::{Access, Connection, DbError, Dialect, Settings};

const RULES: &str = "hostssl all certified 127.0.0.1/32 cert
    hostnossl all only_tls 127.0.0.1/32 reject
    hostssl all only_plain 127.0.0.1/32 reject";

pub(super) static POSTGRES: LazyLock<Postgres> = LazyLock::new(|| Postgres::start_with_rules("fsync = off", RULES));
pub(super) static MARIADB: LazyLock<MariaDb> = LazyLock::new(MariaDb::start);

pub(super) type Keys<'a> = &'a [(&'a str, &'a str)];

/// Returns the settings, or all that the errors say.
pub(super) fn read(keys: Keys<'_>) -> Result<Settings, String> {
    let config = config(keys);
    let mut reader = KeyReader::new(&config, &[]);
    Settings::read(&mut reader).ok_or_else(|| format!("{:?}", reader.errors))
}

pub(super) fn config(keys: Keys<'_>) -> BTreeMap<String, String> {
    keys.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// The ports on loopback that each name resolves to. Other names are refused.
struct Names(Vec<(String, Vec<u16>)>);

#[async_trait]
impl Host for Names {
    async fn resolve(&self, host: &str, _port: u16) -> Result<Vec<SocketAddr>, TaskError> {
        let found = self.0.iter().find(|(name, _)| name == host);
        let (_, ports) = found.ok_or_else(|| TaskError::Blocked(format!("the policy refuses {host}")))?;
        Ok(ports.iter().map(|port| (Ipv4Addr::LOCALHOST, *port).into()).collect())
    }

    async fn read_secret_file(&self, path: &str) -> Result<Vec<u8>, TaskError> {
        std::fs::read(path).map_err(|_| TaskError::Blocked("the node cannot read this secret".to_owned()))
    }
}

pub(super) fn context(names: &[(&str, &[u16])]) -> TaskContext {
    let host = Arc::new(Names(names.iter().map(|(name, ports)| ((*name).to_owned(), ports.to_vec())).collect()));
    let connector = "connector".to_owned();
    let cluster = "cluster".to_owned();
    TaskContext { connector, index: 0, count: 1, cluster, epoch: 1, files: AllowedPaths::default(), host }
}

/// A new database, and the names that lead to its server.
pub(super) struct Target<'a> {
    pub(super) dialect: Dialect,
    pub(super) server: &'a Server,
    pub(super) database: Database,
    pub(super) context: TaskContext,
}

impl<'a> Target<'a> {
    pub(super) fn postgres(server: &'a Postgres) -> Self {
        Self::new(Dialect::Postgres, server, server.create_database())
    }

    pub(super) fn mariadb(server: &'a MariaDb) -> Self {
        Self::new(Dialect::MySql, server, server.create_database())
    }

    pub(super) fn both() -> [Self; 2] {
        [Self::postgres(&POSTGRES), Self::mariadb(&MARIADB)]
    }

    fn new(dialect: Dialect, server: &'a Server, database: Database) -> Self {
        let ports: &[u16] = &[server.port()];
        let context = context(&[("127.0.0.1", ports), ("localhost", ports), ("other.invalid", ports)]);
        Self { dialect, server, database, context }
    }

    pub(super) fn pick<T>(&self, postgres: T, mysql: T) -> T {
        if self.dialect == Dialect::Postgres { postgres } else { mysql }
    }

    pub(super) fn url(&self, hosts: &str, parameters: &str) -> String {
        format!("jdbc:{}://{hosts}/{}?{parameters}", self.pick("postgresql", "mysql"), self.database.name())
    }

    /// Connects as the administrator, unless the URL names another user.
    pub(super) async fn connect_to(&self, url: &str) -> Result<Connection, TaskError> {
        let user = self.database.user();
        let password = self.database.password();
        let settings = read(&[("connection.url", url), ("connection.user", user), ("connection.password", password)]);
        let result = settings.unwrap().connect(&self.context, Access::Write).await;
        result.inspect_err(|error| assert!(!format!("{error:?}").contains(password), "{error}"))
    }

    pub(super) async fn connect(&self, parameters: &str) -> Result<Connection, TaskError> {
        self.connect_to(&self.url(&format!("localhost:{}", self.server.port()), parameters)).await
    }

    /// Creates a user who may only log in and read, and returns the parameters for it.
    pub(super) fn create_user(&self, name: &str) -> String {
        self.database.sql(&self.pick(
            format!("CREATE USER {name} PASSWORD 'pw' IN ROLE pg_read_all_data"),
            format!("CREATE USER {name} IDENTIFIED BY 'pw'; GRANT SELECT ON {}.* TO {name}", self.database.name()),
        ));
        format!("user={name}&password=pw")
    }

    pub(super) async fn is_encrypted(&self, mut connection: Connection) -> bool {
        let schema = if MariaDb::is_mysql() { "performance_schema" } else { "information_schema" };
        let mysql = format!("SELECT VARIABLE_VALUE FROM {schema}.session_status WHERE VARIABLE_NAME = 'Ssl_version'");
        let sql = self.pick("SELECT COALESCE(version, '') FROM pg_stat_ssl WHERE pid = pg_backend_pid()", &mysql);
        ask(&mut connection, sql).await.unwrap().starts_with("TLS")
    }
}

/// Runs a statement, and returns the first value of its result, if any.
pub(super) async fn ask(connection: &mut Connection, sql: &str) -> Result<String, DbError> {
    let value = match connection {
        Connection::Postgres(it) => {
            it.watchdog.run(it.client.simple_query(sql)).await?.iter().find_map(|it| match it {
                SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
                _ => None,
            })
        }
        Connection::MySql(it) => it.watchdog.run(it.conn.query_first(sql)).await?,
        Connection::Sqlite(it) => {
            let sql = sql.to_owned();
            it.run(move |it| it.query_row(&sql, [], |row| row.get(0)).optional()).await?
        }
    };
    Ok(value.unwrap_or_default())
}

#[track_caller]
pub(super) fn assert_blocked<T>(result: Result<T, TaskError>, text: &str) {
    let error = result.err();
    assert!(matches!(&error, Some(TaskError::Blocked(found)) if found.contains(text)), "{text}: {error:?}");
}

#[track_caller]
pub(super) fn assert_unavailable<T>(result: Result<T, TaskError>, text: &str) {
    let error = result.err();
    assert!(matches!(&error, Some(TaskError::Unavailable(found)) if found.contains(text)), "{text}: {error:?}");
}
