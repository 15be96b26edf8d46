//! Failure detection and writer assignment: all nodes report to the leader, and the leader assigns the writers.
//!
//! Every node keeps one `client` stream to the leader. `server` feeds these streams to the `actor`, which runs on every
//! node but decides only on the leader. `leave` handles a graceful departure. These modules are pure: `failure_detector`
//! (liveness), `facts` (input of placement), `damping` (holds after a move), `rolling_update` (rolling updates), `balance`
//! (balancing moves), `handover` (make before break), `idle` (moves of idle streams), `slow_kafka` (holds while Kafka is
//! slow for all), `clocks` (differences between the nodes' clocks) and `changes` (report deltas).
//!
//! The same streams replicate the event logs: each end states which events it has and sends those that the other
//! lacks, so an event arrives as long as one node still has it.
//!
//! Because Kafka fences, wrongly declaring an owner dead costs one takeover and no data if its standby holds
//! everything. In that case the coordinator acts quickly, and otherwise it waits. It never stops a writer: it only
//! proposes assignments.

mod actor;
mod backlog;
mod balance;
mod changes;
mod chunks;
mod client;
mod clocks;
mod damping;
mod facts;
mod failure_detector;
#[cfg(test)]
mod flapping_test;
mod handover;
mod idle;
mod leave;
mod report_timeout;
mod rolling_update;
mod rounds;
mod server;
mod slow_kafka;
mod stagger;
mod watchdog;

use std::{sync::Arc, time::Duration};

pub use actor::{Coordinator, CoordinatorHandle, coordinator};
pub use client::{PresenceClient, keep_present, keep_present_with_tasks};
pub use leave::Leaving;
use serde::{Deserialize, Serialize};
pub use server::PresenceServer;
use tokio::{sync::watch, time::Instant};
use twinfeed_model::{
    event::{Event, EventWatermarks, NumberedEvent},
    ids::NodeId,
};
use twinfeed_wire::expiry::Expiry;
pub use watchdog::RuntimeWatchdog;

use self::{
    changes::{ReportChange, ViewChange},
    clocks::ClockOffsets,
};
pub use crate::deprecated::coordinator::*;

/// A callback that adds the coordinator's events to the event log.
pub type Emit = Arc<dyn Fn(Event) + Send + Sync>;

/// Maximum bytes of events in one message. The rest follow in the next.
const EVENTS_BYTES_MAX: usize = 256 * 1024;

/// Minimum interval before a message with new events, to batch them: each message also carries a report delta.
const EVENT_BATCH_INTERVAL: Duration = Duration::from_millis(100);

/// Waits until there are new events and `EVENT_BATCH_INTERVAL` has passed since `sent_at`.
async fn wait_for_events(added: &mut watch::Receiver<u64>, sent_at: Instant) {
    // The log lives as long as the node.
    let _ = added.changed().await;
    tokio::time::sleep_until(sent_at + EVENT_BATCH_INTERVAL).await;
}

/// A node's message to the leader, sent as JSON in `PresenceReport`.
#[derive(Debug, Serialize, Deserialize)]
struct PresenceMessage {
    report: ReportChange,
    /// Owners to which this node, as standby, has just lost its relay. The leader probes them at once.
    suspects: Vec<NodeId>,
    /// The events that the node already has.
    through: EventWatermarks,
    events: Vec<NumberedEvent>,
    /// The node's wall-clock time. An older node does not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sent_at_ms: Option<u64>,
    /// The expiry of its certificates, if that is near.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expiry: Option<Expiry>,
}

/// The leader's message to every node, sent as JSON in `PresenceView`.
#[derive(Debug, Serialize, Deserialize)]
struct LeaderUpdate {
    view: ViewChange,
    /// The events that the leader already has. A node sends any that it has beyond these.
    through: EventWatermarks,
    events: Vec<NumberedEvent>,
    /// How long a node without news may wait between two reports. An older leader does not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    report_pause_ms: Option<u64>,
    /// Empty while the clocks agree.
    #[serde(default, skip_serializing_if = "ClockOffsets::is_empty")]
    clocks_ahead_ms: ClockOffsets,
    #[serde(default, skip_serializing_if = "Expiries::is_empty")]
    expiries: Expiries,
}

/// The nodes whose certificates expire soon.
type Expiries = std::collections::BTreeMap<NodeId, Expiry>;

#[cfg(test)]
#[path = "presence_test.rs"]
mod tests;
