//! The coordinator actor: receives reports, tracks liveness and, while its node is the leader, proposes the
//! assignments that placement computes.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use tokio::sync::{mpsc, watch};
use twinfeed_model::{
    command::{Command, Outcome, Proposal},
    connector::{Assignment, Writer},
    event::Event,
    ids::{Epoch, NodeId, WriterId},
    report::{ClusterView, NodeReport},
};
use twinfeed_runtime::{
    clock::wall_ms,
    supervise::{JobKind, Spawner},
};

use super::{
    Emit,
    backlog::{self, BacklogInputs, Backlogs},
    balance::{self, Balance},
    changes::{ViewChange, ViewDeltaEncoder},
    damping::Damping,
    facts::{self, Reports},
    failure_detector::FailureDetector,
    handover::{HandoverInputs, HandoverStep, Handovers, MoveNecessity},
    idle::IdleStreams,
    report_timeout::StandbyReportTimeout,
    rolling_update::{DueUpdate, RollingUpdates},
    rounds::Rounds,
    slow_kafka::SlowKafka,
    stagger::Stagger,
};
use crate::{
    control::{self, Liveness, NodeFacts, Placement, SecondStandbyChange, State, WriterFacts},
    raft::{ProbeResult, RaftHandle},
};

/// A node without news reports this many times within `cluster.dead_after`.
const REPORTS_PER_SILENCE: u64 = 6;
/// Timeout for a probe.
const PROBE_MS_MAX: u64 = 200;
/// Maximum concurrent proposals: one node's writers. Each is a write to the leader's disk, which delays heartbeats.
const PROPOSALS_MAX: usize = 8;
/// The leader reports to itself through its advertised address, like any other node.
const LEADER_NOT_REPORTING: &str =
    "is the leader but receives no reports from itself; check its load, its advertised address and its certificate";
const INBOX_MAX: usize = 1_024;

/// An input of the coordinator, other than deadlines and Raft changes.
#[derive(Debug)]
pub(super) enum CoordinatorInput {
    Report { stream: u64, report: Arc<NodeReport>, suspects: Vec<NodeId> },
    StreamEnded { stream: u64, node: NodeId },
    Probed { node: NodeId, probed: ProbeResult },
}

/// A handle to the coordinator, cheap to clone.
#[derive(Debug, Clone)]
pub struct CoordinatorHandle {
    inbox: mpsc::Sender<CoordinatorInput>,
    view: watch::Receiver<ClusterView>,
    is_leader: watch::Receiver<bool>,
    /// How long a node without news may wait between two reports.
    pub(super) report_pause_ms: u64,
}

impl CoordinatorHandle {
    pub(super) async fn send(&self, received: CoordinatorInput) {
        // The actor lives as long as the node, and at shutdown the message is not needed.
        let _ = self.inbox.send(received).await;
    }

    pub(super) fn leads(&self) -> bool {
        *self.is_leader.borrow()
    }

    pub(super) fn view_delta(&self, reported: &mut ViewDeltaEncoder) -> ViewChange {
        reported.next_delta(&self.view.borrow())
    }
}

/// The actor.
pub struct Coordinator {
    raft: RaftHandle,
    spawner: Spawner,
    name: String,
    own_inbox: mpsc::Sender<CoordinatorInput>,
    inbox: mpsc::Receiver<CoordinatorInput>,
    view: watch::Sender<ClusterView>,
    is_leader: watch::Sender<bool>,
    announced_term: Option<u64>,
    emit: Emit,
    failure_detector: FailureDetector,
    rounds: Rounds,
    damping: Damping,
    rolling_updates: RollingUpdates,
    balance: Balance,
    handovers: Handovers,
    idle: IdleStreams,
    slow_kafka: SlowKafka,
    timeout: StandbyReportTimeout,
    stagger: Stagger,
    backlogs: Backlogs,
    /// The cluster view that this node receives from the current leader.
    followed: watch::Receiver<ClusterView>,
    reports: Reports,
    was_up: BTreeMap<NodeId, bool>,
    started_at: Instant,
}

/// Creates a coordinator and its handle.
pub fn coordinator(
    (raft, followed): (RaftHandle, watch::Receiver<ClusterView>),
    name: String,
    dead_after: Duration,
    spawner: Spawner,
    emit: Emit,
) -> (CoordinatorHandle, Coordinator) {
    let (own_inbox, inbox) = mpsc::channel(INBOX_MAX);
    let view = watch::Sender::new(ClusterView::default());
    let is_leader = watch::Sender::new(false);
    let handle = CoordinatorHandle {
        inbox: own_inbox.clone(),
        view: view.subscribe(),
        is_leader: is_leader.subscribe(),
        report_pause_ms: dead_after.as_millis() as u64 / REPORTS_PER_SILENCE,
    };
    let coordinator = Coordinator {
        raft,
        spawner,
        name,
        own_inbox,
        inbox,
        view,
        is_leader,
        announced_term: None,
        emit,
        failure_detector: FailureDetector::new(dead_after.as_millis() as u64),
        rounds: Rounds::default(),
        damping: Damping::default(),
        rolling_updates: RollingUpdates::default(),
        balance: Balance::default(),
        handovers: Handovers::default(),
        idle: IdleStreams::default(),
        slow_kafka: SlowKafka::default(),
        timeout: StandbyReportTimeout::default(),
        stagger: Stagger::default(),
        backlogs: Backlogs::default(),
        followed,
        reports: Reports::new(),
        was_up: BTreeMap::new(),
        started_at: Instant::now(),
    };
    (handle, coordinator)
}

impl Coordinator {
    /// Sets whether writers are moved for balance while this node is the leader. On by default.
    #[must_use]
    pub fn rebalancing(self, is_on: bool) -> Self {
        Self { balance: Balance::new(is_on), ..self }
    }

    /// Runs until it is dropped.
    pub async fn run(mut self) {
        let mut status = self.raft.status();
        let mut state = self.raft.state();
        // It may have become the leader before this job started.
        status.mark_changed();
        loop {
            let due_ms = self.failure_detector.next_timeout_ms().min(self.rounds.wake_at_ms());
            let due_at = self.started_at + Duration::from_millis(due_ms);
            let is_leader = *self.is_leader.borrow();
            tokio::select! {
                Some(received) = self.inbox.recv() => self.handle_input(received),
                () = tokio::time::sleep_until(due_at.into()), if is_leader => {}
                _ = status.changed() => {}
                _ = state.changed() => self.rounds.want(),
            }
            while let Ok(received) = self.inbox.try_recv() {
                self.handle_input(received);
            }
            self.follow_leadership();
            if !*self.is_leader.borrow() {
                continue;
            }
            let liveness = self.member_liveness();
            let began_ms = self.now_ms();
            if self.rounds.begins(liveness, began_ms) {
                self.decide().await;
                self.rounds.ended(began_ms, self.now_ms());
            }
        }
    }

    /// Returns the current liveness of every member.
    fn member_liveness(&mut self) -> Vec<(NodeId, Liveness)> {
        let now_ms = self.now_ms();
        let members: Vec<NodeId> = self.raft.state().borrow().nodes().keys().copied().collect();
        self.failure_detector.members(&members, now_ms);
        self.failure_detector.tick(now_ms);
        self.reports.retain(|id, _| members.contains(id));
        members.into_iter().map(|id| (id, self.failure_detector.liveness(id, now_ms))).collect()
    }

    fn now_ms(&self) -> u64 {
        self.started_at.elapsed().as_millis() as u64
    }

    fn follow_leadership(&mut self) {
        let (is_leader, is_followed, term) = {
            let status = self.raft.status();
            let status = status.borrow();
            (status.is_leader, status.leader == Some(status.node_id), status.term)
        };
        // Raft lets a restarted leader continue as leader until it learns of its successor.
        if is_followed && self.announced_term.replace(term) != Some(term) {
            self.event("raft.leader", format!("{} is the leader in term {term}", self.name));
        }
        if is_leader == *self.is_leader.borrow() {
            return;
        }
        if is_leader {
            let members: Vec<NodeId> = self.raft.state().borrow().nodes().keys().copied().collect();
            self.reports.clear();
            self.rounds.want();
            self.damping.clear();
            self.rolling_updates.clear();
            self.balance.clear();
            (self.handovers, self.idle) = Default::default();
            self.timeout.clear();
            self.backlogs = Backlogs::inherit(self.followed.borrow().clone());
            for node in self.failure_detector.lead(members, self.now_ms()) {
                self.probe(node);
            }
        }
        self.is_leader.send_replace(is_leader);
    }

    fn handle_input(&mut self, received: CoordinatorInput) {
        let now_ms = self.now_ms();
        match received {
            CoordinatorInput::Report { stream, report, suspects } => {
                for suspect in suspects {
                    if self.failure_detector.suspected(suspect) {
                        self.probe(suspect);
                    }
                }
                self.failure_detector.record_report(report.id, stream, now_ms);
                // An unchanged report is the same `Arc`: see `ReportChange::apply_shared`.
                let before = self.reports.insert(report.id, Arc::clone(&report));
                if !before.is_some_and(|before| Arc::ptr_eq(&before, &report)) {
                    self.rounds.want();
                }
            }
            CoordinatorInput::StreamEnded { stream, node } => {
                if self.failure_detector.stream_ended(node, stream) {
                    self.probe(node);
                }
            }
            CoordinatorInput::Probed { node, probed } => self.failure_detector.probed(node, probed),
        }
    }

    fn probe(&self, node: NodeId) {
        let address = self.raft.state().borrow().nodes().get(&node).map(|n| n.internal_address.clone());
        let Some(address) = address else { return };
        let peers = self.raft.peers();
        let own_inbox = self.own_inbox.clone();
        self.spawner.spawn(JobKind::Probe, format!("probe of node {node}"), |_| async move {
            let probed = peers.probe(node, &address, PROBE_MS_MAX).await;
            own_inbox.send(CoordinatorInput::Probed { node, probed }).await?;
            Ok(())
        });
    }

    /// Compares the desired placement with the assignments, and proposes the differences.
    async fn decide(&mut self) {
        let now_ms = self.now_ms();
        let state = self.raft.state().borrow().clone();
        self.publish(&state, now_ms);
        let nodes =
            facts::nodes(&state, &self.reports, self.raft.node_id(), |id| self.failure_detector.liveness(id, now_ms));
        let mut writers = facts::writers(&state, &self.reports, |writer| self.damping.holds(writer, now_ms));
        self.timeout.mark_timed_out(&mut writers, now_ms);
        self.idle.hold_back_moves(&state, &self.reports, &mut writers, now_ms);
        self.slow_kafka.observe(&state, &self.reports, |id| self.failure_detector.is_up(id, now_ms), now_ms);
        self.slow_kafka.hold_writers(&state, &self.reports, &mut writers);
        self.await_backlogs(&state, &mut writers, now_ms);
        let is_calm = self.balance.is_calm(&nodes, &writers, now_ms) && self.damping.is_calm(now_ms);
        self.handovers.begin_round();
        let is_placed = !self.place(&state, &nodes, &writers, now_ms).await;
        // After the streams, whose messages cannot wait.
        for together in control::place_tasks(&state, &nodes, is_calm && self.balance.is_on()).chunks(PROPOSALS_MAX) {
            join_all(together.iter().map(|command| self.propose(command.clone()))).await;
            self.rounds.want();
        }
        let mut is_settled = is_placed;
        let restarted = facts::restarted_owners(&state, &self.reports, |id| self.failure_detector.liveness(id, now_ms));
        for (writer, epoch) in restarted {
            is_settled = false;
            self.renew(&writer, epoch, now_ms).await;
        }
        for DueUpdate { connector, revision, restart_both } in self.rolling_updates.due(&state, &self.reports, now_ms) {
            is_settled = false;
            let (kind, text) = if restart_both {
                (
                    "changeover.forced",
                    "both subscriptions restart at once: the owner had failed, or no standby could be aligned with it",
                )
            } else {
                (
                    "changeover.taken",
                    "the standby has restarted and the owner's subscription restarts now; the standby's subscription carries the stream",
                )
            };
            if self.propose(Command::TakeUp { name: connector.clone(), revision, anew: restart_both }).await {
                self.event_of(&connector, kind, text.to_owned());
            }
        }
        if !is_settled {
            self.rounds.want();
        }
        self.even_out(&state, &nodes, &writers, is_settled && is_calm && self.handovers.is_empty()).await;
        if is_placed {
            let reserves = control::second_standby_changes(&nodes, &writers).into_iter();
            for reserve in reserves.filter(|reserve| !self.handovers.involves(&reserve.writer)) {
                self.propose(reserve_command(reserve)).await;
            }
        }
    }

    /// Proposes the next step for each writer whose placement differs. Returns whether there is any.
    async fn place(&mut self, state: &State, nodes: &[NodeFacts], writers: &[WriterFacts], now_ms: u64) -> bool {
        let cluster = HandoverInputs { state, reports: &self.reports, nodes, now_ms };
        let mut changes = Vec::new();
        let mut reserves = Vec::new();
        for (to, facts) in owners_first(control::solve(nodes, writers), writers) {
            let Some(writer) = state.writers().get(&to.writer).filter(|w| differs(w, to.owner, to.standby)) else {
                continue;
            };
            match self.handovers.step(&cluster, facts, to, MoveNecessity::Required) {
                HandoverStep::Assign(to) => changes.push((facts, to.owner, assign(writer, to))),
                HandoverStep::Reserve(reserve) => reserves.push(reserve_command(reserve)),
                HandoverStep::Wait | HandoverStep::Abandon => {}
            }
        }
        self.stagger.plan(nodes, changes.iter().map(|(facts, ..)| *facts), now_ms);
        let due: Vec<_> = changes.iter().filter(|(facts, ..)| self.stagger.is_due(&facts.id, now_ms)).collect();
        for together in due.chunks(PROPOSALS_MAX) {
            let done = join_all(together.iter().map(|(.., command)| self.propose(command.clone()))).await;
            for ((facts, owner, _), _) in together.iter().zip(done).filter(|(_, is_done)| *is_done) {
                self.report_move(facts, *owner, now_ms);
            }
        }
        for together in reserves.chunks(PROPOSALS_MAX) {
            join_all(together.iter().map(|command| self.propose(command.clone()))).await;
        }
        !changes.is_empty() || !reserves.is_empty()
    }

    fn await_backlogs(&mut self, state: &State, writers: &mut [WriterFacts], now_ms: u64) {
        let inputs = BacklogInputs { state, reports: &self.reports, now_ms };
        let begun = self.backlogs.mark_waiting(inputs, writers, |id| self.failure_detector.is_up(id, now_ms));
        for connector in begun.iter().filter_map(|writer| state.writers().get(writer)?.connectors.first()) {
            let text = format!(
                "the owner is down and may have messages on disk that no other node has; waiting up to {} s for it: restart that node",
                backlog::WAIT_MS_MAX / 1_000
            );
            self.event_of(connector, "owner.awaited", text);
        }
    }

    /// Takes the next step of a balancing move, if one is due.
    async fn even_out(&mut self, state: &State, nodes: &[NodeFacts], writers: &[WriterFacts], may_move: bool) {
        let now_ms = self.now_ms();
        let Some(to) = self.balance.next(nodes, writers, may_move, now_ms) else { return };
        let facts = writers.iter().find(|facts| facts.id == to.writer);
        let Some((writer, facts)) = state.writers().get(&to.writer).zip(facts) else { return };
        let name = |id| state.nodes().get(&id).map_or_else(|| format!("node {id}"), |node| node.name.clone());
        let reason = balance::reason(&to, writers, self.raft.node_id(), name);
        let cluster = HandoverInputs { state, reports: &self.reports, nodes, now_ms };
        match self.handovers.step(&cluster, facts, to, MoveNecessity::Optional) {
            HandoverStep::Assign(to) => {
                let is_done = self.propose(assign(writer, to)).await;
                self.balance.assigned(self.now_ms());
                if let Some((connector, reason)) = writer.connectors.first().zip(reason).filter(|_| is_done) {
                    self.event_of(connector, "writer.moved", reason);
                }
            }
            HandoverStep::Reserve(reserve) => {
                self.propose(reserve_command(reserve)).await;
            }
            HandoverStep::Wait => {}
            HandoverStep::Abandon => {
                tracing::info!(writer = %facts.id, "coordinator.move_postponed");
                self.balance.postpone(&facts.id, now_ms);
            }
        }
    }

    /// Proposes a new epoch if the assignment is unchanged and the owner is up. Returns whether it was applied.
    async fn renew(&self, writer: &WriterId, expected_epoch: Epoch, now_ms: u64) -> bool {
        let is_up = |now: &Assignment| now.epoch == expected_epoch && self.failure_detector.is_up(now.owner, now_ms);
        let now = self.raft.state().borrow().writers().get(writer).and_then(|w| w.assignment.clone());
        now.as_ref().is_some_and(is_up)
            && self.propose(Command::NewEpoch { writer: writer.clone(), expected_epoch }).await
    }

    /// Emits an event when a writer is moved off a live but stalled owner, and counts the move for damping.
    fn report_move(&mut self, facts: &WriterFacts, to: Option<NodeId>, now_ms: u64) {
        let Some(from) = facts.assignment.as_ref().map(|a| a.owner).filter(|from| Some(*from) != to) else { return };
        let Some(report) = self.reports.get(&from).filter(|_| self.failure_detector.is_up(from, now_ms)) else {
            return;
        };
        let state = self.raft.state().borrow().clone();
        let Some(writer) = state.writers().get(&facts.id) else { return };
        let streams = writer.connectors.iter().filter_map(|name| Some((name, report.streams.get(name)?.stalled_ms)));
        let Some((connector, stalled_ms)) = streams.max_by_key(|(_, stalled_ms)| *stalled_ms) else { return };
        if facts.owner_delivers == Some(false) && stalled_ms > 0 {
            let text = format!("{} wrote nothing for {stalled_ms} ms, though its standby reaches Kafka", report.name);
            self.event_of(connector, "owner.replaced", text);
            self.damping.moved(&facts.id, now_ms);
        }
    }

    /// Proposes a command. Returns whether it was applied.
    async fn propose(&self, command: Command) -> bool {
        let text = format!("{command:?}");
        let proposal = Proposal { request_id: String::new(), asked: 0, proposed_at_ms: wall_ms(), command };
        match self.raft.propose_as_leader(proposal).await {
            Ok(Outcome::Done { revision }) => {
                tracing::info!(revision, command = %text, "coordinator.assigned");
                return true;
            }
            // Another change came first; the next round sees it.
            Ok(outcome) => tracing::debug!(?outcome, command = %text, "coordinator.refused"),
            Err(error) => tracing::warn!(%error, command = %text, "coordinator.unproposed"),
        }
        false
    }

    fn publish(&mut self, state: &Arc<State>, now_ms: u64) {
        for (id, record) in state.nodes() {
            let up = self.failure_detector.is_up(*id, now_ms);
            if self.was_up.insert(*id, up).is_some_and(|was| was != up) {
                let (kind, text) = match (up, *id == self.raft.node_id()) {
                    (true, _) => ("node.up", "is reporting again"),
                    (false, false) => ("node.down", "is not responding"),
                    (false, true) => ("node.down", LEADER_NOT_REPORTING),
                };
                self.event(kind, format!("node {} {text}", record.name));
            }
        }
        let leader = self.raft.status().borrow().node_id;
        let reports = &self.reports;
        let failure_detector = &self.failure_detector;
        self.view.send_modify(|view| {
            view.leader = leader;
            view.nodes.retain(|id, _| state.nodes().contains_key(id));
            for (id, record) in state.nodes() {
                let node = view.nodes.entry(*id).or_default();
                let empty_report = || NodeReport { id: *id, name: record.name.clone(), ..NodeReport::default() };
                node.report = reports.get(id).cloned().unwrap_or_else(|| empty_report().into());
                node.up = failure_detector.is_up(*id, now_ms);
                node.last_contact_ms = failure_detector.silent_ms(*id, now_ms);
            }
        });
    }

    fn event(&self, kind: &str, message: String) {
        self.event_of("", kind, message);
    }

    fn event_of(&self, connector: &str, kind: &str, message: String) {
        (self.emit)(Event {
            at_ms: wall_ms(),
            kind: kind.to_owned(),
            node: self.name.clone(),
            connector: connector.to_owned(),
            epoch: 0,
            message,
            attributes: BTreeMap::new(),
        });
    }
}

/// Sorts changes of owner first. Each assignment is a log entry, and a stream that needs a new owner is usually
/// silent until its entry is written. A new standby can wait.
fn owners_first(placements: Vec<Placement>, writers: &[WriterFacts]) -> Vec<(Placement, &WriterFacts)> {
    let mut placed: Vec<_> = placements.into_iter().zip(writers).collect();
    placed.sort_by_key(|(placement, facts)| facts.assignment.as_ref().map(|now| now.owner) == placement.owner);
    placed
}

fn assign(writer: &Writer, Placement { writer: id, owner, standby }: Placement) -> Command {
    let now = writer.assignment.as_ref();
    let expected_epoch = now.map(|now| now.epoch).unwrap_or_default();
    let expected_standby = now.and_then(|now| now.standby);
    Command::Assign { writer: id, expected_epoch, expected_standby, owner, standby }
}

fn reserve_command(SecondStandbyChange { writer, epoch, node }: SecondStandbyChange) -> Command {
    Command::Reserve { writer, expected_epoch: epoch, node }
}

fn differs(writer: &Writer, owner: Option<NodeId>, standby: Option<NodeId>) -> bool {
    writer.assignment.as_ref().map(|a| a.owner) != owner
        || writer.assignment.as_ref().and_then(|a| a.standby) != standby
}

#[cfg(test)]
mod tests {
    use super::{super::facts::tests::fixture, *};

    #[test]
    fn a_new_owner_is_assigned_before_a_standby_is_replaced() {
        let (state, reports) = fixture(|_, _| {});
        let one = facts::writers(&state, &reports, |_| false).remove(0);
        let named = |name: &str| WriterFacts { id: WriterId(name.to_owned()), ..one.clone() };
        let writers = [named("a"), named("b"), named("c")];
        let now = one.assignment.as_ref().expect("it has an owner").owner;
        let placed = writers.iter().zip([now, now + 1, now]);
        let placed = placed.map(|(w, owner)| Placement { writer: w.id.clone(), owner: Some(owner), standby: None });
        let order = owners_first(placed.collect(), &writers).into_iter().map(|(placement, _)| placement.writer.0);
        assert_eq!(order.collect::<Vec<_>>(), ["b", "a", "c"]);
    }
}
