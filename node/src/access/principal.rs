//! An authenticated caller and its permissions.

use super::{
    denial::Denial,
    methods::{Method, Needs},
};
use crate::model::access::{Pattern, Role};

/// How a caller was authenticated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KnownBy {
    /// Not at all: authentication is off.
    Nothing,
    /// The token in the node's own configuration.
    RootToken,
    Token,
    Certificate,
    /// A token signed by an OpenID Connect provider.
    Issuer,
}

impl KnownBy {
    /// The name used in output and logs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Nothing => "nothing",
            Self::RootToken => "root token",
            Self::Token => "token",
            Self::Certificate => "certificate",
            Self::Issuer => "issuer",
        }
    }
}

/// The identity and permissions of a caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    pub name: String,
    pub role: Role,
    /// The connectors to which the role applies.
    pub connectors: Pattern,
    pub known_by: KnownBy,
}

impl Principal {
    /// The principal of every caller when authentication is off.
    pub fn anybody() -> Self {
        Self {
            name: "anybody".to_owned(),
            role: Role::Admin,
            connectors: Pattern::default(),
            known_by: KnownBy::Nothing,
        }
    }

    /// Checks that the caller may call this method.
    ///
    /// # Errors
    /// The permission that the caller lacks.
    pub fn may_call(&self, method: &Method) -> Result<(), Denial> {
        let (needed, for_all) = match method.needs {
            Needs::Nothing => return Ok(()),
            Needs::Role(role) => (role, false),
            Needs::RoleForAll(role) => (role, true),
        };
        if self.role < needed {
            return Err(Denial::Role { name: self.name.clone(), has: self.role, needed, action: method.name() });
        }
        if for_all && !self.connectors.is_everything() {
            let (name, connectors) = (self.name.clone(), self.connectors.clone());
            return Err(Denial::NotForAll { name, connectors, action: method.name() });
        }
        Ok(())
    }

    /// Whether the caller may access this connector. This is the only place that decides it.
    pub fn reaches(&self, connector: &str) -> bool {
        self.connectors.fits(connector)
    }

    /// Checks that the caller may access a connector named in a request.
    ///
    /// # Errors
    /// When the name does not match the caller's pattern, whether or not the connector exists.
    pub fn may_reach(&self, connector: &str) -> Result<(), Denial> {
        if self.reaches(connector) {
            return Ok(());
        }
        let (name, connectors) = (self.name.clone(), self.connectors.clone());
        Err(Denial::Connector { name, connectors, connector: connector.to_owned() })
    }
}
