//! Finds out that this node is no longer a member. It was removed, or its cluster was recovered without it, which stops
//! it (docs/adr/0034). Nobody calls such a node, so each node keeps asking the other members.

use std::{sync::atomic::Ordering, time::Duration};

use futures_util::future::try_join_all;
use tokio::time::sleep;
use twinfeed_model::{connector::NodeRecord, ids::ClusterId};

use super::{error::Error, lineage, member::Member};

/// Timeout of one hello request, in milliseconds. A member that does not respond delays a start by this time.
const HELLO_TIMEOUT_MS: u64 = 500;
/// Pause between two hello requests. The members are asked in turn, so the load does not grow with the cluster.
const ASK_INTERVAL: Duration = Duration::from_secs(1);

/// The explanation in a removed node's log, probes and responses.
pub const REMOVED: &str = "it was removed from the cluster, and its data directory cannot rejoin: stop it for \
                                  good, or start it with an empty data directory to join as a new node";

impl Member {
    /// Asks all other members at once.
    ///
    /// # Errors
    /// [`Error::Refused`] when the cluster was recovered without this node, which is then stored in its identity.
    pub(super) async fn check_not_superseded(&self) -> Result<(), Error> {
        try_join_all(self.others().iter().map(|node| self.ask_for_recovery(node))).await.map(drop)
    }

    /// Repeats that check until it fails.
    pub(super) async fn until_superseded(&self) -> Error {
        let mut turn = 0;
        loop {
            sleep(ASK_INTERVAL).await;
            let others = self.others();
            turn = (turn + 1) % others.len().max(1);
            if let Some(node) = others.get(turn)
                && let Err(error) = self.ask_for_recovery(node).await
            {
                return error;
            }
        }
    }

    /// Logs a call from a node that a recovery of this cluster has left behind.
    pub(super) fn warn_if_superseded(&self, cluster: &ClusterId, node: u64) {
        if lineage::supersedes(&self.me().cluster_id, cluster) {
            let why = format!("node {node} has data from before `twinfeed recover`: stop it, and empty its data_dir");
            self.rejections.log("internal", &why);
        }
    }

    fn others(&self) -> Vec<NodeRecord> {
        let me = self.me().node_id;
        self.state().nodes().values().filter(|node| node.id != me).cloned().collect()
    }

    /// Any node at the member's address counts: a replacement usually takes it over.
    async fn ask_for_recovery(&self, node: &NodeRecord) -> Result<(), Error> {
        let Ok(hello) = self.peers.hello(&node.internal_address, HELLO_TIMEOUT_MS).await else { return Ok(()) };
        if hello.is_caller_removed && !self.is_removal_reported.swap(true, Ordering::Relaxed) {
            tracing::error!(told_by = hello.name, "raft.removed: this node takes no part, because {REMOVED}");
        }
        let theirs = ClusterId(hello.cluster_id);
        if !lineage::supersedes(&theirs, &self.me().cluster_id) {
            return Ok(());
        }
        tracing::error!(node = hello.name, address = node.internal_address, "raft.superseded");
        let identity = self.identity.clone();
        let stored = tokio::task::spawn_blocking(move || identity.mark_superseded(theirs)).await;
        stored.map_err(|e| Error::fatal(&e))??;
        self.identity.check_may_run()
    }
}
