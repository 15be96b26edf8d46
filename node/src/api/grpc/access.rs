//! `twinfeed.admin.v1.AccessService`: the caller's identity, and token management.

use prost_types::Timestamp;
use tonic::{Request, Response};
use twinfeed_cluster::access::AuthMethod;
use twinfeed_model::access::{AccessRole, Token};
use twinfeed_proto::admin::{self, access_service_server::AccessService};
use twinfeed_runtime::clock::wall_ms;

use super::{Answer, convert::timestamp, split_request};
use crate::admin::{Admin, NewToken};

#[tonic::async_trait]
impl AccessService for Admin {
    async fn who_am_i(&self, request: Request<admin::WhoAmIRequest>) -> Answer<admin::WhoAmIResponse> {
        let principal = split_request(request)?.0.principal;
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
        let new = NewToken {
            name: &request.name,
            role: [AccessRole::Read, AccessRole::Operate, AccessRole::Admin]
                .into_iter()
                .find(|it| role(*it) == request.role()),
            connectors: &request.connectors,
            secret_sha256: &request.secret_sha256,
            // A time that cannot be represented is refused like one in the past.
            expires_at_ms: request.expire_time.as_ref().map(|moment| millis(moment).unwrap_or(0)),
        };
        let snapshot = self.issue(&caller, new, &request.request_id).await?;
        let token = snapshot.state.tokens().get(new.name).map(|token| token_message(new.name, token));
        Ok(Response::new(admin::CreateTokenResponse { token }))
    }

    async fn list_tokens(&self, request: Request<admin::ListTokensRequest>) -> Answer<admin::ListTokensResponse> {
        let (caller, _) = split_request(request)?;
        let state = self.read(&caller).await?.state;
        let tokens = state.tokens().iter().map(|(name, token)| token_message(name, token)).collect();
        Ok(Response::new(admin::ListTokensResponse { tokens }))
    }

    async fn revoke_token(&self, request: Request<admin::RevokeTokenRequest>) -> Answer<admin::RevokeTokenResponse> {
        let (caller, request) = split_request(request)?;
        self.revoke(&caller, &request.name, &request.request_id).await?;
        Ok(Response::new(admin::RevokeTokenResponse {}))
    }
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
