//! Opens a byte stream to a server: resolve, check the policy, connect, tunnel and TLS, each with its own timeout.

use std::{net::SocketAddr, os::fd::AsRawFd, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpStream, lookup_host},
    time::{Instant, timeout},
};

use super::{
    error::{DialStage, Error},
    policy::Policy,
    proxy::tunnel,
    redactor::Redactor,
    secrets::SecretSources,
    tls::{self, TlsConfigs},
};
use crate::model::{
    feed_url::{Endpoint, FeedUrl},
    secret::Secret,
};

/// The timeout of each step, unless a connector sets others.
const STEP_MS: u64 = 5_000;

/// A plain or TLS byte stream.
pub(crate) trait Bytestream: AsyncRead + AsyncWrite + AsRawFd + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + AsRawFd + Unpin + Send> Bytestream for T {}

/// How servers are reached, and which may be.
#[derive(Clone, Copy)]
pub(crate) struct Client<'a> {
    pub(crate) policy: &'a Policy,
    pub(crate) secrets: &'a SecretSources,
    pub(crate) tls: &'a TlsConfigs,
    pub(crate) proxy: Option<&'a FeedUrl>,
    /// A file of CAs to trust in addition to the public ones.
    pub(crate) ca_file: Option<&'a str>,
    pub(crate) connect_ms: u64,
    /// The timeout of each step after the TCP connect.
    pub(crate) step_ms: u64,
}

impl<'a> Client<'a> {
    /// Returns a client without a proxy or further CAs.
    pub(crate) fn new(policy: &'a Policy, secrets: &'a SecretSources, tls: &'a TlsConfigs) -> Self {
        Self { policy, secrets, tls, proxy: None, ca_file: None, connect_ms: STEP_MS, step_ms: STEP_MS }
    }

    /// Resolves the secrets in a configured URL, and parses it.
    pub(crate) async fn endpoint(&self, url: &FeedUrl, sent: &mut Redactor) -> Result<Endpoint, Error> {
        Endpoint::parse(&self.secrets.resolve(&url.text, sent).await?).map_err(|_| Error::invalid_url(url))
    }

    /// Opens a byte stream to `endpoint`, presenting the certificate in `client_pem` if there is one.
    pub(crate) async fn open(
        &self,
        endpoint: &Endpoint,
        client_pem: Option<&Secret>,
        sent: &mut Redactor,
    ) -> Result<Box<dyn Bytestream>, Error> {
        if let Some(why) = self.policy.refuses_endpoint(endpoint) {
            return Err(Error::Refused { host: endpoint.host.clone(), why });
        }
        if !endpoint.secure {
            return Ok(Box::new(self.open_tcp(endpoint, sent).await?));
        }
        let client_pem = match client_pem {
            Some(pem) => Some(self.secrets.resolve(pem, &mut Redactor::default()).await?),
            None => None,
        };
        let config = self.tls.trusting(self.ca_file, client_pem.as_deref()).await?;
        let tcp = self.open_tcp(endpoint, sent).await?;
        Ok(Box::new(with_timeout(DialStage::Tls, self.step_ms, tls::handshake(endpoint, config, tcp)).await??))
    }

    async fn open_tcp(&self, endpoint: &Endpoint, sent: &mut Redactor) -> Result<TcpStream, Error> {
        let Some(url) = self.proxy else { return connect(endpoint, self.policy, self.connect_ms).await };
        let proxy = self.endpoint(url, sent).await?;
        if let Some(why) = self.policy.refuses_port(proxy.port) {
            return Err(Error::Refused { host: proxy.host, why });
        }
        let mut tcp = connect(&proxy, self.policy, self.connect_ms).await?;
        with_timeout(DialStage::Proxy, self.step_ms, tunnel(&mut tcp, &proxy, endpoint, self.policy, sent)).await??;
        Ok(tcp)
    }
}

pub(crate) async fn with_timeout<T>(
    stage: DialStage,
    limit_ms: u64,
    work: impl Future<Output = T>,
) -> Result<T, Error> {
    timeout(Duration::from_millis(limit_ms), work).await.map_err(|_| Error::TimedOut { stage, limit_ms })
}

/// Connects to the first allowed address that accepts. Each address gets an equal share of the remaining time.
async fn connect(endpoint: &Endpoint, policy: &Policy, limit_ms: u64) -> Result<TcpStream, Error> {
    let host = &endpoint.host;
    let unreachable = |source| Error::Unreachable { host: host.clone(), source };
    let deadline = Instant::now() + Duration::from_millis(limit_ms);
    let found = with_timeout(DialStage::Connect, limit_ms, lookup_host((host.as_str(), endpoint.port))).await?;
    let found: Vec<SocketAddr> = found.map_err(unreachable)?.collect();
    let (mut allowed, mut why) = (Vec::new(), "the name resolves to no address".to_owned());
    for address in found {
        match policy.refuses(address.ip()) {
            None => allowed.push(address),
            Some(refusal) => why = refusal,
        }
    }
    let mut last = Error::Refused { host: host.clone(), why };
    for (tried, address) in allowed.iter().enumerate() {
        let share = deadline.saturating_duration_since(Instant::now()) / (allowed.len() - tried) as u32;
        last = match timeout(share, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => {
                // Pings and pongs must not wait for Nagle.
                stream.set_nodelay(true).map_err(unreachable)?;
                return Ok(stream);
            }
            Ok(Err(source)) => unreachable(source),
            Err(_) => Error::TimedOut { stage: DialStage::Connect, limit_ms },
        };
    }
    Err(last)
}
