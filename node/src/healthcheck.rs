//! `twinfeed healthcheck`: queries the probe of a local node and reports the result as one line and an exit code, for
//! container engines and scripts without an HTTP client. It reads the configuration as the node does, sends one request
//! to `listen.http`, over TLS if that is required there, and starts nothing.

use std::{io, path::PathBuf, process::ExitCode, sync::Arc, time::Duration};

use clap::Args as ClapArgs;
use http::StatusCode;
use tokio::net::TcpStream;
use tower::Service as _;
use twinfeed_net::{Response, get_over};
use twinfeed_settings::{ConfigError, NodeConfig, TlsMode};
use twinfeed_telemetry::cause;
use twinfeed_wire::{Credentials, Dialer, ExpectedPeer, Protection, WireConnection};

/// Maximum response size to read. A probe returns one line per check.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// `twinfeed healthcheck`.
#[derive(Debug, ClapArgs)]
#[command(
    after_help = "Examples:\n  twinfeed healthcheck --config node.toml\n  twinfeed healthcheck --http 10.0.0.2:9464 --live"
)]
pub struct Args {
    /// Address of the node's HTTP listener. Default: `listen.http` from the configuration
    #[arg(long, value_name = "HOST:PORT")]
    http: Option<String>,
    /// The node's TOML file. Without it, the defaults and TWINFEED_… variables apply
    #[arg(long, value_name = "FILE", conflicts_with = "http")]
    config: Option<PathBuf>,
    /// Check liveness (/livez) instead of readiness (/readyz)
    #[arg(long)]
    live: bool,
    /// Timeout for the response
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = humantime::parse_duration)]
    timeout: Duration,
}

/// A failed health check.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("no response from {url} within {}", humantime::format_duration(*timeout))]
    Silent { url: String, timeout: Duration },
    #[error("cannot connect to {url}: connection refused; check that the node is running and listens on this address")]
    Refused { url: String },
    #[error("the request to {url} failed")]
    Failed {
        url: String,
        #[source]
        source: io::Error,
    },
    #[error("{url} returned: {reasons}")]
    Unhealthy { url: String, reasons: String },
}

/// Runs the check. Prints `ok: …` on stdout and returns exit code 0, or prints the reason on stderr and returns 1.
pub fn run(args: &Args) -> ExitCode {
    match check(args) {
        Ok(url) => {
            println!("ok: {url}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("error: {:#}", anyhow::Error::new(error));
            ExitCode::FAILURE
        }
    }
}

fn check(args: &Args) -> Result<String, Error> {
    let configured = match args.http {
        Some(_) => None,
        None => Some(twinfeed_settings::load(args.config.as_deref())?.config),
    };
    let named = args.http.as_ref().or(configured.as_ref().map(|config| &config.listen.http));
    let address = connectable(named.map_or("", String::as_str));
    let path = if args.live { "/livez" } else { "/readyz" };
    let protected = configured.filter(|config| config.tls.http == TlsMode::Required);
    let url = format!("http{}://{address}{path}", if protected.is_some() { "s" } else { "" });
    let response = request(protected.as_ref(), &address, path, args.timeout);
    let response = response.map_err(|source| request_error(url.clone(), args.timeout, source))?;
    match response.status {
        StatusCode::OK => Ok(url),
        status => Err(Error::Unhealthy { url, reasons: reasons(status, &response.body) }),
    }
}

fn request_error(url: String, timeout: Duration, source: io::Error) -> Error {
    match cause::root(&source).downcast_ref::<io::Error>().map(io::Error::kind) {
        Some(io::ErrorKind::TimedOut) => Error::Silent { url, timeout },
        Some(io::ErrorKind::ConnectionRefused) => Error::Refused { url },
        _ => Error::Failed { url, source },
    }
}

/// Replaces a wildcard listen address, which cannot be connected to, with loopback.
fn connectable(address: &str) -> String {
    match address.rsplit_once(':') {
        Some(("0.0.0.0", port)) => format!("127.0.0.1:{port}"),
        Some(("[::]", port)) => format!("[::1]:{port}"),
        _ => address.to_owned(),
    }
}

/// Sends one request, over TLS if `protected` is the configuration of a node that requires it.
fn request(protected: Option<&NodeConfig>, address: &str, path: &str, timeout: Duration) -> io::Result<Response> {
    let exchange = async {
        let response = match protected {
            Some(config) => get_over(connect_tls(config, address).await?, address, path, RESPONSE_BYTES_MAX).await,
            None => get_over(TcpStream::connect(address).await?, address, path, RESPONSE_BYTES_MAX).await,
        };
        response.map_err(|error| io::Error::other(cause::root(&error).to_string()))
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { tokio::time::timeout(timeout, exchange).await? })
}

/// Connects over TLS. The certificate is verified against the node's identity, not against the address.
async fn connect_tls(config: &NodeConfig, address: &str) -> io::Result<WireConnection> {
    let credentials = Credentials::load(config.tls.files.clone()).map_err(io::Error::other)?;
    let name = config.name.clone();
    let expected_peer =
        ExpectedPeer::Node { cluster: config.cluster.name.clone(), names_at: Arc::new(move |_| vec![name.clone()]) };
    let mut connector = Dialer::new(Protection::Required(credentials), expected_peer).for_http1().connector();
    let uri = format!("http://{address}").parse().map_err(io::Error::other)?;
    Ok(connector.call(uri).await.map_err(io::Error::other)?.into_inner())
}

/// Returns the probe's failed checks on one line, or else the HTTP status line.
fn reasons(status: StatusCode, body: &[u8]) -> String {
    let body = String::from_utf8_lossy(body);
    let failed = body.lines().filter_map(|line| line.strip_prefix("[-]")?.split_once(' '));
    let failed: Vec<String> = failed.map(|(check, result)| format!("the `{check}` check {result}")).collect();
    if failed.is_empty() { format!("HTTP/1.1 {status}") } else { failed.join("; ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_address_is_replaced_with_loopback() {
        assert_eq!(connectable("0.0.0.0:9464"), "127.0.0.1:9464");
        assert_eq!(connectable("[::]:1"), "[::1]:1");
        assert_eq!(connectable("10.0.0.1:9464"), "10.0.0.1:9464");
    }

    #[test]
    fn a_refused_connection_is_not_reported_as_a_timeout() {
        let error = |kind: io::ErrorKind| request_error(String::new(), Duration::ZERO, kind.into());
        assert!(matches!(error(io::ErrorKind::ConnectionRefused), Error::Refused { .. }));
        assert!(matches!(error(io::ErrorKind::TimedOut), Error::Silent { .. }));
        assert!(matches!(error(io::ErrorKind::ConnectionReset), Error::Failed { .. }));
    }

    #[test]
    fn the_failed_checks_are_reported_or_else_the_status() {
        let body = b"[+]log ok\n[-]leader failed: none\n[-]drain failed: yes\n";
        assert_eq!(
            reasons(StatusCode::SERVICE_UNAVAILABLE, body),
            "the `leader` check failed: none; the `drain` check failed: yes"
        );
        assert_eq!(reasons(StatusCode::NOT_FOUND, b""), "HTTP/1.1 404 Not Found");
    }
}
