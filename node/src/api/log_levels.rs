//! Cluster-wide log levels: the node that receives the request sets its own level and forwards it to the others. As
//! always, a level lasts until the node restarts.

use std::time::Duration;

use futures_util::future::join_all;
use tonic::{Request, Response, Status};
use tracing::level_filters::LevelFilter;
use twinfeed_cluster::{control::State, raft::RaftHandle};
use twinfeed_model::ids::NodeId;
use twinfeed_proto::internal::{
    SetLogLevelRequest, SetLogLevelResponse,
    log_level_service_client::LogLevelServiceClient,
    log_level_service_server::{LogLevelService, LogLevelServiceServer},
};
use twinfeed_runtime::clock::wall_ms;
use twinfeed_telemetry::levels::Levels;

/// Timeout per node. A node that does not respond keeps its level.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// This node's log levels, and access to its peers.
#[derive(Clone)]
pub(super) struct LogLevels {
    pub(super) raft: RaftHandle,
    pub(super) levels: Levels,
}

/// Creates the internal service through which other nodes set this node's levels.
pub fn service(raft: RaftHandle, levels: Levels) -> LogLevelServiceServer<impl LogLevelService> {
    LogLevelServiceServer::new(LogLevels { raft, levels })
}

impl LogLevels {
    /// Sets the level of a logger and its descendants on every other node that responds, and logs the nodes that do not.
    pub(super) async fn set_on_peers(&self, logger: &str, level: LevelFilter) {
        let state = self.raft.state().borrow().clone();
        let reported = others(&state, self.raft.node_id()).map(|(id, name, address)| async move {
            if let Err(error) = self.send_level(id, address, logger, level).await {
                tracing::warn!(node = name, logger, error = error.message(), "loglevel.unheard");
            }
        });
        join_all(reported).await;
    }

    async fn send_level(&self, id: NodeId, address: &str, logger: &str, level: LevelFilter) -> Result<(), Status> {
        let peers = self.raft.peers();
        let envelope = Some(peers.envelope(id));
        let request = SetLogLevelRequest { envelope, logger: logger.to_owned(), level: level.to_string() };
        let mut client = LogLevelServiceClient::new(peers.channel(address)?);
        let answer = tokio::time::timeout(RESPONSE_TIMEOUT, client.set_log_level(request)).await;
        answer.map_err(|_| Status::deadline_exceeded("no response"))?.map(drop)
    }
}

fn others(state: &State, me: NodeId) -> impl Iterator<Item = (NodeId, &str, &str)> {
    let nodes = state.nodes().values().filter(move |node| node.id != me);
    nodes.map(|node| (node.id, node.name.as_str(), node.internal_address.as_str()))
}

#[tonic::async_trait]
impl LogLevelService for LogLevels {
    async fn set_log_level(
        &self,
        request: Request<SetLogLevelRequest>,
    ) -> Result<Response<SetLogLevelResponse>, Status> {
        self.raft.check(request.extensions().get(), request.get_ref().envelope.as_ref())?;
        let SetLogLevelRequest { logger, level, .. } = request.into_inner();
        let parsed = level.parse().map_err(|_| Status::invalid_argument(format!("`{level}` is not a log level")))?;
        self.levels.set(&logger, parsed, wall_ms());
        Ok(Response::new(SetLogLevelResponse {}))
    }
}
