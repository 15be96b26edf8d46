//! `WatchConnectors`: the current connectors, then every change of a configuration, state or role. Counters do not count
//! as changes, because they move with every message.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::time::Instant;
use tokio_stream::Stream;
use tonic::Status;
use twinfeed_cluster::{access::Principal, health::ClusterSnapshot};
use twinfeed_proto::admin::{
    Connector, ConnectorStatus, Task, WatchConnectorsResponse, watch_connectors_response::Kind,
};

use super::convert;
use crate::admin::{Admin, Error};

/// Interval of the bookmarks that show an idle watcher that the stream is alive.
const BOOKMARK_EVERY: Duration = Duration::from_secs(10);
/// Three times the longest default election: a watch on a partitioned node must end rather than hang.
const LEADERLESS_MAX: Duration = Duration::from_millis(2_400);

/// Streams the changes that the watcher may see. Ends with UNAVAILABLE after `LEADERLESS_MAX` without a leader.
pub(super) fn connectors(
    admin: Admin,
    watcher: Arc<Principal>,
) -> impl Stream<Item = Result<WatchConnectorsResponse, Status>> {
    async_stream::stream! {
        let mut sources = admin.changes();
        let mut reported = BTreeMap::new();
        let mut bookmark_at = Instant::now();
        let mut leader_seen_at = Instant::now();
        loop {
            let snapshot = admin.local_snapshot();
            let changes = differences(&mut reported, &snapshot, &watcher);
            let fresh = !changes.is_empty();
            for change in changes {
                yield Ok(change);
            }
            if fresh || Instant::now() >= bookmark_at {
                bookmark_at = Instant::now() + BOOKMARK_EVERY;
                yield Ok(response(Kind::Bookmark, None, snapshot.raft.applied_index));
            }
            let mut wake_at = bookmark_at;
            if snapshot.raft.leader.is_some() {
                leader_seen_at = Instant::now();
            } else {
                wake_at = wake_at.min(leader_seen_at + LEADERLESS_MAX);
            }
            if leader_seen_at.elapsed() >= LEADERLESS_MAX {
                let text = "the cluster has no leader; watch through another node".to_owned();
                yield Err(Error::Unavailable { reason: "NO_LEADER", text }.into());
                return;
            }
            tokio::select! {
                is_open = sources.next() => if !is_open { return },
                () = tokio::time::sleep_until(wake_at) => {}
            }
        }
    }
}

/// Returns the changes since `reported`, the connectors as last sent to the watcher, and updates it.
fn differences(
    reported: &mut BTreeMap<String, Connector>,
    snapshot: &ClusterSnapshot,
    watcher: &Principal,
) -> Vec<WatchConnectorsResponse> {
    let revision = snapshot.raft.applied_index;
    let mut changes = Vec::new();
    reported.retain(|name, known| {
        let stays = snapshot.state.connectors().contains_key(name);
        if !stays {
            changes.push(response(Kind::Deleted, Some(known.clone()), revision));
        }
        stays
    });
    for connector in snapshot.state.connectors().values().filter(|connector| watcher.can_access(&connector.name)) {
        let shown = convert::connector(snapshot, connector);
        let steady = without_counters(shown.clone());
        match reported.insert(connector.name.clone(), steady.clone()) {
            None => changes.push(response(Kind::Added, Some(shown), revision)),
            Some(known) if known != steady => changes.push(response(Kind::Modified, Some(shown), revision)),
            Some(_) => {}
        }
    }
    changes
}

fn response(kind: Kind, connector: Option<Connector>, revision: u64) -> WatchConnectorsResponse {
    WatchConnectorsResponse { kind: kind.into(), connector, revision }
}

fn without_counters(connector: Connector) -> Connector {
    let status = connector.status.map(|status| ConnectorStatus {
        records_committed: 0,
        records_per_second: 0.0,
        frames_received: 0,
        frames_deduplicated: 0,
        unacked_records: 0,
        retained_frames: 0,
        spilled_bytes: 0,
        latency_p50_ms: 0.0,
        latency_p99_ms: 0.0,
        lag: None,
        tasks: status.tasks.iter().cloned().map(task_without_counters).collect(),
        ..status
    });
    Connector { status, ..connector }
}

fn task_without_counters(Task { index, state, message, note, node, epoch, .. }: Task) -> Task {
    Task { index, state, message, note, node, epoch, ..Task::default() }
}
