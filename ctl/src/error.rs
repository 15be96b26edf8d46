//! Command errors: what failed, why, what to do next, and the exit code that scripts rely on.
//! Every command returns these, and `main` prints them once on stderr.

use std::{error::Error as StdError, fmt::Write as _, io};

use tonic::{Code, Status};
use tonic_types::StatusExt;

use crate::text::printable;

/// The exit codes, stable across versions, as `wsctl help exit-codes` prints them.
pub(crate) const EXIT_CODES: &str = "\
0    success; `status`: healthy; `compare`, `diff`: nothing differs; `check`: OK
1    the command failed; `status`: degraded; `compare`, `diff`: something differs; `check`: WARNING; `drill`, `coverage`: messages may be missing
2    usage error; `status`: critical; `check`: CRITICAL
3    not found; `check`: UNKNOWN
4    conflict: the resource already exists, or was changed concurrently
5    invalid configuration, or not allowed in the current state
6    not authenticated, or not permitted
7    no endpoint reachable, or the cluster has no leader
8    timed out
130  interrupted
";

/// What remains possible when a cluster has lost its quorum.
pub(crate) const NO_QUORUM_HINTS: [&str; 2] = [
    "without a quorum, --stale reads a surviving node's own state, as in: wsctl --stale connector export",
    "if most nodes have lost their disks, see \"Recover from the loss of a majority\" in docs/cluster.md",
];

pub(crate) const EXIT_OK: u8 = 0;
pub(crate) const EXIT_FAILURE: u8 = 1;
const EXIT_USAGE: u8 = 2;
const EXIT_NOT_FOUND: u8 = 3;
const EXIT_CONFLICT: u8 = 4;
const EXIT_INVALID: u8 = 5;
const EXIT_FORBIDDEN: u8 = 6;
const EXIT_UNAVAILABLE: u8 = 7;
const EXIT_TIMEOUT: u8 = 8;
const EXIT_INTERRUPTED: u8 = 130;

/// The reason a command failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{what}")]
    Usage { what: String, hints: Vec<String> },
    #[error("{}", .0.what)]
    Refused(Box<Refusal>),
    #[error("no endpoint of the cluster is reachable")]
    Unreachable { tried: Vec<(String, String)>, hints: Vec<String> },
    #[error("{what}")]
    TimedOut { what: String, hints: Vec<String> },
    #[error("{what}")]
    Declined { what: String },
    #[error("interrupted")]
    Interrupted,
    #[error("cannot write to stdout: {0}")]
    Output(#[from] io::Error),
}

/// A gRPC error status from the cluster, with its details decoded.
#[derive(Debug)]
pub(crate) struct Refusal {
    pub(crate) code: Code,
    pub(crate) what: String,
    /// The stable word for the cause, such as `NO_FEED`; empty unless a node has answered.
    pub(crate) reason: String,
    /// Field violations: (configuration key or request field, description).
    pub(crate) fields: Vec<(String, String)>,
    /// The resource that was not found or already exists: (type, name).
    pub(crate) resource: Option<(String, String)>,
    pub(crate) hints: Vec<String>,
    /// False if the connection broke, in which case the request may still have taken effect.
    pub(crate) answered: bool,
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        Self::from_status(&status, "the node")
    }
}

impl Refusal {
    fn new(status: &Status, peer: &str) -> Self {
        let details = status.get_error_details();
        let fields = details.bad_request().map(|bad| bad.field_violations.as_slice()).unwrap_or_default();
        let preconditions = details.precondition_failure().map(|failed| failed.violations.as_slice());
        let links = details.help().map(|help| help.links.as_slice()).unwrap_or_default();
        let mut hints: Vec<String> =
            preconditions.unwrap_or_default().iter().map(|violation| violation.description.clone()).collect();
        if details.error_info().is_some_and(|info| info.reason == "NO_CREDENTIALS") {
            hints.push(
                "set WSCTL_TOKEN, or save the token in a context: wsctl context add NAME --token-file FILE".to_owned(),
            );
        }
        if details.error_info().is_some_and(|info| matches!(info.reason.as_str(), "NO_LEADER" | "NOT_A_MEMBER")) {
            hints.extend(NO_QUORUM_HINTS.map(str::to_owned));
        }
        hints.extend(links.iter().map(|link| format!("{} {}", link.description, link.url)));
        let (what, hint) = describe(status, peer);
        hints.extend(hint.map(str::to_owned));
        hints.retain(|hint| *hint != what);
        Self {
            code: status.code(),
            what,
            reason: details.error_info().map(|info| info.reason.clone()).unwrap_or_default(),
            fields: fields.iter().map(|field| (field.field.clone(), field.description.clone())).collect(),
            resource: details.resource_info().map(|info| (info.resource_type.clone(), info.resource_name.clone())),
            hints,
            answered: details.error_info().is_some(),
        }
    }
}

/// Returns the text of a status and a hint. A status that the gRPC library created, not the node, is reworded.
fn describe(status: &Status, peer: &str) -> (String, Option<&'static str>) {
    const WRONG_PORT: &str = "check that the endpoint is a node's admin address (`listen.admin`, by default port 9090)";
    const OLD_NODE: &str = "check that the endpoint is a node's admin address (`listen.admin`, by default port 9090), \
                            and that the node is not older than wsctl";
    // tonic reports the HTTP status of a response that is not gRPC only in its text.
    const BEFORE_HTTP_STATUS: [&str; 2] = ["while receiving response with status: ", "mapped from HTTP status code "];
    let message = status.message();
    if is_broken_connection(status) {
        // With TLS 1.3, a client learns only during its first call that its certificate was rejected.
        let cause = root_cause(status);
        if cause.contains("certificate") {
            return (cause, None);
        }
        return (format!("the connection to {peer} broke before the call completed"), None);
    }
    match BEFORE_HTTP_STATUS.iter().find_map(|prefix| message.split_once(prefix)) {
        Some((_, http)) => (format!("{peer} answered with HTTP {http} instead of gRPC"), Some(WRONG_PORT)),
        None if !message.is_empty() => (message.to_owned(), None),
        None if status.code() == Code::Unimplemented => {
            (format!("{peer} does not implement this call"), Some(OLD_NODE))
        }
        None => (format!("{peer} returned an error without a message"), None),
    }
}

/// Returns true if the transport failed. A status that the peer sent has no source.
pub(crate) fn is_broken_connection(status: &Status) -> bool {
    status.source().is_some()
        && matches!(status.code(), Code::Unknown | Code::Internal | Code::Cancelled | Code::Unavailable)
        && !is_timeout(status)
}

/// Returns true if tonic ended the call at its deadline, on either side.
pub(crate) fn is_timeout(status: &Status) -> bool {
    status.code() == Code::Cancelled && status.message() == tonic::TimeoutExpired(()).to_string()
}

impl Error {
    /// Converts the status that ended a call. `peer` names the endpoint in the message.
    pub(crate) fn from_status(status: &Status, peer: &str) -> Self {
        Self::Refused(Box::new(Refusal::new(status, peer)))
    }

    /// Creates a usage error that clap cannot detect.
    pub(crate) fn usage(what: impl Into<String>, help: impl Into<String>) -> Self {
        Self::Usage { what: what.into(), hints: vec![help.into()] }
    }

    /// Adds a hint on what to do next. [`Self::Declined`], [`Self::Interrupted`] and [`Self::Output`] keep none.
    pub(crate) fn hint(mut self, line: impl Into<String>) -> Self {
        match &mut self {
            Self::Refused(refusal) => refusal.hints.push(line.into()),
            Self::Usage { hints, .. } | Self::Unreachable { hints, .. } | Self::TimedOut { hints, .. } => {
                hints.push(line.into());
            }
            Self::Declined { .. } | Self::Interrupted | Self::Output(_) => {}
        }
        self
    }

    /// Returns the gRPC status code, if the cluster returned one.
    pub(crate) fn code(&self) -> Option<Code> {
        match self {
            Self::Refused(refusal) => Some(refusal.code),
            Self::Usage { .. }
            | Self::Unreachable { .. }
            | Self::TimedOut { .. }
            | Self::Declined { .. }
            | Self::Interrupted
            | Self::Output(_) => None,
        }
    }

    /// Returns true if a node has refused the call for this reason.
    pub(crate) fn has_reason(&self, reason: &str) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.reason == reason)
    }

    /// Returns true if the node is too old for the method. A node denies such a call, and a proxy may call it unimplemented.
    pub(crate) fn is_unknown_method(&self) -> bool {
        self.has_reason("METHOD_UNLISTED") || self.code() == Some(Code::Unimplemented)
    }

    /// Returns true if the error is transient, so that a retry may succeed.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, Self::Unreachable { .. }) || self.code() == Some(Code::Unavailable)
    }

    /// Returns true if it is unknown whether a change was applied.
    pub(crate) fn outcome_unknown(&self) -> bool {
        match self {
            Self::Refused(refusal) => match refusal.code {
                Code::DeadlineExceeded | Code::Cancelled | Code::Unknown | Code::Internal => true,
                Code::Unavailable => !refusal.answered,
                _ => false,
            },
            Self::TimedOut { .. } => true,
            Self::Usage { .. }
            | Self::Unreachable { .. }
            | Self::Declined { .. }
            | Self::Interrupted
            | Self::Output(_) => false,
        }
    }

    /// Returns the process exit code.
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::Usage { .. } => EXIT_USAGE,
            Self::Refused(refusal) => exit_code_of(refusal.code),
            Self::Unreachable { .. } => EXIT_UNAVAILABLE,
            Self::TimedOut { .. } => EXIT_TIMEOUT,
            Self::Declined { .. } => EXIT_FAILURE,
            Self::Interrupted => EXIT_INTERRUPTED,
            // The reader closed the pipe because it had read enough, which is not a failure.
            Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => EXIT_OK,
            Self::Output(_) => EXIT_FAILURE,
        }
    }

    /// Formats the text for stderr: what failed, why, and what to do next. Empty for a broken pipe.
    pub(crate) fn report(&self) -> String {
        let mut text = String::new();
        match self {
            Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => return text,
            Self::Refused(refusal) => {
                let code = code_name(refusal.code);
                line(&mut text, &format!("error: {}  ({code}, rc {})", refusal.what, self.exit_code()));
                for (field, description) in &refusal.fields {
                    line(&mut text, &format!("  {}: {description}", field_label(field)));
                }
                refusal.hints.iter().for_each(|hint| line(&mut text, &format!("  {hint}")));
            }
            Self::Usage { hints, .. } => {
                line(&mut text, &format!("error: {self}"));
                hints.iter().for_each(|hint| line(&mut text, &format!("  {hint}")));
            }
            Self::Unreachable { tried, hints } => {
                line(&mut text, &format!("error: {self}  (rc {})", self.exit_code()));
                tried.iter().for_each(|(endpoint, why)| line(&mut text, &format!("  {endpoint}: {why}")));
                line(
                    &mut text,
                    "  specify other endpoints with --endpoints HOST:PORT,..., WSCTL_ENDPOINTS or --context NAME",
                );
                hints.iter().for_each(|hint| line(&mut text, &format!("  {hint}")));
            }
            Self::TimedOut { hints, .. } => {
                line(&mut text, &format!("error: {self}  (rc {})", self.exit_code()));
                hints.iter().for_each(|hint| line(&mut text, &format!("  {hint}")));
            }
            Self::Declined { .. } | Self::Interrupted | Self::Output(_) => line(&mut text, &format!("error: {self}")),
        }
        text
    }
}

fn line(text: &mut String, content: &str) {
    writeln!(text, "{}", printable(content)).expect("writing to a String cannot fail");
}

/// Labels a configuration key with the flag that sets it, since the flag is what the user typed.
fn field_label(field: &str) -> String {
    let key = field.strip_prefix("config.").unwrap_or(field);
    match flag_of(key) {
        Some(flag) => format!("{flag} / {key}"),
        None => key.to_owned(),
    }
}

fn flag_of(key: &str) -> Option<&'static str> {
    Some(match key {
        "websocket.url" => "--url",
        "twinfeed.websocket.secondary.url" => "--secondary-url",
        "kafka.topic" => "--topic",
        "websocket.subscription.message" | "twinfeed.websocket.subscription.messages" => "--subscribe",
        "websocket.headers" => "--header",
        "websocket.auth.token" => "--auth-token-file",
        "twinfeed.redundancy" => "--single",
        _ => return None,
    })
}

fn exit_code_of(code: Code) -> u8 {
    match code {
        Code::Ok => EXIT_OK,
        Code::NotFound => EXIT_NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => EXIT_CONFLICT,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => EXIT_INVALID,
        Code::Unauthenticated | Code::PermissionDenied => EXIT_FORBIDDEN,
        Code::Unavailable => EXIT_UNAVAILABLE,
        // tonic's own deadline ends a call as Cancelled.
        Code::DeadlineExceeded | Code::Cancelled => EXIT_TIMEOUT,
        Code::Unknown | Code::ResourceExhausted | Code::Unimplemented | Code::Internal | Code::DataLoss => EXIT_FAILURE,
    }
}

/// Returns the canonical upper-case name of a code, as gRPC's documentation and other clients print it.
fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}

/// Returns the innermost cause of an error. The outer errors of a transport carry no detail.
pub(crate) fn root_cause(error: &dyn StdError) -> String {
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statuses_of_the_grpc_library_are_reworded_and_keep_their_exit_code() {
        let broken = |cause: &str| Status::from_error(Box::new(io::Error::other(cause.to_owned())));
        let rest = "protocol error: received message with invalid compression flag: 123 (valid flags are 0 and 1) \
                    while receiving response with status: 404 Not Found";
        for (status, expected) in [
            (broken("transport error"), "the connection to n1:1 broke before the call completed"),
            (broken("n1:1 rejected the local certificate"), "n1:1 rejected the local certificate"),
            (Status::internal(rest), "n1:1 answered with HTTP 404 Not Found instead of gRPC"),
            (Status::unimplemented(""), "n1:1 does not implement this call"),
            (Status::internal("the disk is full"), "the disk is full"),
        ] {
            let error = Error::from_status(&status, "n1:1");
            assert_eq!((error.to_string().as_str(), error.exit_code()), (expected, EXIT_FAILURE));
        }
    }

    #[test]
    fn usage_and_connection_errors_print_their_hints() {
        for error in [Error::usage("what", "help"), Error::Unreachable { tried: Vec::new(), hints: Vec::new() }] {
            let report = error.hint("saved in x").report();
            assert!(report.ends_with("\n  saved in x\n"), "{report}");
        }
    }
}
