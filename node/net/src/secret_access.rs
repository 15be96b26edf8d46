//! Decides which secrets a connector may read: never one that the node itself uses, and one that the operator has
//! limited to certain connectors only if it is among them.
//!
//! The node's secrets are recognised by their content, so a link, a copy or another variable does not give access.

use std::{
    path::{Path, PathBuf},
    str::FromStr,
    sync::Arc,
};

use tokio::fs::canonicalize;
use twinfeed_model::{access::Pattern, secret::Secret};

use super::secret_file::{self, FILE_BYTES_MAX};

/// A shorter secret of the node is recognised only as a whole value, because other values may contain it by chance.
const EMBEDDED_BYTES_MIN: usize = 8;

/// Why a connector may not read a secret. The text is the rest of a sentence that begins with the reference.
#[derive(Debug, thiserror::Error)]
pub(super) enum AccessDenied {
    #[error("is in the node's data directory, which no connector may read")]
    InDataDirectory,
    #[error("is limited by secrets.scopes to the connectors {}", connectors.join(", "))]
    OutOfScope { connectors: Vec<String> },
    #[error("holds a secret that the node itself uses; give the connector a secret of its own")]
    UsedByTheNode,
}

/// The secrets that the node itself uses.
#[derive(Debug, Clone, Default)]
pub struct NodeSecrets {
    pub values: Vec<Secret>,
    /// Files that are secret as a whole, such as a private key.
    pub files: Vec<PathBuf>,
    /// Properties files, each with its secret key. Connectors may read the other keys.
    pub properties: Vec<(PathBuf, String)>,
}

/// The content of [`NodeSecrets`] at one moment. No `Debug`: it is secret.
#[derive(Clone, Default)]
struct Contents {
    values: Vec<Vec<u8>>,
    properties_files: Vec<Vec<u8>>,
}

impl NodeSecrets {
    /// Adds the current content to `contents`. A file that the node cannot read is not readable by a connector either.
    async fn read_into(&self, contents: &mut Contents) {
        let read = async |path: &Path| secret_file::read(&canonicalize(path).await.ok()?, FILE_BYTES_MAX).await.ok();
        contents.values.extend(self.values.iter().map(|value| value.expose().as_bytes().to_vec()));
        for path in &self.files {
            contents.values.extend(read(path).await);
        }
        for (path, key) in &self.properties {
            let Some(bytes) = read(path).await else { continue };
            let properties = twinfeed_properties::read(&String::from_utf8_lossy(&bytes));
            contents.values.extend(properties.ok().and_then(|mut all| all.remove(key)).map(String::into_bytes));
            contents.properties_files.push(bytes);
        }
    }
}

impl Contents {
    fn is_revealed_by(&self, value: &[u8]) -> bool {
        let value = value.trim_ascii();
        let secrets = self.values.iter().chain(&self.properties_files).map(|secret| secret.trim_ascii());
        secrets.filter(|secret| !secret.is_empty()).any(|secret| {
            value == secret
                || (secret.len() >= EMBEDDED_BYTES_MIN && value.windows(secret.len()).any(|part| part == secret))
        })
    }

    fn is_wholly_secret(&self, file: &[u8]) -> bool {
        self.values.iter().any(|secret| secret.trim_ascii() == file.trim_ascii())
    }
}

/// One rule of `secrets.scopes`: only these connectors may read these secrets.
#[derive(Debug, Clone)]
pub struct SecretScope {
    secrets: ScopedSecrets,
    connectors: Pattern,
}

#[derive(Debug, Clone)]
enum ScopedSecrets {
    Variables(Pattern),
    /// A file, or a directory with everything below it.
    Path(PathBuf),
}

impl FromStr for SecretScope {
    type Err = String;

    fn from_str(rule: &str) -> Result<Self, String> {
        let is_variable = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '_' | '*');
        let (secrets, connectors) = rule.split_once('=').map_or(("", ""), |(left, right)| (left.trim(), right.trim()));
        let secrets = if secrets.is_empty() || connectors.is_empty() {
            return Err(format!("`{rule}` is not a rule such as /etc/twinfeed/secrets/team-a=team-a-*"));
        } else if secrets.starts_with('/') && !secrets.contains(['*', ':']) {
            ScopedSecrets::Path(secrets.into())
        } else if secrets.chars().all(is_variable) {
            ScopedSecrets::Variables(Pattern::new(secrets))
        } else {
            return Err(format!("`{secrets}` is neither a variable's name nor an absolute path without `*` and `:`"));
        };
        Ok(Self { secrets, connectors: Pattern::new(connectors) })
    }
}

#[derive(Default)]
struct Rules {
    own: NodeSecrets,
    /// The node keeps using what it read at startup, even after a file has changed.
    at_startup: Contents,
    data_dir: Option<PathBuf>,
    scopes: Vec<SecretScope>,
}

/// The rules of a node, and the connector to which they are applied. The default allows everything.
///
/// Errors are worded as the rest of a sentence that begins with the reference.
#[derive(Clone, Default)]
pub struct SecretAccess {
    rules: Arc<Rules>,
    /// Without a connector, no scoped secret is readable.
    connector: Option<Arc<str>>,
}

impl std::fmt::Debug for SecretAccess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SecretAccess").field("connector", &self.connector).finish_non_exhaustive()
    }
}

impl SecretAccess {
    /// Reads the node's secrets as they are at startup.
    pub async fn new(own: NodeSecrets, data_dir: PathBuf, scopes: Vec<SecretScope>) -> Self {
        let mut at_startup = Contents::default();
        own.read_into(&mut at_startup).await;
        Self { rules: Arc::new(Rules { own, at_startup, data_dir: Some(data_dir), scopes }), connector: None }
    }

    pub fn for_connector(&self, name: &str) -> Self {
        Self { rules: Arc::clone(&self.rules), connector: Some(name.into()) }
    }

    pub(super) fn check_variable(&self, name: &str) -> Result<(), AccessDenied> {
        let covers = |scope: &&SecretScope| matches!(&scope.secrets, ScopedSecrets::Variables(it) if it.matches(name));
        self.check_scopes(&self.rules.scopes.iter().filter(covers).collect::<Vec<_>>())
    }

    /// `real` has no symbolic links.
    pub(super) async fn check_path(&self, real: &Path) -> Result<(), AccessDenied> {
        let is_below = async |root: &Path| canonicalize(root).await.is_ok_and(|root| real.starts_with(root));
        if let Some(data_dir) = &self.rules.data_dir
            && is_below(data_dir).await
        {
            return Err(AccessDenied::InDataDirectory);
        }
        let mut covering = Vec::new();
        for scope in &self.rules.scopes {
            if let ScopedSecrets::Path(root) = &scope.secrets
                && is_below(root).await
            {
                covering.push(scope);
            }
        }
        self.check_scopes(&covering)
    }

    fn check_scopes(&self, covering: &[&SecretScope]) -> Result<(), AccessDenied> {
        let admits = |scope: &&SecretScope| self.connector.as_ref().is_some_and(|name| scope.connectors.matches(name));
        if covering.is_empty() || covering.iter().any(admits) {
            return Ok(());
        }
        let connectors = covering.iter().map(|scope| scope.connectors.as_str().to_owned()).collect();
        Err(AccessDenied::OutOfScope { connectors })
    }

    /// Checks a value that has been read. `properties_file` is the content of the file if the value is one key of it.
    pub(super) async fn check_value(&self, value: &[u8], properties_file: Option<&[u8]>) -> Result<(), AccessDenied> {
        let mut contents = self.rules.at_startup.clone();
        self.rules.own.read_into(&mut contents).await;
        if contents.is_revealed_by(value) || properties_file.is_some_and(|file| contents.is_wholly_secret(file)) {
            return Err(AccessDenied::UsedByTheNode);
        }
        Ok(())
    }
}
