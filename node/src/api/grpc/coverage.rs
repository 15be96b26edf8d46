//! `twinfeed.admin.v1.CoverageService`.

use std::time::Duration;

use tonic::{Request, Response};
use twinfeed_kafka::checkpoints::CoverageRow;
use twinfeed_proto::admin::{
    BackfillConnectorRequest, BackfillConnectorResponse, CoveragePeriod, ExaminedPeriod, GetCoverageRequest,
    GetCoverageResponse, coverage_service_server::CoverageService,
};

use super::{Answer, convert::unix_ms, deadline::wait_until, history::examined_period, split_request};
use crate::admin::{Admin, CoverageWindow};

#[tonic::async_trait]
impl CoverageService for Admin {
    async fn get_coverage(&self, request: Request<GetCoverageRequest>) -> Answer<GetCoverageResponse> {
        let deadline = wait_until(request.metadata());
        let (caller, GetCoverageRequest { name, last_seconds }) = split_request(request)?;
        let window = CoverageWindow::Last((last_seconds > 0).then(|| Duration::from_secs(last_seconds)));
        let (_, coverage) = self.coverage(&caller, &name, window, deadline).await?;
        Ok(Response::new(GetCoverageResponse { periods: coverage.rows.into_iter().map(period).collect() }))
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

/// Returns a period without its details.
fn period(row: CoverageRow) -> CoveragePeriod {
    let ExaminedPeriod { state, start_time, end_time, cause, positions, .. } = examined_period(row);
    CoveragePeriod { state, start_time, end_time, cause, positions }
}
