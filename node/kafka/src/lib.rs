//! Everything that a node does with Kafka: the conversion of messages into records (`records`), the ledger that the
//! records carry (`coverage`), the fenced producers and the readers (`kafka`), and the login to Amazon MSK (`aws`).
//! This crate knows neither Raft nor the WebSocket client.

pub mod aws;
pub mod coverage;
mod deprecated;
pub mod kafka;
pub mod records;

use twinfeed_model as model;
use twinfeed_net as net;
use twinfeed_runtime::{clock, faults, supervise};
use twinfeed_telemetry as telemetry;
