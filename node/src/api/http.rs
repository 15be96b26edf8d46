//! Metrics and probes on a listener of their own, so that they answer while the admin API is busy: /metrics, /livez
//! (also /healthz) and /readyz. `node.rs` serves it and passes the checks in; the rooms set them.
//! It answers from memory only: a probe never waits for Raft, Kafka or a feed, and no secret is within its reach.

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
use twinfeed_wire::Listener;

use super::{
    accepting::{Accepting, From},
    guard::Guard,
};
use crate::{
    access::Denial,
    telemetry::{Exposition, Metrics},
};

pub(super) const METRICS: &str = "/metrics";

/// Named checks of one probe. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Checks {
    states: Arc<Mutex<BTreeMap<&'static str, Result<(), String>>>>,
}

/// Sets one check of a probe.
#[derive(Debug, Clone)]
pub struct Check {
    checks: Checks,
    name: &'static str,
}

impl Checks {
    /// Adds a check that fails until it is passed for the first time.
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
    /// The check passes from now on.
    pub fn pass(&self) {
        self.checks.set(self.name, Ok(()));
    }

    /// The check fails from now on; `why` is shown to whoever asks, so it holds no secrets.
    pub fn fail(&self, why: impl Into<String>) {
        self.checks.set(self.name, Err(why.into()));
    }
}

/// What the listener serves.
#[derive(Debug, Clone)]
pub struct Options {
    pub metrics: Metrics,
    /// Must not depend on quorum, Kafka or feeds: an outage of those must not restart every node.
    pub live: Checks,
    /// May this node take work and answer for the cluster.
    pub ready: Checks,
    /// Who may read the metrics; None: whoever reaches the listener. Probes are for everybody.
    pub guard: Option<Guard>,
}

/// Serves until `stop` fires; open requests are answered first.
///
/// # Errors
/// When the listener fails for good.
pub async fn serve(listener: Listener, options: Options, stop: CancellationToken) -> io::Result<()> {
    let router = Router::new().fallback(answer).with_state(options);
    let service = router.into_make_service_with_connect_info::<From>();
    axum::serve(Accepting(listener), service).with_graceful_shutdown(stop.cancelled_owned()).await
}

async fn answer(
    State(options): State<Options>,
    ConnectInfo(From(peer)): ConnectInfo<From>,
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

/// What a denial is in HTTP.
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

/// One table instead of a router: the counted route is a constant, never what a client sent.
async fn route(options: &Options, query: &[(String, String)], request: Parts) -> (&'static str, Response) {
    let path = request.uri.path();
    let route = [METRICS, "/livez", "/healthz", "/readyz", "/"].into_iter().find(|route| *route == path);
    let Some(route) = route else {
        return ("other", (StatusCode::NOT_FOUND, "no such page; see /\n").into_response());
    };
    if !matches!(request.method, Method::GET | Method::HEAD) {
        let allowed = [(header::ALLOW, "GET, HEAD")];
        return (route, (StatusCode::METHOD_NOT_ALLOWED, allowed, "only GET and HEAD\n").into_response());
    }
    let response = match route {
        METRICS => metrics(options, &request).await,
        "/readyz" => probe(&options.ready, query),
        "/" => "/metrics\n/livez\n/readyz\n".into_response(),
        _ => probe(&options.live, query),
    };
    (route, response)
}

async fn metrics(options: &Options, request: &Parts) -> Response {
    let accept = request.headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let exposition = Exposition::negotiate(accept);
    // With a thousand streams it takes tens of milliseconds, which feeds on the same thread would wait. One at a time, however many ask.
    static TURN: Semaphore = Semaphore::const_new(1);
    let (metrics, turn) = (options.metrics.clone(), TURN.acquire().await);
    match tokio::task::spawn_blocking(move || (metrics.render(exposition), turn)).await {
        Ok((text, _)) => ([(header::CONTENT_TYPE, exposition.content_type())], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}; see the log\n")).into_response(),
    }
}

/// `?verbose` lists all checks, `?exclude=NAME` leaves one out. What fails is always listed.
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
