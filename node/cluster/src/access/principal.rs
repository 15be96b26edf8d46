//! An authenticated caller and its permissions.

use twinfeed_model::access::{AccessRole, Pattern};

use super::{
    denial::Denial,
    methods::{AdminMethod, RequiredPermission},
};

/// How a caller was authenticated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuthMethod {
    /// Not at all: authentication is off.
    Nothing,
    /// The token in the node's own configuration.
    RootToken,
    Token,
    Certificate,
    /// A token signed by an OpenID Connect provider.
    Issuer,
}

impl AuthMethod {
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
    pub role: AccessRole,
    /// The connectors to which the role applies.
    pub connectors: Pattern,
    pub known_by: AuthMethod,
}

impl Principal {
    /// The principal of every caller when authentication is off.
    pub fn anonymous() -> Self {
        Self {
            name: "anybody".to_owned(),
            role: AccessRole::Admin,
            connectors: Pattern::default(),
            known_by: AuthMethod::Nothing,
        }
    }

    /// Checks that the caller may call this method.
    ///
    /// # Errors
    /// The permission that the caller lacks.
    pub fn check_call(&self, method: &AdminMethod) -> Result<(), Denial> {
        let (needed, for_all) = match method.needs {
            RequiredPermission::Nothing => return Ok(()),
            RequiredPermission::Role(role) => (role, false),
            RequiredPermission::RoleForAll(role) => (role, true),
        };
        if self.role < needed {
            return Err(Denial::Role { name: self.name.clone(), has: self.role, needed, action: method.name() });
        }
        if for_all && !self.connectors.is_everything() {
            let name = self.name.clone();
            let connectors = self.connectors.clone();
            return Err(Denial::NotForAll { name, connectors, action: method.name() });
        }
        Ok(())
    }

    /// Whether the caller may access this connector. This is the only place that decides it.
    pub fn can_access(&self, connector: &str) -> bool {
        self.connectors.matches(connector)
    }

    /// Checks that the caller may access a connector named in a request.
    ///
    /// # Errors
    /// When the name does not match the caller's pattern, whether or not the connector exists.
    pub fn check_access(&self, connector: &str) -> Result<(), Denial> {
        if self.can_access(connector) {
            return Ok(());
        }
        let name = self.name.clone();
        let connectors = self.connectors.clone();
        Err(Denial::Connector { name, connectors, connector: connector.to_owned() })
    }
}
