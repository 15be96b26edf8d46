//! Describes the root cause of an error that may be a gRPC status from a peer.

use std::error::Error;

use tonic::Status;
pub use twinfeed_runtime::cause::root;

/// Describes the root cause of an error. For a gRPC status from a peer, that is its message.
pub fn describe(error: &(dyn Error + 'static)) -> String {
    match root(error).downcast_ref::<Status>() {
        Some(status) if status.message().is_empty() => status.code().description().to_owned(),
        Some(status) => status.message().to_owned(),
        None => twinfeed_runtime::cause::describe(error),
    }
}

#[cfg(test)]
mod tests {
    use std::io;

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
