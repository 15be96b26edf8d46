//! `twinfeed.admin.v1.CoverageService`.

use std::time::Duration;

use prost_types::Timestamp;
use tonic::{Request, Response};
use twinfeed_kafka::{checkpoints::CoverageRow, coverage::PeriodState};
use twinfeed_proto::admin::{
    BackfillConnectorRequest, BackfillConnectorResponse, CoveragePeriod, GetCoverageRequest, GetCoverageResponse,
    RecordPosition, coverage_period::State, coverage_service_server::CoverageService,
};

use super::{Answer, convert::timestamp, deadline::wait_until, split_request};
use crate::admin::{Admin, CoverageWindow, Error};

#[tonic::async_trait]
impl CoverageService for Admin {
    async fn get_coverage(&self, request: Request<GetCoverageRequest>) -> Answer<GetCoverageResponse> {
        let deadline = wait_until(request.metadata());
        let (caller, request) = split_request(request)?;
        let (window, coverage) = self.coverage(&caller, &request.name, window(&request)?, deadline).await?;
        Ok(Response::new(GetCoverageResponse {
            periods: coverage.rows.into_iter().map(period).collect(),
            start_time: timestamp(window.start),
            end_time: timestamp(window.end),
            checkpoint_problem: coverage.checkpoint_problem.unwrap_or_default(),
        }))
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

fn window(request: &GetCoverageRequest) -> Result<CoverageWindow, Error> {
    let read = |field, time: Option<Timestamp>| {
        time.map(|time| unix_ms(time).ok_or_else(|| Error::invalid_field(field, "must not be before 1970"))).transpose()
    };
    let last = (request.last_seconds > 0).then(|| Duration::from_secs(request.last_seconds));
    match (read("start_time", request.start_time)?, read("end_time", request.end_time)?, last) {
        (None, None, last) => Ok(CoverageWindow::Last(last)),
        (Some(from_ms), to_ms, None) => Ok(CoverageWindow::Between { from_ms, to_ms }),
        (None, Some(_), _) => Err(Error::invalid_field("start_time", "is required with end_time")),
        (Some(_), _, Some(_)) => Err(Error::invalid_field("last_seconds", "must be 0 with start_time")),
    }
}

/// Returns `None` for a time before 1970.
fn unix_ms(time: Timestamp) -> Option<u64> {
    let whole_ms = u64::try_from(time.seconds).ok()?.saturating_mul(1_000);
    Some(whole_ms.saturating_add(u64::try_from(time.nanos).ok()? / 1_000_000))
}

fn period(period: CoverageRow) -> CoveragePeriod {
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
        ongoing: period.is_open,
        symbols: period.symbols.into_iter().collect(),
        covers: period.covers,
        has_books: period.has_books,
        books_valid_time: period.books_valid_ms.and_then(timestamp),
        problem: period.problem,
        written: period.written,
        expired: period.is_expired,
        unknown_reason: period.unknown.map(|reason| reason.name().to_owned()).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_has_either_a_length_or_bounds() {
        let read = |last_seconds, start: Option<i64>, end: Option<i64>| {
            let [start_time, end_time] = [start, end].map(|time| time.map(|seconds| Timestamp { seconds, nanos: 0 }));
            window(&GetCoverageRequest { name: String::new(), last_seconds, start_time, end_time }).ok()
        };
        assert!(matches!(read(0, None, None), Some(CoverageWindow::Last(None))));
        assert!(matches!(
            read(0, Some(1), Some(2)),
            Some(CoverageWindow::Between { from_ms: 1_000, to_ms: Some(2_000) })
        ));
        for refused in
            [read(5, Some(1), None), read(0, None, Some(2)), read(0, Some(-1), None), read(0, Some(1), Some(-1))]
        {
            assert!(refused.is_none(), "{refused:?}");
        }
    }
}
