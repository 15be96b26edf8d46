//! Authentication, authorisation and rate limit errors.

use std::time::Duration;

use twinfeed_model::access::{AccessRole, Pattern};

/// Reason code for a secret that matches no token.
pub(super) const TOKEN_UNKNOWN: &str = "TOKEN_UNKNOWN";

/// A denied call. It does not help to guess tokens: only the holder of a real token learns more than "unknown token".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    #[error("{why}")]
    Unknown { reason: &'static str, why: String },
    #[error(
        "{action} requires the role {needed}, but {name} has the role {has}: ask an admin for a token with that role"
    )]
    Role { name: String, has: AccessRole, needed: AccessRole, action: &'static str },
    #[error(
        "{action} affects all connectors, but {name} may access only {}: ask an admin for a token for all connectors", connectors.as_str()
    )]
    NotForAll { name: String, connectors: Pattern, action: &'static str },
    #[error(
        "{name} has no permission for connector {connector:?}, only for {}: ask an admin for a token that covers it", connectors.as_str()
    )]
    Connector { name: String, connectors: Pattern, connector: String },
    #[error("permission denied: no role grants access to this method")]
    Unlisted,
    #[error("too many requests from {who}: retry in {} ms", retry_after.as_millis())]
    TooOften { who: String, retry_after: Duration },
}

impl Denial {
    /// The stable, machine-readable reason code.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Unknown { reason, .. } => reason,
            Self::Role { .. } => "ROLE_NEEDED",
            Self::NotForAll { .. } => "NOT_FOR_ALL_CONNECTORS",
            Self::Connector { .. } => "CONNECTOR_NOT_REACHED",
            Self::Unlisted => "METHOD_UNLISTED",
            Self::TooOften { .. } => "TOO_MANY_CALLS",
        }
    }

    /// Whether the caller presented a secret that matches no token currently known to this node.
    pub fn is_unknown_token(&self) -> bool {
        self.reason() == TOKEN_UNKNOWN
    }

    /// An authentication failure.
    pub(super) fn unauthenticated(reason: &'static str, why: impl Into<String>) -> Self {
        Self::Unknown { reason, why: why.into() }
    }
}
