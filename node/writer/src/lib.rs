//! The decision logic of a writer: its role, the merges of its streams, its batches, the protocol between owner and
//! standby, and its reports.
//!
//! A [`Writer`] is a pure state machine. [`Writer::step`] takes one [`Input`] and the current time, and returns the
//! [`Output`]s to execute; [`Writer::next_message`] returns relay messages when the session has capacity. It uses no
//! socket, clock, runtime or Kafka client. The node's `pipeline` runs it against real ones, and
//! `tests/fencing_simulation.rs` runs the same code against an adversarial model of them.
#![forbid(unsafe_code)]

mod account;
pub mod comparison;
mod coverage;
mod differences;
mod entropy;
pub mod event;
pub mod frame;
mod holdback;
mod inbox;
mod interval;
mod meter;
mod numbering;
mod order;
mod outbox;
mod owner;
mod pace;
mod payload;
mod phase;
mod port;
mod reach;
pub mod record;
pub mod relay;
mod renewal;
pub mod report;
mod rivals;
mod settings;
mod spill;
mod standby;
mod stream;
mod summed;
mod timestamps;
mod trail;
mod words;
mod writer;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use meter::{BATCH_RECORDS, Histogram, LATENCY_SECONDS};
pub use order::Numbers;
pub use port::{
    Assigned, Committed, Failure, InTopic, Input, LineSight, Message, Now, Offsets, OpenError, Opened, Output, Plan,
    Remedy, Sight, SpillNews, SpillOrder, StreamPlan, TailFrom, Unwritten,
};
pub use settings::{OrderSettings, Settings, WhenFull};
pub use writer::Writer;

/// The Raft node id: random, created at the first start and stored beside the log. An empty disk always gets a new one.
pub type NodeId = u64;

/// Identifies a stream in its records, on the relay and within its writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, Default)]
pub struct StreamId(pub u64);

/// Index of the Raft log entry that assigned the current owner, counted from the cluster's epoch floor. Strictly
/// increasing per writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, Default)]
pub struct Epoch(pub u64);

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
