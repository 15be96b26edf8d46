//! Connections to MySQL and MariaDB.

use std::{net::SocketAddr, panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures_util::FutureExt;
use mysql_async::{ClientIdentity, Conn, DriverError, Error, IoError, OptsBuilder, SslOpts, prelude::Queryable};
use rustls::CertificateError;
use twinfeed_connectors::{TaskContext, TaskError};

use super::{
    CallWatchdog, DbError,
    tls::TlsFiles,
    url::{TlsMode, Url},
    watch::{KEEPALIVE_IDLE, Session, within},
};

/// The prepared statements that a connection keeps. The server has one limit for all its connections.
const STATEMENTS_MAX: usize = 16;

/// A session has stalled if it has been idle for most of a probe interval.
const IS_WORKING: &str =
    "SELECT 1 FROM information_schema.PROCESSLIST WHERE ID = ? AND NOT (COMMAND = 'Sleep' AND TIME >= 4)";

/// A connection to MySQL or MariaDB. Its session starts in UTC, so that `TIMESTAMP` columns are unambiguous. An update
/// counts the rows that it finds, not those that it changes. There is no handler for `LOCAL INFILE`.
pub(crate) struct MySql {
    pub(crate) conn: Conn,
    pub(crate) watchdog: CallWatchdog,
}

/// One address of a server, which the address policy has allowed.
pub(super) struct Endpoint {
    options: OptsBuilder,
    tls: SslOpts,
    mode: TlsMode,
    connect_timeout: Duration,
}

impl MySql {
    pub(super) async fn connect(url: &Url, context: &TaskContext) -> Result<Self, TaskError> {
        let files = TlsFiles::read(&url.tls, &*context.host).await?;
        files.client_config(url.tls.mode())?;
        let mut failures = Vec::new();
        for (host, port) in &url.hosts {
            let addresses = context.host.resolve(host, *port).await.map_err(|error| failures.push(error));
            for address in addresses.unwrap_or_default() {
                let endpoint = Endpoint::new(url, host, address, &files);
                match within(url.connect_timeout, endpoint.log_in()).await {
                    Ok(conn) => {
                        let session = Session::MySql(Arc::new(endpoint), conn.id());
                        return Ok(Self {
                            conn,
                            watchdog: CallWatchdog { session, socket_timeout: url.socket_timeout },
                        });
                    }
                    Err(error) => failures.push(error.during(format_args!("connect to MySQL at {host}:{port}"))),
                }
            }
        }
        Err(super::error::combine(&failures))
    }
}

impl Endpoint {
    fn new(url: &Url, host: &str, address: SocketAddr, files: &TlsFiles) -> Self {
        let options = OptsBuilder::default()
            .ip_or_hostname(host)
            .tcp_port(address.port())
            .resolved_ips(Some(vec![address.ip()]))
            .prefer_socket(false)
            .user(url.user.clone())
            .pass(url.password.clone())
            .db_name(url.database.clone())
            .client_found_rows(true)
            .tcp_keepalive(Some(KEEPALIVE_IDLE))
            .stmt_cache_size(STATEMENTS_MAX)
            .init(vec!["SET NAMES utf8mb4, time_zone = '+00:00', autocommit = 1"]);
        let mode = url.tls.mode();
        let identity = files.identity.clone().map(|(chain, key)| ClientIdentity::new(chain.into(), key.into()));
        let tls = SslOpts::default()
            .with_root_certs(files.roots.iter().map(|pem| pem.clone().into()).collect())
            .with_disable_built_in_roots(files.roots.is_some())
            .with_danger_accept_invalid_certs(mode < TlsMode::VerifyCa)
            .with_client_identity(identity);
        Self { options, tls, mode, connect_timeout: url.connect_timeout }
    }

    /// Asks over a new connection whether a connection is executing a statement.
    pub(super) async fn is_working(&self, id: u32) -> Result<bool, DbError> {
        within(self.connect_timeout, async {
            Ok(self.log_in().await?.exec_first::<i64, _, _>(IS_WORKING, (id,)).await?.is_some())
        })
        .await
    }

    async fn log_in(&self) -> Result<Conn, DbError> {
        // The driver panics if the server asks for MariaDB's ed25519 or PARSEC, which it is built without.
        Ok(AssertUnwindSafe(self.negotiate()).catch_unwind().await.map_err(|_| DbError::unsupported_login())??)
    }

    async fn negotiate(&self) -> Result<Conn, Error> {
        let with = |tls: Option<SslOpts>| Conn::new(self.options.clone().ssl_opts(tls));
        match with((self.mode != TlsMode::Disable).then(|| self.tls.clone())).await {
            Err(Error::Driver(DriverError::NoClientSslFlagFromServer)) if self.mode < TlsMode::Require => {
                with(None).await
            }
            // The driver's option to skip the check of the name has no effect with this version of rustls.
            Err(error) if self.mode == TlsMode::VerifyCa => match presented_name(&error) {
                Some(name) => with(Some(self.tls.clone().with_danger_tls_hostname_override(Some(name)))).await,
                None => Err(error),
            },
            result => result,
        }
    }
}

/// Returns a name for which the server's certificate is valid, if the error is that it is not valid for the host.
fn presented_name(error: &Error) -> Option<String> {
    let Error::Io(IoError::Io(io)) = error else { return None };
    let rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. }) =
        io.get_ref()?.downcast_ref()?
    else {
        return None;
    };
    presented.iter().find_map(|entry| {
        let name = entry.strip_prefix("DnsName(").or_else(|| entry.strip_prefix("IpAddress("))?;
        Some(name.trim_matches(['"', ')']).replace('*', "any"))
    })
}
