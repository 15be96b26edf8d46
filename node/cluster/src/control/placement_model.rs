//! Input and output of `placement`. Plain values: the coordinator builds the facts from the cluster state and the
//! nodes' reports, and proposes the result.

use twinfeed_model::{
    connector::{Assignment, Redundancy},
    ids::{NodeId, WriterId},
};

/// Liveness of a member, as far as the leader can know.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Liveness {
    Up,
    /// It sends no reports. It may be frozen, partitioned or slow instead of dead, and may still hold messages that no
    /// other node has.
    Silent,
    /// Its address refuses connections, or it has been silent for too long to wait for it.
    Dead,
}

/// A member as the leader sees it now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeFacts {
    pub id: NodeId,
    /// Failure domain; empty when unknown, which never counts as the same as another.
    pub zone: String,
    pub liveness: Liveness,
    pub draining: bool,
    /// It is the Raft leader: if it dies, its streams also have to wait for an election.
    pub leads: bool,
}

impl NodeFacts {
    /// Returns whether the node may be given new roles.
    pub fn takes_work(&self) -> bool {
        self.liveness == Liveness::Up && !self.draining
    }
}

/// A writer as the leader sees it now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriterFacts {
    pub id: WriterId,
    /// The writer needs an assignment: it is running or paused. False when stopped.
    pub running: bool,
    pub redundancy: Redundancy,
    pub assignment: Option<Assignment>,
    /// The node an operator wants as owner.
    pub wanted_owner: Option<NodeId>,
    /// The standby is aligned and could take over now without loss, as both nodes see it.
    pub redundant: bool,
    /// Whether the standby reports that it could take over now without loss; None until it reports.
    pub standby_holds: Option<bool>,
    /// The same for the second standby.
    pub reserve_holds: Option<bool>,
    /// A node has not reported on the writer for so long that placement no longer waits for it.
    pub waited_enough: bool,
    /// The owner has lost its in-memory state, so a node that holds those messages is a better owner.
    pub owner_forgot: bool,
    /// The owner is gone or has lost its in-memory state, but only its disk has the backlog: it keeps the writer.
    pub owner_has_backlog: bool,
    /// Whether the owner's records reach Kafka; None while unknown.
    pub owner_delivers: Option<bool>,
    /// The standby's subscription is connected and it could deliver.
    pub standby_ready: bool,
    /// Damped: the owner has changed too often recently, so only its death or an operator moves the writer.
    pub hold: bool,
    /// A move would lose no message and interrupt no stream for longer than one commit.
    pub harmless: bool,
    /// A fault would lose messages of a stream that has traffic and two subscriptions.
    pub at_risk: bool,
}

/// The desired placement of one writer. A standby implies an owner on another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    pub writer: WriterId,
    pub owner: Option<NodeId>,
    pub standby: Option<NodeId>,
}
