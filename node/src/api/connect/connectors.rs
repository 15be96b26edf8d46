//! `/connectors`: Connect's connector operations, implemented with the admin API.

use std::{collections::BTreeMap, time::Duration};

use axum::{
    http::{HeaderMap, StatusCode, header},
    response::IntoResponse,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use prost_types::FieldMask;
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Code;
use twinfeed_proto::admin::{self, connector_service_server::ConnectorService};
use uuid::Uuid;

use super::{
    Connect, RestResult,
    body::{self, CreateConnectorBody, RawConfigValues},
    error::RestError,
    ok,
    responses::{self, ConnectorInfo, ConnectorStateInfo},
    retry_on, retry_without_leader,
};
use crate::{
    api::condition::{ClusterSnapshot, Condition},
    model::{
        connector::{Config, Connector, TargetState},
        redaction::redacted_config,
        spec::{ConnectorSpec, FieldError, check_connector_name},
        spec_keys::{CONNECTOR_CLASS, WEBSOCKET_URL},
    },
};

const TASK_CLASS: &str = "io.conduktor.connect.websocket.WebSocketSourceTask";
/// Connect's message for a connector that manages its offsets externally. A feed has no offsets at all.
const OFFSETS_RESET: &str = "The Connect framework-managed offsets for this connector have been reset successfully. However, if this \
     connector manages offsets externally, they will need to be manually reset in the system that the connector uses.";
/// Characters to percent-encode in a path segment: all but the unreserved characters of RFC 3986.
const NAME: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Timeout for a restart to take effect.
const DEADLINE: Duration = Duration::from_secs(10);

#[derive(Deserialize)]
struct Offsets {
    #[serde(default)]
    offsets: Vec<Value>,
}

impl Connect {
    pub(super) async fn list(&self, query: &[(String, String)]) -> RestResult {
        let snapshot = self.snapshot().await?;
        let expanded: Vec<&str> = query
            .iter()
            .filter(|(key, _)| matches!(key.as_str(), "expand" | "expand[]"))
            .map(|(_, what)| what.as_str())
            .collect();
        let connectors = snapshot.state.connectors().iter().filter(|(name, _)| self.reaches(name).is_ok());
        if expanded.is_empty() {
            return Ok(ok(&connectors.map(|(name, _)| name).collect::<Vec<_>>()));
        }
        let expand = |connector: &Connector| {
            let mut parts = serde_json::Map::new();
            if expanded.contains(&"status") {
                parts.insert("status".to_owned(), json!(ConnectorStateInfo::of(&snapshot, connector)));
            }
            if expanded.contains(&"info") {
                parts.insert("info".to_owned(), json!(ConnectorInfo::of(&snapshot, connector)));
            }
            parts
        };
        Ok(ok(&connectors.map(|(name, connector)| (name, expand(connector))).collect::<BTreeMap<_, _>>()))
    }

    pub(super) async fn create(&self, headers: &HeaderMap, body: &[u8]) -> RestResult {
        let creation: CreateConnectorBody = body::parse(body)?;
        let name = creation.name.trim();
        let config = self.checked(name, body::config(&creation.config)?)?;
        let request = admin::CreateConnectorRequest {
            name: name.to_owned(),
            config: config.into_iter().collect(),
            request_id: Uuid::new_v4().to_string(),
            initial_state: target(creation.target()?).into(),
            validate_only: false,
        };
        let exists = format!("Connector {name} already exists");
        let created = retry_without_leader(|| self.admin.create_connector(self.call(request.clone()))).await;
        created.map_err(|refusal| refusal.or_exists(exists))?;
        self.created(name, headers).await
    }

    async fn created(&self, name: &str, headers: &HeaderMap) -> RestResult {
        let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or("localhost");
        let scheme = if self.is_protected { "https" } else { "http" };
        let location = format!("{scheme}://{host}/connectors/{}", utf8_percent_encode(name, NAME));
        let snapshot = self.snapshot().await?;
        let mut info = ConnectorInfo::of(&snapshot, self.find_connector(&snapshot, name)?);
        // Like distributed Connect, return the connector as stored, before any task has started.
        info.tasks.clear();
        Ok((StatusCode::CREATED, [(header::LOCATION, location)], ok(&info)).into_response())
    }

    pub(super) async fn info(&self, name: &str) -> RestResult {
        let snapshot = self.snapshot().await?;
        Ok(ok(&ConnectorInfo::of(&snapshot, self.find_connector(&snapshot, name)?)))
    }

    pub(super) async fn config(&self, name: &str) -> RestResult {
        let snapshot = self.snapshot().await?;
        Ok(ok(&responses::config(self.find_connector(&snapshot, name)?)))
    }

    /// Replaces the whole configuration, and creates the connector if it does not exist.
    pub(super) async fn put_config(&self, name: &str, headers: &HeaderMap, body: &[u8]) -> RestResult {
        let name = name.trim();
        let config = body::config(&body::parse::<RawConfigValues>(body)?)?;
        let snapshot = self.snapshot().await?;
        let is_there = snapshot.state.connectors().contains_key(name);
        let config = self.checked(name, config)?;
        self.update(name, config, None).await?;
        if is_there { self.info(name).await } else { self.created(name, headers).await }
    }

    /// Applies a JSON merge patch: null removes a key.
    pub(super) async fn patch_config(&self, name: &str, body: &[u8]) -> RestResult {
        let patch = body::texts(&body::parse::<RawConfigValues>(body)?)?;
        let snapshot = self.snapshot().await?;
        let mut config = self.find_connector(&snapshot, name)?.config.clone();
        let paths = patch.keys().map(|key| format!("config.{key}")).collect();
        for (key, value) in &patch {
            match value {
                Some(value) => config.insert(key.clone(), value.clone()),
                None => config.remove(key),
            };
        }
        self.checked(name, config)?;
        let given = patch.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
        self.update(name, given, Some(FieldMask { paths })).await?;
        self.info(name).await
    }

    async fn update(&self, name: &str, config: Config, update_mask: Option<FieldMask>) -> Result<(), RestError> {
        let request = admin::UpdateConnectorRequest {
            name: name.to_owned(),
            config: config.into_iter().collect(),
            allow_missing: update_mask.is_none(),
            update_mask,
            request_id: Uuid::new_v4().to_string(),
            ..admin::UpdateConnectorRequest::default()
        };
        retry_without_leader(|| self.admin.update_connector(self.call(request.clone()))).await.map(drop)
    }

    pub(super) async fn delete(&self, name: &str) -> RestResult {
        let request = admin::DeleteConnectorRequest {
            name: name.to_owned(),
            request_id: Uuid::new_v4().to_string(),
            ..admin::DeleteConnectorRequest::default()
        };
        let deleted = retry_without_leader(|| self.admin.delete_connector(self.call(request.clone()))).await;
        deleted.map_err(|refusal| refusal.or_missing(format!("Connector {name} not found")))?;
        Ok(StatusCode::NO_CONTENT.into_response())
    }

    pub(super) async fn status(&self, name: &str) -> RestResult {
        let snapshot = self.snapshot().await?;
        let connector = self
            .find_connector(&snapshot, name)
            .map_err(|refusal| refusal.or_missing(format!("No status found for connector {name}")))?;
        Ok(ok(&ConnectorStateInfo::of(&snapshot, connector)))
    }

    pub(super) async fn tasks(&self, name: &str) -> RestResult {
        let snapshot = self.snapshot().await?;
        let connector = self.find_connector(&snapshot, name)?;
        let mut config = responses::config(connector);
        config.insert("task.class".to_owned(), TASK_CLASS.to_owned());
        let tasks = ConnectorInfo::of(&snapshot, connector).tasks;
        Ok(ok(&tasks.iter().map(|id| json!({"id": id, "config": config})).collect::<Vec<_>>()))
    }

    pub(super) async fn task_status(&self, name: &str, task: u32) -> RestResult {
        let snapshot = self.snapshot().await?;
        let states = self
            .find_connector(&snapshot, name)
            .map(|connector| ConnectorStateInfo::of(&snapshot, connector).tasks)
            .unwrap_or_default();
        let state = states.iter().find(|state| state.id == task);
        state.map(ok).ok_or_else(|| RestError::not_found(format!("No status found for task {name}-{task}")))
    }

    pub(super) async fn pause(&self, name: &str) -> RestResult {
        let request = admin::PauseConnectorRequest { name: name.to_owned(), request_id: Uuid::new_v4().to_string() };
        let paused = retry_without_leader(|| self.admin.pause_connector(self.call(request.clone()))).await;
        paused.map_err(|refusal| refusal.or_missing(format!("Unknown connector {name}")))?;
        Ok(StatusCode::ACCEPTED.into_response())
    }

    pub(super) async fn resume(&self, name: &str) -> RestResult {
        let request = admin::ResumeConnectorRequest { name: name.to_owned(), request_id: Uuid::new_v4().to_string() };
        let resumed = retry_without_leader(|| self.admin.resume_connector(self.call(request.clone()))).await;
        resumed.map_err(|refusal| refusal.or_missing(format!("Unknown connector {name}")))?;
        Ok(StatusCode::ACCEPTED.into_response())
    }

    pub(super) async fn stop(&self, name: &str) -> RestResult {
        let request = admin::StopConnectorRequest { name: name.to_owned(), request_id: Uuid::new_v4().to_string() };
        let stopped = retry_without_leader(|| self.admin.stop_connector(self.call(request.clone()))).await;
        stopped.map_err(|refusal| refusal.or_missing(format!("Unknown connector {name}")))?;
        Ok(StatusCode::NO_CONTENT.into_response())
    }

    pub(super) async fn restart(&self, name: &str, query: &[(String, String)]) -> RestResult {
        let asks = |flag: &str| query.iter().any(|(key, value)| key == flag && value == "true");
        let unknown = || format!("Unknown connector: {name}");
        let snapshot = self.snapshot().await?;
        let state = self.find_connector(&snapshot, name).map(|connector| ConnectorStateInfo::of(&snapshot, connector));
        let state = state.map_err(|refusal| refusal.or_missing(unknown()))?;
        if asks("onlyFailed") && !state.has_failed() {
            return Ok((StatusCode::ACCEPTED, ok(&state)).into_response());
        }
        self.restart_with_retry(name).await.map_err(|refusal| refusal.or_missing(unknown()))?;
        if asks("includeTasks") || asks("onlyFailed") {
            Ok((StatusCode::ACCEPTED, ok(&state.restarting())).into_response())
        } else {
            Ok(StatusCode::NO_CONTENT.into_response())
        }
    }

    /// Restarts the whole connector, since it is a single stream.
    pub(super) async fn restart_task(&self, name: &str, task: u32) -> RestResult {
        let snapshot = self.snapshot().await?;
        let connector = self
            .find_connector(&snapshot, name)
            .map_err(|refusal| refusal.or_missing(format!("Unknown connector: {name}")))?;
        if !ConnectorStateInfo::of(&snapshot, connector).tasks.iter().any(|state| state.id == task) {
            return Err(RestError::not_found(format!("Unknown task: {name}-{task}")));
        }
        self.restart_with_retry(name).await?;
        Ok(StatusCode::NO_CONTENT.into_response())
    }

    async fn restart_with_retry(&self, name: &str) -> Result<(), RestError> {
        let request = admin::RestartConnectorRequest {
            name: name.to_owned(),
            request_id: Uuid::new_v4().to_string(),
            ..admin::RestartConnectorRequest::default()
        };
        let restart = || {
            let mut request = self.call(request.clone());
            request.set_timeout(DEADLINE);
            self.admin.restart_connector(request)
        };
        // A second restart could interrupt the subscription that carries the stream during the first, so it waits.
        retry_on(&[Code::Unavailable, Code::FailedPrecondition], restart).await.map(drop)
    }

    /// Lists the topics that the current owner has written to. An unknown connector has none.
    pub(super) async fn topics(&self, name: &str) -> RestResult {
        self.reaches(name)?;
        let snapshot = self.snapshot().await?;
        let topics =
            snapshot.state.connectors().get(name).map(|connector| topics(&snapshot, connector)).unwrap_or_default();
        Ok(ok(&json!({name: {"topics": topics}})))
    }

    /// Returns no offsets: a feed cannot be replayed from an earlier position.
    pub(super) async fn offsets(&self, name: &str) -> RestResult {
        let snapshot = self.snapshot().await?;
        self.find_connector(&snapshot, name)?;
        Ok(ok(&json!({"offsets": []})))
    }

    pub(super) async fn alter_offsets(&self, name: &str, body: &[u8]) -> RestResult {
        let Offsets { offsets } = body::parse(body)?;
        if offsets.is_empty() {
            return Err(RestError::bad_request(
                "Partitions / offsets need to be provided for an alter offsets request",
            ));
        }
        self.require_stopped(name).await?;
        Err(RestError::bad_request("a WebSocket feed has no offsets, because it cannot be replayed"))
    }

    pub(super) async fn reset_offsets(&self, name: &str) -> RestResult {
        self.require_stopped(name).await?;
        Ok(ok(&json!({"message": OFFSETS_RESET})))
    }

    async fn require_stopped(&self, name: &str) -> Result<(), RestError> {
        let snapshot = self.snapshot().await?;
        if self.find_connector(&snapshot, name)?.target == TargetState::Stopped {
            return Ok(());
        }
        Err(RestError::bad_request(format!(
            "Connectors must be in the STOPPED state before their offsets can be modified. This can be done for the specified \
             connector by issuing a 'PUT' request to the '/connectors/{name}/stop' endpoint"
        )))
    }

    fn find_connector<'a>(&self, snapshot: &'a ClusterSnapshot, name: &str) -> Result<&'a Connector, RestError> {
        self.reaches(name)?;
        let connector = snapshot.state.connectors().get(name).map(AsRef::as_ref);
        connector.ok_or_else(|| RestError::not_found(format!("Connector {name} not found")))
    }

    /// Validates a configuration with Connect's messages and in its order: the name, the class, then all other keys.
    fn checked(&self, name: &str, config: Config) -> Result<Config, RestError> {
        if let Some(inside) = config.get("name").filter(|inside| inside.trim() != name) {
            let text =
                format!("Connector name configuration ({inside}) doesn't match connector name in the URL ({name})");
            return Err(RestError::bad_request(text));
        }
        let Some(class) = config.get(CONNECTOR_CLASS) else {
            let shown = redacted_config(&config);
            let pairs = shown.iter().filter(|(key, _)| *key != "name").map(|(key, value)| format!("{key}={value}"));
            let all = [format!("name={name}")].into_iter().chain(pairs).collect::<Vec<_>>().join(", ");
            return Err(RestError::bad_request(format!("Connector config {{{all}}} contains no connector type")));
        };
        let errors = self.errors(name, &config);
        if let Some(unknown) = errors.iter().find(|error| error.key == CONNECTOR_CLASS && !class.trim().is_empty()) {
            return Err(RestError::bad_request(&unknown.message));
        }
        let lines: Vec<String> = errors.iter().map(line).collect();
        if lines.is_empty() { Ok(config) } else { Err(RestError::invalid(&lines)) }
    }

    /// Returns all errors of a configuration, worded as in Connect.
    pub(super) fn errors(&self, name: &str, config: &Config) -> Vec<FieldError> {
        let mut errors = self.admin.validate(name, config).err().unwrap_or_default();
        errors.retain(|error| error.key != "name");
        if let Some(why) = name_error(name) {
            errors.insert(0, FieldError { key: "name".to_owned(), message: why, hint: String::new() });
        }
        // In Connect, the connector's own validator reports this in addition to the framework's.
        let missing =
            errors.iter().position(|error| error.key == WEBSOCKET_URL && error.message.starts_with("Missing"));
        if let Some(at) = missing {
            let message = format!("Invalid value null for configuration {WEBSOCKET_URL}: WebSocket URL cannot be null");
            errors.insert(at + 1, FieldError { key: WEBSOCKET_URL.to_owned(), message, hint: String::new() });
        }
        errors
    }
}

/// Formats an error. Kafka's own messages get no hint, because tools compare them.
pub(super) fn line(error: &FieldError) -> String {
    let is_kafkas = ["Invalid value", "Missing required"].iter().any(|begin| error.message.starts_with(begin));
    if is_kafkas || error.hint.is_empty() {
        error.message.clone()
    } else {
        format!("{} ({})", error.message, error.hint)
    }
}

fn name_error(name: &str) -> Option<String> {
    let invalid = |why: &str| Some(format!("Invalid value {name} for configuration name: {why}"));
    let controls: Vec<String> =
        name.chars().filter(|letter| letter.is_ascii_control()).map(|letter| (letter as u32).to_string()).collect();
    if name.is_empty() {
        return invalid("String may not be empty");
    }
    if !controls.is_empty() {
        let had = controls.join(", ");
        return invalid(&format!("String may not contain control sequences but had the following ASCII chars: {had}"));
    }
    check_connector_name(name).err().and_then(|why| invalid(&why))
}

fn target(target: TargetState) -> admin::TargetState {
    match target {
        TargetState::Running => admin::TargetState::Running,
        TargetState::Paused => admin::TargetState::Paused,
        TargetState::Stopped => admin::TargetState::Stopped,
    }
}

fn topics(snapshot: &ClusterSnapshot, connector: &Connector) -> Vec<String> {
    let has_written = Condition::of(snapshot, connector).owner.is_some_and(|owner| owner.records_committed > 0);
    let spec = ConnectorSpec::parse(&connector.name, &connector.config).ok().filter(|_| has_written);
    let Some((spec, _)) = spec else { return Vec::new() };
    let own = spec
        .records
        .calendar()
        .map_or_else(|| [spec.topic.name].into(), |calendar| calendar.at(crate::clock::wall_ms()));
    own.into_iter().chain(spec.records.other_topics).collect()
}
