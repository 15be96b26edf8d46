//! The proto3 JSON mapping of admin API responses: lowerCamelCase names, 64-bit numbers as strings, enums by name,
//! timestamps in RFC 3339. Fields with default values are printed too, so that scripts find every key.

use std::collections::BTreeMap;

use prost_types::Timestamp;
use serde_json::{Value, json};
use twinfeed_proto::admin::{
    CompareConnectorResponse, ComparedLine, Connector, ConnectorStatus, Event, ExamineCoverageResponse, ExaminedPeriod,
    FailoverConnectorResponse, FillProgress, GetStatusResponse, Member, RecordPosition, SamplePair, StreamHistory,
    Subscription, Task, Token, UpgradeClusterResponse, WhoAmIResponse,
};

use crate::text::rfc3339;

pub(crate) fn connector(c: &Connector) -> Value {
    json!({
        "name": c.name,
        "config": c.config,
        "targetState": c.target_state().as_str_name(),
        "status": c.status.as_ref().map(status),
        "etag": c.etag,
        "revision": c.revision.to_string(),
        "createTime": moment(c.create_time.as_ref()),
        "updateTime": moment(c.update_time.as_ref()),
    })
}

pub(crate) fn token(t: &Token) -> Value {
    json!({
        "name": t.name,
        "role": t.role().as_str_name(),
        "connectors": t.connectors,
        "createTime": moment(t.create_time.as_ref()),
        "createdBy": t.created_by,
        "expireTime": moment(t.expire_time.as_ref()),
        "revokeTime": moment(t.revoke_time.as_ref()),
        "valid": t.valid,
    })
}

pub(crate) fn identity(me: &WhoAmIResponse) -> Value {
    json!({
        "name": me.name,
        "role": me.role().as_str_name(),
        "connectors": me.connectors,
        "knownBy": me.known_by,
        "expireTime": moment(me.expire_time.as_ref()),
    })
}

fn status(s: &ConnectorStatus) -> Value {
    let discarded: BTreeMap<_, _> = s.frames_discarded.iter().map(|(reason, n)| (reason, n.to_string())).collect();
    json!({
        "state": s.state().as_str_name(),
        "message": s.message,
        "owner": s.owner,
        "standby": s.standby,
        "epoch": s.epoch.to_string(),
        "subscriptions": s.subscriptions.iter().map(subscription).collect::<Vec<_>>(),
        "atRisk": s.at_risk,
        "aligned": s.aligned,
        "recordsCommitted": s.records_committed.to_string(),
        "recordsPerSecond": s.records_per_second,
        "framesReceived": s.frames_received.to_string(),
        "framesDeduplicated": s.frames_deduplicated.to_string(),
        "framesDiscarded": discarded,
        "unackedRecords": s.unacked_records.to_string(),
        "spilledBytes": s.spilled_bytes.to_string(),
        "retainedFrames": s.retained_frames.to_string(),
        "latencyP50Ms": s.latency_p50_ms,
        "latencyP99Ms": s.latency_p99_ms,
        "topic": s.topic,
        "redundancy": s.redundancy().as_str_name(),
        "note": s.note,
        "idle": s.idle,
        "hasData": s.has_data,
        "primaryAlone": s.primary_alone,
        "secondaryAlone": s.secondary_alone,
        "primaryBehindMs": s.primary_behind_ms.to_string(),
        "secondaryBehindMs": s.secondary_behind_ms.to_string(),
        "unmatchedMs": s.unmatched_ms.to_string(),
        "skewMs": s.skew_ms.to_string(),
        "reserve": s.reserve,
        "faultsCovered": s.faults_covered,
        "tasks": s.tasks.iter().map(task).collect::<Vec<_>>(),
        "lag": s.lag.map(|lag| lag.to_string()),
        "waiting": s.waiting,
    })
}

pub(crate) fn history(h: &StreamHistory) -> Value {
    let fill = |f: &FillProgress| {
        json!({
            "startTime": moment(f.start_time.as_ref()),
            "endTime": moment(f.end_time.as_ref()),
            "manual": f.manual,
            "symbolsDone": f.symbols_done.to_string(),
            "symbols": f.symbols.to_string(),
            "written": f.written.to_string(),
            "stuck": f.stuck,
            "reason": f.reason,
        })
    };
    json!({
        "openGaps": h.open_gaps.to_string(),
        "fillableGaps": h.fillable_gaps.to_string(),
        "oldestGapTime": moment(h.oldest_gap_time.as_ref()),
        "interruptedSince": moment(h.interrupted_since.as_ref()),
        "fill": h.fill.as_ref().map(fill),
        "checkpointProblem": h.checkpoint_problem,
        "clockAheadMs": h.clock_ahead_ms.to_string(),
        "notes": h.notes,
    })
}

fn task(t: &Task) -> Value {
    json!({
        "index": t.index,
        "state": t.state().as_str_name(),
        "message": t.message,
        "note": t.note,
        "node": t.node,
        "epoch": t.epoch.to_string(),
        "recordsCommitted": t.records_committed.to_string(),
        "recordsFiltered": t.records_filtered.to_string(),
        "recordsSkipped": t.records_skipped.to_string(),
        "deadLetters": t.dead_letters.to_string(),
        "lag": t.lag.map(|lag| lag.to_string()),
        "lastCommitTime": moment(t.last_commit_time.as_ref()),
    "waitingSince": moment(t.waiting_since.as_ref()),
    })
}

fn subscription(s: &Subscription) -> Value {
    json!({
        "role": s.role,
        "node": s.node,
        "connected": s.connected,
        "connectedSince": moment(s.connected_since.as_ref()),
        "reconnects": s.reconnects.to_string(),
        "lastError": s.last_error,
        "url": s.url,
        "lastMessage": moment(s.last_message.as_ref()),
        "keepAlives": s.keep_alives.to_string(),
    })
}

pub(crate) fn comparison(name: &str, c: &CompareConnectorResponse) -> Value {
    let line = |line: &ComparedLine| {
        json!({
            "subscription": line.subscription.as_ref().map(subscription),
            "behindMs": line.behind_ms.to_string(),
            "alone": line.alone.to_string(),
        })
    };
    let pair = |pair: &SamplePair| json!({ "primary": pair.primary, "secondary": pair.secondary });
    json!({
        "connector": name,
        "state": c.state().as_str_name(),
        "summary": c.summary,
        "lines": c.lines.iter().map(line).collect::<Vec<_>>(),
        "unmatchedMs": c.unmatched_ms.to_string(),
        "skewMs": c.skew_ms.to_string(),
        "messages": c.messages.to_string(),
        "pointers": c.pointers,
        "samples": c.samples.iter().map(pair).collect::<Vec<_>>(),
        "advice": c.advice,
    })
}

pub(crate) fn member(m: &Member) -> Value {
    json!({
        "name": m.name,
        "id": m.id,
        "internalAddress": m.internal_address,
        "adminAddress": m.admin_address,
        "zone": m.zone,
        "role": m.role,
        "voter": m.voter,
        "up": m.up,
        "unknown": m.unknown,
        "draining": m.draining,
        "term": m.term.to_string(),
        "lastLogIndex": m.last_log_index.to_string(),
        "appliedIndex": m.applied_index.to_string(),
        "owned": m.owned,
        "standingBy": m.standing_by,
        "lastContactMs": m.last_contact_ms.to_string(),
        "version": m.version,
        "speaksMin": m.speaks_min,
        "speaksMax": m.speaks_max,
    })
}

pub(crate) fn cluster(s: &GetStatusResponse) -> Value {
    json!({
        "clusterId": s.cluster_id,
        "clusterName": s.cluster_name,
        "leader": s.leader,
        "term": s.term.to_string(),
        "members": s.members.iter().map(member).collect::<Vec<_>>(),
        "connectors": s.connectors.iter().map(connector).collect::<Vec<_>>(),
        "problems": s.problems,
        "version": s.version,
        "linearizable": s.linearizable,
        "clusterVersion": s.cluster_version,
    })
}

pub(crate) fn upgrade(u: &UpgradeClusterResponse) -> Value {
    json!({
        "fromVersion": u.from_version,
        "toVersion": u.to_version,
        "members": u.members.iter().map(member).collect::<Vec<_>>(),
    })
}

pub(crate) fn event(e: &Event) -> Value {
    json!({
        "time": moment(e.time.as_ref()),
        "kind": e.kind,
        "node": e.node,
        "connector": e.connector,
        "epoch": e.epoch.to_string(),
        "message": e.message,
        "attributes": e.attributes,
    })
}

pub(crate) fn failover(f: &FailoverConnectorResponse) -> Value {
    json!({
        "connector": f.connector.as_ref().map(connector),
        "fromNode": f.from_node,
        "toNode": f.to_node,
        "fromEpoch": f.from_epoch.to_string(),
        "toEpoch": f.to_epoch.to_string(),
        "durationMs": f.duration_ms.to_string(),
        "alsoMoved": f.also_moved,
    })
}

pub(crate) fn coverage(name: &str, c: &ExamineCoverageResponse) -> Value {
    let position =
        |p: &RecordPosition| json!({ "topic": p.topic, "partition": p.partition, "offset": p.offset.to_string() });
    let period = |p: &ExaminedPeriod| {
        json!({
            "state": p.state().as_str_name(),
            "startTime": moment(p.start_time.as_ref()),
            "endTime": moment(p.end_time.as_ref()),
            "cause": p.cause,
            "positions": p.positions.iter().map(position).collect::<Vec<_>>(),
            "ongoing": p.ongoing,
            "symbols": p.symbols,
            "covers": p.covers,
            "hasBooks": p.has_books,
            "booksValidTime": moment(p.books_valid_time.as_ref()),
            "problem": p.problem,
            "written": p.written.to_string(),
            "expired": p.expired,
            "unknownReason": p.unknown_reason,
        })
    };
    json!({
        "name": name,
        "periods": c.periods.iter().map(period).collect::<Vec<_>>(),
        "startTime": moment(c.start_time.as_ref()),
        "endTime": moment(c.end_time.as_ref()),
        "checkpointProblem": c.checkpoint_problem,
    })
}

fn moment(moment: Option<&Timestamp>) -> Value {
    moment.map_or(Value::Null, |moment| Value::String(rfc3339(moment)))
}
