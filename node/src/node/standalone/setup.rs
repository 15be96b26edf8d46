//! Makes the connectors of a standalone node equal to its files, before any of them runs.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
    time::Duration,
};

use twinfeed_cluster::access::Principal;
use twinfeed_model::{classes::task_class, connector::TargetState};

use super::{files::Definition, java_offsets};
use crate::admin::{Admin, Caller, ChangeOptions, Error, KAFKA_UNAVAILABLE, Update};

const RETRY_INTERVAL: Duration = Duration::from_millis(50);
const KAFKA_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The directory, within the node's, that has a file for each connector whose offsets were taken over from Kafka Connect.
const IMPORTED: &str = "imported-offsets";

/// Why a standalone node cannot run its connectors, and must stop.
#[derive(Debug, thiserror::Error)]
pub(in crate::node) enum SetupError {
    #[error(transparent)]
    State(Error),
    #[error("cannot set up connector {name}: {error}")]
    Connector { name: String, error: Error },
    #[error("cannot take the offsets of {name} from `{}`: {why}; move that file away to start without them", file.display())]
    Offsets { name: String, file: PathBuf, why: String },
    #[error("cannot write `{}`: {error}", file.display())]
    Marker { file: PathBuf, error: std::io::Error },
}

/// What a standalone node runs.
pub(in crate::node) struct Setup {
    pub(super) connectors: Vec<Definition>,
    /// The offsets file of the Kafka Connect worker that this node replaces. It is only read.
    pub(super) connect_offsets: Option<PathBuf>,
}

impl Setup {
    /// Like Kafka Connect, forgets the connectors that have no file. Their offsets are kept.
    pub(in crate::node) async fn apply(&self, admin: &Admin, data_dir: &Path) -> Result<(), SetupError> {
        let caller = &Caller::new(Principal::anonymous(), false);
        let failed = |name: &str, error: Error| SetupError::Connector { name: name.to_owned(), error };
        let stored = retry(|| admin.confirmed_snapshot()).await.map_err(SetupError::State)?.state;
        for (name, stored) in stored.connectors() {
            let is_kept = |it: &Definition| {
                it.name == *name && task_class(&it.config).is_some() == task_class(&stored.config).is_some()
            };
            if !self.connectors.iter().any(is_kept) {
                tracing::warn!(connector = %name, "the connector is not among the files, and is removed");
                retry(|| admin.delete(caller, name, ChangeOptions::default())).await.map_err(|it| failed(name, it))?;
            }
        }
        for Definition { name, config, target } in &self.connectors {
            let update = Update { name, config, mask: &[], allow_missing: true };
            let saved = retry(|| admin.update(caller, update, ChangeOptions::default())).await;
            for warning in saved.map_err(|error| failed(name, error))?.warnings {
                tracing::warn!(connector = %name, "{warning}");
            }
            if task_class(config).is_some_and(|class| class.direction == twinfeed_connectors::Direction::Source) {
                self.import_offsets(admin, caller, name, data_dir).await?;
            }
            retry(|| admin.set_target(caller, name, *target, "")).await.map_err(|error| failed(name, error))?;
        }
        Ok(())
    }

    /// Continues a source where Kafka Connect has stopped, the first time that it runs here.
    async fn import_offsets(
        &self,
        admin: &Admin,
        caller: &Caller,
        name: &str,
        data_dir: &Path,
    ) -> Result<(), SetupError> {
        let marker = data_dir.join(IMPORTED).join(format!("{:016x}", xxhash_rust::xxh3::xxh3_64(name.as_bytes())));
        let Some(file) = self.connect_offsets.as_ref().filter(|_| !marker.exists()) else { return Ok(()) };
        let failed = |why: &dyn std::fmt::Display| SetupError::Offsets {
            name: name.to_owned(),
            file: file.clone(),
            why: why.to_string(),
        };
        let bytes = match tokio::fs::read(file).await {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            read => read.map_err(|error| failed(&error))?,
        };
        let mut all = java_offsets::parse(&bytes).ok_or_else(|| failed(&"it is not Kafka Connect's offsets file"))?;
        if let Some(offsets) = all.remove(name) {
            retry(|| admin.set_target(caller, name, TargetState::Stopped, "")).await.map_err(|error| failed(&error))?;
            retry(|| admin.alter_offsets(caller, name, Some(offsets.clone()))).await.map_err(|error| failed(&error))?;
            tracing::info!(connector = %name, partitions = offsets.len(), "continuing from Kafka Connect's offsets");
        }
        create_durably(&marker).map_err(|error| SetupError::Marker { file: marker, error })
    }
}

fn create_durably(file: &Path) -> std::io::Result<()> {
    file.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    std::fs::write(file, "")?;
    file.ancestors().take(3).try_for_each(|path| std::fs::File::open(path)?.sync_all())
}

/// Repeats a request while the node has not elected itself yet, or Kafka is away.
async fn retry<T, F: Future<Output = Result<T, Error>>>(mut request: impl FnMut() -> F) -> Result<T, Error> {
    loop {
        match request().await {
            Err(Error::Unavailable { reason: KAFKA_UNAVAILABLE, text }) => {
                tracing::warn!("no connector runs yet: {text}");
                tokio::time::sleep(KAFKA_RETRY_INTERVAL).await;
            }
            Err(Error::Unavailable { .. }) => tokio::time::sleep(RETRY_INTERVAL).await,
            result => return result,
        }
    }
}
