//! Both ends of the internal service for requests to the providers of feeds. The leader keeps each host's budget, so that it
//! holds for nodes that share an address. A stream's owner takes the fills that operators ask another node's page for.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use tokio::time::{Instant, timeout};
use tonic::{Request, Response, Status, transport::Channel};
use twinfeed_cluster::raft::RaftHandle;
use twinfeed_model::ids::NodeId;
use twinfeed_net::budget::{Arbiter, Budgets, Pause, Priority, RequestCost, Turn};
use twinfeed_proto::internal::{
    Envelope, FillPeriodRequest, FillPeriodResponse, HostPause, PauseHostRequest, PauseHostResponse, TakeTurnRequest,
    TakeTurnResponse,
    provider_service_client::ProviderServiceClient,
    provider_service_server::{ProviderService, ProviderServiceServer},
};

use super::leader::{Leader, REPORT_TIMEOUT, channel};
use crate::admin::{Admin, Caller, Error};

/// A fill that takes longer goes on without its caller.
const FILL_WAIT: Duration = Duration::from_secs(15);

struct Providers {
    admin: Admin,
    budgets: Budgets,
}

/// Creates the service, and makes this node's requests use the leader's budgets.
pub(crate) fn service(admin: Admin, budgets: Budgets) -> ProviderServiceServer<impl ProviderService> {
    budgets.set_arbiter(Arc::new(Leader(admin.raft.clone())));
    ProviderServiceServer::new(Providers { admin, budgets })
}

fn client(
    raft: &RaftHandle,
    node: Option<NodeId>,
) -> Result<(ProviderServiceClient<Channel>, Option<Envelope>), Status> {
    channel(raft, node).map(|(channel, envelope)| (ProviderServiceClient::new(channel), envelope))
}

/// Has the stream's owner fill a period. Returns the number of messages that were missing, or `None` if the fill still runs.
pub(super) async fn fill_at_owner(
    admin: &Admin,
    caller: &Caller,
    name: &str,
    period_ms: (u64, u64),
) -> Result<Option<u64>, Error> {
    let (owner, (from_ms, to_ms)) = admin.check_backfill(caller, name, Some(period_ms)).await?;
    let asking = async {
        let (mut client, envelope) = client(&admin.raft, owner.map(|(id, _)| id))?;
        client.fill_period(FillPeriodRequest { envelope, connector: name.to_owned(), from_ms, to_ms }).await
    };
    let failed = |status: Status| {
        let why = if status.message().is_empty() { status.code().description() } else { status.message() };
        Error::Unavailable { reason: "BACKFILL_FAILED", text: format!("the owner has not filled the period: {why}") }
    };
    Ok(asking.await.map_err(failed)?.into_inner().written)
}

impl Leader {
    async fn ask(&self, leader: Option<NodeId>, cost: &RequestCost) -> Result<Turn, Status> {
        if leader == Some(self.0.node_id()) {
            return Ok(Turn::Local(1));
        }
        let (mut client, envelope) = client(&self.0, leader)?;
        let RequestCost { host, weight, limit, priority } = cost.clone();
        let answer =
            client.take_turn(TakeTurnRequest { envelope, host, weight, limit, priority: priority as u32 }).await?;
        Ok(answer.into_inner().pause.map_or(Turn::Given, |pause| Turn::Paused(pause_of(pause))))
    }
}

impl Arbiter for Leader {
    fn take_turn<'a>(&'a self, cost: &'a RequestCost) -> BoxFuture<'a, Turn> {
        // Without a leader that answers, each node keeps to its share.
        Box::pin(async move { self.until_answered(|leader| self.ask(leader, cost)).await.unwrap_or_else(Turn::Local) })
    }

    fn pause<'a>(&'a self, host: &'a str, pause: Pause) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let Some((channel, envelope)) = self.other() else { return };
            let request = PauseHostRequest { envelope, host: host.to_owned(), pause: Some(message_of(pause)) };
            // If this is lost, each other node learns of the pause from one refusal.
            drop(timeout(REPORT_TIMEOUT, ProviderServiceClient::new(channel).pause_host(request)).await);
        })
    }
}

fn pause_of(HostPause { length_ms, status }: HostPause) -> Pause {
    Pause { length: Duration::from_millis(length_ms.into()), status: status as u16 }
}

fn message_of(Pause { length, status }: Pause) -> HostPause {
    HostPause { length_ms: length.as_micros().div_ceil(1_000) as u32, status: status.into() }
}

#[tonic::async_trait]
impl ProviderService for Providers {
    async fn take_turn(&self, request: Request<TakeTurnRequest>) -> Result<Response<TakeTurnResponse>, Status> {
        self.admin.raft.check(request.extensions().get(), request.get_ref().envelope.as_ref())?;
        let TakeTurnRequest { host, weight, limit, priority, .. } = request.into_inner();
        let priority =
            [Priority::MissingBook, Priority::Fill].get(priority as usize).copied().unwrap_or(Priority::Refresh);
        let turn = self.budgets.take_local_turn(&RequestCost { host, weight, limit, priority }, 1).await;
        Ok(Response::new(TakeTurnResponse { pause: turn.err().map(message_of) }))
    }

    async fn pause_host(&self, request: Request<PauseHostRequest>) -> Result<Response<PauseHostResponse>, Status> {
        self.admin.raft.check(request.extensions().get(), request.get_ref().envelope.as_ref())?;
        let PauseHostRequest { host, pause, .. } = request.into_inner();
        self.budgets.pause_locally(&host, pause_of(pause.unwrap_or_default()));
        Ok(Response::new(PauseHostResponse {}))
    }

    async fn fill_period(&self, request: Request<FillPeriodRequest>) -> Result<Response<FillPeriodResponse>, Status> {
        self.admin.raft.check(request.extensions().get(), request.get_ref().envelope.as_ref())?;
        let FillPeriodRequest { connector, from_ms, to_ms, .. } = request.into_inner();
        let counts = self.admin.backfill_here(&connector, (from_ms, to_ms), Instant::now() + FILL_WAIT).await;
        let counts = counts.map_err(|error| Status::failed_precondition(error.to_string()))?;
        Ok(Response::new(FillPeriodResponse { written: counts.map(|counts| counts.written) }))
    }
}
