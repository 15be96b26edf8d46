//! What a node provides to a task: its identity, and the files and hosts that it may use.

use std::{
    io::ErrorKind,
    net::SocketAddr,
    path::{Component, Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;

use crate::TaskError;

/// The identity and environment of one task.
#[derive(Clone)]
pub struct TaskContext {
    pub connector: String,
    /// The task's number, from 0.
    pub index: u32,
    /// The number of tasks of the connector.
    pub count: u32,
    /// The id of the Twinfeed cluster. Epochs of different clusters cannot be compared.
    pub cluster: String,
    /// Higher than that of every earlier owner of this task's work, except for an earlier run on the same node.
    pub epoch: u64,
    pub files: AllowedPaths,
    pub host: Arc<dyn Host>,
}

/// The node's services that are subject to its policies.
#[async_trait]
pub trait Host: Send + Sync {
    /// Returns the addresses of a server that the address policy allows. Connect only to these: a second lookup could differ.
    async fn resolve(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, TaskError>;

    /// Reads a certificate or key file from the node's directory for secrets.
    async fn read_secret_file(&self, path: &str) -> Result<Vec<u8>, TaskError>;
}

/// The files that connectors may read and write.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AllowedPaths {
    /// Directories, with everything below them, or single files.
    pub allowed: Vec<PathBuf>,
    /// Exceptions, such as the node's data directory.
    pub denied: Vec<PathBuf>,
}

impl AllowedPaths {
    /// Returns the path without symbolic links, if it is allowed. The file need not exist. Blocks.
    ///
    /// # Errors
    /// [`TaskError::Blocked`] if it is not allowed, or cannot be examined.
    pub fn check(&self, path: &Path) -> Result<PathBuf, TaskError> {
        let shown = path.display();
        let real = real_path(path).map_err(|error| TaskError::Blocked(format!("cannot examine {shown}: {error}")))?;
        let is_below =
            |roots: &[PathBuf]| roots.iter().any(|root| real_path(root).is_ok_and(|it| real.starts_with(it)));
        if is_below(&self.denied) {
            return Err(TaskError::Blocked(format!(
                "{shown} belongs to the node's own data or secrets; use another file"
            )));
        }
        if !is_below(&self.allowed) {
            let text =
                format!("{shown} is not below a directory in files.allow; add its directory to that key in node.toml");
            return Err(TaskError::Blocked(text));
        }
        Ok(real)
    }
}

/// Resolves the part of a path that exists, and appends the rest.
fn real_path(path: &Path) -> std::io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    match path.canonicalize() {
        // A link to a missing file is refused: creating the file would follow it.
        Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => {
            match (path.parent(), path.components().next_back()) {
                (Some(parent), Some(Component::Normal(name))) => Ok(real_path(parent)?.join(name)),
                _ => Err(error),
            }
        }
        resolved => resolved,
    }
}
