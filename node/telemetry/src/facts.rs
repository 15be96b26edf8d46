//! The input of a scrape: the reports of this node's writers, and its view of the cluster. The composition root supplies
//! their source.

use std::{collections::BTreeMap, sync::Arc};

use twinfeed_writer::report::WriterReport;

/// The data of a scrape, apart from the counters in `Metrics`.
#[derive(Debug, Clone, Default)]
pub struct Facts {
    pub streams: Vec<Arc<WriterReport>>,
    /// Every connector's state, as `status` shows it; only on the leader, and on a node without a leader.
    pub states: Vec<(String, StateLabel)>,
    pub raft: RaftFacts,
    /// Leader only: seconds since the last contact with each other node, by name.
    pub peers: Vec<(String, f64)>,
    /// Traffic between standbys and owners, in the relay sessions that this node opened.
    pub relay: RelayFacts,
    /// Unix time at which the node's certificate expires; `None` without a certificate.
    pub certificate_ends_s: Option<f64>,
}

/// The health model's verdicts on the connectors whose risk this node exports, by name.
pub(crate) type Risks = BTreeMap<String, Risk>;

/// Whether a fault would lose data of one connector, as `status` shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Risk {
    pub at_risk: bool,
    pub idle: bool,
}

/// Relay traffic in bytes, before TLS.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RelayFacts {
    pub sent: u64,
    pub received: u64,
}

/// The Raft position of this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RaftFacts {
    pub has_leader: bool,
    pub is_leader: bool,
    pub term: u64,
    pub voters: usize,
    pub last_log_index: u64,
    pub applied_index: u64,
}

/// A connector's state as shown to operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StateLabel {
    Running,
    Paused,
    Stopped,
    Failed,
    Unassigned,
    Starting,
    /// This node cannot see the owner.
    Unknown,
}

impl StateLabel {
    /// The states that can be known.
    pub(super) const ALL: [Self; 6] =
        [Self::Running, Self::Paused, Self::Stopped, Self::Failed, Self::Unassigned, Self::Starting];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Running => "RUNNING",
            Self::Paused => "PAUSED",
            Self::Stopped => "STOPPED",
            Self::Failed => "FAILED",
            Self::Unassigned => "UNASSIGNED",
            Self::Starting => "STARTING",
            Self::Unknown => "UNKNOWN",
        }
    }
}
