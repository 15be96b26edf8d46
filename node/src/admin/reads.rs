//! Snapshots of the cluster, confirmed by a quorum or local, and waiting for them to change.

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, time::Instant};
use twinfeed_cluster::{
    control::State,
    health::{ClusterSnapshot, RaftPosition},
    raft::{RaftHandle, RaftStatus},
};
use twinfeed_model::report::{ClusterView, NodeReport};
use twinfeed_runtime::clock::wall_ms;

use super::{Admin, Caller, Error};

/// How long a read waits for the reports of a new leader, which usually follow within milliseconds of its election.
const VIEW_WITHIN: Duration = Duration::from_secs(1);

impl Admin {
    /// Returns a snapshot that a quorum has confirmed, or the local one if the caller asks for that.
    pub(crate) async fn read(&self, caller: &Caller) -> Result<ClusterSnapshot, Error> {
        if caller.wants_stale { Ok(self.stale_snapshot(caller)) } else { self.confirmed_snapshot().await }
    }

    /// Like [`Self::read`], but falls back to the local snapshot: status matters most when there is no leader.
    pub(crate) async fn read_status(&self, caller: &Caller) -> ClusterSnapshot {
        self.read(caller).await.unwrap_or_else(|_| self.stale_snapshot(caller))
    }

    fn stale_snapshot(&self, caller: &Caller) -> ClusterSnapshot {
        caller.note_stale();
        self.local_snapshot()
    }

    /// Returns what this node knows, which may be stale.
    pub(crate) fn local_snapshot(&self) -> ClusterSnapshot {
        let view = self.view.borrow().clone();
        snapshot(&self.raft, view, || NodeReport::of_workers(&self.streams, &self.tasks))
    }

    /// Returns a snapshot from a linearizable read.
    pub(crate) async fn confirmed_snapshot(&self) -> Result<ClusterSnapshot, Error> {
        self.raft.read().await?;
        let deadline = Instant::now() + VIEW_WITHIN;
        let mut changes = self.changes();
        loop {
            let snapshot = self.local_snapshot();
            if snapshot.has_leader_view() || !changes.next_before(deadline).await {
                return Ok(snapshot);
            }
        }
    }

    /// Like [`Self::confirmed_snapshot`], for a decision that is safe only if the other nodes' reports are known.
    pub(super) async fn snapshot_of_all_nodes(&self) -> Result<ClusterSnapshot, Error> {
        let text = "this node has no reports from the leader, so it cannot tell whether that is safe; use another node";
        let snapshot = Some(self.confirmed_snapshot().await?).filter(ClusterSnapshot::has_leader_view);
        snapshot.ok_or_else(|| Error::Unavailable { reason: "NO_REPORTS", text: text.to_owned() })
    }

    /// Returns a snapshot after a change. The change is already committed, so a stale snapshot is better than an error.
    pub(super) async fn snapshot_after_change(&self) -> ClusterSnapshot {
        self.confirmed_snapshot().await.unwrap_or_else(|_| self.local_snapshot())
    }

    /// Waits until this node's snapshot satisfies `check`. Returns `None` at the deadline.
    pub(super) async fn wait_for<T>(
        &self,
        deadline: Instant,
        check: impl Fn(&ClusterSnapshot) -> Option<T>,
    ) -> Option<T> {
        let mut changes = self.changes();
        loop {
            if let Some(found) = check(&self.local_snapshot()) {
                return Some(found);
            }
            if !changes.next_before(deadline).await {
                return None;
            }
        }
    }

    /// Starts to watch the sources of [`Self::local_snapshot`].
    pub(crate) fn changes(&self) -> SnapshotChanges {
        let mut changes =
            SnapshotChanges { state: self.raft.state(), view: self.view.clone(), raft: self.raft.status() };
        changes.mark_seen();
        changes
    }
}

/// Notifies of changes of the local snapshot.
pub(crate) struct SnapshotChanges {
    state: watch::Receiver<Arc<State>>,
    view: watch::Receiver<ClusterView>,
    raft: watch::Receiver<RaftStatus>,
}

impl SnapshotChanges {
    /// Waits for the next change. Returns false if a source has closed, because the node is stopping.
    pub(crate) async fn next(&mut self) -> bool {
        let changed = tokio::select! {
            changed = self.state.changed() => changed,
            changed = self.view.changed() => changed,
            changed = self.raft.changed() => changed,
        };
        self.mark_seen();
        changed.is_ok()
    }

    async fn next_before(&mut self, deadline: Instant) -> bool {
        Instant::now() < deadline && tokio::time::timeout_at(deadline, self.next()).await.unwrap_or(false)
    }

    fn mark_seen(&mut self) {
        self.state.mark_unchanged();
        self.view.mark_unchanged();
        self.raft.mark_unchanged();
    }
}

/// Combines this node's state and Raft status with the last view that it received, and the reports of its `workers`.
pub(crate) fn snapshot(raft: &RaftHandle, view: ClusterView, workers: impl FnOnce() -> NodeReport) -> ClusterSnapshot {
    let RaftStatus { node_id, leader, term, last_log_index, applied_index, voters, .. } =
        raft.status().borrow().clone();
    let state = raft.state().borrow().clone();
    let own = || NodeReport {
        id: node_id,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        term,
        last_log_index,
        applied_index,
        ..workers()
    };
    ClusterSnapshot::new(state, RaftPosition { node_id, leader, term, applied_index, voters }, view, own)
        .with_clocks(raft.clocks_ahead_ms())
        .with_expiries(raft.certificate_expiries(), wall_ms() / 1_000)
}
