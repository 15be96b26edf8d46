//! Converts cluster state and reports into admin API messages. No secret passes: configurations are redacted, and URLs
//! have no user info or query. Pure.

use std::{collections::HashMap, time::Duration};

use prost_types::Timestamp;
use twinfeed_cluster::health::{
    self, ClusterSnapshot, Condition, ConnectorState, Member, NodeState, Subscription, TaskCondition, TaskTotals,
};
use twinfeed_model::{
    classes::{ALL_CLASSES, all_keys},
    connector::{Config, Connector, Redundancy, TargetState},
    event::Event,
    redaction::redacted_config,
    report::{NodeReport, WriterReport},
    task::TaskReport,
};
use twinfeed_proto::admin;

use crate::{
    admin::{Effect, KeyChange},
    api::plugins::{beside_connector, connector_type},
};

/// A connector with its status.
pub(super) fn connector(snapshot: &ClusterSnapshot, connector: &Connector) -> admin::Connector {
    admin::Connector { config: shown(&connector.config), ..without_config(&Condition::of(snapshot, connector)) }
}

/// For lists of all connectors: configurations could exceed any message limit, and redacting them is the main cost.
pub(super) fn without_config(condition: &Condition<'_>) -> admin::Connector {
    let connector = condition.connector;
    admin::Connector {
        name: connector.name.clone(),
        config: HashMap::new(),
        target_state: target(connector.target).into(),
        status: Some(status(condition)),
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

pub(super) fn effect(effect: Effect) -> admin::Effect {
    match effect {
        Effect::Created => admin::Effect::Created,
        Effect::None => admin::Effect::None,
        Effect::Later => admin::Effect::Later,
        Effect::InPlace => admin::Effect::InPlace,
        Effect::InTurn => admin::Effect::InTurn,
        Effect::Gap => admin::Effect::Gap,
        Effect::TasksRestart => admin::Effect::TasksRestart,
    }
}

pub(super) fn key_change(KeyChange { key, before, after }: KeyChange) -> admin::KeyChange {
    admin::KeyChange { key, before, after }
}

fn state(state: ConnectorState) -> admin::ConnectorState {
    match state {
        ConnectorState::Running => admin::ConnectorState::Running,
        ConnectorState::Paused => admin::ConnectorState::Paused,
        ConnectorState::Stopped => admin::ConnectorState::Stopped,
        ConnectorState::Failed => admin::ConnectorState::Failed,
        ConnectorState::Unassigned => admin::ConnectorState::Unassigned,
        ConnectorState::Starting => admin::ConnectorState::Starting,
        ConnectorState::Unknown => admin::ConnectorState::Unknown,
    }
}

fn status(condition: &Condition<'_>) -> admin::ConnectorStatus {
    let [owner_name, standby, reserve] = condition.node_names();
    let nothing = WriterReport::default();
    let owner = condition.owner().unwrap_or(&nothing);
    let (records_committed, records_per_second) = condition.throughput();
    admin::ConnectorStatus {
        state: state(condition.state).into(),
        message: condition.message(),
        owner: owner_name,
        standby,
        epoch: condition.epoch(),
        subscriptions: subscriptions(condition),
        at_risk: condition.at_risk,
        aligned: owner.aligned,
        records_committed,
        records_per_second,
        frames_received: owner.frames_received,
        frames_deduplicated: owner.frames_deduplicated,
        frames_discarded: owner.discarded.iter().map(|(reason, frames)| (reason.to_owned(), frames)).collect(),
        unacked_records: owner.unacked_records,
        spilled_bytes: owner.spilled_bytes,
        retained_frames: condition.standby().map_or(0, |standby| standby.retained_frames),
        latency_p50_ms: owner.latency_p50_ms,
        latency_p99_ms: owner.latency_p99_ms,
        topic: condition.topic(),
        redundancy: match condition.redundancy {
            _ if !condition.tasks.is_empty() => admin::Redundancy::Unspecified,
            Redundancy::Triple => admin::Redundancy::Triple,
            Redundancy::Dual => admin::Redundancy::Dual,
            Redundancy::Single => admin::Redundancy::Single,
        }
        .into(),
        note: condition.note(),
        idle: condition.idle,
        has_data: condition.has_data(),
        primary_alone: owner.lines.part(owner.lines.own_alone),
        secondary_alone: owner.lines.part(owner.lines.standby_alone),
        primary_behind_ms: owner.lines.own_behind_ms,
        secondary_behind_ms: owner.lines.standby_behind_ms,
        unmatched_ms: owner.lines.unmatched_ms,
        skew_ms: owner.lines.skew_ms,
        reserve,
        faults_covered: condition.faults_covered,
        tasks: condition.tasks.iter().map(task).collect(),
        lag: TaskTotals::of(&condition.tasks).lag,
        waiting: condition.is_waiting(),
    }
}

/// Returns `None` for a time before 1970.
pub(super) fn unix_ms(time: Timestamp) -> Option<u64> {
    let whole_ms = u64::try_from(time.seconds).ok()?.saturating_mul(1_000);
    Some(whole_ms.saturating_add(u64::try_from(time.nanos).ok()? / 1_000_000))
}

fn task(task: &TaskCondition<'_>) -> admin::Task {
    let nothing = TaskReport::default();
    let report = task.report.unwrap_or(&nothing);
    admin::Task {
        index: task.index,
        state: state(task.state).into(),
        message: task.message.clone(),
        note: task.note.clone(),
        node: task.node_name.clone(),
        epoch: task.epoch,
        records_committed: report.records_committed,
        records_filtered: report.records_filtered,
        records_skipped: report.records_skipped,
        dead_letters: report.dead_letters,
        lag: report.lag,
        last_commit_time: timestamp(report.last_commit_ms),
        waiting_since: task.waiting_since_ms().and_then(timestamp),
    }
}

/// Lists the subscriptions on the nodes that this node can see.
pub(super) fn subscriptions(condition: &Condition<'_>) -> Vec<admin::Subscription> {
    let visible = |Subscription { role, node, report }| {
        let feed = report?;
        Some(admin::Subscription {
            role: role.to_owned(),
            node,
            connected: feed.connected,
            connected_since: if feed.connected { timestamp(feed.connected_since_ms) } else { None },
            reconnects: feed.reconnects,
            last_error: feed.last_error,
            url: feed.url,
            last_message: timestamp(feed.last_message_ms),
            keep_alives: feed.keep_alives,
        })
    };
    condition.subscriptions().into_iter().filter_map(visible).collect()
}

/// Lists the members, sorted by name.
pub(super) fn members(snapshot: &ClusterSnapshot) -> Vec<admin::Member> {
    health::members(snapshot).iter().map(member).collect()
}

fn member(member: &Member<'_>) -> admin::Member {
    let nothing = NodeReport::default();
    let node = member.record;
    let report = member.report.unwrap_or(&nothing);
    admin::Member {
        name: node.name.clone(),
        id: node.id.to_string(),
        internal_address: node.internal_address.clone(),
        admin_address: node.admin_address.clone(),
        zone: node.zone.clone(),
        role: member.role.to_owned(),
        voter: member.is_voter,
        up: member.state == NodeState::Up,
        unknown: member.state == NodeState::Unknown,
        draining: member.is_draining,
        term: report.term,
        last_log_index: report.last_log_index,
        applied_index: report.applied_index,
        owned: member.owned,
        standing_by: member.standing_by,
        last_contact_ms: member.last_contact_ms,
        version: report.version.clone(),
        speaks_min: node.speaks.min,
        speaks_max: node.speaks.max,
    }
}

/// Converts an event to its API form.
pub(super) fn event(Event { at_ms, kind, node, connector, epoch, message, attributes }: Event) -> admin::Event {
    let attributes = attributes.into_iter().collect();
    admin::Event { time: timestamp(at_ms), kind, node, connector, epoch, message, attributes }
}

/// Lists the connector classes with their keys, and the other plugins.
pub(super) fn plugins() -> Vec<admin::Plugin> {
    let connectors = ALL_CLASSES.iter().map(|class| admin::Plugin {
        class: class.name().to_owned(),
        kind: connector_type(class).to_owned(),
        keys: all_keys(class).map(plugin_key).collect(),
    });
    let others =
        beside_connector().map(|(class, kind)| admin::Plugin { class, kind: kind.to_owned(), keys: Vec::new() });
    connectors.chain(others).collect()
}

fn plugin_key(key: &twinfeed_config::Key) -> admin::PluginKey {
    admin::PluginKey {
        name: key.name.to_owned(),
        r#type: key.type_name.to_owned(),
        required: key.is_required,
        default_value: key.default.unwrap_or_default().to_owned(),
        documentation: key.doc.to_owned(),
    }
}

/// Converts wall-clock milliseconds. Returns `None` for 0, which means unknown.
pub(super) fn timestamp(at_ms: u64) -> Option<Timestamp> {
    let since = Duration::from_millis(at_ms);
    let seconds = i64::try_from(since.as_secs()).ok().filter(|_| at_ms > 0)?;
    Some(Timestamp { seconds, nanos: since.subsec_nanos() as i32 })
}
