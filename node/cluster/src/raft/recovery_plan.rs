//! What a recovery does to the cluster state, and its description for the operator. Pure.

use std::{
    fmt,
    time::{Duration, UNIX_EPOCH},
};

use twinfeed_model::{
    command::{Command, Outcome, Proposal},
    ids::{Epoch, NodeId},
};

use super::{error::Error, leader::describe_refusal};
use crate::control::State;

/// The number of log entries that the survivor may have missed: hours of nothing but changes. As milliseconds it is
/// under three hours, so the floor of a later recovery or of a new cluster can again be taken from the clock.
const MISSED_ENTRIES_MAX: u64 = 10_000_000;
/// Maximum number of unconfirmed changes that are listed.
const CHANGES_SHOWN_MAX: usize = 20;
/// The last millisecond that RFC 3339 can express.
const TIME_MS_MAX: u64 = 253_402_300_799_999;

/// What a recovery will do. `Display` gives the lines for the operator.
#[derive(Debug, Clone)]
pub struct RecoveryPlan {
    pub(super) cluster: String,
    pub(super) survivor: String,
    /// Term and index of the last log entry.
    pub(super) term: u64,
    pub(super) log_index: u64,
    /// Time of the last change in Unix milliseconds; 0 if unknown.
    pub(super) changed_at_ms: u64,
    pub(super) connectors: usize,
    pub(super) tokens: usize,
    /// Operators' changes that are in the log, but not known to be committed.
    pub(super) unconfirmed: Vec<String>,
    pub(super) lost: Vec<LostNode>,
    pub(super) epoch_floor: Epoch,
    pub(super) is_drained: bool,
    pub(super) is_superseded: bool,
}

/// A member that the recovery removes.
#[derive(Debug, Clone)]
pub(super) struct LostNode {
    pub(super) name: String,
    pub(super) address: String,
    /// Why it counts as lost.
    pub(super) why: String,
}

/// Returns a floor above every epoch that the lost nodes have used or will use. The clock covers a floor that they
/// raised, or a recovery that took place, without the survivor.
pub fn epoch_floor(highest_known: Epoch, now_ms: u64) -> Epoch {
    Epoch(highest_known.0.saturating_add(MISSED_ENTRIES_MAX).max(now_ms))
}

/// Returns the state with the new floor and only the survivor, through ordinary commands at this log index.
///
/// # Errors
/// Why the state does not allow it.
pub(super) fn recovered_state(before: &State, survivor: NodeId, floor: Epoch, index: u64) -> Result<State, Error> {
    if before.is_removed(survivor) {
        return Err(Error::refused("this node was removed from the cluster: recover from a member"));
    }
    let raise = Command::bootstrap(before.cluster_id().clone(), before.cluster_name().to_owned(), floor);
    let members = before.nodes().keys().map(|&id| {
        // A drained survivor would run nothing.
        if id == survivor { Command::SetDraining { id, draining: false } } else { Command::RemoveNode { id } }
    });
    let mut state = before.clone();
    for command in std::iter::once(raise).chain(members) {
        match state.apply(index, &Proposal { request_id: String::new(), asked: 0, proposed_at_ms: 0, command }) {
            Outcome::Done { .. } => {}
            refusal => {
                let why = describe_refusal(&refusal);
                return Err(Error::refused(format!("the cluster cannot be recovered: {why}")));
            }
        }
    }
    Ok(state)
}

/// Describes a command if it changes a connector or a token on an operator's request.
pub(super) fn describe_change(command: &Command) -> Option<String> {
    let (what, name) = match command {
        Command::CreateConnector { name, .. } | Command::CreateTaskConnector { name, .. } => ("create connector", name),
        Command::UpdateConnector { name, .. } | Command::UpdateTaskConnector { name, .. } => ("update connector", name),
        Command::DeleteConnector { name, .. } => ("delete connector", name),
        Command::SetTarget { name, .. } => ("pause, stop or resume connector", name),
        Command::CreateToken { name, .. } => ("create token", name),
        Command::RevokeToken { name } => ("revoke token", name),
        Command::Restore(batch) => ("restore a backup of cluster", &batch.cluster_id.0),
        _ => return None,
    };
    Some(format!("{what} {}", name.escape_debug()))
}

impl fmt::Display for RecoveryPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, survivor, term, log_index, connectors, tokens, epoch_floor, .. } = self;
        writeln!(f, "Cluster {cluster} will consist of node {survivor} alone.")?;
        write!(f, "  log:     term {term}, entry {log_index}")?;
        if (1..=TIME_MS_MAX).contains(&self.changed_at_ms) {
            let at = UNIX_EPOCH + Duration::from_millis(self.changed_at_ms);
            write!(f, ", last changed {}", humantime::format_rfc3339_seconds(at))?;
        }
        writeln!(f, "\n  keep:    connectors: {connectors}, tokens: {tokens}")?;
        for change in self.unconfirmed.iter().take(CHANGES_SHOWN_MAX) {
            writeln!(f, "  apply:   {change} (not known to be committed)")?;
        }
        if self.unconfirmed.len() > CHANGES_SHOWN_MAX {
            writeln!(f, "  apply:   {} more such changes", self.unconfirmed.len() - CHANGES_SHOWN_MAX)?;
        }
        for LostNode { name, address, why } in &self.lost {
            writeln!(f, "  remove:  {name} at {address} ({why})")?;
        }
        if self.is_drained {
            writeln!(f, "  undrain: {survivor}")?;
        }
        writeln!(f, "  epochs:  continue above {epoch_floor}")?;
        if self.is_superseded {
            writeln!(f, "The cluster was recovered before, without this node. This recovery replaces that one.")?;
        }
        write!(f, "Changes that {survivor} never received are lost. This cannot be undone.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_floor_is_above_the_missed_epochs_even_if_the_clock_is_wrong() {
        let now_ms = 1_800_000_000_000;
        assert_eq!(epoch_floor(Epoch(50), now_ms), Epoch(now_ms));
        assert_eq!(epoch_floor(Epoch(50), 0), Epoch(50 + MISSED_ENTRIES_MAX));
        assert_eq!(epoch_floor(Epoch(now_ms), now_ms), Epoch(now_ms + MISSED_ENTRIES_MAX));
    }
}
