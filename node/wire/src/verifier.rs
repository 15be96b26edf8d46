//! Verifies that a dialled peer is the expected node. webpki checks the chain, validity period and signature. The name is
//! checked by the cluster's own rule, because nodes move between hosts and one host may run several.

use std::sync::Arc;

use rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor,
    },
    crypto::{verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

use crate::{
    certificate::{Certificate, ExpectedNode},
    credentials::LoadedCredentials,
};

/// A server certificate verifier that accepts only the expected node.
#[derive(Debug)]
pub(crate) struct NodeVerifier {
    pub(crate) trusted: Trusted,
    pub(crate) cluster: String,
    /// The accepted node names; if empty, any node of the cluster is accepted.
    pub(crate) names: Vec<String>,
    pub(crate) host: String,
}

impl NodeVerifier {
    fn check_identity(&self, certificate: &Certificate) -> Result<(), String> {
        let node = |name| ExpectedNode { cluster: &self.cluster, name, host: &self.host };
        let Some((first, others)) = self.names.split_first() else { return certificate.verify_identifies(&node(None)) };
        let refusal = certificate.verify_identifies(&node(Some(first)));
        match others.iter().any(|name| certificate.verify_identifies(&node(Some(name))).is_ok()) {
            true => Ok(()),
            false => refusal,
        }
    }
}

/// The credentials that hold the trusted CAs.
pub(crate) struct Trusted(pub(crate) Arc<LoadedCredentials>);

impl std::fmt::Debug for Trusted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Trusted")
    }
}

/// An identity mismatch, phrased to follow "the certificate".
#[derive(Debug)]
struct NotThisNode(String);

impl std::fmt::Display for NotThisNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for NotThisNode {}

impl ServerCertVerifier for NodeVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _dialled: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Trusted(loaded) = &self.trusted;
        let parsed = ParsedCertificate::try_from(certificate)?;
        let algorithms = loaded.algorithms().all;
        verify_server_cert_signed_by_trust_anchor(&parsed, &loaded.roots, intermediates, now, algorithms)?;
        match Certificate::read(certificate).and_then(|certificate| self.check_identity(&certificate)) {
            Ok(()) => Ok(ServerCertVerified::assertion()),
            Err(why) => Err(CertificateError::Other(OtherError(Arc::new(NotThisNode(why)))).into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.trusted.0.algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.trusted.0.algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trusted.0.algorithms().supported_schemes()
    }
}
