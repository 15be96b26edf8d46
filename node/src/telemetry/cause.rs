//! Describes the root cause of an error in plain words, without the wrappers that transport libraries add.

use std::{error::Error, io};

use tonic::Status;

/// Returns the last error in the chain of sources.
pub(crate) fn root<'a>(mut error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    while let Some(source) = error.source() {
        error = source;
    }
    error
}

/// Describes the root cause of an error. For a gRPC status from a peer, that is its message.
pub(crate) fn describe(error: &(dyn Error + 'static)) -> String {
    let root = root(error);
    if let Some(status) = root.downcast_ref::<Status>() {
        let text = if status.message().is_empty() { status.code().description() } else { status.message() };
        return text.to_owned();
    }
    if root.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::TimedOut) {
        return "timed out".to_owned();
    }
    // The HTTP/2 library does not expose its IO error as a source, so only the text identifies it.
    let text = root.to_string();
    match text.split_once(" (os error ") {
        Some((words, _)) => words.to_lowercase(),
        None if text.contains("broken pipe") || text.contains("close_notify") => "the connection was closed".to_owned(),
        None if text.ends_with("stream no longer needed") => "the call was cancelled".to_owned(),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_root_cause_is_described() {
        let failed = |error: io::Error| describe(&Status::from_error(Box::new(error)));
        assert_eq!(failed(rustix::io::Errno::CONNREFUSED.into()), "connection refused");
        assert_eq!(failed(io::Error::new(io::ErrorKind::TimedOut, "deadline has elapsed")), "timed out");
        assert_eq!(failed(io::Error::other("stream closed because of a broken pipe")), "the connection was closed");
        assert_eq!(describe(&Status::unavailable("this node is not the leader")), "this node is not the leader");
    }
}
