//! The client end of a node's presence stream to the leader. It sends what has changed in its report, at once on a
//! suspected failure or an event, and otherwise as often as the leader needs a sign of life. It receives the leader's view.
//! Each end sends the events that the other lacks.

use std::time::Duration;

use tokio::{
    sync::{mpsc, watch},
    time::{Instant, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, transport::Endpoint};
use twinfeed_model::{
    event::EventWatermarks,
    ids::NodeId,
    report::{ClusterView, NodeReport, StreamReports},
    task::TaskReports,
};
use twinfeed_proto::internal::{
    Envelope, PresenceReport, PresenceView, presence_service_client::PresenceServiceClient,
};
use twinfeed_runtime::clock::wall_ms;

use super::{
    EVENTS_BYTES_MAX, LeaderUpdate, PresenceMessage,
    changes::{CountsPace, ReportDeltaEncoder},
    chunks::{self, ChunkAssembler},
    wait_for_events,
    watchdog::RuntimeWatchdog,
};
use crate::{
    events::EventLog,
    health::NO_LEADER,
    raft::{RaftHandle, RaftStatus},
};

/// Interval at which the reports of streams and tasks are checked for changes.
const REPORT_EVERY: Duration = Duration::from_millis(100);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const RETRY: Duration = Duration::from_millis(50);
/// Timeout after which a stream on which the leader sends or accepts nothing is closed and reconnected.
const LEADER_SILENT_MAX: Duration = Duration::from_millis(1_500);
/// Maximum number of messages queued for the leader.
const MESSAGES_MAX: usize = 16;

/// The sources of this node's reports, and the destinations of the leader's replies.
pub struct PresenceClient {
    pub raft: RaftHandle,
    pub name: String,
    /// URL of the node's status page; empty if it serves none.
    pub page: String,
    pub streams: watch::Receiver<StreamReports>,
    pub pulse: RuntimeWatchdog,
    pub leaving: watch::Receiver<bool>,
    pub events: EventLog,
    pub suspects: mpsc::Receiver<NodeId>,
    pub view: watch::Sender<ClusterView>,
    /// Maximum size of a message between nodes, in both directions.
    pub message_bytes_max: usize,
}

/// Keeps a presence stream open to the current leader, for as long as it is polled.
pub async fn keep_present(local: PresenceClient) {
    keep_present_with_tasks(local, watch::channel(TaskReports::new()).1).await;
}

/// Like [`keep_present`], and also sends the reports of this node's tasks.
pub async fn keep_present_with_tasks(mut local: PresenceClient, tasks: watch::Receiver<TaskReports>) {
    loop {
        let Some((leader, address)) = leader_address(&local.raft) else {
            pause(&local.raft, None).await;
            continue;
        };
        let ended = session(&mut local, &tasks, leader, &address).await;
        // The reports stay, for the coordinator of a new leader, but they are no longer current.
        local.view.send_modify(|view| view.leader = NO_LEADER);
        if let Err(error) = ended {
            tracing::debug!(leader, %address, %error, "presence.ended");
            if leader != local.raft.node_id() {
                local.raft.replace_leader(leader, &address).await;
            }
        }
        pause(&local.raft, Some(leader)).await;
    }
}

/// Waits before the next attempt. Returns at once for a new leader, since takeovers wait for the standbys' reports.
async fn pause(raft: &RaftHandle, tried: Option<NodeId>) {
    let mut status = raft.status();
    let is_new = async {
        while leader_address(raft).is_none_or(|(leader, _)| Some(leader) == tried) {
            status.changed().await.ok()?;
        }
        Some(())
    };
    tokio::select! {
        Some(()) = is_new => {}
        () = tokio::time::sleep(RETRY) => {}
    }
}

fn leader_address(raft: &RaftHandle) -> Option<(NodeId, String)> {
    let leader = raft.status().borrow().leader?;
    let state = raft.state();
    let address = state.borrow().nodes().get(&leader)?.internal_address.clone();
    Some((leader, address))
}

async fn session(
    local: &mut PresenceClient,
    tasks: &watch::Receiver<TaskReports>,
    leader: NodeId,
    address: &str,
) -> Result<(), Status> {
    let channel = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| Status::invalid_argument(error.to_string()))?
        .connect_timeout(CONNECT_TIMEOUT)
        .connect_with_connector(local.raft.peers().dialer().connector())
        .await
        .map_err(|error| Status::unavailable(error.to_string()))?;
    let (out, reports) = mpsc::channel(MESSAGES_MAX);
    let mut sender = PresenceSender::new(out, local.raft.peers().envelope(leader), tasks.clone());
    let mut client = PresenceServiceClient::new(channel)
        .max_decoding_message_size(local.message_bytes_max)
        .max_encoding_message_size(local.message_bytes_max);
    // The first report may be larger than the queue, so it is sent while the call starts.
    let first = sender.send_report(local, Vec::new());
    let answer = async { client.presence(ReceiverStream::new(reports)).await };
    let (first, answer) = timeout(LEADER_SILENT_MAX, async { tokio::join!(first, answer) })
        .await
        .map_err(|_| Status::deadline_exceeded("the leader did not respond"))?;
    let mut views = answer?.into_inner();
    first?;
    let mut tasks = tasks.clone();
    let mut raft = local.raft.status();
    let mut added = local.events.added();
    let mut assembler = ChunkAssembler::default();
    let mut received_at = Instant::now();
    let mut checked_at = Instant::now();
    // Streams and tasks do not announce their changes. A node without any has nothing to check.
    let mut may_have_news = true;
    loop {
        let mut suspects = Vec::new();
        let soonest = checked_at + REPORT_EVERY;
        let check_at = if may_have_news { soonest } else { soonest.max(sender.sent_at + sender.pause_max) };
        let roles_changed = async {
            tokio::select! {
                Ok(()) = local.streams.changed() => {}
                Ok(()) = tasks.changed() => {}
                Ok(()) = local.leaving.changed() => {}
                else => std::future::pending().await,
            }
        };
        tokio::select! {
            view = views.message() => match view? {
                Some(view) => {
                    received_at = Instant::now();
                    if !local.receive_view(&mut sender, &mut assembler, &view)? {
                        continue;
                    }
                }
                None => return Ok(()),
            },
            // A frozen leader keeps its connections open, and its successor is known before the timeout expires.
            changed = raft.changed() => {
                let now = raft.borrow_and_update().leader;
                if changed.is_err() || now.is_some_and(|now| now != leader) {
                    return Ok(());
                }
                may_have_news = true;
                continue;
            }
            () = roles_changed, if !may_have_news => {
                may_have_news = true;
                continue;
            }
            () = tokio::time::sleep_until(received_at + LEADER_SILENT_MAX) => {
                return Err(Status::deadline_exceeded("the leader stopped sending updates"));
            }
            () = tokio::time::sleep_until(check_at) => {}
            Some(suspect) = local.suspects.recv() => suspects.push(suspect),
            () = wait_for_events(&mut added, sender.sent_at) => {}
        }
        checked_at = Instant::now();
        may_have_news = !local.streams.borrow().is_empty();
        may_have_news |= !tasks.borrow().is_empty();
        if local.pulse.has_stopped() {
            continue;
        }
        timeout(LEADER_SILENT_MAX, sender.send_report(local, suspects))
            .await
            .map_err(|_| Status::unavailable("the leader is not accepting reports"))??;
    }
}

/// The sending side of one session, with what the leader has received so far.
struct PresenceSender {
    out: mpsc::Sender<PresenceReport>,
    envelope: Envelope,
    report: ReportDeltaEncoder,
    pace: CountsPace,
    tasks: watch::Receiver<TaskReports>,
    /// The events that the leader has; None until its first message.
    events: Option<EventWatermarks>,
    sent_at: Instant,
    /// The longest pause between two reports that the leader accepts.
    pause_max: Duration,
}

impl PresenceSender {
    fn new(out: mpsc::Sender<PresenceReport>, envelope: Envelope, tasks: watch::Receiver<TaskReports>) -> Self {
        Self {
            out,
            envelope,
            report: ReportDeltaEncoder::default(),
            pace: CountsPace::default(),
            tasks,
            events: None,
            sent_at: Instant::now(),
            pause_max: Duration::ZERO,
        }
    }

    /// Sends a report if there is news, or if the next check would be too late for the leader.
    async fn send_report(&mut self, local: &PresenceClient, suspects: Vec<NodeId>) -> Result<(), Status> {
        let report = local.report(&self.tasks);
        let counts = self.pace.is_due(report.streams.len());
        let events = match &mut self.events {
            Some(reported) => local.events.next_batch(reported, EVENTS_BYTES_MAX),
            None => Vec::new(),
        };
        let reported = PresenceMessage {
            report: self.report.next_delta(&report, counts),
            suspects,
            through: local.events.through(),
            events: events.into_iter().map(|event| (*event).clone()).collect(),
            sent_at_ms: Some(wall_ms()),
            expiry: *local.raft.own_expiry.borrow(),
        };
        let has_news = self.report.has_news || !reported.suspects.is_empty() || !reported.events.is_empty();
        if !has_news && self.sent_at.elapsed() + REPORT_EVERY < self.pause_max {
            return Ok(());
        }
        self.sent_at = Instant::now();
        let body = serde_json::to_vec(&reported).map_err(|error| Status::internal(error.to_string()))?;
        for (body, more) in chunks::split(body) {
            let report = PresenceReport { envelope: Some(self.envelope.clone()), body, more };
            self.out.send(report).await.map_err(|_| Status::unavailable("the leader is not accepting reports"))?;
        }
        Ok(())
    }
}

impl PresenceClient {
    fn report(&self, tasks: &watch::Receiver<TaskReports>) -> NodeReport {
        let RaftStatus { node_id, term, last_log_index, applied_index, .. } = *self.raft.status().borrow();
        let leaving = *self.leaving.borrow();
        NodeReport {
            id: node_id,
            name: self.name.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            page: self.page.clone(),
            leaving,
            make_before_break: true,
            term,
            last_log_index,
            applied_index,
            ..NodeReport::of_workers(&self.streams, tasks)
        }
    }

    /// Handles a message from the leader. Returns true for the first update, which shows the events the leader lacks.
    fn receive_view(
        &self,
        sender: &mut PresenceSender,
        assembler: &mut ChunkAssembler,
        view: &PresenceView,
    ) -> Result<bool, Status> {
        let Some(body) = assembler.add(&view.body, view.more)? else { return Ok(false) };
        // An undecodable update ends the session: the following deltas would have no base.
        let update: LeaderUpdate = serde_json::from_slice(&body)
            .map_err(|error| Status::internal(format!("cannot decode an update from the leader: {error}")))?;
        let mut view_is_whole = true;
        self.view.send_modify(|known| view_is_whole = update.view.apply(known));
        if !view_is_whole {
            return Err(Status::internal("an update from the leader depends on an earlier one that was not received"));
        }
        self.raft.clocks_ahead_ms.send_replace(update.clocks_ahead_ms);
        self.raft.expiries.send_replace(update.expiries);
        update.events.into_iter().for_each(|event| self.events.receive(event));
        sender.pause_max = Duration::from_millis(update.report_pause_ms.unwrap_or(0));
        let is_first = sender.events.is_none();
        sender.events.get_or_insert_default().join(&update.through);
        Ok(is_first)
    }
}
