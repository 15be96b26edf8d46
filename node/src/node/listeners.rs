//! The node's listeners. They are bound first, so that a port in use fails before anything starts. Their TLS requirements
//! come from `[tls]`; `raft`, `relay`, `coordinator` and `api` implement the protocols.

use std::time::Duration;

use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use twinfeed_cluster::relay::{LINK_WINDOW_BYTES, SESSION_WINDOW_BYTES};
use twinfeed_runtime::supervise::JobError;
use twinfeed_settings::{Listen, NodeConfig, TlsMode};
use twinfeed_wire::{ClientAuth, Credentials, Listener, ListenerConfig, Protection};

/// Calls that peers cancelled while this node was frozen are still in its sockets when it resumes. More than this many
/// close the connection, and with it the later calls that would update its log. A silent connection is closed after 8 s.
const RESET_WHILE_FROZEN_MAX: usize = 1_000;
/// Ping interval and timeout, to detect half-open connections from other nodes.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// Maximum number of connections per gRPC listener. Each other node needs one for Raft, one for presence and one for the
/// relay, and a cluster has at most 64 nodes.
const CONNECTIONS_MAX: usize = 2_000;

/// Kafka Connect's default address, where tools expect it.
const CONNECT_ADDRESS: &str = "127.0.0.1:8083";

/// The bound listeners.
pub(super) struct Listeners {
    pub(super) internal: Listener,
    pub(super) admin: Listener,
    pub(super) http: Listener,
    /// The listener of the Kafka Connect REST API and the status page.
    pub(super) connect: Option<Listener>,
    /// The URL of the status page; empty if it is not served.
    pub(super) page: String,
}

impl Listeners {
    pub(super) async fn bind(config: &NodeConfig, credentials: Option<&Credentials>) -> Result<Self, JobError> {
        let listen = &config.listen;
        let tls = &config.tls;
        let bind = async |name: &'static str, address: &str, mode, clients, connections_max| {
            let tcp = TcpListener::bind(address).await.map_err(|error| {
                format!(
                    "cannot listen on listen.{name} = \"{address}\": {error}; free the port or choose another address"
                )
            })?;
            let protocols: &[&str] = if matches!(name, "http" | "connect") { &["http/1.1"] } else { &["h2"] };
            let protection = protection(mode, credentials);
            Ok::<_, JobError>(Listener::new(
                tcp,
                ListenerConfig { name, protection, clients, protocols, connections_max },
            ))
        };
        let connect =
            async |address: &str| bind("connect", address, tls.admin, ClientAuth::Anybody, CONNECTIONS_MAX).await;
        let http_max = config.limits.http_connections_max;
        let connect = match listen.connect.as_str() {
            // The default port is optional: it was not requested, and only one node per machine can have it.
            "" => connect(CONNECT_ADDRESS).await.inspect_err(|_| tracing::info!("connect.not_served")).ok(),
            address => Some(connect(address).await?),
        };
        Ok(Self {
            internal: bind("internal", &listen.internal, tls.internal, ClientAuth::Certified, CONNECTIONS_MAX).await?,
            admin: bind("admin", &listen.admin, tls.admin, ClientAuth::Anybody, CONNECTIONS_MAX).await?,
            http: bind("http", &listen.http, tls.http, ClientAuth::Anybody, http_max).await?,
            page: connect.as_ref().and_then(|listener| page(config, listener)).unwrap_or_default(),
            connect,
        })
    }

    /// Replaces each port 0 by the one that was bound, so that the node advertises and logs addresses that can be reached.
    pub(super) fn fill_in_ports(&self, listen: &mut Listen) -> std::io::Result<()> {
        for (listener, address) in [
            (&self.internal, &mut listen.internal),
            (&self.internal, &mut listen.advertise_internal),
            (&self.admin, &mut listen.admin),
            (&self.admin, &mut listen.advertise_admin),
            (&self.http, &mut listen.http),
        ] {
            if let Some(host) = address.strip_suffix(":0") {
                *address = format!("{host}:{}", listener.local_addr()?.port());
            }
        }
        Ok(())
    }
}

/// Returns the URL of the status page. A wildcard listener uses the host of the advertised admin address.
fn page(config: &NodeConfig, listener: &Listener) -> Option<String> {
    let scheme = if config.tls.admin == TlsMode::Required { "https" } else { "http" };
    let bound = listener.local_addr().ok()?;
    if !bound.ip().is_unspecified() {
        return Some(format!("{scheme}://{bound}/ui/"));
    }
    let (host, _) = config.listen.advertise_admin.rsplit_once(':')?;
    Some(format!("{scheme}://{host}:{}/ui/", bound.port()))
}

/// Converts a `[tls]` mode. Configuration validation has ensured that credentials exist where they are needed.
pub(super) fn protection(mode: TlsMode, credentials: Option<&Credentials>) -> Protection {
    match (mode, credentials) {
        (TlsMode::Optional, Some(credentials)) => Protection::Optional(credentials.clone()),
        (TlsMode::Required, Some(credentials)) => Protection::Required(credentials.clone()),
        _ => Protection::Off,
    }
}

/// Serves the other nodes.
pub(super) async fn serve(
    listener: Listener,
    routes: tonic::service::Routes,
    stop: CancellationToken,
) -> Result<(), JobError> {
    tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .http2_keepalive_timeout(Some(KEEP_ALIVE))
        .initial_stream_window_size(SESSION_WINDOW_BYTES)
        .initial_connection_window_size(LINK_WINDOW_BYTES)
        .http2_max_pending_accept_reset_streams(Some(RESET_WHILE_FROZEN_MAX))
        .add_routes(routes)
        .serve_with_incoming_shutdown(listener.incoming(), stop.cancelled_owned())
        .await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use twinfeed_wire::ca::ClusterCa;

    use super::*;

    #[tokio::test]
    async fn a_listener_that_cannot_be_bound_names_its_key() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let text = "listen = { internal = \"127.0.0.1:0\", admin = \"127.0.0.1:0\", http = \"127.0.0.1:0\", connect = \"127.0.0.1:0\" }";
        std::fs::write(file.path(), text).expect("written");
        let mut config = twinfeed_settings::load(Some(file.path())).expect("valid").config;
        let taken = Listeners::bind(&config, None).await.expect("four free ports");
        let connect = taken.connect.as_ref().expect("it is configured");
        assert_eq!(taken.page, format!("http://{}/ui/", connect.local_addr().expect("bound")));
        let all = [("internal", &taken.internal), ("admin", &taken.admin), ("http", &taken.http), ("connect", connect)];
        for (key, listener) in all {
            let address = listener.local_addr().expect("bound").to_string();
            let mut other = config.listen.clone();
            match key {
                "internal" => other.internal = address,
                "admin" => other.admin = address,
                "connect" => other.connect = address,
                _ => other.http = address,
            }
            std::mem::swap(&mut config.listen, &mut other);
            let refused = Listeners::bind(&config, None).await.err().expect("the port is in use").to_string();
            assert!(refused.contains(&format!("listen.{key}")), "{refused}");
            config.listen = other;
        }
    }

    /// Whether a listener accepts a plain-text client.
    async fn takes_plain_text(listener: &mut Listener) -> bool {
        let address = listener.local_addr().expect("bound");
        let mut client = tokio::net::TcpStream::connect(address).await.expect("it listens");
        client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.expect("written");
        let mut answer = Vec::new();
        tokio::select! {
            _ = listener.accept() => true,
            _ = client.read_to_end(&mut answer) => false,
        }
    }

    #[tokio::test]
    async fn each_listener_uses_tls_as_configured() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = |name: &str| directory.path().join(name);
        let own = ClusterCa::generate("twinfeed").expect("a CA");
        let node = "twinfeed://twinfeed/node/n1".parse().expect("an identity");
        let issued = ClusterCa::load(&own).expect("a valid CA").issue(&node, &[], 1).expect("a certificate");
        for (name, text) in
            [("certificate.pem", issued.certificate), ("key.pem", issued.key), ("authority.pem", own.certificate)]
        {
            std::fs::write(path(name), text).expect("written");
        }
        let listen = "listen = { internal = \"127.0.0.1:0\", admin = \"127.0.0.1:0\", http = \"127.0.0.1:0\", connect = \"127.0.0.1:0\" }";
        for key in ["tls.internal", "tls.admin", "tls.http"] {
            for (mode, takes) in [("required", false), ("optional", true), ("off", true)] {
                let text =
                    format!("tls.directory = \"{}\"\n{key} = \"{mode}\"\n{listen}\n", directory.path().display());
                std::fs::write(path("node.toml"), text).expect("written");
                let config = twinfeed_settings::load(Some(&path("node.toml"))).expect("valid").config;
                let credentials = Credentials::load(config.tls.files.clone()).expect("usable");
                let mut bound = Listeners::bind(&config, Some(&credentials)).await.expect("three free ports");
                for (name, listener) in [
                    ("tls.internal", &mut bound.internal),
                    ("tls.admin", &mut bound.admin),
                    ("tls.http", &mut bound.http),
                ] {
                    let expected = takes || name != key;
                    assert_eq!(takes_plain_text(listener).await, expected, "{key} = {mode}: {name}");
                }
            }
        }
    }
}
