//! Request bodies, parsed as Connect does: numbers and booleans in a configuration become strings.

use std::collections::BTreeMap;

use axum::{
    body::{Body, to_bytes},
    http::{HeaderMap, StatusCode, header},
};
use serde::{
    Deserialize,
    de::{DeserializeOwned, IgnoredAny},
};
use serde_json::value::RawValue;
use twinfeed_model::{
    connector::{Config, TargetState},
    spec::FieldError,
};

use super::{encoding, error::RestError};

const NULL: &str = "Null value can not be supplied as the configuration value.";

/// Raw configuration values: strings, numbers, booleans, or null to remove a key.
pub(super) type RawConfigValues = BTreeMap<String, Box<RawValue>>;

/// The body of `POST /connectors`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CreateConnectorBody {
    #[serde(default)]
    pub(super) name: String,
    pub(super) config: RawConfigValues,
    #[serde(default)]
    initial_state: Option<String>,
}

impl CreateConnectorBody {
    /// Returns the initial state, which defaults to running.
    pub(super) fn target(&self) -> Result<TargetState, RestError> {
        match self.initial_state.as_deref().map(str::to_ascii_uppercase).as_deref() {
            None | Some("RUNNING") => Ok(TargetState::Running),
            Some("PAUSED") => Ok(TargetState::Paused),
            Some("STOPPED") => Ok(TargetState::Stopped),
            Some(other) => {
                Err(RestError::bad_request(format!("initial_state must be RUNNING, PAUSED or STOPPED, not {other}")))
            }
        }
    }
}

/// Reads a JSON body of at most `bytes_max` bytes.
pub(super) async fn read(headers: &HeaderMap, body: Body, bytes_max: usize) -> Result<String, RestError> {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    if !kind.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case("application/json") {
        return Err(RestError::http(StatusCode::UNSUPPORTED_MEDIA_TYPE));
    }
    let bytes = to_bytes(body, bytes_max).await.map_err(|_| {
        RestError::new(StatusCode::PAYLOAD_TOO_LARGE, format!("the request body exceeds {bytes_max} bytes"))
    })?;
    let text = encoding::decode(&bytes).map_err(|why| invalid_body(&why.to_string()))?;
    if text.contains("apiVersion") && is_kubernetes_resource(&text) {
        return Err(invalid_body("it is a Kubernetes resource, which this API does not take; use wsctl apply -f FILE"));
    }
    Ok(text)
}

/// Whether a text is a Kubernetes resource, in JSON or YAML.
fn is_kubernetes_resource(text: &str) -> bool {
    let is_resource = |fields: BTreeMap<String, IgnoredAny>| {
        fields.contains_key("apiVersion") && (fields.contains_key("metadata") || fields.contains_key("items"))
    };
    serde_json::from_str(text).is_ok_and(is_resource) || text.lines().any(|line| line.starts_with("apiVersion:"))
}

/// Parses a body. The error includes the position of the problem.
pub(super) fn parse<T: DeserializeOwned>(body: &str) -> Result<T, RestError> {
    serde_json::from_str(body).map_err(|error| match body.trim_start().chars().next() {
        Some(first) if !matches!(first, '{' | '"') => invalid_body(&format!(
            "it must be one JSON object, but begins with {first:?}; wsctl apply -f FILE also reads lists, YAML and .properties"
        )),
        _ => invalid_body(&error.to_string()),
    })
}

fn invalid_body(why: &str) -> RestError {
    RestError::bad_request(format!("invalid request body: {why}"))
}

/// Converts a complete configuration, in which null is not allowed.
pub(super) fn config(values: &RawConfigValues) -> Result<Config, RestError> {
    let texts = texts(values)?.into_iter().map(|(key, text)| Some((key, text?)));
    let null = || FieldError { key: String::new(), message: NULL.to_owned(), hint: String::new() };
    texts.collect::<Option<Config>>().ok_or_else(|| RestError::invalid(&[null()]))
}

/// Converts each value to a string, and null to `None`.
pub(super) fn texts(values: &RawConfigValues) -> Result<BTreeMap<String, Option<String>>, RestError> {
    let texts = values.iter().map(|(key, value)| {
        let raw = value.get();
        let text = match raw.as_bytes().first() {
            Some(b'n') => None,
            Some(b'"') => Some(parse(raw)?),
            Some(b'{' | b'[') => {
                let text = format!("the value of {key} must be a string, a number or a boolean");
                return Err(RestError::bad_request(text));
            }
            _ => Some(raw.to_owned()),
        };
        Ok((key.clone(), text))
    });
    texts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scalars_become_strings_as_written() {
        let values: RawConfigValues = parse(r#"{"a":1,"b":1.50,"c":true,"d":"x\ny","e":1e3}"#).expect("JSON");
        let config = config(&values).expect("strings");
        let pairs: Vec<(&str, &str)> = config.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        assert_eq!(pairs, [("a", "1"), ("b", "1.50"), ("c", "true"), ("d", "x\ny"), ("e", "1e3")]);
    }

    #[test]
    fn null_removes_a_key_and_is_not_a_value() {
        let values: RawConfigValues = parse(r#"{"a":null}"#).expect("JSON");
        assert_eq!(texts(&values).expect("a key"), [("a".to_owned(), None)].into());
        assert!(config(&values).is_err());
        assert!(texts(&parse::<RawConfigValues>(r#"{"a":{}}"#).expect("JSON")).is_err());
    }

    #[test]
    fn a_create_request_rejects_unknown_fields() {
        assert!(parse::<CreateConnectorBody>(r#"{"name":"c","config":{},"bogus":1}"#).is_err());
        let creation: CreateConnectorBody =
            parse(r#"{"name":"c","config":{},"initial_state":"paused"}"#).expect("valid");
        assert_eq!(creation.target().ok(), Some(TargetState::Paused));
        let creation: CreateConnectorBody = parse(r#"{"config":{},"initial_state":"BOGUS"}"#).expect("valid");
        assert!(creation.target().is_err());
    }
}
