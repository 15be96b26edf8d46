//! Sends a request to a feed's provider, for its archive or for an order book. The request's placeholders are filled in
//! first, also in the variables that it uses, so that a signature covers them.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use http::StatusCode;
use twinfeed_model::{
    feed_url::Endpoint,
    secret::{Secret, TOKEN_REFERENCE},
    spec::{FeedOptions, RequestSpec, VariableSpec},
    template::{Piece, Template},
};
use twinfeed_net::{Error, HttpError, IdleConnections, Redactor, Request, response::excerpt};
use twinfeed_runtime::clock::wall_ns;
use twinfeed_writer::fill::FetchError;

use super::{
    calls::{add_default_headers, call_before_connecting},
    dial::client_for,
    escaping::{EscapedText, Place},
    session::Subscription,
    values::Values,
};

/// Only this much of a response is searched for a text to quote.
const QUOTED_BYTES_MAX: usize = 64 * 1024;

/// Why a request has failed. The text has no secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
#[non_exhaustive]
pub struct RequestError {
    pub reason: String,
    /// Any other request would fail too, for example because the provider is overloaded or cannot be reached.
    pub concerns_all: bool,
    pub retry_after: Option<Duration>,
    /// The status with which the provider has refused the request.
    pub(super) status: Option<StatusCode>,
}

impl RequestError {
    /// Returns the error of a request that concerns no other one.
    pub fn new(reason: String) -> Self {
        Self { reason, concerns_all: false, retry_after: None, status: None }
    }

    pub(super) fn outage(reason: String, retry_after: Option<Duration>) -> Self {
        Self { reason, concerns_all: true, retry_after, status: None }
    }
}

impl From<Error> for RequestError {
    fn from(error: Error) -> Self {
        Self::outage(error.reason(), error.retry_after())
    }
}

#[doc(hidden)]
impl From<RequestError> for FetchError {
    fn from(RequestError { reason, concerns_all, retry_after, .. }: RequestError) -> Self {
        let retry_after_ms =
            retry_after.map(|wait| u64::try_from(wait.as_micros().div_ceil(1_000)).unwrap_or(u64::MAX));
        Self { reason, concerns_all, retry_after_ms }
    }
}

/// A response with a successful status.
pub(super) struct Response {
    pub(super) body: Bytes,
    /// What the request has sent, and the body may repeat.
    sent: Redactor,
}

impl Response {
    /// Returns the beginning of the body, without secrets.
    pub(super) fn excerpt(&self) -> String {
        let beginning = &self.body[..self.body.len().min(QUOTED_BYTES_MAX)];
        match beginning.trim_ascii_start().first() {
            Some(b'{' | b'[') => self.sent.quoted_safely(&String::from_utf8_lossy(beginning)),
            _ => excerpt(beginning, &self.sent),
        }
    }

    /// Returns an error that quotes the body. `why` completes "the provider answered …".
    pub(super) fn error(&self, request: &RequestSpec, why: &str) -> RequestError {
        let excerpt = self.excerpt();
        let colon = if excerpt.is_empty() { "" } else { ": " };
        RequestError::new(format!("{} answered {why}{colon}{excerpt}", request.public_url))
    }
}

/// The values of a request's placeholders, by their names in braces. An empty value is `null` in the place of a JSON value.
#[derive(Debug, Clone, Default)]
pub(super) struct Placeholders(Vec<(&'static str, String)>);

impl Placeholders {
    pub(super) fn of_symbol(symbol: &str) -> Self {
        Self(vec![
            ("{symbol}", symbol.to_owned()),
            ("{symbol_lower}", symbol.to_lowercase()),
            ("{symbol_upper}", symbol.to_uppercase()),
        ])
    }

    pub(super) fn set(&mut self, name: &'static str, value: impl ToString) {
        self.0.retain(|(known, _)| *known != name);
        self.0.push((name, value.to_string()));
    }

    /// Splits `text` into literal parts, each with the value that follows it. Values are never searched for placeholders.
    pub(super) fn parts<'a>(&'a self, mut text: &'a str) -> Vec<(&'a str, Option<&'a str>)> {
        let mut parts = Vec::new();
        loop {
            let found = self.0.iter().filter_map(|(name, value)| Some((text.find(name)?, name.len(), value))).min();
            let Some((at, length, value)) = found else { break };
            parts.push((&text[..at], Some(value.as_str())));
            text = &text[at + length..];
        }
        parts.push((text, None));
        parts
    }

    pub(super) fn fill(&self, text: &str, place: Place) -> String {
        let mut filled = EscapedText::new(place);
        for (literal, value) in self.parts(text) {
            filled.literal(literal.as_bytes());
            if let Some(value) = value {
                filled.value(Some(value.as_bytes()).filter(|value| !value.is_empty()));
            }
        }
        String::from_utf8_lossy(&filled.finish()).into_owned()
    }

    /// Returns whether a value, which the provider may have chosen, could become a reference to one of the node's secrets.
    fn could_form_reference(&self) -> bool {
        self.0.iter().any(|(_, value)| value.contains("${") || value.ends_with('$'))
    }
}

/// What the requests of one connector share.
pub(super) struct RequestContext {
    idle: IdleConnections,
    variables: Vec<VariableSpec>,
}

impl RequestContext {
    pub(super) fn new(feed: &Subscription, options: &FeedOptions) -> Self {
        Self { idle: IdleConnections::default(), variables: options.variables_with(&feed.spec.rules) }
    }
}

/// Sends the request, and returns its response if the status is successful.
pub(super) async fn send(
    feed: &Subscription,
    RequestContext { idle, variables }: &RequestContext,
    spec: &RequestSpec,
    placeholders: &Placeholders,
    response_bytes_max: usize,
) -> Result<Response, RequestError> {
    let url = &spec.public_url;
    if placeholders.could_form_reference() {
        return Err(RequestError::new(format!("a value for {url} looks like a reference to a secret")));
    }
    let client = client_for(&feed.dial, &feed.spec);
    let variables = used_variables(spec, variables, placeholders);
    let bearer = match feed.spec.login.oauth2.as_ref().filter(|_| spec.uses(TOKEN_REFERENCE)) {
        Some(oauth2) => Some(feed.dial.bearer(oauth2, client).await?),
        None => None,
    };
    let options = feed.dial.with_token(bearer.as_ref().map(|bearer| bearer.text.as_str()));
    let secrets = options.secret_reader();
    let mut values = Values::new(&variables, secrets).await?;
    call_before_connecting(&mut values, client)
        .await
        .map_err(|failure| RequestError::outage(failure.error.reason(), failure.retry_after))?;

    let filled = |text: &Secret, place| Secret::new(placeholders.fill(text.expose(), place));
    let mut moment = values.at(wall_ns());
    let endpoint = Endpoint::parse_http(&moment.resolve(&filled(&spec.url, Place::Url), Place::Url, secrets).await?)
        .ok_or_else(|| RequestError::new(format!("{url} is not a valid URL once its references are resolved")))?;
    let body = moment.resolve(&filled(&spec.body, Place::Body), Place::Body, secrets).await?;
    moment.sent.note_body(&body);
    let mut headers = Vec::new();
    for (name, value) in &spec.headers {
        let value = moment.resolve(&filled(value, Place::Header), Place::Header, secrets).await?;
        moment.sent.note_header(name, &value);
        headers.push((name.clone(), value));
    }
    add_default_headers(&mut headers, &endpoint, &body, moment.sent);

    let method = spec.method.clone();
    let request = Request { method, headers, body: body.into(), response_bytes_max, ..Request::get(&endpoint) };
    let response = client.send_reusing(&request, idle, &mut values.sent).await.map_err(|error| match error {
        HttpError::TimedOut { .. } => RequestError::outage(format!("{url} sent {}", error.reason()), None),
        HttpError::IncompleteBody { .. } | HttpError::InvalidRequest => RequestError::new(format!("{url}: {error}")),
        _ => RequestError::outage(error.reason(), None),
    })?;
    let status = response.status;
    if status.is_success() {
        return Ok(Response { body: response.body, sent: values.sent });
    }
    if let Some(bearer) = bearer.filter(|_| status == StatusCode::UNAUTHORIZED) {
        bearer.refused();
    }
    let retry_after = response.ban();
    let concerns_all = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS || retry_after.is_some();
    Err(RequestError {
        reason: format!("{url} {}", response.refusal(&values.sent)),
        concerns_all,
        retry_after,
        status: Some(status),
    })
}

/// Returns the variables that the request needs, with the placeholders filled in. The others may make calls of their own.
fn used_variables(spec: &RequestSpec, all: &[VariableSpec], placeholders: &Placeholders) -> Vec<VariableSpec> {
    let names = |template: &Template| template.variables().map(str::to_owned).collect::<Vec<_>>();
    let templates = spec.texts().filter_map(|text| Template::parse(text).ok());
    let mut wanted: BTreeSet<String> = templates.flat_map(|template| names(&template)).collect();
    let mut used = Vec::new();
    // Each variable follows those that it uses.
    for named in all.iter().rev() {
        if !wanted.contains(&named.name) {
            continue;
        }
        let mut named = named.clone();
        for template in named.variable.templates_mut() {
            wanted.extend(names(template));
            fill_template(template, placeholders);
        }
        used.push(named);
    }
    used.reverse();
    used
}

/// Fills in the placeholders of a variable's text as they appear in the request: escaped for JSON if the text has a JSON
/// object before them, and otherwise for a query.
fn fill_template(template: &mut Template, placeholders: &Placeholders) {
    let mut is_in_json = false;
    for piece in &mut template.0 {
        let Piece::Text(text) = piece else { continue };
        let mut filled = String::new();
        for (literal, value) in placeholders.parts(text.expose()) {
            is_in_json |= literal.contains("{\"");
            filled.push_str(literal);
            let escape = if is_in_json { in_json_string } else { in_query };
            filled.extend(value.map(escape));
        }
        *text = Secret::new(filled);
    }
}

fn in_query(value: &str) -> String {
    super::escaping::percent_encoded(value.as_bytes())
}

/// Escapes a value for a place between the quotes of a JSON string.
pub(super) fn in_json_string(value: &str) -> String {
    let quoted = serde_json::Value::from(value).to_string();
    quoted[1..quoted.len() - 1].to_owned()
}
