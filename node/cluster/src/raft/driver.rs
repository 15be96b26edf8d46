//! Brings this node into its cluster and keeps its record there up to date: it bootstraps or joins at the first start,
//! and announces a changed address later. Runs as one supervised job for the lifetime of the node.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use openraft::BasicNode;
use tokio::{sync::watch, time::sleep};
use tonic::{Code, Request, Status};
use twinfeed_model::{
    command::{Command, Outcome, Proposal},
    connector::NodeRecord,
    ids::{ClusterId, NodeId},
    version::{SUPPORTED_VERSIONS, SupportedVersions},
};
use twinfeed_proto::internal::{AdoptRequest, JoinRequest};
use twinfeed_runtime::clock::wall_ms;
use twinfeed_telemetry::cause;
use twinfeed_writer::Backoff;
use uuid::Uuid;

use super::{
    error::Error,
    first_start::{FirstStep, Greeting, NoGreeting, first_step},
    handle::RaftHandle,
    identity::Identity,
    leader::{Joiner, describe_refusal},
    member::Member,
    status::RaftStatus,
};

/// Timeout for one hello request, in milliseconds.
const HELLO_TIMEOUT_MS: u64 = 1_000;
/// Timeout for one attempt to join, including catching up, in milliseconds.
const JOIN_TIMEOUT_MS: u64 = 30_000;
/// The pauses between attempts.
const BACKOFF: Backoff = Backoff::from_millis(100, 2_000);
/// Interval at which a settled node checks that its record in the cluster state is correct, in milliseconds.
const SETTLED_CHECK_MS: u64 = 1_000;

/// The membership job of a node. It must run for the node to take part in a cluster.
pub struct Driver {
    member: Arc<Member>,
    handle: RaftHandle,
    status: watch::Sender<RaftStatus>,
}

enum Progress {
    /// Nothing to do now.
    Settled,
    /// A step was taken; check again at once.
    Moved,
    /// No progress is possible yet, for this reason.
    Blocked(String),
}

impl Driver {
    pub(super) fn new(member: Arc<Member>, handle: RaftHandle, status: watch::Sender<RaftStatus>) -> Self {
        Self { member, handle, status }
    }

    /// Runs until Raft stops.
    ///
    /// # Errors
    /// [`Error::Fatal`] when Raft stopped by itself: the process must end. [`Error::Refused`] when the cluster was
    /// recovered without this node, which stops Raft too. `Ok` after a shutdown.
    pub async fn run(self) -> Result<(), Error> {
        let end = self.take_part().await;
        // A superseded node must confirm no assignment from here on, and the process ends with Raft.
        if end.is_err() && self.member.raft.shutdown().await.is_err() {
            tracing::debug!("raft has stopped already");
        }
        end
    }

    async fn take_part(&self) -> Result<(), Error> {
        // Before the status is published: without a leader in it, a restarted node takes no writer back.
        self.member.check_not_superseded().await?;
        tokio::select! {
            error = self.member.until_superseded() => Err(error),
            end = RaftStatus::follow(&self.member, &self.status) => end,
            never = self.member.fill_in_heartbeats() => match never {},
            never = self.member.gate_elections() => match never {},
            never = self.lifecycle() => match never {},
        }
    }

    async fn lifecycle(&self) -> std::convert::Infallible {
        let mut pause = BACKOFF.first();
        let mut last_reason = String::new();
        let mut joint_before = None;
        let mut has_warned = false;
        loop {
            match self.step().await {
                Progress::Settled => {
                    last_reason.clear();
                    has_warned = has_warned || self.warn_if_members_are_ignored();
                    let joint = self.member.joint_membership();
                    if joint.is_some() && joint == joint_before {
                        self.member.finish_membership_change().await;
                    }
                    joint_before = joint;
                    sleep(Duration::from_millis(SETTLED_CHECK_MS)).await;
                    continue;
                }
                Progress::Moved => pause = BACKOFF.first(),
                Progress::Blocked(reason) => {
                    // Logged once per reason: a node may wait hours for an operator.
                    if reason != last_reason {
                        tracing::warn!(node = %self.member.options.name, "not in the cluster yet: {reason}");
                        last_reason = reason;
                    }
                    pause = BACKOFF.after(pause);
                }
            }
            sleep(pause).await;
        }
    }

    /// Warns if other initial members are listed, but the stored cluster has only ever had this node. Bootstrapping from
    /// that list would have made them members. Returns whether it warned.
    fn warn_if_members_are_ignored(&self) -> bool {
        let is_alone_and_current = {
            let metrics = self.member.raft.metrics();
            let metrics = metrics.borrow();
            // Until the whole log is applied, the state may lack a removal.
            metrics.membership_config.nodes().count() == 1
                && metrics.last_applied.map(|id| id.index) == metrics.last_log_index
        };
        let is_ignored = is_alone_and_current
            && self.member.state().has_only_ever_had_one_node()
            && !self.other_initial_members().is_empty();
        if is_ignored {
            tracing::warn!(node = %self.member.options.name,
                "`cluster.members` is ignored: {} already holds a cluster of only this node. Listed nodes without data \
                 will join it; to discard it and its connectors instead, stop this node and move that directory away",
                self.member.options.data_dir.display()
            );
        }
        is_ignored
    }

    async fn step(&self) -> Progress {
        let me = self.member.me();
        if me.cluster_id.0.is_empty() {
            return self.without_data(&me).await;
        }
        if self.member.is_removed() {
            return Progress::Settled;
        }
        if self.is_voter(me.node_id) {
            return self.announce(&me).await;
        }
        if me.founder && !self.initialized().await {
            return self.bootstrap(&me).await;
        }
        self.join(&me.cluster_id).await
    }

    async fn initialized(&self) -> bool {
        // When Raft has stopped the answer no longer matters; `true` does nothing further.
        self.member.raft.is_initialized().await.unwrap_or(true)
    }

    fn is_voter(&self, id: NodeId) -> bool {
        self.member.raft.metrics().borrow().membership_config.voter_ids().any(|voter| voter == id)
    }

    async fn without_data(&self, me: &Identity) -> Progress {
        let others = self.greetings().await;
        match first_step(&me.name, &self.member.options.member_list(), SUPPORTED_VERSIONS, &others) {
            FirstStep::Wait(reason) => Progress::Blocked(reason),
            FirstStep::Join(cluster) => self.join(&cluster).await,
            FirstStep::Found => {
                // Durable before any other node learns of it, so that the same id is offered again after a crash.
                let cluster = ClusterId(Uuid::new_v4().to_string());
                let identity = self.member.identity.clone();
                let adopt = tokio::task::spawn_blocking(move || identity.adopt(&cluster, true)).await;
                match adopt {
                    Ok(Ok(())) => Progress::Moved,
                    Ok(Err(e)) => Progress::Blocked(e.to_string()),
                    Err(e) => Progress::Blocked(e.to_string()),
                }
            }
        }
    }

    async fn greetings(&self) -> BTreeMap<String, Result<Greeting, NoGreeting>> {
        let mut greetings = BTreeMap::new();
        for (name, address) in self.other_initial_members() {
            let hello = self.member.peers.hello(&address, HELLO_TIMEOUT_MS).await;
            let hello = hello.map_err(|status| NoGreeting(describe_failure(&address, &status)));
            let greeting = hello.map(|hello| Greeting {
                node_id: hello.node_id,
                name: hello.name,
                cluster_id: ClusterId(hello.cluster_id),
                member_list: hello.initial_members,
                versions: SupportedVersions { min: hello.speaks_min, max: hello.speaks_max },
            });
            greetings.insert(name, greeting);
        }
        greetings
    }

    fn other_initial_members(&self) -> Vec<(String, String)> {
        let options = &self.member.options;
        options.initial_members.iter().filter(|(name, _)| *name != options.name).cloned().collect()
    }

    /// Bootstraps the cluster. Every member first stores the cluster id durably; only then is Raft initialised.
    async fn bootstrap(&self, me: &Identity) -> Progress {
        let member = &self.member;
        let mut nodes = BTreeMap::from([(me.node_id, BasicNode::new(&member.options.internal_address))]);
        let mut records = Vec::new();
        for (name, address) in self.other_initial_members() {
            let request = AdoptRequest {
                cluster_id: me.cluster_id.0.clone(),
                cluster_name: me.cluster_name.clone(),
                initial_members: member.options.member_list(),
            };
            match member.peers.adopt(&address, request, HELLO_TIMEOUT_MS).await {
                Ok(id) => {
                    nodes.insert(id, BasicNode::new(&address));
                    records.push(NodeRecord { id, name, internal_address: address, ..NodeRecord::default() });
                }
                Err(status) => {
                    return Progress::Blocked(format!(
                        "`{name}` has not accepted the cluster id: {}",
                        describe_failure(&address, &status)
                    ));
                }
            }
        }
        if nodes.len() != records.len() + 1 {
            records.iter().for_each(|record| member.peers.disconnect(&record.internal_address));
            return Progress::Blocked(
                "two initial member addresses lead to the same node: correct the list".to_owned(),
            );
        }
        tracing::info!(cluster = %me.cluster_id, members = nodes.len(), "bootstrapping the cluster");
        if let Err(e) = member.raft.initialize(nodes).await {
            return Progress::Blocked(format!("raft was not initialised: {e}"));
        }
        self.init_cluster(me).await;
        for record in records {
            // Reserves the name at once; the node adds the rest of its record later.
            if !member.state().nodes().contains_key(&record.id) {
                self.propose(Command::PutNode { node: record }).await;
            }
        }
        Progress::Moved
    }

    async fn join(&self, cluster: &ClusterId) -> Progress {
        let member = &self.member;
        member.set_joining(Some(cluster.clone()));
        let body = Joiner { node: member.record(), cluster_name: member.options.cluster_name.clone() };
        let node: bytes::Bytes = match serde_json::to_vec(&body) {
            Ok(json) => json.into(),
            Err(e) => return Progress::Blocked(e.to_string()),
        };
        let mut addresses: BTreeSet<_> = self.other_initial_members().into_iter().map(|(_, a)| a).collect();
        addresses.extend(member.addresses().into_iter().map(|(_, address)| address));
        let mut reason = "no member of the cluster answers".to_owned();
        for address in addresses {
            let request = Request::new(JoinRequest { cluster_id: cluster.0.clone(), node: node.clone() });
            match member.peers.join(&address, request, JOIN_TIMEOUT_MS).await {
                Ok(joined) => {
                    tracing::info!(cluster = %joined.cluster_id, "joined the cluster");
                    member.set_joining(None);
                    return Progress::Moved;
                }
                // The leader has refused; any other member would relay the same answer.
                Err(status) if matches!(status.code(), Code::AlreadyExists | Code::FailedPrecondition) => {
                    return Progress::Blocked(status.message().to_owned());
                }
                Err(status) => reason = describe_failure(&address, &status),
            }
        }
        Progress::Blocked(reason)
    }

    /// Updates this node's record in the cluster state, since only the node itself knows its addresses.
    async fn announce(&self, me: &Identity) -> Progress {
        let state = self.member.state();
        if self.member.leader().is_none() {
            return Progress::Settled;
        }
        if state.cluster_id().0.is_empty() || state.epoch_floor() < self.member.options.epoch_floor {
            self.init_cluster(me).await;
        }
        let record = self.member.record();
        let known = state.nodes().get(&me.node_id);
        let reported = known.is_some_and(|known| NodeRecord { draining: false, ..known.clone() } == record);
        if reported || state.is_removed(me.node_id) {
            return Progress::Settled;
        }
        match self.propose(Command::PutNode { node: record }).await {
            Some(Outcome::Done { .. }) => Progress::Moved,
            Some(refusal) => {
                Progress::Blocked(format!("the cluster refuses this node: {}", describe_refusal(&refusal)))
            }
            None => Progress::Settled,
        }
    }

    async fn init_cluster(&self, me: &Identity) {
        let floor = self.member.options.epoch_floor;
        self.propose(Command::bootstrap(self.member.public_cluster_id(), me.cluster_name.clone(), floor)).await;
    }

    async fn propose(&self, command: Command) -> Option<Outcome> {
        let proposal = Proposal { request_id: String::new(), asked: 0, proposed_at_ms: wall_ms(), command };
        match self.handle.propose(proposal).await {
            Ok(outcome) => Some(outcome),
            Err(e) => {
                tracing::debug!(error = %e, "a proposal about this node failed and will be retried");
                None
            }
        }
    }
}

/// Describes a failed call as `address: cause`.
fn describe_failure(address: &str, status: &Status) -> String {
    let why = cause::describe(status);
    // The errors of a TLS handshake already begin with the address.
    let names_address = matches!(
        cause::root(status).downcast_ref(),
        Some(twinfeed_wire::Error::Refused { .. } | twinfeed_wire::Error::AnotherNode { .. })
    );
    if names_address { why } else { format!("{address}: {why}") }
}
