//! The identity URI that `twinfeed tls` writes into a certificate. It names a node or a client of one cluster.

use std::{fmt, str::FromStr};

const SCHEME: &str = "twinfeed://";
/// The same limit as for names in a node's configuration.
const NAME_BYTES_MAX: usize = 63;

/// The holder of a certificate. Written as `twinfeed://CLUSTER/node/NAME` or `twinfeed://CLUSTER/client/NAME`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct CertificateIdentity {
    /// The cluster's name rather than its id, because certificates are created before the first start.
    pub cluster: String,
    pub kind: HolderKind,
    pub name: String,
}

/// The role of a certificate's holder in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum HolderKind {
    Node,
    /// A person or a program that administers the cluster.
    Client,
}

impl HolderKind {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Client => "client",
        }
    }
}

impl fmt::Display for HolderKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Display for CertificateIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}/{}/{}", self.cluster, self.kind, self.name)
    }
}

/// The text is not an identity: it is another kind of URI, or contains an invalid name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotAnIdentity;

impl FromStr for CertificateIdentity {
    type Err = NotAnIdentity;

    fn from_str(uri: &str) -> Result<Self, NotAnIdentity> {
        let mut parts = uri.strip_prefix(SCHEME).ok_or(NotAnIdentity)?.split('/');
        let (Some(cluster), Some(kind), Some(name), None) = (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(NotAnIdentity);
        };
        let kind = [HolderKind::Node, HolderKind::Client]
            .into_iter()
            .find(|known| known.as_str() == kind)
            .ok_or(NotAnIdentity)?;
        if !is_name(cluster) || !is_name(name) {
            return Err(NotAnIdentity);
        }
        Ok(Self { cluster: cluster.to_owned(), kind, name: name.to_owned() })
    }
}

/// Returns whether this is a valid cluster, node or client name: 1 to 63 letters, digits, dots, dashes or underscores.
pub fn is_name(text: &str) -> bool {
    let fits = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    (1..=NAME_BYTES_MAX).contains(&text.len()) && text.chars().all(fits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_round_trips_through_its_uri() {
        let identity =
            CertificateIdentity { cluster: "prod".to_owned(), kind: HolderKind::Node, name: "n1".to_owned() };
        assert_eq!(identity.to_string(), "twinfeed://prod/node/n1");
        assert_eq!("twinfeed://prod/node/n1".parse(), Ok(identity));
        for other in [
            "",
            "twinfeed://prod/node",
            "twinfeed://prod/node/",
            "twinfeed://prod/node/n1/x",
            "twinfeed://prod/owner/n1",
            "twinfeed:///node/n1",
            "twinfeed://prod/node/n 1",
            "https://prod/node/n1",
        ] {
            assert_eq!(other.parse::<CertificateIdentity>(), Err(NotAnIdentity), "{other}");
        }
    }
}
