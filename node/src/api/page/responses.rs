//! The status page's JSON responses: the health model's results under names that suit a script. Times are Unix milliseconds, or 0
//! if unset. Pure.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};
use twinfeed_cluster::{
    access::Principal,
    health::{self, ClusterSnapshot, Condition, NodeState, TaskCondition, TaskTotals},
};
use twinfeed_model::{classes::connector_class, connector::Redundancy, report::WriterReport};
use twinfeed_recipes::Recipe;
use twinfeed_runtime::clock::wall_ms;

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
    role: &'static str,
    up: bool,
    /// The responding node cannot tell whether it is up.
    unknown: bool,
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
    /// Without its package and `Connector`, such as `JdbcSink`.
    class: &'static str,
    etag: String,
    state: String,
    /// The state is `starting` because of an error.
    is_waiting: bool,
    not_recording_since_ms: Option<u64>,
    message: String,
    note: String,
    open_gaps: u64,
    /// Notes on open gaps, fills, checkpoints and clocks.
    history: Vec<String>,
    fill: Option<String>,
    topic: String,
    owner: String,
    standby: String,
    reserve: String,
    epoch: u64,
    redundancy: &'static str,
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
    /// Empty for a WebSocket connector.
    tasks: Vec<Task>,
    lag: Option<u64>,
}

#[derive(Debug, Serialize)]
struct Task {
    index: u32,
    state: String,
    is_waiting: bool,
    /// What is wrong, or else its note.
    message: String,
    node: String,
    /// None without a report from its node.
    committed: Option<u64>,
    skipped: Option<u64>,
    lag: Option<u64>,
    last_commit_ms: u64,
}

impl Task {
    fn of(task: &TaskCondition<'_>) -> Self {
        Self {
            index: task.index,
            state: task.state.as_str().to_ascii_lowercase(),
            is_waiting: task.is_waiting(),
            message: if task.message.is_empty() { task.note.clone() } else { task.message.clone() },
            node: task.node_name.clone(),
            committed: task.report.map(|report| report.records_committed),
            skipped: task.report.map(|report| report.records_skipped),
            lag: task.report.and_then(|report| report.lag),
            last_commit_ms: task.report.map_or(0, |report| report.last_commit_ms),
        }
    }
}

#[derive(Debug, Serialize)]
struct Subscription {
    role: &'static str,
    node: String,
    /// The responding node cannot see that node, so the other fields are empty.
    unknown: bool,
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
pub(super) struct Event<'a> {
    at_ms: u64,
    kind: &'a str,
    node: &'a str,
    connector: &'a str,
    message: &'a str,
    attributes: &'a BTreeMap<String, String>,
}

impl PageHeader {
    pub(super) fn of(snapshot: &ClusterSnapshot, confirmed: bool, caller: &Principal, events: u64) -> Self {
        let leader = snapshot.raft.leader.and_then(|leader| snapshot.node(leader));
        let newest = leader.map_or(0, |leader| leader.report.last_log_index);
        let member = |member: health::Member<'_>| Member {
            name: member.record.name.clone(),
            role: member.role,
            up: member.state == NodeState::Up,
            unknown: member.state == NodeState::Unknown,
            draining: member.is_draining,
            lag: newest.saturating_sub(member.report.map_or(0, |report| report.applied_index)),
            owned: member.owned,
            standing_by: member.standing_by,
            last_contact_ms: member.last_contact_ms,
            version: member.report.map(|report| report.version.clone()).unwrap_or_default(),
            page: member.report.map(|report| report.page.clone()).unwrap_or_default(),
        };
        Self {
            cluster: snapshot.state.cluster_name().to_owned(),
            node: snapshot.node_name(snapshot.raft.node_id),
            version: env!("CARGO_PKG_VERSION"),
            leader: snapshot.leader_name(),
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
            members: health::members(snapshot).into_iter().map(member).collect(),
        }
    }
}

impl Stream {
    pub(super) fn of(condition: &Condition<'_>) -> Self {
        let nothing = WriterReport::default();
        let connector = condition.connector;
        let report = condition.owner().unwrap_or(&nothing);
        let stats = report.lines;
        let subscription = |health::Subscription { role, node, report }| {
            let (behind_ms, alone) = match role {
                "primary" => (stats.own_behind_ms, stats.own_alone),
                "secondary" => (stats.standby_behind_ms, stats.standby_alone),
                _ => (0, 0),
            };
            let unknown = report.is_none();
            let feed = report.unwrap_or_default();
            Subscription {
                role,
                node,
                unknown,
                connected: feed.connected,
                since_ms: if feed.connected { feed.connected_since_ms } else { 0 },
                last_message_ms: feed.last_message_ms,
                reconnects: feed.reconnects,
                last_error: feed.last_error,
                url: feed.url,
                behind_ms,
                alone: stats.part(alone),
            }
        };
        let [owner, standby, reserve] = condition.node_names();
        let (committed, rate) = condition.throughput();
        let class = connector_class(&connector.config).name();
        Self {
            name: connector.name.clone(),
            class: class.rsplit('.').next().unwrap_or(class).trim_end_matches("Connector"),
            etag: connector.revision.to_string(),
            state: condition.state.as_str().to_ascii_lowercase(),
            is_waiting: condition.is_waiting(),
            not_recording_since_ms: condition.not_recording_since_ms(),
            message: condition.message(),
            note: condition.note(),
            open_gaps: report.tally.history().open_gaps,
            history: condition.history_notes(),
            fill: condition.fill_note(),
            topic: condition.topic(),
            owner,
            standby,
            reserve,
            epoch: condition.epoch(),
            redundancy: match condition.redundancy {
                Redundancy::Triple => "triple",
                Redundancy::Dual => "dual",
                Redundancy::Single => "single",
            },
            at_risk: condition.at_risk,
            idle: condition.idle,
            faults_covered: condition.faults_covered,
            subscriptions: condition.subscriptions().into_iter().map(subscription).collect(),
            rate,
            committed,
            received: report.frames_received,
            copies: report.frames_deduplicated,
            waiting: report.unacked_records,
            retained: condition.standby().map_or(0, |standby| standby.retained_frames),
            p50_ms: report.latency_p50_ms,
            p99_ms: report.latency_p99_ms,
            skew_ms: stats.skew_ms,
            unmatched_ms: stats.unmatched_ms,
            created_ms: connector.created_at_ms,
            updated_ms: connector.updated_at_ms,
            tasks: condition.tasks.iter().map(Task::of).collect(),
            lag: TaskTotals::of(&condition.tasks).lag,
        }
    }
}

impl<'a> Event<'a> {
    /// `search` is in lower case.
    pub(super) fn contains(&self, search: &str) -> bool {
        [self.kind, self.node, self.connector, self.message].iter().any(|text| text.to_lowercase().contains(search))
    }

    pub(super) fn of(event: &'a twinfeed_model::event::Event) -> Self {
        let twinfeed_model::event::Event { at_ms, kind, node, connector, message, attributes, .. } = event;
        Self { at_ms: *at_ms, kind, node, connector, message, attributes }
    }
}

/// The recipe of a market has the market's name instead of a `config`.
pub(super) fn recipe(recipe: &Recipe) -> Value {
    let definition: Value = serde_json::from_str(recipe.text).ok().filter(|_| !recipe.is_market()).unwrap_or_default();
    let market = recipe.market().map(|(name, _)| name);
    json!({"name": recipe.name, "description": recipe.description, "config": definition["config"], "market": market})
}
