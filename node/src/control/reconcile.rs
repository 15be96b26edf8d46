//! What this node must start, change and stop so that it runs what the cluster state asks of it.
//! `worker` calls it on every new state with what it runs; applying the answer makes the next one empty.

use std::collections::BTreeMap;

use super::state::State;
use crate::model::{
    connector::{Line, Redundancy, TargetState},
    ids::{Epoch, NodeId, WriterId},
    report::Role,
};

/// A role with everything whose change the running writer must hear of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoleSpec {
    pub role: Role,
    pub epoch: Epoch,
    /// The standby for an owner, the owner for a standby.
    pub peer: Option<NodeId>,
    /// The third node, for the owner and for itself: it hears what the topic holds, and relays nothing.
    pub reserve: Option<NodeId>,
    /// The URL to read. It never changes under a running writer: a promoted standby keeps its own.
    pub line: Line,
    /// By connector.
    pub streams: BTreeMap<String, StreamSpec>,
}

/// A stream that runs here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamSpec {
    /// The epoch at which owner and standby have begun anew together. Who runs an earlier life of the stream begins again.
    pub since: Epoch,
    /// Of the connector's configuration, or of its last restart. It is taken up while the stream runs.
    pub revision: u64,
    /// That for which its connection was made anew last.
    pub lines: u64,
}

/// One step of the worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoleChange {
    Start {
        writer: WriterId,
        to: RoleSpec,
    },
    /// Same writer, other role, epoch, peer or streams.
    Change {
        writer: WriterId,
        from: RoleSpec,
        to: RoleSpec,
    },
    Stop {
        writer: WriterId,
        from: RoleSpec,
    },
}

/// Compares what node `me` should run with what it runs. Stops come first: they free what starts may need.
pub fn diff(state: &State, me: NodeId, running: &BTreeMap<WriterId, RoleSpec>) -> Vec<RoleChange> {
    let desired: BTreeMap<&WriterId, RoleSpec> =
        state.writers().keys().filter_map(|id| Some((id, role(state, me, id)?))).collect();
    let stops = running.iter().filter(|(id, _)| !desired.contains_key(id));
    let mut changes: Vec<_> =
        stops.map(|(id, from)| RoleChange::Stop { writer: id.clone(), from: from.clone() }).collect();
    for (id, mut to) in desired {
        let writer = id.clone();
        let Some(from) = running.get(id) else {
            changes.push(RoleChange::Start { writer, to });
            continue;
        };
        if to.role == Role::Owner {
            keep_revisions(state, from, &mut to);
        }
        if *from != to {
            changes.push(RoleChange::Change { writer, from: from.clone(), to });
        }
    }
    changes
}

/// A new revision alone changes no owner, nor a standby on its way to becoming one: its line may be the only one that delivers.
/// It goes on with what it has until the coordinator has seen that its standby delivers under the new one.
fn keep_revisions(state: &State, from: &RoleSpec, to: &mut RoleSpec) {
    for (name, stream) in &mut to.streams {
        let runs = from.streams.get(name).filter(|runs| runs.since == stream.since);
        let may_take_up = state.connectors().get(name).is_none_or(|connector| connector.taken_up >= stream.revision);
        if let Some(runs) = runs.filter(|_| !may_take_up) {
            (stream.revision, stream.lines) = (runs.revision, runs.lines);
        }
    }
}

/// What node `me` should run for a writer, from scratch.
pub fn role(state: &State, me: NodeId, id: &WriterId) -> Option<RoleSpec> {
    let writer = state.writers().get(id)?;
    let assignment = writer.assignment.as_ref()?;
    let is_reserve = assignment.reserve == Some(me);
    // The reserve of a writer that wants no third subscription is about to replace the standby, and reads what that one reads.
    let is_next_standby = is_reserve && state.reads(writer) != Redundancy::Triple;
    let (role, peer, line) = if assignment.owner == me {
        (Role::Owner, assignment.standby, assignment.owner_line)
    } else if assignment.standby == Some(me) || is_next_standby {
        (Role::Standby, Some(assignment.owner), assignment.owner_line.other())
    } else if is_reserve {
        (Role::Standby, Some(assignment.owner), assignment.owner_line)
    } else {
        return None;
    };
    let connectors = writer.connectors.iter().filter_map(|name| state.connectors().get(name));
    // Paused connectors keep their assignment and run nothing.
    let running = connectors.filter(|connector| {
        let is_read = match role {
            Role::Owner => true,
            Role::Standby if is_next_standby => connector.config.redundancy() != Redundancy::Single,
            Role::Standby if is_reserve => connector.config.redundancy() == Redundancy::Triple,
            Role::Standby => state.is_read_at_standby(writer, connector),
        };
        connector.target == TargetState::Running && is_read
    });
    let stream =
        |c: &crate::model::connector::Connector| StreamSpec { since: c.reopened, revision: c.revision, lines: c.lines };
    let streams: BTreeMap<_, _> = running.map(|c| (c.name.clone(), stream(c))).collect();
    let reserve = assignment.reserve.filter(|_| role == Role::Owner || is_reserve);
    (!streams.is_empty()).then_some(RoleSpec { role, epoch: assignment.epoch, peer, reserve, line, streams })
}
