//! Converts cluster state and reports into admin API messages. No secret passes: configurations are redacted, and URLs
//! have no user info or query. Pure.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use prost_types::Timestamp;
use twinfeed_proto::admin;

use super::condition::{ClusterSnapshot, Condition};
use crate::model::{
    connector::{Config, Connector, NodeRecord, Redundancy, TargetState},
    event::Event,
    ids::NodeId,
    redaction::redacted_config,
    report::{SubscriptionReport, WriterReport},
};

/// A connector with its status.
pub(super) fn connector(snapshot: &ClusterSnapshot, connector: &Connector) -> admin::Connector {
    admin::Connector { config: shown(&connector.config), ..without_config(snapshot, connector) }
}

/// For lists of all connectors: configurations could exceed any message limit, and redacting them is the main cost.
pub(super) fn without_config(snapshot: &ClusterSnapshot, connector: &Connector) -> admin::Connector {
    admin::Connector {
        name: connector.name.clone(),
        config: HashMap::new(),
        target_state: target(connector.target).into(),
        status: Some(status(snapshot, connector)),
        etag: connector.revision.to_string(),
        revision: connector.revision,
        create_time: timestamp(connector.created_at_ms),
        update_time: timestamp(connector.updated_at_ms),
    }
}

/// The connector that a dry run would have created, without a revision, status or times.
pub(super) fn proposed(name: &str, config: &Config, target_state: TargetState) -> admin::Connector {
    admin::Connector {
        name: name.to_owned(),
        config: shown(config),
        target_state: target(target_state).into(),
        ..admin::Connector::default()
    }
}

fn shown(config: &Config) -> HashMap<String, String> {
    redacted_config(config).into_iter().collect()
}

fn target(target: TargetState) -> admin::TargetState {
    match target {
        TargetState::Running => admin::TargetState::Running,
        TargetState::Paused => admin::TargetState::Paused,
        TargetState::Stopped => admin::TargetState::Stopped,
    }
}

fn status(snapshot: &ClusterSnapshot, connector: &Connector) -> admin::ConnectorStatus {
    let condition = Condition::of(snapshot, connector);
    let name = |id: Option<NodeId>| id.map(|id| snapshot.node_name(id)).unwrap_or_default();
    let owner_id = condition.assignment.map(|now| now.owner);
    let standby_id = condition.assignment.and_then(|now| now.standby);
    let nothing = WriterReport::default();
    let owner = condition.owner.unwrap_or(&nothing);
    admin::ConnectorStatus {
        state: condition.state.into(),
        message: condition.message.clone(),
        owner: name(owner_id),
        standby: name(standby_id),
        epoch: condition.assignment.map_or(0, |now| connector.epoch(now).0),
        subscriptions: subscriptions(snapshot, &condition),
        at_risk: condition.at_risk,
        aligned: owner.aligned,
        records_committed: owner.records_committed,
        records_per_second: owner.records_per_second,
        frames_received: owner.frames_received,
        frames_deduplicated: owner.frames_deduplicated,
        frames_discarded: owner.discarded.iter().map(|(reason, frames)| (reason.to_owned(), frames)).collect(),
        unacked_records: owner.unacked_records,
        spilled_bytes: condition.owner.map_or(0, |owner| owner.spilled_bytes),
        retained_frames: condition.standby.map_or(0, |standby| standby.retained_frames),
        latency_p50_ms: owner.latency_p50_ms,
        latency_p99_ms: owner.latency_p99_ms,
        topic: connector.config.get("kafka.topic").cloned().unwrap_or_default(),
        redundancy: match condition.redundancy {
            Redundancy::Triple => admin::Redundancy::Triple,
            Redundancy::Dual => admin::Redundancy::Dual,
            Redundancy::Single => admin::Redundancy::Single,
        }
        .into(),
        note: condition.note.clone(),
        idle: condition.idle,
        has_data: condition.has_data(),
        primary_alone: owner.lines.part(owner.lines.own_alone),
        secondary_alone: owner.lines.part(owner.lines.standby_alone),
        primary_behind_ms: owner.lines.own_behind_ms,
        secondary_behind_ms: owner.lines.standby_behind_ms,
        unmatched_ms: owner.lines.unmatched_ms,
        skew_ms: owner.lines.skew_ms,
        reserve: name(condition.assignment.and_then(|now| now.reserve)),
        faults_covered: condition.faults_covered,
    }
}

/// Lists the primary, the secondary (the standby's or the owner's local one) and the second standby's subscription.
pub(super) fn subscriptions(snapshot: &ClusterSnapshot, condition: &Condition<'_>) -> Vec<admin::Subscription> {
    let owner_id = condition.assignment.map(|now| now.owner);
    let standby_id = condition.assignment.and_then(|now| now.standby);
    let feed = |report: Option<&WriterReport>| report.map(|report| report.subscription.clone()).unwrap_or_default();
    let stand_in = condition.owner.and_then(|owner| owner.stand_in.as_ref());
    let secondary = match stand_in {
        Some(stand_in) => (owner_id, stand_in.subscription.clone()),
        None => (standby_id, feed(condition.standby)),
    };
    let reserve = (condition.assignment.and_then(|now| now.reserve), feed(condition.reserve));
    [("primary", (owner_id, feed(condition.owner))), ("secondary", secondary), ("reserve", reserve)]
        .into_iter()
        .filter_map(|(role, (id, feed))| id.map(|id| subscription(role, snapshot.node_name(id), feed)))
        .collect()
}

fn subscription(role: &str, node: String, feed: SubscriptionReport) -> admin::Subscription {
    admin::Subscription {
        role: role.to_owned(),
        node,
        connected: feed.connected,
        connected_since: if feed.connected { timestamp(feed.connected_since_ms) } else { None },
        reconnects: feed.reconnects,
        last_error: feed.last_error,
        url: feed.url,
        last_message: timestamp(feed.last_message_ms),
        keep_alives: feed.keep_alives,
    }
}

/// Lists the members, sorted by name.
pub(super) fn members(snapshot: &ClusterSnapshot) -> Vec<admin::Member> {
    let mut owned: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut standing_by: BTreeMap<NodeId, u32> = BTreeMap::new();
    for writer in snapshot.state.writers().values() {
        let Some(now) = &writer.assignment else { continue };
        let connectors = writer.connectors.len() as u32;
        *owned.entry(now.owner).or_default() += connectors;
        if let Some(standby) = now.standby {
            *standing_by.entry(standby).or_default() += connectors;
        }
    }
    let load = |loads: &BTreeMap<NodeId, u32>, id| loads.get(&id).copied().unwrap_or(0);
    let mut members: Vec<admin::Member> = snapshot
        .state
        .nodes()
        .values()
        .map(|node| admin::Member {
            owned: load(&owned, node.id),
            standing_by: load(&standing_by, node.id),
            ..member(snapshot, node)
        })
        .collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    members
}

fn member(snapshot: &ClusterSnapshot, node: &NodeRecord) -> admin::Member {
    let view = snapshot.node(node.id);
    let up = view.is_some_and(|view| view.up);
    let voter = snapshot.raft.voters.contains(&node.id);
    let leads = snapshot.raft.leader == Some(node.id);
    let role = match (leads, up, voter) {
        (true, ..) => "leader",
        (false, false, _) => "unknown",
        (false, true, true) => "follower",
        (false, true, false) => "learner",
    };
    let report = view.map(|view| view.report.clone()).unwrap_or_default();
    admin::Member {
        name: node.name.clone(),
        id: node.id.to_string(),
        internal_address: node.internal_address.clone(),
        admin_address: node.admin_address.clone(),
        zone: node.zone.clone(),
        role: role.to_owned(),
        voter,
        up,
        draining: node.draining || report.leaving,
        term: report.term,
        last_log_index: report.last_log_index,
        applied_index: report.applied_index,
        last_contact_ms: view.map_or(0, |view| view.last_contact_ms),
        version: report.version.clone(),
        speaks_min: node.speaks.min,
        speaks_max: node.speaks.max,
        ..admin::Member::default()
    }
}

/// Converts an event to its API form.
pub(super) fn event(event: &Event) -> admin::Event {
    admin::Event {
        time: timestamp(event.at_ms),
        kind: event.kind.clone(),
        node: event.node.clone(),
        connector: event.connector.clone(),
        epoch: event.epoch,
        message: event.message.clone(),
        attributes: event.attributes.clone().into_iter().collect(),
    }
}

/// Converts wall-clock milliseconds. Returns `None` for 0, which means unknown.
pub(super) fn timestamp(at_ms: u64) -> Option<Timestamp> {
    let since = Duration::from_millis(at_ms);
    let seconds = i64::try_from(since.as_secs()).ok().filter(|_| at_ms > 0)?;
    Some(Timestamp { seconds, nanos: since.subsec_nanos() as i32 })
}
