//! Redaction of the parts of an HTTP request: headers, subprotocols and bodies. Any literal value may be a secret,
//! unless a standard gives its name a meaning that rules this out.

use serde_json::Value;

use super::url::is_placeholders;
use crate::{
    secret::{HIDDEN, Secret},
    spec::request_placeholders,
};

/// Headers that describe the client or the content.
const PUBLIC_HEADERS: [&str; 8] =
    ["accept", "accept-encoding", "accept-language", "cache-control", "content-type", "origin", "pragma", "user-agent"];
/// Parameters of OAuth 2.0 and claims of JSON web tokens that are not credentials.
const PUBLIC_FIELDS: [&str; 11] =
    ["alg", "aud", "audience", "exp", "grant_type", "iat", "iss", "nbf", "resource", "scope", "typ"];
/// Well-known subprotocols, and the word that precedes a token in their list.
const PUBLIC_SUBPROTOCOLS: [&str; 9] = [
    "bearer",
    "graphql-transport-ws",
    "graphql-ws",
    "json",
    "mqtt",
    "v10.stomp",
    "v11.stomp",
    "v12.stomp",
    "wamp.2.json",
];
/// Authentication schemes, which precede a credential.
const SCHEMES: [&str; 5] = ["basic ", "bearer ", "digest ", "hmac ", "token "];
/// Stands for a reference while a body is parsed. It is valid JSON both inside a string and outside.
const PLACEHOLDER: &str = "909090909";
/// The same for a placeholder of a request, such as `{from_ms}`.
const REQUEST_VALUE: &str = "818181818";

/// A value for display.
pub(super) struct Redacted {
    pub(super) shown: String,
    /// Whether a hidden part contains no reference, so that a secret in it would be stored.
    pub(super) has_raw_part: bool,
}

/// Redacts headers in the form `name:value,name:value`. Text after a comma belongs to the header before it.
pub(super) fn header_pairs(text: &str) -> Redacted {
    let mut shown = Vec::new();
    let mut has_raw_part = false;
    let mut is_after_public = false;
    for pair in text.split(',') {
        let is_name = |name: &str| http::HeaderName::from_bytes(name.trim().as_bytes()).is_ok();
        match pair.split_once(':').filter(|(name, _)| is_name(name)) {
            Some((name, value)) => {
                is_after_public = is_public_header(name, value);
                has_raw_part |= !is_after_public && is_raw(value);
                shown.push(if is_after_public { pair.to_owned() } else { format!("{name}:{HIDDEN}") });
            }
            None => shown.push(if is_after_public || pair.trim().is_empty() { pair } else { HIDDEN }.to_owned()),
        }
    }
    Redacted { shown: shown.join(","), has_raw_part }
}

/// Redacts headers given as a JSON object. Anything else is hidden entirely.
pub(super) fn header_object(text: &str) -> Redacted {
    let Ok(Value::Object(mut headers)) = serde_json::from_str::<Value>(text) else {
        return Redacted { shown: HIDDEN.into(), has_raw_part: is_raw(text) };
    };
    let mut is_changed = false;
    let mut has_raw_part = false;
    for (name, value) in &mut headers {
        let values = match value {
            Value::Array(values) => values.iter_mut().collect(),
            value => vec![value],
        };
        for value in values {
            if !value.as_str().is_some_and(|value| is_public_header(name, value)) {
                has_raw_part |= value.as_str().is_none_or(is_raw);
                *value = HIDDEN.into();
                is_changed = true;
            }
        }
    }
    Redacted { shown: if is_changed { Value::Object(headers).to_string() } else { text.to_owned() }, has_raw_part }
}

fn is_public_header(name: &str, value: &str) -> bool {
    let name = name.trim().to_ascii_lowercase();
    let value = value.trim();
    let lower = value.to_ascii_lowercase();
    let scheme = SCHEMES.iter().find(|scheme| lower.starts_with(**scheme));
    value.is_empty()
        || is_placeholders(value)
        || PUBLIC_HEADERS.contains(&name.as_str())
        || Secret::new(&value[scheme.map_or(0, |scheme| scheme.len())..]).is_reference()
        || (name == "sec-websocket-protocol" && are_public_subprotocols(value))
}

pub(super) fn are_public_subprotocols(list: &str) -> bool {
    let is_public = |name: &str| PUBLIC_SUBPROTOCOLS.contains(&name) || Secret::new(name).is_reference();
    list.split(',').map(str::trim).filter(|name| !name.is_empty()).all(is_public)
}

/// Hides a body entirely if one of its fields has literal text.
pub(super) fn fields(text: &str) -> Redacted {
    let body = Secret::new(text).with_references_as(PLACEHOLDER);
    let body = request_placeholders().into_iter().fold(body, |body, name| body.replace(name, REQUEST_VALUE));
    let mut values = private_fields(&body);
    values.retain(|value| !value.replace(PLACEHOLDER, "").replace(REQUEST_VALUE, "").is_empty());
    let shown = if values.is_empty() { text } else { HIDDEN };
    Redacted { shown: shown.to_owned(), has_raw_part: values.iter().any(|value| !value.contains(PLACEHOLDER)) }
}

/// Returns the values in a body that may be secrets: those of its fields if it is JSON or a form, or else all of it.
pub fn private_fields(body: &str) -> Vec<String> {
    let mut values = Vec::new();
    if let Ok(json @ (Value::Object(_) | Value::Array(_))) = serde_json::from_str(body) {
        collect_values(&json, &mut values);
    } else if let Some(form) = body.trim().split('&').map(form_field).collect::<Option<Vec<_>>>() {
        values.extend(form.iter().filter(|(name, _)| !PUBLIC_FIELDS.contains(name)).map(|(_, it)| (*it).to_owned()));
    } else {
        values.push(body.trim().to_owned());
    }
    values
}

/// A text that ends in `=` may be a secret in Base64, so it is not taken for a field.
fn form_field(text: &str) -> Option<(&str, &str)> {
    let is_name = |name: &str| name.chars().all(|letter| letter.is_ascii_alphanumeric() || "_-.".contains(letter));
    text.split_once('=').filter(|(name, value)| is_name(name) && !value.is_empty())
}

fn collect_values(json: &Value, values: &mut Vec<String>) {
    match json {
        Value::Object(members) => {
            let private = members.iter().filter(|(name, _)| !PUBLIC_FIELDS.contains(&name.as_str()));
            private.for_each(|(_, member)| collect_values(member, values));
        }
        Value::Array(elements) => elements.iter().for_each(|element| collect_values(element, values)),
        Value::String(text) => values.push(text.clone()),
        Value::Number(number) => values.push(number.to_string()),
        Value::Bool(_) | Value::Null => {}
    }
}

fn is_raw(text: &str) -> bool {
    !Secret::new(text).has_reference()
}
