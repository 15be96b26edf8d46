//! Runs on every node and reconciles the running writers with the roles that the cluster state assigns to the node.
//!
//! It watches the state, asks `control::reconcile` for the difference, and starts, changes and stops writers and their
//! relay sessions. It owns the running writers and publishes their reports. It never decides assignments.

mod gather;
mod history;
mod moves;
mod regrouping;
mod restart_backoff;
mod running;
mod schemas;
mod spills;
mod start;

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use twinfeed_cluster::{
    control::{self, RoleChange, RoleSpec, State},
    raft::RaftHandle,
    relay,
};
use twinfeed_model::{
    connector::Connector,
    ids::{Epoch, NodeId, WriterId},
    report::{Role, StreamReports},
};
use twinfeed_runtime::supervise::{JobError, JobHandle, Spawner};
use twinfeed_tasks::registry::Registries;
use twinfeed_wire::TrafficCounters;

pub use self::start::Settings;
use self::{
    history::History,
    moves::Moves,
    regrouping::{OwnedWriter, Regrouping},
    restart_backoff::RestartSchedule,
    running::RunningWriter,
};

/// Interval for measuring the load, and for checking for writers whose job ended unexpectedly or whose restart delay is over.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The worker of this node.
pub struct Worker {
    raft: RaftHandle,
    me: NodeId,
    settings: Settings,
    spawner: Spawner,
    registry: relay::OwnerRegistry,
    schemas: Registries,
    suspects: mpsc::Sender<NodeId>,
    reports: watch::Sender<StreamReports>,
    running: BTreeMap<WriterId, RunningWriter>,
    /// Writers that are draining. A writer with the same `transactional.id` waits until its predecessor has ended.
    /// Nothing else waits, because a drain must not delay the takeover of another stream.
    stopping: BTreeMap<WriterId, JobHandle>,
    backoff: RestartSchedule,
    history: History,
    moves: Moves,
    /// `None` if writers do not follow their load.
    regrouping: Option<Regrouping>,
    /// Traffic of the relay sessions that this node has opened.
    relayed: Arc<TrafficCounters>,
    relay_connections: relay::RelayConnections,
    /// Epoch of the last log entry stored when this process started. Roles assigned up to it belonged to an earlier
    /// process, whose memory is lost. `None` until that log has been replayed, during which the state shows outdated
    /// roles.
    epoch_at_start: Option<Epoch>,
    started_at: Instant,
}

impl Worker {
    pub fn new(
        raft: RaftHandle,
        settings: Settings,
        spawner: Spawner,
        registry: relay::OwnerRegistry,
        suspects: mpsc::Sender<NodeId>,
    ) -> Self {
        let relayed = Arc::default();
        Self {
            relay_connections: relay::RelayConnections::new(
                raft.peers().dialer().clone().counted_in(Arc::clone(&relayed)),
            ),
            me: raft.node_id(),
            schemas: Registries::new(raft.clone(), settings.dial.clone(), spawner.clone(), schemas::PATIENCE),
            raft,
            settings,
            spawner,
            registry,
            suspects,
            reports: watch::Sender::new(StreamReports::new()),
            running: BTreeMap::new(),
            stopping: BTreeMap::new(),
            backoff: RestartSchedule::default(),
            history: History::default(),
            moves: Moves::default(),
            regrouping: Some(Regrouping::default()),
            relayed,
            epoch_at_start: None,
            started_at: Instant::now(),
        }
    }

    /// Sets whether this node's writers merge and split with their load. On by default.
    #[must_use]
    pub(crate) fn rebalancing(self, is_on: bool) -> Self {
        Self { regrouping: is_on.then(Regrouping::default), ..self }
    }

    /// Returns the reports of the streams that run on this node.
    pub fn reports(&self) -> watch::Receiver<StreamReports> {
        self.reports.subscribe()
    }

    /// Returns the traffic of the relay sessions that this node has opened as a standby.
    pub fn relayed(&self) -> Arc<TrafficCounters> {
        self.relayed.clone()
    }

    /// Runs until `stop`, then drains every writer.
    ///
    /// # Errors
    /// When Raft's state or status channel closes.
    pub async fn run(mut self, stop: CancellationToken) -> Result<(), JobError> {
        let mut state = self.raft.state();
        let mut status = self.raft.status();
        let mut check = tokio::time::interval(CHECK_INTERVAL);
        let mut is_check_due = false;
        loop {
            let before = state.borrow_and_update().clone();
            if let Some(followed) = self.reconcile().await.filter(|_| std::mem::take(&mut is_check_due)) {
                self.regroup(&followed).await;
            }
            tokio::select! {
                () = stop.cancelled() => break,
                changed = state.changed() => {
                    changed?;
                    stop.run_until_cancelled(gather::creations(&mut state, before)).await;
                }
                changed = status.changed(), if self.epoch_at_start.is_none() => changed?,
                writer = drained(&self.stopping) => drop(self.stopping.remove(&writer)),
                () = self.moves.drive() => {}
                _ = check.tick() => {
                    is_check_due = true;
                    self.restart_ended().await;
                    // During log replay, the state lacks some connectors that exist.
                    if self.epoch_at_start.is_some() {
                        spills::sweep(&self.settings.spills, &state.borrow());
                    }
                }
            }
        }
        for writer in self.running.keys().cloned().collect::<Vec<_>>() {
            self.stop(&writer);
        }
        for job in self.stopping.values() {
            job.ended().await;
        }
        self.settings.spills.sync().await;
        Ok(())
    }

    /// Returns the state that the writers now follow.
    async fn reconcile(&mut self) -> Option<Arc<State>> {
        if !self.raft.has_replayed_log() {
            return None;
        }
        // The log may have become shorter since the start.
        let log_index = self.raft.log_index_at_start().min(self.raft.status().borrow().applied_index);
        let state = self.raft.state().borrow().clone();
        self.history.note(&state, *self.epoch_at_start.get_or_insert(state.epoch_at(log_index)));
        self.split_off_moved(&state).await;
        let specs: BTreeMap<WriterId, RoleSpec> =
            self.running.iter().map(|(id, running)| (id.clone(), running.spec.clone())).collect();
        for change in control::diff(&state, self.me, &specs) {
            match change {
                RoleChange::Stop { writer, .. } => self.stop(&writer),
                RoleChange::Start { writer, .. } => self.start(&writer).await,
                RoleChange::Change { writer, to, .. } => self.change(&writer, to).await,
            }
        }
        for running in self.running.values() {
            running.set_cluster_version(state.cluster_version());
            running.announce_resubscriptions(&self.history).await;
        }
        self.moves.reconcile(&state, &self.running, &self.raft, &self.settings).await;
        self.publish();
        Some(state)
    }

    /// Begins to merge or split writers, if their load calls for that.
    async fn regroup(&mut self, state: &State) {
        let now_ms = self.now_ms();
        let Some(regrouping) = &mut self.regrouping else { return };
        let owned = self.running.iter().filter(|(_, running)| running.spec.role == Role::Owner).map(|(id, running)| {
            let reports = running.reports().map(|(name, report)| (name, report.borrow().clone())).collect();
            OwnedWriter { id, spec: &running.spec, reports }
        });
        if let Some(step) = regrouping.next(state, &owned.collect::<Vec<_>>(), now_ms) {
            self.moves.regroup(step, state, &self.running, &self.raft).await;
        }
    }

    /// Gives each stream whose connector has moved to another writer to that writer, in the role that it has here.
    async fn split_off_moved(&mut self, state: &State) {
        let mut moved = Vec::new();
        for (from, running) in &self.running {
            for (name, stream) in &running.spec.streams {
                // A connector that was created since is another one with the same name.
                let now = state.connectors().get(name).filter(|now| now.writer != *from && now.created <= stream.since);
                moved.extend(now.map(|connector| (from.clone(), connector)));
            }
        }
        for (from, connector) in moved {
            self.move_stream(state, &from, connector).await;
        }
    }

    async fn move_stream(&mut self, state: &State, from: &WriterId, connector: &Connector) {
        let to = &connector.writer;
        let options = start::writer(&self.settings, &self.raft, &self.spawner, state, to).await.ok();
        let target = self.running.get(to).map(|target| target.spec.clone());
        // The roles differ only on a node that has missed a takeover. Its stream is stopped and started like any other.
        let has_same_role = |source: &&mut RunningWriter| target.as_ref().is_none_or(|it| it.role == source.spec.role);
        let Some(source) = self.running.get_mut(from).filter(has_same_role) else { return };
        let (role, epoch) = (source.spec.role, source.spec.epoch);
        let assignment = state.writers().get(to).and_then(|writer| writer.assignment.as_ref());
        match source.split_off(connector, options, assignment.map_or(epoch, |it| it.epoch)).await {
            Ok(moved) => {
                if role == Role::Owner {
                    (self.settings.emit)(moves::event(&self.settings.node, state, connector, epoch));
                }
                if let Some(target) = self.running.get_mut(to) {
                    return target.absorb(moved).await;
                }
                self.running.insert(to.clone(), RunningWriter::start_moved(moved, &self.spawner));
                self.connect(to);
            }
            // It no longer knows what it has written in this epoch.
            Err(spec) if role == Role::Owner => {
                self.stop(to);
                let spilled_bytes = spills::bytes(&self.settings.spills, state);
                self.running
                    .insert(to.clone(), RunningWriter::waiting_for_epoch(target.unwrap_or(spec), spilled_bytes));
            }
            Err(_) => {}
        }
    }

    /// Starts a writer in its current role. If its predecessor is still draining, a later reconciliation starts it.
    async fn start(&mut self, writer: &WriterId) {
        if self.stopping.contains_key(writer) {
            return;
        }
        let state = self.raft.state().borrow().clone();
        let Some(spec) = control::role(&state, self.me, writer) else { return };
        let running = if self.is_owner_from_earlier_process(&spec) {
            RunningWriter::waiting_for_epoch(spec, spills::bytes(&self.settings.spills, &state))
        } else if self.backoff.is_backing_off(writer, self.now_ms()) {
            RunningWriter::backing_off(spec)
        } else {
            match start::writer(&self.settings, &self.raft, &self.spawner, &state, writer).await {
                Ok(options) => {
                    let make = start::streams(&self.settings, &state, &spec, &self.history);
                    let make = schemas::connected(&self.schemas, &state, make);
                    let running = RunningWriter::start(options, spec.clone(), make, &self.spawner);
                    running.set_cluster_version(state.cluster_version());
                    running.resume_all(&self.history).await;
                    running
                }
                Err(why) => RunningWriter::failed(writer, spec, &why),
            }
        };
        self.running.insert(writer.clone(), running);
        self.connect(writer);
    }

    /// Returns whether this is an owner role that was assigned to an earlier process of this node.
    fn is_owner_from_earlier_process(&self, spec: &RoleSpec) -> bool {
        spec.role == Role::Owner && self.epoch_at_start.is_none_or(|epoch| spec.epoch <= epoch)
    }

    async fn change(&mut self, writer: &WriterId, spec: RoleSpec) {
        let has_forgotten = self.is_owner_from_earlier_process(&spec);
        let Some(running) = self.running.get_mut(writer) else { return };
        let state = self.raft.state().borrow().clone();
        if running.awaits_epoch(&spec) {
            *running = RunningWriter::waiting_for_epoch(spec, spills::bytes(&self.settings.spills, &state));
            return;
        }
        let session = |spec: &RoleSpec| (spec.role, spec.epoch, spec.peer, spec.reserve);
        let is_other_session = session(&running.spec) != session(&spec);
        let changes = !has_forgotten && {
            let make = start::streams(&self.settings, &state, &spec, &self.history);
            let make = schemas::connected(&self.schemas, &state, make);
            running.change(spec.clone(), make, &self.history).await
        };
        if !changes {
            self.stop(writer);
            return self.start(writer).await;
        }
        // Only a dedicated writer has its own Kafka properties, and they may have changed with its configuration.
        match start::kafka(&self.settings, &state, writer).await {
            Ok(kafka) => running.set_kafka_options(kafka).await,
            Err(why) => tracing::error!(%writer, %why, "worker.not_taken_up"),
        }
        if is_other_session {
            self.connect(writer);
        }
    }

    /// Sets up the writer's relay: an owner registers to accept its standby, and a standby dials its owner.
    fn connect(&mut self, writer: &WriterId) {
        let state = self.raft.state().borrow().clone();
        let Some(running) = self.running.get_mut(writer) else { return };
        let Some(offers) = running.offers() else {
            self.registry.remove(writer);
            return;
        };
        running.disconnect();
        match (running.spec.role, running.spec.peer) {
            (Role::Owner, standby) => {
                let epoch = running.spec.epoch;
                let reserve = running.spec.reserve;
                self.registry.put(writer.clone(), relay::OwnedWriter { epoch, standby, reserve, offers });
            }
            (Role::Standby, owner) => {
                self.registry.remove(writer);
                let Some(owner) = owner.and_then(|id| state.nodes().get(&id)) else { return };
                let target = relay::RelayTarget {
                    links: self.relay_connections.clone(),
                    cluster: state.cluster_id().clone(),
                    version: state.cluster_version(),
                    me: self.me,
                    owner: owner.id,
                    owner_address: owner.internal_address.clone(),
                    writer: writer.clone(),
                    epoch: running.spec.epoch,
                    is_reserve: running.spec.reserve.is_some(),
                    message_bytes_max: self.settings.message_bytes_max,
                };
                let suspects = self.suspects.clone();
                // If the channel is full, enough suspicions are already queued.
                let lost = move |node| {
                    let _ = suspects.try_send(node);
                };
                running.dial(&self.spawner, target, offers, lost);
            }
        }
    }

    fn stop(&mut self, writer: &WriterId) {
        self.registry.remove(writer);
        if let Some(draining) = self.running.remove(writer).and_then(RunningWriter::stop) {
            self.stopping.insert(writer.clone(), draining);
        }
    }

    /// Restarts writers whose job ended unexpectedly (a panic), after a growing delay. An owner reports at once that
    /// it has lost its state, so that its standby can take over, and it restarts only under a new epoch.
    async fn restart_ended(&mut self) {
        let now_ms = self.now_ms();
        let state = self.raft.state().borrow().clone();
        let ended = self.running.iter().filter(|(_, running)| running.has_ended());
        for (writer, spec) in ended.map(|(id, running)| (id.clone(), running.spec.clone())).collect::<Vec<_>>() {
            let pause_ms = self.backoff.ended(&writer, now_ms);
            tracing::error!(%writer, epoch = %spec.epoch, role = ?spec.role, pause_ms, "worker.writer_ended");
            self.stop(&writer);
            // There is nothing left to drain.
            self.stopping.remove(&writer);
            let idle = match spec.role {
                Role::Owner => RunningWriter::waiting_for_epoch(spec, spills::bytes(&self.settings.spills, &state)),
                Role::Standby => RunningWriter::backing_off(spec),
            };
            self.running.insert(writer, idle);
        }
        let rested = self
            .running
            .iter()
            .filter(|(id, running)| running.is_backing_off() && !self.backoff.is_backing_off(id, now_ms));
        for writer in rested.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.stop(&writer);
            self.start(&writer).await;
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started_at.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn publish(&self) {
        let reports: StreamReports = self.running.values().flat_map(RunningWriter::reports).collect();
        if !reports.is_empty() || !self.reports.borrow().is_empty() {
            self.reports.send_replace(reports);
        }
    }
}

/// Waits for a drain to end. Never returns if there is none.
async fn drained(stopping: &BTreeMap<WriterId, JobHandle>) -> WriterId {
    match stopping.iter().find(|(_, job)| job.is_ended()).or_else(|| stopping.iter().next()) {
        Some((writer, job)) => {
            job.ended().await;
            writer.clone()
        }
        None => std::future::pending().await,
    }
}

#[cfg(test)]
#[path = "worker_test.rs"]
mod tests;
