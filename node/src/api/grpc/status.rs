//! Maps the admin service's errors to gRPC statuses. Every status carries an `ErrorInfo` with the domain `twinfeed.dev`
//! and a reason that is stable across versions, so that clients need not parse the text.

use std::{collections::HashMap, time::Duration};

use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};
use twinfeed_cluster::access::Denial;
use twinfeed_model::spec::FieldError;

use crate::admin::Error;

const DOMAIN: &str = "twinfeed.dev";
/// The suggested retry delay, long enough for an election.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// A status travels in HTTP/2 headers, of which common clients accept 8 KiB. These bound one text, which may quote the
/// request, and all field violations together. The encoding of a text can triple it.
const TEXT_BYTES_MAX: usize = 700;
const FIELDS_BYTES_MAX: usize = 3_000;

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let mut text = clip(&error.to_string());
        let mut details = ErrorDetails::new();
        let mut metadata = HashMap::new();
        let (code, reason) = match error {
            Error::Denied(denial) => (denial_code(&denial, &mut details), denial.reason()),
            Error::Invalid { fields, .. } => {
                let omitted = fields.len() - add_violations(&fields, &mut details);
                if omitted > 0 {
                    text = format!("{text}; {omitted} more of its {} errors are not shown", fields.len());
                }
                (Code::InvalidArgument, "INVALID")
            }
            Error::NotFound { kind, name } => {
                details.set_resource_info(kind, clip(&name), "", "");
                (Code::NotFound, "NOT_FOUND")
            }
            Error::Conflict { kind, name, etags: None } => {
                details.set_resource_info(kind, name, "", "");
                (Code::AlreadyExists, "ALREADY_EXISTS")
            }
            Error::Conflict { etags: Some((expected, actual)), .. } => {
                metadata
                    .extend([("expected".to_owned(), expected.to_string()), ("actual".to_owned(), actual.to_string())]);
                (Code::Aborted, "ETAG_MISMATCH")
            }
            Error::Precondition { reason, .. } => {
                details.add_precondition_failure_violation(reason, "", &text);
                (Code::FailedPrecondition, reason)
            }
            Error::Unavailable { reason, .. } => {
                details.set_retry_info(Some(RETRY_DELAY));
                (Code::Unavailable, reason)
            }
            Error::Unfinished { request_id: None, .. } => (Code::DeadlineExceeded, "NOT_FINISHED"),
            Error::Unfinished { request_id: Some(request_id), .. } => {
                details.set_request_info(&request_id, "");
                metadata.insert("request_id".to_owned(), request_id);
                (Code::DeadlineExceeded, "OUTCOME_UNKNOWN")
            }
            Error::NodeFailed => (Code::Internal, "NODE_FAILED"),
        };
        details.set_error_info(reason, DOMAIN, metadata);
        Self::with_error_details(code, text, details)
    }
}

fn denial_code(denial: &Denial, details: &mut ErrorDetails) -> Code {
    match denial {
        Denial::Unknown { .. } => Code::Unauthenticated,
        Denial::TooOften { retry_after, .. } => {
            details.set_retry_info(Some(*retry_after));
            Code::ResourceExhausted
        }
        Denial::Role { .. } | Denial::NotForAll { .. } | Denial::Connector { .. } | Denial::Unlisted => {
            Code::PermissionDenied
        }
    }
}

/// Adds the first fields, as many as fit, and returns their number.
fn add_violations(fields: &[FieldError], details: &mut ErrorDetails) -> usize {
    let mut bytes = 0;
    for (added, FieldError { key, message, hint }) in fields.iter().enumerate() {
        let hint = if hint.is_empty() { String::new() } else { format!(" ({})", clip(hint)) };
        let key = clip(key);
        let description = clip(message) + &hint;
        bytes += key.len() + description.len();
        if bytes > FIELDS_BYTES_MAX {
            return added;
        }
        details.add_bad_request_violation(key, description);
    }
    fields.len()
}

/// Removes the middle of a long text, which is where it quotes the request; the reason or the remedy is at its end.
fn clip(text: &str) -> String {
    if text.len() <= TEXT_BYTES_MAX {
        return text.to_owned();
    }
    let head = text.floor_char_boundary(TEXT_BYTES_MAX / 2);
    let tail = text.ceil_char_boundary(text.len() - TEXT_BYTES_MAX / 2);
    format!("{}…{}", &text[..head], &text[tail..])
}

#[cfg(test)]
mod tests {
    use twinfeed_cluster::raft;
    use twinfeed_model::command::Outcome;

    use super::*;
    use crate::admin::Subject;

    fn reason(status: &Status) -> String {
        let details = status.get_error_details();
        let info = details.error_info().expect("every status names its reason");
        assert_eq!(info.domain, DOMAIN);
        info.reason.clone()
    }

    #[test]
    fn raft_errors_distinguish_no_effect_from_unknown_effect() {
        for (error, code, why) in [
            (raft::Error::NoLeader { waited_ms: 1 }, Code::Unavailable, "NO_LEADER"),
            (raft::Error::Unknown { request_id: "x".into() }, Code::DeadlineExceeded, "OUTCOME_UNKNOWN"),
            (raft::Error::NotMember { why: "x".into() }, Code::Unavailable, "NOT_A_MEMBER"),
            (raft::Error::Refused { why: "x".into() }, Code::FailedPrecondition, "REFUSED"),
            (raft::Error::Fatal { why: "/secret/path".into() }, Code::Internal, "NODE_FAILED"),
        ] {
            let status = Status::from(Error::from(error));
            assert_eq!((status.code(), reason(&status).as_str()), (code, why));
            assert!(!status.message().contains("/secret"), "paths stay in the log");
            assert_eq!(status.code() == Code::Unavailable, status.get_details_retry_info().is_some());
        }
    }

    #[test]
    fn outcomes_become_statuses_that_name_their_subject() {
        let subject = Subject::connector("btc");
        assert_eq!(Error::check_outcome(Outcome::Done { revision: 7 }, subject), Ok(()));
        for (outcome, code, why) in [
            (Outcome::AlreadyExists { what: String::new() }, Code::AlreadyExists, "ALREADY_EXISTS"),
            (Outcome::NotFound { what: String::new() }, Code::NotFound, "NOT_FOUND"),
            (Outcome::Conflict { expected: 3, actual: 4 }, Code::Aborted, "ETAG_MISMATCH"),
            (Outcome::Refused { why: "full".into() }, Code::FailedPrecondition, "REFUSED"),
        ] {
            let status = Status::from(Error::check_outcome(outcome, subject).expect_err("a refusal"));
            assert_eq!((status.code(), reason(&status).as_str()), (code, why));
        }
        let missing = Status::from(Error::not_found(subject)).get_details_resource_info().expect("named");
        assert_eq!((missing.resource_type.as_str(), missing.resource_name.as_str()), ("connector", "btc"));
    }
}
