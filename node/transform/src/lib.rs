//! Kafka Connect's record processing between a connector and Kafka: transforms, predicates and converters.
//!
//! A [`Chain`] is compiled once from a connector's configuration, with Kafka's own validation and error messages. It
//! turns each [`Message`] into the [`Record`] that Connect would write, byte for byte, or into the [`Failure`] with which
//! Connect would fail its task. There is no I/O, clock or randomness, so a chain produces the same record from the same
//! message on every node. Takeovers rely on this.
//!
//! Connector classes other than the WebSocket source use [`Chain::compile_for`], then [`Chain::encode`] in a source or
//! [`Chain::decode`] in a sink. Their records hold the values and schemas of [`data`].
//!
//! | subject | files |
//! |---|---|
//! | the list of transforms | `transforms/classes.rs` |
//! | converters | `converter/` |
#![forbid(unsafe_code)]

mod cache;
mod chain;
mod compile;
mod converter;
pub mod data;
mod exception;
mod failure;
mod field_path;
mod java_regex;
mod json;
mod literal;
mod message;
mod plugins;
mod predicates;
mod record;
mod section;
mod time;
mod transforms;

pub use chain::{Chain, ChainKind, VALUE_FORMAT_KEY, is_key};
pub use converter::registry::{
    RegisteredSchema, SchemaError, SchemaFormat, SchemaQuery, SchemaRequest, SchemaSource, registry_connection_key,
};
pub use exception::Exception;
pub use failure::{Cause, Failure, Stage};
pub use java_regex::JavaRegex;
pub use message::{Encoded, Fate, Message, Record};
pub use plugins::{PluginKind, plugins};
pub use record::{ConnectRecord, Data, Header};
pub use time::{Calendar, CivilDate};
#[doc(hidden)]
pub use transforms::keeps_nulls;
pub use twinfeed_config::{KeyError, Warning};
