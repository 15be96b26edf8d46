//! Connections to other nodes, and the membership requests sent over them. Every call has a deadline.
//!
//! A frozen process keeps its TCP connections open and silent; only the deadlines detect that.
//!
//! A stale DNS answer can lead to another node, whose connection never breaks. Each node keeps sending hello requests to
//! the others, so a connection is kept only while the expected node answers them.

use std::{
    collections::HashMap,
    error::Error,
    io,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::{sync::watch, time::timeout};
use tonic::{
    Code, Request, Status,
    transport::{Channel, Endpoint},
};
use twinfeed_model::ids::NodeId;
use twinfeed_proto::internal::{
    AdoptRequest, Envelope, ForwardRequest, HelloRequest, HelloResponse, JoinRequest, JoinResponse,
    membership_service_client::MembershipServiceClient, raft_service_client::RaftServiceClient,
};
use twinfeed_wire::{Dialer, ExpectedPeer, NamesAt};

use super::{
    identity::IdentityStore,
    leader::{LeaderRequest, LeaderResponse},
    options::Options,
};
use crate::control::State;

/// Timeout for a TCP connect, in milliseconds.
const CONNECT_TIMEOUT_MS: u64 = 1_000;
/// Interval and timeout of HTTP/2 pings, in milliseconds. They detect idle half-open connections.
const KEEP_ALIVE_MS: (u64, u64) = (5_000, 3_000);
/// Maximum number of cached connections. A cluster has at most 64 nodes; the rest are addresses no longer in use.
const CHANNELS_MAX: usize = 128;
/// Maximum number of remembered joining nodes. All are forgotten when it is reached.
const JOINING_NODES_MAX: usize = 64;

/// A client for other nodes by address; clones share connections.
#[derive(Clone)]
pub struct Peers {
    identity: Arc<IdentityStore>,
    state: watch::Receiver<Arc<State>>,
    channels: Arc<Mutex<HashMap<String, Channel>>>,
    joining_nodes: JoiningNodes,
    names_at: NamesAt,
    dialer: Dialer,
    message_bytes_max: usize,
}

/// Names of joining nodes, by address.
type JoiningNodes = Arc<Mutex<HashMap<String, String>>>;

impl Peers {
    pub(super) fn new(identity: Arc<IdentityStore>, state: watch::Receiver<Arc<State>>, options: &Options) -> Self {
        let joining_nodes = JoiningNodes::default();
        let names_at = names_at(state.clone(), options.initial_members.clone(), joining_nodes.clone());
        let expected_peer = ExpectedPeer::Node { cluster: options.cluster_name.clone(), names_at: names_at.clone() };
        let dialer = Dialer::new(options.protection.clone(), expected_peer);
        let message_bytes_max = options.message_bytes_max;
        Self { identity, state, channels: Arc::default(), joining_nodes, names_at, dialer, message_bytes_max }
    }

    /// Returns the dialer, which connects only to other nodes.
    pub fn dialer(&self) -> &Dialer {
        &self.dialer
    }

    /// Accepts a node of this name at this address from now on.
    pub(super) fn expect(&self, address: &str, name: &str) {
        let mut joining_nodes = self.joining_nodes.lock().unwrap_or_else(PoisonError::into_inner);
        if joining_nodes.len() >= JOINING_NODES_MAX {
            joining_nodes.clear();
        }
        joining_nodes.insert(address.to_owned(), name.to_owned());
    }

    /// Returns a channel that connects on first use and reconnects whenever it breaks.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` when the address is not host:port.
    pub fn channel(&self, address: &str) -> Result<Channel, Status> {
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(channel) = channels.get(address) {
            return Ok(channel.clone());
        }
        let endpoint = endpoint(address)?
            .http2_keep_alive_interval(Duration::from_millis(KEEP_ALIVE_MS.0))
            .keep_alive_timeout(Duration::from_millis(KEEP_ALIVE_MS.1))
            .keep_alive_while_idle(true);
        if channels.len() >= CHANNELS_MAX {
            channels.clear();
        }
        let channel = endpoint.connect_with_connector_lazy(self.dialer.connector());
        channels.insert(address.to_owned(), channel.clone());
        Ok(channel)
    }

    /// Makes the next call resolve the address and connect again. Calls in progress keep their connection.
    pub(super) fn disconnect(&self, address: &str) {
        self.channels.lock().unwrap_or_else(PoisonError::into_inner).remove(address);
    }

    /// Returns a channel for one large message. It sends no pings, which would time out behind that message.
    pub(super) fn own_channel(&self, address: &str) -> Result<Channel, Status> {
        Ok(endpoint(address)?.connect_with_connector_lazy(self.dialer.connector()))
    }

    /// Returns the envelope of a message to a node of this node's cluster.
    pub fn envelope(&self, to_node: NodeId) -> Envelope {
        let me = self.identity.get();
        let version = self.state.borrow().cluster_version();
        Envelope { cluster_id: me.cluster_id.0, to_node, from_node: me.node_id, version }
    }

    /// Checks whether the node with this id is running at this address. Each of up to two requests gets the full deadline:
    /// the first may fail on a stale connection to a process that is gone.
    pub async fn probe(&self, id: NodeId, address: &str, deadline_ms: u64) -> ProbeResult {
        for _ in 0..2 {
            match self.hello(address, deadline_ms).await {
                Ok(hello) if hello.node_id == id => return ProbeResult::Alive,
                Ok(_) => return ProbeResult::Refused,
                Err(status) if is_refused(&status) => return ProbeResult::Refused,
                Err(status) if status.code() == Code::DeadlineExceeded => return ProbeResult::Unanswered,
                Err(_) => {}
            }
        }
        ProbeResult::Unanswered
    }

    pub(super) async fn hello(&self, address: &str, deadline_ms: u64) -> Result<HelloResponse, Status> {
        let mut client = self.membership(address)?;
        let request = HelloRequest { envelope: Some(self.envelope(0)) };
        let hello = self.call(address, deadline_ms, client.hello(request)).await?;
        if !self.is_expected(address, &hello) {
            self.disconnect(address);
        }
        Ok(hello)
    }

    /// A member is recognised by its id, because the nodes of another cluster can have the same names.
    fn is_expected(&self, address: &str, hello: &HelloResponse) -> bool {
        let state = self.state.borrow().clone();
        let mut members = state.nodes().values().filter(|node| node.internal_address == address).peekable();
        match members.peek() {
            Some(_) => members.any(|node| node.id == hello.node_id),
            None => (self.names_at)(address).contains(&hello.name),
        }
    }

    /// Disconnects after any error but a timeout. The wrong node may have refused the call, or the channel may not have noticed
    /// yet that its connection is broken.
    async fn call<T>(
        &self,
        address: &str,
        deadline_ms: u64,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, Status> {
        let answer = within(deadline_ms, call).await;
        if answer.as_ref().is_err_and(|status| status.code() != Code::DeadlineExceeded) {
            self.disconnect(address);
        }
        answer
    }

    pub(super) async fn adopt(&self, address: &str, request: AdoptRequest, deadline_ms: u64) -> Result<NodeId, Status> {
        let mut client = self.membership(address)?;
        self.call(address, deadline_ms, client.adopt(request)).await.map(|answer| answer.node_id)
    }

    pub(super) async fn join(
        &self,
        address: &str,
        request: Request<JoinRequest>,
        deadline_ms: u64,
    ) -> Result<JoinResponse, Status> {
        let mut client = self.membership(address)?;
        self.call(address, deadline_ms, client.join(request)).await
    }

    pub(super) async fn forward(
        &self,
        to: (NodeId, &str),
        ask: &LeaderRequest,
        deadline_ms: u64,
    ) -> Result<LeaderResponse, Status> {
        let mut client = self.membership(to.1)?;
        let body = serde_json::to_vec(ask).map_err(|e| Status::internal(e.to_string()))?;
        let request = ForwardRequest { envelope: Some(self.envelope(to.0)), body: body.into() };
        let answer = within(deadline_ms, async move { client.forward(request).await }).await?;
        serde_json::from_slice(&answer.body).map_err(|e| Status::internal(format!("response cannot be decoded: {e}")))
    }

    pub(super) fn raft(&self, channel: Channel) -> RaftServiceClient<Channel> {
        let bytes_max = self.message_bytes_max;
        RaftServiceClient::new(channel).max_decoding_message_size(bytes_max).max_encoding_message_size(bytes_max)
    }

    fn membership(&self, address: &str) -> Result<MembershipServiceClient<Channel>, Status> {
        let client = MembershipServiceClient::new(self.channel(address)?);
        let bytes_max = self.message_bytes_max;
        Ok(client.max_decoding_message_size(bytes_max).max_encoding_message_size(bytes_max))
    }
}

fn endpoint(address: &str) -> Result<Endpoint, Status> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|e| Status::invalid_argument(format!("`{address}` is not a host:port address: {e}")))?;
    Ok(endpoint.connect_timeout(Duration::from_millis(CONNECT_TIMEOUT_MS)))
}

/// Returns a lookup of the node names expected at an address: current members, initial members and joining nodes.
fn names_at(state: watch::Receiver<Arc<State>>, listed: Vec<(String, String)>, joining_nodes: JoiningNodes) -> NamesAt {
    Arc::new(move |address| {
        let state = state.borrow().clone();
        let members = state.nodes().values().filter(|node| node.internal_address == address).map(|node| &node.name);
        let listed = listed.iter().filter(|(_, listed)| listed == address).map(|(name, _)| name);
        let joining_nodes = joining_nodes.lock().unwrap_or_else(PoisonError::into_inner);
        members.chain(listed).chain(joining_nodes.get(address)).cloned().collect()
    })
}

/// Runs one call under a deadline; the call is dropped, and so cancelled, when it passes.
async fn within<T>(
    deadline_ms: u64,
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, Status> {
    match timeout(Duration::from_millis(deadline_ms), call).await {
        Ok(answer) => answer.map(tonic::Response::into_inner),
        Err(_) => Err(Status::deadline_exceeded(format!("no answer within {deadline_ms} ms"))),
    }
}

/// The result of probing a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeResult {
    Alive,
    /// The process is gone: its address refuses connections, or another node answers there.
    Refused,
    /// No answer in time: its host is down, or it is frozen, partitioned or slow.
    Unanswered,
}

/// Returns the source errors of a failed call, outermost first.
fn sources(status: &Status) -> impl Iterator<Item = &(dyn Error + 'static)> {
    let mut next = status.source();
    std::iter::from_fn(move || {
        let error = next?;
        next = error.source();
        Some(error)
    })
}

fn is_refused(status: &Status) -> bool {
    sources(status).any(|error| {
        let refused = error.downcast_ref::<io::Error>().map(io::Error::kind) == Some(io::ErrorKind::ConnectionRefused);
        refused || matches!(error.downcast_ref(), Some(twinfeed_wire::Error::AnotherNode { .. }))
    })
}

/// Returns whether a failed call certainly never reached the other node.
pub(super) fn never_sent(status: &Status) -> bool {
    sources(status).any(|error| error.is::<tonic::ConnectError>())
        // Refused by the receiver before it did anything.
        || matches!(status.code(), Code::FailedPrecondition | Code::InvalidArgument | Code::PermissionDenied)
}
