//! What the nodes of a cluster do together: the replicated state (`control`) and its log (`raft`), the leader's
//! assignments (`coordinator`), the relay from a standby to an owner, the event log, permissions, and the health that
//! follows from all of these. This crate knows neither Kafka nor the WebSocket client.

pub mod access;
pub mod control;
pub mod coordinator;
mod deprecated;
pub mod events;
pub mod health;
pub mod raft;
pub mod relay;
pub mod relay_session;

use twinfeed_model as model;
use twinfeed_runtime::{clock, faults, queue, supervise};
use twinfeed_telemetry as telemetry;
