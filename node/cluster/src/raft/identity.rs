//! This node's identity: a random id that lasts as long as its disk, its configured name, and its cluster.
//!
//! Kept in `<data_dir>/identity.json`; the data directory is locked so that no second process can act under the same id.
//! Other modules read the identity through the handle; only this module writes the file.

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io,
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use twinfeed_model::ids::{ClusterId, NodeId};

use super::{durable_file, error::Error, lock_wait::wait_for_lock};

const VERSION: u32 = 1;
pub(super) const FILE: &str = "identity.json";

/// A node's stored identity. Persisted: never rename a field, and give new ones a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Identity {
    pub(super) version: u32,
    pub(super) node_id: NodeId,
    pub(super) name: String,
    /// Empty until the node belongs to a cluster; changed only by a recovery (see `lineage`).
    pub(super) cluster_id: ClusterId,
    pub(super) cluster_name: String,
    /// This node generated the cluster id and may initialise Raft with it; all others only join.
    pub(super) founder: bool,
    /// The log store exists. From then on a missing store means data loss, not a first start.
    pub(super) log_created: bool,
    /// A recovery has begun, and may not have written its snapshot yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) recovering: bool,
    /// The cluster that was recovered without this node; empty if none is known.
    #[serde(default, skip_serializing_if = "is_empty")]
    pub(super) superseded_by: ClusterId,
}

fn is_empty(id: &ClusterId) -> bool {
    id.0.is_empty()
}

/// The part of the file that every version has.
#[derive(Deserialize)]
struct Versioned {
    version: u32,
}

/// Returns the name of the cluster that a data directory belongs to, if it can be read. Blocks.
pub fn stored_cluster_name(data_dir: &Path) -> Option<String> {
    let identity: Identity = serde_json::from_slice(&fs::read(data_dir.join(FILE)).ok()?).ok()?;
    Some(identity.cluster_name)
}

/// The identity file, its lock, and its current content.
pub(super) struct IdentityStore {
    path: PathBuf,
    /// Held until `release`.
    lock: Mutex<Option<File>>,
    content: watch::Sender<Identity>,
}

impl IdentityStore {
    /// Locks the data directory and reads the identity, or creates one with a new random id. Blocks.
    ///
    /// # Errors
    /// [`Error::Refused`] when another process holds the directory or when it belongs to another node or cluster name;
    /// [`Error::Damaged`] when stored Raft data has lost its identity.
    pub(super) fn open(data_dir: &Path, name: &str, cluster_name: &str) -> Result<Self, Error> {
        let io = |source| Error::Io { path: data_dir.to_owned(), source };
        DirBuilder::new().recursive(true).mode(0o700).create(data_dir).map_err(io)?;
        let lock = lock(data_dir)?;
        let path = data_dir.join(FILE);
        let identity = match durable_file::read(&path).map_err(io)? {
            Some(bytes) => parse(&bytes, &path, name)?,
            None => {
                let directory = fs::canonicalize(data_dir).map_err(io)?;
                durable_file::sync_directory(directory.parent().unwrap_or(&directory)).map_err(io)?;
                first_start(data_dir, name, cluster_name)?
            }
        };
        if identity.name != name {
            return Err(Error::refused(format!(
                "{} belongs to node `{}`, but this node is configured as `{name}`: correct `name`, or use another data \
                 directory",
                data_dir.display(),
                identity.name
            )));
        }
        if identity.cluster_name != cluster_name {
            return Err(Error::refused(format!(
                "{} belongs to cluster `{}`, but this node is configured for `{cluster_name}`: correct `cluster.name`, \
                 or use another data directory",
                data_dir.display(),
                identity.cluster_name
            )));
        }
        let store = Self { path, lock: Mutex::new(Some(lock)), content: watch::Sender::new(identity) };
        store.save(|_| {})?;
        Ok(store)
    }

    /// Returns the current identity.
    pub(super) fn get(&self) -> Identity {
        self.content.borrow().clone()
    }

    /// Records that the log store exists. Blocks for one fsync.
    pub(super) fn mark_log_created(&self) -> Result<(), Error> {
        self.save(|identity| identity.log_created = true)
    }

    /// Durably records the cluster that this node belongs to. Adopting the same cluster again changes nothing.
    /// Blocks for one fsync, at most once in a node's lifetime.
    ///
    /// # Errors
    /// [`Error::Refused`] when it belongs to another cluster already.
    pub(super) fn adopt(&self, cluster_id: &ClusterId, founder: bool) -> Result<(), Error> {
        let present = self.get().cluster_id;
        if present == *cluster_id {
            return Ok(());
        }
        if !present.0.is_empty() || cluster_id.0.is_empty() {
            return Err(Error::refused(format!("this node belongs to cluster {present} and cannot join {cluster_id}")));
        }
        self.save(|identity| {
            identity.cluster_id = cluster_id.clone();
            identity.founder = founder;
        })
    }

    /// Durably moves this node to the recovered cluster. It may not run until [`IdentityStore::end_recovery`].
    pub(super) fn begin_recovery(&self, recovered: ClusterId) -> Result<(), Error> {
        self.save(|identity| {
            identity.cluster_id = recovered;
            identity.recovering = true;
            identity.superseded_by = ClusterId::default();
        })
    }

    pub(super) fn end_recovery(&self) -> Result<(), Error> {
        self.save(|identity| identity.recovering = false)
    }

    /// Durably records that the cluster was recovered without this node, which may then not run again.
    pub(super) fn mark_superseded(&self, by: ClusterId) -> Result<(), Error> {
        self.save(|identity| identity.superseded_by = by)
    }

    /// Checks that no recovery forbids this node to run.
    ///
    /// # Errors
    /// [`Error::Refused`], with the remedy.
    pub(super) fn check_may_run(&self) -> Result<(), Error> {
        let me = self.get();
        let data_dir = self.path.parent().unwrap_or(&self.path).display();
        if me.recovering {
            let why = format!("the recovery of {data_dir} was interrupted: run `twinfeed recover` again");
            return Err(Error::refused(why));
        }
        if !me.superseded_by.0.is_empty() {
            return Err(Error::refused(format!(
                "the cluster was recovered without this node, whose data is obsolete: move {data_dir} away and start \
                 the node again, so that it joins as a new member"
            )));
        }
        Ok(())
    }

    /// Lets another process take the data directory; the last step of a shutdown.
    pub(super) fn release(&self) {
        self.lock.lock().unwrap_or_else(PoisonError::into_inner).take();
    }

    fn save(&self, change: impl FnOnce(&mut Identity)) -> Result<(), Error> {
        // The lock serialises concurrent changes, so that two never start from the same old content.
        let _held = self.lock.lock().unwrap_or_else(PoisonError::into_inner);
        let mut next = self.get();
        change(&mut next);
        let json = serde_json::to_vec_pretty(&next).expect("plain strings and numbers always encode");
        durable_file::replace(&self.path, &[&json]).map_err(|source| Error::Io { path: self.path.clone(), source })?;
        self.content.send_replace(next);
        Ok(())
    }
}

fn lock(data_dir: &Path) -> Result<File, Error> {
    let path = data_dir.join("lock");
    let open = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&path);
    let file = open.map_err(|source| Error::Io { path: path.clone(), source })?;
    let take = || flock(&file, FlockOperation::NonBlockingLockExclusive);
    match wait_for_lock(take, |result| *result == Err(rustix::io::Errno::WOULDBLOCK)) {
        Ok(()) => Ok(file),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(Error::refused(format!(
            "{} is in use by another process: stop it, or give this node its own data directory",
            data_dir.display()
        ))),
        Err(errno) => Err(Error::Io { path, source: io::Error::from(errno) }),
    }
}

fn parse(bytes: &[u8], path: &Path, name: &str) -> Result<Identity, Error> {
    let damaged = |why: String| Error::Damaged { path: path.to_owned(), node: name.to_owned(), why };
    let Versioned { version } = serde_json::from_slice(bytes).map_err(|e| damaged(e.to_string()))?;
    if version > VERSION {
        let why = format!("{} has version {version}, but this binary supports up to {VERSION}", path.display());
        return Err(Error::refused(format!("{why}: upgrade the binary")));
    }
    serde_json::from_slice(bytes).map_err(|e| damaged(e.to_string()))
}

fn first_start(data_dir: &Path, name: &str, cluster_name: &str) -> Result<Identity, Error> {
    let raft_dir = data_dir.join("raft");
    let exists = fs::exists(&raft_dir).map_err(|source| Error::Io { path: raft_dir.clone(), source })?;
    if exists {
        // With a new id over an old log, this node would vote a second time in terms it has voted in.
        let why = format!("{FILE} is missing from the data directory");
        return Err(Error::Damaged { path: raft_dir, node: name.to_owned(), why });
    }
    Ok(Identity {
        version: VERSION,
        node_id: rand::random_range(1..=u64::MAX),
        name: name.to_owned(),
        cluster_id: ClusterId::default(),
        cluster_name: cluster_name.to_owned(),
        founder: false,
        log_created: false,
        recovering: false,
        superseded_by: ClusterId::default(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Persisted: a node that cannot read its identity has in effect lost its disk.
    #[test]
    fn version_1_is_golden() {
        let identity = Identity {
            version: VERSION,
            node_id: 7,
            name: "n1".to_owned(),
            cluster_id: ClusterId("id".to_owned()),
            cluster_name: "c".to_owned(),
            founder: true,
            log_created: true,
            recovering: false,
            superseded_by: ClusterId::default(),
        };
        let golden = r#"{"version":1,"node_id":7,"name":"n1","cluster_id":"id","cluster_name":"c","founder":true,"log_created":true}"#;
        assert_eq!(serde_json::to_string(&identity).expect("plain data"), golden);
        assert_eq!(parse(golden.as_bytes(), Path::new("identity.json"), "n1").expect("read"), identity);
        let marked = Identity { recovering: true, superseded_by: ClusterId("id+9.8".to_owned()), ..identity };
        let golden = golden.replace('}', r#","recovering":true,"superseded_by":"id+9.8"}"#);
        assert_eq!(serde_json::to_string(&marked).expect("plain data"), golden);
        assert_eq!(parse(golden.as_bytes(), Path::new("identity.json"), "n1").expect("read"), marked);
    }

    #[test]
    fn a_later_version_is_refused_and_not_reported_as_damaged() {
        let error = parse(br#"{"version":2,"other":"fields"}"#, Path::new("identity.json"), "n1").expect_err("later");
        assert!(matches!(&error, Error::Refused { why } if why.ends_with("upgrade the binary")), "{error}");
    }
}
