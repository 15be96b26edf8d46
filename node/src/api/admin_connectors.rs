//! `twinfeed.admin.v1.ConnectorService`. Every request is validated here before anything is proposed.

use std::pin::Pin;

use futures_util::{StreamExt, future};
use prost::Message;
use tokio_stream::Stream;
use tonic::{Request, Response, Status};
use twinfeed_proto::admin::{self, connector_service_server::ConnectorService};

use super::{
    admin::{Admin, RequestKey},
    caller::{Caller, split_connector_request, split_request},
    changes::{self, check_request_id, revision_of},
    comparison,
    condition::{ClusterSnapshot, Condition},
    convert,
    deadline::wait_until,
    effect::{self, UpdatePlan},
    paging::{PageRequest, token_after},
    restart::{self, Restart},
    status::{self, Subject},
    tap,
};
use crate::{
    kafka,
    model::{
        command::{Command, request_digest},
        connector::{Config, Redundancy, TargetState},
        spec::{ConnectorSpec, FieldError, Warning},
        spec_keys::MESSAGE_BYTES_MAX,
    },
};

/// A page ends early at this size: clients accept messages of 4 MiB.
const PAGE_BYTES_MAX: usize = 2 * 1024 * 1024;

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl ConnectorService for Admin {
    async fn create_connector(
        &self,
        request: Request<admin::CreateConnectorRequest>,
    ) -> Answer<admin::CreateConnectorResponse> {
        let (caller, request) = split_connector_request(request, |request| &request.name)?;
        let digest = changes::create_request_hash(&request);
        let (connector, warnings) = self.create(&caller, request, digest).await?;
        Ok(Response::new(admin::CreateConnectorResponse { connector: Some(connector), warnings }))
    }

    async fn get_connector(&self, request: Request<admin::GetConnectorRequest>) -> Answer<admin::GetConnectorResponse> {
        let (_, request) = split_connector_request(request, |request| &request.name)?;
        let connector = show(&self.linearizable_snapshot().await?, &request.name)?;
        Ok(Response::new(admin::GetConnectorResponse { connector: Some(connector) }))
    }

    async fn list_connectors(
        &self,
        request: Request<admin::ListConnectorsRequest>,
    ) -> Answer<admin::ListConnectorsResponse> {
        let (Caller { principal, .. }, request) = split_request(request)?;
        let page = PageRequest::read(request.page_size, &request.page_token)?;
        let snapshot = self.linearizable_snapshot().await?;
        let rest = snapshot.state.connectors().range::<str, _>((page.start(), std::ops::Bound::Unbounded));
        let mut rest = rest.filter(|(name, _)| principal.can_access(name)).peekable();
        let mut connectors = Vec::new();
        let mut bytes = 0;
        while connectors.len() < page.size
            && bytes < PAGE_BYTES_MAX.min(self.limits.message_bytes_max / 2)
            && let Some((_, connector)) = rest.next()
        {
            let shown = convert::connector(&snapshot, connector);
            bytes += shown.encoded_len();
            connectors.push(shown);
        }
        let last = connectors.last().filter(|_| rest.peek().is_some());
        let next_page_token = last.map(|connector| token_after(&connector.name)).unwrap_or_default();
        Ok(Response::new(admin::ListConnectorsResponse { connectors, next_page_token }))
    }

    async fn update_connector(
        &self,
        request: Request<admin::UpdateConnectorRequest>,
    ) -> Answer<admin::UpdateConnectorResponse> {
        let (caller, request) = split_connector_request(request, |request| &request.name)?;
        self.update(caller, request).await.map(Response::new)
    }

    async fn delete_connector(
        &self,
        request: Request<admin::DeleteConnectorRequest>,
    ) -> Answer<admin::DeleteConnectorResponse> {
        let (caller, request) = split_connector_request(request, |request| &request.name)?;
        let expected_revision = revision_of(&request.etag)?;
        let subject = Subject::connector(&request.name);
        if request.validate_only {
            check_request_id(&request.request_id)?;
            let snapshot = self.linearizable_snapshot().await?;
            let connector = snapshot.state.connectors().get(&request.name).ok_or_else(|| status::not_found(subject))?;
            check_etag(expected_revision, connector.revision, subject)?;
        } else {
            let command = Command::DeleteConnector { name: request.name.clone(), expected_revision };
            self.change(&caller, command, &request.request_id, subject).await?;
        }
        Ok(Response::new(admin::DeleteConnectorResponse {}))
    }

    async fn pause_connector(
        &self,
        request: Request<admin::PauseConnectorRequest>,
    ) -> Answer<admin::PauseConnectorResponse> {
        let (caller, request) = split_connector_request(request, |request| &request.name)?;
        let connector = Some(self.set_target(&caller, &request.name, &request.request_id, TargetState::Paused).await?);
        Ok(Response::new(admin::PauseConnectorResponse { connector }))
    }

    async fn resume_connector(
        &self,
        request: Request<admin::ResumeConnectorRequest>,
    ) -> Answer<admin::ResumeConnectorResponse> {
        let (caller, request) = split_connector_request(request, |request| &request.name)?;
        let snapshot = self.linearizable_snapshot().await?;
        let stored = snapshot.state.connectors().get(&request.name);
        let failed = stored.is_some_and(|connector| {
            connector.target == TargetState::Running
                && Condition::of(&snapshot, connector).state == admin::ConnectorState::Failed
        });
        if failed {
            // Resuming a failed connector restarts it.
            check_request_id(&request.request_id)?;
            let command = Command::Restart { name: request.name.clone(), rolls: false };
            let digest = request_digest(&("resume", &request.name));
            let subject = Subject::connector(&request.name);
            self.change_as(&caller, RequestKey { id: &request.request_id, digest }, command, subject).await?;
            let connector = Some(show(&self.snapshot_after_change().await, &request.name)?);
            return Ok(Response::new(admin::ResumeConnectorResponse { connector }));
        }
        let connector = Some(self.set_target(&caller, &request.name, &request.request_id, TargetState::Running).await?);
        Ok(Response::new(admin::ResumeConnectorResponse { connector }))
    }

    async fn stop_connector(
        &self,
        request: Request<admin::StopConnectorRequest>,
    ) -> Answer<admin::StopConnectorResponse> {
        let (caller, request) = split_connector_request(request, |request| &request.name)?;
        let connector = Some(self.set_target(&caller, &request.name, &request.request_id, TargetState::Stopped).await?);
        Ok(Response::new(admin::StopConnectorResponse { connector }))
    }

    async fn restart_connector(
        &self,
        request: Request<admin::RestartConnectorRequest>,
    ) -> Answer<admin::RestartConnectorResponse> {
        let (caller, request) = split_connector_request(request, |request| &request.name)?;
        check_request_id(&request.request_id)?;
        let subject = Subject::connector(&request.name);
        let snapshot = self.linearizable_snapshot().await?;
        let connector = snapshot.state.connectors().get(&request.name).ok_or_else(|| status::not_found(subject))?;
        let restart = if request.force { Ok(Restart::AtOnce) } else { restart::choose(&snapshot, connector) };
        let restart = restart.map_err(|why| {
            let text = format!(
                "{why}: a restart could lose messages; wait until that is resolved, or accept the loss with: wsctl \
                 connector restart {} --force",
                request.name
            );
            status::precondition("WOULD_LOSE", text)
        })?;
        let command = Command::Restart { name: request.name.clone(), rolls: restart == Restart::Rolling };
        let digest = request_digest(&("restart", &request.name, request.force));
        self.change_as(&caller, RequestKey { id: &request.request_id, digest }, command, subject).await?;
        let connector = Some(show(&self.snapshot_after_change().await, &request.name)?);
        Ok(Response::new(admin::RestartConnectorResponse { connector }))
    }

    async fn failover_connector(
        &self,
        request: Request<admin::FailoverConnectorRequest>,
    ) -> Answer<admin::FailoverConnectorResponse> {
        let deadline = wait_until(request.metadata());
        let (caller, request) = split_connector_request(request, |request| &request.name)?;
        self.failover(&caller, request, deadline).await.map(Response::new)
    }

    async fn compare_connector(
        &self,
        request: Request<admin::CompareConnectorRequest>,
    ) -> Answer<admin::CompareConnectorResponse> {
        let (_, request) = split_connector_request(request, |request| &request.name)?;
        comparison::compare(&self.linearizable_snapshot().await?, &request.name).map(Response::new)
    }

    type TapConnectorStream = Pin<Box<dyn Stream<Item = Result<admin::TapConnectorResponse, Status>> + Send>>;

    async fn tap_connector(&self, request: Request<admin::TapConnectorRequest>) -> Answer<Self::TapConnectorStream> {
        let (caller, request) = split_connector_request(request, |request| &request.name)?;
        let reads = tap::reads_here(&self.linearizable_snapshot().await?, &request.name)?;
        let end = future::select(
            Box::pin(self.stream_end(&caller)),
            Box::pin(tap::until_unassigned(self.raft.state(), reads)),
        );
        let shown = tap::messages(self.taps.open(&request.name)).take_until(end);
        Ok(Response::new(Box::pin(shown)))
    }

    type WatchConnectorsStream = Pin<Box<dyn Stream<Item = Result<admin::WatchConnectorsResponse, Status>> + Send>>;

    async fn watch_connectors(
        &self,
        request: Request<admin::WatchConnectorsRequest>,
    ) -> Answer<Self::WatchConnectorsStream> {
        let (caller, _) = split_request(request)?;
        self.linearizable_snapshot().await?;
        let end = self.stream_end(&caller);
        let changes = super::watch::connectors(self.clone(), caller.principal).take_until(end);
        Ok(Response::new(Box::pin(changes)))
    }
}

impl Admin {
    /// `request_digest` is the hash of the original request, which may be an update that has to create the connector.
    async fn create(
        &self,
        caller: &Caller,
        request: admin::CreateConnectorRequest,
        digest: u64,
    ) -> Result<(admin::Connector, Vec<String>), Status> {
        check_request_id(&request.request_id)?;
        let target = initial_target(request.initial_state)?;
        let name = request.name;
        let config: Config = request.config.into_iter().collect();
        changes::refuse_hidden(&name, &config, &Config::new())?;
        let (_, warnings) = self.validated_spec(&name, &config)?;
        let subject = Subject::connector(&name);
        if request.validate_only {
            let snapshot = self.linearizable_snapshot().await?;
            if snapshot.state.connectors().contains_key(&name) {
                return Err(status::already_exists(subject));
            }
            return Ok((convert::proposed(&name, &config, target), warnings));
        }
        let command = Command::CreateConnector { name: name.clone(), config, target };
        self.change_as(caller, RequestKey { id: &request.request_id, digest }, command, subject).await?;
        Ok((show(&self.snapshot_after_change().await, &name)?, warnings))
    }

    async fn update(
        &self,
        caller: Caller,
        request: admin::UpdateConnectorRequest,
    ) -> Result<admin::UpdateConnectorResponse, Status> {
        check_request_id(&request.request_id)?;
        let expected = revision_of(&request.etag)?;
        let name = request.name.clone();
        let subject = Subject::connector(&name);
        let digest = changes::update_request_hash(&request);
        let snapshot = self.snapshot_for_update(&name).await?;
        let Some(stored) = snapshot.state.connectors().get(&name) else {
            if !request.allow_missing || expected > 0 {
                return Err(status::not_found(subject));
            }
            let config = changes::merge(&Config::new(), &request)?.config;
            let changes = changes::differences(&Config::new(), &config);
            let request = admin::CreateConnectorRequest {
                name,
                config: config.into_iter().collect(),
                request_id: request.request_id,
                validate_only: request.validate_only,
                initial_state: admin::TargetState::Unspecified.into(),
            };
            let (connector, warnings) = self.create(&caller, request, digest).await?;
            let effect = admin::Effect::Created.into();
            return Ok(admin::UpdateConnectorResponse { connector: Some(connector), warnings, changes, effect });
        };
        let merged = changes::merge(&stored.config, &request)?;
        changes::refuse_hidden(&name, &merged.config, &stored.config)?;
        let (next, mut warnings) = self.validated_spec(&name, &merged.config)?;
        let UpdatePlan { rolls, keeps_lines, effect, warning } = UpdatePlan::of(&snapshot, stored, &next);
        let changes = changes::differences(&stored.config, &merged.config);
        let effect = match stored.target {
            _ if changes.is_empty() => admin::Effect::None,
            TargetState::Paused | TargetState::Stopped => admin::Effect::Later,
            TargetState::Running => {
                warnings.extend(warning);
                effect
            }
        };
        let response = |connector| admin::UpdateConnectorResponse {
            connector: Some(connector),
            warnings,
            changes,
            effect: effect.into(),
        };
        if request.validate_only {
            check_etag(expected, stored.revision, subject)?;
            return Ok(response(convert::proposed(&name, &merged.config, stored.target)));
        }
        // A configuration merged with one revision must not overwrite a later one.
        let expected_revision = if expected == 0 && merged.rests_on_stored { stored.revision } else { expected };
        let rolls_from = if rolls { stored.revision } else { 0 };
        let config = merged.config;
        let command =
            Command::UpdateConnector { name: name.clone(), config, expected_revision, rolls_from, keeps_lines };
        self.change_as(&caller, RequestKey { id: &request.request_id, digest }, command, subject).await?;
        Ok(response(show(&self.snapshot_after_change().await, &name)?))
    }

    /// Waits briefly if an election has just cleared the reports: the update would otherwise reopen the stream needlessly.
    async fn snapshot_for_update(&self, name: &str) -> Result<ClusterSnapshot, Status> {
        let snapshot = self.linearizable_snapshot().await?;
        if effect::are_reported(&snapshot, name) {
            return Ok(snapshot);
        }
        let deadline = tokio::time::Instant::now() + effect::REPORTS_WITHIN;
        self.wait_for(deadline, |snapshot| effect::are_reported(snapshot, name).then_some(())).await;
        self.linearizable_snapshot().await
    }

    async fn set_target(
        &self,
        caller: &Caller,
        name: &str,
        request_id: &str,
        target: TargetState,
    ) -> Result<admin::Connector, Status> {
        let command = Command::SetTarget { name: name.to_owned(), target };
        self.change(caller, command, request_id, Subject::connector(name)).await?;
        show(&self.snapshot_after_change().await, name)
    }

    /// Parses and validates a configuration, and returns the specification and its warnings.
    fn validated_spec(&self, name: &str, config: &Config) -> Result<(ConnectorSpec, Vec<String>), Status> {
        let (spec, warnings) = self.validate(name, config).map_err(|errors| status::invalid_config(name, errors))?;
        let line = |warning: Warning| format!("{}: {}", warning.key, warning.message);
        Ok((spec, warnings.into_iter().map(line).collect()))
    }

    /// Like [`Self::validated_spec`], but returns structured warnings, or all errors.
    pub(super) fn validate(
        &self,
        name: &str,
        config: &Config,
    ) -> Result<(ConnectorSpec, Vec<Warning>), Vec<FieldError>> {
        let (spec, mut warnings) = ConnectorSpec::parse(name, config)?;
        let mut errors = Vec::new();
        match kafka::overrides(&spec.producer_overrides, spec.feed.message_bytes_max) {
            Ok(judged) => warnings.extend(judged.warnings),
            Err(refused) => errors.extend(refused),
        }
        let relayed_bytes_max = self.limits.relayed_bytes_max;
        if spec.redundancy != Redundancy::Single && spec.feed.message_bytes_max > relayed_bytes_max {
            errors.push(FieldError {
                key: MESSAGE_BYTES_MAX.to_owned(),
                message: format!("nodes can relay messages of at most {relayed_bytes_max} bytes to each other"),
                hint: "lower it, or raise limits.internal_message_bytes_max on every node".to_owned(),
            });
        }
        if errors.is_empty() { Ok((spec, warnings)) } else { Err(errors) }
    }
}

/// Returns the API representation of a connector.
pub(super) fn show(snapshot: &ClusterSnapshot, name: &str) -> Result<admin::Connector, Status> {
    let connector = snapshot.state.connectors().get(name).ok_or_else(|| status::not_found(Subject::connector(name)))?;
    Ok(convert::connector(snapshot, connector))
}

fn check_etag(expected: u64, actual: u64, subject: Subject<'_>) -> Result<(), Status> {
    if expected == 0 || expected == actual { Ok(()) } else { Err(status::conflict(subject, expected, actual)) }
}

fn initial_target(state: i32) -> Result<TargetState, Status> {
    match admin::TargetState::try_from(state) {
        Ok(admin::TargetState::Unspecified | admin::TargetState::Running) => Ok(TargetState::Running),
        Ok(admin::TargetState::Paused) => Ok(TargetState::Paused),
        Ok(admin::TargetState::Stopped) => Ok(TargetState::Stopped),
        Err(_) => Err(status::invalid_field("initial_state", "is not a known state")),
    }
}
