//! The gate in front of every adapter and the metrics: authenticates, authorises, rate-limits and audits each call. An
//! admitted call has a [`Caller`], which the admin service requires. The decisions themselves are made in `access`.

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, PoisonError},
    time::Instant,
};

use http::{HeaderMap, HeaderValue, header::AUTHORIZATION};
use tokio::sync::watch;
use twinfeed_cluster::{
    access::{
        AdminMethod, AuthMethod, Authenticator, Denial, PresentedCredentials, Principal, RateLimiter,
        RequiredPermission, method,
    },
    control::State,
    raft::RaftHandle,
};
use twinfeed_runtime::clock::wall_ms;
use twinfeed_telemetry::traces::Span;
use twinfeed_wire::ConnectionPeer;

use super::{
    audit::{Audit, AuditedCall},
    http::METRICS,
};
use crate::admin::{Admin, Caller};

/// With the value `true`: in a request, asks for a read from this node's own state; in a response, marks such a read.
const STALE: &str = "twinfeed-stale";
/// The method whose permission every call needs that returns messages, also those of the status page.
const READS_MESSAGES: &str = "TapConnector";
/// Rate limit per identity: far above normal use, and far below what would load a node.
const CALLS_BURST: u32 = 2_000;
const CALLS_PER_SECOND: f64 = 1_000.0;
/// Rate limit per address for calls with an unknown secret. A valid secret is exempt, so guessing locks no caller out.
const UNKNOWN_TOKEN_BURST: u32 = 10;
const UNKNOWN_TOKENS_PER_SECOND: f64 = 1.0;
/// Maximum number of identities or addresses that are tracked separately.
const COUNTED_MAX: usize = 4_096;

/// The guard of a node's listeners. Cheap to clone.
#[derive(Clone)]
pub struct Guard {
    shared: Arc<Shared>,
}

struct Shared {
    authenticator: Authenticator,
    raft: RaftHandle,
    state: watch::Receiver<Arc<State>>,
    audit: Audit,
    began: Instant,
    calls: Mutex<RateLimiter>,
    unknown_tokens: Mutex<RateLimiter>,
}

/// The source of a call.
#[derive(Debug, Clone, Default)]
pub(super) struct CallOrigin {
    pub(super) address: Option<SocketAddr>,
    /// The names in the verified client certificate.
    names: Vec<String>,
}

impl CallOrigin {
    fn of(peer: Option<&ConnectionPeer>) -> Self {
        let certificate = peer.and_then(|peer| peer.certificate.as_ref());
        let names = certificate.map(|shown| match &shown.identity {
            Some(identity) => vec![identity.to_string()],
            None => shown.dns.clone(),
        });
        Self { address: peer.map(|peer| peer.address), names: names.unwrap_or_default() }
    }

    fn ip(&self) -> String {
        self.address.map(|address| address.ip()).as_ref().map(IpAddr::to_string).unwrap_or_default()
    }
}

impl Admin {
    /// Creates the guard. The node's listeners share it, so that they share its rate limits.
    pub fn guard(&self) -> Guard {
        let audit = Audit::new(self.events.clone(), self.raft.node_name());
        Guard::new(Authenticator::clone(&self.authenticator), self.raft.clone(), audit)
    }
}

impl Guard {
    fn new(authenticator: Authenticator, raft: RaftHandle, audit: Audit) -> Self {
        let calls = RateLimiter::new(CALLS_BURST, CALLS_PER_SECOND, COUNTED_MAX);
        let unknown_tokens = RateLimiter::new(UNKNOWN_TOKEN_BURST, UNKNOWN_TOKENS_PER_SECOND, COUNTED_MAX);
        let shared = Shared {
            authenticator,
            state: raft.state(),
            raft,
            audit,
            began: Instant::now(),
            calls: Mutex::new(calls),
            unknown_tokens: Mutex::new(unknown_tokens),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Admits a call that needs the permission of the method at `path`, over any protocol.
    ///
    /// # Errors
    /// Why the call is denied. The denial is already in the audit log.
    pub(super) async fn enter(
        &self,
        path: &str,
        headers: &HeaderMap,
        peer: Option<&ConnectionPeer>,
    ) -> Result<AdmittedCall, Denial> {
        let origin = CallOrigin::of(peer);
        let audit = self.shared.audit.clone();
        match self.admit(path, headers, &origin).await {
            Ok((method, caller)) => {
                // Probes and scrapes are not traced.
                let is_traced = caller.is_some() && path != METRICS;
                let span = if is_traced { Span::call(method.path, method.changes, headers) } else { Span::none() };
                Ok(AdmittedCall { audit, origin, method, span, caller })
            }
            Err(DeniedCall { principal, denial, name }) => {
                let call = AuditedCall { principal: principal.as_ref(), origin: &origin, method: name, subject: None };
                audit.denied(call, &denial.to_string());
                Err(denial)
            }
        }
    }

    #[expect(clippy::result_large_err, reason = "the only caller takes the error apart at once")]
    async fn admit(
        &self,
        path: &str,
        headers: &HeaderMap,
        origin: &CallOrigin,
    ) -> Result<(&'static AdminMethod, Option<Caller>), DeniedCall> {
        let Some(method) = method(path) else {
            return Err(DeniedCall { principal: None, denial: Denial::Unlisted, name: "another method" });
        };
        if method.needs == RequiredPermission::Nothing {
            return Ok((method, None));
        }
        let refused =
            |principal: Option<Principal>| move |denial| DeniedCall { principal, denial, name: method.name() };
        let principal = self.identify(method, headers, origin).await.map_err(refused(None))?;
        let key = if principal.known_by == AuthMethod::Nothing { origin.ip() } else { principal.name.clone() };
        self.take(&self.shared.calls, &key, &principal.name).map_err(refused(Some(principal.clone())))?;
        principal.check_call(method).map_err(refused(Some(principal.clone())))?;
        let wants_stale = headers.get(STALE).is_some_and(|value| value == "true");
        Ok((method, Some(Caller::new(principal, wants_stale))))
    }

    async fn identify(
        &self,
        method: &AdminMethod,
        headers: &HeaderMap,
        origin: &CallOrigin,
    ) -> Result<Principal, Denial> {
        let authorization = headers.get(AUTHORIZATION).map(|value| value.to_str().unwrap_or("?"));
        let shown = PresentedCredentials { authorization, certificate: &origin.names };
        let judge = |state: &State| self.shared.authenticator.authenticate(state.tokens(), shown, wall_ms());
        let judged = judge(&self.shared.state.borrow());
        // This node's state may be stale: the token may be new, or authentication may just have been turned on.
        let may_be_old = match &judged {
            Ok(principal) => principal.known_by == AuthMethod::Nothing && method.changes,
            Err(denial) => denial.is_unknown_token(),
        };
        if !may_be_old {
            return judged;
        }
        if judged.is_err() {
            let address = origin.ip();
            self.take(&self.shared.unknown_tokens, &address, &address)?;
        }
        match self.shared.raft.read().await {
            Ok(state) => judge(&state),
            // Safe without a leader, because no change can be made then.
            Err(_) => judged,
        }
    }

    fn take(&self, from: &Mutex<RateLimiter>, key: &str, principal: &str) -> Result<(), Denial> {
        let now_ms = u64::try_from(self.shared.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let taken = from.lock().unwrap_or_else(PoisonError::into_inner).take(key, now_ms);
        taken.map(drop).map_err(|retry_after| Denial::TooOften { who: principal.to_owned(), retry_after })
    }
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Guard")
    }
}

/// An admitted call.
pub(super) struct AdmittedCall {
    audit: Audit,
    origin: CallOrigin,
    method: &'static AdminMethod,
    span: Span,
    /// `None` for a method that needs no authentication.
    pub(super) caller: Option<Caller>,
}

/// The outcome of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CallOutcome<'a> {
    Done,
    Refused(&'a str),
    /// The caller lacks permission.
    Denied(&'a str),
}

impl AdmittedCall {
    /// Marks the response if it comes from a state that no quorum has confirmed.
    pub(super) fn mark_if_stale(&self, headers: &mut HeaderMap) {
        if self.caller.as_ref().is_some_and(Caller::is_stale) {
            headers.insert(STALE, HeaderValue::from_static("true"));
        }
    }

    /// Ends the call's span, and writes changes, reads of messages and denials to the audit log.
    pub(super) fn end(&self, ending: CallOutcome<'_>) {
        let Some(caller) = &self.caller else { return };
        // Only success proves that the subject is a name, and not a secret typed in its place.
        if let Some(subject) = caller.subject().filter(|_| ending == CallOutcome::Done) {
            self.span.about(subject.kind, subject.name);
        }
        self.span.end(match ending {
            CallOutcome::Done => None,
            CallOutcome::Refused(_) => Some("refused"),
            CallOutcome::Denied(_) => Some("denied"),
        });
        let name = self.method.name();
        match ending {
            CallOutcome::Denied(why) => {
                let principal = Some(&*caller.principal);
                let subject = caller.subject();
                self.audit.denied(AuditedCall { principal, origin: &self.origin, method: name, subject }, why);
            }
            CallOutcome::Refused(why) if self.method.changes => {
                self.audit.changed(caller, &self.origin, name, Some(why))
            }
            CallOutcome::Done if self.method.changes => self.audit.changed(caller, &self.origin, name, None),
            CallOutcome::Done if name == READS_MESSAGES => self.audit.read(caller, &self.origin, name, "done"),
            CallOutcome::Refused(why) if name == READS_MESSAGES => self.audit.read(caller, &self.origin, name, why),
            CallOutcome::Done | CallOutcome::Refused(_) => {}
        }
    }
}

struct DeniedCall {
    /// `None` if the caller is not authenticated.
    principal: Option<Principal>,
    denial: Denial,
    name: &'static str,
}
