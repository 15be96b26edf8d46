//! The commands that change cluster state and their outcomes. Commands are Raft log entries: persisted, replayed, and read by other
//! releases. Variants and fields are only ever added, under a new version of the cluster: see [`Command::needs`].

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    access::Token,
    connector::{Config, NodeRecord, TargetState},
    ids::{ClusterId, Epoch, NodeId, WriterId},
    version::SPEAKS,
};

/// A command with what makes it repeatable and deterministic. Persisted: never rename a field.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The caller's UUID; a repeat within 24 h has one effect and gets the first outcome. Empty: no memory.
    pub request_id: String,
    /// Stands for what the caller asked, see [`asked`]: the same request id with another one is a mistake. Computed by the
    /// proposer, once: replicas of other versions would compute others. 0 from whoever uses each request id once.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub asked: u64,
    /// The proposer's wall clock, milliseconds since 1970: state machines read no clock.
    pub proposed_at_ms: u64,
    pub command: Command,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// A number for what was asked, whatever its type, never 0: the command, or what the caller sent where the command is made
/// of that and of what the proposer saw, as a repeat may make another command of it.
pub fn asked(what: &impl Serialize) -> u64 {
    let text = serde_json::to_vec(what).expect("strings, numbers and maps with string keys always encode as JSON");
    xxh3_64(&text).max(1)
}

/// A change of cluster state. Persisted: never rename or remove a variant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// The first entry of every cluster. Again from a node that is configured with a higher floor, which is all that it changes then.
    InitCluster {
        id: ClusterId,
        name: String,
        /// What its members speak from the beginning; 0 in a log from before cluster versions.
        #[serde(default)]
        version: u32,
        /// Every epoch is above it.
        #[serde(default)]
        epoch_floor: Epoch,
    },
    /// From here on commands, messages and state may be of this version. Refused unless every member speaks it.
    RaiseVersion {
        to: u32,
    },
    /// Adds a node or updates its addresses.
    PutNode {
        node: NodeRecord,
    },
    RemoveNode {
        id: NodeId,
    },
    SetDraining {
        id: NodeId,
        draining: bool,
    },
    CreateConnector {
        name: String,
        config: Config,
        target: TargetState,
    },
    /// Replaces the configuration; `expected_revision` 0 means unconditional.
    UpdateConnector {
        name: String,
        config: Config,
        expected_revision: u64,
        /// The revision from which a running pair can change over without an interruption, the standby first; 0 when the
        /// change needs a reopening. The proposer judges it: replicas of other versions might judge otherwise.
        rolls_from: u64,
        /// The same of a change that concerns no line, but only how records are made: `rolls_from` is the revision before it.
        #[serde(default)]
        keeps_lines: bool,
    },
    DeleteConnector {
        name: String,
        expected_revision: u64,
    },
    SetTarget {
        name: String,
        target: TargetState,
    },
    /// Begins anew with the same configuration.
    Restart {
        name: String,
        /// A running pair does so one after the other, the standby first; else both at once, which interrupts the stream
        /// and forgets what waits.
        rolls: bool,
    },
    /// The standby runs this revision and has been matched with the owner, which takes it up in place; or the two cannot be
    /// matched, and begin `anew` at once.
    TakeUp {
        name: String,
        revision: u64,
        anew: bool,
    },
    /// `failover`: who the operator wants as owner; None clears it.
    WantOwner {
        writer: WriterId,
        node: Option<NodeId>,
    },
    /// Same owner, new epoch: its process restarted and has forgotten what it wrote.
    NewEpoch {
        writer: WriterId,
        expected_epoch: Epoch,
    },
    /// Somebody may come in with the secret that it has the hash of.
    CreateToken {
        name: String,
        token: Token,
    },
    RevokeToken {
        name: String,
    },
    /// The coordinator's decision. Refused unless the writer's epoch (0 when unassigned) and standby are still what the
    /// decision was based on: a promotion must never meet a standby that has been replaced meanwhile.
    Assign {
        writer: WriterId,
        expected_epoch: Epoch,
        expected_standby: Option<NodeId>,
        owner: Option<NodeId>,
        standby: Option<NodeId>,
    },
    /// The same for the third node, which is refused where the epoch has changed, or the node has another role by now.
    Reserve {
        writer: WriterId,
        expected_epoch: Epoch,
        node: Option<NodeId>,
    },
}

impl Command {
    /// Founds a cluster as this binary does: at the newest version that it speaks, as its first members are all of one release.
    pub fn found(id: ClusterId, name: String, epoch_floor: Epoch) -> Self {
        Self::InitCluster { id, name, version: SPEAKS.max, epoch_floor }
    }

    /// The version of the cluster from which on it may be proposed: an older member could not decode it, and would stop, or would miss a
    /// field of it, and come to another state. A new field counts only where it is set, and is left out of the JSON elsewhere.
    pub fn needs(&self) -> u32 {
        match self {
            Self::InitCluster { .. }
            | Self::RaiseVersion { .. }
            | Self::PutNode { .. }
            | Self::RemoveNode { .. }
            | Self::SetDraining { .. }
            | Self::CreateConnector { .. }
            | Self::UpdateConnector { .. }
            | Self::DeleteConnector { .. }
            | Self::SetTarget { .. }
            | Self::Restart { .. }
            | Self::TakeUp { .. }
            | Self::WantOwner { .. }
            | Self::NewEpoch { .. }
            | Self::CreateToken { .. }
            | Self::RevokeToken { .. }
            | Self::Assign { .. }
            | Self::Reserve { .. } => 1,
        }
    }

    /// The version that the entries after it may be of, where it says so.
    pub fn allows(&self) -> Option<u32> {
        match self {
            Self::InitCluster { version, .. } => Some(*version),
            Self::RaiseVersion { to } => Some(*to),
            _ => None,
        }
    }
}

/// What a command did. Refusals are outcomes by value, not errors: every replica computes the same one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// Done; the log index of the entry that did it (an earlier one when there was nothing left to do).
    Done {
        revision: u64,
    },
    AlreadyExists {
        what: String,
    },
    NotFound {
        what: String,
    },
    /// `expected_revision` did not match.
    Conflict {
        expected: u64,
        actual: u64,
    },
    /// The request id stands for another command, whose outcome says nothing about this one.
    RequestReused {
        request_id: String,
    },
    /// The command does not fit the present state; the text says why and what to do.
    Refused {
        why: String,
    },
}

#[cfg(test)]
#[path = "command_test.rs"]
mod tests;
