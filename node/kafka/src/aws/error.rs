//! The reasons why a node has no credentials or no token. They appear in logs, events and a connector's status, so none
//! holds a secret or unescaped text from a server.

use std::path::PathBuf;

/// A failure to get credentials or a token. `service` has the name and address of a server.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("the token file `{}` {why}", path.display())]
    TokenFile { path: PathBuf, why: String },
    /// `why` continues the sentence.
    #[error("{service} {why}")]
    NoResponse { service: String, why: String },
    /// `detail` is empty or starts with a separator.
    #[error("{service} answered {status}{detail}")]
    Refused { service: String, status: u16, detail: String },
    #[error("{service} sent a response without a valid {field}")]
    Malformed { service: String, field: &'static str },
    #[error("the credentials expired at {at}; check their source and this machine's clock")]
    Expired { at: String },
    /// The node cannot log in to Kafka now.
    #[error("no token for Amazon MSK: {why}")]
    NoToken { why: String },
}
