//! The node's cache of OAuth 2.0 tokens. A token is shared by all connections with the same credentials, and is renewed
//! before it expires or once a feed rejects it. `dial` gets one for each attempt; established connections are not
//! affected. `grant` sends the request. Tokens are never logged or shown.

use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};

use tokio::time::Instant;
use tracing::warn;

use super::grant::{TokenFailure, TokenRequest};

/// Maximum number of credentials whose tokens are cached. A node normally has a few.
const CACHED_MAX: usize = 1024;
/// Upper bound on a token's lifetime, so that adding it to an `Instant` cannot overflow.
const LIFETIME_MAX: Duration = Duration::from_secs(366 * 86_400);

/// The token cache. Clones share it.
#[derive(Clone, Default)]
pub struct Tokens(Arc<Mutex<HashMap<TokenRequest, Arc<TokenSlot>>>>);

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
    asking: tokio::sync::Mutex<Option<(Instant, String)>>,
}

/// A token issued by a server. No `Debug`: it is a secret.
#[derive(Clone)]
pub(super) struct Token {
    text: String,
    /// When renewal is due, and when the token expires. `None` if the server gave no lifetime: valid until rejected.
    life: Option<(Instant, Instant)>,
}

impl Token {
    pub(super) fn new(text: String, life: Option<Duration>) -> Self {
        let now = Instant::now();
        // Renew with a fifth of the lifetime left, in case the token server is unavailable.
        let life = life.map(|life| life.min(LIFETIME_MAX)).map(|life| (now + life * 4 / 5, now + life));
        Self { text, life }
    }
}

/// The token used for one connection.
#[derive(Clone)]
pub(super) struct Bearer {
    place: Arc<TokenSlot>,
    pub(super) text: String,
    /// This attempt requested the token; it did not come from the cache.
    pub(super) is_new: bool,
}

impl Bearer {
    /// Removes the token from the cache because the feed rejected it. The next caller requests a new one.
    pub(super) fn refused(&self) {
        let mut kept = self.place.token.lock().expect("no panic while the token is locked");
        if kept.as_ref().is_some_and(|token| token.text == self.text) {
            *kept = None;
        }
    }
}

impl Tokens {
    /// Returns the cached token for `grant`, or a new one from `asking`, or the reason why there is none. Cancel safe:
    /// the next caller repeats the request.
    pub(super) async fn bearer(
        &self,
        grant: &TokenRequest,
        asking: impl Future<Output = Result<Token, TokenFailure>>,
    ) -> Result<Bearer, String> {
        let place = self.slot(grant);
        if let Some(bearer) = place.cached(|(renewed_at, _)| renewed_at) {
            return Ok(bearer);
        }
        let mut refused = place.asking.lock().await;
        if let Some(bearer) = place.cached(|(renewed_at, _)| renewed_at) {
            return Ok(bearer);
        }
        if refused.as_ref().is_none_or(|(until, _)| *until <= Instant::now()) {
            match asking.await {
                Ok(token) => {
                    *refused = None;
                    let bearer = Bearer { place: Arc::clone(&place), text: token.text.clone(), is_new: true };
                    *place.token.lock().expect("no panic while the token is locked") = Some(token);
                    return Ok(bearer);
                }
                Err(TokenFailure { why, wait }) => *refused = Some((Instant::now() + wait, why)),
            }
        }
        let why = refused.as_ref().map_or("", |(_, why)| why.as_str());
        let still_good = place.cached(|(_, ends_at)| ends_at).ok_or_else(|| why.to_owned())?;
        warn!(why, "cannot renew a token; using it until it expires");
        Ok(still_good)
    }

    fn slot(&self, grant: &TokenRequest) -> Arc<TokenSlot> {
        let mut places = self.0.lock().expect("no panic while the token cache is locked");
        if places.len() >= CACHED_MAX && !places.contains_key(grant) {
            places.clear();
        }
        Arc::clone(places.entry(grant.clone()).or_default())
    }
}

impl TokenSlot {
    /// Returns the token, unless the deadline that `end` selects has passed.
    fn cached(self: &Arc<Self>, end: fn((Instant, Instant)) -> Instant) -> Option<Bearer> {
        let kept = self.token.lock().expect("no panic while the token is locked");
        let token = kept.as_ref().filter(|token| token.life.is_none_or(|life| Instant::now() < end(life)))?;
        Some(Bearer { place: Arc::clone(self), text: token.text.clone(), is_new: false })
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    fn token(text: &str, seconds: u64) -> Result<Token, TokenFailure> {
        Ok(Token::new(text.to_owned(), Some(Duration::from_secs(seconds))))
    }

    fn away() -> Result<Token, TokenFailure> {
        Err(TokenFailure::from("away".to_owned()))
    }

    async fn text(tokens: &Tokens, answer: Result<Token, TokenFailure>) -> Result<String, String> {
        tokens.bearer(&TokenRequest::default(), ready(answer)).await.map(|bearer| bearer.text)
    }

    #[tokio::test(start_paused = true)]
    async fn a_token_is_renewed_early_and_used_until_expiry_if_the_server_is_down() {
        let (tokens, second) = (Tokens::default(), Duration::from_secs(1));
        assert_eq!(text(&tokens, token("1", 100)).await.as_deref(), Ok("1"));
        tokio::time::advance(79 * second).await;
        assert_eq!(text(&tokens, token("2", 100)).await.as_deref(), Ok("1"));
        tokio::time::advance(second).await;
        assert_eq!(text(&tokens, away()).await.as_deref(), Ok("1"));
        assert_eq!(text(&tokens, token("2", 100)).await.as_deref(), Ok("1"), "the failure is still cached");
        tokio::time::advance(second).await;
        assert_eq!(text(&tokens, token("2", 100)).await.as_deref(), Ok("2"));
        tokio::time::advance(100 * second).await;
        assert_eq!(text(&tokens, away()).await, Err("away".to_owned()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_thousand_concurrent_callers_share_one_token_request() {
        let (tokens, asked) = (Tokens::default(), std::sync::atomic::AtomicUsize::new(0));
        for answers in [away, || token("1", 100)] {
            let grant = TokenRequest::default();
            let asking = || async {
                asked.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                tokio::time::sleep(Duration::from_millis(100)).await;
                answers()
            };
            let all = (0..1000).map(|_| tokens.bearer(&grant, asking()));
            let found = futures_util::future::join_all(all).await;
            assert!(found.iter().all(|bearer| bearer.is_ok() == answers().is_ok()));
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert_eq!(asked.into_inner(), 2);
    }

    #[test]
    fn only_the_rejected_token_is_removed() {
        let place = Arc::new(TokenSlot::default());
        let bearer = |text: &str| Bearer { place: Arc::clone(&place), text: text.to_owned(), is_new: false };
        *place.token.lock().expect("no panic") = Some(Token::new("2".to_owned(), None));
        bearer("1").refused();
        assert!(place.cached(|(_, ends_at)| ends_at).is_some_and(|kept| kept.text == "2"));
        bearer("2").refused();
        assert!(place.cached(|(_, ends_at)| ends_at).is_none());
    }
}
