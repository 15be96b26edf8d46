//! `twinfeed.admin.v1.CoverageService`.

use std::time::Duration;

use prost_types::Timestamp;
use tonic::{Request, Response};
use twinfeed_kafka::coverage::{Period, PeriodState};
use twinfeed_proto::admin::{
    BackfillConnectorRequest, BackfillConnectorResponse, CoveragePeriod, GetCoverageRequest, GetCoverageResponse,
    RecordPosition, coverage_period::State, coverage_service_server::CoverageService,
};

use super::{Answer, convert::timestamp, deadline::wait_until, split_request};
use crate::admin::Admin;

#[tonic::async_trait]
impl CoverageService for Admin {
    async fn get_coverage(&self, request: Request<GetCoverageRequest>) -> Answer<GetCoverageResponse> {
        let deadline = wait_until(request.metadata());
        let (caller, GetCoverageRequest { name, last_seconds }) = split_request(request)?;
        let last = (last_seconds > 0).then(|| Duration::from_secs(last_seconds));
        let periods = self.coverage(&caller, &name, last, deadline).await?;
        Ok(Response::new(GetCoverageResponse { periods: periods.into_iter().map(period).collect() }))
    }

    async fn backfill_connector(
        &self,
        request: Request<BackfillConnectorRequest>,
    ) -> Answer<BackfillConnectorResponse> {
        let deadline = wait_until(request.metadata());
        let (caller, BackfillConnectorRequest { name, start_time, end_time }) = split_request(request)?;
        let period_ms = start_time.and_then(unix_ms).zip(end_time.and_then(unix_ms));
        let counts = self.backfill(&caller, &name, period_ms, deadline).await?;
        Ok(Response::new(BackfillConnectorResponse { fetched: counts.fetched, written: counts.written }))
    }
}

/// Returns `None` for a time before 1970.
fn unix_ms(time: Timestamp) -> Option<u64> {
    let whole_ms = u64::try_from(time.seconds).ok()?.saturating_mul(1_000);
    Some(whole_ms.saturating_add(u64::try_from(time.nanos).ok()? / 1_000_000))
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
