//! When this node, as leader, last sent a heartbeat to each other node, and when that node last accepted an append; and
//! when this node, as follower, last heard from its leader.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;
use twinfeed_model::ids::NodeId;

/// Maximum number of remembered nodes. A cluster has at most 64; the rest were removed. All are forgotten when it is
/// reached, which costs one needless heartbeat each.
const NODES_MAX: usize = 128;

/// The contacts of one node; clones share them.
#[derive(Clone, Default)]
pub(super) struct Contacts {
    followers: Arc<Mutex<BTreeMap<NodeId, Contact>>>,
    leader_contact_at: Arc<Mutex<Option<Instant>>>,
}

#[derive(Default)]
struct Contact {
    sent_at: Option<Instant>,
    accepted_at: Option<Instant>,
}

impl Contacts {
    pub(super) fn note_sent(&self, node: NodeId) {
        self.lock().entry(node).or_default().sent_at = Some(Instant::now());
    }

    pub(super) fn note_accepted(&self, node: NodeId) {
        self.lock().entry(node).or_default().accepted_at = Some(Instant::now());
    }

    /// Returns whether a heartbeat was sent to the node within this time.
    pub(super) fn was_sent(&self, node: NodeId, within: Duration) -> bool {
        self.lock().get(&node).and_then(|contact| contact.sent_at).is_some_and(|at| at.elapsed() < within)
    }

    /// Returns whether the node has accepted this one as leader within this time.
    pub(super) fn has_accepted(&self, node: NodeId, within: Duration) -> bool {
        self.lock().get(&node).and_then(|contact| contact.accepted_at).is_some_and(|at| at.elapsed() < within)
    }

    pub(super) fn note_leader_contact(&self) {
        *self.leader_contact_at.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    pub(super) fn has_leader_contact(&self, within: Duration) -> bool {
        self.leader_silence() < within
    }

    /// Returns the time since this node last received a message from a leader.
    pub(super) fn leader_silence(&self) -> Duration {
        self.leader_contact_at.lock().unwrap_or_else(PoisonError::into_inner).map_or(Duration::MAX, |at| at.elapsed())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Contact>> {
        let mut contacts = self.followers.lock().unwrap_or_else(PoisonError::into_inner);
        if contacts.len() > NODES_MAX {
            contacts.clear();
        }
        contacts
    }
}
