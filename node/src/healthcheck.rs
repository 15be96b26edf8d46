//! `twinfeed healthcheck`: queries the probe of a local node and reports the result as one line and an exit code, for
//! container engines and scripts without an HTTP client. It reads the configuration as the node does, sends one request
//! to `listen.http`, over TLS if that is required there, and starts nothing.

use std::{
    io::{self, Read as _, Write as _},
    net::{TcpStream, ToSocketAddrs as _},
    path::PathBuf,
    process::ExitCode,
    sync::Arc,
    time::{Duration, Instant},
};

use clap::Args as ClapArgs;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tower::Service as _;
use twinfeed_wire::{Credentials, Dialer, ExpectedPeer, Protection};

use crate::{
    config::{self, ConfigError, NodeConfig, TlsMode},
    telemetry::cause,
};

/// Maximum response size to read. A probe returns one line per check.
const ANSWER_BYTES_MAX: u64 = 64 * 1024;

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
    #[error("{url} returned: {said}")]
    Unhealthy { url: String, said: String },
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
        None => Some(config::load(args.config.as_deref())?.config),
    };
    let named = args.http.as_ref().or(configured.as_ref().map(|config| &config.listen.http));
    let address = connectable(named.map_or("", String::as_str));
    let path = if args.live { "/livez" } else { "/readyz" };
    let protected = configured.filter(|config| config.tls.http == TlsMode::Required);
    let url = format!("http{}://{address}{path}", if protected.is_some() { "s" } else { "" });
    let answer = match &protected {
        Some(config) => request_tls(config, &address, path, args.timeout),
        None => request(&address, path, args.timeout),
    };
    let answer = answer.map_err(|source| request_error(url.clone(), args.timeout, source))?;
    if is_ok(&answer) { Ok(url) } else { Err(Error::Unhealthy { url, said: reasons(&answer) }) }
}

fn request_error(url: String, timeout: Duration, source: io::Error) -> Error {
    match cause::root(&source).downcast_ref::<io::Error>().map(io::Error::kind) {
        // A socket reports its read timeout as `WouldBlock`.
        Some(io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock) => Error::Silent { url, timeout },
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

/// Sends one request and reads the response. Each step gets the remaining time.
fn request(address: &str, path: &str, timeout: Duration) -> io::Result<String> {
    let deadline = Instant::now() + timeout;
    // A timeout of zero would mean none.
    let left = || deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
    let mut refused = io::Error::new(io::ErrorKind::NotFound, "the host name resolves to no address");
    for resolved in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&resolved, left()) {
            Ok(mut stream) => {
                stream.set_write_timeout(Some(left()))?;
                let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
                stream.write_all(request.as_bytes())?;
                stream.set_read_timeout(Some(left()))?;
                let mut answer = String::new();
                stream.take(ANSWER_BYTES_MAX).read_to_string(&mut answer)?;
                return Ok(answer);
            }
            Err(error) => refused = error,
        }
    }
    Err(refused)
}

/// Like [`request`], over TLS. The certificate is verified against the node's identity, not against the address.
fn request_tls(config: &NodeConfig, address: &str, path: &str, timeout: Duration) -> io::Result<String> {
    let credentials = Credentials::load(config.tls.files.clone()).map_err(io::Error::other)?;
    let name = config.name.clone();
    let whom =
        ExpectedPeer::Node { cluster: config.cluster.name.clone(), names_at: Arc::new(move |_| vec![name.clone()]) };
    let mut connector = Dialer::new(Protection::Required(credentials), whom).for_http1().connector();
    let uri = format!("http://{address}").parse().map_err(io::Error::other)?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    let asking = async {
        let mut stream = connector.call(uri).await.map_err(io::Error::other)?.into_inner();
        stream.write_all(request.as_bytes()).await?;
        stream.flush().await?;
        let mut answer = String::new();
        stream.take(ANSWER_BYTES_MAX).read_to_string(&mut answer).await?;
        Ok(answer)
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { tokio::time::timeout(timeout, asking).await? })
}

fn is_ok(answer: &str) -> bool {
    answer.split(' ').nth(1) == Some("200")
}

/// Returns the probe's failed checks on one line, or else the HTTP status line.
fn reasons(answer: &str) -> String {
    let body = answer.split_once("\r\n\r\n").map_or("", |(_, body)| body);
    let failed = body.lines().filter_map(|line| line.strip_prefix("[-]")?.split_once(' '));
    let failed: Vec<String> = failed.map(|(check, result)| format!("the `{check}` check {result}")).collect();
    match (failed.is_empty(), answer.lines().next()) {
        (false, _) => failed.join("; "),
        (true, Some(status)) => status.to_owned(),
        (true, None) => "nothing".to_owned(),
    }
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
        assert!(matches!(error(io::ErrorKind::WouldBlock), Error::Silent { .. }));
        assert!(matches!(error(io::ErrorKind::ConnectionReset), Error::Failed { .. }));
    }

    #[test]
    fn only_200_is_healthy_and_the_failed_checks_are_reported() {
        assert!(is_ok("HTTP/1.1 200 OK\r\n\r\nok\n"));
        let answer =
            "HTTP/1.1 503 Service Unavailable\r\nx: y\r\n\r\n[+]log ok\n[-]leader failed: none\n[-]drain failed: yes\n";
        assert!(!is_ok(answer));
        assert_eq!(reasons(answer), "the `leader` check failed: none; the `drain` check failed: yes");
        assert_eq!(reasons("HTTP/1.1 404 Not Found\r\n\r\n"), "HTTP/1.1 404 Not Found");
        assert!(!is_ok("") && reasons("") == "nothing");
    }
}
