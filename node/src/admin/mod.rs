//! The admin service: everything that an operator can ask or change, independent of any protocol. gRPC, the Kafka Connect
//! REST API and the status page in `api` are its adapters.
//!
//! An adapter passes a [`Caller`] whose role `api::guard` has checked. A use case checks the caller's access to a
//! connector, validates, proposes, and records on the caller what the audit log needs. It works on every node:
//! proposals and reads are forwarded to the leader.

mod audit;
mod backfill;
mod backup;
mod backup_file;
mod caller;
mod changes;
mod connectors;
mod coverage;
mod effect;
mod error;
mod events;
mod inspection;
mod markets;
mod moves;
mod nodes;
mod offsets;
mod probes;
mod reads;
mod records;
mod tasks;
mod tokens;
mod validation;

use std::{sync::Arc, time::Duration};

use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;
use twinfeed_cluster::{
    access::{AuthMethod, Authenticator},
    control::{NAME_BYTES_MAX, State},
    events::EventLog,
    raft::{RaftHandle, Seal},
};
use twinfeed_kafka::kafka;
use twinfeed_model::{
    command::{Command, Proposal, request_digest},
    connector::Config,
    report::{ClusterView, StreamReports},
    task::TaskReports,
};
use twinfeed_net::DialOptions;
use twinfeed_runtime::clock::wall_ms;
use twinfeed_telemetry::levels::Levels;

pub(crate) use self::{
    audit::{AuditedChange, truncate},
    caller::Caller,
    changes::KeyChange,
    connectors::{ChangeOptions, Saved, Update, find_connector},
    coverage::CoverageWindow,
    effect::Effect,
    error::{CONFIG_FIELD, Error, Subject},
    events::EventQuery,
    inspection::comparable,
    markets::{DefinitionView, NewDefinition, definitions, find_definitions},
    moves::MOVE_WAIT,
    offsets::{ConnectorOffset, KAFKA_UNAVAILABLE},
    reads::snapshot,
    tokens::NewToken,
    validation::{check_size, validate},
};
use crate::taps::Taps;

/// The identity of a request, by which the state machine recognises a retry.
#[derive(Debug, Clone, Copy)]
struct RequestKey<'a> {
    /// The request id that the client sent.
    id: &'a str,
    /// The digest of the request's content.
    digest: u64,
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

/// The admin service of this node. Cheap to clone.
#[derive(Clone)]
pub struct Admin {
    pub(crate) raft: RaftHandle,
    view: watch::Receiver<ClusterView>,
    /// The reports of this node's own streams: all that it can see without a leader.
    streams: watch::Receiver<StreamReports>,
    pub(crate) tasks: watch::Receiver<TaskReports>,
    /// How to reach the offsets of tasks and the records of streams.
    kafka: Option<Arc<kafka::Options>>,
    /// Added to every configuration that is stored through this node.
    defaults: Arc<Config>,
    /// How probes reach a feed, and the permits to run one.
    dial: DialOptions,
    probes: Arc<Semaphore>,
    /// The permits to search a stream's topics for its coverage.
    searches: Arc<Semaphore>,
    /// This node reads it while it leads a cluster with a market.
    kafka_clock: watch::Sender<Option<markets::ClockReading>>,
    backup_keys: Seal,
    pub(crate) events: EventLog,
    pub(crate) levels: Levels,
    pub(crate) limits: Limits,
    /// This node's authentication settings.
    pub(crate) authenticator: Arc<Authenticator>,
    /// Ends every streaming response.
    pub(crate) stop: CancellationToken,
    /// Taps on the messages that this node reads.
    pub taps: Taps,
}

impl Admin {
    /// Creates the service from its data sources: Raft, the leader's view of the cluster, the event log and the log levels.
    pub fn new(
        raft: RaftHandle,
        view: watch::Receiver<ClusterView>,
        events: EventLog,
        levels: Levels,
        limits: Limits,
    ) -> Self {
        let authenticator = Arc::default();
        let stop = CancellationToken::new();
        let taps = Taps::default();
        let (_, streams) = watch::channel(StreamReports::new());
        let tasks = watch::channel(TaskReports::new()).1;
        let defaults = Arc::default();
        let dial = DialOptions::default();
        let probes = Arc::new(Semaphore::new(probes::PROBES_MAX));
        Self {
            raft,
            view,
            streams,
            tasks,
            kafka: None,
            defaults,
            dial,
            probes,
            searches: Arc::new(Semaphore::new(coverage::SEARCHES_MAX)),
            kafka_clock: watch::Sender::new(None),
            backup_keys: Seal::default(),
            events,
            levels,
            limits,
            authenticator,
            stop,
            taps,
        }
    }

    /// Sets the authentication methods that apply in addition to the cluster's tokens.
    pub fn with_authenticator(self, authenticator: Authenticator) -> Self {
        Self { authenticator: authenticator.into(), ..self }
    }

    /// Sets the keys of backups.
    pub(crate) fn with_backup_keys(self, backup_keys: Seal) -> Self {
        Self { backup_keys, ..self }
    }

    /// Sets the source of the reports of this node's own streams.
    pub(crate) fn with_streams(self, streams: watch::Receiver<StreamReports>) -> Self {
        Self { streams, ..self }
    }

    /// Sets the source of the reports of this node's own tasks, and the Kafka cluster that has the offsets of all tasks.
    pub(crate) fn with_tasks(self, tasks: watch::Receiver<TaskReports>, kafka: kafka::Options) -> Self {
        Self { tasks, kafka: Some(kafka.into()), ..self }
    }

    /// Sets the defaults for connectors, and how their feeds are reached.
    pub(crate) fn with_connectors(self, defaults: Config, dial: DialOptions) -> Self {
        Self { defaults: defaults.into(), dial, ..self }
    }

    /// Proposes a command that mirrors the request.
    async fn change(
        &self,
        caller: &Caller,
        command: Command,
        request_id: &str,
        subject: Subject<'_>,
    ) -> Result<(), Error> {
        let request = RequestKey { id: request_id, digest: request_digest(&command) };
        self.change_as(caller, request, command, subject).await
    }

    /// Proposes a command derived from the request and the current state. A retry may derive another, so `request` identifies it.
    async fn change_as(
        &self,
        caller: &Caller,
        request: RequestKey<'_>,
        command: Command,
        subject: Subject<'_>,
    ) -> Result<(), Error> {
        changes::check_request_id(request.id)?;
        caller.note_subject(subject);
        // Nothing has such a name, and the command would carry it into the log.
        if subject.name.len() > NAME_BYTES_MAX {
            return Err(Error::not_found(subject));
        }
        caller.note_change(audit::change(&self.raft.state().borrow(), &command));
        let proposal =
            Proposal { request_id: request.id.to_owned(), asked: request.digest, proposed_at_ms: wall_ms(), command };
        Error::check_outcome(self.raft.propose(proposal).await?, subject)
    }

    /// Completes when a streaming response must end: at shutdown, or when the caller's token is no longer valid.
    pub(crate) fn stream_end(&self, caller: &Caller) -> impl Future<Output = ()> + Send + use<> {
        let stop = self.stop.clone();
        let principal = caller.principal.clone();
        let mut state = self.raft.state();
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
}
