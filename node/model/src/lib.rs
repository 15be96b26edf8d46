//! Types shared by all modules: ids, nodes, connectors, assignments, commands, reports, frames and events.
//! Plain data, with serde where it is stored or sent, and no behaviour beyond validation.
#![forbid(unsafe_code)]

pub mod access;
pub mod archive_keys;
pub mod calendar;
pub mod classes;
pub mod command;
pub mod config_update;
pub mod connection_keys;
pub mod connector;
pub mod defaults;
mod deprecated;
pub mod encoding;
pub mod event;
pub mod feed_keys;
pub mod feed_url;
pub mod foreign_keys;
pub mod frame;
pub mod framework_keys;
pub mod ids;
pub mod message_match;
pub mod network;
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
