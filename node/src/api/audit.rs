//! The audit log: every requested change and every denied call, written as a log line and as an event.
//! Configurations are redacted here exactly as in API responses.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    sync::{Arc, Mutex, PoisonError},
    time::Instant,
};

use twinfeed_proto::admin::KeyChange;

use super::{
    caller::{AuditedChange, Caller},
    changes,
    guard::CallOrigin,
    status::Subject,
};
use crate::{
    access::{AuthMethod, Principal, RateLimiter},
    clock::wall_ms,
    control::State,
    events::EventLog,
    model::{
        access::Token,
        command::Command,
        connector::{Config, TargetState},
        event::Event,
    },
};

/// Prefix of the kinds of all audit events.
pub(super) const AUDIT: &str = "audit.";
/// Burst of denied calls per address that are logged individually. Further ones are counted and reported with the next entry.
const DENIED_BURST: u32 = 5;
const DENIED_PER_SECOND: f64 = 1.0 / 30.0;
/// Maximum number of addresses tracked separately. With the rate above, it bounds the log volume from many clients.
const ADDRESSES_MAX: usize = 64;
/// Maximum length of one value, and of a list of values, in characters. The connector itself has the full values.
const VALUE_MAX: usize = 200;
const VALUES_MAX: usize = 2_000;

/// The call that an audit entry describes.
#[derive(Clone, Copy)]
pub(super) struct AuditedCall<'a> {
    /// `None` if the caller is not authenticated.
    pub(super) who: Option<&'a Principal>,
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

    /// Records a requested change. Successful dry runs are not recorded.
    pub(super) fn changed(&self, caller: &Caller, origin: &CallOrigin, method: &str, refusal: Option<&str>) {
        let change = match (caller.change(), refusal) {
            (None, None) => return,
            (change, _) => change.cloned().unwrap_or_default(),
        };
        let outcome = refusal.unwrap_or("done").to_owned();
        let AuditedChange { before, after } = change;
        let reported = [("before", before), ("after", after), ("outcome", outcome)];
        let call = AuditedCall { who: Some(&caller.principal), origin, method, subject: caller.subject() };
        self.record(event("audit.change"), call, reported);
    }

    /// Records a denied call.
    pub(super) fn denied(&self, call: AuditedCall<'_>, why: &str) {
        let now_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let address = call.origin.address.map(|address| address.ip().to_string()).unwrap_or_default();
        let taken = self.denied.lock().unwrap_or_else(PoisonError::into_inner).take(&address, now_ms);
        let Ok(unreported) = taken else { return };
        let unreported = if unreported == 0 { String::new() } else { unreported.to_string() };
        let reported = [("outcome", why.to_owned()), ("untold", unreported)];
        self.record(event("audit.denied"), call, reported);
    }

    fn record<const N: usize>(&self, event: Event, call: AuditedCall<'_>, reported: [(&str, String); N]) {
        let AuditedCall { who, origin, method, subject } = call;
        let name = who.map_or("somebody", |who| &who.name);
        let from = origin.address.map(|address| address.to_string()).unwrap_or_default();
        let on = subject.map(|subject| format!("{} {}", subject.kind, truncate(subject.name, VALUE_MAX)));
        let mut attributes = BTreeMap::from([
            ("who".to_owned(), name.to_owned()),
            ("known_by".to_owned(), who.map_or("", |who| who.known_by.as_str()).to_owned()),
            ("from".to_owned(), from.clone()),
            ("method".to_owned(), method.to_owned()),
            ("on".to_owned(), on.clone().unwrap_or_default()),
        ]);
        attributes.extend(reported.map(|(key, value)| (key.to_owned(), value)));
        attributes.retain(|_, value| !value.is_empty());
        let outcome = attributes.get("outcome").map_or("", String::as_str);
        let on = on.map(|on| format!(" on {on}")).unwrap_or_default();
        let message = format!("{} called {method}{on}: {outcome}", client(who, &from));
        let shown = serde_json::to_string(&attributes).expect("strings always encode as JSON");
        tracing::info!(event = %event.kind, audit = %shown, "{message}");
        let connector = subject.filter(|subject| subject.kind == "connector").map(|subject| subject.name.to_owned());
        let connector = connector.unwrap_or_default();
        self.events.record(Event { node: self.node.clone(), connector, message, attributes, ..event });
    }
}

/// Describes the caller for the message of an entry. `address` is empty if it is unknown.
fn client(who: Option<&Principal>, address: &str) -> String {
    let authenticated = who.filter(|who| who.known_by != AuthMethod::Nothing);
    let name = authenticated.map_or("an unauthenticated client", |who| &who.name);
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

/// Describes what a command will change, in readable form and without secrets. Pure.
pub(super) fn change(state: &State, command: &Command) -> AuditedChange {
    let config = |name: &String| state.connectors().get(name).map(|connector| connector.config.clone());
    let owner = |writer| state.writers().get(writer).and_then(|writer| writer.assignment.as_ref()).map(|now| now.owner);
    let node = |id| state.nodes().get(&id).map_or_else(|| format!("node {id}"), |node| node.name.clone());
    let nothing = Config::new();
    let (before, after) = match command {
        Command::CreateConnector { config, .. } => differences(&nothing, config),
        Command::UpdateConnector { name, config: next, .. } => differences(&config(name).unwrap_or_default(), next),
        Command::DeleteConnector { name, .. } => differences(&config(name).unwrap_or_default(), &nothing),
        Command::SetTarget { name, target } => {
            let now = state.connectors().get(name).map(|connector| target_name(connector.target));
            (now.unwrap_or_default().to_owned(), target_name(*target).to_owned())
        }
        Command::Restart { rolls, .. } => {
            (String::new(), if *rolls { "restarted in turn" } else { "restarted at once" }.into())
        }
        Command::WantOwner { writer, node: wanted } => {
            (owner(writer).map(node).unwrap_or_default(), wanted.map(node).unwrap_or_default())
        }
        Command::SetDraining { draining, .. } => {
            let word = |draining| if draining { "draining" } else { "takes work" }.to_owned();
            (word(!draining), word(*draining))
        }
        Command::RemoveNode { id } => (node(*id), String::new()),
        Command::RaiseVersion { to } => (format!("version {}", state.cluster_version()), format!("version {to}")),
        Command::CreateToken { token, .. } => (String::new(), permissions(token)),
        Command::RevokeToken { name } => (state.tokens().get(name).map(permissions).unwrap_or_default(), String::new()),
        // Proposed by the nodes themselves.
        Command::InitCluster { .. }
        | Command::PutNode { .. }
        | Command::TakeUp { .. }
        | Command::NewEpoch { .. }
        | Command::Assign { .. }
        | Command::Reserve { .. } => (String::new(), String::new()),
    };
    AuditedChange { before, after }
}

fn target_name(target: TargetState) -> &'static str {
    match target {
        TargetState::Running => "running",
        TargetState::Paused => "paused",
        TargetState::Stopped => "stopped",
    }
}

fn permissions(token: &Token) -> String {
    let connectors = if token.connectors.is_everything() { "all connectors" } else { token.connectors.as_str() };
    format!("{} for {connectors}", token.role)
}

/// Lists the keys that differ, with their old and their new values.
fn differences(before: &Config, after: &Config) -> (String, String) {
    let (mut old, mut new) = (String::new(), String::new());
    for KeyChange { key, before, after } in changes::differences(before, after) {
        // Equal after redaction: the difference is in a hidden part.
        let another = if before == after { " (another)" } else { "" };
        before.iter().for_each(|was| list(&mut old, &key, was, ""));
        after.iter().for_each(|is| list(&mut new, &key, is, another));
    }
    (old, new)
}

fn list(text: &mut String, key: &str, value: &str, remark: &str) {
    if text.len() > VALUES_MAX {
        if !text.ends_with('…') {
            text.push_str(", …");
        }
        return;
    }
    let comma = if text.is_empty() { "" } else { ", " };
    write!(text, "{comma}{}={}{remark}", truncate(key, VALUE_MAX), truncate(value, VALUE_MAX))
        .expect("writing to a String cannot fail");
}

fn truncate(text: &str, letters_max: usize) -> String {
    match text.char_indices().nth(letters_max) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(pairs: &[(&str, &str)]) -> Config {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn a_configuration_change_is_logged_without_its_secrets() {
        let before = config(&[
            ("kafka.topic", "t"),
            ("websocket.auth.token", "CANARY1"),
            ("websocket.url", "ws://u:CANARY2@a/x"),
        ]);
        let after = config(&[
            ("kafka.topic", "t"),
            ("websocket.auth.token", "CANARY3"),
            ("websocket.url", "ws://b/x?k=CANARY4"),
        ]);
        let (old, new) = differences(&before, &after);
        assert_eq!(old, "websocket.auth.token=[hidden], websocket.url=ws://a/x");
        assert!(new.starts_with("websocket.auth.token=[hidden] (another), websocket.url=ws://b/x"), "{new}");
        assert!(!format!("{old}{new}").contains("CANARY"), "{old} {new}");
    }

    #[test]
    fn a_caller_is_named_only_if_it_is_authenticated() {
        let ann = Principal { name: "ann".to_owned(), known_by: AuthMethod::Token, ..Principal::anonymous() };
        assert_eq!(client(Some(&ann), "10.0.0.1:5"), "ann at 10.0.0.1:5");
        assert_eq!(client(Some(&Principal::anonymous()), "10.0.0.1:5"), "an unauthenticated client at 10.0.0.1:5");
        assert_eq!(client(None, ""), "an unauthenticated client");
    }

    #[test]
    fn a_large_configuration_does_not_fill_the_log() {
        let large: Config = (0..1_000).map(|n| (format!("k{n}"), "é".repeat(10_000))).collect();
        let (old, new) = differences(&Config::new(), &large);
        assert!(old.is_empty() && new.len() < VALUES_MAX + 3 * VALUE_MAX && new.ends_with('…'), "{}", new.len());
    }
}
