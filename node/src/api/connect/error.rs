//! Error responses of the REST API: an HTTP status and a message, worded as in Connect where it has an equivalent.

use axum::{
    Json,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use serde_json::json;
use tonic::{Code, Status};
use tonic_types::StatusExt;

use crate::{access::Denial, api::status};

/// Clients match on this text to recognise a transient error.
const NO_LEADER: &str =
    "Cannot complete request momentarily due to no known leader URL, likely because a rebalance was underway.";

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
        Self { status, message: message.into(), passes: false }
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

    /// Lists all errors of a configuration, one per line.
    pub(super) fn invalid(errors: &[String]) -> Self {
        Self::bad_request(format!(
            "Connector configuration is invalid and contains the following {} error(s):\n{}\nYou can also find the above list of \
             errors at the endpoint `/connector-plugins/{{connectorType}}/config/validate`",
            errors.len(),
            errors.join("\n")
        ))
    }

    /// Replaces the message of a not-found error: Connect words it differently for each resource.
    pub(super) fn or_missing(self, message: impl Into<String>) -> Self {
        if self.status == StatusCode::NOT_FOUND { Self::not_found(message) } else { self }
    }

    /// Replaces the message of an already-exists error, the only conflict that is not transient.
    pub(super) fn or_exists(self, message: impl Into<String>) -> Self {
        let exists = self.status == StatusCode::CONFLICT && !self.passes;
        if exists { Self::new(StatusCode::CONFLICT, message) } else { self }
    }
}

impl From<Denial> for RestError {
    fn from(denial: Denial) -> Self {
        status::of_denial(&denial).into()
    }
}

impl From<Status> for RestError {
    fn from(error: Status) -> Self {
        let message = error.message().to_owned();
        match error.code() {
            Code::NotFound => Self::not_found(message),
            Code::AlreadyExists => Self::new(StatusCode::CONFLICT, message),
            Code::InvalidArgument => {
                let details = error.get_details_bad_request();
                let fields = details.iter().flat_map(|details| &details.field_violations);
                let lines: Vec<String> = fields.map(|field| field.description.clone()).collect();
                if lines.is_empty() { Self::bad_request(message) } else { Self::invalid(&lines) }
            }
            Code::Unauthenticated => Self::new(StatusCode::UNAUTHORIZED, message),
            Code::PermissionDenied => Self::new(StatusCode::FORBIDDEN, message),
            Code::ResourceExhausted => Self { passes: true, ..Self::new(StatusCode::TOO_MANY_REQUESTS, message) },
            Code::Unavailable => Self { passes: true, ..Self::new(StatusCode::CONFLICT, NO_LEADER) },
            // The conflict is with another change, or with a fault that must clear first.
            Code::Aborted | Code::FailedPrecondition => {
                Self { passes: true, ..Self::new(StatusCode::CONFLICT, message) }
            }
            _ => Self::new(StatusCode::INTERNAL_SERVER_ERROR, message),
        }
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
        let election = RestError::from(Status::unavailable("no leader")).into_response();
        assert_eq!(election.status(), StatusCode::CONFLICT);
        assert_eq!(election.headers()[header::RETRY_AFTER], "1");
        let missing = RestError::from(Status::not_found("connector \"c\" does not exist"));
        assert_eq!(missing.or_missing("Unknown connector c"), RestError::not_found("Unknown connector c"));
        let other = RestError::from(Status::internal("x"));
        assert_eq!(other.clone().or_missing("Unknown connector c"), other);
    }
}
