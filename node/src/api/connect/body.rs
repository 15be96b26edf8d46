//! Request bodies, parsed as Connect does: numbers and booleans in a configuration become strings.

use std::collections::BTreeMap;

use axum::{
    body::{Body, Bytes, to_bytes},
    http::{HeaderMap, StatusCode, header},
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::value::RawValue;

use super::error::RestError;
use crate::model::connector::{Config, TargetState};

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
pub(super) async fn read(headers: &HeaderMap, body: Body, bytes_max: usize) -> Result<Bytes, RestError> {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    if !kind.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case("application/json") {
        return Err(RestError::http(StatusCode::UNSUPPORTED_MEDIA_TYPE));
    }
    to_bytes(body, bytes_max).await.map_err(|_| {
        RestError::new(StatusCode::PAYLOAD_TOO_LARGE, format!("the request body exceeds {bytes_max} bytes"))
    })
}

/// Parses a body. The error includes the position of the problem.
pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, RestError> {
    serde_json::from_slice(body).map_err(|error| RestError::bad_request(format!("invalid request body: {error}")))
}

/// Converts a complete configuration, in which null is not allowed.
pub(super) fn config(values: &RawConfigValues) -> Result<Config, RestError> {
    let texts = texts(values)?.into_iter().map(|(key, text)| Some((key, text?)));
    texts.collect::<Option<Config>>().ok_or_else(|| RestError::invalid(&[NULL.to_owned()]))
}

/// Converts each value to a string, and null to `None`.
pub(super) fn texts(values: &RawConfigValues) -> Result<BTreeMap<String, Option<String>>, RestError> {
    let texts = values.iter().map(|(key, value)| {
        let raw = value.get();
        let text = match raw.as_bytes().first() {
            Some(b'n') => None,
            Some(b'"') => Some(parse(raw.as_bytes())?),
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
        let values: RawConfigValues = parse(br#"{"a":1,"b":1.50,"c":true,"d":"x\ny","e":1e3}"#).expect("JSON");
        let config = config(&values).expect("strings");
        let pairs: Vec<(&str, &str)> = config.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        assert_eq!(pairs, [("a", "1"), ("b", "1.50"), ("c", "true"), ("d", "x\ny"), ("e", "1e3")]);
    }

    #[test]
    fn null_removes_a_key_and_is_not_a_value() {
        let values: RawConfigValues = parse(br#"{"a":null}"#).expect("JSON");
        assert_eq!(texts(&values).expect("a key"), [("a".to_owned(), None)].into());
        assert!(config(&values).is_err());
        assert!(texts(&parse::<RawConfigValues>(br#"{"a":{}}"#).expect("JSON")).is_err());
    }

    #[test]
    fn a_create_request_rejects_unknown_fields() {
        assert!(parse::<CreateConnectorBody>(br#"{"name":"c","config":{},"bogus":1}"#).is_err());
        let creation: CreateConnectorBody =
            parse(br#"{"name":"c","config":{},"initial_state":"paused"}"#).expect("valid");
        assert_eq!(creation.target().ok(), Some(TargetState::Paused));
        let creation: CreateConnectorBody = parse(br#"{"config":{},"initial_state":"BOGUS"}"#).expect("valid");
        assert!(creation.target().is_err());
    }
}
