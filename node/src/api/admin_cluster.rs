//! `twinfeed.admin.v1.ClusterService`: cluster status, node operations and events.

use std::{pin::Pin, sync::Arc};

use futures_util::StreamExt;
use tokio::sync::broadcast::error::RecvError;
use tokio_stream::Stream;
use tonic::{Request, Response, Status};
use twinfeed_proto::admin::{self, cluster_service_server::ClusterService};

use super::{
    admin::Admin,
    audit::{self, AUDIT},
    caller::{AuditedChange, split_request},
    changes::check_request_id,
    condition::{ClusterSnapshot, problems},
    convert,
    deadline::wait_until,
    plugins,
    status::{self, Subject},
};
use crate::{
    access::Principal,
    clock::wall_ms,
    control::{Upgrade, upgrade},
    events::{EventLog, EvictedEvents},
    model::{command::Command, connector::NodeRecord, event::Event},
    telemetry::levels::Logger,
};

/// Maximum number of past events in one response.
const EVENTS_LAST_MAX: usize = 1_000;
/// Capabilities that a client may rely on, independently of the version. Entries are only ever added.
const FEATURES: [&str; 7] = ["dry-run", "request-id", "etag", "update-mask", "failover", "drain", "upgrade"];

type Answer<T> = Result<Response<T>, Status>;
type EventStream = Pin<Box<dyn Stream<Item = Result<admin::StreamEventsResponse, Status>> + Send>>;

#[tonic::async_trait]
impl ClusterService for Admin {
    /// Also responds without a leader, when status is needed most.
    async fn get_status(&self, request: Request<admin::GetStatusRequest>) -> Answer<admin::GetStatusResponse> {
        let (caller, _) = split_request(request)?;
        let reaches = |name: &str| caller.principal.can_access(name);
        let (snapshot, linearizable) = self.best_snapshot().await;
        let connectors = snapshot.state.connectors().values().filter(|connector| reaches(&connector.name));
        let connectors = connectors.map(|connector| convert::without_config(&snapshot, connector));
        Ok(Response::new(admin::GetStatusResponse {
            cluster_id: snapshot.state.cluster_id().0.clone(),
            cluster_name: snapshot.state.cluster_name().to_owned(),
            leader: snapshot.raft.leader.map(|leader| snapshot.node_name(leader)).unwrap_or_default(),
            term: snapshot.raft.term,
            members: convert::members(&snapshot),
            connectors: connectors.collect(),
            problems: problems(&snapshot, reaches),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            linearizable,
            cluster_version: snapshot.state.cluster_version(),
        }))
    }

    async fn list_members(&self, _request: Request<admin::ListMembersRequest>) -> Answer<admin::ListMembersResponse> {
        let snapshot = self.linearizable_snapshot().await?;
        Ok(Response::new(admin::ListMembersResponse { members: convert::members(&snapshot) }))
    }

    async fn drain_node(&self, request: Request<admin::DrainNodeRequest>) -> Answer<admin::DrainNodeResponse> {
        let deadline = wait_until(request.metadata());
        let (caller, request) = split_request(request)?;
        self.drain(&caller, request, deadline).await.map(Response::new)
    }

    async fn undrain_node(&self, request: Request<admin::UndrainNodeRequest>) -> Answer<admin::UndrainNodeResponse> {
        let (caller, request) = split_request(request)?;
        caller.note_subject(Subject::node(&request.node));
        let id = node_named(&self.linearizable_snapshot().await?, &request.node)?.id;
        let command = Command::SetDraining { id, draining: false };
        self.change(&caller, command, &request.request_id, Subject::node(&request.node)).await?;
        Ok(Response::new(admin::UndrainNodeResponse {}))
    }

    async fn remove_node(&self, request: Request<admin::RemoveNodeRequest>) -> Answer<admin::RemoveNodeResponse> {
        let (caller, request) = split_request(request)?;
        caller.note_subject(Subject::node(&request.node));
        check_request_id(&request.request_id)?;
        let snapshot = self.linearizable_snapshot().await?;
        let id = node_named(&snapshot, &request.node)?.id;
        if snapshot.node(id).is_some_and(|node| node.up) {
            let text = format!(
                "node {name} is alive, and only a node that is permanently gone can be removed: stop it first, or move \
                 its connectors away with: wsctl node drain {name}",
                name = request.node
            );
            return Err(status::precondition("NODE_ALIVE", text));
        }
        caller.note_change(audit::change(&snapshot.state, &Command::RemoveNode { id }));
        let outcome = self.raft.remove_node(id).await.map_err(|error| status::of_error(&error))?;
        status::of_outcome(outcome, Subject::node(&request.node))?;
        Ok(Response::new(admin::RemoveNodeResponse {}))
    }

    async fn lead_cluster(&self, request: Request<admin::LeadClusterRequest>) -> Answer<admin::LeadClusterResponse> {
        let (caller, _) = split_request(request)?;
        let me = self.raft.node_name();
        caller.note_subject(Subject::node(&me));
        let snapshot = self.linearizable_snapshot().await?;
        let former_leader = snapshot.raft.leader.map(|leader| snapshot.node_name(leader)).unwrap_or_default();
        if !self.raft.lead().await.map_err(|error| status::of_error(&error))? {
            let text = format!(
                "{me} was not elected: its log may be behind the leader's, or a quorum is unreachable; see: wsctl \
                 cluster members"
            );
            return Err(status::precondition("NOT_ELECTED", text));
        }
        caller.note_change(AuditedChange { before: former_leader.clone(), after: me.clone() });
        let term = self.raft.status().borrow().term;
        Ok(Response::new(admin::LeadClusterResponse { leader: me, former_leader, term }))
    }

    async fn upgrade_cluster(
        &self,
        request: Request<admin::UpgradeClusterRequest>,
    ) -> Answer<admin::UpgradeClusterResponse> {
        let (caller, request) = split_request(request)?;
        let admin::UpgradeClusterRequest { request_id, validate_only } = request;
        check_request_id(&request_id)?;
        let snapshot = self.linearizable_snapshot().await?;
        let from_version = snapshot.state.cluster_version();
        let to_version = match upgrade(from_version, snapshot.state.nodes()) {
            Upgrade::Newest => from_version,
            Upgrade::To(to) => to,
            Upgrade::HeldBy(names) => {
                let text = format!(
                    "the cluster stays at version {from_version}: no newer version is supported by {}; install the new release there first",
                    names.join(", ")
                );
                return Err(status::precondition("HELD_BACK", text));
            }
        };
        if to_version > from_version && !validate_only {
            let cluster = Subject { kind: "cluster", name: snapshot.state.cluster_name() };
            self.change(&caller, Command::RaiseVersion { to: to_version }, &request_id, cluster).await?;
        }
        let members = convert::members(&snapshot);
        Ok(Response::new(admin::UpgradeClusterResponse { from_version, to_version, members }))
    }

    type StreamEventsStream = EventStream;

    async fn stream_events(&self, request: Request<admin::StreamEventsRequest>) -> Answer<EventStream> {
        let (caller, request) = split_request(request)?;
        let last = usize::try_from(request.last)
            .ok()
            .filter(|last| *last <= EVENTS_LAST_MAX)
            .ok_or_else(|| status::invalid_field("last", "must be in 0..=1000"))?;
        let node = self.raft.state().borrow().nodes().get(&self.raft.node_id()).map(|node| node.name.clone());
        let end = self.stream_end(&caller);
        let reported = EventFilter {
            last,
            follow: !request.no_follow,
            connector: request.connector,
            audit: request.audit,
            listener: caller.principal,
            node,
        };
        let events = events(self.events.clone(), reported).take_until(end);
        Ok(Response::new(Box::pin(events)))
    }

    async fn list_loggers(&self, _request: Request<admin::ListLoggersRequest>) -> Answer<admin::ListLoggersResponse> {
        let loggers = self.levels.loggers();
        let logger = |logger: &Logger| admin::Logger {
            name: logger.name.to_owned(),
            level: logger.level.to_string(),
            set_time: logger.changed_at_ms.and_then(convert::timestamp),
        };
        let loggers = loggers.iter().map(logger).collect();
        Ok(Response::new(admin::ListLoggersResponse { node: self.raft.node_name(), loggers }))
    }

    async fn set_log_level(&self, request: Request<admin::SetLogLevelRequest>) -> Answer<admin::SetLogLevelResponse> {
        let (caller, admin::SetLogLevelRequest { logger, level }) = split_request(request)?;
        let subject = Subject { kind: "logger", name: &logger };
        caller.note_subject(subject);
        let parsed = level
            .parse()
            .map_err(|_| status::invalid_field("level", "must be off, error, warn, info, debug or trace"))?;
        let loggers: Vec<String> = self.levels.set(&logger, parsed, wall_ms()).into_iter().map(str::to_owned).collect();
        if loggers.is_empty() {
            return Err(status::not_found(subject));
        }
        caller.note_change(AuditedChange { before: String::new(), after: level });
        Ok(Response::new(admin::SetLogLevelResponse { node: self.raft.node_name(), loggers }))
    }

    async fn list_plugins(&self, _request: Request<admin::ListPluginsRequest>) -> Answer<admin::ListPluginsResponse> {
        Ok(Response::new(admin::ListPluginsResponse { plugins: plugins::all() }))
    }

    async fn get_server_info(
        &self,
        _request: Request<admin::GetServerInfoRequest>,
    ) -> Answer<admin::GetServerInfoResponse> {
        let snapshot = self.local_snapshot();
        Ok(Response::new(admin::GetServerInfoResponse {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            node: snapshot.node_name(snapshot.raft.node_id),
            cluster_id: snapshot.raft.cluster_id.0.clone(),
            features: FEATURES.map(str::to_owned).to_vec(),
        }))
    }
}

/// Looks up a member by name.
pub(super) fn node_named<'a>(snapshot: &'a ClusterSnapshot, name: &str) -> Result<&'a NodeRecord, Status> {
    snapshot.state.node_named(name).ok_or_else(|| status::not_found(Subject::node(name)))
}

/// The event filter of one `StreamEvents` call.
struct EventFilter {
    last: usize,
    follow: bool,
    /// Empty selects the events of all connectors and of the cluster.
    connector: String,
    /// Selects audit events only.
    audit: bool,
    listener: Arc<Principal>,
    node: Option<String>,
}

impl EventFilter {
    fn wants(&self, event: &Event) -> bool {
        let is_audit = event.kind.starts_with(AUDIT);
        // Every caller sees events without a connector, except audit events, which need access to all connectors.
        let may = match event.connector.as_str() {
            "" => !is_audit || self.listener.connectors.is_everything(),
            connector => self.listener.can_access(connector),
        };
        may && (is_audit || !self.audit) && (self.connector.is_empty() || event.connector == self.connector)
    }
}

fn events(log: EventLog, reported: EventFilter) -> impl Stream<Item = Result<admin::StreamEventsResponse, Status>> {
    async_stream::stream! {
        let answer = |event: &Event| Ok(admin::StreamEventsResponse { event: Some(convert::event(event)) });
        let (past, mut later) = log.follow();
        let wanted: Vec<_> = past.into_iter().filter(|event| reported.wants(&event.event)).collect();
        let forgotten = log.evicted();
        if wanted.len() < reported.last && forgotten.losses > 0 {
            yield answer(&evicted_events(forgotten, reported.node.as_deref()));
        }
        for event in wanted.iter().skip(wanted.len().saturating_sub(reported.last)) {
            yield answer(&event.event);
        }
        if !reported.follow {
            return;
        }
        loop {
            match later.recv().await {
                Ok(event) if reported.wants(&event.event) => yield answer(&event.event),
                Ok(_) => {}
                Err(RecvError::Lagged(missed)) => yield answer(&missed_events(missed, reported.node.as_deref())),
                Err(RecvError::Closed) => return,
            }
        }
    }
}

/// Builds the event that warns of evicted loss events, for a client that asks for more history than is retained.
fn evicted_events(forgotten: EvictedEvents, node: Option<&str>) -> Event {
    let EvictedEvents { passing, losses, until_ms } = forgotten;
    Event {
        at_ms: until_ms,
        kind: "events.forgotten".to_owned(),
        node: node.unwrap_or_default().to_owned(),
        connector: String::new(),
        epoch: 0,
        message: format!(
            "{losses} older events about possible message loss are no longer retained; they remain in the logs of the \
             nodes"
        ),
        attributes: [("losses".to_owned(), losses.to_string()), ("others".to_owned(), passing.to_string())].into(),
    }
}

/// Builds the event that warns a slow client of skipped events, so that it does not assume that nothing happened.
fn missed_events(count: u64, node: Option<&str>) -> Event {
    Event {
        at_ms: wall_ms(),
        kind: "events.missed".to_owned(),
        node: node.unwrap_or_default().to_owned(),
        connector: String::new(),
        epoch: 0,
        message: format!("{count} events were skipped because the client read too slowly"),
        attributes: [("count".to_owned(), count.to_string())].into(),
    }
}
