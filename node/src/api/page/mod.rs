//! The status page under `/ui/`: static files and the JSON endpoints behind them. It has no logic of its own: reads and
//! actions go to the admin API, behind the same guard. The page creates, pauses and resumes connectors through the Kafka
//! Connect REST API on the same listener. docs/status-page.md is the user guide.

mod files;
mod responses;
mod streams;
mod takeovers;

use axum::{
    Json,
    extract::Query,
    http::{HeaderName, HeaderValue, Method, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use futures_util::TryStreamExt as _;
use percent_encoding::percent_decode_str;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;
use tonic::{Code, Status};
use twinfeed_proto::admin::{self, cluster_service_server::ClusterService, connector_service_server::ConnectorService};
use twinfeed_wire::ConnectionPeer;

use self::{
    responses::{Event, PageHeader, Stream},
    streams::StreamsQuery,
};
use super::{
    Admin, browser,
    caller::Caller,
    guard::{CallOutcome, Guard},
    status,
};

/// The page's path prefix. It collides with no path of the Kafka Connect API.
const ROOT: &str = "/ui";
/// The number of events per response, and the number searched for takeovers (all that are retained).
const EVENTS_SHOWN: usize = 100;
const EVENTS_READ: i32 = 1_000;

/// Set on every response: the page loads only its own files, cannot be framed, and is never cached.
const HEADERS: [(HeaderName, HeaderValue); 4] = [
    (
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static("default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"),
    ),
    (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    (header::REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
    (header::CACHE_CONTROL, HeaderValue::from_static("no-store")),
];

type Answer = Result<Response, Status>;

/// Whether a path belongs to the status page.
pub(super) fn has(path: &str) -> bool {
    path.strip_prefix(ROOT).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// This node's status page.
pub(super) struct StatusPage {
    admin: Admin,
    guard: Guard,
}

/// A JSON endpoint of the page. Names are percent-decoded.
#[derive(Debug, Clone, PartialEq, Eq)]
enum PageResource {
    Status,
    Stream(String),
    Events,
    Failover(String),
    Drain(String),
    Undrain(String),
}

impl PageResource {
    fn find(path: &str) -> Option<Self> {
        let decoded = path.split('/').map(|part| percent_decode_str(part).decode_utf8().ok());
        let parts: Vec<_> = decoded.collect::<Option<_>>()?;
        Some(match parts.iter().map(AsRef::as_ref).collect::<Vec<&str>>().as_slice() {
            ["status"] => Self::Status,
            ["events"] => Self::Events,
            ["streams", name] => Self::Stream((*name).to_owned()),
            ["streams", name, "failover"] => Self::Failover((*name).to_owned()),
            ["nodes", name, "drain"] => Self::Drain((*name).to_owned()),
            ["nodes", name, "undrain"] => Self::Undrain((*name).to_owned()),
            _ => return None,
        })
    }

    /// Returns the equivalent admin API method, which determines the required permission.
    fn admin_method(&self) -> &'static str {
        match self {
            Self::Status => "/twinfeed.admin.v1.ClusterService/GetStatus",
            Self::Events => "/twinfeed.admin.v1.ClusterService/StreamEvents",
            Self::Stream(_) => "/twinfeed.admin.v1.ConnectorService/GetConnector",
            Self::Failover(_) => "/twinfeed.admin.v1.ConnectorService/FailoverConnector",
            Self::Drain(_) => "/twinfeed.admin.v1.ClusterService/DrainNode",
            Self::Undrain(_) => "/twinfeed.admin.v1.ClusterService/UndrainNode",
        }
    }

    fn method(&self) -> Method {
        match self {
            Self::Status | Self::Events | Self::Stream(_) => Method::GET,
            Self::Failover(_) | Self::Drain(_) | Self::Undrain(_) => Method::POST,
        }
    }
}

impl StatusPage {
    pub(super) fn new(admin: Admin, guard: Guard) -> Self {
        Self { admin, guard }
    }

    pub(super) async fn respond(&self, request: &Parts, peer: &ConnectionPeer) -> Response {
        let path = request.uri.path();
        let mut response = match path.strip_prefix("/ui/api/") {
            Some(resource) => self.answer(resource, request, peer).await,
            None => file(path, &request.method),
        };
        response.headers_mut().extend(HEADERS);
        response
    }

    async fn answer(&self, path: &str, request: &Parts, peer: &ConnectionPeer) -> Response {
        let Some(resource) = PageResource::find(path) else {
            return refusal(StatusCode::NOT_FOUND, "no such resource");
        };
        let method = resource.method();
        if request.method != method {
            let refused = refusal(StatusCode::METHOD_NOT_ALLOWED, &format!("only {method} is allowed"));
            return ([(header::ALLOW, method.to_string())], refused).into_response();
        }
        let visit = match browser::admit(&self.guard, resource.admin_method(), &request.headers, peer).await {
            Ok(visit) => visit,
            Err(status) => return refused(&status),
        };
        let answered = match &visit.caller {
            Some(caller) => self.admitted(resource, caller, request).await,
            None => Err(Status::internal("internal error: the call bypassed authentication")),
        };
        visit.end(match &answered {
            Ok(_) => CallOutcome::Done,
            Err(status) if status.code() == Code::PermissionDenied => CallOutcome::Denied(status.message()),
            Err(status) => CallOutcome::Refused(status.message()),
        });
        answered.unwrap_or_else(|status| refused(&status))
    }

    async fn admitted(&self, resource: PageResource, caller: &Caller, request: &Parts) -> Answer {
        match resource {
            PageResource::Status => self.status(caller, &query(request)?).await,
            PageResource::Stream(name) => self.stream(caller, &name).await,
            PageResource::Events => self.events(caller, query(request)?).await,
            PageResource::Failover(name) => self.failover(caller, name).await,
            PageResource::Drain(node) => {
                let request = admin::DrainNodeRequest { node, request_id: request_id() };
                let drained = self.admin.drain_node(call(caller, request)).await?.into_inner();
                Ok(ok(&json!({"moved": drained.moved.len()})))
            }
            PageResource::Undrain(node) => {
                let request = admin::UndrainNodeRequest { node, request_id: request_id() };
                self.admin.undrain_node(call(caller, request)).await?;
                Ok(ok(&json!({})))
            }
        }
    }

    async fn status(&self, caller: &Caller, wanted: &StreamsQuery) -> Answer {
        let (snapshot, is_confirmed) = self.admin.best_snapshot().await;
        let head = PageHeader::of(&snapshot, is_confirmed, &caller.principal, *self.admin.events.added().borrow());
        Ok(ok(&streams::Overview::of(&snapshot, head, &caller.principal, wanted)))
    }

    async fn stream(&self, caller: &Caller, name: &str) -> Answer {
        caller.principal.check_access(name).map_err(|denial| status::of_denial(&denial))?;
        let (snapshot, is_confirmed) = self.admin.best_snapshot().await;
        let head = PageHeader::of(&snapshot, is_confirmed, &caller.principal, *self.admin.events.added().borrow());
        let connector = super::admin_connectors::show(&snapshot, name)?;
        let config: std::collections::BTreeMap<_, _> = connector.config.clone().into_iter().collect();
        Ok(ok(&json!({"head": head, "stream": Stream::of(connector), "config": config})))
    }

    async fn events(&self, caller: &Caller, EventsQuery { connector }: EventsQuery) -> Answer {
        let request = admin::StreamEventsRequest { last: EVENTS_READ, no_follow: true, connector, audit: false };
        let reported = self.admin.stream_events(call(caller, request)).await?.into_inner();
        let events: Vec<admin::Event> =
            reported.try_filter_map(async |reported| Ok(reported.event)).try_collect().await?;
        let takeovers = takeovers::latest(&events);
        let shown = events.into_iter().rev().take(EVENTS_SHOWN).map(Event::of).collect::<Vec<_>>();
        Ok(ok(&json!({"events": shown, "takeovers": takeovers})))
    }

    async fn failover(&self, caller: &Caller, name: String) -> Answer {
        let request = admin::FailoverConnectorRequest {
            name,
            request_id: request_id(),
            ..admin::FailoverConnectorRequest::default()
        };
        let moved = self.admin.failover_connector(call(caller, request)).await?.into_inner();
        Ok(ok(&json!({
            "from": moved.from_node, "to": moved.to_node, "duration_ms": moved.duration_ms, "also_moved": moved.also_moved.len(),
        })))
    }
}

/// The connector whose events are requested. Empty selects all events that the caller may see.
#[derive(Debug, Default, serde::Deserialize)]
#[serde(default)]
struct EventsQuery {
    connector: String,
}

/// Serves a file without authentication: files hold no cluster data, and the login form must load without a token.
fn file(path: &str, method: &Method) -> Response {
    if !matches!(*method, Method::GET | Method::HEAD) {
        let refused = refusal(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD are allowed");
        return ([(header::ALLOW, "GET, HEAD")], refused).into_response();
    }
    if path == ROOT {
        // Relative, like all links of the page, because a proxy may serve it under another prefix.
        return (StatusCode::PERMANENT_REDIRECT, [(header::LOCATION, "ui/")]).into_response();
    }
    match path.strip_prefix("/ui/").and_then(files::find) {
        Some((kind, bytes)) => ([(header::CONTENT_TYPE, kind)], bytes).into_response(),
        None => refusal(StatusCode::NOT_FOUND, "there is no such page; the status page is at /ui/"),
    }
}

fn query<T: DeserializeOwned>(request: &Parts) -> Result<T, Status> {
    let query = Query::<T>::try_from_uri(&request.uri);
    query.map(|Query(wanted)| wanted).map_err(|error| Status::invalid_argument(error.to_string()))
}

/// Builds an admin API request on behalf of the caller.
fn call<T>(caller: &Caller, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.extensions_mut().insert(caller.clone());
    request
}

fn request_id() -> String {
    uuid::Uuid::new_v4().to_string()
}

fn ok(body: &impl Serialize) -> Response {
    Json(body).into_response()
}

fn refusal(status: StatusCode, message: &str) -> Response {
    (status, Json(json!({"message": message}))).into_response()
}

/// Converts an admin API error to HTTP. Its message is kept, because it explains what to do.
fn refused(error: &Status) -> Response {
    let status = match error.code() {
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::InvalidArgument => StatusCode::BAD_REQUEST,
        Code::AlreadyExists | Code::Aborted | Code::FailedPrecondition => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    let refused = refusal(status, error.message());
    if status == StatusCode::UNAUTHORIZED {
        // Not Basic: the browser would show its own password prompt and remember the password.
        return ([(header::WWW_AUTHENTICATE, "Bearer")], refused).into_response();
    }
    refused
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::method;

    #[test]
    fn every_endpoint_maps_to_an_admin_method_and_only_posts_make_changes() {
        for path in ["status", "events", "streams/a", "streams/a/failover", "nodes/n1/drain", "nodes/n1/undrain"] {
            let resource = PageResource::find(path).expect("a resource");
            let asked = method(resource.admin_method()).expect("in the table");
            assert_eq!(asked.changes, resource.method() == Method::POST, "{path} does {asked:?}");
        }
        assert_eq!(PageResource::find("streams/a%2Fb"), Some(PageResource::Stream("a/b".to_owned())));
        for path in ["", "status/", "streams", "streams/a/b", "streams/%ff"] {
            assert_eq!(PageResource::find(path), None, "{path}");
        }
    }

    #[test]
    fn the_page_serves_only_its_own_paths() {
        assert!(has("/ui") && has("/ui/") && has("/ui/api/status"));
        assert!(!has("/uix") && !has("/connectors") && !has("/"));
    }
}
