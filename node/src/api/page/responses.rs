//! The status page's JSON responses: admin API fields under names that suit a script. Times are Unix milliseconds, or 0
//! if unset. Pure.

use std::collections::BTreeMap;

use prost_types::Timestamp;
use serde::Serialize;
use twinfeed_proto::admin;

use crate::{
    access::Principal,
    api::{condition::ClusterSnapshot, convert},
    clock::wall_ms,
};

/// The header of every page: the responding node, its cluster and the caller.
#[derive(Debug, Serialize)]
pub(super) struct PageHeader {
    /// The cluster's name.
    cluster: String,
    /// The responding node.
    node: String,
    version: &'static str,
    /// Empty while there is no leader.
    leader: String,
    term: u64,
    /// False if the data is the node's local view, which may be stale.
    confirmed: bool,
    /// The node's clock, which may differ from the browser's.
    now_ms: u64,
    /// A counter that changes when there are new events.
    events: u64,
    caller: PageCaller,
    members: Vec<Member>,
}

#[derive(Debug, Serialize)]
struct PageCaller {
    name: String,
    role: &'static str,
    /// Empty: all connectors.
    connectors: String,
    known_by: &'static str,
}

#[derive(Debug, Serialize)]
struct Member {
    name: String,
    role: String,
    up: bool,
    draining: bool,
    /// The number of log entries that the leader has and this member has not applied.
    lag: u64,
    owned: u32,
    standing_by: u32,
    last_contact_ms: u64,
    version: String,
    /// The URL of the member's own status page, if it has reported one.
    page: String,
}

/// A connector as the page lists it.
#[derive(Debug, Serialize)]
pub(super) struct Stream {
    name: String,
    state: String,
    message: String,
    note: String,
    topic: String,
    owner: String,
    standby: String,
    reserve: String,
    epoch: u64,
    redundancy: String,
    at_risk: bool,
    idle: bool,
    faults_covered: u32,
    subscriptions: Vec<Subscription>,
    rate: f64,
    committed: u64,
    received: u64,
    copies: u64,
    waiting: u64,
    retained: u64,
    p50_ms: f64,
    p99_ms: f64,
    skew_ms: u64,
    unmatched_ms: u64,
    created_ms: u64,
    updated_ms: u64,
}

#[derive(Debug, Serialize)]
struct Subscription {
    role: String,
    node: String,
    connected: bool,
    since_ms: u64,
    last_message_ms: u64,
    reconnects: u64,
    last_error: String,
    url: String,
    /// How long this subscription has been behind the other.
    behind_ms: u64,
    /// The fraction of the last minute's messages that only this subscription delivered.
    alone: f64,
}

#[derive(Debug, Serialize)]
pub(super) struct Event {
    at_ms: u64,
    kind: String,
    node: String,
    connector: String,
    message: String,
    attributes: BTreeMap<String, String>,
}

impl PageHeader {
    pub(super) fn of(snapshot: &ClusterSnapshot, confirmed: bool, caller: &Principal, events: u64) -> Self {
        let shown = convert::members(snapshot);
        let newest = shown.iter().find(|member| member.role == "leader").map_or(0, |leader| leader.last_log_index);
        let page = |name: &str| {
            let id = snapshot.state.node_named(name).map(|node| node.id);
            id.and_then(|id| snapshot.node(id)).map(|node| node.report.page.clone()).unwrap_or_default()
        };
        let member = |member: admin::Member| Member {
            page: page(&member.name),
            lag: newest.saturating_sub(member.applied_index),
            name: member.name,
            role: member.role,
            up: member.up,
            draining: member.draining,
            owned: member.owned,
            standing_by: member.standing_by,
            last_contact_ms: member.last_contact_ms,
            version: member.version,
        };
        Self {
            cluster: snapshot.state.cluster_name().to_owned(),
            node: snapshot.node_name(snapshot.raft.node_id),
            version: env!("CARGO_PKG_VERSION"),
            leader: snapshot.raft.leader.map(|leader| snapshot.node_name(leader)).unwrap_or_default(),
            term: snapshot.raft.term,
            confirmed,
            now_ms: wall_ms(),
            events,
            caller: PageCaller {
                name: caller.name.clone(),
                role: caller.role.as_str(),
                connectors: caller.connectors.as_str().to_owned(),
                known_by: caller.known_by.as_str(),
            },
            members: shown.into_iter().map(member).collect(),
        }
    }
}

impl Stream {
    pub(super) fn of(connector: admin::Connector) -> Self {
        let status = connector.status.unwrap_or_default();
        let word = |name: &str, prefix: &str| name.trim_start_matches(prefix).to_ascii_lowercase();
        let compared = |role: &str| match role {
            "primary" => (status.primary_behind_ms, status.primary_alone),
            "secondary" => (status.secondary_behind_ms, status.secondary_alone),
            _ => (0, 0.0),
        };
        let subscription = |line: &admin::Subscription| {
            let (behind_ms, alone) = compared(&line.role);
            Subscription {
                role: line.role.clone(),
                node: line.node.clone(),
                connected: line.connected,
                since_ms: millis(line.connected_since.as_ref()),
                last_message_ms: millis(line.last_message.as_ref()),
                reconnects: line.reconnects,
                last_error: line.last_error.clone(),
                url: line.url.clone(),
                behind_ms,
                alone,
            }
        };
        Self {
            state: word(status.state().as_str_name(), "CONNECTOR_STATE_"),
            redundancy: word(status.redundancy().as_str_name(), "REDUNDANCY_"),
            subscriptions: status.subscriptions.iter().map(subscription).collect(),
            name: connector.name,
            message: status.message,
            note: status.note,
            topic: status.topic,
            owner: status.owner,
            standby: status.standby,
            reserve: status.reserve,
            epoch: status.epoch,
            at_risk: status.at_risk,
            idle: status.idle,
            faults_covered: status.faults_covered,
            rate: status.records_per_second,
            committed: status.records_committed,
            received: status.frames_received,
            copies: status.frames_deduplicated,
            waiting: status.unacked_records,
            retained: status.retained_frames,
            p50_ms: status.latency_p50_ms,
            p99_ms: status.latency_p99_ms,
            skew_ms: status.skew_ms,
            unmatched_ms: status.unmatched_ms,
            created_ms: millis(connector.create_time.as_ref()),
            updated_ms: millis(connector.update_time.as_ref()),
        }
    }
}

impl Event {
    pub(super) fn of(event: admin::Event) -> Self {
        Self {
            at_ms: millis(event.time.as_ref()),
            kind: event.kind,
            node: event.node,
            connector: event.connector,
            message: event.message,
            attributes: event.attributes.into_iter().collect(),
        }
    }
}

/// The inverse of `convert::timestamp`.
pub(super) fn millis(time: Option<&Timestamp>) -> u64 {
    let Some(time) = time else { return 0 };
    u64::try_from(time.seconds).unwrap_or(0) * 1_000 + u64::try_from(time.nanos).unwrap_or(0) / 1_000_000
}
