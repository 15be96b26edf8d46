//! Kafka Connect's REST API, for the tools that speak it. It translates: what is asked goes to the admin API beside it, and
//! its answers back into Connect's words. Any node serves it. What it answers otherwise than Kafka Connect 4.3, and why,
//! stands in docs/connect-rest.md. The status page is served beside it, on the same listener.

mod answers;
mod body;
mod connectors;
mod framework;
mod loggers;
mod plugins;
mod refusal;
mod resource;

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
use twinfeed_wire::{Listener, Peer};

use self::{refusal::Refusal, resource::Resource};
use super::{
    Admin,
    accepting::{Accepting, From},
    browser,
    caller::Caller,
    condition::Scene,
    guard::{Ending, Guard},
    page::{self, Page},
};

/// The release whose contract is kept. Tools read it from `GET /` to know what they may ask.
const KAFKA_VERSION: &str = "4.3.0";
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// An election is waited for: tools give up at a 409, or repeat it for ever.
const PATIENCE: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(100);
/// What workers of Connect sign their requests to each other with. One that has it finds nothing here: nodes speak another protocol.
const SIGNATURE: &str = "x-connect-authorization";

type Answer = Result<Response, Refusal>;
/// Asks Kafka for the id of its cluster; blocks, for a moment at most.
pub type AskClusterId = Arc<dyn Fn() -> Option<String> + Send + Sync>;

/// The REST API of this node. Cheap to clone.
#[derive(Clone)]
pub struct Connect {
    admin: Admin,
    guard: Guard,
    /// Who has asked, while a request is answered.
    caller: Option<Caller>,
    is_protected: bool,
    ask_cluster_id: AskClusterId,
    /// Of Kafka; it never changes.
    cluster_id: Arc<OnceCell<String>>,
}

impl Connect {
    /// Translates to `admin`, for those whom `guard` lets in.
    pub fn new(admin: Admin, guard: Guard, ask_cluster_id: AskClusterId) -> Self {
        Self { admin, guard, caller: None, is_protected: false, ask_cluster_id, cluster_id: Arc::default() }
    }

    /// Serves until `stop` fires; open requests are answered first.
    ///
    /// # Errors
    /// When the listener fails for good.
    pub async fn serve(self, listener: Listener, stop: CancellationToken) -> io::Result<()> {
        let router = Router::new().fallback(answer).with_state(self);
        let service = router.into_make_service_with_connect_info::<From>();
        axum::serve(Accepting(listener), service).with_graceful_shutdown(stop.cancelled_owned()).await
    }

    async fn respond(&self, request: Request, peer: &Peer) -> Answer {
        let (parts, body) = request.into_parts();
        if resource::is_between_workers(&parts.method, parts.uri.path()) && !parts.headers.contains_key(SIGNATURE) {
            return Err(Refusal::bad_request("Internal request missing required signature"));
        }
        let resource = Resource::find(parts.uri.path()).ok_or(Refusal::http(StatusCode::NOT_FOUND))?;
        let allow = [(header::ALLOW, resource.allow())];
        let method = if parts.method == Method::HEAD { Method::GET } else { parts.method.clone() };
        if method == Method::OPTIONS {
            return Ok((allow, resource.allow()).into_response());
        }
        if !resource.methods().contains(&method.as_str()) {
            return Ok((allow, Refusal::http(StatusCode::METHOD_NOT_ALLOWED)).into_response());
        }
        if !takes_json(&parts.headers) {
            return Err(Refusal::http(StatusCode::NOT_ACCEPTABLE));
        }
        let visit = browser::enter(&self.guard, resource.does(&method), &parts.headers, peer).await?;
        let connect = Self { caller: visit.caller.clone(), is_protected: peer.is_protected, ..self.clone() };
        let answered = connect.admitted(&method, resource, &parts, body).await;
        visit.end(match &answered {
            Ok(_) => Ending::Done,
            Err(refusal) if refusal.is_denial() => Ending::Denied(refusal.message()),
            Err(refusal) => Ending::Refused(refusal.message()),
        });
        answered
    }

    async fn admitted(&self, method: &Method, resource: Resource, parts: &Parts, body: Body) -> Answer {
        let bytes = if resource.has_body(method) {
            body::read(&parts.headers, body, self.admin.limits.message_bytes_max).await?
        } else {
            Bytes::new()
        };
        self.dispatch(method, resource, parts, &bytes).await
    }

    async fn dispatch(&self, method: &Method, resource: Resource, parts: &Parts, body: &[u8]) -> Answer {
        let Query(query) = Query::<Vec<(String, String)>>::try_from_uri(&parts.uri)
            .map_err(|error| Refusal::bad_request(error.to_string()))?;
        match (method.as_str(), resource) {
            (_, Resource::Root) => Ok(self.root().await),
            (_, Resource::Contract) => Ok(contract()),
            (_, Resource::Health) => Ok(ok(&json!({"status": "healthy", "message": HEALTHY}))),
            ("POST", Resource::Connectors) => self.create(&parts.headers, body).await,
            (_, Resource::Connectors) => self.list(&query).await,
            ("DELETE", Resource::Connector(name)) => self.delete(&name).await,
            (_, Resource::Connector(name)) => self.info(&name).await,
            ("PUT", Resource::Config(name)) => self.put_config(&name, &parts.headers, body).await,
            ("PATCH", Resource::Config(name)) => self.patch_config(&name, body).await,
            (_, Resource::Config(name)) => self.config(&name).await,
            (_, Resource::Status(name)) => self.status(&name).await,
            (_, Resource::Tasks(name)) => self.tasks(&name).await,
            (_, Resource::TaskStatus(name, task)) => self.task_status(&name, task).await,
            (_, Resource::TaskRestart(name, task)) => self.restart_task(&name, task).await,
            (_, Resource::Pause(name)) => self.pause(&name).await,
            (_, Resource::Resume(name)) => self.resume(&name).await,
            (_, Resource::Stop(name)) => self.stop(&name).await,
            (_, Resource::Restart(name)) => self.restart(&name, &query).await,
            (_, Resource::Topics(name)) => self.topics(&name).await,
            (_, Resource::TopicsReset) => Ok(StatusCode::ACCEPTED.into_response()),
            ("PATCH", Resource::Offsets(name)) => self.alter_offsets(&name, body).await,
            ("DELETE", Resource::Offsets(name)) => self.reset_offsets(&name).await,
            (_, Resource::Offsets(name)) => self.offsets(&name).await,
            (_, Resource::Plugins) => Ok(plugins::list(&query)),
            (_, Resource::PluginConfig(plugin)) => plugins::config(&plugin),
            (_, Resource::PluginValidation(plugin)) => self.validate(&plugin, body),
            (_, Resource::Loggers) => Ok(self.loggers()),
            ("PUT", Resource::Logger(name)) => self.set_level(&name, &query, body).await,
            (_, Resource::Logger(name)) => self.logger(&name),
        }
    }

    async fn root(&self) -> Response {
        let ask = Arc::clone(&self.ask_cluster_id);
        let asked = self.cluster_id.get_or_try_init(|| async move {
            tokio::task::spawn_blocking(move || ask()).await.ok().flatten().ok_or(())
        });
        // Without a broker that answers there is none to name.
        let kafka_cluster_id = asked.await.map(String::as_str).unwrap_or_default();
        let version = format!("{KAFKA_VERSION}+twinfeed.{VERSION}");
        ok(&json!({"version": version, "commit": "unknown", "kafka_cluster_id": kafka_cluster_id}))
    }

    /// A call of the admin API, by whoever has asked.
    fn call<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        if let Some(caller) = &self.caller {
            request.extensions_mut().insert(caller.clone());
        }
        request
    }

    /// Whether a connector is for whoever has asked, be there one of that name or not.
    fn reaches(&self, name: &str) -> Result<(), Refusal> {
        let caller =
            self.caller.as_ref().ok_or_else(|| Refusal::from(Status::internal("this call came past the guard")))?;
        Ok(caller.principal.may_reach(name)?)
    }

    /// What is true now, once somebody leads.
    async fn scene(&self) -> Result<Scene, Refusal> {
        held(|| self.admin.confirmed_scene()).await
    }
}

/// All requests and answers, for tools that read OpenAPI.
const CONTRACT: &str = include_str!("openapi.json");

fn contract() -> Response {
    ([(header::CONTENT_TYPE, "application/json")], CONTRACT).into_response()
}

const HEALTHY: &str = "Worker has completed startup and is ready to handle requests.";

async fn answer(
    State(connect): State<Connect>,
    ConnectInfo(From(peer)): ConnectInfo<From>,
    request: Request,
) -> Response {
    if page::has(request.uri().path()) {
        let (asked, _) = request.into_parts();
        return Page::new(connect.admin, connect.guard).respond(&asked, &peer).await;
    }
    connect.respond(request, &peer).await.unwrap_or_else(IntoResponse::into_response)
}

/// Asks again while nobody leads, for as long as tools wait. Changes carry a request id: repeated, they happen once.
async fn held<T, F: Future<Output = Result<T, Status>>>(ask: impl FnMut() -> F) -> Result<T, Refusal> {
    held_while(&[Code::Unavailable], ask).await
}

/// The same for as long as one of these is answered.
async fn held_while<T, F: Future<Output = Result<T, Status>>>(
    passing: &[Code],
    mut ask: impl FnMut() -> F,
) -> Result<T, Refusal> {
    let until = Instant::now() + PATIENCE;
    loop {
        match ask().await {
            Err(status) if passing.contains(&status.code()) && Instant::now() < until => {
                tokio::time::sleep(RETRY).await;
            }
            answer => return answer.map_err(Refusal::from),
        }
    }
}

fn ok(body: &impl Serialize) -> Response {
    Json(body).into_response()
}

/// A browser that also takes `*/*` does.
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
    fn the_contract_has_each_request_that_is_answered_and_no_other() {
        let contract: Value = serde_json::from_str(CONTRACT).expect("JSON");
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
            let resource = Resource::find(path).expect("a resource");
            ((*path).to_owned(), resource.methods().iter().map(|method| (*method).to_owned()).collect())
        });
        assert_eq!(documented, answered.collect());
    }
}
