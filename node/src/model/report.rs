//! What each node tells the leader about itself, several times a second: the coordinator decides on it, the admin
//! API shows it. Never stored in Raft.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

pub use twinfeed_writer::comparison::Comparison;
pub use twinfeed_writer::report::{Lines, Role, StandIn, SubscriptionReport, WriterReport};

use super::ids::NodeId;

/// The reports of the streams that run on a node, by connector, as they change.
pub type StreamReports = BTreeMap<String, watch::Receiver<Arc<WriterReport>>>;

/// One node's report.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Default)]
pub struct NodeReport {
    pub id: NodeId,
    pub name: String,
    pub version: String,
    /// URL of its status page; empty where none is served.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub page: String,
    /// On its way out: as good as draining.
    #[serde(default)]
    pub leaving: bool,
    /// The node can change the topic or the subscription messages of a running stream, and read a dual stream as its reserve. An older
    /// release omits the field, and also drops it from what it relays as the leader.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub make_before_break: bool,
    pub term: u64,
    pub last_log_index: u64,
    pub applied_index: u64,
    /// By connector. Shared: most of a thousand are the same in the next report.
    pub streams: BTreeMap<String, Arc<WriterReport>>,
}

/// A node's last report as the leader knows it.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct NodeView {
    pub report: Arc<NodeReport>,
    pub up: bool,
    /// Milliseconds since the leader heard from the node.
    pub last_contact_ms: u64,
}

/// Everything the leader knows of the nodes, by id.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct ClusterView {
    pub leader: NodeId,
    pub nodes: BTreeMap<NodeId, NodeView>,
}
