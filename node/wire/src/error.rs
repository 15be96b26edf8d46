//! Connection and certificate errors, worded for operators: the TLS library's own messages do not say what to do.

use std::{
    io,
    path::PathBuf,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use rustls::{AlertDescription, CertificateError};

/// An error in loading credentials or establishing a connection.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read `{}`", path.display())]
    Unreadable {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("`{}` {why}", path.display())]
    Unusable { path: PathBuf, why: String },
    /// The peer was reached, but one side rejected the other in the handshake.
    #[error("{address}: {why}")]
    Refused { address: String, why: String },
    /// The certificate at this address does not identify the expected node.
    #[error("{address}: {why}")]
    AnotherNode { address: String, why: String },
}

impl Error {
    /// Converts the error of a failed handshake.
    pub(crate) fn of_handshake(address: String, error: &io::Error) -> Self {
        let why = cause("the peer", error);
        match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
            Some(rustls::Error::InvalidCertificate(CertificateError::Other(_))) => Self::AnotherNode { address, why },
            _ => Self::Refused { address, why },
        }
    }
}

/// Minimum interval between two logged rejections. Each log line includes the number that were suppressed.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// A rate-limited log of rejected clients, because any client can cause rejections.
#[derive(Debug, Default)]
pub struct RejectionLog(Mutex<RejectionLogState>);

#[derive(Debug, Default)]
struct RejectionLogState {
    at: Option<Instant>,
    suppressed: u64,
}

impl RejectionLog {
    /// Logs why a client was rejected, unless another rejection was logged recently.
    pub fn log(&self, listener: &str, why: &str) {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if state.at.is_some_and(|at| at.elapsed() < LOG_INTERVAL) {
            state.suppressed += 1;
            return;
        }
        tracing::warn!(listener, why, untold = state.suppressed, "wire.refused");
        *state = RejectionLogState { at: Some(Instant::now()), suppressed: 0 };
    }
}

/// Describes the error of a failed handshake, or of the first read after it. `they` names the peer in the message.
pub(crate) fn cause(they: &str, error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(error) => describe_tls_error(they, error),
        None if error.kind() == io::ErrorKind::UnexpectedEof => {
            format!("{they} closed the connection during the TLS handshake")
        }
        None => error.to_string(),
    }
}

fn describe_tls_error(they: &str, error: &rustls::Error) -> String {
    use rustls::Error as Tls;
    match error {
        Tls::InvalidCertificate(error) => certificate(they, error),
        Tls::NoCertificatesPresented => {
            format!("{they} presented no certificate; a certificate signed by this cluster's CA is required")
        }
        Tls::InvalidMessage(_) => {
            format!("{they} does not use TLS; check that the TLS settings, such as `tls.internal`, match on both sides")
        }
        Tls::AlertReceived(alert) => format!("{they} rejected the local certificate: {}", alert_text(*alert)),
        other => format!("TLS error with {they}: {other}"),
    }
}

fn certificate(they: &str, error: &CertificateError) -> String {
    match error {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            format!("the certificate of {they} has expired; renew it with `twinfeed tls renew`")
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            format!("the certificate of {they} is not valid yet; check the clocks of both hosts")
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            format!("the certificate of {they} is signed by an unknown CA; check the local CA file (`authority`)")
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            format!("the certificate of {they} must allow both client and server authentication (extended key usage)")
        }
        CertificateError::Other(why) => format!("the certificate of {they} {why}"),
        other => format!("the certificate of {they} cannot be used: {other}"),
    }
}

fn alert_text(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::CertificateExpired => "it has expired".to_owned(),
        // `DecryptError` is sent when two CAs have the same name.
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            "it is signed by a CA that the peer does not trust".to_owned()
        }
        AlertDescription::CertificateRequired => "none was presented, and one is required".to_owned(),
        other => format!("{other:?}"),
    }
}
