//! Decides whether a connector can restart without a gap, and when a restart would lose messages. Pure.

use twinfeed_proto::admin::ConnectorState;

use super::condition::{ClusterSnapshot, Condition, STALL_SHOWN_MS_MIN};
use crate::model::connector::{Connector, TargetState};

/// How a connector restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Restart {
    /// The standby first, then the owner.
    Rolling,
    /// Both at once: there is nothing to interrupt or lose, or no standby to carry the stream.
    AtOnce,
}

/// Chooses how to carry out a restart that is not forced.
///
/// # Errors
/// Why it would lose messages: a restarting standby discards its retained messages, which may be the only copy.
pub(super) fn choose(scene: &ClusterSnapshot, connector: &Connector) -> Result<Restart, String> {
    let condition = Condition::of(scene, connector);
    let running = connector.target == TargetState::Running && condition.state != ConnectorState::Failed;
    let Some(now) = condition.assignment.filter(|_| running) else { return Ok(Restart::AtOnce) };
    let Some(standby) = now.standby else { return Ok(Restart::AtOnce) };
    let (owner_name, standby_name) = (scene.node_name(now.owner), scene.node_name(standby));
    if !scene.may_be_up(now.owner) {
        return Err(format!(
            "owner {owner_name} is not responding, and {standby_name} may hold the only copy of some messages"
        ));
    }
    // An owner that is still starting holds nothing yet.
    let Some(owner) = condition.owner else { return Ok(Restart::Rolling) };
    if owner.trouble.is_some() || owner.stalled_ms >= STALL_SHOWN_MS_MIN {
        return Err(format!(
            "{owner_name} is waiting for Kafka, and {standby_name} holds the second copy of the pending messages"
        ));
    }
    let standby_reads = condition.standby.is_some_and(|standby| standby.subscription.connected);
    match (owner.subscription.connected, standby_reads) {
        (true, _) => Ok(Restart::Rolling),
        (false, true) => Err(format!("only {standby_name} is reading the feed")),
        (false, false) if owner.unacked_records + owner.retained_frames > 0 => Ok(Restart::Rolling),
        (false, false) => Ok(Restart::AtOnce),
    }
}
