//! Supplies the metrics with their data: this node's reports, and the health model's verdicts.

use twinfeed_cluster::{health::Condition, raft::RaftHandle};
use twinfeed_model::task::{TaskId, TaskPhase, TaskReport};
use twinfeed_runtime::supervise::JobError;
use twinfeed_telemetry::{Facts, Metrics, RaftFacts, RelayFacts, Risk, TaskFacts};
use twinfeed_wire::Credentials;

use crate::{admin::Admin, worker::Worker};

/// Makes every scrape read the same snapshots as status does.
pub(super) fn connect(metrics: &Metrics, admin: &Admin, worker: &Worker, credentials: Option<Credentials>) {
    let source = admin.clone();
    metrics.derive_risks_from(move || {
        let snapshot = source.local_snapshot();
        let exported = Condition::all(&snapshot).filter(Condition::is_risk_exported);
        exported.map(|it| (it.connector.name.clone(), Risk { at_risk: it.at_risk, idle: it.idle })).collect()
    });
    let tasks = admin.tasks.clone();
    metrics.derive_tasks_from(move || tasks.borrow().iter().filter_map(|(id, it)| task_facts(id, it)).collect());
    let expiries = move || credentials.iter().flat_map(Credentials::expiries).collect::<Vec<_>>();
    let source = expiries.clone();
    metrics.derive_certificate_warning_from(move || source().iter().map(|it| it.warning_s).min());
    let admin = admin.clone();
    let streams = worker.reports();
    let relayed = worker.relayed();
    metrics.derive_from(move || {
        let snapshot = admin.local_snapshot();
        let status = admin.raft.current_status();
        let is_leader = snapshot.raft.leader == Some(status.node_id);
        // A follower leaves the states to its leader. Without one, no other node may be left to export them.
        let states = Condition::all(&snapshot).take_while(|_| is_leader || snapshot.raft.leader.is_none());
        let others = snapshot.state.nodes().values().filter(|node| is_leader && node.id != status.node_id);
        let peers =
            others.filter_map(|node| Some((node.name.clone(), snapshot.node(node.id)?.last_contact_ms as f64 / 1e3)));
        let streams = streams.borrow().values().map(|report| report.borrow().clone()).collect();
        Facts {
            streams,
            states: states.map(|condition| (condition.connector.name.clone(), condition.state)).collect(),
            raft: RaftFacts {
                has_leader: snapshot.raft.leader.is_some(),
                is_leader,
                term: status.term,
                voters: status.voters.len(),
                last_log_index: status.last_log_index,
                applied_index: status.applied_index,
            },
            peers: peers.collect(),
            relay: RelayFacts { sent: relayed.sent(), received: relayed.received() },
            certificate_ends_s: expiries().iter().min().map(|it| it.at_s as f64),
        }
    });
}

fn task_facts(id: &str, report: &TaskReport) -> Option<TaskFacts> {
    let TaskId { connector, index } = TaskId::parse(id)?;
    Some(TaskFacts {
        connector,
        index,
        is_running: report.phase == TaskPhase::Running,
        has_note: report.phase == TaskPhase::Running && !report.message.is_empty(),
        waiting_since_ms: report.waiting_since_ms().unwrap_or(0),
        committed: report.records_committed,
        filtered: report.records_filtered,
        skipped: report.records_skipped,
        dead_letters: report.dead_letters,
        retries: report.retries,
        lag: report.lag,
        last_commit_ms: report.last_commit_ms,
        last_gap_ms: report.last_gap_ms,
    })
}

/// Counts the leader changes that this node sees.
pub(super) async fn count_leader_changes(raft: &RaftHandle, metrics: &Metrics) -> Result<(), JobError> {
    let mut status = raft.status();
    let mut last_leader = None;
    loop {
        last_leader = status.wait_for(|now| now.leader.is_some() && now.leader != last_leader).await?.leader;
        metrics.leader_changed();
    }
}
