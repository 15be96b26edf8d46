//! The roles that this node must start, change and stop to match the cluster state.
//! `worker` calls it with its running roles on every new state; once the changes are applied, the next diff is empty.

use std::collections::BTreeMap;

use twinfeed_model::{
    connector::{Redundancy, TargetState, UrlSide},
    ids::{Epoch, NodeId, WriterId},
    report::Role,
};

use super::state::State;

/// A role, with every value whose change must be passed to the running writer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoleSpec {
    pub role: Role,
    pub epoch: Epoch,
    /// The standby for an owner, the owner for a standby.
    pub peer: Option<NodeId>,
    /// The second standby; set on the owner and on that node itself. It is sent what the topic holds and relays nothing.
    pub reserve: Option<NodeId>,
    /// The URL to read. It never changes under a running writer: a promoted standby keeps its own.
    pub line: UrlSide,
    /// By connector.
    pub streams: BTreeMap<String, StreamSpec>,
}

/// A stream that runs here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamSpec {
    /// The epoch at which owner and standby last restarted together. A node that runs an earlier one restarts the stream.
    pub since: Epoch,
    /// Revision of the connector's configuration or last restart. It is applied while the stream runs.
    pub revision: u64,
    /// The latest revision that required a reconnect.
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

/// A new revision alone does not change an owner, or a standby being promoted: its subscription may be the only one
/// that delivers. It keeps its revision until the coordinator has seen its standby deliver under the new one.
fn keep_revisions(state: &State, from: &RoleSpec, to: &mut RoleSpec) {
    for (name, stream) in &mut to.streams {
        let runs = from.streams.get(name).filter(|runs| runs.since == stream.since);
        let may_take_up = state.connectors().get(name).is_none_or(|connector| connector.taken_up >= stream.revision);
        if let Some(runs) = runs.filter(|_| !may_take_up) {
            stream.revision = runs.revision;
            stream.lines = runs.lines;
        }
    }
}

/// Returns the role that node `me` should have for a writer, ignoring what it runs now.
pub fn role(state: &State, me: NodeId, id: &WriterId) -> Option<RoleSpec> {
    let writer = state.writers().get(id)?;
    let assignment = writer.assignment.as_ref()?;
    let is_reserve = assignment.reserve == Some(me);
    // Without triple redundancy, a second standby is about to replace the standby, so it reads the same streams.
    let is_next_standby = is_reserve && state.writer_redundancy(writer) != Redundancy::Triple;
    let (role, peer, url_side) = if assignment.owner == me {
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
    let stream = |c: &twinfeed_model::connector::Connector| StreamSpec {
        since: c.reopened,
        revision: c.revision,
        lines: c.lines,
    };
    let streams: BTreeMap<_, _> = running.map(|c| (c.name.clone(), stream(c))).collect();
    let reserve = assignment.reserve.filter(|_| role == Role::Owner || is_reserve);
    (!streams.is_empty()).then_some(RoleSpec { role, epoch: assignment.epoch, peer, reserve, line: url_side, streams })
}
