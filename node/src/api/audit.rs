//! The audit log: every requested change, read of messages and denied call, written as a log line and as an event.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Instant,
};

use twinfeed_cluster::{
    access::{AuthMethod, Principal, RateLimiter},
    events::EventLog,
};
use twinfeed_model::event::Event;
use twinfeed_runtime::clock::wall_ms;

use super::guard::CallOrigin;
use crate::admin::{AuditedChange, Caller, Subject, truncate};

/// Burst of denied calls per address that are logged individually. Further ones are counted and reported with the next entry.
const DENIED_BURST: u32 = 5;
const DENIED_PER_SECOND: f64 = 1.0 / 30.0;
/// Maximum number of addresses tracked separately. With the rate above, it bounds the log volume from many clients.
const ADDRESSES_MAX: usize = 64;
/// Maximum length in characters of a subject's name, which no valid name exceeds, and of an outcome, which may quote input.
const NAME_MAX: usize = 255;
const OUTCOME_MAX: usize = 1_000;

/// The call that an audit entry describes.
#[derive(Clone, Copy)]
pub(super) struct AuditedCall<'a> {
    /// `None` if the caller is not authenticated.
    pub(super) principal: Option<&'a Principal>,
    pub(super) origin: &'a CallOrigin,
    pub(super) method: &'a str,
    pub(super) subject: Option<Subject<'a>>,
}

/// Writes the audit log. Cheap to clone.
#[derive(Clone)]
pub(super) struct Audit {
    events: EventLog,
    node: String,
    began: Instant,
    denied: Arc<Mutex<RateLimiter>>,
}

impl Audit {
    pub(super) fn new(events: EventLog, node: String) -> Self {
        let denied = RateLimiter::new(DENIED_BURST, DENIED_PER_SECOND, ADDRESSES_MAX);
        Self { events, node, began: Instant::now(), denied: Arc::new(Mutex::new(denied)) }
    }

    /// Records a requested change. A dry run is none, even if it is refused.
    pub(super) fn changed(&self, caller: &Caller, origin: &CallOrigin, method: &str, refusal: Option<&str>) {
        let change = match (caller.change(), refusal) {
            (None, None) => return,
            _ if caller.is_dry_run() => return,
            (change, _) => change.cloned().unwrap_or_default(),
        };
        let outcome = truncate(refusal.unwrap_or("done"), OUTCOME_MAX);
        let AuditedChange { before, after } = change;
        let reported = [("before", before), ("after", after), ("outcome", outcome)];
        let call = AuditedCall { principal: Some(&caller.principal), origin, method, subject: caller.subject() };
        self.record(event("audit.change"), call, reported);
    }

    /// Records a request for a connector's messages.
    pub(super) fn read(&self, caller: &Caller, origin: &CallOrigin, method: &str, outcome: &str) {
        let call = AuditedCall { principal: Some(&caller.principal), origin, method, subject: caller.subject() };
        self.record(event("audit.read"), call, [("outcome", truncate(outcome, OUTCOME_MAX))]);
    }

    /// Records a denied call.
    pub(super) fn denied(&self, call: AuditedCall<'_>, why: &str) {
        let now_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let address = call.origin.address.map(|address| address.ip().to_string()).unwrap_or_default();
        let taken = self.denied.lock().unwrap_or_else(PoisonError::into_inner).take(&address, now_ms);
        let Ok(unreported) = taken else { return };
        let unreported = if unreported == 0 { String::new() } else { unreported.to_string() };
        let reported = [("outcome", truncate(why, OUTCOME_MAX)), ("untold", unreported)];
        self.record(event("audit.denied"), call, reported);
    }

    fn record<const N: usize>(&self, event: Event, call: AuditedCall<'_>, reported: [(&str, String); N]) {
        let AuditedCall { principal, origin, method, subject } = call;
        let name = principal.map_or("somebody", |principal| &principal.name);
        let from = origin.address.map(|address| address.to_string()).unwrap_or_default();
        let on = subject.map(|subject| format!("{} {}", subject.kind, truncate(subject.name, NAME_MAX)));
        let mut attributes = BTreeMap::from([
            ("who".to_owned(), name.to_owned()),
            ("known_by".to_owned(), principal.map_or("", |principal| principal.known_by.as_str()).to_owned()),
            ("from".to_owned(), from.clone()),
            ("method".to_owned(), method.to_owned()),
            ("on".to_owned(), on.clone().unwrap_or_default()),
        ]);
        attributes.extend(reported.map(|(key, value)| (key.to_owned(), value)));
        attributes.retain(|_, value| !value.is_empty());
        let outcome = attributes.get("outcome").map_or("", String::as_str);
        let on = on.map(|on| format!(" on {on}")).unwrap_or_default();
        let message = format!("{} called {method}{on}: {outcome}", client(principal, &from));
        let shown = serde_json::to_string(&attributes).expect("strings always encode as JSON");
        tracing::info!(event = %event.kind, audit = %shown, "{message}");
        let connector = subject.filter(|subject| subject.kind == "connector");
        let connector = connector.map(|subject| truncate(subject.name, NAME_MAX)).unwrap_or_default();
        self.events.record(Event { node: self.node.clone(), connector, message, attributes, ..event });
    }
}

/// Describes the caller for the message of an entry. `address` is empty if it is unknown.
fn client(principal: Option<&Principal>, address: &str) -> String {
    let authenticated = principal.filter(|principal| principal.known_by != AuthMethod::Nothing);
    let name = authenticated.map_or("an unauthenticated client", |principal| &principal.name);
    if address.is_empty() { name.to_owned() } else { format!("{name} at {address}") }
}

fn event(kind: &str) -> Event {
    Event {
        at_ms: wall_ms(),
        kind: kind.to_owned(),
        node: String::new(),
        connector: String::new(),
        epoch: 0,
        message: String::new(),
        attributes: BTreeMap::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_is_named_only_if_it_is_authenticated() {
        let ann = Principal { name: "ann".to_owned(), known_by: AuthMethod::Token, ..Principal::anonymous() };
        assert_eq!(client(Some(&ann), "10.0.0.1:5"), "ann at 10.0.0.1:5");
        assert_eq!(client(Some(&Principal::anonymous()), "10.0.0.1:5"), "an unauthenticated client at 10.0.0.1:5");
        assert_eq!(client(None, ""), "an unauthenticated client");
    }
}
