//! The owner's part in moving connectors to another writer (docs/adr/0036): it holds their streams, and proposes the
//! move once their present producer can commit nothing more of them.

use std::{collections::BTreeMap, time::Duration};

use futures_util::{
    FutureExt as _,
    future::{BoxFuture, select_all, try_join_all},
};
use tokio::sync::oneshot;
use twinfeed_cluster::{
    control::{State, WriterMerge},
    raft::RaftHandle,
};
use twinfeed_model::{
    command::{Command, Proposal},
    connector::Connector,
    event::Event,
    ids::{Epoch, StreamId, WriterId},
    report::Role,
};
use twinfeed_runtime::clock::wall_ms;

use super::{
    regrouping::Step,
    running::RunningWriter,
    start::{self, Settings},
};
use crate::pipeline::WriterHandle;

const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The moves that this node has begun.
#[derive(Default)]
pub(super) struct Moves(Vec<Move>);

struct Move {
    plan: Plan,
    /// Empty if the move cannot be made, because this node cannot use the connector's overrides.
    held: Vec<(WriterHandle, StreamId)>,
    /// Until it has an outcome.
    proposal: Option<BoxFuture<'static, ()>>,
}

/// What a move proposes.
#[derive(Clone, PartialEq)]
enum Plan {
    OwnWriter { connector: String, command: Command },
    Merge(WriterMerge),
}

impl Plan {
    fn fits(&self, state: &State) -> bool {
        match self {
            Self::OwnWriter { connector, command } => state.move_of(connector).as_ref() == Some(command),
            Self::Merge(merge) => merge.fits(state),
        }
    }

    fn connectors(&self) -> Vec<&String> {
        match self {
            Self::OwnWriter { connector, .. } => vec![connector],
            Self::Merge(merge) => merge.connectors().collect(),
        }
    }
}

impl Moves {
    /// Ends moves, and begins those that configurations ask for. `running` must already follow `state`.
    pub(super) async fn reconcile(
        &mut self,
        state: &State,
        running: &BTreeMap<WriterId, RunningWriter>,
        raft: &RaftHandle,
        settings: &Settings,
    ) {
        // Only the state ends a hold: a proposal without an answer may be applied for as long as it fits the state.
        let ended: Vec<Move> = self.0.extract_if(.., |begun| !begun.plan.fits(state)).collect();
        for (writer, stream) in ended.into_iter().flat_map(|ended| ended.held) {
            writer.release(stream).await;
        }
        for owned in running.values().filter(|running| running.spec.role == Role::Owner) {
            for name in owned.spec.streams.keys() {
                let Some(command) = state.due_move(name).filter(|_| owned.stream(name).is_some()) else { continue };
                let plan = Plan::OwnWriter { connector: name.clone(), command };
                if self.0.iter().any(|begun| begun.plan == plan) {
                    continue;
                }
                match start::kafka_of(settings, state, Some(name)).await {
                    Ok(_) => self.begin(plan, owned, raft).await,
                    Err(why) => {
                        tracing::error!(connector = name, %why, "worker.not_moved");
                        self.0.push(Move { plan, held: Vec::new(), proposal: None });
                    }
                }
            }
        }
    }

    /// Begins a step that the load calls for, unless a move is under way. `running` must already follow `state`.
    pub(super) async fn regroup(
        &mut self,
        step: Step,
        state: &State,
        running: &BTreeMap<WriterId, RunningWriter>,
        raft: &RaftHandle,
    ) -> Option<()> {
        let (source, plan) = match step {
            Step::Merge(merge) => (running.get(merge.source())?, Plan::Merge(merge)),
            Step::Separate(connector) => {
                let source = running.get(&state.connectors().get(&connector)?.writer)?;
                (source, Plan::OwnWriter { command: state.move_of(&connector)?, connector })
            }
        };
        let is_free = |begun: &Move| begun.held.is_empty() && begun.plan != plan;
        if self.0.iter().all(is_free) {
            self.begin(plan, source, raft).await;
        }
        Some(())
    }

    async fn begin(&mut self, plan: Plan, source: &RunningWriter, raft: &RaftHandle) {
        // A connector without a stream is paused or stopped.
        let held: Vec<_> = plan.connectors().into_iter().filter_map(|name| source.stream(name)).collect();
        let mut settled = Vec::new();
        for (writer, stream) in &held {
            settled.push(writer.hold(*stream).await);
        }
        let proposal = Some(propose(raft.clone(), settled, plan.clone()).boxed());
        self.0.push(Move { plan, held, proposal });
    }

    /// Drives the proposals. Never returns. Cancel safe.
    pub(super) async fn drive(&mut self) {
        loop {
            let mut open: Vec<_> = self.0.iter_mut().map(|it| &mut it.proposal).filter(|it| it.is_some()).collect();
            if open.is_empty() {
                return std::future::pending().await;
            }
            let ((), position, _) = select_all(open.iter_mut().filter_map(|it| it.as_mut())).await;
            *open[position] = None;
        }
    }
}

/// Returns the event for a connector that has moved to another writer, where its records have this epoch.
pub(super) fn event(node: &str, state: &State, connector: &Connector, epoch: Epoch) -> Event {
    let writer = &connector.writer;
    let (kind, message) = if state.writers().get(writer).is_some_and(|writer| writer.shared) {
        ("writer.merged", format!("its writer had little load, and it now shares writer {writer}"))
    } else if connector.config.wants_own_writer() {
        ("writer.separated", format!("it has left its shared writer, and now has its own: {writer}"))
    } else {
        ("writer.separated", format!("it was the busiest stream of a busy writer, and now has its own: {writer}"))
    };
    Event {
        at_ms: wall_ms(),
        kind: kind.to_owned(),
        node: node.to_owned(),
        connector: connector.name.clone(),
        epoch: epoch.max(connector.reopened).0,
        message,
        attributes: BTreeMap::new(),
    }
}

/// Proposes the move once its streams are settled, until there is an outcome. The next state shows what it was.
async fn propose(raft: RaftHandle, settled: Vec<oneshot::Receiver<()>>, plan: Plan) {
    if try_join_all(settled).await.is_err() {
        return;
    }
    loop {
        let outcome = match plan.clone() {
            Plan::OwnWriter { command, .. } => {
                raft.propose(Proposal { request_id: String::new(), asked: 0, proposed_at_ms: wall_ms(), command }).await
            }
            Plan::Merge(merge) => raft.propose_merge(merge).await,
        };
        let Err(error) = outcome else { return };
        tracing::debug!(%error, "a move to another writer is proposed again");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}
