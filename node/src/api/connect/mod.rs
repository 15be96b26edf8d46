//! The Kafka Connect REST API, for existing tools. It translates requests into admin API calls, and the results into
//! Connect's format. Every node serves it. docs/connect-rest.md lists the differences from Kafka Connect 4.3 and their
//! reasons. The status page is served on the same listener.

mod body;
mod connectors;
mod error;
mod framework;
mod loggers;
mod plugins;
mod resource;
mod responses;

pub use crate::deprecated::api_connect::*;
use std::{io, sync::Arc, time::Duration};

use axum::{
    Json, Router,
    body::{Body, Bytes},
    extract::{ConnectInfo, Query, Request, State},
    http::{HeaderMap, Method, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use serde::Serialize;
use serde_json::json;
use tokio::{sync::OnceCell, time::Instant};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};
use twinfeed_wire::{ConnectionPeer, Listener};

use self::{error::RestError, resource::ConnectResource};
use super::{
    Admin,
    axum_listener::{AxumListener, RequestPeer},
    browser,
    caller::Caller,
    condition::ClusterSnapshot,
    guard::{CallOutcome, Guard},
    page::{self, StatusPage},
};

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
    /// The caller of the request being handled.
    caller: Option<Caller>,
    is_protected: bool,
    ask_cluster_id: FetchClusterId,
    /// The Kafka cluster id, cached because it never changes.
    cluster_id: Arc<OnceCell<String>>,
}

impl Connect {
    /// Creates the REST API on top of `admin`, with `guard` for access control.
    pub fn new(admin: Admin, guard: Guard, ask_cluster_id: FetchClusterId) -> Self {
        Self { admin, guard, caller: None, is_protected: false, ask_cluster_id, cluster_id: Arc::default() }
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
        let visit = browser::admit(&self.guard, resource.admin_method(&method), &parts.headers, peer).await?;
        let connect = Self { caller: visit.caller.clone(), is_protected: peer.is_protected, ..self.clone() };
        let answered = connect.admitted(&method, resource, &parts, body).await;
        visit.end(match &answered {
            Ok(_) => CallOutcome::Done,
            Err(refusal) if refusal.is_denial() => CallOutcome::Denied(refusal.message()),
            Err(refusal) => CallOutcome::Refused(refusal.message()),
        });
        answered
    }

    async fn admitted(&self, method: &Method, resource: ConnectResource, parts: &Parts, body: Body) -> RestResult {
        let bytes = if resource.has_body(method) {
            body::read(&parts.headers, body, self.admin.limits.message_bytes_max).await?
        } else {
            Bytes::new()
        };
        self.dispatch(method, resource, parts, &bytes).await
    }

    async fn dispatch(&self, method: &Method, resource: ConnectResource, parts: &Parts, body: &[u8]) -> RestResult {
        let Query(query) = Query::<Vec<(String, String)>>::try_from_uri(&parts.uri)
            .map_err(|error| RestError::bad_request(error.to_string()))?;
        match (method.as_str(), resource) {
            (_, ConnectResource::Root) => Ok(self.root().await),
            (_, ConnectResource::Contract) => Ok(openapi()),
            (_, ConnectResource::Health) => Ok(ok(&json!({"status": "healthy", "message": HEALTHY}))),
            ("POST", ConnectResource::Connectors) => self.create(&parts.headers, body).await,
            (_, ConnectResource::Connectors) => self.list(&query).await,
            ("DELETE", ConnectResource::Connector(name)) => self.delete(&name).await,
            (_, ConnectResource::Connector(name)) => self.info(&name).await,
            ("PUT", ConnectResource::Config(name)) => self.put_config(&name, &parts.headers, body).await,
            ("PATCH", ConnectResource::Config(name)) => self.patch_config(&name, body).await,
            (_, ConnectResource::Config(name)) => self.config(&name).await,
            (_, ConnectResource::Status(name)) => self.status(&name).await,
            (_, ConnectResource::Tasks(name)) => self.tasks(&name).await,
            (_, ConnectResource::TaskStatus(name, task)) => self.task_status(&name, task).await,
            (_, ConnectResource::TaskRestart(name, task)) => self.restart_task(&name, task).await,
            (_, ConnectResource::Pause(name)) => self.pause(&name).await,
            (_, ConnectResource::Resume(name)) => self.resume(&name).await,
            (_, ConnectResource::Stop(name)) => self.stop(&name).await,
            (_, ConnectResource::Restart(name)) => self.restart(&name, &query).await,
            (_, ConnectResource::Topics(name)) => self.topics(&name).await,
            (_, ConnectResource::TopicsReset) => Ok(StatusCode::ACCEPTED.into_response()),
            ("PATCH", ConnectResource::Offsets(name)) => self.alter_offsets(&name, body).await,
            ("DELETE", ConnectResource::Offsets(name)) => self.reset_offsets(&name).await,
            (_, ConnectResource::Offsets(name)) => self.offsets(&name).await,
            (_, ConnectResource::Plugins) => Ok(plugins::list(&query)),
            (_, ConnectResource::PluginConfig(plugin)) => plugins::config(&plugin),
            (_, ConnectResource::PluginValidation(plugin)) => self.validate(&plugin, body),
            (_, ConnectResource::Loggers) => Ok(self.loggers()),
            ("PUT", ConnectResource::Logger(name)) => self.set_level(&name, &query, body).await,
            (_, ConnectResource::Logger(name)) => self.logger(&name),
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

    /// Builds an admin API request on behalf of the current caller.
    fn call<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        if let Some(caller) = &self.caller {
            request.extensions_mut().insert(caller.clone());
        }
        request
    }

    /// Checks that the caller may access a connector, whether or not it exists.
    fn reaches(&self, name: &str) -> Result<(), RestError> {
        let caller = self
            .caller
            .as_ref()
            .ok_or_else(|| RestError::from(Status::internal("internal error: the call bypassed authentication")))?;
        Ok(caller.principal.check_access(name)?)
    }

    /// Returns a linearizable snapshot, waiting for a leader if necessary.
    async fn snapshot(&self) -> Result<ClusterSnapshot, RestError> {
        retry_without_leader(|| self.admin.linearizable_snapshot()).await
    }
}

/// The OpenAPI description of this API.
const OPENAPI: &str = include_str!("openapi.json");

fn openapi() -> Response {
    ([(header::CONTENT_TYPE, "application/json")], OPENAPI).into_response()
}

const HEALTHY: &str = "Worker has completed startup and is ready to handle requests.";

async fn answer(
    State(connect): State<Connect>,
    ConnectInfo(RequestPeer(peer)): ConnectInfo<RequestPeer>,
    request: Request,
) -> Response {
    if page::has(request.uri().path()) {
        let (asked, _) = request.into_parts();
        return StatusPage::new(connect.admin, connect.guard).respond(&asked, &peer).await;
    }
    connect.respond(request, &peer).await.unwrap_or_else(IntoResponse::into_response)
}

/// Retries while there is no leader, up to `RETRY_TIMEOUT`. Changes carry a request id, so a retry applies them only once.
async fn retry_without_leader<T, F: Future<Output = Result<T, Status>>>(
    ask: impl FnMut() -> F,
) -> Result<T, RestError> {
    retry_on(&[Code::Unavailable], ask).await
}

/// Retries while the call fails with one of the `passing` codes, up to `RETRY_TIMEOUT`.
async fn retry_on<T, F: Future<Output = Result<T, Status>>>(
    passing: &[Code],
    mut ask: impl FnMut() -> F,
) -> Result<T, RestError> {
    let until = Instant::now() + RETRY_TIMEOUT;
    loop {
        match ask().await {
            Err(status) if passing.contains(&status.code()) && Instant::now() < until => {
                tokio::time::sleep(RETRY).await;
            }
            answer => return answer.map_err(RestError::from),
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
