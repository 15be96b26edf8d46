//! One HTTP/1.1 request (hyper). Redirects are not followed, and the response is bounded in size and time.

use std::{
    io::Read as _,
    sync::{Mutex, PoisonError},
    time::{Duration, SystemTime},
};

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use futures_util::future::{Fuse, FusedFuture as _, FutureExt as _};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::{Instant, timeout_at},
};
use twinfeed_model::{feed_url::Endpoint, secret::Secret, spec_keys::UPGRADE_TIMEOUT_MS};

use super::{
    client::{Bytestream, Client},
    error::{Error, RETRY_AFTER_MAX, printable},
    redactor::Redactor,
    response::excerpt,
    retry_after::retry_after,
};

pub const USER_AGENT: &str = concat!("twinfeed/", env!("CARGO_PKG_VERSION"));
/// Maximum size of a response head, and the default for its body. A token with a hundred claims takes a few KiB, a key
/// set a few dozen.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;
const ERROR_SHOWN_CHARS: usize = 160;
/// The timeout begins again whenever this much of a body has arrived, so that a large one needs no fast line.
const PROGRESS_BYTES: usize = 256 * 1024;
/// A connection that has been idle for longer may have been dropped by a NAT without a word.
const IDLE_MAX: Duration = Duration::from_secs(30);
const IDLE_CONNECTIONS_MAX: usize = 4;
/// The longest ban that a venue documents.
const BAN_MAX: Duration = Duration::from_secs(3 * 86_400);

/// The connections that one connector can use again.
#[derive(Default)]
pub struct IdleConnections(Mutex<Vec<IdleConnection>>);

struct IdleConnection {
    /// Whether it uses TLS, and the host with the port.
    origin: (bool, String),
    since: Instant,
    connection: Connection<Box<dyn Bytestream>>,
}

/// It makes progress only during a request, and so needs no task.
struct Connection<S: AsyncRead + AsyncWrite + Unpin> {
    sender: http1::SendRequest<Full<Bytes>>,
    driver: Box<Fuse<http1::Connection<TokioIo<S>, Full<Bytes>>>>,
}

/// A request. No `Debug`: it may hold secrets.
pub struct Request<'a> {
    pub method: Method,
    pub endpoint: &'a Endpoint,
    /// A header replaces the default of the same name.
    pub headers: Vec<(String, String)>,
    pub body: Bytes,
    pub response_bytes_max: usize,
    /// The certificate and key to present to the server.
    pub client_pem: Option<&'a Secret>,
}

/// A complete response of any status.
pub struct Response {
    pub status: StatusCode,
    headers: HeaderMap,
    pub body: Bytes,
}

/// A request that got no complete response.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    #[error("{}", .0.reason_without_key())]
    Connect(#[from] Error),
    #[error("the URL or a header has characters that HTTP does not allow")]
    InvalidRequest,
    #[error("no complete response within {limit_ms} ms")]
    TimedOut { limit_ms: u64 },
    #[error("{}", no_response(.0))]
    NoResponse(#[from] hyper::Error),
    #[error("the response is truncated or longer than {bytes_max} bytes")]
    IncompleteBody { bytes_max: usize },
}

fn no_response(error: &hyper::Error) -> String {
    let cause = std::error::Error::source(error).map(|cause| format!(": {cause}")).unwrap_or_default();
    printable(&format!("no response: {error}{cause}"), ERROR_SHOWN_CHARS)
}

impl HttpError {
    /// Describes the failure of a connector's request, with the connector's key that applies.
    pub fn reason(&self) -> String {
        match self {
            Self::Connect(error) => error.reason(),
            Self::TimedOut { .. } => format!("{self}; see {UPGRADE_TIMEOUT_MS}"),
            _ => self.to_string(),
        }
    }
}

impl<'a> Request<'a> {
    pub fn get(endpoint: &'a Endpoint) -> Self {
        let (headers, body) = Default::default();
        Self { method: Method::GET, endpoint, headers, body, response_bytes_max: RESPONSE_BYTES_MAX, client_pem: None }
    }

    pub(crate) fn has_header(&self, name: &str) -> bool {
        self.headers.iter().any(|(given, _)| given.eq_ignore_ascii_case(name))
    }

    fn build(&self) -> http::Result<http::Request<Full<Bytes>>> {
        let mut request = http::Request::builder().method(&self.method).uri(&self.endpoint.path_and_query);
        let defaults = [
            ("host", &*self.endpoint.authority),
            ("user-agent", USER_AGENT),
            ("accept", "application/json"),
            ("accept-encoding", "gzip"),
        ];
        for (name, value) in defaults.into_iter().filter(|(name, _)| !self.has_header(name)) {
            request = request.header(name, value);
        }
        if self.method != Method::GET {
            request = request.header(header::CONTENT_LENGTH, self.body.len());
        }
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        request.body(Full::new(self.body.clone()))
    }
}

impl Response {
    /// Returns the server's `Retry-After`, capped.
    pub fn retry_after(&self) -> Option<Duration> {
        Some(self.ban()?.min(RETRY_AFTER_MAX))
    }

    /// Returns `Retry-After` for a request that can wait. An earlier one would prolong the ban.
    #[doc(hidden)]
    pub fn ban(&self) -> Option<Duration> {
        let header = |name| self.headers.get(name).and_then(|value| value.to_str().ok());
        let asked = retry_after(header(header::RETRY_AFTER)?, header(header::DATE), SystemTime::now())?;
        Some(asked.min(BAN_MAX))
    }

    /// Describes an error response, as in `answered 403: invalid key`.
    pub fn refusal(&self, sent: &Redactor) -> String {
        self.refusal_with(&excerpt(&self.body, sent))
    }

    /// Like `refusal`, with a detail that is safe to display.
    pub(crate) fn refusal_with(&self, detail: &str) -> String {
        let hint = match self.status.as_u16() {
            300..400 => " (redirect not followed: configure the final URL)",
            451 => crate::error::COUNTRY_REFUSED,
            _ => "",
        };
        let colon = if detail.is_empty() { "" } else { ": " };
        format!("answered {}{hint}{colon}{}", self.status.as_u16(), printable(detail, ERROR_SHOWN_CHARS))
    }
}

impl Client<'_> {
    /// Sends a request and reads the whole response. Values that an error must not repeat are recorded in `sent`.
    pub async fn send(&self, request: &Request<'_>, sent: &mut Redactor) -> Result<Response, HttpError> {
        self.send_reusing(request, &IdleConnections::default(), sent).await
    }

    /// Like [`Self::send`], over an idle connection if there is one. The request must be safe to repeat.
    #[doc(hidden)]
    pub async fn send_reusing(
        &self,
        request: &Request<'_>,
        idle: &IdleConnections,
        sent: &mut Redactor,
    ) -> Result<Response, HttpError> {
        sent.note_query(&request.endpoint.path_and_query);
        let origin = (request.endpoint.secure, request.endpoint.address());
        let mut reused = idle.take(&origin);
        loop {
            let built = request.build().map_err(|_| HttpError::InvalidRequest)?;
            let is_reused = reused.is_some();
            let mut connection = match reused.take() {
                Some(connection) => connection,
                None => Connection::over(self.open(request.endpoint, request.client_pem, sent).await?).await?,
            };
            match connection.exchange(built, request.response_bytes_max, Some(self.step_ms)).await {
                // The server has closed the connection while it was idle.
                Err(HttpError::NoResponse(_)) if is_reused => {}
                result => {
                    return result.inspect(|_| idle.keep(IdleConnection { origin, since: Instant::now(), connection }));
                }
            }
        }
    }

    /// Fetches a document over TLS. An error is worded as the rest of a sentence that begins with the URL.
    pub async fn fetch(&self, url: &str) -> Result<Bytes, String> {
        if !url.starts_with("https://") {
            return Err("is not an https URL".into());
        }
        let endpoint = Endpoint::parse_http(url).ok_or("is not a valid URL")?;
        match self.send(&Request::get(&endpoint), &mut Redactor::default()).await {
            Ok(response) if response.status.is_success() => Ok(response.body),
            Ok(response) => Err(response.refusal_with("")),
            Err(why) => Err(format!("cannot be read: {why}")),
        }
    }
}

/// Sends a GET request over a connection that the caller has opened, without a timeout. It is for commands whose user
/// names the server, and to which the node's address policy therefore does not apply.
pub async fn get_over(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    authority: &str,
    path: &str,
    response_bytes_max: usize,
) -> Result<Response, HttpError> {
    let request = http::Request::get(path).header(header::HOST, authority).header(header::CONNECTION, "close");
    let request = request.body(Full::default()).map_err(|_| HttpError::InvalidRequest)?;
    Connection::over(stream).await?.exchange(request, response_bytes_max, None).await
}

impl IdleConnections {
    fn take(&self, origin: &(bool, String)) -> Option<Connection<Box<dyn Bytestream>>> {
        let mut idle = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        idle.retain(|it| it.since.elapsed() < IDLE_MAX);
        let newest = idle.iter().rposition(|it| it.origin == *origin)?;
        Some(idle.remove(newest).connection)
    }

    fn keep(&self, used: IdleConnection) {
        let mut idle = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if idle.len() < IDLE_CONNECTIONS_MAX && !used.connection.driver.is_terminated() {
            idle.push(used);
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    async fn over(stream: S) -> Result<Self, HttpError> {
        let mut http = http1::Builder::new();
        let (sender, driver) = http.max_buf_size(RESPONSE_BYTES_MAX).handshake(TokioIo::new(stream)).await?;
        Ok(Self { sender, driver: Box::new(driver.fuse()) })
    }

    async fn exchange(
        &mut self,
        request: http::Request<Full<Bytes>>,
        bytes_max: usize,
        limit_ms: Option<u64>,
    ) -> Result<Response, HttpError> {
        let Self { sender, driver } = self;
        let incomplete = || HttpError::IncompleteBody { bytes_max };
        let mut answering = std::pin::pin!(async {
            let mut since = Instant::now();
            within(limit_ms, since, sender.ready()).await??;
            let (head, body) = within(limit_ms, since, sender.send_request(request)).await??.into_parts();
            let (mut frames, mut body) = (Limited::new(body, bytes_max), Vec::new());
            while let Some(frame) = within(limit_ms, since, frames.frame()).await? {
                let steps = body.len() / PROGRESS_BYTES;
                body.extend_from_slice(&frame.map_err(|_| incomplete())?.into_data().unwrap_or_default());
                since = if body.len() / PROGRESS_BYTES > steps { Instant::now() } else { since };
            }
            let body = decoded(&head.headers, body, bytes_max).ok_or_else(incomplete)?;
            Ok(Response { status: head.status, headers: head.headers, body: body.into() })
        });
        tokio::select! {
            biased;
            answered = &mut answering => answered,
            // The connection has ended, but the response may already have been read.
            _ = driver => answering.await,
        }
    }
}

async fn within<T>(limit_ms: Option<u64>, since: Instant, step: impl Future<Output = T>) -> Result<T, HttpError> {
    let Some(limit_ms) = limit_ms else { return Ok(step.await) };
    timeout_at(since + Duration::from_millis(limit_ms), step).await.map_err(|_| HttpError::TimedOut { limit_ms })
}

/// Returns a body without its gzip encoding, or `None` if that is damaged or expands beyond the limit.
fn decoded(headers: &HeaderMap, body: Vec<u8>, bytes_max: usize) -> Option<Vec<u8>> {
    let is_gzip = |value: &HeaderValue| value.as_bytes().to_ascii_lowercase().ends_with(b"gzip");
    if body.is_empty() || !headers.get(header::CONTENT_ENCODING).is_some_and(is_gzip) {
        return Some(body);
    }
    let mut plain = Vec::new();
    MultiGzDecoder::new(&body[..]).take((bytes_max as u64).saturating_add(1)).read_to_end(&mut plain).ok()?;
    (plain.len() <= bytes_max).then_some(plain)
}

/// Returns the header value for basic authentication (RFC 7617) with `user:password`.
pub fn basic_authorization(user_info: &[u8], sent: &mut Redactor) -> HeaderValue {
    let text = String::from_utf8_lossy(user_info);
    let (user, password) = text.split_once(':').unwrap_or((&text, ""));
    let basic = format!("Basic {}", BASE64_STANDARD.encode(user_info));
    [user, password, &basic].into_iter().for_each(|value| sent.note(value));
    HeaderValue::from_str(&basic).expect("base64 is valid in a header")
}
