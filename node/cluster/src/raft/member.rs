//! The running parts of this node that services, handle and driver share.

use std::sync::{
    Arc, Mutex, Once, PoisonError,
    atomic::{AtomicBool, Ordering},
};

use tokio::sync::watch;
use tonic::Status;
use twinfeed_model::{
    connector::NodeRecord,
    ids::{ClusterId, NodeId},
    version::SUPPORTED_VERSIONS,
};
use twinfeed_proto::internal::Envelope;
use twinfeed_wire::{ConnectionPeer, RejectionLog};

use super::{
    caller::Caller,
    identity::{Identity, IdentityStore},
    intake::Intake,
    lineage,
    network::Network,
    options::Options,
    peers::Peers,
    type_config::Raft,
};
use crate::control::State;

/// This node as a current or joining member.
pub(super) struct Member {
    pub(super) raft: Raft,
    pub(super) identity: Arc<IdentityStore>,
    pub(super) peers: Peers,
    pub(super) network: Network,
    pub(super) state: watch::Receiver<Arc<State>>,
    pub(super) options: Options,
    /// The cluster that this node is asking to join. It accepts an adopt request from that cluster's leader only.
    pub(super) joining: Mutex<Option<ClusterId>>,
    pub(super) rejections: RejectionLog,
    pub(super) intake: Intake,
    /// This node sends no heartbeats, so that another is elected.
    pub(super) is_silent: AtomicBool,
    /// A member has reported that this node was removed. Its own log usually ends before that entry.
    pub(super) is_removal_reported: AtomicBool,
}

impl Member {
    pub(super) fn me(&self) -> Identity {
        self.identity.get()
    }

    /// Returns this node's record for the cluster state. The drain flag belongs to the operator and is not sent.
    pub(super) fn record(&self) -> NodeRecord {
        NodeRecord {
            id: self.me().node_id,
            name: self.options.name.clone(),
            internal_address: self.options.internal_address.clone(),
            admin_address: self.options.admin_address.clone(),
            zone: self.options.zone.clone(),
            draining: false,
            speaks: SUPPORTED_VERSIONS,
        }
    }

    pub(super) fn state(&self) -> Arc<State> {
        self.state.borrow().clone()
    }

    /// Returns the internal addresses of the other members, from the cluster state or else from Raft's membership.
    pub(super) fn addresses(&self) -> Vec<(NodeId, String)> {
        let me = self.me().node_id;
        let state = self.state();
        let metrics = self.raft.metrics();
        let membership = metrics.borrow().membership_config.clone();
        let address = |id: NodeId, joined: &str| {
            state.nodes().get(&id).map_or_else(|| joined.to_owned(), |node| node.internal_address.clone())
        };
        membership.nodes().filter(|(id, _)| **id != me).map(|(id, node)| (*id, address(*id, &node.addr))).collect()
    }

    /// Returns the id that operators, Kafka and the relay see. A recovery keeps it, and a restore takes the backup's.
    pub(super) fn public_cluster_id(&self) -> ClusterId {
        let stored = self.state.borrow().cluster_id().clone();
        if stored.0.is_empty() { lineage::origin(&self.me().cluster_id) } else { stored }
    }

    pub(super) fn is_removed(&self) -> bool {
        self.is_removal_reported.load(Ordering::Relaxed)
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        self.raft.metrics().borrow().current_leader
    }

    pub(super) fn set_joining(&self, cluster: Option<ClusterId>) {
        *self.joining.lock().unwrap_or_else(PoisonError::into_inner) = cluster;
    }

    pub(super) fn is_joining(&self, cluster: &ClusterId) -> bool {
        self.joining.lock().unwrap_or_else(PoisonError::into_inner).as_ref() == Some(cluster)
    }

    /// Refuses a message with a false sender, from another cluster, for another node, from a removed node, or in a
    /// version that this binary does not support.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` and `FAILED_PRECONDITION`.
    pub(super) fn check(&self, peer: Option<&ConnectionPeer>, envelope: Option<&Envelope>) -> Result<(), Status> {
        let from_node = envelope.map(|envelope| envelope.from_node);
        self.check_caller(peer, from_node.map_or(Caller::Unnamed, Caller::Member))?;
        self.check_envelope(envelope).map_err(Status::failed_precondition)
    }

    fn check_envelope(&self, envelope: Option<&Envelope>) -> Result<(), String> {
        let me = self.me();
        let envelope = envelope.ok_or("the message has no envelope")?;
        if me.cluster_id.0.is_empty() {
            return Err(format!("node `{}` does not belong to a cluster yet", me.name));
        }
        let cluster = ClusterId(envelope.cluster_id.clone());
        // The relay names the id in the cluster state.
        let is_of_member =
            || cluster == self.public_cluster_id() && self.state().nodes().contains_key(&envelope.from_node);
        if cluster != me.cluster_id && !is_of_member() {
            self.warn_if_superseded(&cluster, envelope.from_node);
            return Err(format!("meant for cluster {}, this is cluster {}", envelope.cluster_id, me.cluster_id));
        }
        if envelope.to_node != me.node_id {
            return Err(format!("meant for node {}, this is node {} (`{}`)", envelope.to_node, me.node_id, me.name));
        }
        if self.state.borrow().is_removed(envelope.from_node) {
            return Err(format!("node {} was removed from this cluster", envelope.from_node));
        }
        // Happens only if a node was downgraded while the version was raised: start, join and apply refuse all other cases.
        SUPPORTED_VERSIONS.check(envelope.version).map_err(|why| {
            static LOGGED: Once = Once::new();
            LOGGED.call_once(|| tracing::error!("the cluster's messages are refused: this binary {why}"));
            format!("node `{}` {why}", me.name)
        })
    }
}
