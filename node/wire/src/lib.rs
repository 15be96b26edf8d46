//! The transport layer: dials, listens, identifies peers and limits connections. The node's three listeners, its calls to
//! other nodes, and `wsctl` use it. It is independent of the application protocol, and makes no authorisation decisions.
//!
//! - [`Credentials`]: the local certificate, its key and the trusted CAs, reloaded when the files change;
//! - [`Listener`]: accepts connections without being blocked by slow clients, and yields a [`WireConnection`] with its [`ConnectionPeer`];
//! - [`Dialer`]: the connector for a `tonic` endpoint, which verifies the peer's identity;
//! - [`Certificate`], [`CertificateIdentity`]: the names in a certificate;
//! - [`terminal`]: makes a peer's text safe to print.

#[cfg(feature = "authority")]
pub mod ca;
mod certificate;
mod connection;
mod credentials;
mod deprecated;
mod dialer;
mod error;
#[doc(hidden)]
pub mod expiry;
mod identity;
mod listener;
mod pem;
pub mod terminal;
mod verifier;

pub use certificate::{Certificate, ExpectedNode};
pub use connection::{ConnectionPeer, TrafficCounters, WireConnection};
pub use credentials::{Credentials, TlsFiles};
pub use deprecated::*;
pub use dialer::{Dialer, EndpointConnector, ExpectedPeer, NamesAt};
pub use error::{Error, RejectionLog};
pub use identity::{CertificateIdentity, HolderKind, is_name};
pub use listener::{ClientAuth, Listener, ListenerConfig};

/// The TLS mode of a listener or a dialer.
#[derive(Debug, Clone)]
pub enum Protection {
    /// Plain text.
    Off,
    /// TLS with peers that support it, and plain text with the others. Used to enable TLS in a running cluster.
    Optional(Credentials),
    Required(Credentials),
}

impl Protection {
    /// Returns the credentials; `None` if TLS is off.
    pub fn credentials(&self) -> Option<&Credentials> {
        match self {
            Self::Off => None,
            Self::Optional(credentials) | Self::Required(credentials) => Some(credentials),
        }
    }
}
