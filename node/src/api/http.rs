//! Metrics and probes: /metrics, /livez (also /healthz), /readyz and /rolloutz. They have their own listener, so that they
//! respond while the admin API is busy. `node.rs` serves it and passes in the checks, which other modules set.
//! Responses come from memory only: a probe never waits for Raft, Kafka or a feed, and has no access to secrets.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex, PoisonError},
};

use axum::{
    Router,
    body::Body,
    extract::{ConnectInfo, Query, Request, State},
    http::{Method, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use twinfeed_cluster::access::Denial;
use twinfeed_telemetry::{Exposition, Metrics};
use twinfeed_wire::Listener;

use super::{
    axum_listener::{AxumListener, RequestPeer},
    guard::Guard,
};

pub(super) const METRICS: &str = "/metrics";
/// The readiness check that only `/rolloutz` includes.
pub(crate) const ROLLOUT_CHECK: &str = "settled";

/// Named checks of one probe. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Checks {
    states: Arc<Mutex<BTreeMap<&'static str, Result<(), String>>>>,
}

/// A handle that sets one check of a probe.
#[derive(Debug, Clone)]
pub struct Check {
    checks: Checks,
    name: &'static str,
}

impl Checks {
    /// Adds a check, which fails until it first passes.
    pub fn add(&self, name: &'static str) -> Check {
        let check = Check { checks: self.clone(), name };
        check.fail("not ready yet");
        check
    }

    fn states(&self) -> BTreeMap<&'static str, Result<(), String>> {
        self.states.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set(&self, name: &'static str, state: Result<(), String>) {
        self.states.lock().unwrap_or_else(PoisonError::into_inner).insert(name, state);
    }
}

impl Check {
    /// Marks the check as passing.
    pub fn pass(&self) {
        self.checks.set(self.name, Ok(()));
    }

    /// Marks the check as passing, or as failing for this reason.
    pub(crate) fn set(&self, passes: bool, why: &str) {
        if passes { self.pass() } else { self.fail(why) }
    }

    /// Marks the check as failing. `why` is shown without authentication, so it must not contain secrets.
    pub fn fail(&self, why: impl Into<String>) {
        self.checks.set(self.name, Err(why.into()));
    }
}

/// The data that the listener serves.
#[derive(Debug, Clone)]
pub struct Options {
    pub metrics: Metrics,
    /// Liveness checks. They must not depend on quorum, Kafka or feeds, or an outage of those would restart every node.
    pub live: Checks,
    /// Readiness checks: whether this node can accept work and serve cluster requests.
    pub ready: Checks,
    /// Access control for the metrics; `None` leaves them open. Probes are always open.
    pub guard: Option<Guard>,
}

/// Serves until `stop` fires, and then completes the requests in flight.
///
/// # Errors
/// When the listener fails permanently.
pub async fn serve(listener: Listener, options: Options, stop: CancellationToken) -> io::Result<()> {
    let router = Router::new().fallback(answer).with_state(options);
    let service = router.into_make_service_with_connect_info::<RequestPeer>();
    axum::serve(AxumListener(listener), service).with_graceful_shutdown(stop.cancelled_owned()).await
}

async fn answer(
    State(options): State<Options>,
    ConnectInfo(RequestPeer(peer)): ConnectInfo<RequestPeer>,
    Query(query): Query<Vec<(String, String)>>,
    request: Request<Body>,
) -> Response {
    let refusal = match &options.guard {
        Some(guard) if request.uri().path() == METRICS => {
            guard.enter(METRICS, request.headers(), Some(&peer)).await.err()
        }
        _ => None,
    };
    let (route, response) = match refusal {
        Some(denial) => (METRICS, refused(&denial)),
        None => route(&options, &query, request.into_parts().0).await,
    };
    options.metrics.http_handled(route, response.status().as_u16());
    response
}

/// Converts a denial to an HTTP response.
fn refused(denial: &Denial) -> Response {
    let text = format!("{denial}\n");
    match denial {
        Denial::Unknown { .. } => {
            (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, "Bearer, Basic")], text).into_response()
        }
        Denial::TooOften { retry_after, .. } => {
            let seconds = retry_after.as_secs() + 1;
            (StatusCode::TOO_MANY_REQUESTS, [(header::RETRY_AFTER, seconds.to_string())], text).into_response()
        }
        Denial::Role { .. } | Denial::NotForAll { .. } | Denial::Connector { .. } | Denial::Unlisted => {
            (StatusCode::FORBIDDEN, text).into_response()
        }
    }
}

/// Routes by hand, so that the route label in the metrics is a constant and never client input.
async fn route(options: &Options, query: &[(String, String)], request: Parts) -> (&'static str, Response) {
    let path = request.uri.path();
    let route = [METRICS, "/livez", "/healthz", "/readyz", "/rolloutz", "/"].into_iter().find(|route| *route == path);
    let Some(route) = route else {
        return ("other", (StatusCode::NOT_FOUND, "no such page; see /\n").into_response());
    };
    if !matches!(request.method, Method::GET | Method::HEAD) {
        let allowed = [(header::ALLOW, "GET, HEAD")];
        return (route, (StatusCode::METHOD_NOT_ALLOWED, allowed, "only GET and HEAD\n").into_response());
    }
    let response = match route {
        METRICS => metrics(options, &request).await,
        "/readyz" => probe(&options.ready, &[query, &[("exclude".to_owned(), ROLLOUT_CHECK.to_owned())]].concat()),
        "/rolloutz" => probe(&options.ready, query),
        "/" => "/metrics\n/livez\n/readyz\n/rolloutz\n".into_response(),
        _ => probe(&options.live, query),
    };
    (route, response)
}

async fn metrics(options: &Options, request: &Parts) -> Response {
    let accept = request.headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let exposition = Exposition::negotiate(accept);
    // Rendering 1,000 streams takes tens of milliseconds, which would stall feeds on this thread. One render at a time.
    static RENDER_PERMIT: Semaphore = Semaphore::const_new(1);
    let metrics = options.metrics.clone();
    let permit = RENDER_PERMIT.acquire().await;
    match tokio::task::spawn_blocking(move || (metrics.render(exposition), permit)).await {
        Ok((text, _)) => ([(header::CONTENT_TYPE, exposition.content_type())], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}; see the log\n")).into_response(),
    }
}

/// `?verbose` lists all checks, and `?exclude=NAME` skips one. Failing checks are always listed.
fn probe(checks: &Checks, query: &[(String, String)]) -> Response {
    let has = |name: &str| query.iter().any(|(key, _)| key == name);
    let excluded = |check: &str| query.iter().any(|(key, value)| key == "exclude" && value == check);
    let mut lines = String::new();
    let mut passed = true;
    for (name, state) in checks.states().iter().filter(|(name, _)| !excluded(name)) {
        match state {
            Ok(()) => lines.push_str(&format!("[+]{name} ok\n")),
            Err(why) => lines.push_str(&format!("[-]{name} failed: {why}\n")),
        }
        passed &= state.is_ok();
    }
    match (passed, has("verbose")) {
        (true, false) => "ok\n".into_response(),
        (true, true) => format!("{lines}ok\n").into_response(),
        (false, _) => (StatusCode::SERVICE_UNAVAILABLE, format!("{lines}failed\n")).into_response(),
    }
}
