//! The OAuth 2.0 client credentials grant (RFC 6749, section 4.4): one request to a token server, and the parsing of
//! its response. `dial` opens the connection; `token` caches the result.

use std::time::{Duration, SystemTime};

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use form_urlencoded::{Serializer, byte_serialize};
use http::{HeaderMap, Request, StatusCode, header};
use http_body_util::Full;
use serde::Deserialize;
use serde_json::Value;

use super::{
    dial::Bytestream,
    error::{Error, RETRY_AFTER_MAX, printable},
    fetch::{ERROR_SHOWN_CHARS, ExchangeError, RESPONSE_BYTES_MAX, exchange},
    redactor::Redactor,
    retry_after::retry_after,
    secrets::SecretSources,
    token::Token,
    upgrade::{USER_AGENT, excerpt},
};
use crate::model::{feed_url::Endpoint, spec::OAuth2Spec};

/// Minimum time for which a failure is cached, so that a thousand connections do not each repeat the request.
const WAIT_MIN: Duration = Duration::from_secs(1);

/// A token request, which is also the key of the token cache. No `Debug`: it holds secrets.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct TokenRequest {
    authority: String,
    path_and_query: String,
    authorization: Option<String>,
    form: String,
}

/// The cause of a failed token request.
#[derive(Debug, thiserror::Error)]
pub(super) enum TokenError {
    /// The connection failed or the request timed out.
    #[error("{}", .0.reason())]
    Dial(Error),
    #[error("the URL is not valid in an HTTP request")]
    InvalidUrl,
    #[error(transparent)]
    Exchange(ExchangeError),
    #[error("the server answered {} without a usable access_token", .0.as_u16())]
    NoUsableToken(StatusCode),
    /// `detail` is the server's explanation, redacted. It may be empty.
    #[error("{}", refusal(*.status, .detail))]
    Refused { status: StatusCode, detail: String },
}

fn refusal(status: StatusCode, detail: &str) -> String {
    let hint = if status.is_redirection() { " (redirect not followed: configure the final URL)" } else { "" };
    let colon = if detail.is_empty() { "" } else { ": " };
    format!("the server answered {}{hint}{colon}{detail}", status.as_u16())
}

/// A failed token request.
pub(super) struct TokenFailure {
    pub(super) why: TokenError,
    /// Time before the request may be repeated.
    pub(super) wait: Duration,
}

impl From<TokenError> for TokenFailure {
    fn from(why: TokenError) -> Self {
        Self { why, wait: WAIT_MIN }
    }
}

/// The JSON body of a token response or an error response.
#[derive(Default, Deserialize)]
#[serde(default)]
struct TokenResponse {
    access_token: String,
    /// A number, or a string on some servers.
    expires_in: Value,
    error: String,
    error_description: String,
}

impl TokenRequest {
    /// Builds the request to `server`, with references resolved. Values to redact from errors are recorded in `sent`.
    pub(super) async fn new(
        oauth2: &OAuth2Spec,
        server: &Endpoint,
        secrets: &SecretSources,
        sent: &mut Redactor,
    ) -> Result<Self, Error> {
        let id = secrets.resolve(&oauth2.client_id, sent).await?;
        let secret = secrets.resolve(&oauth2.client_secret, sent).await?;
        sent.note(&secret);
        sent.note_query(&server.path_and_query);
        let mut form = vec![("grant_type", "client_credentials".to_owned())];
        if let Some(scope) = &oauth2.scope {
            form.push(("scope", secrets.resolve(scope, sent).await?));
        }
        for (name, value) in &oauth2.parameters {
            form.push((name, secrets.resolve(value, sent).await?));
        }
        let authorization = if oauth2.is_secret_in_body {
            form.extend([("client_id", id), ("client_secret", secret)]);
            None
        } else {
            // Each is encoded before they are joined (RFC 6749, section 2.3.1).
            let joined = [id, secret].map(|text| byte_serialize(text.as_bytes()).collect::<String>()).join(":");
            let authorization = format!("Basic {}", BASE64_STANDARD.encode(joined));
            sent.note(&authorization);
            Some(authorization)
        };
        let (authority, path_and_query) = (server.authority.clone(), server.path_and_query.clone());
        Ok(Self {
            authority,
            path_and_query,
            authorization,
            form: Serializer::new(String::new()).extend_pairs(form).finish(),
        })
    }

    /// Requests a token over `stream`.
    pub(super) async fn send(&self, stream: Box<dyn Bytestream>, sent: &Redactor) -> Result<Token, TokenFailure> {
        let (status, headers, body) =
            exchange(stream, self.request()?, RESPONSE_BYTES_MAX).await.map_err(TokenError::Exchange)?;
        parse_token_response(status, &headers, &body, sent)
    }

    fn request(&self) -> Result<Request<Full<Bytes>>, TokenError> {
        let mut request = Request::post(&self.path_and_query)
            .header(header::HOST, &self.authority)
            .header(header::USER_AGENT, USER_AGENT)
            .header(header::ACCEPT, "application/json")
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        if let Some(authorization) = &self.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        request.body(Full::from(self.form.clone())).map_err(|_| TokenError::InvalidUrl)
    }
}

/// Extracts the token, or the server's error, from a response. A 2xx body is never quoted: it may still hold a token.
fn parse_token_response(
    status: StatusCode,
    headers: &HeaderMap,
    body: &[u8],
    sent: &Redactor,
) -> Result<Token, TokenFailure> {
    let response: TokenResponse = serde_json::from_slice(body).unwrap_or_default();
    if status.is_success() {
        // Accept only characters that are safe in both a header and a JSON string.
        let is_usable =
            response.access_token.bytes().all(|byte| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\\'));
        if response.access_token.is_empty() || !is_usable {
            return Err(TokenError::NoUsableToken(status).into());
        }
        let seconds = response.expires_in.as_u64().or_else(|| response.expires_in.as_str()?.parse().ok());
        return Ok(Token::new(response.access_token, seconds.map(Duration::from_secs)));
    }
    let detail = match (response.error.as_str(), response.error_description.as_str()) {
        ("", _) => excerpt(body, sent),
        (error, "") => printable(&sent.redact(error), ERROR_SHOWN_CHARS),
        (error, description) => printable(&sent.redact(&format!("{error}: {description}")), ERROR_SHOWN_CHARS),
    };
    let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let wait = header(header::RETRY_AFTER)
        .and_then(|value| retry_after(value, header(header::DATE), SystemTime::now()))
        .unwrap_or_default();
    let why = TokenError::Refused { status, detail };
    Err(TokenFailure { why, wait: wait.clamp(WAIT_MIN, RETRY_AFTER_MAX) })
}
