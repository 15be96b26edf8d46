//! Why a use case failed. Each adapter maps this to its own protocol.

use twinfeed_cluster::{access::Denial, raft};
use twinfeed_model::{command::Outcome, spec::FieldError};

/// The prefix of a configuration key among the fields of a request.
pub(crate) const CONFIG_FIELD: &str = "config.";

/// The resource that a request is about.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Subject<'a> {
    pub(crate) kind: &'static str,
    pub(crate) name: &'a str,
}

impl<'a> Subject<'a> {
    pub(crate) fn connector(name: &'a str) -> Self {
        Self { kind: "connector", name }
    }

    pub(crate) fn node(name: &'a str) -> Self {
        Self { kind: "node", name }
    }
}

/// A failed request. A `reason` is stable across versions, so that clients need not parse the text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Denied(#[from] Denial),
    /// The key of each field is its path in the request, such as `etag` or `config.kafka.topic`.
    #[error("{text}")]
    Invalid { text: String, fields: Vec<FieldError> },
    #[error("{kind} {name:?} does not exist")]
    NotFound { kind: &'static str, name: String },
    /// The resource is not as the caller assumed: it exists, or has the second of these etags instead of the first.
    #[error("{kind} {name:?} {}", conflict_text(*etags))]
    Conflict { kind: &'static str, name: String, etags: Option<(u64, u64)> },
    /// The current state does not allow the request. The text explains why, and what to do.
    #[error("{text}")]
    Precondition { reason: &'static str, text: String },
    /// Nothing was done. The request may succeed later or on another node.
    #[error("{text}")]
    Unavailable { reason: &'static str, text: String },
    /// The request did not complete in time. With a request id, its outcome is unknown and it may be repeated.
    #[error("{text}")]
    Unfinished { text: String, request_id: Option<String> },
    #[error("this node has failed; use another node")]
    NodeFailed,
}

fn conflict_text(etags: Option<(u64, u64)>) -> String {
    match etags {
        None => "already exists".to_owned(),
        Some((expected, actual)) => {
            format!("has changed in the meantime: its etag is {actual}, not {expected}; read it again and retry")
        }
    }
}

impl Error {
    pub(crate) fn not_found(subject: Subject<'_>) -> Self {
        Self::NotFound { kind: subject.kind, name: subject.name.to_owned() }
    }

    pub(super) fn conflict(subject: Subject<'_>, etags: Option<(u64, u64)>) -> Self {
        Self::Conflict { kind: subject.kind, name: subject.name.to_owned(), etags }
    }

    pub(super) fn precondition(reason: &'static str, text: impl Into<String>) -> Self {
        Self::Precondition { reason, text: text.into() }
    }

    pub(super) fn unfinished(text: String) -> Self {
        Self::Unfinished { text, request_id: None }
    }

    /// An error for one invalid field of a request.
    pub(crate) fn invalid_field(field: &str, why: &str) -> Self {
        let fields = vec![FieldError { key: field.to_owned(), message: why.to_owned(), hint: String::new() }];
        Self::Invalid { text: format!("invalid {field}: {why}"), fields }
    }

    /// An error that lists the invalid keys of a configuration.
    pub(super) fn invalid_config(name: &str, mut fields: Vec<FieldError>) -> Self {
        fields.iter_mut().filter(|field| field.key != "name").for_each(|field| field.key.insert_str(0, CONFIG_FIELD));
        Self::Invalid { text: format!("invalid configuration for connector {name:?}"), fields }
    }

    /// Returns the reason why a command was not applied, if there is one.
    pub(crate) fn check_outcome(outcome: Outcome, subject: Subject<'_>) -> Result<(), Self> {
        Err(match outcome {
            Outcome::Done { .. } => return Ok(()),
            Outcome::AlreadyExists { .. } => Self::conflict(subject, None),
            Outcome::NotFound { .. } => Self::not_found(subject),
            Outcome::Conflict { expected, actual } => Self::conflict(subject, Some((expected, actual))),
            Outcome::RequestReused { request_id } => Self::invalid_field(
                "request_id",
                &format!("{request_id} was already used for a different command, so nothing was done: send a new UUID"),
            ),
            Outcome::Refused { why } => Self::precondition("REFUSED", why),
        })
    }
}

impl From<raft::Error> for Error {
    fn from(error: raft::Error) -> Self {
        let text = error.to_string();
        match error {
            raft::Error::NoLeader { .. } => Self::Unavailable { reason: "NO_LEADER", text },
            raft::Error::NotMember { .. } => Self::Unavailable { reason: "NOT_A_MEMBER", text },
            raft::Error::Unknown { request_id } => Self::Unfinished { text, request_id: Some(request_id) },
            raft::Error::Refused { .. } => Self::precondition("REFUSED", text),
            raft::Error::Io { .. } | raft::Error::Damaged { .. } | raft::Error::Fatal { .. } => {
                // Paths and details of the damage belong in this node's log, not in the response.
                tracing::error!(error = %text, "admin.node_failed");
                Self::NodeFailed
            }
        }
    }
}
