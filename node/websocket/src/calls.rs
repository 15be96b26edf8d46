//! The HTTP calls of a connection's variables: before it is opened, after the greeting, and periodically while it is open.

use std::{collections::VecDeque, future::pending, time::Duration};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use serde_json::{Map, Value};
use tokio::time::{Instant, sleep_until};
use twinfeed_model::{feed_url::Endpoint, frame::EndKind, rule_keys::VARIABLE_PREFIX, spec::HttpCall};
use twinfeed_net::{Client, Error, Redactor, Request, Response, basic_authorization};
use twinfeed_runtime::clock::wall_ns;
use twinfeed_writer::Backoff;

use super::{
    escaping::{Place, is_json},
    values::{Values, member},
};

/// The first delay before a failed keep-alive call is repeated. It doubles up to the call's interval.
const RETRY_MIN: Duration = Duration::from_secs(1);
/// The members in which servers explain an error. No others of a 2xx response are shown: they may hold a token.
const ERROR_MEMBERS: [&str; 7] = ["code", "error", "error_description", "errors", "message", "msg", "retMsg"];

/// A failed call.
pub(super) struct CallError {
    pub(super) error: Error,
    pub(super) retry_after: Option<Duration>,
}

type PendingCall<'a> = BoxFuture<'a, Result<Bytes, CallError>>;

/// Makes the calls that precede the connection.
pub(super) async fn call_before_connecting(values: &mut Values, client: Client<'_>) -> Result<(), CallError> {
    let calls = values.calls().filter(|(_, call, follows_greeting)| call.interval_ms.is_none() && !follows_greeting);
    for (name, call) in calls.map(|(name, call, _)| (name.to_owned(), call.clone())).collect::<Vec<_>>() {
        let body = begin(&name, &call, values, client).await?;
        values.set_response(&name, body);
    }
    Ok(())
}

/// Builds the request now, and returns its exchange.
fn begin<'a>(name: &str, call: &HttpCall, values: &mut Values, client: Client<'a>) -> PendingCall<'a> {
    let built = build(call, values);
    let mut sent = values.sent.clone();
    let name = name.to_owned();
    let call = call.clone();
    async move {
        let failed = |why: String, retry_after| {
            let error = Error::ended(EndKind::Handshake, format!("the call {VARIABLE_PREFIX}{name} failed: {why}"));
            CallError { error, retry_after }
        };
        let BuiltCall { endpoint, headers, body } = built.map_err(|error| CallError { error, retry_after: None })?;
        let request = Request { method: call.method.clone(), headers, body, ..Request::get(&endpoint) };
        let response = client.send(&request, &mut sent).await.map_err(|error| failed(error.reason(), None))?;
        match refusal(&response, &call, &sent) {
            None => Ok(response.body),
            Some(why) => Err(failed(format!("{} {why}", call.public_url), response.retry_after())),
        }
    }
    .boxed()
}

struct BuiltCall {
    endpoint: Endpoint,
    headers: Vec<(String, String)>,
    body: Bytes,
}

fn build(call: &HttpCall, values: &mut Values) -> Result<BuiltCall, Error> {
    let mut moment = values.at(wall_ns());
    let endpoint = Endpoint::parse_http(&moment.text(&call.url, Place::Url)?).ok_or_else(|| {
        Error::Unusable(format!("{} is not a valid URL once its references are resolved", call.public_url))
    })?;
    let body = moment.text(&call.body, Place::Body)?;
    let mut headers = Vec::new();
    // Before the headers, whose values a body with many fields would otherwise displace.
    moment.sent.note_body(&body);
    for (name, value) in &call.headers {
        let value = moment.text(value, Place::Header)?;
        moment.sent.note_header(name, &value);
        headers.push((name.clone(), value));
    }
    add_default_headers(&mut headers, &endpoint, &body, moment.sent);
    Ok(BuiltCall { endpoint, headers, body: body.into() })
}

/// Adds the type of the body and the login of the URL, unless the headers have them.
pub(super) fn add_default_headers(
    headers: &mut Vec<(String, String)>,
    endpoint: &Endpoint,
    body: &str,
    sent: &mut Redactor,
) {
    let kind = if is_json(body.as_bytes()) { "application/json" } else { "application/x-www-form-urlencoded" };
    let basic = endpoint.user_info.as_ref().map(|user_info| basic_authorization(user_info, sent));
    let basic = basic.as_ref().and_then(|value| value.to_str().ok());
    for (name, value) in [("Content-Type", (!body.is_empty()).then_some(kind)), ("Authorization", basic)] {
        let is_given = headers.iter().any(|(given, _)| given.eq_ignore_ascii_case(name));
        headers.extend(value.filter(|_| !is_given).map(|value| (name.to_owned(), value.to_owned())));
    }
}

/// Returns why a response is not the expected one.
fn refusal(response: &Response, call: &HttpCall, sent: &Redactor) -> Option<String> {
    if !response.status.is_success() {
        return Some(response.refusal(sent));
    }
    let pointer = call.pointer.as_ref().filter(|pointer| member(&response.body, pointer).is_none())?;
    let mut members: Map<String, Value> = serde_json::from_slice(&response.body).unwrap_or_default();
    members.retain(|name, value| ERROR_MEMBERS.contains(&name.as_str()) && !value.is_object());
    let detail = if members.is_empty() {
        String::new()
    } else {
        format!(": {}", sent.quoted(Value::Object(members).to_string().as_bytes()))
    };
    Some(format!("answered {} without {pointer}{detail}", response.status.as_u16()))
}

/// The result of a call on an open connection.
pub(super) enum CallOutcome {
    /// The calls that follow the greeting are complete.
    Subscribable,
    /// One of those has failed, which ends the connection.
    Failed(Error),
    /// A keep-alive call has succeeded, or has failed for this reason.
    KeptAlive(Result<(), String>),
    Nothing,
}

struct KeepAliveCall {
    name: String,
    call: HttpCall,
    interval: Duration,
    due_at: Instant,
    retry: Duration,
}

enum Running {
    AfterGreeting(String),
    KeepAlive(usize),
}

/// The calls of an open connection. They run one at a time.
pub(super) struct Calls<'a> {
    client: Client<'a>,
    after_greeting: VecDeque<(String, HttpCall)>,
    keep_alives: Vec<KeepAliveCall>,
    running: Option<(Running, PendingCall<'a>)>,
}

impl<'a> Calls<'a> {
    /// Without `subscribes`, the calls that follow the greeting are left out.
    pub(super) fn new(values: &Values, client: Client<'a>, subscribes: bool, now: Instant) -> Self {
        let mut calls = Self { client, after_greeting: VecDeque::new(), keep_alives: Vec::new(), running: None };
        for (name, call, follows_greeting) in values.calls() {
            let name = name.to_owned();
            let call = call.clone();
            match call.interval_ms.map(Duration::from_millis) {
                Some(interval) => calls.keep_alives.push(KeepAliveCall {
                    name,
                    call,
                    interval,
                    due_at: now + interval,
                    retry: RETRY_MIN,
                }),
                None if follows_greeting && subscribes => calls.after_greeting.push_back((name, call)),
                None => {}
            }
        }
        calls
    }

    pub(super) fn follow_greeting(&self) -> bool {
        !self.after_greeting.is_empty()
    }

    /// Begins the next call that is due, if none is running.
    pub(super) fn begin_due(&mut self, values: &mut Values, is_greeted: bool) {
        if self.running.is_some() || !is_greeted {
            return;
        }
        if let Some((name, call)) = self.after_greeting.pop_front() {
            let pending = begin(&name, &call, values, self.client);
            self.running = Some((Running::AfterGreeting(name), pending));
        } else if let Some(position) = self.keep_alives.iter().position(|it| it.due_at <= Instant::now()) {
            let KeepAliveCall { name, call, .. } = &self.keep_alives[position];
            self.running = Some((Running::KeepAlive(position), begin(name, call, values, self.client)));
        }
    }

    /// Waits until the running call has ended, with its result, or until one is due. Cancel safe.
    pub(super) async fn next(&mut self, is_greeted: bool) -> Option<Result<Bytes, CallError>> {
        match (&mut self.running, self.keep_alives.iter().map(|it| it.due_at).min()) {
            (Some((_, call)), _) => return Some(call.await),
            (None, Some(due_at)) if is_greeted => sleep_until(due_at).await,
            _ => pending().await,
        }
        None
    }

    /// Takes the result of `next`.
    pub(super) fn ended(&mut self, result: Option<Result<Bytes, CallError>>, values: &mut Values) -> CallOutcome {
        match result.and_then(|result| Some((self.running.take()?.0, result))) {
            None => CallOutcome::Nothing,
            Some((Running::AfterGreeting(_), Err(failure))) => CallOutcome::Failed(failure.error),
            Some((Running::AfterGreeting(name), Ok(body))) => {
                values.set_response(&name, body);
                if self.follow_greeting() { CallOutcome::Nothing } else { CallOutcome::Subscribable }
            }
            Some((Running::KeepAlive(position), result)) => {
                let keep_alive = &mut self.keep_alives[position];
                let backoff = Backoff::new(RETRY_MIN, keep_alive.interval);
                let (wait, retry) = match &result {
                    Ok(_) => (keep_alive.interval, backoff.first()),
                    Err(failure) => {
                        let wait = keep_alive.retry.min(keep_alive.interval);
                        (wait.max(failure.retry_after.unwrap_or_default()), backoff.after(keep_alive.retry))
                    }
                };
                keep_alive.due_at = Instant::now() + wait;
                keep_alive.retry = retry;
                CallOutcome::KeptAlive(result.map(drop).map_err(|failure| failure.error.reason()))
            }
        }
    }
}
