//! Opens the stores of a data directory: the identity, the snapshot and the log.

use std::{fs, path::Path, sync::Arc};

use tokio::sync::watch;

use super::{
    error::Error,
    identity::IdentityStore,
    log_store::{Closed, Expected, LogStore},
    options::Options,
    state_machine::StateMachine,
};
use crate::control::State;

/// The stores that are opened before Raft can start.
pub(super) struct Stores {
    pub(super) identity: IdentityStore,
    pub(super) log: LogStore,
    pub(super) closed: Closed,
    pub(super) machine: StateMachine,
}

impl Stores {
    /// Locks the data directory, opens its stores or creates them, and publishes the snapshot's state. Blocks.
    pub(super) fn open(options: &Options, published: watch::Sender<Arc<State>>) -> Result<Self, Error> {
        let identity = IdentityStore::open(&options.data_dir, &options.name, &options.cluster_name)?;
        let me = identity.get();
        let raft_dir = options.data_dir.join("raft");
        if !me.log_created {
            start_empty(&raft_dir).map_err(|source| Error::Io { path: raft_dir.clone(), source })?;
        }
        // Before the log, whose newer entries an older binary could not decode and would report as damage.
        let machine = StateMachine::open(&raft_dir.join("snapshot"), &me.name, options.seal.clone(), published)?;
        let node_id = me.node_id;
        let node_name = me.name.clone();
        let exists = me.log_created;
        let expected = Expected { node_id, node_name, exists, seal: options.seal.clone() };
        let (log, closed) = LogStore::open(&raft_dir.join("log"), &expected)?;
        if !me.log_created {
            identity.mark_log_created()?;
        }
        Ok(Self { identity, log, closed, machine })
    }
}

/// An interrupted first start may have left a partial log; nothing in it was ever acknowledged.
fn start_empty(raft_dir: &Path) -> std::io::Result<()> {
    match fs::remove_dir_all(raft_dir) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => return Err(e),
        Ok(()) | Err(_) => {}
    }
    fs::create_dir_all(raft_dir.join("log"))?;
    super::durable_file::sync_directory(raft_dir.parent().unwrap_or(raft_dir))
}
