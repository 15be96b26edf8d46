//! Error responses of the REST API: an HTTP status and a message, worded as in Connect where it has an equivalent.

use axum::{
    Json,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use serde_json::json;
use twinfeed_model::spec::FieldError;

use crate::{
    admin::{Error, KAFKA_UNAVAILABLE},
    api::browser::denial_status,
};

/// Clients match on this text to recognise a transient error.
const NO_LEADER: &str =
    "Cannot complete request momentarily due to no known leader URL, likely because a rebalance was underway.";

/// The way out when the missing leader is not transient.
const NO_QUORUM: &str = "If the quorum is lost, read from this node alone with the header `twinfeed-stale: true`, and see \
     \"Recover from the loss of a majority\" in docs/cluster.md.";
/// Maximum number of errors that a response lists.
const ERRORS_MAX: usize = 100;

/// An error response with `error_code` and `message`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RestError {
    status: StatusCode,
    message: String,
    /// Whether the error is transient, so that a retry may succeed.
    passes: bool,
}

impl RestError {
    pub(super) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into(), passes: status == StatusCode::TOO_MANY_REQUESTS }
    }

    /// The generic error that Connect's HTTP server returns before a request reaches a resource.
    pub(super) fn http(status: StatusCode) -> Self {
        Self::new(status, format!("HTTP {status}"))
    }

    pub(super) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(super) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    /// Whether the caller lacks permission.
    pub(super) fn is_denial(&self) -> bool {
        self.status == StatusCode::FORBIDDEN
    }

    pub(super) fn message(&self) -> &str {
        &self.message
    }

    /// Lists the first errors of a configuration, one per line.
    pub(super) fn invalid(errors: &[FieldError]) -> Self {
        let mut lines: Vec<String> = errors.iter().take(ERRORS_MAX).map(line).collect();
        if errors.len() > ERRORS_MAX {
            lines.push(format!("and {} more", errors.len() - ERRORS_MAX));
        }
        Self::bad_request(format!(
            "Connector configuration is invalid and contains the following {} error(s):\n{}\nYou can also find the above list of \
             errors at the endpoint `/connector-plugins/{{connectorType}}/config/validate`",
            errors.len(),
            lines.join("\n")
        ))
    }

    /// Replaces the message of a not-found error: Connect words it differently for each resource.
    pub(super) fn or_missing(self, message: impl Into<String>) -> Self {
        if self.status == StatusCode::NOT_FOUND { Self::not_found(message) } else { self }
    }
}

impl From<Error> for RestError {
    fn from(error: Error) -> Self {
        let message = error.to_string();
        let transient = |message| Self { passes: true, ..Self::new(StatusCode::CONFLICT, message) };
        match error {
            Error::Denied(denial) => Self::new(denial_status(&denial), message),
            Error::Invalid { .. } => Self::bad_request(message),
            Error::NotFound { name, .. } => Self::not_found(format!("Connector {name} not found")),
            Error::Conflict { name, etags: None, .. } => {
                Self::new(StatusCode::CONFLICT, format!("Connector {name} already exists"))
            }
            Error::Precondition { reason: "OTHER_CLASS", .. } => Self::bad_request(message),
            // The conflict is with another change, or with a fault that must clear first.
            Error::Conflict { .. } | Error::Precondition { .. } => transient(message),
            Error::Unavailable { reason: KAFKA_UNAVAILABLE, .. } => {
                Self::new(StatusCode::INTERNAL_SERVER_ERROR, message)
            }
            Error::Unavailable { .. } => transient(format!("{NO_LEADER} {NO_QUORUM}")),
            Error::Unfinished { .. } | Error::NodeFailed => Self::new(StatusCode::INTERNAL_SERVER_ERROR, message),
        }
    }
}

/// Formats an error. Kafka's own messages get no hint, because tools compare them.
pub(super) fn line(error: &FieldError) -> String {
    let is_kafkas = ["Invalid value", "Missing required"].iter().any(|begin| error.message.starts_with(begin));
    if is_kafkas || error.hint.is_empty() {
        error.message.clone()
    } else {
        format!("{} ({})", error.message, error.hint)
    }
}

impl IntoResponse for RestError {
    fn into_response(self) -> Response {
        let body = Json(json!({"error_code": self.status.as_u16(), "message": self.message}));
        let more = match self.status {
            StatusCode::UNAUTHORIZED => Some([(header::WWW_AUTHENTICATE, "Basic realm=\"twinfeed\", Bearer")]),
            _ if self.passes => Some([(header::RETRY_AFTER, "1")]),
            _ => None,
        };
        match more {
            Some(more) => (self.status, more, body).into_response(),
            None => (self.status, body).into_response(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transient_errors_have_retry_after_and_not_found_is_worded_per_resource() {
        let election = RestError::from(Error::Unavailable { reason: "NO_LEADER", text: String::new() }).into_response();
        assert_eq!(election.status(), StatusCode::CONFLICT);
        assert_eq!(election.headers()[header::RETRY_AFTER], "1");
        let missing = RestError::from(Error::NotFound { kind: "connector", name: "c".to_owned() });
        assert_eq!(missing.or_missing("Unknown connector c"), RestError::not_found("Unknown connector c"));
        let other = RestError::from(Error::NodeFailed);
        assert_eq!(other.clone().or_missing("Unknown connector c"), other);
    }
}
