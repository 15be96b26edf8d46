//! The state shared by the admin API's services, and the listener that serves them along with health and reflection.
//! Every node serves the API: proposals and reads are forwarded to the leader.

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;
use tonic::{Status, service::Routes, transport::Server};
use tonic_health::{ServingStatus, server::HealthReporter};
use twinfeed_proto::{
    DESCRIPTOR_SET,
    admin::{
        access_service_server::{AccessServiceServer, SERVICE_NAME as ACCESS_SERVICE},
        cluster_service_server::{ClusterServiceServer, SERVICE_NAME as CLUSTER_SERVICE},
        connector_service_server::{ConnectorServiceServer, SERVICE_NAME as CONNECTOR_SERVICE},
    },
};
use twinfeed_wire::Listener;

use super::{
    audit::{self, Audit},
    caller::Caller,
    changes::check_request_id,
    condition::ClusterSnapshot,
    guard::Guard,
    status::{self, Subject},
};
use crate::{
    access::{AuthMethod, Authenticator},
    clock::wall_ms,
    control::State,
    events::EventLog,
    model::{
        command::{Command, Proposal, request_digest},
        report::ClusterView,
    },
    raft::RaftHandle,
    supervise::TaskError,
    taps::Taps,
    telemetry::levels::Levels,
};

/// Maximum number of concurrent calls per connection.
const STREAMS_MAX: u32 = 200;
const HEADER_BYTES_MAX: u32 = 16 * 1024;
/// Timeout for a call, including sending the request: the longest wait that a caller can ask for, plus a margin.
const CALL_TIME_MAX: Duration = Duration::from_secs(620);
/// Keepalive interval and timeout, to detect half-open connections.
const KEEPALIVE: Duration = Duration::from_secs(20);
/// Grace period at shutdown: a client that keeps its connection open must not delay the node.
const DRAIN: Duration = Duration::from_millis(1_500);

/// The identity of a request, by which the state machine recognises a retry.
#[derive(Debug, Clone, Copy)]
pub(super) struct RequestKey<'a> {
    /// The request id that the client sent.
    pub(super) id: &'a str,
    /// The digest of the request's content.
    pub(super) digest: u64,
}

/// Size limits of the admin API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum size of a request or response.
    pub message_bytes_max: usize,
    /// Maximum size of a feed message that nodes can relay to each other.
    pub relayed_bytes_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { message_bytes_max: 4 * 1024 * 1024, relayed_bytes_max: 64 * 1024 * 1024 }
    }
}

/// The admin API of this node. Cheap to clone.
#[derive(Clone)]
pub struct Admin {
    pub(super) raft: RaftHandle,
    pub(super) view: watch::Receiver<ClusterView>,
    pub(super) events: EventLog,
    pub(super) levels: Levels,
    pub(super) limits: Limits,
    /// This node's authentication settings.
    pub(super) gate: Arc<Authenticator>,
    /// Ends every streaming response.
    pub(super) stop: CancellationToken,
    /// Taps on the messages that this node reads.
    pub taps: Taps,
}

impl Admin {
    /// Creates the API from its data sources: Raft, the leader's view of the cluster, the event log and the log levels.
    pub fn new(
        raft: RaftHandle,
        view: watch::Receiver<ClusterView>,
        events: EventLog,
        levels: Levels,
        limits: Limits,
    ) -> Self {
        let (gate, stop, taps) = (Arc::default(), CancellationToken::new(), Taps::default());
        Self { raft, view, events, levels, limits, gate, stop, taps }
    }

    /// Sets the authentication methods that apply in addition to the cluster's tokens.
    pub fn with_authenticator(self, gate: Authenticator) -> Self {
        Self { gate: gate.into(), ..self }
    }

    /// Creates the guard. The node's listeners share it, so that they share its rate limits.
    pub fn guard(&self) -> Guard {
        let audit = Audit::new(self.events.clone(), self.raft.node_name());
        Guard::new(Authenticator::clone(&self.gate), self.raft.clone(), audit)
    }

    /// Serves the API until `stop`. Calls in flight get a short grace period.
    ///
    /// # Errors
    /// When the listener fails, or the descriptors compiled in cannot be read.
    pub async fn serve(mut self, listener: Listener, guard: Guard, stop: CancellationToken) -> Result<(), TaskError> {
        self.stop = stop.clone();
        let (health, health_service) = tonic_health::server::health_reporter();
        let bytes_max = self.limits.message_bytes_max;
        let connectors = ConnectorServiceServer::new(self.clone())
            .max_decoding_message_size(bytes_max)
            .max_encoding_message_size(bytes_max);
        let cluster = ClusterServiceServer::new(self.clone())
            .max_decoding_message_size(bytes_max)
            .max_encoding_message_size(bytes_max);
        let access = AccessServiceServer::new(self.clone());
        let routes = Routes::new(connectors)
            .add_service(cluster)
            .add_service(access)
            .add_service(health_service)
            .add_service(reflection().build_v1()?)
            .add_service(reflection().build_v1alpha()?);
        let server = Server::builder()
            .layer(guard)
            .max_concurrent_streams(STREAMS_MAX)
            .http2_max_header_list_size(HEADER_BYTES_MAX)
            .timeout(CALL_TIME_MAX)
            .http2_keepalive_interval(Some(KEEPALIVE))
            .http2_keepalive_timeout(Some(KEEPALIVE))
            .add_routes(routes)
            .serve_with_incoming_shutdown(listener.incoming(), stop.clone().cancelled_owned());
        // tonic's graceful shutdown would wait forever for clients that do not disconnect.
        let overdue = async {
            stop.cancelled().await;
            tokio::time::sleep(DRAIN).await;
        };
        tokio::select! {
            served = server => Ok(served?),
            ended = self.report_health(health) => ended,
            () = overdue => Ok(()),
        }
    }

    /// Reports the process as always serving, and the services as serving while there is a leader.
    async fn report_health(&self, health: HealthReporter) -> Result<(), TaskError> {
        let mut raft = self.raft.status();
        health.set_service_status("", ServingStatus::Serving).await;
        loop {
            let leader = raft.borrow_and_update().leader;
            let serving = if leader.is_some() { ServingStatus::Serving } else { ServingStatus::NotServing };
            health.set_service_status(CONNECTOR_SERVICE, serving).await;
            health.set_service_status(CLUSTER_SERVICE, serving).await;
            health.set_service_status(ACCESS_SERVICE, serving).await;
            if raft.changed().await.is_err() {
                // Raft has stopped and reports that itself; this task must not be the one to end the node.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Combines the given state with the current reports and Raft status.
    pub(super) fn snapshot(&self, state: Arc<State>) -> ClusterSnapshot {
        ClusterSnapshot { state, view: self.view.borrow().clone(), raft: self.raft.status().borrow().clone() }
    }

    /// Returns this node's local snapshot, which may be stale.
    pub(super) fn local_snapshot(&self) -> ClusterSnapshot {
        let state = self.raft.state().borrow().clone();
        self.snapshot(state)
    }

    /// Returns a snapshot from a linearizable read.
    pub(super) async fn linearizable_snapshot(&self) -> Result<ClusterSnapshot, Status> {
        let state = self.raft.read().await.map_err(|error| status::of_error(&error))?;
        Ok(self.snapshot(state))
    }

    /// Returns a linearizable snapshot and `true`, or the local one and `false`: status matters most when there is no leader.
    pub(super) async fn best_snapshot(&self) -> (ClusterSnapshot, bool) {
        match self.linearizable_snapshot().await {
            Ok(snapshot) => (snapshot, true),
            Err(_) => (self.local_snapshot(), false),
        }
    }

    /// Returns a snapshot after a change. The change is already committed, so a stale snapshot is better than an error.
    pub(super) async fn snapshot_after_change(&self) -> ClusterSnapshot {
        match self.linearizable_snapshot().await {
            Ok(snapshot) => snapshot,
            Err(_) => self.local_snapshot(),
        }
    }

    /// Proposes a command that mirrors the request, and returns the resulting revision.
    pub(super) async fn change(
        &self,
        caller: &Caller,
        command: Command,
        request_id: &str,
        on: Subject<'_>,
    ) -> Result<u64, Status> {
        let request = RequestKey { id: request_id, digest: request_digest(&command) };
        self.change_as(caller, request, command, on).await
    }

    /// Proposes a command derived from the request and the current state. A retry may derive another, so `request` identifies it.
    pub(super) async fn change_as(
        &self,
        caller: &Caller,
        request: RequestKey<'_>,
        command: Command,
        on: Subject<'_>,
    ) -> Result<u64, Status> {
        check_request_id(request.id)?;
        caller.note_subject(on);
        caller.note_change(audit::change(&self.raft.state().borrow(), &command));
        let proposal =
            Proposal { request_id: request.id.to_owned(), asked: request.digest, proposed_at_ms: wall_ms(), command };
        let outcome = self.raft.propose(proposal).await.map_err(|error| status::of_error(&error))?;
        status::of_outcome(outcome, on)
    }

    /// Completes when a streaming response must end: at shutdown, or when the caller's token is no longer valid.
    pub(super) fn stream_end(&self, caller: &Caller) -> impl Future<Output = ()> + Send + 'static {
        let (stop, principal, mut state) = (self.stop.clone(), caller.principal.clone(), self.raft.state());
        let token = move |state: &State| {
            let token = state.tokens().get(&principal.name).filter(|_| principal.known_by == AuthMethod::Token)?;
            Some((token.created_at_ms, token.expires_at_ms, token.is_valid(wall_ms())))
        };
        async move {
            let first = token(&state.borrow());
            let gone = async {
                let Some((created, expires_at_ms, _)) = first else { return std::future::pending().await };
                let expired = async {
                    match expires_at_ms {
                        0 => std::future::pending().await,
                        at_ms => tokio::time::sleep(Duration::from_millis(at_ms.saturating_sub(wall_ms()))).await,
                    }
                };
                let is_gone = |state: &Arc<State>| token(state).is_none_or(|now| now.0 != created || !now.2);
                tokio::select! { _ = state.wait_for(is_gone) => {}, () = expired => {} }
            };
            tokio::select! { () = stop.cancelled() => {}, () = gone => {} }
        }
    }

    /// Waits until this node's snapshot satisfies `check`. Returns `None` at the deadline.
    pub(super) async fn wait_for<T>(
        &self,
        deadline: Instant,
        check: impl Fn(&ClusterSnapshot) -> Option<T>,
    ) -> Option<T> {
        let (mut state, mut view) = (self.raft.state(), self.view.clone());
        loop {
            let now = state.borrow_and_update().clone();
            view.mark_unchanged();
            if let Some(found) = check(&self.snapshot(now)) {
                return Some(found);
            }
            let changed = async {
                tokio::select! {
                    changed = state.changed() => changed.is_ok(),
                    changed = view.changed() => changed.is_ok(),
                }
            };
            // A closed watch never changes again.
            if !tokio::time::timeout_at(deadline, changed).await.unwrap_or(false) {
                return None;
            }
        }
    }
}

/// Builds the reflection service, including the error detail types so that generic clients can print them.
fn reflection() -> tonic_reflection::server::Builder<'static> {
    tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
        .with_service_name(CONNECTOR_SERVICE)
        .with_service_name(CLUSTER_SERVICE)
        .with_service_name(ACCESS_SERVICE)
        .with_service_name("grpc.health.v1.Health")
}
