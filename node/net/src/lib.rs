//! The node's outbound connections and HTTP requests: to feeds, token servers, archives, key sets and credential
//! services. Every one goes through a [`Client`], and so through the same address policy, proxy, TLS settings and limits.
//!
//! `client` opens a byte stream (`policy`, `proxy`, `tls`), and `http` sends one request over it. `secrets` resolves
//! references within the limits of `secret_access`, and `redactor` keeps their values out of the server's text in an `error`.
//! `token` caches the OAuth 2.0 tokens that `grant` requests, `hosts` spaces one node's dials, and `dials` and `budget` keep
//! the cluster within a host's limits on connections and on requests.
#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod budget;
mod client;
#[doc(hidden)]
pub mod dials;
pub mod error;
mod grant;
mod hosts;
mod http;
mod options;
mod policy;
mod proxy;
mod redactor;
pub mod response;
mod retry_after;
mod secret_access;
mod secret_file;
mod secrets;
mod tls;
mod token;
mod verifier;

pub use client::{Bytestream, Client, with_timeout};
pub use error::{DialStage, Error, UpgradeRefusal};
pub use hosts::DialLimiter;
#[doc(hidden)]
pub use http::IdleConnections;
pub use http::{HttpError, Request, Response, USER_AGENT, basic_authorization, get_over};
pub use options::{DialOptions, fetch};
pub use policy::Policy;
pub use redactor::Redactor;
pub use secret_access::{NodeSecrets, SecretAccess, SecretScope};
pub use secrets::{SecretReader, SecretSources, UnreadableSecret};
pub use tls::TlsConfigs;
pub use token::{Bearer, Tokens};
