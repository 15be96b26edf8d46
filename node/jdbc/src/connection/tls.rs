//! The certificate files of a connection, and TLS for PostgreSQL.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::future::BoxFuture;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    server::ParsedCertificate,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};
use twinfeed_connectors::{Host, TaskError};

use super::url::{TlsMode, TlsOptions};

/// The content of the files that a URL names.
#[derive(Default)]
pub(super) struct TlsFiles {
    pub(super) roots: Option<Vec<u8>>,
    /// The client's certificate chain and its key.
    pub(super) identity: Option<(Vec<u8>, Vec<u8>)>,
}

impl TlsFiles {
    pub(super) async fn read(options: &TlsOptions, host: &dyn Host) -> Result<Self, TaskError> {
        let mut files = Self::default();
        if options.mode() == TlsMode::Disable {
            return Ok(files);
        }
        if let Some(path) = &options.root_file {
            files.roots = Some(host.read_secret_file(path).await?);
        }
        if let (Some(chain), Some(key)) = (&options.certificate_file, &options.key_file) {
            files.identity = Some((host.read_secret_file(chain).await?, host.read_secret_file(key).await?));
        }
        Ok(files)
    }

    /// Builds the client's configuration, which also validates the files.
    pub(super) fn client_config(&self, mode: TlsMode) -> Result<Arc<ClientConfig>, TaskError> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let mut roots = RootCertStore::empty();
        let given = self.roots.as_deref().map(|pem| certificates(pem, "sslrootcert")).transpose()?.unwrap_or_default();
        for certificate in &given {
            roots.add(certificate.clone()).map_err(|_| invalid("sslrootcert", "a valid certificate"))?;
        }
        if given.is_empty() {
            roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
        }
        let verifier = Verifier { mode, roots, given, algorithms: provider.signature_verification_algorithms };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("the default provider supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let Some((chain, key)) = &self.identity else { return Ok(Arc::new(builder.with_no_client_auth())) };
        let key = PrivateKeyDer::from_pem_slice(key).ok().or_else(|| PrivateKeyDer::try_from(key.clone()).ok());
        let key = key.ok_or_else(|| invalid("sslkey", "an unencrypted private key"))?;
        let config = builder.with_client_auth_cert(certificates(chain, "sslcert")?, key);
        config.map(Arc::new).map_err(|_| invalid("sslkey", "the key of the certificate in sslcert"))
    }
}

fn invalid(parameter: &str, content: &str) -> TaskError {
    TaskError::Blocked(format!("the file named by {parameter} does not contain {content}; replace the file"))
}

fn certificates(pem: &[u8], parameter: &str) -> Result<Vec<CertificateDer<'static>>, TaskError> {
    let all = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>().ok();
    all.filter(|all| !all.is_empty()).ok_or_else(|| invalid(parameter, "a certificate in PEM format"))
}

/// Verifies as much of a server's certificate as `sslmode` asks for.
#[derive(Debug)]
struct Verifier {
    mode: TlsMode,
    roots: RootCertStore,
    given: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if self.mode >= TlsMode::VerifyCa {
            let parsed = ParsedCertificate::try_from(certificate)?;
            let algorithms = self.algorithms.all;
            match verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, algorithms) {
                // A self-signed certificate is usually marked as an authority, which rustls refuses for a server.
                Err(rustls::Error::InvalidCertificate(CertificateError::Other(_)))
                    if self.given.iter().any(|root| root == certificate) => {}
                result => result?,
            }
            if self.mode == TlsMode::VerifyFull {
                verify_server_name(&parsed, name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        // The signature of an unverified certificate proves nothing, and rustls cannot parse the common X.509 version 1.
        if self.mode < TlsMode::VerifyCa {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        if self.mode < TlsMode::VerifyCa {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The TLS handshake with one PostgreSQL server.
pub(super) struct Handshake {
    pub(super) config: Arc<ClientConfig>,
    pub(super) host: String,
}

impl TlsConnect<TcpStream> for Handshake {
    type Stream = Encrypted;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Encrypted>>;

    fn connect(self, stream: TcpStream) -> Self::Future {
        Box::pin(async move {
            let name = ServerName::try_from(self.host).map_err(io::Error::other)?;
            tokio_rustls::TlsConnector::from(self.config).connect(name, stream).await.map(Encrypted)
        })
    }
}

/// An encrypted connection to a PostgreSQL server.
pub(super) struct Encrypted(tokio_rustls::client::TlsStream<TcpStream>);

impl TlsStream for Encrypted {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
