//! `twinfeed.admin.v1.ClusterService`: cluster status, node operations and events.

use futures_util::StreamExt;
use tonic::{Request, Response};
use twinfeed_cluster::health::{Condition, problems};
use twinfeed_proto::admin::{self, cluster_service_server::ClusterService};
use twinfeed_telemetry::levels::Logger;

use super::{Answer, Answers, convert, deadline::wait_until, split_request};
use crate::admin::{Admin, Error, EventQuery, Subject};

/// Capabilities that a client may rely on, independently of the version. Entries are only ever added.
const FEATURES: [&str; 8] =
    ["dry-run", "request-id", "etag", "update-mask", "failover", "drain", "upgrade", "stale-reads"];

#[tonic::async_trait]
impl ClusterService for Admin {
    async fn get_status(&self, request: Request<admin::GetStatusRequest>) -> Answer<admin::GetStatusResponse> {
        let (caller, _) = split_request(request)?;
        let is_shown = |name: &str| caller.principal.can_access(name);
        let snapshot = self.read_status(&caller).await;
        let conditions = Condition::all(&snapshot).filter(|condition| is_shown(&condition.connector.name));
        Ok(Response::new(admin::GetStatusResponse {
            cluster_id: snapshot.state.cluster_id().0.clone(),
            cluster_name: snapshot.state.cluster_name().to_owned(),
            leader: snapshot.leader_name(),
            term: snapshot.raft.term,
            members: convert::members(&snapshot),
            connectors: conditions.map(|condition| convert::without_config(&condition)).collect(),
            problems: problems(&snapshot, is_shown),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            linearizable: !caller.is_stale(),
            cluster_version: snapshot.state.cluster_version(),
        }))
    }

    async fn list_members(&self, request: Request<admin::ListMembersRequest>) -> Answer<admin::ListMembersResponse> {
        let (caller, _) = split_request(request)?;
        Ok(Response::new(admin::ListMembersResponse { members: convert::members(&self.read(&caller).await?) }))
    }

    async fn drain_node(&self, request: Request<admin::DrainNodeRequest>) -> Answer<admin::DrainNodeResponse> {
        let deadline = wait_until(request.metadata());
        let (caller, request) = split_request(request)?;
        let moved = self.drain(&caller, &request.node, &request.request_id, deadline).await?;
        Ok(Response::new(admin::DrainNodeResponse { moved }))
    }

    async fn undrain_node(&self, request: Request<admin::UndrainNodeRequest>) -> Answer<admin::UndrainNodeResponse> {
        let (caller, request) = split_request(request)?;
        self.undrain(&caller, &request.node, &request.request_id).await?;
        Ok(Response::new(admin::UndrainNodeResponse {}))
    }

    async fn remove_node(&self, request: Request<admin::RemoveNodeRequest>) -> Answer<admin::RemoveNodeResponse> {
        let (caller, request) = split_request(request)?;
        self.remove(&caller, &request.node, &request.request_id).await?;
        Ok(Response::new(admin::RemoveNodeResponse {}))
    }

    async fn lead_cluster(&self, request: Request<admin::LeadClusterRequest>) -> Answer<admin::LeadClusterResponse> {
        let (caller, _) = split_request(request)?;
        let former_leader = self.lead(&caller).await?;
        let term = self.raft.status().borrow().term;
        Ok(Response::new(admin::LeadClusterResponse { leader: self.raft.node_name(), former_leader, term }))
    }

    async fn upgrade_cluster(
        &self,
        request: Request<admin::UpgradeClusterRequest>,
    ) -> Answer<admin::UpgradeClusterResponse> {
        let (caller, request) = split_request(request)?;
        let (before, to_version) = self.upgrade(&caller, &request.request_id, request.validate_only).await?;
        let from_version = before.state.cluster_version();
        let members = convert::members(&before);
        Ok(Response::new(admin::UpgradeClusterResponse { from_version, to_version, members }))
    }

    type StreamEventsStream = Answers<admin::StreamEventsResponse>;

    async fn stream_events(&self, request: Request<admin::StreamEventsRequest>) -> Answer<Self::StreamEventsStream> {
        let (caller, admin::StreamEventsRequest { last, no_follow, connector, audit }) = split_request(request)?;
        let query = EventQuery { last: last.try_into().unwrap_or(usize::MAX), follow: !no_follow, connector, audit };
        let answer = |event| Ok(admin::StreamEventsResponse { event: Some(convert::event(event)) });
        Ok(Response::new(Box::pin(self.read_events(&caller, query)?.map(answer))))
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
        let level = level
            .parse()
            .map_err(|_| Error::invalid_field("level", "must be off, error, warn, info, debug or trace"))?;
        let loggers: Vec<String> = self.set_level(&caller, &logger, level).into_iter().map(str::to_owned).collect();
        if loggers.is_empty() {
            return Err(Error::not_found(subject).into());
        }
        Ok(Response::new(admin::SetLogLevelResponse { node: self.raft.node_name(), loggers }))
    }

    async fn list_plugins(&self, _request: Request<admin::ListPluginsRequest>) -> Answer<admin::ListPluginsResponse> {
        Ok(Response::new(admin::ListPluginsResponse { plugins: convert::plugins() }))
    }

    async fn get_server_info(
        &self,
        _request: Request<admin::GetServerInfoRequest>,
    ) -> Answer<admin::GetServerInfoResponse> {
        Ok(Response::new(admin::GetServerInfoResponse {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            node: self.raft.node_name(),
            cluster_id: self.raft.status().borrow().cluster_id.0.clone(),
            features: FEATURES.map(str::to_owned).to_vec(),
        }))
    }
}
