//! Connections to PostgreSQL.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use rustls::ClientConfig;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio_postgres::{Client, Config, config::SslMode, types::Type};
use twinfeed_connectors::{TaskContext, TaskError};

use super::{
    CallWatchdog, DbError, Dialect, ErrorKind,
    background::Background,
    tls::{Handshake, TlsFiles},
    url::{TlsMode, Url},
    watch::{KEEPALIVE_IDLE, Session, within},
};

/// With the system's nine probes, a silent peer is given up after little more than a minute.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);

const DESCRIBE_SESSION: &str =
    "SELECT pg_catalog.pg_backend_pid(), pg_catalog.current_setting('transaction_read_only') = 'off'";
/// Fixes how values are written.
const FORMATS: &str =
    "SET LOCAL DateStyle = 'ISO'; SET LOCAL extra_float_digits = 3; SET LOCAL standard_conforming_strings = on";

/// A session has stalled if it has been idle for most of a probe interval, or has been transferring one statement's data for
/// minutes.
const IS_WORKING: &str = "SELECT FROM pg_catalog.pg_stat_activity WHERE pid = $1 AND (\
    state LIKE 'idle%' AND state_change < clock_timestamp() - interval '4 s' OR \
    wait_event_type = 'Client' AND state_change < clock_timestamp() - interval '2 min') IS NOT TRUE";

/// A connection to PostgreSQL. It changes no setting of its session, because a pooler lends that to other clients between
/// transactions.
pub(crate) struct Postgres {
    pub(crate) client: Client,
    pub(crate) watchdog: CallWatchdog,
    /// The statements that apply the URL's settings until the end of the current transaction.
    pub(crate) local_settings: String,
    _background: Background,
}

/// One address of a server, which the address policy has allowed.
pub(super) struct Endpoint {
    url: Arc<Url>,
    host: String,
    address: SocketAddr,
    tls: Arc<ClientConfig>,
}

impl Postgres {
    pub(super) async fn connect(url: &Arc<Url>, context: &TaskContext) -> Result<Self, TaskError> {
        if url.user.is_none() {
            return Err(TaskError::Failed("PostgreSQL needs a user; set connection.user".to_owned()));
        }
        let tls = TlsFiles::read(&url.tls, &*context.host).await?.client_config(url.tls.mode())?;
        let mut second_choice = None;
        let mut failures = Vec::new();
        for (host, port) in &url.hosts {
            let addresses = context.host.resolve(host, *port).await.map_err(|error| failures.push(error));
            for address in addresses.unwrap_or_default() {
                let endpoint = Endpoint { url: Arc::clone(url), host: host.clone(), address, tls: Arc::clone(&tls) };
                let error = match within(url.connect_timeout, Self::open(endpoint)).await {
                    Ok((it, is_primary)) if url.postgres.wants_primary != Some(!is_primary) => return Ok(it),
                    Ok((it, _)) => {
                        second_choice = second_choice.or(url.postgres.accepts_any.then_some(it));
                        DbError::new(ErrorKind::Unavailable, "it is not the kind of server that targetServerType names")
                    }
                    Err(error) => error,
                };
                failures.push(error.during(format_args!("connect to PostgreSQL at {host}:{port}")));
            }
        }
        second_choice.ok_or_else(|| super::error::combine(&failures))
    }

    /// Returns a connection, and whether it can write.
    async fn open(endpoint: Endpoint) -> Result<(Self, bool), DbError> {
        let (client, background) = endpoint.log_in().await?;
        let url = Arc::clone(&endpoint.url);
        let row = client.query_typed_one(DESCRIBE_SESSION, &[]).await.map_err(DbError::of_setup)?;
        let mut local_settings = FORMATS.to_owned();
        if let Some(path) = &url.postgres.search_path {
            let path = Dialect::Postgres.literal(path);
            local_settings += &format!("; SELECT pg_catalog.set_config('search_path', {path}, true)");
        }
        // This finds an invalid setting now. The statements form a transaction of their own.
        client.batch_execute(&local_settings).await.map_err(DbError::of_setup)?;
        let session = Session::Postgres(Arc::new(endpoint), row.try_get(0)?);
        let watchdog = CallWatchdog { session, socket_timeout: url.socket_timeout };
        Ok((Self { client, watchdog, local_settings, _background: background }, row.try_get(1)?))
    }

    /// Runs calls in a transaction that the statements `begin` start.
    pub(crate) async fn in_transaction<T>(
        &self,
        begin: &str,
        calls: impl Future<Output = Result<T, DbError>>,
    ) -> Result<T, DbError> {
        let all = async {
            self.client.batch_execute(begin).await?;
            let result = calls.await?;
            self.client.batch_execute("COMMIT").await?;
            Ok(result)
        };
        self.run_or_roll_back(all).await
    }

    /// Runs calls that belong to a transaction, and rolls it back if they fail.
    pub(crate) async fn run_or_roll_back<T>(
        &self,
        calls: impl Future<Output = Result<T, DbError>>,
    ) -> Result<T, DbError> {
        let result = self.watchdog.run(calls).await;
        // The connection is dropped after the other errors.
        if result.as_ref().is_err_and(|error| error.kind != ErrorKind::Unavailable) {
            self.watchdog.run(self.client.batch_execute("ROLLBACK")).await?;
        }
        result
    }
}

impl Endpoint {
    /// Asks over a new connection whether a process is executing a statement.
    pub(super) async fn is_working(&self, process: i32) -> Result<bool, DbError> {
        within(self.url.connect_timeout, async {
            let (client, _background) = self.log_in().await?;
            Ok(!client.query_typed(IS_WORKING, &[(&process, Type::INT4)]).await?.is_empty())
        })
        .await
    }

    async fn log_in(&self) -> Result<(Client, Background), DbError> {
        let (first, second) = match self.url.tls.mode() {
            TlsMode::Disable => (SslMode::Disable, None),
            TlsMode::Allow => (SslMode::Disable, Some(SslMode::Require)),
            TlsMode::Prefer => (SslMode::Prefer, Some(SslMode::Disable)),
            _ => (SslMode::Require, None),
        };
        match (self.log_in_with(first).await, second) {
            // The server's access rules may admit only the other kind of connection.
            (Err(first), Some(second)) if first.code == "28000" => {
                let was_admitted = |error: &DbError| !["", "28000"].contains(&error.code.as_str());
                self.log_in_with(second).await.map_err(|error| if was_admitted(&error) { error } else { first })
            }
            (result, _) => result,
        }
    }

    async fn log_in_with(&self, mode: SslMode) -> Result<(Client, Background), DbError> {
        let url = &self.url;
        let mut config = Config::new();
        config.ssl_mode(mode).user(url.user.as_deref().unwrap_or_default());
        config.application_name(url.postgres.application_name.as_deref().unwrap_or("twinfeed"));
        if let Some(password) = &url.password {
            config.password(password);
        }
        if let Some(database) = &url.database {
            config.dbname(database);
        }
        if let Some(options) = &url.postgres.options {
            config.options(options);
        }
        let stream = self.dial().await.map_err(|error| DbError::new(ErrorKind::Unavailable, error.to_string()))?;
        let handshake = Handshake { config: Arc::clone(&self.tls), host: self.host.clone() };
        let (client, connection) = config.connect_raw(stream, handshake).await.map_err(DbError::of_setup)?;
        // When the connection fails, the client's calls fail too.
        Ok((client, Background::start(async { drop(connection.await) })))
    }

    async fn dial(&self) -> std::io::Result<TcpStream> {
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        let keepalive = TcpKeepalive::new().with_time(KEEPALIVE_IDLE).with_interval(KEEPALIVE_INTERVAL);
        SockRef::from(&stream).set_tcp_keepalive(&keepalive)?;
        Ok(stream)
    }
}
