//! Graceful departure of a node: it announces that it is leaving, waits for its writers to move, and then waits until
//! their new owners deliver. Raft must keep running until then: a new owner confirms its assignment with the leader
//! before it writes, so a leader that left first would make it wait for an election.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};
use twinfeed_model::{
    connector::TargetState,
    ids::{NodeId, WriterId},
    report::{ClusterView, Role},
};

use crate::control::{self, State};

/// Timeout for the whole departure. Writers that have not moved by then are taken over once the node is gone.
const LEAVE_MAX: Duration = Duration::from_secs(10);
/// Timeout for new owners to deliver. Waiting longer would not help one that cannot reach Kafka.
const DELIVERED_WITHIN: Duration = Duration::from_secs(3);

/// The handles that a node needs to leave.
pub struct Leaving {
    pub me: NodeId,
    /// Sets the leaving flag, which `PresenceClient` reports to the leader.
    pub say: watch::Sender<bool>,
    pub state: watch::Receiver<Arc<State>>,
    pub view: watch::Receiver<ClusterView>,
}

impl Leaving {
    /// Returns once the other nodes no longer need this one, or a timeout expires.
    pub async fn leave(mut self) {
        let deadline = Instant::now() + LEAVE_MAX;
        let owned = owned(&self.state.borrow(), self.me);
        self.say.send_replace(true);
        let me = self.me;
        let state = &self.state;
        let has_movable_task =
            || state.borrow().running_tasks().any(|it| it.node() == Some(me) && it.set.node.is_none());
        let moved = self.view.wait_for(|view| is_last_node_up(view, me) || (is_idle(view, me) && !has_movable_task()));
        if timeout_at(deadline, moved).await.is_err() {
            tracing::warn!(
                "node.left_with_writers: writers did not move in time and are taken over once this node is gone"
            );
            return;
        }
        let delivered = self.view.wait_for(|view| {
            is_last_node_up(view, me) || owned.iter().all(|writer| is_settled(view, &state.borrow(), me, writer))
        });
        if timeout_at(deadline.min(Instant::now() + DELIVERED_WITHIN), delivered).await.is_err() {
            tracing::warn!(
                "node.left_early: not every new owner is delivering yet; check the status of the connectors"
            );
        }
    }
}

/// Returns the writers that run here as owner. A paused writer keeps its assignment but runs nowhere.
fn owned(state: &State, me: NodeId) -> Vec<WriterId> {
    let is_mine = |id: &&WriterId| control::role(state, me, id).is_some_and(|spec| spec.role == Role::Owner);
    state.writers().keys().filter(is_mine).cloned().collect()
}

/// Returns whether no other node is up to take the writers.
fn is_last_node_up(view: &ClusterView, me: NodeId) -> bool {
    !view.nodes.iter().any(|(id, node)| *id != me && node.up)
}

fn is_idle(view: &ClusterView, me: NodeId) -> bool {
    view.nodes.get(&me).is_none_or(|node| node.report.streams.is_empty())
}

/// Returns whether a writer no longer needs this node.
fn is_settled(view: &ClusterView, state: &State, me: NodeId, id: &WriterId) -> bool {
    // Deleted or stopped meanwhile.
    let Some(writer) = state.writers().get(id) else { return true };
    let Some(assignment) = writer.assignment.as_ref() else { return true };
    let Some(owner) = view.nodes.get(&assignment.owner) else { return false };
    let mut running = writer.connectors.iter().filter_map(|name| state.connectors().get(name));
    assignment.owner != me
        && running.all(|connector| {
            let report = owner.report.streams.get(&connector.name);
            connector.target != TargetState::Running
                || report.is_some_and(|report| {
                    report.is_of(Role::Owner, connector.epoch(assignment))
                        && (report.delivering || report.failed.is_some())
                })
        })
}

#[cfg(test)]
#[path = "leave_test.rs"]
mod tests;
