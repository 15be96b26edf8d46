//! Connection and certificate errors, worded for operators: the TLS library's own messages do not say what to do.

use std::{
    io,
    path::PathBuf,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use rustls::{AlertDescription, CertificateError};

const NO_TLS: &str = "does not use TLS";
const UNKNOWN_CA: &str = "is signed by an unknown CA";
const INCOMPATIBLE: &str = "does not accept the local TLS versions or algorithms";
const OTHER_PROTOCOL: &str = "uses another application protocol (ALPN); check the port";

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
    /// Returns true if the peer answered the handshake with something other than TLS.
    pub fn is_peer_without_tls(&self) -> bool {
        matches!(self, Self::Refused { why, .. } if why.contains(NO_TLS))
    }

    /// Returns true if the peer's certificate is not signed by a trusted CA.
    pub fn is_unknown_ca(&self) -> bool {
        matches!(self, Self::Refused { why, .. } if why.contains(UNKNOWN_CA))
    }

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
        Tls::InvalidMessage(_) => format!(
            "{they} {NO_TLS}; check that the TLS settings match on both sides (on a node: `tls.internal`, `tls.admin` \
             or `tls.http`)"
        ),
        Tls::AlertReceived(alert) => describe_alert(they, *alert),
        Tls::PeerIncompatible(_) => format!("{they} {INCOMPATIBLE}"),
        Tls::NoApplicationProtocol => format!("{they} {OTHER_PROTOCOL}"),
        Tls::PeerMisbehaved(_) | Tls::InappropriateMessage { .. } | Tls::InappropriateHandshakeMessage { .. } => {
            format!("{they} violated the TLS protocol")
        }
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
            format!("the certificate of {they} {UNKNOWN_CA}; check the local CA file (`authority`)")
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            format!("the certificate of {they} must allow both client and server authentication (extended key usage)")
        }
        CertificateError::Other(why) => format!("the certificate of {they} {why}"),
        other => format!("the certificate of {they} cannot be used: {other}"),
    }
}

fn describe_alert(they: &str, alert: AlertDescription) -> String {
    use AlertDescription as Alert;
    let rejected = |why: &str| format!("{they} rejected the local certificate: {why}");
    match alert {
        Alert::CertificateExpired => rejected("it has expired, or is not valid yet by the peer's clock"),
        // `DecryptError` is sent when two CAs have the same name.
        Alert::UnknownCA | Alert::DecryptError => rejected("it is signed by a CA that the peer does not trust"),
        Alert::CertificateRevoked => rejected("it has been revoked"),
        Alert::UnsupportedCertificate => rejected("its type or extended key usage is not accepted"),
        // TLS libraries send these two for any fault, so the cause is not known.
        Alert::BadCertificate | Alert::CertificateUnknown => {
            rejected("check its names and its CA with `twinfeed tls show FILE`")
        }
        Alert::CertificateRequired => format!("{they} requires a client certificate, but none was presented"),
        Alert::ProtocolVersion | Alert::InsufficientSecurity => format!("{they} {INCOMPATIBLE}"),
        Alert::HandshakeFailure => {
            format!("{they} refused the TLS handshake; check that the TLS settings match on both sides")
        }
        Alert::NoApplicationProtocol => format!("{they} {OTHER_PROTOCOL}"),
        other => format!("{they} ended the connection with TLS alert {}; see its log", u8::from(other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(error: rustls::Error) -> Error {
        Error::of_handshake("n1:7400".to_owned(), &io::Error::other(error))
    }

    #[test]
    fn only_certificate_alerts_are_described_as_a_rejected_certificate() {
        let unknown = describe_alert("n1", AlertDescription::CertificateUnknown);
        assert!(unknown.starts_with("n1 rejected the local certificate: check"), "{unknown}");
        let internal = describe_alert("n1", AlertDescription::InternalError);
        assert_eq!(internal, "n1 ended the connection with TLS alert 80; see its log");
    }

    #[test]
    fn a_peer_without_tls_and_an_unknown_ca_are_recognised() {
        let plain = failed(rustls::InvalidMessage::InvalidContentType.into());
        assert!(plain.is_peer_without_tls() && !plain.is_unknown_ca());
        let unknown = failed(CertificateError::UnknownIssuer.into());
        assert!(unknown.is_unknown_ca() && !unknown.is_peer_without_tls());
        assert!(!failed(rustls::Error::AlertReceived(AlertDescription::UnknownCA)).is_unknown_ca());
    }
}
