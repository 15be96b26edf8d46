//! Sockets to frames: one `Session` keeps one WebSocket subscription alive and hands its frames on, in order. Workers
//! start a session per subscription; the writer's inbox is the other end of its channel. The room looks inside a payload only
//! where a key of the connector says what a server's own messages look like, never decides what is a duplicate, and knows neither
//! Kafka nor Raft.
//!
//! `dial` opens a connection where `policy` lets it, when `hosts` does (`tls`, then `upgrade`), with a token of `token` where one is wanted. `connection`
//! subscribes as `conversation` says and reads until the end through `guard`, `session` reconnects with `backoff`. `backfill` asks an archive
//! for what no connection has brought.

mod backfill;
mod backoff;
mod connection;
mod conversation;
mod dial;
mod error;
mod fetch;
mod grant;
mod guard;
mod headers;
mod hosts;
mod inflate;
mod inflow;
mod outlet;
mod pace;
mod policy;
mod proxy;
mod read_ahead;
mod redirect;
mod retry_after;
mod scan;
mod secrets;
mod sent;
mod session;
mod tls;
mod token;
mod upgrade;

pub use backfill::backfill;
pub use dial::DialOptions;
pub use error::{Error, Refusal, Stage};
pub use fetch::fetch;
pub use hosts::Hosts;
pub use policy::Policy;
pub use secrets::SecretSources;
pub use session::{Session, SessionHandle, Subscription, inbox};
pub use tls::TlsConfigs;
pub use token::Tokens;
