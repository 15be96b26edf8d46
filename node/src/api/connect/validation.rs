//! Configuration errors in Connect's words and order: the name, the class, then all other keys. Pure.

use twinfeed_model::{
    connector::Config,
    redaction::redacted_config,
    spec::{FieldError, check_connector_name},
    spec_keys::{CONNECTOR_CLASS, WEBSOCKET_URL},
};

use super::error::RestError;
use crate::admin::{CONFIG_FIELD, Error, check_size};

/// Checks what Connect requires beyond the admin service: a class, and no other name inside the configuration.
pub(super) fn check_identity(name: &str, config: &Config) -> Result<(), RestError> {
    // The errors below quote the configuration.
    check_size(name, config)?;
    if let Some(inside) = config.get("name").filter(|inside| inside.trim() != name) {
        let text = format!("Connector name configuration ({inside}) doesn't match connector name in the URL ({name})");
        return Err(RestError::bad_request(text));
    }
    if config.contains_key(CONNECTOR_CLASS) {
        return Ok(());
    }
    let shown = redacted_config(config);
    let pairs = shown.iter().filter(|(key, _)| *key != "name").map(|(key, value)| format!("{key}={value}"));
    let all = [format!("name={name}")].into_iter().chain(pairs).collect::<Vec<_>>().join(", ");
    Err(RestError::bad_request(format!("Connector config {{{all}}} contains no connector type")))
}

/// Converts the error of a create or an update. `config` holds the keys of the request, and `complete` is the
/// configuration that results from it; they differ only for a patch.
pub(super) fn refusal(name: &str, config: &Config, complete: &Config, error: Error) -> RestError {
    let Error::Invalid { fields, .. } = error else { return error.into() };
    let errors = worded(name, complete, fields);
    let has_class = config.get(CONNECTOR_CLASS).is_some_and(|class| !class.trim().is_empty());
    match errors.iter().find(|error| error.key == CONNECTOR_CLASS && has_class) {
        Some(unknown) => RestError::bad_request(&unknown.message),
        None => RestError::invalid(&errors),
    }
}

/// Rewords the fields of an [`Error::Invalid`] about the complete configuration `config`.
pub(super) fn worded(name: &str, config: &Config, mut errors: Vec<FieldError>) -> Vec<FieldError> {
    errors.retain(|error| error.key != "name");
    for error in &mut errors {
        error.key = error.key.strip_prefix(CONFIG_FIELD).unwrap_or(&error.key).to_owned();
    }
    if let Some(why) = name_error(name) {
        errors.insert(0, FieldError { key: "name".to_owned(), message: why, hint: String::new() });
    }
    // In Connect, the connector's own validator reports a missing URL in addition to the framework's.
    if !config.contains_key(WEBSOCKET_URL)
        && let Some(at) = errors.iter().position(|error| error.key == WEBSOCKET_URL)
    {
        let message = format!("Invalid value null for configuration {WEBSOCKET_URL}: WebSocket URL cannot be null");
        errors.insert(at + 1, FieldError { key: WEBSOCKET_URL.to_owned(), message, hint: String::new() });
    }
    errors
}

fn name_error(name: &str) -> Option<String> {
    let invalid = |why: &str| Some(format!("Invalid value {name} for configuration name: {why}"));
    let controls: Vec<String> =
        name.chars().filter(|letter| letter.is_ascii_control()).map(|letter| (letter as u32).to_string()).collect();
    if name.is_empty() {
        return invalid("String may not be empty");
    }
    if !controls.is_empty() {
        let had = controls.join(", ");
        return invalid(&format!("String may not contain control sequences but had the following ASCII chars: {had}"));
    }
    check_connector_name(name).err().and_then(|why| invalid(&why))
}
