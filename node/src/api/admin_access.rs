//! `twinfeed.admin.v1.AccessService`: the caller's identity, and token management.

use prost_types::Timestamp;
use tonic::{Request, Response, Status};
use twinfeed_proto::admin::{self, access_service_server::AccessService};

use super::{
    admin::{Admin, RequestKey},
    caller::{Caller, split_request},
    convert::timestamp,
    status::{Subject, invalid_field, precondition},
};
use crate::{
    access::AuthMethod,
    clock::wall_ms,
    model::{
        access::{AccessRole, Pattern, SecretHash, Token},
        command::{Command, request_digest},
    },
};

const NAME_LETTERS_MAX: usize = 63;

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl AccessService for Admin {
    async fn who_am_i(&self, request: Request<admin::WhoAmIRequest>) -> Answer<admin::WhoAmIResponse> {
        let (Caller { principal, .. }, _) = split_request(request)?;
        let state = self.raft.state().borrow().clone();
        let token = state.tokens().get(&principal.name).filter(|_| principal.known_by == AuthMethod::Token);
        Ok(Response::new(admin::WhoAmIResponse {
            name: principal.name.clone(),
            role: role(principal.role).into(),
            connectors: principal.connectors.as_str().to_owned(),
            known_by: principal.known_by.as_str().to_owned(),
            expire_time: token.and_then(|token| timestamp(token.expires_at_ms)),
        }))
    }

    async fn create_token(&self, request: Request<admin::CreateTokenRequest>) -> Answer<admin::CreateTokenResponse> {
        let (caller, request) = split_request(request)?;
        let name = request.name.clone();
        caller.note_subject(subject(&name));
        let token = parse_token(&request, &caller.principal.name)?;
        let state = self.linearizable_snapshot().await?.state;
        let closes_the_door = state.tokens().is_empty() && !self.gate.is_configured();
        if closes_the_door && !is_permanent_admin(&token) {
            let text = "the first token turns authentication on, so it must have the role admin, cover all connectors and \
                        never expire; create that token first, then use it to create the others";
            return Err(precondition("FIRST_TOKEN", text));
        }
        let digest = request_digest(&("token", &name, request.role, &request.connectors, &request.secret_sha256));
        let command = Command::CreateToken { name: name.clone(), token };
        self.change_as(&caller, RequestKey { id: &request.request_id, digest }, command, subject(&name)).await?;
        let snapshot = self.snapshot_after_change().await;
        let token = snapshot.state.tokens().get(&name).map(|token| token_message(&name, token));
        Ok(Response::new(admin::CreateTokenResponse { token }))
    }

    async fn list_tokens(&self, _request: Request<admin::ListTokensRequest>) -> Answer<admin::ListTokensResponse> {
        let state = self.linearizable_snapshot().await?.state;
        let tokens = state.tokens().iter().map(|(name, token)| token_message(name, token)).collect();
        Ok(Response::new(admin::ListTokensResponse { tokens }))
    }

    async fn revoke_token(&self, request: Request<admin::RevokeTokenRequest>) -> Answer<admin::RevokeTokenResponse> {
        let (caller, request) = split_request(request)?;
        let name = &request.name;
        caller.note_subject(subject(name));
        let state = self.linearizable_snapshot().await?.state;
        let mut others = state.tokens().iter().filter(|(other, token)| *other != name && is_permanent_admin(token));
        let is_last = state.tokens().get(name).is_some_and(is_permanent_admin) && others.next().is_none();
        if is_last && !self.gate.is_configured() {
            let text = format!(
                "{name} is the last non-expiring admin token for all connectors, so revoking it could lock you out: create \
                 another one first, or set access.root_token on this node"
            );
            return Err(precondition("LAST_ADMIN", text));
        }
        let command = Command::RevokeToken { name: name.clone() };
        self.change(&caller, command, &request.request_id, subject(name)).await?;
        Ok(Response::new(admin::RevokeTokenResponse {}))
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

/// Validates the request and builds the token.
fn parse_token(request: &admin::CreateTokenRequest, created_by: &str) -> Result<Token, Status> {
    let name = &request.name;
    let fits = |letter: char| letter.is_ascii_alphanumeric() || "._-@+".contains(letter);
    if !(1..=NAME_LETTERS_MAX).contains(&name.len()) || !name.chars().all(fits) {
        return Err(invalid_field("name", "must be 1 to 63 letters, digits, or one of . _ - @ +"));
    }
    let role = match request.role() {
        admin::Role::Read => AccessRole::Read,
        admin::Role::Operate => AccessRole::Operate,
        admin::Role::Admin => AccessRole::Admin,
        admin::Role::Unspecified => return Err(invalid_field("role", "must be read, operate or admin")),
    };
    let hash: [u8; 32] = request.secret_sha256.as_slice().try_into().map_err(|_| {
        invalid_field("secret_sha256", "must be the 32 bytes of the secret's SHA-256, never the secret itself")
    })?;
    let created_at_ms = wall_ms();
    let expires_at_ms = match &request.expire_time {
        None => 0,
        Some(moment) => millis(moment)
            .filter(|moment| *moment > created_at_ms)
            .ok_or_else(|| invalid_field("expire_time", "must be in the future"))?,
    };
    Ok(Token {
        hash: SecretHash(hash),
        role,
        connectors: Pattern::new(&request.connectors),
        created_by: created_by.to_owned(),
        created_at_ms,
        expires_at_ms,
        revoked_at_ms: 0,
    })
}

fn millis(moment: &Timestamp) -> Option<u64> {
    let millis = moment.seconds.checked_mul(1_000)?.checked_add(i64::from(moment.nanos / 1_000_000))?;
    u64::try_from(millis).ok()
}

fn token_message(name: &str, token: &Token) -> admin::Token {
    admin::Token {
        name: name.to_owned(),
        role: role(token.role).into(),
        connectors: token.connectors.as_str().to_owned(),
        create_time: timestamp(token.created_at_ms),
        created_by: token.created_by.clone(),
        expire_time: timestamp(token.expires_at_ms),
        revoke_time: timestamp(token.revoked_at_ms),
        valid: token.is_valid(wall_ms()),
    }
}

fn role(role: AccessRole) -> admin::Role {
    match role {
        AccessRole::Read => admin::Role::Read,
        AccessRole::Operate => admin::Role::Operate,
        AccessRole::Admin => admin::Role::Admin,
    }
}
