//! Logs all Kafka clients of a node in with one OAUTHBEARER token that the node supplies, as Amazon MSK's IAM needs.
//!
//! librdkafka asks for tokens only while a client is polled, which a standby's idle clients and the admin client never
//! are. So each client is given the token when it is created, and a thread gives it every later one.

use std::{
    ffi::{CString, c_char},
    fmt, ptr,
    sync::{Arc, Mutex, Weak},
    thread,
    time::Duration,
};

use rdkafka::{
    admin::AdminClient,
    bindings::rd_kafka_oauthbearer_set_token,
    client::Client,
    consumer::{BaseConsumer, Consumer as _},
    producer::{BaseProducer, Producer as _},
    types::RDKafkaRespErr,
};
use twinfeed_runtime::clock::wall_ms;

use super::{
    blocking::{lock, spawn},
    callbacks::KafkaCallbacks,
};

/// Interval of the check whether a token is due, and so of the calls to a source that fails.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A token for SASL OAUTHBEARER.
#[derive(Clone, PartialEq, Eq)]
pub struct OAuthToken {
    pub value: String,
    pub principal: String,
    /// Milliseconds since 1970.
    pub expires_at_ms: u64,
}

impl fmt::Debug for OAuthToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, expires_at_ms, .. } = self;
        let mut token = f.debug_struct("OAuthToken");
        token.field("principal", principal).field("expires_at_ms", expires_at_ms).finish_non_exhaustive()
    }
}

/// Returns the current token without blocking, or why there is none, which the status shows. It is called again when
/// half of the token's remaining lifetime has passed, and four times a second while it fails.
pub type TokenSource = Arc<dyn Fn() -> Result<OAuthToken, String> + Send + Sync>;

/// Any kind of librdkafka client.
pub(crate) trait AnyClient: Send + Sync {
    fn base(&self) -> &Client<KafkaCallbacks>;
}

impl AnyClient for BaseProducer<KafkaCallbacks> {
    fn base(&self) -> &Client<KafkaCallbacks> {
        self.client()
    }
}

impl AnyClient for BaseConsumer<KafkaCallbacks> {
    fn base(&self) -> &Client<KafkaCallbacks> {
        self.client()
    }
}

impl AnyClient for AdminClient<KafkaCallbacks> {
    fn base(&self) -> &Client<KafkaCallbacks> {
        self.inner()
    }
}

/// A node's token and the clients that use it. The renewing thread ends when this is dropped.
pub(crate) struct Tokens {
    source: TokenSource,
    state: Mutex<TokenState>,
}

struct TokenState {
    token: Result<OAuthToken, String>,
    renew_at_ms: u64,
    clients: Vec<Weak<dyn AnyClient>>,
}

impl Tokens {
    pub(crate) fn start(source: TokenSource) -> Arc<Self> {
        let state = TokenState { token: Err(String::new()), renew_at_ms: 0, clients: Vec::new() };
        let tokens = Arc::new(Self { source, state: Mutex::new(state) });
        let renewed = Arc::downgrade(&tokens);
        spawn("kafka-token", move || {
            while renewed.upgrade().inspect(|tokens| tokens.renew()).is_some() {
                thread::sleep(CHECK_INTERVAL);
            }
        });
        tokens
    }

    /// Gives a new client the current token, and all later ones for as long as it exists.
    pub(crate) fn supply(&self, client: Arc<dyn AnyClient>) {
        self.renew();
        let mut state = lock(&self.state);
        give(client.base(), &state.token);
        state.clients.retain(|client| client.strong_count() > 0);
        state.clients.push(Arc::downgrade(&client));
    }

    fn renew(&self) {
        let mut state = lock(&self.state);
        let now_ms = wall_ms();
        if now_ms < state.renew_at_ms {
            return;
        }
        let is_valid = |token: &OAuthToken| token.expires_at_ms > now_ms;
        let next = match (self.source)() {
            Ok(token) if is_valid(&token) => {
                state.renew_at_ms = now_ms.midpoint(token.expires_at_ms);
                Ok(token)
            }
            _ if state.token.as_ref().is_ok_and(is_valid) => return,
            Ok(_) => Err("the token has expired; check this node's clock".to_owned()),
            Err(why) => Err(why),
        };
        if next == state.token {
            return;
        }
        state.token = next;
        let clients: Vec<_> = state.clients.iter().filter_map(Weak::upgrade).collect();
        clients.iter().for_each(|client| give(client.base(), &state.token));
        // These may now be the last references, and destroying a client joins its threads.
        spawn("kafka-drop", move || drop(clients));
    }
}

fn give(client: &Client<KafkaCallbacks>, token: &Result<OAuthToken, String>) {
    let given = token.as_ref().map_err(String::clone).and_then(|token| set_token(client, token));
    client.context().set_login_error(given.err().map(|why| format!("this node has no token to log in with: {why}")));
}

#[allow(unsafe_code, reason = "rdkafka sets a token only from a callback, which it never runs for an admin client")]
fn set_token(client: &Client<KafkaCallbacks>, token: &OAuthToken) -> Result<(), String> {
    let malformed = || "the token has characters that OAUTHBEARER does not allow".to_owned();
    let text = |text: &str| CString::new(text).map_err(|_| malformed());
    let value = text(&token.value)?;
    let principal = text(&token.principal)?;
    // librdkafka converts it to microseconds.
    let expires_at_ms = token.expires_at_ms.min(i64::MAX as u64 / 1_000) as i64;
    let mut error: [c_char; 256] = [0; 256];
    // SAFETY: `client` keeps the handle alive, and the function may be called from any thread. It copies both strings,
    // which end in NUL, reads no extensions, and writes at most `error.len()` bytes.
    let code = unsafe {
        rd_kafka_oauthbearer_set_token(
            client.native_ptr(),
            value.as_ptr(),
            expires_at_ms,
            principal.as_ptr(),
            ptr::null_mut(),
            0,
            error.as_mut_ptr(),
            error.len(),
        )
    };
    // The error text may quote the token.
    match code {
        RDKafkaRespErr::RD_KAFKA_RESP_ERR_NO_ERROR => Ok(()),
        RDKafkaRespErr::RD_KAFKA_RESP_ERR__STATE => Err("a token needs security.protocol=sasl_ssl".to_owned()),
        _ => Err(malformed()),
    }
}
