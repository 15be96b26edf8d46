//! The node's cache of OAuth 2.0 tokens. A token is shared by all connections with the same credentials, and is renewed
//! before it expires or once a feed rejects it. A feed gets one for each attempt; established connections are not
//! affected. `grant` sends the request. Tokens are never logged or shown.

use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};

use tokio::time::Instant;
use tracing::warn;

use super::grant::{TokenError, TokenFailure, TokenRequest};
use crate::SecretAccess;

/// Maximum number of credentials whose tokens are cached. A node normally has a few.
const CACHED_MAX: usize = 1024;
/// Upper bound on a token's lifetime, so that adding it to an `Instant` cannot overflow.
const LIFETIME_MAX: Duration = Duration::from_secs(366 * 86_400);
/// A token of at most this age counts as new, so that connections which are opened together still share one request.
const NEW_FOR: Duration = Duration::from_secs(2);

/// The credentials that a connector can use: the node's token cache, which clones share, and its access to secrets.
#[derive(Clone, Default)]
pub struct Tokens {
    slots: Arc<Mutex<HashMap<TokenRequest, Arc<TokenSlot>>>>,
    /// Kept here because `DialOptions` and `SecretSources` are released structs, which cannot gain a field.
    pub(super) secret_access: SecretAccess,
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tokens")
    }
}

/// The cache entry for one set of credentials.
#[derive(Default)]
struct TokenSlot {
    token: Mutex<Option<Token>>,
    /// The last failure and when it expires. Locked during a request, so that other callers wait for the same response.
    last_failure: tokio::sync::Mutex<Option<(Instant, Arc<TokenError>)>>,
}

/// A token issued by a server. No `Debug`: it is a secret.
#[derive(Clone)]
pub(super) struct Token {
    text: String,
    issued_at: Instant,
    /// When renewal is due, and when the token expires. `None` if the server gave no lifetime: valid until rejected.
    lifetime: Option<(Instant, Instant)>,
}

impl Token {
    pub(super) fn new(text: String, lifetime: Option<Duration>) -> Self {
        let now = Instant::now();
        // Renew with a fifth of the lifetime left, in case the token server is unavailable.
        let lifetime = lifetime
            .map(|lifetime| lifetime.min(LIFETIME_MAX))
            .map(|lifetime| (now + lifetime * 4 / 5, now + lifetime));
        Self { text, issued_at: now, lifetime }
    }

    /// Returns whether a connection that is meant to last for `age` can do without a new token.
    fn suits(&self, age: Duration) -> bool {
        let now = Instant::now();
        let is_new = now < self.issued_at + NEW_FOR;
        self.lifetime.is_none_or(|(renewed_at, ends_at)| now < renewed_at && (now + age < ends_at || is_new))
    }

    fn is_unexpired(&self) -> bool {
        self.lifetime.is_none_or(|(_, ends_at)| Instant::now() < ends_at)
    }
}

/// The token used for one connection.
#[derive(Clone)]
pub struct Bearer {
    slot: Arc<TokenSlot>,
    pub text: String,
    /// This attempt requested the token; it did not come from the cache.
    pub is_new: bool,
}

impl Bearer {
    /// Removes the token from the cache because the feed rejected it. The next caller requests a new one.
    pub fn refused(&self) {
        let mut kept = self.slot.token.lock().expect("no panic while the token is locked");
        if kept.as_ref().is_some_and(|token| token.text == self.text) {
            *kept = None;
        }
    }
}

impl Tokens {
    /// Returns the cached token for `grant`, or a new one from `request`, or the reason why there is none. The token is for
    /// a connection that is meant to last for `age`. Cancel safe: the next caller repeats the request.
    pub(super) async fn bearer(
        &self,
        grant: &TokenRequest,
        age: Duration,
        request: impl Future<Output = Result<Token, TokenFailure>>,
    ) -> Result<Bearer, Arc<TokenError>> {
        let slot = self.slot(grant);
        if let Some(bearer) = slot.cached(|token| token.suits(age)) {
            return Ok(bearer);
        }
        let mut last_failure = slot.last_failure.lock().await;
        if let Some(bearer) = slot.cached(|token| token.suits(age)) {
            return Ok(bearer);
        }
        let why = match last_failure.as_ref().filter(|(until, _)| *until > Instant::now()) {
            Some((_, why)) => Arc::clone(why),
            None => match request.await {
                Ok(token) => {
                    *last_failure = None;
                    let bearer = Bearer { slot: Arc::clone(&slot), text: token.text.clone(), is_new: true };
                    *slot.token.lock().expect("no panic while the token is locked") = Some(token);
                    return Ok(bearer);
                }
                Err(TokenFailure { why, wait }) => {
                    let why = Arc::new(why);
                    *last_failure = Some((Instant::now() + wait, Arc::clone(&why)));
                    why
                }
            },
        };
        let Some(unexpired) = slot.cached(Token::is_unexpired) else { return Err(why) };
        warn!(why = why.to_string(), "cannot renew a token; using it until it expires");
        Ok(unexpired)
    }

    fn slot(&self, grant: &TokenRequest) -> Arc<TokenSlot> {
        let mut slots = self.slots.lock().expect("no panic while the token cache is locked");
        if slots.len() >= CACHED_MAX && !slots.contains_key(grant) {
            slots.clear();
        }
        Arc::clone(slots.entry(grant.clone()).or_default())
    }
}

impl TokenSlot {
    /// Returns the token, if it `is_usable`.
    fn cached(self: &Arc<Self>, is_usable: impl Fn(&Token) -> bool) -> Option<Bearer> {
        let kept = self.token.lock().expect("no panic while the token is locked");
        let token = kept.as_ref().filter(|token| is_usable(token))?;
        Some(Bearer { slot: Arc::clone(self), text: token.text.clone(), is_new: false })
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    fn token(text: &str, seconds: u64) -> Result<Token, TokenFailure> {
        Ok(Token::new(text.to_owned(), Some(Duration::from_secs(seconds))))
    }

    fn failure() -> Result<Token, TokenFailure> {
        Err(TokenFailure::from(TokenError::Refused(String::new())))
    }

    async fn text(tokens: &Tokens, answer: Result<Token, TokenFailure>) -> Result<String, String> {
        tokens
            .bearer(&TokenRequest::default(), Duration::ZERO, ready(answer))
            .await
            .map(|bearer| bearer.text)
            .map_err(|why| why.to_string())
    }

    #[tokio::test(start_paused = true)]
    async fn a_token_is_renewed_early_and_used_until_expiry_if_the_server_is_down() {
        let tokens = Tokens::default();
        let second = Duration::from_secs(1);
        assert_eq!(text(&tokens, token("1", 100)).await.as_deref(), Ok("1"));
        tokio::time::advance(79 * second).await;
        assert_eq!(text(&tokens, token("2", 100)).await.as_deref(), Ok("1"));
        tokio::time::advance(second).await;
        assert_eq!(text(&tokens, failure()).await.as_deref(), Ok("1"));
        assert_eq!(text(&tokens, token("2", 100)).await.as_deref(), Ok("1"), "the failure is still cached");
        tokio::time::advance(second).await;
        assert_eq!(text(&tokens, token("2", 100)).await.as_deref(), Ok("2"));
        tokio::time::advance(100 * second).await;
        assert_eq!(text(&tokens, failure()).await, Err(TokenError::Refused(String::new()).to_string()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_thousand_concurrent_callers_share_one_token_request() {
        let tokens = Tokens::default();
        let asked = std::sync::atomic::AtomicUsize::new(0);
        for answers in [failure, || token("1", 100)] {
            let grant = TokenRequest::default();
            let request = || async {
                asked.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                tokio::time::sleep(Duration::from_millis(100)).await;
                answers()
            };
            let all = (0..1000).map(|_| tokens.bearer(&grant, Duration::ZERO, request()));
            let found = futures_util::future::join_all(all).await;
            assert!(found.iter().all(|bearer| bearer.is_ok() == answers().is_ok()));
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert_eq!(asked.into_inner(), 2);
    }

    #[test]
    fn only_the_rejected_token_is_removed() {
        let slot = Arc::new(TokenSlot::default());
        let bearer = |text: &str| Bearer { slot: Arc::clone(&slot), text: text.to_owned(), is_new: false };
        *slot.token.lock().expect("no panic") = Some(Token::new("2".to_owned(), None));
        bearer("1").refused();
        assert!(slot.cached(Token::is_unexpired).is_some_and(|kept| kept.text == "2"));
        bearer("2").refused();
        assert!(slot.cached(Token::is_unexpired).is_none());
    }
}
