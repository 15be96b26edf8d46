//! Both ends of the internal service with which the leader gives the turns to connect to a host.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use tokio::time::{Instant, timeout};
use tonic::{Request, Response, Status};
use twinfeed_cluster::raft::RaftHandle;
use twinfeed_model::ids::NodeId;
use twinfeed_net::dials::{DialArbiter, DialBudgets, DialPriority, DialRequest, DialTurn, RecentDials};
use twinfeed_proto::internal::{
    ReportAcceptedDialRequest, ReportAcceptedDialResponse, TakeDialTurnRequest, TakeDialTurnResponse,
    dial_service_client::DialServiceClient,
    dial_service_server::{DialService, DialServiceServer},
};

use super::leader::{Leader, REPORT_TIMEOUT, channel};

struct Dials {
    raft: RaftHandle,
    budgets: DialBudgets,
}

/// Creates the service, and makes this node's connections take their turns from the leader.
pub(crate) fn service(raft: RaftHandle, budgets: DialBudgets) -> DialServiceServer<impl DialService> {
    budgets.set_arbiter(Arc::new(Leader(raft.clone())));
    DialServiceServer::new(Dials { raft, budgets })
}

async fn ask(
    raft: &RaftHandle,
    leader: Option<NodeId>,
    dial: &DialRequest,
    known: &RecentDials,
) -> Result<DialTurn, Status> {
    if leader == Some(raft.node_id()) {
        return Ok(DialTurn::Local);
    }
    let (channel, envelope) = channel(raft, leader)?;
    let request = TakeDialTurnRequest {
        envelope,
        host: dial.host.clone(),
        limit: dial.limit,
        window_ms: dial.window.as_millis() as u64,
        priority: dial.priority as u32,
        failed_ago_ms: dial.failed_at.map(|at| at.elapsed().as_millis() as u64),
        recent: in_milliseconds(known),
    };
    let answer = DialServiceClient::new(channel).take_dial_turn(request).await?;
    Ok(DialTurn::Given(recent_dials(answer.into_inner().recent)))
}

impl DialArbiter for Leader {
    fn take_dial_turn<'a>(&'a self, request: &'a DialRequest, known: RecentDials) -> BoxFuture<'a, DialTurn> {
        Box::pin(async move {
            let turn = self.until_answered(|leader| ask(&self.0, leader, request, &known)).await;
            turn.unwrap_or_else(DialTurn::Leaderless)
        })
    }

    fn report_accepted<'a>(&'a self, host: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let Some((channel, envelope)) = self.other() else { return };
            let request = ReportAcceptedDialRequest { envelope, host: host.to_owned() };
            // If this is lost, the next connection that succeeds reports the same.
            drop(timeout(REPORT_TIMEOUT, DialServiceClient::new(channel).report_accepted_dial(request)).await);
        })
    }
}

fn in_milliseconds<T: FromIterator<(u64, u64)>>(dials: &RecentDials) -> T {
    dials.iter().map(|(id, age)| (*id, age.as_millis() as u64)).collect()
}

fn recent_dials(ages_ms: impl IntoIterator<Item = (u64, u64)>) -> RecentDials {
    ages_ms.into_iter().map(|(id, age_ms)| (id, Duration::from_millis(age_ms))).collect()
}

#[tonic::async_trait]
impl DialService for Dials {
    async fn take_dial_turn(
        &self,
        request: Request<TakeDialTurnRequest>,
    ) -> Result<Response<TakeDialTurnResponse>, Status> {
        self.raft.check(request.extensions().get(), request.get_ref().envelope.as_ref())?;
        let TakeDialTurnRequest { host, limit, window_ms, priority, failed_ago_ms, recent, .. } = request.into_inner();
        let first = [DialPriority::Unconnected, DialPriority::Standby];
        let request = DialRequest {
            host,
            limit,
            window: Duration::from_millis(window_ms),
            priority: first.get(priority as usize).copied().unwrap_or(DialPriority::Further),
            failed_at: failed_ago_ms.and_then(|ms| Instant::now().checked_sub(Duration::from_millis(ms))),
        };
        let recent = self.budgets.give_turn(&request, recent_dials(recent)).await;
        Ok(Response::new(TakeDialTurnResponse { recent: in_milliseconds(&recent) }))
    }

    async fn report_accepted_dial(
        &self,
        request: Request<ReportAcceptedDialRequest>,
    ) -> Result<Response<ReportAcceptedDialResponse>, Status> {
        self.raft.check(request.extensions().get(), request.get_ref().envelope.as_ref())?;
        self.budgets.accepted_locally(&request.get_ref().host);
        Ok(Response::new(ReportAcceptedDialResponse {}))
    }
}
