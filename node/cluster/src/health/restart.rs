//! Decides whether a connector can restart without a gap, and when a restart would lose messages. Pure.

use twinfeed_model::connector::{Connector, TargetState};

use crate::health::{ClusterSnapshot, Condition, ConnectorState, STALL_SHOWN_MS_MIN};

/// How a connector restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Restart {
    /// The standby first, then the owner.
    Rolling,
    /// Both at once: there is nothing to interrupt or lose, or no standby to carry the stream.
    AtOnce,
}

/// The reason why a restart could lose messages. The fields are node names.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UnsafeRestart {
    #[error("owner {owner} is not responding, and {standby} may hold the only copy of some messages")]
    OwnerDown { owner: String, standby: String },
    #[error("{owner} is waiting for Kafka, and {standby} holds the second copy of the pending messages")]
    OwnerStalled { owner: String, standby: String },
    #[error("only {standby} is reading the feed")]
    OnlyStandbyReads { standby: String },
}

/// Returns whether the owner holds pending messages, still reads the feed, and has yet to apply the stored configuration.
/// If it has failed, that configuration may be the correction under which it writes them.
pub fn awaits_correction(condition: &Condition<'_>) -> bool {
    condition.owner().is_some_and(|owner| {
        owner.is_older_than(condition.connector.configured) && owner.subscription.connected && owner.unacked_records > 0
    })
}

/// Chooses how to carry out a restart that is not forced.
///
/// # Errors
/// When it could lose messages: a restarting standby discards its retained messages, which may be the only copy.
pub fn choose(snapshot: &ClusterSnapshot, connector: &Connector) -> Result<Restart, UnsafeRestart> {
    let condition = Condition::of(snapshot, connector);
    let has_standby = condition.assignment().is_some_and(|now| now.standby.is_some());
    if condition.state == ConnectorState::Failed && has_standby && awaits_correction(&condition) {
        return Ok(Restart::Rolling);
    }
    let running = connector.target == TargetState::Running && condition.state != ConnectorState::Failed;
    let Some(now) = condition.assignment().filter(|_| running) else { return Ok(Restart::AtOnce) };
    let Some(standby) = now.standby else { return Ok(Restart::AtOnce) };
    let owner_name = snapshot.node_name(now.owner);
    let standby_name = snapshot.node_name(standby);
    if !snapshot.may_be_up(now.owner) {
        return Err(UnsafeRestart::OwnerDown { owner: owner_name, standby: standby_name });
    }
    // An owner that is still starting holds nothing yet.
    let Some(owner) = condition.owner() else { return Ok(Restart::Rolling) };
    if owner.trouble.is_some() || owner.stalled_ms >= STALL_SHOWN_MS_MIN {
        return Err(UnsafeRestart::OwnerStalled { owner: owner_name, standby: standby_name });
    }
    let standby_reads = condition.standby().is_some_and(|standby| standby.subscription.connected);
    match (owner.subscription.connected, standby_reads) {
        (true, _) => Ok(Restart::Rolling),
        (false, true) => Err(UnsafeRestart::OnlyStandbyReads { standby: standby_name }),
        (false, false) if owner.unacked_records + owner.retained_frames > 0 => Ok(Restart::Rolling),
        (false, false) => Ok(Restart::AtOnce),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::condition_test::{Case, OWNER, STANDBY};

    #[test]
    fn a_failed_connector_keeps_its_backlog_if_its_owner_has_yet_to_apply_a_correction() {
        let mut case = Case::new();
        let owner = case.report(OWNER);
        owner.failed = Some("no JSON".to_owned());
        owner.trouble = Some("no JSON".to_owned());
        owner.unacked_records = 28;
        assert_eq!(choose(&case.snapshot, case.connector()), Ok(Restart::AtOnce));
        case.configure();
        assert_eq!(choose(&case.snapshot, case.connector()), Ok(Restart::Rolling));
        case.lose_feed(OWNER);
        assert_eq!(choose(&case.snapshot, case.connector()), Ok(Restart::AtOnce), "its subscription must be reopened");
    }

    #[test]
    fn a_restart_is_refused_where_the_standby_may_hold_the_only_copy() {
        type Change = fn(&mut Case);
        let judge = |change: Change| {
            let mut case = Case::new();
            change(&mut case);
            choose(&case.snapshot, case.connector()).map_err(|error| error.to_string())
        };
        for (change, way) in [
            ((|_| {}) as Change, Restart::Rolling),
            (|case| case.lose_feed(STANDBY), Restart::Rolling),
            (|case| case.streams(OWNER).clear(), Restart::Rolling),
            (|case| case.report(OWNER).failed = Some("the topic is gone".to_owned()), Restart::AtOnce),
            (|case| case.assign(Some(OWNER), None), Restart::AtOnce),
            (|case| case.assign(None, None), Restart::AtOnce),
            (|case| [OWNER, STANDBY].iter().for_each(|id| case.lose_feed(*id)), Restart::AtOnce),
        ] {
            assert_eq!(judge(change), Ok(way));
        }
        let waiting = judge(|case| {
            [OWNER, STANDBY].iter().for_each(|id| case.lose_feed(*id));
            case.report(OWNER).unacked_records = 1;
        });
        assert_eq!(waiting, Ok(Restart::Rolling), "pending messages are not discarded");
        for (change, why) in [
            (
                (|case| case.node(OWNER).up = false) as Change,
                "owner n1 is not responding, and n2 may hold the only copy of some messages",
            ),
            (|case| case.lose_feed(OWNER), "only n2 is reading the feed"),
            (
                |case| case.report(OWNER).stalled_ms = STALL_SHOWN_MS_MIN,
                "n1 is waiting for Kafka, and n2 holds the second copy of the pending messages",
            ),
            (
                |case| case.report(OWNER).trouble = Some("no broker answers".to_owned()),
                "n1 is waiting for Kafka, and n2 holds the second copy of the pending messages",
            ),
        ] {
            assert_eq!(judge(change), Err(why.to_owned()));
        }
    }
}
