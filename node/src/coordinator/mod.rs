//! Who lives, and who should own what: presence of all nodes at the leader, and the leader's assignments.
//!
//! Every node keeps one `client` stream to the leader; `server` feeds them to the `actor`, which runs on every node and
//! decides only while its node leads; `leave` is a node's way out. `health` (who is up), `facts` (what placement is told),
//! `damping` (how long a moved stream stays), `changeover` (new configurations), `balance` (moves that can
//! wait), `handover` (make before break), `idle` (moves of idle streams) and `changes` (what is new in a report) are
//! pure. The same streams carry events from log to log: both ends say up to where they have heard, and tell what the other
//! lacks, so an event needs nobody's memory to arrive but that of one node that has it.
//! Taking a healthy owner for dead costs one takeover and no data where its standby holds everything, because Kafka fences;
//! there this room prefers to be quick, and elsewhere it waits. It never stops a writer: it only proposes assignments.

mod actor;
mod backlog;
mod balance;
mod changeover;
mod changes;
mod client;
mod damping;
mod facts;
#[cfg(test)]
mod flapping_test;
mod handover;
mod health;
mod idle;
mod leave;
mod patience;
mod pieces;
mod pulse;
mod rounds;
mod server;
mod stagger;

pub use actor::{Coordinator, Handle, coordinator};
pub use client::{Local, keep_present};
pub use leave::Leaving;
pub use pulse::Pulse;
pub use server::PresenceServer;

use std::{sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};
use tokio::{sync::watch, time::Instant};

use self::changes::{ReportChange, ViewChange};
use crate::model::{
    event::{Event, Numbered, Through},
    ids::NodeId,
};

/// Takes what happens at the leader for the event log.
pub type Emit = Arc<dyn Fn(Event) + Send + Sync>;

/// Events in one message, in bytes; the next message has the next ones.
const EVENTS_BYTES_MAX: usize = 256 * 1024;

/// Events that come together are told together: each message says what is new of every stream, too.
const NEWS_APART: Duration = Duration::from_millis(100);

/// Waits until there are events that were not told at `said_at`.
async fn news(added: &mut watch::Receiver<u64>, said_at: Instant) {
    // The log lives as long as the node.
    let _ = added.changed().await;
    tokio::time::sleep_until(said_at + NEWS_APART).await;
}

/// What a node tells the leader, as JSON in `PresenceReport`.
#[derive(Debug, Serialize, Deserialize)]
struct Told {
    report: ReportChange,
    /// Owners whose relay this node, as standby, just lost: probe them at once.
    suspects: Vec<NodeId>,
    /// Up to where it has heard of events.
    through: Through,
    events: Vec<Numbered>,
}

/// What the leader tells every node, as JSON in `PresenceView`.
#[derive(Debug, Serialize, Deserialize)]
struct Bulletin {
    view: ViewChange,
    /// Up to where it has heard of events: what a node has beyond that is to be told.
    through: Through,
    events: Vec<Numbered>,
}

#[cfg(test)]
#[path = "presence_test.rs"]
mod tests;
