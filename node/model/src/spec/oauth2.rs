//! OAuth 2.0 client credentials settings (RFC 6749, section 4.4): how a connector gets its token, and where it is sent.

use std::collections::BTreeMap;

use super::{ConfigReader, templates::is_template};
use crate::{
    feed_keys as keys,
    feed_url::{Endpoint, FeedUrl},
    secret::{Secret, TOKEN_REFERENCE},
};

/// Returns whether the key's value is sent to the feed or signed, and so may contain the token.
fn takes_token(key: &str) -> bool {
    is_template(key) && key != keys::AUTH_USER
}

/// The token endpoint and the parameters of a token request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OAuth2Spec {
    /// The HTTP URL, held in WebSocket form.
    pub token_url: FeedUrl,
    pub client_id: Secret,
    pub client_secret: Secret,
    /// Send client id and secret in the request body instead of the header.
    pub is_secret_in_body: bool,
    pub scope: Option<Secret>,
    pub parameters: BTreeMap<String, Secret>,
}

impl ConfigReader<'_> {
    pub(super) fn oauth2(&mut self) -> Option<OAuth2Spec> {
        let token_url = self.text(keys::OAUTH2_TOKEN_URL);
        let client_id = self.text(keys::OAUTH2_CLIENT_ID).map(Secret::new);
        let client_secret = self.text(keys::OAUTH2_CLIENT_SECRET).map(Secret::new);
        let Some(token_url) = token_url else {
            for key in keys::FEED_TABLE.iter().filter(|key| key.name.starts_with("twinfeed.websocket.oauth2.")) {
                if self.config.contains_key(key.name) {
                    self.lacks(key.name, keys::OAUTH2_TOKEN_URL);
                }
            }
            return None;
        };
        for (key, is_given) in
            [(keys::OAUTH2_CLIENT_ID, client_id.is_some()), (keys::OAUTH2_CLIENT_SECRET, client_secret.is_some())]
        {
            if !is_given {
                self.error(key, format!("This key is required when {} is set", keys::OAUTH2_TOKEN_URL), "set it");
            }
        }

        let is_secret_in_body = self.text(keys::OAUTH2_CLIENT_AUTH).as_deref() == Some("client_secret_post");
        let scope = self.text(keys::OAUTH2_SCOPE).map(Secret::new);
        let parameters = self.token_parameters();
        let token_url = self.token_url(&token_url);
        Some(OAuth2Spec {
            token_url: token_url?,
            client_id: client_id?,
            client_secret: client_secret?,
            is_secret_in_body,
            scope,
            parameters,
        })
    }

    fn token_url(&mut self, text: &str) -> Option<FeedUrl> {
        let key = keys::OAUTH2_TOKEN_URL;
        let parsed = self.http_url(key, text, "https://login.example.org/oauth2/token")?;
        let shape = Endpoint::parse(&parsed.text.with_references_as("x"));
        if shape.is_ok_and(|endpoint| endpoint.user_info.is_some()) {
            let hint = format!("use {} and {} instead", keys::OAUTH2_CLIENT_ID, keys::OAUTH2_CLIENT_SECRET);
            self.invalid(key, &parsed.public, "User info in this URL would not be sent", &hint);
        }
        Some(parsed)
    }

    fn token_parameters(&mut self) -> BTreeMap<String, Secret> {
        let key = keys::OAUTH2_PARAMETERS;
        let Some(text) = self.text(key) else { return BTreeMap::new() };
        let Ok(parameters) = serde_json::from_str::<BTreeMap<String, String>>(&text) else {
            let message = format!("Invalid value for configuration {key}: Not a JSON object of strings");
            self.error(key, message, r#"for example {"audience":"https://api.example.org"}"#);
            return BTreeMap::new();
        };
        const OWN: [&str; 4] = ["client_id", "client_secret", "grant_type", "scope"];
        if let Some(name) = parameters.keys().find(|name| OWN.contains(&name.as_str())) {
            self.error(
                key,
                format!("Parameter {name} is already part of the token request"),
                "remove it: it is derived from the other twinfeed.websocket.oauth2 keys",
            );
        }
        parameters.into_iter().map(|(name, value)| (name, Secret::new(value))).collect()
    }

    /// Returns the value with token references replaced, if the key allows them. In other keys they are never resolved.
    pub(super) fn without_token(&mut self, key: &str, value: &str) -> Secret {
        if !takes_token(key) || !value.contains(TOKEN_REFERENCE) {
            return Secret::new(value);
        }
        if !self.config.contains_key(keys::OAUTH2_TOKEN_URL) {
            let message =
                format!("Invalid value for configuration {key}: {TOKEN_REFERENCE} is used without a token endpoint");
            self.error(key, message, format!("set {}", keys::OAUTH2_TOKEN_URL));
        }
        Secret::new(value.replace(TOKEN_REFERENCE, "x"))
    }

    /// Returns whether the configuration says where the feed gets the token. Requests for an archive or a book do not count.
    pub(super) fn places_token(&self) -> bool {
        let is_of_feed = |key: &str| !key.starts_with("twinfeed.backfill.") && !key.starts_with("twinfeed.snapshot.");
        self.config.iter().any(|(key, value)| takes_token(key) && is_of_feed(key) && value.contains(TOKEN_REFERENCE))
    }
}
