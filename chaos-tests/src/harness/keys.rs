//! Certificates and tokens of a protected cluster and its clients, created with `twinfeed tls` as an operator would.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use tonic::{
    Request, Status,
    metadata::{Ascii, MetadataValue},
    service::Interceptor,
};
use twinfeed_wire::{Credentials, Dialer, ExpectedPeer, Protection, TlsFiles};

use super::process::binary;

/// The root token of every node in a protected cluster.
const ROOT_TOKEN: &str = "root-token-of-the-test-suite";
/// The name in the suite's client certificate.
const CLIENT: &str = "suite";
/// Prefixes of the environment variables that configure TLS and authentication.
const PREFIXES: [&str; 2] = ["TWINFEED_TLS__", "TWINFEED_ACCESS__"];

/// Whether a protected node also accepts plaintext.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tls {
    /// Peers that do not use TLS yet are accepted.
    Optional,
    /// Plaintext is refused.
    Required,
}

/// A directory with a CA and the certificates of each node and of the suite.
#[derive(Debug, Clone)]
pub struct ClusterCertificates {
    directory: PathBuf,
}

impl ClusterCertificates {
    /// Creates a CA for the cluster, and certificates for nodes at these hosts.
    pub(super) fn create(directory: PathBuf, cluster: &str, nodes: &[(&str, &str)]) -> Result<Self> {
        let keys = Self { directory };
        let nodes: Vec<String> = nodes.iter().map(|(name, host)| format!("{name}={host}")).collect();
        let init: Vec<&str> =
            ["init", "--cluster", cluster].into_iter().chain(nodes.iter().map(String::as_str)).collect();
        keys.tls(&init)?;
        keys.tls(&["client", CLIENT])?;
        Ok(keys)
    }

    /// Runs `twinfeed tls` on the directory that the nodes read.
    pub fn tls(&self, arguments: &[&str]) -> Result<()> {
        self.run_tls(std::process::Command::new(binary("twinfeed")?), arguments)
    }

    /// Runs `twinfeed tls` as if this many days ago.
    #[doc(hidden)]
    pub fn tls_days_ago(&self, days: u32, arguments: &[&str]) -> Result<()> {
        let mut command = std::process::Command::new("faketime");
        command.args(["-f", &format!("-{days}d")]).arg(binary("twinfeed")?);
        self.run_tls(command, arguments)
    }

    fn run_tls(&self, mut command: std::process::Command, arguments: &[&str]) -> Result<()> {
        let output = command.arg("tls").args(arguments).arg("--out").arg(&self.directory).output()?;
        ensure!(output.status.success(), "twinfeed tls {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Replaces the TLS and access settings in a node's environment; `{node}` stands for the node's name.
    pub(super) fn protect(&self, environment: &mut Vec<(String, String)>, tls: Tls) {
        let of_node = self.directory.join("{node}").display().to_string();
        let mode = if tls == Tls::Required { "required" } else { "optional" };
        environment.retain(|(name, _)| !PREFIXES.iter().any(|prefix| name.starts_with(prefix)));
        // The suite reads metrics in plaintext.
        let set = [("DIRECTORY", of_node.as_str()), ("INTERNAL", mode), ("ADMIN", mode), ("HTTP", "optional")];
        environment.extend(set.map(|(key, value)| (format!("TWINFEED_TLS__{key}"), value.to_owned())));
        environment.push(("TWINFEED_ACCESS__ROOT_TOKEN".to_owned(), ROOT_TOKEN.to_owned()));
        environment.push(("TWINFEED_ACCESS__METRICS".to_owned(), "open".to_owned()));
    }

    /// Returns the suite's credentials, which work whether or not a node uses TLS yet.
    pub(super) fn caller(&self) -> Result<Caller> {
        let own = self.directory.join(CLIENT);
        let file = |name: &str| own.join(name);
        let files =
            TlsFiles { own: Some((file("certificate.pem"), file("key.pem"))), authority: Some(file("authority.pem")) };
        let protection = Protection::Optional(Credentials::load(files).context("the suite's own certificate")?);
        Ok(Caller { protection, token: BearerToken::new(ROOT_TOKEN)? })
    }

    /// Returns the directory with all certificates and keys.
    pub fn directory(&self) -> &Path {
        &self.directory
    }
}

/// A client's TLS settings and token.
#[derive(Debug, Clone)]
pub(super) struct Caller {
    pub(super) protection: Protection,
    pub(super) token: BearerToken,
}

impl Default for Caller {
    /// An anonymous plaintext client.
    fn default() -> Self {
        Self { protection: Protection::Off, token: BearerToken(None) }
    }
}

impl Caller {
    pub(super) fn dialer(&self) -> Dialer {
        if let Some(credentials) = self.protection.credentials() {
            // During a CA rotation the files can be inconsistent; the previously loaded ones then stay in use.
            let _ = credentials.refresh();
        }
        Dialer::new(self.protection.clone(), ExpectedPeer::Host)
    }
}

/// Adds the bearer token to every request.
#[derive(Debug, Clone)]
pub(super) struct BearerToken(Option<MetadataValue<Ascii>>);

impl BearerToken {
    pub(super) fn new(token: &str) -> Result<Self> {
        Ok(Self(Some(format!("Bearer {token}").parse().context("the token is not a valid header value")?)))
    }
}

impl Interceptor for BearerToken {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("authorization", token.clone());
        }
        Ok(request)
    }
}
