//! `twinfeed.admin.v1.CoverageService`.

use std::time::Duration;

use tonic::{Request, Response};
use twinfeed_proto::admin::{
    CoveragePeriod, GetCoverageRequest, GetCoverageResponse, RecordPosition, coverage_period::State,
    coverage_service_server::CoverageService,
};

use super::{Answer, convert::timestamp, deadline::wait_until, split_request};
use crate::{
    admin::Admin,
    coverage::{Period, PeriodState},
};

#[tonic::async_trait]
impl CoverageService for Admin {
    async fn get_coverage(&self, request: Request<GetCoverageRequest>) -> Answer<GetCoverageResponse> {
        let deadline = wait_until(request.metadata());
        let (caller, GetCoverageRequest { name, last_seconds }) = split_request(request)?;
        let last = (last_seconds > 0).then(|| Duration::from_secs(last_seconds));
        let periods = self.coverage(&caller, &name, last, deadline).await?;
        Ok(Response::new(GetCoverageResponse { periods: periods.into_iter().map(period).collect() }))
    }
}

fn period(period: Period) -> CoveragePeriod {
    let state = match period.state {
        PeriodState::Complete => State::Complete,
        PeriodState::Gap { is_filled: false, .. } => State::Gap,
        PeriodState::Gap { is_filled: true, .. } => State::Filled,
        PeriodState::Unknown => State::Unknown,
    };
    let position = |((topic, partition), offset)| RecordPosition { topic, partition, offset };
    CoveragePeriod {
        state: state.into(),
        start_time: timestamp(period.from_ms.max(1)),
        end_time: timestamp(period.to_ms.max(1)),
        cause: period.state.cause_name(),
        positions: period.offsets.into_iter().map(position).collect(),
    }
}
