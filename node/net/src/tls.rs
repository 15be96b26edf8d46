//! TLS to a server, trusting the public CAs and those in a connector's CA file. Configurations are cached so that a
//! reconnect resumes its TLS session. The file is read on every dial, so a rotated file applies to the next connection.

use std::{
    collections::HashMap,
    fmt,
    net::IpAddr,
    path::Path,
    sync::{Arc, Mutex},
};

use rustls::{
    ClientConfig,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
};
use tokio::{io::AsyncReadExt, net::TcpStream};
use tokio_rustls::{TlsConnector, client::TlsStream};
use twinfeed_model::feed_url::Endpoint;
use xxhash_rust::xxh3::xxh3_128;

use super::{error::Error, verifier::ServerVerifier};

/// Largest CA file read, in bytes.
const CA_FILE_BYTES_MAX: u64 = 1024 * 1024;
/// Maximum number of cached configurations; each holds up to 256 sessions. A node normally has a handful.
const CONFIGS_MAX: usize = 64;

/// The path of a CA file, and the fingerprint of the client certificate and key.
type TlsConfigKey = (Option<String>, u128);

/// A node's cache of TLS configurations, by CA file and client certificate.
#[derive(Clone, Default)]
pub struct TlsConfigs(Arc<Mutex<HashMap<TlsConfigKey, CachedTlsConfig>>>);

struct CachedTlsConfig {
    /// Hash of the CA file. It need not be cryptographic: anyone who can craft a collision can already write the file.
    fingerprint: u128,
    config: Arc<ClientConfig>,
}

impl fmt::Debug for TlsConfigs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TlsConfigs")
    }
}

impl TlsConfigs {
    /// Returns a configuration that trusts the public CAs and those in `ca_file`, and presents the certificate in
    /// `client_pem`.
    pub(crate) async fn trusting(
        &self,
        ca_file: Option<&str>,
        client_pem: Option<&str>,
    ) -> Result<Arc<ClientConfig>, Error> {
        let unusable = |path: &str, why: String| Error::Unusable(format!("CA file {path}: {why}"));
        let pem = match ca_file {
            None => Vec::new(),
            Some(path) => read(Path::new(path)).await.map_err(|why| unusable(path, why))?,
        };
        let client = client_pem.unwrap_or_default();
        let key = (ca_file.map(str::to_owned), xxh3_128(client.as_bytes()));
        let fingerprint = xxh3_128(&pem);
        let kept = self.0.lock().expect("no panic while the configurations are locked").get(&key).and_then(|kept| {
            let is_same = kept.fingerprint == fingerprint;
            is_same.then(|| Arc::clone(&kept.config))
        });
        if let Some(config) = kept {
            return Ok(config);
        }
        let further = match ca_file {
            None => Vec::new(),
            Some(path) => certificates(&pem).map_err(|why| unusable(path, why))?,
        };
        let verifier =
            ServerVerifier::new(further).map_err(|why| unusable(ca_file.unwrap_or_default(), why.to_string()))?;
        let config =
            config(verifier, client_pem).map_err(|why| Error::Unusable(format!("twinfeed.tls.client.pem: {why}")))?;
        let mut configs = self.0.lock().expect("no panic while the configurations are locked");
        if configs.len() >= CONFIGS_MAX && !configs.contains_key(&key) {
            configs.clear();
        }
        configs.insert(key, CachedTlsConfig { fingerprint, config: Arc::clone(&config) });
        Ok(config)
    }
}

/// Performs the TLS handshake with `endpoint`, whose host is a name or an address.
pub(crate) async fn handshake(
    endpoint: &Endpoint,
    config: Arc<ClientConfig>,
    tcp: TcpStream,
) -> Result<TlsStream<TcpStream>, Error> {
    let host = endpoint.host.as_str();
    let name = match host.parse::<IpAddr>() {
        Ok(address) => ServerName::from(address),
        Err(_) => {
            ServerName::try_from(host.to_owned()).map_err(|_| Error::Unusable(format!("{host} is not a host name")))?
        }
    };
    let connected = TlsConnector::from(config).connect(name, tcp).await;
    connected.map_err(|source| Error::Tls { host: endpoint.address(), source })
}

fn config(verifier: ServerVerifier, client_pem: Option<&str>) -> Result<Arc<ClientConfig>, String> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.expect("the provider supports the default versions");
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let Some(pem) = client_pem else { return Ok(Arc::new(builder.with_no_client_auth())) };
    let chain = certificates(pem.as_bytes())?;
    // Drop the parser's error, as for certificates: it may quote the input.
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|_| "holds no PEM private key")?;
    let config = builder.with_client_auth_cert(chain, key);
    config.map(Arc::new).map_err(|_| "the private key does not match the certificate".into())
}

async fn read(path: &Path) -> Result<Vec<u8>, String> {
    let kind = tokio::fs::metadata(path).await.map_err(|error| error.to_string())?;
    if !kind.is_file() || kind.len() > CA_FILE_BYTES_MAX {
        return Err(format!("must be a regular file of at most {CA_FILE_BYTES_MAX} bytes"));
    }
    let mut pem = Vec::new();
    let file = tokio::fs::File::open(path).await.map_err(|error| error.to_string())?;
    file.take(CA_FILE_BYTES_MAX).read_to_end(&mut pem).await.map_err(|error| error.to_string())?;
    Ok(pem)
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    // The parser's error quotes the content, which must not leak if the path points to some other file.
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    match parsed {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err("holds no PEM certificate".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pem(name: &str) -> String {
        rcgen::generate_simple_self_signed([name.to_owned()]).expect("a certificate").cert.pem()
    }

    #[tokio::test]
    async fn a_configuration_is_cached_until_its_file_changes() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("ca.pem");
        std::fs::write(&file, pem("one")).expect("written");
        let path = file.to_str();
        let configs = TlsConfigs::default();
        let first = configs.trusting(path, None).await.expect("usable");
        assert!(Arc::ptr_eq(&first, &configs.trusting(path, None).await.expect("usable")), "sessions are resumed");
        assert!(
            !Arc::ptr_eq(&first, &configs.trusting(None, None).await.expect("usable")),
            "other CAs need another configuration"
        );
        std::fs::write(&file, pem("two")).expect("written");
        let second = configs.trusting(path, None).await.expect("usable");
        assert!(!Arc::ptr_eq(&first, &second), "the rotated file is used");
        std::fs::write(&file, "nothing").expect("written");
        assert!(configs.trusting(path, None).await.expect_err("refused").reason().contains("holds no PEM certificate"));
    }
}
