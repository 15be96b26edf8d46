//! Format 0: the logs and snapshots of releases from before cluster versions.
//!
//! Such a log is replayed under the rules that wrote it, because its entries refer to the writers and epochs that those
//! rules produced. They end, at the same entry on every replica, when the first node of a later release registers.

use std::{collections::BTreeMap, sync::Arc};

use serde::Deserialize;
use twinfeed_model::{
    command::Command,
    connector::{Assignment, Config, Connector, NodeRecord, TargetState, UrlSide, Writer},
    ids::{ClusterId, Epoch, NodeId, WriterId},
};

use super::State;
use crate::control::requests::Requests;

/// Snapshots of format 0 do not record when a connector was created, and all replicas must agree on a value.
const CREATED: Epoch = Epoch(0);

impl State {
    /// Adjusts the state to the rules of format 0, after an entry has been applied under the current rules.
    pub(super) fn follow_format_0(&mut self, log_index: u64, command: &Command) {
        let epoch = self.epoch_at(log_index);
        match command {
            Command::CreateConnector { name, .. }
            | Command::UpdateConnector { name, .. }
            | Command::SetTarget { name, .. }
            | Command::Restart { name, .. } => {
                let Some(connector) = self.connectors.get_mut(name).map(Arc::make_mut) else { return };
                connector.created = CREATED;
                connector.taken_up = connector.revision;
                // Reopening a connector began a new epoch of its writer.
                let assignment = self.writers.get_mut(&connector.writer).and_then(|writer| writer.assignment.as_mut());
                if let Some(assignment) = assignment.filter(|_| connector.reopened == epoch) {
                    assignment.epoch = epoch;
                }
            }
            Command::Assign { writer, .. } => {
                let assignment = self.writers.get_mut(writer).and_then(|writer| writer.assignment.as_mut());
                if let Some(assignment) = assignment {
                    assignment.by_hand = false;
                }
            }
            _ => {}
        }
    }
}

/// A snapshot of format 0.
#[derive(Deserialize)]
pub(super) struct Snapshot {
    cluster_id: ClusterId,
    cluster_name: String,
    nodes: BTreeMap<NodeId, NodeRecord>,
    removed_nodes: BTreeMap<NodeId, u64>,
    connectors: BTreeMap<String, StoredConnector>,
    writers: BTreeMap<WriterId, StoredWriter>,
    requests: Requests,
}

#[derive(Deserialize)]
struct StoredConnector {
    name: String,
    config: Config,
    target: TargetState,
    revision: u64,
    reopened: Epoch,
    configured: u64,
    created_at_ms: u64,
    updated_at_ms: u64,
    writer: WriterId,
}

#[derive(Deserialize)]
struct StoredWriter {
    connectors: Vec<String>,
    assignment: Option<StoredAssignment>,
    wanted_owner: Option<NodeId>,
}

#[derive(Deserialize)]
struct StoredAssignment {
    owner: NodeId,
    standby: Option<NodeId>,
    epoch: Epoch,
    owner_line: UrlSide,
}

impl From<Snapshot> for State {
    /// The state that a replay of the snapshot's entries produces.
    fn from(snapshot: Snapshot) -> Self {
        let Snapshot { cluster_id, cluster_name, nodes, removed_nodes, connectors, writers, requests } = snapshot;
        let writer = |StoredWriter { connectors: names, assignment, wanted_owner }| Writer {
            shared: !names.iter().filter_map(|name| connectors.get(name)).any(|c| c.config.wants_own_writer()),
            connectors: names,
            assignment: assignment.map(Assignment::from),
            wanted_owner,
        };
        Self {
            is_format_0: !cluster_id.0.is_empty(),
            cluster_id,
            cluster_name,
            nodes,
            removed_nodes,
            writers: writers.into_iter().map(|(id, stored)| (id, writer(stored))).collect(),
            connectors: connectors.into_iter().map(|(name, stored)| (name, Arc::new(stored.into()))).collect(),
            requests,
            ..Self::default()
        }
    }
}

impl From<StoredConnector> for Connector {
    fn from(stored: StoredConnector) -> Self {
        Self {
            name: stored.name,
            config: stored.config,
            target: stored.target,
            revision: stored.revision,
            lines: stored.revision,
            reopened: stored.reopened,
            taken_up: stored.revision,
            configured: stored.configured,
            created: CREATED,
            created_at_ms: stored.created_at_ms,
            updated_at_ms: stored.updated_at_ms,
            writer: stored.writer,
        }
    }
}

impl From<StoredAssignment> for Assignment {
    fn from(StoredAssignment { owner, standby, epoch, owner_line }: StoredAssignment) -> Self {
        Self { owner, standby, reserve: None, epoch, owner_line, by_hand: false }
    }
}
