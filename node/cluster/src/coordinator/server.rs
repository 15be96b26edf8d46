//! The leader's end of the presence streams.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep_until, timeout},
};
use tokio_stream::{Stream, wrappers::ReceiverStream};
use tonic::{Request, Response, Status, Streaming};
use twinfeed_model::{event::EventWatermarks, ids::NodeId, report::NodeReport};
use twinfeed_proto::internal::{PresenceReport, PresenceView, presence_service_server::PresenceService};
use twinfeed_runtime::{
    clock::{next_multiple, wall_ms},
    supervise::{JobKind, Spawner},
};
use twinfeed_telemetry::cause;
use twinfeed_wire::ConnectionPeer;

use super::{
    EVENTS_BYTES_MAX, Expiries, LeaderUpdate, PresenceMessage,
    actor::{CoordinatorHandle, CoordinatorInput},
    changes::ViewDeltaEncoder,
    chunks::{self, ChunkAssembler},
    clocks::{self, ClockMeter, ClockOffsets},
    wait_for_events,
};
use crate::{
    events::EventLog,
    health::NO_LEADER,
    raft::{RaftHandle, RaftStatus},
};

/// Interval between the leader's messages to a node, apart from those for events. Of those without news, this many in a
/// row are left out. A node reconnects after 1.5 s without a message.
const BULLETIN_EVERY: Duration = Duration::from_millis(200);
const BULLETINS_SKIPPED_MAX: u32 = 2;
/// Timeout for the first report of a stream.
const FIRST_REPORT_WITHIN: Duration = Duration::from_secs(2);
/// Maximum number of messages queued for a node.
const MESSAGES_MAX: usize = 16;

/// The gRPC presence service. It refuses streams while this node is not the leader.
pub struct PresenceServer {
    raft: RaftHandle,
    coordinator: CoordinatorHandle,
    events: EventLog,
    spawner: Spawner,
    streams: AtomicU64,
    /// The measured clocks of the nodes that have a stream.
    clocks: watch::Sender<ClockOffsets>,
    expiries: watch::Sender<Expiries>,
}

impl PresenceServer {
    pub fn new(raft: RaftHandle, coordinator: CoordinatorHandle, events: EventLog, spawner: Spawner) -> Self {
        let (streams, clocks, expiries) = Default::default();
        Self { raft, coordinator, events, spawner, streams, clocks, expiries }
    }
}

type ViewStream = Pin<Box<dyn Stream<Item = Result<PresenceView, Status>> + Send>>;

#[tonic::async_trait]
impl PresenceService for PresenceServer {
    type PresenceStream = ViewStream;

    async fn presence(
        &self,
        request: Request<Streaming<PresenceReport>>,
    ) -> Result<Response<Self::PresenceStream>, Status> {
        if !self.coordinator.leads() {
            return Err(Status::unavailable("this node is not the leader"));
        }
        let mut inbound = Inbound {
            raft: self.raft.clone(),
            peer: request.extensions().get().cloned(),
            reports: request.into_inner(),
            assembler: ChunkAssembler::default(),
            from: None,
            clock: ClockMeter::default(),
            clocks: self.clocks.clone(),
        };
        let first = timeout(FIRST_REPORT_WITHIN, inbound.next())
            .await
            .map_err(|_| Status::deadline_exceeded("no report within 2 s"))??
            .ok_or_else(|| Status::invalid_argument("the stream ended before its first report"))?;
        let stream = self.streams.fetch_add(1, Ordering::Relaxed) + 1;
        let node = first.report.node_id();
        let coordinator = self.coordinator.clone();
        let events = self.events.clone();
        let clocks = self.clocks.clone();
        let expiries = self.expiries.clone();
        let session = PresenceSession { stream, coordinator, events, raft: self.raft.status(), clocks, expiries };
        let through = first.through.clone();
        let known = session.receive_report(first, None).await?;
        let name = known.name.clone();
        let (out, views) = mpsc::channel(MESSAGES_MAX);
        self.spawner.spawn(JobKind::PresenceStream, format!("presence of node {node}"), move |_| async move {
            tokio::select! {
                () = session.announce(&out, through) => {}
                ended = session.listen(inbound, known) => if let Err(status) = ended {
                    tracing::warn!(node, error = %describe_end(&name, &status), "presence.refused");
                    // A node that has disconnected needs no answer.
                    let _ = out.send(Err(status)).await;
                }
            }
            session.clocks.send_if_modified(|clocks| clocks.remove(&node).is_some());
            session.expiries.send_if_modified(|expiries| expiries.remove(&node).is_some());
            session.coordinator.send(CoordinatorInput::StreamEnded { stream, node }).await;
            Ok(())
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(views))))
    }
}

/// Describes why a node's stream failed. Only a transport failure has a source.
fn describe_end(node: &str, status: &Status) -> String {
    let why = cause::describe(status);
    match std::error::Error::source(status) {
        Some(_) => format!("lost the connection to {node}: {why}"),
        None => format!("rejected a report from {node}: {why}"),
    }
}

/// The incoming reports of one stream. Each must come from the node that opened it and be addressed to this node.
struct Inbound {
    raft: RaftHandle,
    peer: Option<ConnectionPeer>,
    reports: Streaming<PresenceReport>,
    assembler: ChunkAssembler,
    /// The node that opened the stream.
    from: Option<NodeId>,
    clock: ClockMeter,
    clocks: watch::Sender<ClockOffsets>,
}

impl Inbound {
    /// Returns the next report, or None at the end of the stream.
    async fn next(&mut self) -> Result<Option<PresenceMessage>, Status> {
        while let Some(message) = self.reports.message().await? {
            self.raft.check(self.peer.as_ref(), message.envelope.as_ref())?;
            let sender = message.envelope.map(|envelope| envelope.from_node);
            if let Some(body) = self.assembler.add(&message.body, message.more)? {
                let presence: PresenceMessage = serde_json::from_slice(&body)
                    .map_err(|error| Status::invalid_argument(format!("unreadable report: {error}")))?;
                let reported = presence.report.node_id();
                if sender != Some(reported) || *self.from.get_or_insert(reported) != reported {
                    let sender = sender.unwrap_or_default();
                    let text = format!(
                        "node {sender} sent a report of node {reported}: a stream may carry only its own node's reports"
                    );
                    return Err(Status::invalid_argument(text));
                }
                let now = Instant::now().into_std();
                if let Some(ahead_ms) = presence.sent_at_ms.and_then(|at_ms| self.clock.add(at_ms, wall_ms(), now)) {
                    self.clocks.send_if_modified(|clocks| clocks.insert(reported, ahead_ms) != Some(ahead_ms));
                }
                return Ok(Some(presence));
            }
        }
        Ok(None)
    }
}

/// One node's stream.
struct PresenceSession {
    stream: u64,
    coordinator: CoordinatorHandle,
    events: EventLog,
    raft: watch::Receiver<RaftStatus>,
    clocks: watch::Sender<ClockOffsets>,
    expiries: watch::Sender<Expiries>,
}

impl PresenceSession {
    /// Handles one message and returns the node's updated full report.
    async fn receive_report(
        &self,
        presence: PresenceMessage,
        known: Option<Arc<NodeReport>>,
    ) -> Result<Arc<NodeReport>, Status> {
        // Store the events before an update can acknowledge them.
        presence.events.into_iter().for_each(|event| self.events.receive(event));
        let report = presence.report.apply_shared(known);
        let report = report.ok_or_else(|| Status::invalid_argument("a stream must begin with a full report"))?;
        self.expiries.send_if_modified(|expiries| match presence.expiry {
            Some(expiry) => expiries.insert(report.id, expiry) != Some(expiry),
            None => expiries.remove(&report.id).is_some(),
        });
        let received =
            CoordinatorInput::Report { stream: self.stream, report: report.clone(), suspects: presence.suspects };
        self.coordinator.send(received).await;
        Ok(report)
    }

    /// Forwards reports to the coordinator until the stream ends or fails.
    async fn listen(&self, mut inbound: Inbound, mut known: Arc<NodeReport>) -> Result<(), Status> {
        while let Some(presence) = inbound.next().await? {
            known = self.receive_report(presence, Some(known)).await?;
        }
        Ok(())
    }

    /// Sends view deltas at intervals, and events at once, for as long as this node is the leader.
    async fn announce(&self, out: &mpsc::Sender<Result<PresenceView, Status>>, mut sent: EventWatermarks) {
        let mut added = self.events.added();
        let mut due_at = Instant::now();
        let mut skipped = 0;
        let mut had_quorum = true;
        let mut reported_view = ViewDeltaEncoder::default();
        let mut sent_at = Instant::now();
        loop {
            tokio::select! {
                // All sessions have the same phase, and so share a wake-up.
                () = sleep_until(due_at) => due_at = next_multiple(BULLETIN_EVERY, Instant::now().into_std()).into(),
                () = wait_for_events(&mut added, sent_at) => {}
            }
            // Events that do not fit into one message follow at once.
            loop {
                if !self.coordinator.leads() {
                    return;
                }
                let events: Vec<_> = self.events.next_batch(&mut sent, EVENTS_BYTES_MAX);
                let more = !events.is_empty();
                let events = events.into_iter().map(|event| (*event).clone()).collect();
                let mut view = self.coordinator.view_delta(&mut reported_view);
                // Without a quorum this node may have been replaced, which the followers that it still reaches cannot tell.
                let has_quorum = self.raft.borrow().leader.is_some();
                if !has_quorum {
                    view.leader = NO_LEADER;
                }
                let has_news = std::mem::replace(&mut had_quorum, has_quorum) != has_quorum || reported_view.has_news;
                if !more && !has_news && skipped < BULLETINS_SKIPPED_MAX {
                    skipped += 1;
                    break;
                }
                (skipped, sent_at) = (0, Instant::now());
                let report_pause_ms = Some(self.coordinator.report_pause_ms);
                let clocks_ahead_ms = clocks::if_different(&self.clocks.borrow());
                let update = LeaderUpdate {
                    view,
                    through: self.events.through(),
                    events,
                    report_pause_ms,
                    clocks_ahead_ms,
                    expiries: self.expiries.borrow().clone(),
                };
                if !send(out, &update).await {
                    return;
                }
                if !more {
                    break;
                }
            }
        }
    }
}

/// Sends an update. Returns false if it cannot be encoded or the node has disconnected.
async fn send(out: &mpsc::Sender<Result<PresenceView, Status>>, update: &LeaderUpdate) -> bool {
    let body = match serde_json::to_vec(update) {
        Ok(body) => body,
        Err(error) => {
            tracing::error!(%error, "presence.unwritable");
            return false;
        }
    };
    for (body, more) in chunks::split(body) {
        if out.send(Ok(PresenceView { body, more })).await.is_err() {
            return false;
        }
    }
    true
}
