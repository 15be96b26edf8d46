//! Released names of public items that have since been renamed. Nothing in this workspace uses them.
//!
//! A type alias cannot stand for a trait, a function, a constructor or an imported variant, so such items are re-exported.

#[deprecated(note = "renamed to `ClientAuth`")]
pub use crate::ClientAuth as Clients;
#[deprecated(note = "renamed to `ExpectedPeer`")]
pub use crate::ExpectedPeer as Whom;
#[deprecated(note = "renamed to `HolderKind`")]
pub use crate::HolderKind as Kind;
#[deprecated(note = "renamed to `WireConnection`")]
pub type Connection = crate::WireConnection;
#[deprecated(note = "renamed to `EndpointConnector`")]
pub type Connector = crate::EndpointConnector;
#[deprecated(note = "renamed to `TlsFiles`")]
pub type Files = crate::TlsFiles;
#[deprecated(note = "renamed to `CertificateIdentity`")]
pub type Identity = crate::CertificateIdentity;
#[deprecated(note = "renamed to `ExpectedNode`")]
pub use crate::ExpectedNode as Node;
#[deprecated(note = "renamed to `ConnectionPeer`")]
pub type Peer = crate::ConnectionPeer;
#[deprecated(note = "renamed to `RejectionLog`")]
pub use crate::RejectionLog as Refusals;
#[deprecated(note = "renamed to `ListenerConfig`")]
pub type Terms = crate::ListenerConfig;
#[deprecated(note = "renamed to `TrafficCounters`")]
pub type Traffic = crate::TrafficCounters;

#[cfg(feature = "authority")]
#[deprecated(note = "renamed to `ca`")]
pub mod authority {
    pub use crate::ca::*;

    #[deprecated(note = "renamed to `ClusterCa`")]
    pub type Authority = crate::ca::ClusterCa;
    #[deprecated(note = "renamed to `CertificateAndKey`")]
    pub type Issued = crate::ca::CertificateAndKey;
}

#[cfg(feature = "authority")]
impl crate::ca::ClusterCa {
    #[deprecated(note = "renamed to `generate`")]
    pub fn make(cluster: &str) -> Result<crate::ca::CertificateAndKey, rcgen::Error> {
        Self::generate(cluster)
    }
}

impl crate::Certificate {
    #[deprecated(note = "renamed to `verify_identifies`")]
    pub fn speaks_for(&self, node: &crate::ExpectedNode<'_>) -> Result<(), String> {
        self.verify_identifies(node)
    }

    #[deprecated(note = "renamed to `ca_cluster`")]
    pub fn cluster_of_authority(&self) -> Option<&str> {
        self.ca_cluster()
    }
}

impl crate::RejectionLog {
    #[deprecated(note = "renamed to `log`")]
    pub fn tell(&self, listener: &str, why: &str) {
        self.log(listener, why)
    }
}
