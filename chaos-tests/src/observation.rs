//! The data collected in one run of a scenario: the verifier's results, the proven faults, the cluster's events, and how
//! each process ended. Plain data, and the only input of the invariants.

pub use crate::deprecated::observation::*;
use std::collections::BTreeMap;

use crate::harness::{ClusterEvent, NodeHistory, VerifierReport};

/// A fault that demonstrably happened.
#[derive(Debug, Clone)]
pub struct Fault {
    pub what: String,
    /// Milliseconds since 1970.
    pub at_ms: u64,
    /// End of a lasting fault, in milliseconds since 1970.
    pub over_at_ms: u64,
}

/// Time from the end of a fault until every stream was redundant under one leader.
#[derive(Debug, Clone)]
pub struct Recovery {
    pub after: String,
    /// `None` if the cluster did not recover within the limit; `why` then gives the reason.
    pub took_ms: Option<u64>,
    pub why: String,
}

/// A subscription that was sent some or none of the messages while the other was sent all, and the status meanwhile.
#[derive(Debug, Clone)]
pub struct SilentSubscription {
    pub what: String,
    /// Usual skew between the two subscriptions.
    pub skew_ms: u64,
    /// Status polls, in chronological order.
    pub looks: Vec<RedundancyPoll>,
}

/// One poll of a stream's status through the admin API.
#[derive(Debug, Clone, Copy)]
pub struct RedundancyPoll {
    /// Time since the subscription fell silent. Taken before the request, so that a slow response does not count as late.
    pub after_ms: u64,
    pub redundant: bool,
}

/// The input of the invariants.
#[derive(Debug, Clone, Default)]
pub struct Observation {
    pub books: VerifierReport,
    pub faults: Vec<Fault>,
    /// Silence of the topic around each fault; 0 if it was too short to be listed.
    pub silence_ms: Vec<u64>,
    pub recoveries: Vec<Recovery>,
    /// Periods in which the faults inevitably lose messages, as start and end in milliseconds since 1970. Loss within
    /// them is allowed but must be reported.
    pub excused: Vec<(u64, u64)>,
    pub silent_lines: Vec<SilentSubscription>,
    pub nodes: Vec<NodeHistory>,
    /// Number of connectors besides the scenario's main one.
    pub further_connectors: usize,
    /// Buffers of further connectors that the scenario fills on purpose. They raise the cap on memory.
    pub further_buffers_mib: u64,
    pub events: Vec<ClusterEvent>,
    /// Problems found by the scenario's own checks.
    pub findings: Vec<String>,
    /// Further figures of the scenario. Each name includes its unit.
    pub figures: BTreeMap<String, f64>,
}
