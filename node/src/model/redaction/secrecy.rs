//! Says for each key of a connector whether its value can hold a secret, and in which form.

use twinfeed_connectors::KeyKind;
use twinfeed_transform::registry_connection_key;

use crate::model::{
    classes::CLASSES,
    feed_keys::{OAUTH2_PARAMETERS, OAUTH2_TOKEN_URL, PING_MESSAGE, PROXY_URL, REPLY_MESSAGE, SUBPROTOCOLS},
    rule_keys::variable_key,
    spec_keys::{self as keys, KeyType},
};

/// Where a key's value can hold a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Secrecy {
    /// Nowhere.
    Public,
    /// In the whole value.
    Whole,
    /// In the user info, path and query of a URL.
    Url,
    /// In the user info and parameters of a JDBC URL.
    JdbcUrl,
    /// In the values of `name:value,name:value`.
    HeaderPairs,
    /// In the values of a JSON object of headers.
    HeaderObject,
    /// In the elements of a list of subprotocols.
    Subprotocols,
    /// In any field of JSON or of a form, or in the whole of other text.
    Fields,
    /// In a message to the feed, if it is a login.
    Message,
    /// In a JSON list of such messages.
    Messages,
    /// No table has the key, so only its name can tell.
    Undeclared,
}

impl Secrecy {
    pub(super) fn of(key: &str) -> Self {
        match key {
            keys::WEBSOCKET_URL | keys::SECONDARY_URL | keys::BACKFILL_URL | PROXY_URL | OAUTH2_TOKEN_URL => Self::Url,
            keys::HEADERS => Self::HeaderPairs,
            keys::HEADERS_JSON => Self::HeaderObject,
            SUBPROTOCOLS => Self::Subprotocols,
            OAUTH2_PARAMETERS => Self::Fields,
            keys::SUBSCRIPTION_MESSAGE | keys::BACKFILL_MESSAGE | PING_MESSAGE | REPLY_MESSAGE => Self::Message,
            keys::SUBSCRIPTION_MESSAGES => Self::Messages,
            "connection.url" => Self::JdbcUrl,
            _ => Self::by_type(key)
                .or_else(|| variable_key(key).map(|(_, suffix)| Self::of_variable(suffix)))
                .or_else(|| registry_connection_key(key).map(Self::of_registry))
                .unwrap_or(Self::Undeclared),
        }
    }

    fn by_type(key: &str) -> Option<Self> {
        let of_classes = || CLASSES.iter().flat_map(|class| class.keys()).find(|known| known.name == key);
        let is_password = keys::definition(key)
            .map(|known| known.kind == KeyType::Password)
            .or_else(|| of_classes().map(|known| known.kind == KeyKind::Password))?;
        Some(if is_password { Self::Whole } else { Self::Public })
    }

    fn of_variable(suffix: &str) -> Self {
        match suffix {
            "type" | "algorithm" | "encoding" | "key.encoding" | "method" | "pointer" | "interval.ms" => Self::Public,
            "url" => Self::Url,
            "headers" => Self::HeaderObject,
            "message" | "body" | "claims" | "header" => Self::Fields,
            _ => Self::Whole,
        }
    }

    fn of_registry(name: &str) -> Self {
        let public =
            [".credentials.source", "store.location", "store.type", ".logical.cluster", ".pool.id", ".ms", ".scope"];
        match name {
            "url" | "bearer.auth.issuer.endpoint.url" => Self::Url,
            "normalize.schemas" | "proxy.host" | "proxy.port" => Self::Public,
            _ if public.iter().any(|ending| name.ends_with(ending)) => Self::Public,
            _ => Self::Whole,
        }
    }
}
