//! The way of a proposal into the leader's log: its size is checked, it waits for its turn, and a repeat of one that is
//! being replicated or has been applied does not enter a second time.

use std::{collections::HashMap, sync::Arc};

use futures_util::{
    FutureExt as _,
    future::{BoxFuture, Shared, ready},
};
use openraft::{ServerState, error::RaftError};
use tokio::sync::Mutex;
use twinfeed_model::command::{Command, Outcome, Proposal};

use super::{
    leader::{LeaderResponse, unwritten},
    state_change::StateChange,
    type_config::{Raft, Vote},
};
use crate::control::State;

/// Maximum size of a proposal as JSON, in bytes. The largest configuration fits even if every character is escaped.
const PROPOSAL_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Maximum number of remembered open writes. Beyond it a repeat enters the log again, which is only slower.
const OPEN_WRITES_MAX: usize = 1_024;

type Response = Shared<BoxFuture<'static, LeaderResponse>>;

/// The intake of one node. Its lock is the turn.
#[derive(Default)]
pub(super) struct Intake(Mutex<OpenWrites>);

/// The unanswered writes of one term as leader, by request id and digest.
#[derive(Default)]
struct OpenWrites {
    vote: Vote,
    responses: HashMap<(String, u64), Response>,
}

/// Checks that a proposal may enter the log, where even a refused one is stored and sent to every node.
///
/// # Errors
/// The refusal to return to the caller.
pub(super) fn check_size(proposal: &Proposal) -> Result<(), Outcome> {
    // A configuration that an empty state refuses is refused by every state.
    if matches!(proposal.command, Command::CreateConnector { .. } | Command::UpdateConnector { .. })
        && let refusal @ Outcome::Refused { .. } = State::default().apply(0, proposal)
    {
        return Err(refusal);
    }
    check_bytes(proposal)
}

pub(super) fn check_bytes(change: &impl serde::Serialize) -> Result<(), Outcome> {
    let bytes = serde_json::to_vec(change).expect("strings, numbers and maps with string keys always encode").len();
    if bytes > PROPOSAL_BYTES_MAX {
        let why = format!("the request has {bytes} bytes, but the limit is {PROPOSAL_BYTES_MAX}: shorten its values");
        return Err(Outcome::Refused { why });
    }
    Ok(())
}

impl Intake {
    /// Appends a change and waits for its outcome, possibly for ever. Cancel-safe.
    pub(super) async fn write(
        &self,
        raft: &Raft,
        applied: impl Fn() -> Arc<State>,
        change: StateChange,
    ) -> LeaderResponse {
        // A node of an earlier release forwards without this check.
        if let StateChange::Proposal(proposal) = &change
            && let Err(refusal) = check_size(proposal)
        {
            return LeaderResponse::Outcome(refusal);
        }
        match self.hand_over(raft, applied, change).await {
            Ok(response) => response.await,
            Err(fatal) => LeaderResponse::Unknown { why: fatal.to_string() },
        }
    }

    #[expect(clippy::result_large_err, reason = "openraft defines the error")]
    async fn hand_over(
        &self,
        raft: &Raft,
        applied: impl Fn() -> Arc<State>,
        change: StateChange,
    ) -> Result<Response, openraft::error::Fatal<u64>> {
        let mut open = self.0.lock().await;
        let (vote, role) = wait_for_core(raft).await?;
        // A former leader may never answer its writes.
        if open.vote != vote {
            *open = OpenWrites { vote, responses: HashMap::new() };
        }
        open.responses.retain(|_, response| response.clone().now_or_never().is_none());
        // The other changes have no request id: once they are applied, the state refuses a repeat.
        let mut key = (String::new(), 0);
        if let StateChange::Proposal(proposal) = &change {
            key = (proposal.request_id.clone(), proposal.asked);
            if let Some(response) = open.responses.get(&key) {
                return Ok(response.clone());
            }
            // The write may have been answered between two attempts of its proposer.
            if let Some(outcome) = applied().outcome_of(proposal).filter(|_| role == ServerState::Leader) {
                return Ok(ready(LeaderResponse::Outcome(outcome)).boxed().shared());
            }
        }
        let response = raft.client_write_ff(change).await?.map(|written| match written {
            Ok(Ok(written)) => LeaderResponse::Outcome(written.data),
            Ok(Err(error)) => unwritten(Some(Err(RaftError::APIError(error)))),
            Err(_) => LeaderResponse::Unknown { why: "raft has dropped the write".to_owned() },
        });
        let response = response.boxed().shared();
        if role == ServerState::Leader && !key.0.is_empty() && open.responses.len() < OPEN_WRITES_MAX {
            open.responses.insert(key, response.clone());
        }
        Ok(response)
    }
}

/// Waits until openraft's core has synced the previous proposal and begun another pass of its loop. Returns its vote and role.
///
/// Within one pass, the core syncs every proposal that reaches its queue, and neither commits nor publishes its metrics. With several
/// slow syncs in one pass, `heartbeats` would take the disk for hung, and the followers would elect another leader.
#[expect(clippy::result_large_err, reason = "openraft defines the error")]
async fn wait_for_core(raft: &Raft) -> Result<(Vote, ServerState), openraft::error::Fatal<u64>> {
    let mut metrics = raft.metrics();
    let asked = raft.with_raft_state(move |state| {
        metrics.mark_unchanged();
        (*state.vote_ref(), state.server_state, metrics)
    });
    let (vote, role, mut metrics) = asked.await?;
    // The core publishes its metrics at the start of each pass. If it has stopped, the next call reports that.
    let _ = metrics.changed().await;
    Ok((vote, role))
}

#[cfg(test)]
mod tests {
    use std::{pin::pin, sync::mpsc};

    use tokio::sync::oneshot;

    use super::*;
    use crate::raft::{Options, RaftHandle};

    /// Queues a request that blocks the core until the sender is dropped. The receiver says when the core has reached that request.
    fn block(raft: &Raft) -> (mpsc::Sender<()>, oneshot::Receiver<()>) {
        let (release, released) = mpsc::channel();
        let (reach, reached) = oneshot::channel();
        raft.external_request(move |_| {
            let _ = reach.send(());
            let _ = tokio::task::block_in_place(|| released.recv());
        });
        (release, reached)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_proposal_waits_while_the_core_works_through_its_queue() {
        let directory = tempfile::tempdir().expect("a directory");
        let options = Options { data_dir: directory.path().to_owned(), name: "n1".to_owned(), ..Options::default() };
        let handle = RaftHandle::start(options).await.expect("a node").handle;
        let raft = &handle.member.raft;
        let (previous_sync, _) = block(raft);
        let mut waiting = pin!(wait_for_core(raft));
        assert!(waiting.as_mut().now_or_never().is_none(), "the previous proposal is not synced");
        let (later_request, reached) = block(raft);
        drop(previous_sync);
        reached.await.expect("a running core");
        assert!(waiting.as_mut().now_or_never().is_none(), "the core is still in the same pass");
        drop(later_request);
        waiting.await.expect("a running core");
    }
}
