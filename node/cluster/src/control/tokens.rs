//! The cluster's access tokens by name. Part of the state: pure, bounded, and the same on every replica.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use twinfeed_model::{access::Token, command::Outcome};

use super::limits::{NAME_BYTES_MAX, TOKENS_MAX};

/// Persisted as a map: see [`Token`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Tokens(BTreeMap<String, Token>);

impl Tokens {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn all(&self) -> &BTreeMap<String, Token> {
        &self.0
    }

    /// Adds a token. The name of a revoked or expired token can be reused.
    pub(super) fn create(&mut self, log_index: u64, at_ms: u64, name: &str, token: &Token) -> Outcome {
        let refused = |why: &str| Outcome::Refused { why: why.to_owned() };
        if name.is_empty() || name.len() > NAME_BYTES_MAX || token.connectors.as_str().len() > NAME_BYTES_MAX {
            return refused("the name or the connectors of a token are empty or too long");
        }
        if self.0.get(name).is_some_and(|known| known.is_valid(at_ms)) {
            return Outcome::AlreadyExists { what: format!("token `{name}`") };
        }
        if self.0.iter().any(|(other, known)| other != name && known.hash == token.hash) {
            return refused("another token has the same secret: make a new one");
        }
        if self.0.len() >= TOKENS_MAX && !self.0.contains_key(name) && !self.forget_one(at_ms) {
            return refused("the cluster has as many tokens as it can have: revoke some");
        }
        self.0.insert(name.to_owned(), token.clone());
        Outcome::Done { revision: log_index }
    }

    /// Adds a token from a backup, also a revoked one, unless its name is known.
    pub(super) fn restore(&mut self, at_ms: u64, name: &str, token: &Token) -> Result<(), Outcome> {
        if self.0.contains_key(name) {
            return Ok(());
        }
        match self.create(0, at_ms, name, token) {
            Outcome::Done { .. } => Ok(()),
            refusal => Err(refusal),
        }
    }

    /// Revokes a token with immediate effect.
    pub(super) fn revoke(&mut self, log_index: u64, at_ms: u64, name: &str) -> Outcome {
        match self.0.get_mut(name) {
            None => Outcome::NotFound { what: format!("token `{name}`") },
            Some(token) => {
                if token.revoked_at_ms == 0 {
                    // 0 means not revoked.
                    token.revoked_at_ms = at_ms.max(1);
                }
                Outcome::Done { revision: log_index }
            }
        }
    }

    /// Removes the oldest revoked or expired token. Returns whether there was one.
    fn forget_one(&mut self, at_ms: u64) -> bool {
        let dead = self.0.iter().filter(|(_, token)| !token.is_valid(at_ms));
        let oldest = dead.min_by_key(|(_, token)| token.created_at_ms).map(|(name, _)| name.clone());
        oldest.is_some_and(|name| self.0.remove(&name).is_some())
    }
}

#[cfg(test)]
mod tests {
    use twinfeed_model::access::{AccessRole, Pattern, SecretHash};

    use super::*;

    fn token(secret: u16, expires_at_ms: u64) -> Token {
        let mut hash = [0; 32];
        hash[..2].copy_from_slice(&secret.to_be_bytes());
        Token {
            hash: SecretHash(hash),
            role: AccessRole::Read,
            connectors: Pattern::default(),
            created_by: String::new(),
            created_at_ms: u64::from(secret),
            expires_at_ms,
            revoked_at_ms: 0,
        }
    }

    #[test]
    fn a_name_is_taken_while_its_token_is_valid() {
        let mut tokens = Tokens::default();
        let done = |revision| Outcome::Done { revision };
        assert_eq!(tokens.create(1, 10, "a", &token(1, 20)), done(1));
        assert!(matches!(tokens.create(2, 19, "a", &token(2, 0)), Outcome::AlreadyExists { .. }));
        assert!(matches!(tokens.create(2, 19, "b", &token(1, 0)), Outcome::Refused { .. }), "the same secret");
        assert_eq!(tokens.create(3, 20, "a", &token(2, 0)), done(3), "it had expired");
        assert_eq!(tokens.revoke(4, 21, "a"), done(4));
        assert_eq!(tokens.revoke(5, 22, "a"), done(5));
        assert_eq!(tokens.all()["a"].revoked_at_ms, 21);
        assert_eq!(tokens.create(6, 23, "a", &token(3, 0)), done(6));
        assert!(matches!(tokens.revoke(7, 24, "b"), Outcome::NotFound { .. }));
    }

    #[test]
    fn the_oldest_invalid_token_is_dropped_for_space_and_never_a_valid_one() {
        let mut tokens = Tokens::default();
        for n in 0..TOKENS_MAX as u16 {
            tokens.create(1, 1, &format!("t{n}"), &token(n, 0));
        }
        assert!(matches!(tokens.create(1, 1, "more", &token(60_000, 0)), Outcome::Refused { .. }));
        tokens.revoke(2, 2, "t9");
        tokens.revoke(2, 2, "t7");
        assert!(matches!(tokens.create(3, 3, "more", &token(60_000, 0)), Outcome::Done { .. }));
        assert!(!tokens.all().contains_key("t7") && tokens.all().contains_key("t9"));
        assert_eq!(tokens.all().len(), TOKENS_MAX);
    }
}
