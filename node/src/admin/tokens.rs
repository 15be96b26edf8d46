//! Creating and revoking tokens, without locking the administrators out.

use twinfeed_cluster::{control::NAME_BYTES_MAX, health::ClusterSnapshot};
use twinfeed_model::{
    access::{AccessRole, Pattern, SecretHash, Token},
    command::{Command, request_digest},
};
use twinfeed_runtime::clock::wall_ms;

use super::{Admin, Caller, Error, RequestKey, Subject};

const NAME_LETTERS_MAX: usize = 63;

/// A request for a token, not yet validated.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NewToken<'a> {
    pub(crate) name: &'a str,
    pub(crate) role: Option<AccessRole>,
    pub(crate) connectors: &'a str,
    pub(crate) secret_sha256: &'a [u8],
    /// `None` for a token that never expires.
    pub(crate) expires_at_ms: Option<u64>,
}

impl Admin {
    /// Creates a token, and returns the cluster after that.
    pub(crate) async fn issue(
        &self,
        caller: &Caller,
        new: NewToken<'_>,
        request_id: &str,
    ) -> Result<ClusterSnapshot, Error> {
        caller.note_subject(subject(new.name));
        let token = new.validated(&caller.principal.name)?;
        let is_first =
            self.confirmed_snapshot().await?.state.tokens().is_empty() && !self.authenticator.is_configured();
        if is_first && !is_permanent_admin(&token) {
            let text = "the first token turns authentication on, so it must have the role admin, cover all connectors and \
                        never expire; create that token first, then use it to create the others";
            return Err(Error::precondition("FIRST_TOKEN", text));
        }
        // The role's number in the gRPC API, so that nodes of different releases recognise a retry.
        let digest = request_digest(&("token", new.name, token.role as u8 + 1, new.connectors, new.secret_sha256));
        let command = Command::CreateToken { name: new.name.to_owned(), token };
        self.change_as(caller, RequestKey { id: request_id, digest }, command, subject(new.name)).await?;
        Ok(self.snapshot_after_change().await)
    }

    /// Revokes a token on every node.
    pub(crate) async fn revoke(&self, caller: &Caller, name: &str, request_id: &str) -> Result<(), Error> {
        caller.note_subject(subject(name));
        let state = self.confirmed_snapshot().await?.state;
        let mut others = state.tokens().iter().filter(|(other, token)| *other != name && is_permanent_admin(token));
        let is_last = state.tokens().get(name).is_some_and(is_permanent_admin) && others.next().is_none();
        if is_last && !self.authenticator.is_configured() {
            let text = format!(
                "{name} is the last non-expiring admin token for all connectors, so revoking it could lock you out: create \
                 another one first, or set access.root_token on this node"
            );
            return Err(Error::precondition("LAST_ADMIN", text));
        }
        self.change(caller, Command::RevokeToken { name: name.to_owned() }, request_id, subject(name)).await
    }
}

impl NewToken<'_> {
    fn validated(&self, created_by: &str) -> Result<Token, Error> {
        let fits = |letter: char| letter.is_ascii_alphanumeric() || "._-@+".contains(letter);
        if !(1..=NAME_LETTERS_MAX).contains(&self.name.len()) || !self.name.chars().all(fits) {
            return Err(Error::invalid_field("name", "must be 1 to 63 letters, digits, or one of . _ - @ +"));
        }
        let role = self.role.ok_or_else(|| Error::invalid_field("role", "must be read, operate or admin"))?;
        let connectors = Pattern::new(self.connectors);
        if connectors.as_str().len() > NAME_BYTES_MAX {
            return Err(Error::invalid_field("connectors", &format!("must have at most {NAME_BYTES_MAX} bytes")));
        }
        let hash = self.secret_sha256.try_into().map(SecretHash).map_err(|_| {
            Error::invalid_field(
                "secret_sha256",
                "must be the 32 bytes of the secret's SHA-256, never the secret itself",
            )
        })?;
        let created_at_ms = wall_ms();
        if self.expires_at_ms.is_some_and(|at_ms| at_ms <= created_at_ms) {
            return Err(Error::invalid_field("expire_time", "must be in the future"));
        }
        let created_by = created_by.to_owned();
        let expires_at_ms = self.expires_at_ms.unwrap_or(0);
        Ok(Token { hash, role, connectors, created_by, created_at_ms, expires_at_ms, revoked_at_ms: 0 })
    }
}

fn subject(name: &str) -> Subject<'_> {
    Subject { kind: "token", name }
}

/// Whether the token is a permanent admin token for all connectors, which can always create other tokens.
fn is_permanent_admin(token: &Token) -> bool {
    token.role == AccessRole::Admin
        && token.connectors.is_everything()
        && token.expires_at_ms == 0
        && token.revoked_at_ms == 0
}
