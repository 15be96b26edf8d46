//! The login to Amazon MSK with IAM. `node` starts one `MskLogin`, and all Kafka clients of the node take their
//! OAUTHBEARER token from it. This module knows nothing of Kafka, and reads no variable: `config` names the one source
//! of credentials, and no other is tried.
//!
//! `source` fetches credentials through `service`, `response` parses them, and `signer` turns them into a token.
//! `renewal` decides when to do each, and `login` runs it.

mod credentials;
mod error;
mod login;
mod renewal;
mod response;
mod service;
mod signer;
mod source;

pub use credentials::{Credentials, parse_time};
pub use error::Error;
pub use login::{MskLogin, Options};
pub use service::ServiceUrl;
pub use signer::{Token, sign};
pub use source::{Authorization, Source};
