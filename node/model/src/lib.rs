//! Types shared by all modules: ids, nodes, connectors, assignments, commands, reports, frames and events.
//! Plain data, with serde where it is stored or sent, and no behaviour beyond validation.
//!
//! | subject | files |
//! |---|---|
//! | the list of connector classes | `classes.rs` |
//! | keys of the WebSocket source, and of the Connect framework | `spec_keys.rs` and the other files of keys; `framework_keys.rs` |
//! | parsing and validation | `spec/settings.rs`, `spec.rs`; of tasks in `spec/task.rs`; of `errors.*` in `spec/errors.rs` |
//! | templates; matching messages | `template.rs`, `spec/variables.rs`; `message_match.rs` |
//! | hiding secrets; keeping them in an update | `redaction.rs`; `config_update.rs` |
//! | Raft commands; cluster versions | `command.rs`; `version.rs` |
//!
//! To add a key, add a `Key` to its class's table, and read it. The definition gives its type, default and documentation, and says
//! whether it is secret and whether it may contain references. The daemon gets all settings of the WebSocket source in
//! `ConnectorSettings`. The released `ConnectorSpec` cannot grow, so a new setting is a field of `ConnectorSettings`, or a hidden
//! field in `spec/options.rs` if sessions need it. A key also needs an entry in `node/tests/keys.rs`, which names the test of its effect.
//!
//! To add a class that runs as tasks, write a module with a `ConnectorClass` and a `Source` or a `Sink`, and list it in
//! `classes.rs`. `node/connectors/src/file/sink/mod.rs` is a small example. After either change, run `just docs`.
#![forbid(unsafe_code)]

pub mod access;
pub mod archive_keys;
pub mod calendar;
pub mod classes;
pub mod command;
pub mod config_update;
pub mod connection_keys;
pub mod connector;
#[doc(hidden)]
pub mod contract;
pub mod defaults;
mod deprecated;
pub mod encoding;
pub mod event;
#[doc(hidden)]
pub mod event_time;
pub mod feed_keys;
pub mod feed_url;
pub mod foreign_keys;
pub mod frame;
pub mod framework_keys;
pub mod ids;
#[doc(hidden)]
pub mod market;
pub mod message_match;
pub mod network;
mod placeholder;
pub mod quiet_hours;
pub mod redaction;
pub mod relay;
pub mod reply;
pub mod report;
pub mod restore;
pub mod rule_keys;
pub mod secret;
pub mod sensitive;
pub mod spec;
pub mod spec_keys;
pub mod subscription_names;
pub mod symbol_keys;
pub mod task;
pub mod template;
pub mod version;
