//! The replicated state of a cluster and the one function that changes it.
//!
//! `raft` feeds it every committed log entry in order; `apply` is total and deterministic, so all replicas hold equal
//! states. A command that does not fit is an [`Outcome`], never an error and never a panic.

mod assignments;
mod connectors;
mod format_0;
mod markets;
mod merging;
mod own_writer;
mod restore;
mod schemas;
mod sharing;
mod tasks;

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use twinfeed_model::{
    access::Token,
    command::{Command, Outcome, Proposal},
    connector::{Config, Connector, NodeRecord, Writer},
    ids::{ClusterId, Epoch, NodeId, WriterId},
    market::Market,
    task::TaskSet,
    version::{SUPPORTED_VERSIONS, SupportedVersions, UnsupportedVersion},
};

use self::assignments::without_node;
pub use self::{merging::WriterMerge, tasks::Task};
use super::{
    limits::{EPOCH_FLOOR_MAX, NAME_BYTES_MAX, NODES_MAX, REMOVED_NODES_MAX, REQUEST_ID_BYTES_MAX},
    placement_model::Placement,
    requests::Requests,
    tokens::Tokens,
    upgrade,
};

/// The replicated cluster state. Persisted in snapshots as JSON: never rename a field. A new field must either have a
/// default and be omitted while it has that value, or belong to a new cluster version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// Version of this JSON and of all else that members share. An old binary must not drop fields it does not know.
    cluster_version: u32,
    /// The entries so far predate cluster versions: see `format_0`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_format_0: bool,
    cluster_id: ClusterId,
    cluster_name: String,
    epoch_floor: Epoch,
    nodes: BTreeMap<NodeId, NodeRecord>,
    /// Ids of removed nodes with the log index of their removal.
    removed_nodes: BTreeMap<NodeId, u64>,
    /// Shared with earlier states: each entry creates a new state while readers still hold the previous one.
    connectors: BTreeMap<String, Arc<Connector>>,
    writers: BTreeMap<WriterId, Writer>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    tasks: BTreeMap<String, TaskSet>,
    #[serde(default, skip_serializing_if = "Tokens::is_empty")]
    tokens: Tokens,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    schemas: BTreeMap<String, Arc<schemas::StoredSchemas>>,
    /// Empty before cluster version 5.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    markets: BTreeMap<String, Arc<Market>>,
    /// The epoch floor with which this cluster has taken the id of a backup. `None` before cluster version 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    restored_floor: Option<Epoch>,
    requests: Requests,
}

/// An error in decoding a stored state.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    #[error("cluster state cannot be decoded: it is damaged or was written by an incompatible version")]
    Malformed(#[source] serde_json::Error),
    #[error("this binary {0}")]
    Unspoken(UnsupportedVersion),
}

impl Default for State {
    fn default() -> Self {
        Self {
            // Nothing has been agreed yet, and the nodes that bootstrap a cluster run the same release.
            cluster_version: SUPPORTED_VERSIONS.min,
            is_format_0: false,
            cluster_id: ClusterId::default(),
            cluster_name: String::new(),
            epoch_floor: Epoch::default(),
            nodes: BTreeMap::new(),
            removed_nodes: BTreeMap::new(),
            connectors: BTreeMap::new(),
            writers: BTreeMap::new(),
            tasks: BTreeMap::new(),
            tokens: Tokens::default(),
            schemas: BTreeMap::new(),
            markets: BTreeMap::new(),
            restored_floor: None,
            requests: Requests::default(),
        }
    }
}

impl State {
    /// Decodes a state from snapshot bytes.
    ///
    /// # Errors
    /// [`StateError::Unspoken`] for an unsupported version, which is checked first; [`StateError::Malformed`] otherwise.
    pub fn from_json(bytes: &[u8]) -> Result<Self, StateError> {
        #[derive(Deserialize)]
        struct Versioned {
            cluster_version: Option<u32>,
        }
        let found: Versioned = serde_json::from_slice(bytes).map_err(StateError::Malformed)?;
        let Some(version) = found.cluster_version else {
            return serde_json::from_slice::<format_0::Snapshot>(bytes).map(Self::from).map_err(StateError::Malformed);
        };
        SUPPORTED_VERSIONS.check_stored(version).map_err(StateError::Unspoken)?;
        serde_json::from_slice(bytes).map_err(StateError::Malformed)
    }

    /// Encodes the state for a snapshot.
    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("maps with string or integer keys always encode as JSON")
    }

    /// Returns the cluster's id; empty until the first entry of the cluster has been applied.
    pub fn cluster_id(&self) -> &ClusterId {
        &self.cluster_id
    }

    /// Returns the cluster's name.
    pub fn cluster_name(&self) -> &str {
        &self.cluster_name
    }

    /// Returns the cluster version, which covers everything that the members share.
    pub fn cluster_version(&self) -> u32 {
        self.cluster_version
    }

    /// Returns the epoch floor. Every epoch is above it.
    pub fn epoch_floor(&self) -> Epoch {
        self.epoch_floor
    }

    /// Returns the epoch that begins with this log entry. Every epoch must come from here: a cluster that replaces
    /// another starts with a new log, and must not reuse the epochs in its topics.
    pub fn epoch_at(&self, log_index: u64) -> Epoch {
        Epoch(self.epoch_floor.0.saturating_add(log_index))
    }

    /// Returns the members by id.
    pub fn nodes(&self) -> &BTreeMap<NodeId, NodeRecord> {
        &self.nodes
    }

    /// Returns the member of this name.
    pub fn node_named(&self, name: &str) -> Option<&NodeRecord> {
        self.nodes.values().find(|node| node.name == name)
    }

    /// Returns whether this id belongs to a permanently removed member.
    pub fn is_removed(&self, id: NodeId) -> bool {
        self.removed_nodes.contains_key(&id)
    }

    /// Returns whether the cluster has one node, and no node was ever removed from it.
    pub(crate) fn has_only_ever_had_one_node(&self) -> bool {
        self.nodes.len() == 1 && self.removed_nodes.is_empty()
    }

    /// Returns the connectors by name.
    pub fn connectors(&self) -> &BTreeMap<String, Arc<Connector>> {
        &self.connectors
    }

    /// Returns the writers by id.
    pub fn writers(&self) -> &BTreeMap<WriterId, Writer> {
        &self.writers
    }

    /// Returns the tokens by name, including revoked and expired ones. Once one exists, callers must authenticate.
    pub fn tokens(&self) -> &BTreeMap<String, Token> {
        self.tokens.all()
    }

    /// Checks that a command of this version may be proposed: see [`Command::needs`].
    ///
    /// # Errors
    /// The refusal to return to the caller.
    pub fn admits(&self, needs: u32) -> Result<(), Outcome> {
        if needs <= self.cluster_version {
            return Ok(());
        }
        let version = self.cluster_version;
        Err(refused(format!(
            "this needs cluster version {needs}, but the cluster has version {version}: run `wsctl cluster upgrade`"
        )))
    }

    /// Applies one committed command. A request id seen before changes nothing and returns the first outcome; it is refused
    /// when it comes with another command.
    pub fn apply(&mut self, log_index: u64, proposal: &Proposal) -> Outcome {
        if proposal.request_id.len() > REQUEST_ID_BYTES_MAX {
            return refused(format!("request id is longer than {REQUEST_ID_BYTES_MAX} bytes: send a UUID"));
        }
        if let Some(outcome) = self.requests.recall(proposal) {
            return outcome;
        }
        let before = self.members_changed_by(&proposal.command);
        let outcome = self.execute(log_index, proposal.proposed_at_ms, &proposal.command);
        self.follow_members(before, Stamp { log_index, at_ms: proposal.proposed_at_ms });
        if self.is_format_0 {
            self.follow_format_0(log_index, &proposal.command);
        }
        self.requests.remember(proposal, &outcome);
        outcome
    }

    /// Returns what applying a proposal would return if its request has been applied before.
    pub(crate) fn outcome_of(&self, proposal: &Proposal) -> Option<Outcome> {
        self.requests.recall(proposal)
    }

    fn execute(&mut self, log_index: u64, at_ms: u64, command: &Command) -> Outcome {
        let stamp = Stamp { log_index, at_ms };
        match command {
            Command::InitCluster { id, name, version, epoch_floor } => {
                self.init_cluster(log_index, ClusterInit { id, name, version: *version, epoch_floor: *epoch_floor })
            }
            Command::RaiseVersion { to } => match upgrade::raise(self.cluster_version, &self.nodes, *to) {
                Ok(version) => {
                    self.cluster_version = version;
                    Outcome::Done { revision: log_index }
                }
                Err(error) => refused(error.to_string()),
            },
            Command::PutNode { node } => self.put_node(log_index, node),
            Command::RemoveNode { id } => self.remove_node(log_index, *id),
            Command::SetDraining { id, draining } => match self.nodes.get_mut(id) {
                None => no_node(*id),
                Some(node) => {
                    node.draining = *draining;
                    Outcome::Done { revision: log_index }
                }
            },
            Command::CreateConnector { name, config, target } => self.create_connector(name, config, stamp, *target),
            Command::UpdateConnector {
                name,
                config,
                expected_revision,
                rolls_from,
                keeps_lines: keeps_connections,
            } => self.update_connector(name, config, stamp, *expected_revision, *rolls_from, *keeps_connections),
            Command::DeleteConnector { name, expected_revision } => {
                self.delete_connector(log_index, name, *expected_revision)
            }
            Command::SetTarget { name, target } => match self.connectors.get(name) {
                Some(connector) if connector.target == *target => Outcome::Done { revision: connector.revision },
                Some(_) | None => self.reopen_connector(name, stamp, |c| c.target = *target),
            },
            Command::Restart { name, rolls } => self.roll_connector(*rolls, name, stamp, |_| {}),
            Command::TakeUp { name, revision, anew } => self.apply_revision(log_index, name, *revision, *anew),
            Command::NewEpoch { writer, expected_epoch } => self.new_epoch(log_index, writer, *expected_epoch),
            Command::WantOwner { writer, node } => self.want_owner(log_index, writer, *node),
            Command::CreateToken { name, token } => self.tokens.create(log_index, at_ms, name, token),
            Command::RevokeToken { name } => self.tokens.revoke(log_index, at_ms, name),
            Command::Assign { writer, expected_epoch, expected_standby, owner, standby } => {
                let to = Placement { writer: writer.clone(), owner: *owner, standby: *standby };
                self.assign(log_index, &to, *expected_epoch, *expected_standby)
            }
            Command::Reserve { writer, expected_epoch, node } => {
                self.set_second_standby(log_index, writer, *expected_epoch, *node)
            }
            Command::MoveToOwnWriter { name, .. } => self.move_to_own_writer(log_index, name, command),
            Command::CreateTaskConnector { name, config, target, layout } => {
                self.create_task_connector(name, config, stamp, *target, layout)
            }
            Command::UpdateTaskConnector { name, config, expected_revision, layout } => {
                self.update_task_connector(name, config, stamp, *expected_revision, layout)
            }
            Command::AssignTask { task, expected_epoch, node, by_hand } => {
                self.assign_task(log_index, task, *expected_epoch, *node, *by_hand)
            }
            Command::Restore(batch) => self.restore(stamp, batch),
            Command::StoreSchema { name, revision, key, schema } => {
                self.store_schema(log_index, name, *revision, key, schema)
            }
        }
    }

    fn init_cluster(&mut self, log_index: u64, init: ClusterInit<'_>) -> Outcome {
        let ClusterInit { id, name, version, epoch_floor } = init;
        if epoch_floor > EPOCH_FLOOR_MAX {
            return refused(format!(
                "no epoch would be left above {epoch_floor}: the highest floor is {EPOCH_FLOOR_MAX}"
            ));
        }
        // Checked first: an uninitialised state also has an empty id, and would raise a floor that initialisation lowers.
        if let Err(outcome) = check_text("cluster id", &id.0) {
            return outcome;
        }
        if self.cluster_id == *id {
            self.epoch_floor = self.epoch_floor.max(epoch_floor);
            return Outcome::Done { revision: log_index };
        }
        if !self.cluster_id.0.is_empty() {
            return refused(format!("this is cluster {} already: it cannot become {id}", self.cluster_id));
        }
        if let Err(outcome) = check_text("cluster name", name) {
            return outcome;
        }
        self.cluster_id = id.clone();
        self.cluster_name = name.to_owned();
        self.cluster_version = version.max(1);
        self.is_format_0 = version == 0;
        self.epoch_floor = epoch_floor;
        Outcome::Done { revision: log_index }
    }

    fn put_node(&mut self, log_index: u64, node: &NodeRecord) -> Outcome {
        if node.id == 0 || self.removed_nodes.contains_key(&node.id) {
            return refused(format!(
                "node id {} was removed from the cluster and cannot return: start the node with an empty data directory",
                node.id
            ));
        }
        let texts = [("internal address", &node.internal_address), ("admin address", &node.admin_address)];
        let bad = check_text("node name", &node.name).err().or_else(|| {
            let long = texts.into_iter().chain([("zone", &node.zone)]).find(|(_, text)| text.len() > NAME_BYTES_MAX);
            long.map(|(what, _)| refused(format!("{what} is longer than {NAME_BYTES_MAX} bytes")))
        });
        if let Some(outcome) = bad {
            return outcome;
        }
        if self.nodes.values().any(|other| other.name == node.name && other.id != node.id) {
            return Outcome::AlreadyExists { what: format!("node `{}`", node.name) };
        }
        let is_format_0 = self.is_format_0 && node.speaks == SupportedVersions::format_0();
        if !is_format_0 && let Err(why) = upgrade::check_member(self.cluster_version, node) {
            return refused(why);
        }
        // The drain flag belongs to the operator: a node that restarts must not clear it.
        let draining = match self.nodes.get(&node.id) {
            Some(known) => known.draining,
            None if self.nodes.len() >= NODES_MAX => {
                return refused(format!("the cluster has {NODES_MAX} nodes, the most it can have: remove a dead one"));
            }
            None => false,
        };
        self.nodes.insert(node.id, NodeRecord { draining, ..node.clone() });
        self.is_format_0 = is_format_0;
        Outcome::Done { revision: log_index }
    }

    fn remove_node(&mut self, log_index: u64, id: NodeId) -> Outcome {
        if self.nodes.remove(&id).is_none() {
            return no_node(id);
        }
        self.removed_nodes.insert(id, log_index);
        if self.removed_nodes.len() > REMOVED_NODES_MAX {
            let oldest = self.removed_nodes.iter().min_by_key(|(_, index)| **index).map(|(id, _)| *id);
            oldest.map(|id| self.removed_nodes.remove(&id));
        }
        self.unassign_tasks_of(id);
        let epoch = self.epoch_at(log_index);
        for writer in self.writers.values_mut() {
            writer.wanted_owner = writer.wanted_owner.filter(|wanted| *wanted != id);
            writer.assignment = writer.assignment.take().and_then(|a| without_node(a, id, epoch));
        }
        Outcome::Done { revision: log_index }
    }
}

/// The fields of an `InitCluster` command.
#[derive(Clone, Copy)]
struct ClusterInit<'a> {
    id: &'a ClusterId,
    name: &'a str,
    version: u32,
    epoch_floor: Epoch,
}

/// Where and when a change was committed.
#[derive(Clone, Copy)]
struct Stamp {
    log_index: u64,
    at_ms: u64,
}

/// Returns the size of a configuration, as its limit counts it.
pub fn config_bytes(config: &Config) -> usize {
    config.iter().map(|(key, value)| key.len() + value.len()).sum()
}

fn check_text(what: &str, text: &str) -> Result<(), Outcome> {
    match text.len() {
        0 => Err(refused(format!("{what} is empty"))),
        1..=NAME_BYTES_MAX => Ok(()),
        bytes => Err(refused(format!("{what} has {bytes} bytes, the most is {NAME_BYTES_MAX}"))),
    }
}

fn refused(why: String) -> Outcome {
    Outcome::Refused { why }
}

fn no_node(id: NodeId) -> Outcome {
    Outcome::NotFound { what: format!("node {id}") }
}

fn no_connector(name: &str) -> Outcome {
    Outcome::NotFound { what: format!("connector `{name}`") }
}

fn no_writer(id: &WriterId) -> Outcome {
    Outcome::NotFound { what: format!("writer `{id}`") }
}

#[cfg(test)]
#[path = "state_test.rs"]
mod tests;
