//! The requests that only the leader can serve: commands, read indexes and membership changes. Called by `service` for
//! other nodes and by `handle` for this one. Never forwards: a node that is not the leader returns the leader's id.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use openraft::{
    BasicNode, ChangeMembers, ServerState,
    error::{ClientWriteError, RaftError},
    raft::ClientWriteResponse,
};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tonic::Status;
use twinfeed_model::{
    command::{Command, Outcome, Proposal},
    connector::NodeRecord,
    ids::NodeId,
};
use twinfeed_proto::internal::{AdoptRequest, JoinResponse};

use super::{
    member::Member,
    peers::ProbeResult,
    state_change::StateChange,
    transfer::keep_silent,
    type_config::{LogId, TypeConfig},
};
use crate::control::check_member;

/// Timeout for one attempt at the leader, in milliseconds. openraft 0.9 may never answer a write after losing
/// leadership; the caller then retries, which the request id makes safe.
const ATTEMPT_TIMEOUT_MS: u64 = 2_000;
/// Timeout for a new member to catch up with the log, in milliseconds.
const CATCH_UP_TIMEOUT_MS: u64 = 10_000;
/// Timeout for probing the node that already has a name, in milliseconds.
const PROBE_TIMEOUT_MS: u64 = 1_000;

/// A request to the leader. Sent between releases: variants may only be added.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum LeaderRequest {
    Propose(StateChange),
    /// Returns the index that a follower must have applied for a linearizable read.
    ReadIndex,
    RemoveNode {
        id: NodeId,
        proposal: Proposal,
    },
    /// Stops the leader's heartbeats, so that the requesting node can be elected.
    Yield,
}

/// The answer to an [`LeaderRequest`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum LeaderResponse {
    Outcome(Outcome),
    ReadIndex(u64),
    /// Nothing was done here.
    NotLeader {
        leader: Option<NodeId>,
    },
    /// It may have been done.
    Unknown {
        why: String,
    },
}

/// The body of a join request: the node's record and the cluster it is configured for.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Joiner {
    #[serde(flatten)]
    pub(super) node: NodeRecord,
    pub(super) cluster_name: String,
}

impl LeaderRequest {
    /// Returns the timeout of one attempt, in milliseconds. A removal writes two membership entries before its command.
    pub(super) fn attempt_timeout_ms(&self) -> u64 {
        match self {
            Self::Propose(_) | Self::ReadIndex | Self::Yield => ATTEMPT_TIMEOUT_MS,
            Self::RemoveNode { .. } => ATTEMPT_TIMEOUT_MS + CATCH_UP_TIMEOUT_MS,
        }
    }
}

impl Member {
    /// Answers as the leader, within [`ATTEMPT_TIMEOUT_MS`] for everything but a removal.
    pub(super) async fn answer(self: &Arc<Self>, request: LeaderRequest) -> LeaderResponse {
        match request {
            // Every read and write sends appends, which would renew the lease that this node is giving up.
            LeaderRequest::Propose(_) | LeaderRequest::ReadIndex if self.is_yielding() => not_leader(None),
            LeaderRequest::Propose(change) => self.write(change).await,
            LeaderRequest::ReadIndex => self.read_index(Duration::from_millis(ATTEMPT_TIMEOUT_MS)).await,
            LeaderRequest::RemoveNode { id, .. } if id == self.me().node_id && self.is_drained(id) => {
                self.step_down().await;
                not_leader(None)
            }
            LeaderRequest::RemoveNode { id, proposal } => match self.drop_member(id).await {
                Ok(()) => self.write(StateChange::Proposal(proposal)).await,
                Err(answer) => answer,
            },
            LeaderRequest::Yield if self.leads() => {
                keep_silent(Arc::clone(self)).await;
                LeaderResponse::Unknown { why: "no other node was elected in time".to_owned() }
            }
            LeaderRequest::Yield => not_leader(self.leader()),
        }
    }

    pub(super) fn leads(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        metrics.state == ServerState::Leader && metrics.running_state.is_ok()
    }

    fn is_drained(&self, id: NodeId) -> bool {
        self.state().nodes().get(&id).is_some_and(|node| node.draining)
    }

    async fn write(&self, change: StateChange) -> LeaderResponse {
        attempt(ATTEMPT_TIMEOUT_MS, self.intake.write(&self.raft, || self.state(), change))
            .await
            .unwrap_or_else(|| unwritten(None))
    }

    /// Removes the node from the quorum. That precedes removal from the state, so a retry after a crash still finds it.
    async fn drop_member(&self, id: NodeId) -> Result<(), LeaderResponse> {
        if id == self.me().node_id {
            let why = "this node leads the cluster now: stop it first, then remove it".to_owned();
            return Err(if self.leads() {
                LeaderResponse::Outcome(Outcome::Refused { why })
            } else {
                not_leader(None)
            });
        }
        let membership = self.raft.metrics().borrow().membership_config.clone();
        if membership.membership().get_node(&id).is_none() {
            return Ok(());
        }
        let voter = membership.voter_ids().any(|voter| voter == id);
        let ids = BTreeSet::from([id]);
        let change = if voter { ChangeMembers::RemoveVoters(ids) } else { ChangeMembers::RemoveNodes(ids) };
        match attempt(CATCH_UP_TIMEOUT_MS, self.raft.change_membership(change, false)).await {
            Some(Ok(_)) => Ok(()),
            other => Err(unwritten(other)),
        }
    }

    /// Admits a node: checks its name and address, has it adopt the cluster id and catch up, and only then makes it a
    /// voter. Every step is idempotent.
    pub(super) async fn admit(&self, cluster_id: &str, joiner: Joiner) -> Result<JoinResponse, Status> {
        let me = self.me();
        if cluster_id != me.cluster_id.0 {
            let text = format!("meant for cluster {cluster_id}, this is cluster {}", me.cluster_id);
            return Err(Status::failed_precondition(text));
        }
        if joiner.cluster_name != me.cluster_name {
            return Err(Status::failed_precondition(format!(
                "this is cluster `{}`, node `{}` is configured for `{}`: correct `cluster.name` or the member addresses",
                me.cluster_name, joiner.node.name, joiner.cluster_name
            )));
        }
        match self.read_index(Duration::from_millis(ATTEMPT_TIMEOUT_MS)).await {
            LeaderResponse::ReadIndex(_) => {}
            _ => return Err(Status::unavailable("this node is not the leader")),
        }
        if let Err(why) = check_member(self.state().cluster_version(), &joiner.node) {
            tracing::warn!(%why, "a node was refused membership");
            return Err(Status::failed_precondition(why));
        }
        self.check_name(&joiner.node).await?;
        // A living node that has just left the quorum would otherwise return before it has left the state.
        if self.is_drained(joiner.node.id) {
            let name = &joiner.node.name;
            return Err(Status::failed_precondition(format!(
                "`{name}` is being retired: finish that with `wsctl node retire {name}`, or keep it with `wsctl node \
                 undrain {name}`"
            )));
        }
        self.request_adoption(&joiner.node).await?;
        let proposal = Proposal {
            request_id: String::new(),
            asked: 0,
            // No outcome depends on the time of this command, and there is no request id to age.
            proposed_at_ms: 0,
            command: Command::PutNode { node: joiner.node.clone() },
        };
        match self.write(StateChange::Proposal(proposal)).await {
            LeaderResponse::Outcome(Outcome::Done { .. }) => {}
            LeaderResponse::Outcome(refusal) => {
                return Err(Status::failed_precondition(describe_refusal(&refusal)));
            }
            other => return Err(unavailable("cannot register the node", &other)),
        }
        self.make_voter(&joiner.node).await?;
        Ok(JoinResponse { cluster_id: me.cluster_id.0, cluster_name: me.cluster_name })
    }

    async fn check_name(&self, joiner: &NodeRecord) -> Result<(), Status> {
        let state = self.state();
        if state.is_removed(joiner.id) {
            return Err(Status::failed_precondition(format!(
                "node id {} was removed from this cluster: start `{}` with an empty data directory",
                joiner.id, joiner.name
            )));
        }
        let Some(holder) = state.node_named(&joiner.name).filter(|holder| holder.id != joiner.id) else {
            return Ok(());
        };
        let name = &holder.name;
        let address = &holder.internal_address;
        let probe = self.peers.probe(holder.id, address, PROBE_TIMEOUT_MS);
        if holder.id == self.me().node_id || probe.await == ProbeResult::Alive {
            let text = format!("node name `{name}` is taken by a running node at {address}: choose another name");
            return Err(Status::already_exists(text));
        }
        Err(Status::failed_precondition(format!(
            "node name `{name}` belongs to a dead node with another data directory: remove it first: wsctl node remove \
             {name}"
        )))
    }

    /// Returns the log id of the joint membership in effect, if any: the intermediate state of a two-step change.
    pub(super) fn joint_membership(&self) -> Option<LogId> {
        let membership = self.raft.metrics().borrow().membership_config.clone();
        let joint = membership.membership().get_joint_config().len() > 1;
        membership.log_id().filter(|_| joint && self.leads())
    }

    /// Completes a membership change that a crash or a timeout left after its first step.
    pub(super) async fn finish_membership_change(&self) {
        let change = ChangeMembers::AddVoterIds(BTreeSet::new());
        if !matches!(attempt(CATCH_UP_TIMEOUT_MS, self.raft.change_membership(change, false)).await, Some(Ok(_))) {
            tracing::debug!("the joint membership could not be left yet");
        }
    }

    /// Has the joining node adopt the cluster id. This also proves that its advertised address leads to that node.
    async fn request_adoption(&self, joiner: &NodeRecord) -> Result<(), Status> {
        let me = self.me();
        let request =
            AdoptRequest { cluster_id: me.cluster_id.0, cluster_name: me.cluster_name, initial_members: String::new() };
        // The state may still have another node at this address.
        self.peers.expect(&joiner.internal_address, &joiner.name);
        let answered = self.peers.adopt(&joiner.internal_address, request, ATTEMPT_TIMEOUT_MS).await?;
        if answered != joiner.id {
            self.peers.disconnect(&joiner.internal_address);
            return Err(Status::failed_precondition(format!(
                "another node answers at {}, the advertised address of `{}`",
                joiner.internal_address, joiner.name
            )));
        }
        Ok(())
    }

    async fn make_voter(&self, joiner: &NodeRecord) -> Result<(), Status> {
        let membership = self.raft.metrics().borrow().membership_config.clone();
        if membership.voter_ids().any(|id| id == joiner.id) && membership.membership().get_joint_config().len() == 1 {
            return Ok(());
        }
        let node = BasicNode::new(&joiner.internal_address);
        match attempt(CATCH_UP_TIMEOUT_MS, self.raft.add_learner(joiner.id, node, true)).await {
            Some(Ok(_)) => {}
            other => return Err(unavailable("cannot add the node as a learner", &unwritten(other))),
        }
        let change = ChangeMembers::AddVoterIds(BTreeSet::from([joiner.id]));
        match attempt(CATCH_UP_TIMEOUT_MS, self.raft.change_membership(change, false)).await {
            Some(Ok(_)) => Ok(()),
            other => Err(unavailable("cannot make the node a voter", &unwritten(other))),
        }
    }
}

/// Describes why the cluster did not accept a node's record.
pub(super) fn describe_refusal(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Refused { why } => why.clone(),
        Outcome::AlreadyExists { what } => format!("{what} already exists: choose another name, or remove that node"),
        other => format!("unexpected outcome {other:?}"),
    }
}

/// Returns the status for a step of a join that failed. The joining node retries.
fn unavailable(what: &str, response: &LeaderResponse) -> Status {
    let why = match response {
        LeaderResponse::NotLeader { .. } => "the leader changed",
        LeaderResponse::Unknown { why } => why,
        LeaderResponse::Outcome(_) | LeaderResponse::ReadIndex(_) => "unexpected response",
    };
    Status::unavailable(format!("{what}: {why}"))
}

type WriteResult = Result<ClientWriteResponse<TypeConfig>, RaftError<NodeId, ClientWriteError<NodeId, BasicNode>>>;

pub(super) fn unwritten(result: Option<WriteResult>) -> LeaderResponse {
    match result {
        None => LeaderResponse::Unknown { why: "not committed in time".to_owned() },
        Some(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to)))) => not_leader(to.leader_id),
        Some(Err(e)) => LeaderResponse::Unknown { why: e.to_string() },
        Some(Ok(_)) => LeaderResponse::Unknown { why: "written".to_owned() },
    }
}

fn not_leader(leader: Option<NodeId>) -> LeaderResponse {
    LeaderResponse::NotLeader { leader }
}

async fn attempt<T>(limit_ms: u64, work: impl Future<Output = T>) -> Option<T> {
    timeout(Duration::from_millis(limit_ms), work).await.ok()
}
