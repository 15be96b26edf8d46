//! The Kafka Connect REST API, for existing tools. It translates requests into calls of the admin service, and the results into
//! Connect's format. Every node serves it. docs/connect-rest.md lists the differences from Kafka Connect 4.3 and their
//! reasons. The status page is served on the same listener.

mod body;
mod connectors;
mod encoding;
mod error;
mod framework;
mod loggers;
mod offsets;
mod plugins;
mod resource;
mod responses;
mod validation;

use std::{io, sync::Arc, time::Duration};

use axum::{
    Json, Router,
    body::Body,
    extract::{ConnectInfo, Query, Request, State},
    http::{HeaderMap, Method, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use serde::Serialize;
use serde_json::json;
use tokio::{sync::OnceCell, time::Instant};
use tokio_util::sync::CancellationToken;
use twinfeed_model::connector::TargetState;
use twinfeed_wire::{ConnectionPeer, Listener};

use self::{error::RestError, resource::ConnectResource};
use super::{
    axum_listener::{AxumListener, RequestPeer},
    browser,
    guard::{CallOutcome, Guard},
    page::{self, StatusPage},
};
use crate::admin::{Admin, Caller, Error};
pub use crate::deprecated::api_connect::*;

/// The Connect release whose API is implemented. Tools read it from `GET /` to detect features.
const KAFKA_VERSION: &str = "4.3.0";
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// How long a request waits for an election: on a 409, tools either give up or retry forever.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(100);
/// The header with which Connect workers sign internal requests. Those are not served: nodes use their own protocol.
const SIGNATURE: &str = "x-connect-authorization";

type RestResult = Result<Response, RestError>;
/// Fetches the Kafka cluster id. Blocks briefly.
pub type FetchClusterId = Arc<dyn Fn() -> Option<String> + Send + Sync>;

/// The REST API of this node. Cheap to clone.
#[derive(Clone)]
pub struct Connect {
    admin: Admin,
    guard: Guard,
    ask_cluster_id: FetchClusterId,
    /// The Kafka cluster id, cached because it never changes.
    cluster_id: Arc<OnceCell<String>>,
}

/// One admitted request.
struct RestCall<'a> {
    admin: &'a Admin,
    caller: &'a Caller,
    /// The same for every attempt, so that a retry applies a change only once.
    request_id: String,
    /// Whether it arrived over TLS.
    is_protected: bool,
}

impl Connect {
    /// Creates the REST API on top of `admin`, with `guard` for access control.
    pub fn new(admin: Admin, guard: Guard, ask_cluster_id: FetchClusterId) -> Self {
        Self { admin, guard, ask_cluster_id, cluster_id: Arc::default() }
    }

    /// Serves until `stop` fires, and then completes the requests in flight.
    ///
    /// # Errors
    /// When the listener fails permanently.
    pub async fn serve(self, listener: Listener, stop: CancellationToken) -> io::Result<()> {
        let router = Router::new().fallback(answer).with_state(self);
        let service = router.into_make_service_with_connect_info::<RequestPeer>();
        axum::serve(AxumListener(listener), service).with_graceful_shutdown(stop.cancelled_owned()).await
    }

    async fn respond(&self, request: Request, peer: &ConnectionPeer) -> RestResult {
        let (parts, body) = request.into_parts();
        if resource::is_between_workers(&parts.method, parts.uri.path()) && !parts.headers.contains_key(SIGNATURE) {
            return Err(RestError::bad_request("Internal request missing required signature"));
        }
        let resource = ConnectResource::find(parts.uri.path()).ok_or(RestError::http(StatusCode::NOT_FOUND))?;
        let allow = [(header::ALLOW, resource.allow())];
        let method = if parts.method == Method::HEAD { Method::GET } else { parts.method.clone() };
        if method == Method::OPTIONS {
            return Ok((allow, resource.allow()).into_response());
        }
        if !resource.methods().contains(&method.as_str()) {
            return Ok((allow, RestError::http(StatusCode::METHOD_NOT_ALLOWED)).into_response());
        }
        if !takes_json(&parts.headers) {
            return Err(RestError::http(StatusCode::NOT_ACCEPTABLE));
        }
        let visit = browser::admit(&self.guard, resource.admin_method(&method), &parts.headers, peer).await;
        let visit = visit.map_err(|(status, message)| RestError::new(status, message))?;
        // Only the health check is admitted without a caller.
        let Some(caller) = &visit.caller else { return Ok(health()) };
        let request_id = uuid::Uuid::new_v4().to_string();
        let call = RestCall { admin: &self.admin, caller, request_id, is_protected: peer.is_protected };
        let answered = self.dispatch(&call, &method, resource, &parts, body).await;
        visit.end(match &answered {
            Ok(_) => CallOutcome::Done,
            Err(refusal) if refusal.is_denial() => CallOutcome::Denied(refusal.message()),
            Err(refusal) => CallOutcome::Refused(refusal.message()),
        });
        let mut response = answered.unwrap_or_else(IntoResponse::into_response);
        visit.mark_if_stale(response.headers_mut());
        Ok(response)
    }

    async fn dispatch(
        &self,
        call: &RestCall<'_>,
        method: &Method,
        resource: ConnectResource,
        parts: &Parts,
        body: Body,
    ) -> RestResult {
        let body = if resource.has_body(method) {
            &body::read(&parts.headers, body, self.admin.limits.message_bytes_max).await?
        } else {
            ""
        };
        let Query(query) = Query::<Vec<(String, String)>>::try_from_uri(&parts.uri)
            .map_err(|error| RestError::bad_request(error.to_string()))?;
        match (method.as_str(), resource) {
            (_, ConnectResource::Root) => Ok(self.root().await),
            (_, ConnectResource::Contract) => Ok(openapi()),
            (_, ConnectResource::Health) => Ok(health()),
            ("POST", ConnectResource::Connectors) => call.create(&parts.headers, body).await,
            (_, ConnectResource::Connectors) => call.list(&query).await,
            ("DELETE", ConnectResource::Connector(name)) => call.delete(&name).await,
            (_, ConnectResource::Connector(name)) => call.info(&name).await,
            ("PUT", ConnectResource::Config(name)) => call.put_config(&name, &parts.headers, body).await,
            ("PATCH", ConnectResource::Config(name)) => call.patch_config(&name, &parts.headers, body).await,
            (_, ConnectResource::Config(name)) => call.config(&name).await,
            (_, ConnectResource::Status(name)) => call.status(&name).await,
            (_, ConnectResource::Tasks(name)) => call.tasks(&name).await,
            (_, ConnectResource::TaskStatus(name, task)) => call.task_status(&name, task).await,
            (_, ConnectResource::TaskRestart(name, task)) => call.restart_task(&name, task).await,
            (_, ConnectResource::Pause(name)) => call.set_target(&name, TargetState::Paused).await,
            (_, ConnectResource::Resume(name)) => call.set_target(&name, TargetState::Running).await,
            (_, ConnectResource::Stop(name)) => call.set_target(&name, TargetState::Stopped).await,
            (_, ConnectResource::Restart(name)) => call.restart(&name, &query).await,
            (_, ConnectResource::Topics(name)) => call.topics(&name).await,
            (_, ConnectResource::TopicsReset) => Ok(StatusCode::ACCEPTED.into_response()),
            ("PATCH", ConnectResource::Offsets(name)) => call.alter_offsets(&name, body).await,
            ("DELETE", ConnectResource::Offsets(name)) => call.reset_offsets(&name).await,
            (_, ConnectResource::Offsets(name)) => call.offsets(&name).await,
            (_, ConnectResource::Plugins) => Ok(plugins::list(&query)),
            (_, ConnectResource::PluginConfig(plugin)) => plugins::config(&plugin),
            (_, ConnectResource::PluginValidation(plugin)) => call.validate(&plugin, body).await,
            (_, ConnectResource::Loggers) => Ok(call.loggers()),
            ("PUT", ConnectResource::Logger(name)) => call.set_level(&name, &query, body).await,
            (_, ConnectResource::Logger(name)) => call.logger(&name),
        }
    }

    async fn root(&self) -> Response {
        let ask = Arc::clone(&self.ask_cluster_id);
        let asked = self.cluster_id.get_or_try_init(|| async move {
            tokio::task::spawn_blocking(move || ask()).await.ok().flatten().ok_or(())
        });
        // The id is empty while no broker is reachable.
        let kafka_cluster_id = asked.await.map(String::as_str).unwrap_or_default();
        let version = format!("{KAFKA_VERSION}+twinfeed.{VERSION}");
        ok(&json!({"version": version, "commit": "unknown", "kafka_cluster_id": kafka_cluster_id}))
    }
}

/// The OpenAPI description of this API.
const OPENAPI: &str = include_str!("openapi.json");

fn openapi() -> Response {
    ([(header::CONTENT_TYPE, "application/json")], OPENAPI).into_response()
}

fn health() -> Response {
    ok(&json!({"status": "healthy", "message": "Worker has completed startup and is ready to handle requests."}))
}

async fn answer(
    State(connect): State<Connect>,
    ConnectInfo(RequestPeer(peer)): ConnectInfo<RequestPeer>,
    request: Request,
) -> Response {
    if page::has(request.uri().path()) {
        let (asked, body) = request.into_parts();
        return StatusPage::new(connect.admin, connect.guard).respond(&asked, body, &peer).await;
    }
    connect.respond(request, &peer).await.unwrap_or_else(IntoResponse::into_response)
}

/// Retries while there is no leader, up to `RETRY_TIMEOUT`.
async fn retry_without_leader<T, F: Future<Output = Result<T, Error>>>(ask: impl FnMut() -> F) -> Result<T, Error> {
    retry_on(|error| matches!(error, Error::Unavailable { .. }), ask).await
}

/// Retries while the call fails with an error that `passes`, up to `RETRY_TIMEOUT`.
async fn retry_on<T, F: Future<Output = Result<T, Error>>>(
    passes: fn(&Error) -> bool,
    mut ask: impl FnMut() -> F,
) -> Result<T, Error> {
    let until = Instant::now() + RETRY_TIMEOUT;
    loop {
        match ask().await {
            Err(error) if passes(&error) && Instant::now() < until => tokio::time::sleep(RETRY).await,
            answer => return answer,
        }
    }
}

fn ok(body: &impl Serialize) -> Response {
    Json(body).into_response()
}

/// Whether the client accepts JSON. A browser does, through `*/*`.
fn takes_json(headers: &HeaderMap) -> bool {
    let mut accepted = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok()).peekable();
    accepted.peek().is_none()
        || accepted.flat_map(|value| value.split(',')).any(|kind| {
            let kind = kind.split(';').next().unwrap_or_default().trim();
            matches!(kind, "" | "*/*" | "application/*" | "application/json")
        })
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use serde_json::Value;

    use super::{resource::PATHS, *};

    #[test]
    fn the_openapi_document_lists_exactly_the_requests_that_are_served() {
        let contract: Value = serde_json::from_str(OPENAPI).expect("JSON");
        let as_asked = |path: &str| {
            let names = [("{connector}", "c"), ("{plugin}", "p"), ("{logger}", "l"), ("{task}", "0")];
            names.iter().fold(path.to_owned(), |path, (name, value)| path.replace(name, value))
        };
        let methods = |path: &Value| {
            let methods = path.as_object().expect("methods").keys().filter(|key| *key != "parameters");
            methods.map(|method| method.to_uppercase()).collect::<BTreeSet<_>>()
        };
        let paths = contract["paths"].as_object().expect("paths").iter();
        let documented: BTreeMap<_, _> = paths.map(|(path, value)| (as_asked(path), methods(value))).collect();
        let answered = PATHS.iter().map(|path| {
            let resource = ConnectResource::find(path).expect("a resource");
            ((*path).to_owned(), resource.methods().iter().map(|method| (*method).to_owned()).collect())
        });
        assert_eq!(documented, answered.collect());
    }
}
