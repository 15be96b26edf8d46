//! Opens one WebSocket connection: gets the token and makes the HTTP calls that it needs, connects through `net`, and
//! upgrades. `session` calls it for every attempt, and `connection` then subscribes. It follows redirects only as far as
//! the connector allows, leaves retries to `session`, and never logs a header.

use std::time::Duration;

use tokio::time::{Instant, timeout};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::protocol::{Role, WebSocketConfig},
};
use twinfeed_model::{
    feed_url::{Endpoint, FeedUrl},
    frame::EndKind,
    spec::{FeedOptions, FeedSpec},
};
use twinfeed_net::{
    Bearer, Bytestream, Client, DialOptions, DialStage, Error,
    dials::{DialPriority, DialRequest},
    response::exchange,
    with_timeout,
};
use twinfeed_runtime::clock::wall_ns;

use super::{
    calls::call_before_connecting,
    cursor::set_parameter,
    decoding::Decoder,
    escaping::Place,
    guard::FloodGuard,
    headers::headers,
    outgoing::OutgoingMessages,
    outlet::WAIT_SHOWN,
    read_ahead::ReadAhead,
    redirect::{is_same_server, redirected},
    upgrade::{self, UpgradeRequest},
    values::Values,
};

/// Size of the read buffer that every connection keeps. A busy connection also uses `ReadAhead`.
const READ_BUFFER_BYTES: usize = 2 * 1024;
/// Only pings, pongs and subscription messages are written. Pongs that do not fit are dropped.
const WRITE_BUFFER_BYTES_MAX: usize = 4 * 1024 * 1024;
/// How much older than `twinfeed.websocket.age.max.ms` a connection can get: its turn to reconnect comes once a minute.
const AGE_OVERRUN: Duration = Duration::from_secs(60);

/// Returns the client for a connector's connections and requests.
pub(super) fn client_for<'a>(options: &'a DialOptions, spec: &'a FeedSpec) -> Client<'a> {
    let proxy = spec.way.proxy.as_ref();
    let ca_file = spec.tls_ca_file.as_deref();
    Client { proxy, ca_file, connect_ms: spec.connect_timeout_ms, step_ms: spec.upgrade_timeout_ms, ..options.client() }
}

/// An open connection.
pub(super) type Socket = WebSocketStream<FloodGuard<Box<dyn Bytestream>>>;

/// Where to connect.
#[derive(Clone, Copy)]
pub(super) struct DialTarget<'a> {
    pub(super) url: &'a FeedUrl,
    pub(super) spec: &'a FeedSpec,
    pub(super) feed_options: &'a FeedOptions,
    pub(super) cursor: Option<&'a str>,
    /// A URL that the server has announced. It is treated as a redirect from `url`.
    pub(super) announced: Option<&'a str>,
    /// These two decide the turn within the host's limit on connections.
    pub(super) priority: DialPriority,
    pub(super) failed_at: Option<Instant>,
}

/// The result of a successful dial.
pub(super) struct Dialed {
    pub(super) socket: Socket,
    pub(super) outgoing: OutgoingMessages,
    pub(super) values: Values,
    pub(super) decoder: Decoder,
    /// The OAuth 2.0 token that the connection was opened with, if any.
    pub(super) bearer: Option<Bearer>,
    /// When the dial began, after any wait for the host's rate limit.
    pub(super) began: Instant,
    /// The name of the host's limit on connections, if the connector has such a limit.
    pub(super) limited_host: Option<String>,
}

/// Waits for the host's rate limits, reporting each wait to `waits`, then connects. A `Retry-After` that one session
/// receives applies to every session of the node for that host.
pub(super) async fn dial(
    target: DialTarget<'_>,
    options: &DialOptions,
    waits: impl Fn(&str, Option<Duration>),
) -> Result<Dialed, Error> {
    let host = limited_host(target, options).await?;
    options.hosts.wait_for_slot(&host, |wait| waits(&host, Some(wait))).await;
    let limited_host = take_turn(target, options, &host, || waits(&host, None)).await;
    let opened = open_authenticated(target, options, &host).await.map(|dialed| Dialed { limited_host, ..dialed });
    if let Some(wait) = opened.as_ref().err().and_then(Error::retry_after) {
        options.hosts.hold(&host, wait);
    }
    opened
}

/// Waits for a turn within the host's limit on connections, and returns the name of that limit. Through a proxy, the provider
/// sees another address.
async fn take_turn(target: DialTarget<'_>, options: &DialOptions, host: &str, is_slow: impl Fn()) -> Option<String> {
    let DialTarget { spec, feed_options, priority, failed_at, .. } = target;
    let (limit, window_ms) = feed_options.connection.dial_limit?;
    let host = spec.way.proxy.as_ref().map_or_else(|| host.to_owned(), |it| format!("{host} through {}", it.public));
    let request = DialRequest { host, limit, window: Duration::from_millis(window_ms), priority, failed_at };
    let mut turn = Box::pin(options.hosts.dials().take_turn(&request));
    if timeout(WAIT_SHOWN, &mut turn).await.is_err() {
        // After a failure, the status keeps the reason of that failure.
        if failed_at.is_none() {
            is_slow();
        }
        turn.await;
    }
    Some(request.host.clone())
}

/// Returns the host whose rate limit applies: the feed's, or that of the first call if a call supplies the URL.
async fn limited_host(target: DialTarget<'_>, options: &DialOptions) -> Result<String, Error> {
    // The host does not depend on the token, so a dummy is enough.
    let options = options.with_token(Some("x"));
    let mut values =
        Values::new(&target.feed_options.variables_with(&target.spec.rules), options.secret_reader()).await?;
    let url = values.template(&target.url.text, options.secret_reader()).await?.literal();
    let of_call = || values.calls().find_map(|(_, call, _)| Endpoint::parse_http(call.url.literal().expose()));
    let endpoint = Endpoint::parse(url.expose()).ok().or_else(of_call).ok_or_else(|| Error::invalid_url(target.url))?;
    Ok(format!("{}:{}", endpoint.host.to_ascii_lowercase(), endpoint.port))
}

/// Returns for how long a new connection is meant to stay open; zero if its age has no limit.
fn planned_age(spec: &FeedSpec) -> Duration {
    match spec.keep_alive.age_ms_max {
        0 => Duration::ZERO,
        age_ms_max => Duration::from_millis(age_ms_max) + AGE_OVERRUN,
    }
}

/// Connects with the cached token, and retries once with a new one if the server rejects it.
async fn open_authenticated(target: DialTarget<'_>, options: &DialOptions, host: &str) -> Result<Dialed, Error> {
    let mut is_again = false;
    loop {
        let bearer = match &target.spec.login.oauth2 {
            Some(oauth2) => {
                Some(options.bearer_for(planned_age(target.spec), oauth2, client_for(options, target.spec)).await?)
            }
            None => None,
        };
        let token = bearer.as_ref().map(|bearer| bearer.text.as_str());
        let opened = open(target, &options.with_token(token), host).await;
        match (&bearer, &opened) {
            (Some(refused), Err(error)) if error.is_unauthorized() => {
                refused.refused();
                if refused.is_new || std::mem::replace(&mut is_again, true) {
                    return opened;
                }
            }
            _ => return opened.map(|dialed| Dialed { bearer, ..dialed }),
        }
    }
}

/// Makes the calls and connects. References are resolved again, because a secret may have been rotated during the wait.
async fn open(target: DialTarget<'_>, options: &DialOptions, host: &str) -> Result<Dialed, Error> {
    let began = Instant::now();
    let spec = target.spec;
    let mut values = Values::new(&target.feed_options.variables_with(&spec.rules), options.secret_reader()).await?;
    values.cursor = target.cursor.map(str::to_owned);
    let outgoing = OutgoingMessages::resolve(spec, target.feed_options, &mut values, options.secret_reader()).await?;
    let decoder = Decoder::new(spec, options.secret_reader()).await?;
    if let Err(failure) = call_before_connecting(&mut values, client_for(options, spec)).await {
        if let Some(wait) = failure.retry_after {
            options.hosts.hold(host, wait);
        }
        return Err(failure.error);
    }
    let socket = upgrade(target, options, &mut values).await?;
    Ok(Dialed { socket, outgoing, values, decoder, bearer: None, began, limited_host: None })
}

async fn upgrade(target: DialTarget<'_>, options: &DialOptions, values: &mut Values) -> Result<Socket, Error> {
    let DialTarget { url, spec, cursor, announced, .. } = target;
    let mut moment = values.at(wall_ns());
    let home = moment.resolve(&url.text, Place::Url, options.secret_reader()).await?;
    let mut home = Endpoint::parse(&home).map_err(|_| Error::invalid_url(url))?;
    if let Some((name, value)) = spec.rules.cursor.as_ref().and_then(|it| it.parameter.as_ref()).zip(cursor) {
        set_parameter(&mut home, name, value);
    }
    let follow = |from: &Endpoint, to: &str| {
        redirected(from, to).map_err(|why| Error::ended(EndKind::Handshake, why.to_string()))
    };
    let mut at = announced.map_or(Ok(home.clone()), |to| follow(&home, to))?;
    let mut redirects = 0;
    loop {
        let is_home = is_same_server(&home, &at);
        at.user_info = home.user_info.clone().filter(|_| is_home);
        moment.sent.note_query(&at.path_and_query);
        let request =
            UpgradeRequest::new(&at, &headers(spec, &at, is_home, options.secret_reader(), &mut moment).await?);
        let client_pem = spec.way.client_pem.as_ref().filter(|_| is_home);
        let mut stream = client_for(options, spec).open(&at, client_pem, moment.sent).await?;
        let answered =
            with_timeout(DialStage::Upgrade, spec.upgrade_timeout_ms, exchange(&mut stream, &request.head)).await??;
        if let Some(location) = answered.location().filter(|_| redirects < spec.way.redirects_max) {
            at = follow(&at, location)?;
            redirects += 1;
            continue;
        }
        let (first, allows_deflate) = upgrade::accepted(&mut stream, &request, answered, moment.sent).await?;
        let config = WebSocketConfig::default()
            .read_buffer_size(READ_BUFFER_BYTES)
            .write_buffer_size(0)
            .max_write_buffer_size(WRITE_BUFFER_BYTES_MAX)
            .max_message_size(Some(spec.message_bytes_max))
            .max_frame_size(Some(spec.message_bytes_max));
        let guarded = FloodGuard::new(ReadAhead::new(stream, first), spec.message_bytes_max, allows_deflate);
        return Ok(WebSocketStream::from_raw_socket(guarded, Role::Client, Some(config)).await);
    }
}
