//! openraft's transport: its messages as JSON, in an envelope that names the cluster and the target node.
//!
//! openraft abandons an append after one heartbeat interval and sends it again from its first byte, so one that takes
//! longer would never arrive. A link therefore keeps the call open, and gives its response to the repeat.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use openraft::{
    BasicNode, RaftNetwork, RaftNetworkFactory,
    error::{InstallSnapshotError, NetworkError, RPCError, RaftError, RemoteError, Timeout, Unreachable},
    network::{Backoff, RPCOption, RPCTypes},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse, VoteRequest,
        VoteResponse,
    },
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    sync::{Mutex, watch},
    time::timeout,
};
use tonic::{Code, Status};
use twinfeed_model::ids::NodeId;
use twinfeed_proto::internal::RaftRequest;

use super::{
    contacts::Contacts,
    peers::Peers,
    type_config::{LogId, TypeConfig, Vote},
};
use crate::control::State;

/// A larger message gets a connection of its own, so that heartbeats and reads do not queue behind it. This many bytes
/// take less than a heartbeat interval at 2 Mbit/s.
const SHARED_CONNECTION_BYTES_MAX: usize = 16 * 1024;
/// Timeout of an append in milliseconds, without the time that its size needs. It allows for a slow sync.
const APPEND_TIMEOUT_MS: u64 = 2_000;
/// The slowest link and disk that an append waits for. The largest entry then takes about a minute.
const BYTES_PER_MS_MIN: u64 = 32;

type CallError<E = openraft::error::Infallible> = RPCError<NodeId, BasicNode, RaftError<NodeId, E>>;
type AppendResult = Result<AppendEntriesResponse<NodeId>, Failure>;

/// Creates one link per target node.
#[derive(Clone)]
pub(super) struct Network {
    pub(super) me: NodeId,
    pub(super) peers: Peers,
    pub(super) state: watch::Receiver<Arc<State>>,
    pub(super) saved_vote: watch::Receiver<Vote>,
    pub(super) contacts: Contacts,
    /// Pause after a failed connection. The leader must reach a returning node before that node starts an election.
    pub(super) retry_ms: u64,
}

/// The link to one node.
pub(super) struct Link {
    network: Network,
    target: NodeId,
    address_at_join: String,
    open_append: Option<OpenAppend>,
}

/// An append with entries that has not been answered yet.
struct OpenAppend {
    vote: Vote,
    prev: Option<LogId>,
    last: LogId,
    /// Never locked: openraft requires a link to be `Sync`.
    response: Mutex<BoxFuture<'static, AppendResult>>,
}

impl Network {
    pub(super) fn link(&self, target: NodeId, address_at_join: String) -> Link {
        Link { network: self.clone(), target, address_at_join, open_append: None }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: NodeId, node: &BasicNode) -> Link {
        self.link(target, node.addr.clone())
    }
}

impl Link {
    /// Prefers the address in the cluster state, which a node keeps up to date; membership has only the one it joined with.
    fn address(&self) -> String {
        let known = self.network.state.borrow().nodes().get(&self.target).map(|node| node.internal_address.clone());
        known.unwrap_or_else(|| self.address_at_join.clone())
    }

    /// Prepares a call that borrows nothing. `limit` gives its timeout from its size in bytes.
    fn call<A: DeserializeOwned>(
        &self,
        action: RPCTypes,
        message: &impl Serialize,
        limit: impl FnOnce(usize) -> Duration,
    ) -> Result<BoxFuture<'static, Result<A, Failure>>, Failure> {
        let Network { me, peers, .. } = &self.network;
        let target = self.target;
        let body = serde_json::to_vec(message).map_err(|e| Status::internal(e.to_string()))?;
        let timed_out = Timeout { action, id: *me, target, timeout: limit(body.len()) };
        let is_large = body.len() > SHARED_CONNECTION_BYTES_MAX;
        let channel = if is_large { peers.own_channel(&self.address())? } else { peers.channel(&self.address())? };
        let mut client = peers.raft(channel);
        let envelope = Some(peers.envelope(target));
        let request = RaftRequest { envelope, body: body.into() };
        let call = async move {
            match action {
                RPCTypes::Vote => client.vote(request).await,
                RPCTypes::AppendEntries => client.append_entries(request).await,
                RPCTypes::InstallSnapshot => client.install_snapshot(request).await,
            }
        };
        Ok(Box::pin(async move {
            let answer = timeout(timed_out.timeout, call).await.map_err(|_| Failure::Timeout(timed_out))??;
            let decoded = serde_json::from_slice(&answer.into_inner().body);
            Ok(decoded.map_err(|e| Status::internal(format!("response cannot be decoded: {e}")))?)
        }))
    }

    /// Sends entries, or continues to wait for an earlier call that sent the first of them. Cancel-safe.
    async fn append(&mut self, rpc: &AppendEntriesRequest<TypeConfig>, option: &RPCOption) -> AppendResult {
        let Some(last) = rpc.entries.last().map(|entry| entry.log_id) else {
            self.network.contacts.note_sent(self.target);
            return self.call(RPCTypes::AppendEntries, rpc, |_| option.hard_ttl())?.await;
        };
        let vote = rpc.vote;
        let prev = rpc.prev_log_id;
        let open = match self.open_append.take().filter(|open| (open.vote, open.prev) == (vote, prev)) {
            Some(open) => open,
            None => {
                let limit = |bytes| Duration::from_millis(APPEND_TIMEOUT_MS + bytes as u64 / BYTES_PER_MS_MIN);
                OpenAppend { vote, prev, last, response: Mutex::new(self.call(RPCTypes::AppendEntries, rpc, limit)?) }
            }
        };
        let open = self.open_append.insert(open);
        let sent_last = open.last;
        let response = open.response.get_mut().await;
        self.open_append = None;
        match response? {
            AppendEntriesResponse::Success if sent_last < last => {
                Ok(AppendEntriesResponse::PartialSuccess(Some(sent_last)))
            }
            response => Ok(response),
        }
    }
}

enum Failure {
    Timeout(Timeout<NodeId>),
    Status(Status),
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        Self::Status(status)
    }
}

impl Failure {
    fn into_rpc_error<E: std::error::Error>(self) -> CallError<E> {
        match self {
            Self::Timeout(timeout) => RPCError::Timeout(timeout),
            // The next call repairs a broken connection; every other error needs a backoff.
            Self::Status(status) if status.code() == Code::Cancelled => RPCError::Network(NetworkError::new(&status)),
            Self::Status(status) => RPCError::Unreachable(Unreachable::new(&status)),
        }
    }
}

impl RaftNetwork<TypeConfig> for Link {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<NodeId>, CallError> {
        // The replication task of a former term may have read the new leader's entries, which must not be sent as the
        // successors of its own. This response ends the task.
        let saved = *self.network.saved_vote.borrow();
        if saved > rpc.vote {
            return Ok(AppendEntriesResponse::HigherVote(saved));
        }
        let response = self.append(&rpc, &option).await.map_err(Failure::into_rpc_error)?;
        if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
            self.network.contacts.note_accepted(self.target);
        }
        Ok(response)
    }

    async fn install_snapshot(
        &mut self,
        rpc: InstallSnapshotRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<InstallSnapshotResponse<NodeId>, CallError<InstallSnapshotError>> {
        let call = self.call(RPCTypes::InstallSnapshot, &rpc, |_| option.hard_ttl());
        let answer: Result<Result<_, InstallSnapshotError>, Failure> = call.map_err(Failure::into_rpc_error)?.await;
        answer.map_err(Failure::into_rpc_error)?.map_err(|mismatch| {
            // Makes openraft start over with the first chunk.
            RPCError::RemoteError(RemoteError::new(self.target, RaftError::APIError(mismatch)))
        })
    }

    async fn vote(&mut self, rpc: VoteRequest<NodeId>, option: RPCOption) -> Result<VoteResponse<NodeId>, CallError> {
        let call = self.call(RPCTypes::Vote, &rpc, |_| option.hard_ttl());
        call.map_err(Failure::into_rpc_error)?.await.map_err(Failure::into_rpc_error)
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(Duration::from_millis(self.network.retry_ms)))
    }
}

#[cfg(test)]
mod tests {
    use openraft::storage::RaftLogStorage as _;
    use twinfeed_chaos::port::Port;

    use super::*;
    use crate::raft::{options::Options, stores::Stores};

    #[tokio::test]
    async fn a_former_leader_sends_nothing_once_it_has_saved_a_newer_vote() {
        let dir = tempfile::tempdir().unwrap();
        let closed_port = Port::reserve().unwrap();
        let options = Options { data_dir: dir.path().to_owned(), name: "n1".to_owned(), ..Options::default() };
        let (published, state) = watch::channel(Arc::default());
        let Stores { identity, mut log, .. } = Stores::open(&options, published).unwrap();
        let peers = Peers::new(Arc::new(identity), state.clone(), &options);
        let saved_vote = log.saved_vote();
        let contacts = Contacts::default();
        let network = Network { me: 1, peers, state, saved_vote, contacts, retry_ms: 1 };
        let mut link = network.link(2, closed_port.on_loopback().to_string());
        let own = Vote::new_committed(1, 1);
        let newer = Vote::new_committed(2, 3);
        let rpc = || AppendEntriesRequest { vote: own, prev_log_id: None, entries: Vec::new(), leader_commit: None };
        let option = || RPCOption::new(Duration::from_secs(30));

        log.save_vote(&own).await.unwrap();
        assert!(matches!(link.append_entries(rpc(), option()).await, Err(RPCError::Unreachable(_))));
        log.save_vote(&newer).await.unwrap();
        assert_eq!(link.append_entries(rpc(), option()).await.unwrap(), AppendEntriesResponse::HigherVote(newer));
    }
}
