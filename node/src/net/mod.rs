//! The node's outbound connections and HTTP requests: to feeds, token servers, archives, key sets and credential
//! services. Every one goes through a [`Client`], and so through the same address policy, proxy, TLS settings and limits.
//!
//! `client` opens a byte stream (`policy`, `proxy`, `tls`), and `http` sends one request over it. `secrets` resolves
//! references within the limits of `secret_access`, and `redactor` keeps their values out of the server's text in an `error`.

mod client;
pub(crate) mod error;
mod http;
mod policy;
mod proxy;
mod redactor;
pub(crate) mod response;
mod retry_after;
mod secret_access;
mod secret_file;
mod secrets;
mod tls;
mod verifier;

pub(crate) use client::{Bytestream, Client, with_timeout};
pub use error::{DialStage, Error, UpgradeRefusal};
pub(crate) use http::{HttpError, Request, Response, USER_AGENT, basic_authorization};
pub use policy::Policy;
pub(crate) use redactor::Redactor;
pub(crate) use secret_access::{NodeSecrets, SecretAccess, SecretScope};
pub(crate) use secrets::SecretReader;
pub use secrets::SecretSources;
pub use tls::TlsConfigs;
