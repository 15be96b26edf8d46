//! The settings and state that all outbound connections of a node share.

use std::time::Duration;

use bytes::Bytes;
use twinfeed_model::{frame::EndKind, secret::Secret, spec::OAuth2Spec};

use crate::{
    Client, Error, Policy, Redactor, SecretAccess, SecretReader, SecretSources, TlsConfigs,
    grant::TokenRequest,
    hosts::DialLimiter,
    token::{Bearer, Tokens},
};

/// Node-wide settings and state for dialing. Clones share the per-host rate limits, the TLS sessions and the tokens,
/// so a node should create only one.
#[derive(Debug, Clone, Default)]
pub struct DialOptions {
    pub policy: Policy,
    pub secrets: SecretSources,
    pub hosts: DialLimiter,
    pub tls: TlsConfigs,
    pub tokens: Tokens,
}

impl DialOptions {
    pub fn with_secret_access(mut self, access: SecretAccess) -> Self {
        self.tokens.secret_access = access;
        self
    }

    /// Returns a copy that may also read the secrets which are limited to this connector.
    pub fn for_connector(&self, name: &str) -> Self {
        self.clone().with_secret_access(self.tokens.secret_access.for_connector(name))
    }

    pub fn secret_reader(&self) -> SecretReader<'_> {
        SecretReader { sources: &self.secrets, access: &self.tokens.secret_access }
    }

    /// Returns a copy in which `${oauth2:token}` resolves to `token`.
    pub fn with_token(&self, token: Option<&str>) -> Self {
        Self { secrets: SecretSources { token: token.map(Secret::new), ..self.secrets.clone() }, ..self.clone() }
    }

    /// Returns an OAuth 2.0 token, from the cache or from its server.
    pub async fn bearer(&self, oauth2: &OAuth2Spec, client: Client<'_>) -> Result<Bearer, Error> {
        self.bearer_for(Duration::ZERO, oauth2, client).await
    }

    /// Like [`Self::bearer`], for a connection that is meant to last for `age`. It gets a cached token only if that one
    /// outlives it, or is as good as new.
    pub async fn bearer_for(&self, age: Duration, oauth2: &OAuth2Spec, client: Client<'_>) -> Result<Bearer, Error> {
        let mut sent = Redactor::default();
        let server = client.endpoint(&oauth2.token_url, &mut sent).await?;
        let grant = TokenRequest::new(oauth2, &server, self.secret_reader(), &mut sent).await?;
        let bearer = self.tokens.bearer(&grant, age, grant.send(client, &server, sent)).await;
        bearer.map_err(|why| {
            Error::ended(EndKind::Handshake, format!("no token from {}: {why}", oauth2.token_url.public))
        })
    }

    /// Returns the client for the node's own requests.
    pub fn client(&self) -> Client<'_> {
        Client::new(&self.policy, self.secret_reader(), &self.tls)
    }
}

/// Fetches a document of at most 64 KiB over TLS, subject to the connection policy. The CAs in the file `authorities`
/// are trusted in addition to the public ones. Redirects are not followed.
///
/// # Errors
/// The reason, worded as the rest of a sentence that begins with the URL.
pub async fn fetch(url: &str, authorities: Option<&str>, options: &DialOptions) -> Result<Bytes, String> {
    Client { ca_file: authorities, ..options.client() }.fetch(url).await
}
