//! The Raft options of one node. `config` fills them; nothing here reads files or the environment.

use std::path::PathBuf;

use twinfeed_model::ids::Epoch;
use twinfeed_wire::Protection;

use super::{error::Error, seal::Seal};

/// Options of one node.
#[derive(Debug, Clone)]
pub struct Options {
    /// Directory of the identity, the log and the snapshot; created with mode 0700.
    pub data_dir: PathBuf,
    /// The node's name; unique in the cluster, and stored in the data directory.
    pub name: String,
    /// Failure domain; empty when unknown.
    pub zone: String,
    /// host:port at which other nodes reach this node's internal listener.
    pub internal_address: String,
    /// host:port of the admin listener, for operators.
    pub admin_address: String,
    /// Name and internal address of the nodes that bootstrap the cluster together, the same list on each of them.
    /// Empty: this node alone is the cluster.
    pub initial_members: Vec<(String, String)>,
    /// The cluster's name; a node with another name is refused.
    pub cluster_name: String,
    /// Every epoch is above this floor. A value above the cluster's floor raises it; a lower one changes nothing.
    pub epoch_floor: Epoch,
    /// Interval of the leader's heartbeats in milliseconds. Default 80.
    pub heartbeat_ms: u64,
    /// Bounds of the election timeout in milliseconds. Default 240..260. A lost leader is replaced within about the
    /// upper bound (its lease) plus this node's own timeout.
    pub election_ms: (u64, u64),
    /// Timeout of a proposal, including elections and forwarding, in milliseconds. Default 5,000.
    pub propose_timeout_ms: u64,
    /// Timeout of a linearizable read, in milliseconds. Default 3,000.
    pub read_timeout_ms: u64,
    /// Log entries after which a snapshot is taken. Default 2,000.
    pub snapshot_entries: u64,
    /// Maximum size of a message between nodes in bytes, both ways. Default 16 MiB.
    pub message_bytes_max: usize,
    /// Encrypts the log and the snapshot. Default: unencrypted, and readable only by the node's user.
    pub seal: Seal,
    /// TLS settings for calls to and from other nodes. Default: plaintext.
    pub protection: Protection,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            data_dir: PathBuf::new(),
            name: String::new(),
            zone: String::new(),
            internal_address: String::new(),
            admin_address: String::new(),
            initial_members: Vec::new(),
            cluster_name: "twinfeed".to_owned(),
            epoch_floor: Epoch::default(),
            heartbeat_ms: 80,
            election_ms: (240, 260),
            propose_timeout_ms: 5_000,
            read_timeout_ms: 3_000,
            snapshot_entries: 2_000,
            message_bytes_max: 16 * 1024 * 1024,
            seal: Seal::default(),
            protection: Protection::Off,
        }
    }
}

/// Bytes of a snapshot per message. As JSON numbers they grow up to fourfold, which a link of 0.5 Mbit/s still
/// delivers within the timeout.
const SNAPSHOT_CHUNK_BYTES: u64 = 128 * 1024;
/// Timeout of one snapshot message, in milliseconds: the last one includes an fsync of the whole state.
const SNAPSHOT_CHUNK_TIMEOUT_MS: u64 = 10_000;

impl Options {
    /// Returns the initial members in the form that nodes compare: sorted, "name=address" joined by commas.
    pub(super) fn member_list(&self) -> String {
        let mut members: Vec<_> =
            self.initial_members.iter().map(|(name, address)| format!("{name}={address}")).collect();
        members.sort();
        members.join(",")
    }

    pub(super) fn openraft_config(&self) -> Result<openraft::Config, Error> {
        let config = openraft::Config {
            cluster_name: self.cluster_name.clone(),
            heartbeat_interval: self.heartbeat_ms,
            election_timeout_min: self.election_ms.0,
            election_timeout_max: self.election_ms.1,
            install_snapshot_timeout: SNAPSHOT_CHUNK_TIMEOUT_MS,
            snapshot_max_chunk_size: SNAPSHOT_CHUNK_BYTES,
            snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(self.snapshot_entries),
            replication_lag_threshold: self.snapshot_entries.saturating_mul(2),
            max_in_snapshot_log_to_keep: self.snapshot_entries / 2,
            // See `pre_vote`.
            enable_elect: false,
            ..openraft::Config::default()
        };
        config.validate().map_err(|e| Error::refused(format!("the raft timeouts are inconsistent: {e}")))
    }
}
