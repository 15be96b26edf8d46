//! The periods of a stream's timeline, as the page reads them.

use serde::Serialize;
use twinfeed_kafka::coverage::{Period, PeriodState};

#[derive(Debug, Serialize)]
pub(super) struct TimelinePeriod {
    state: &'static str,
    from_ms: u64,
    to_ms: u64,
    cause: String,
}

impl TimelinePeriod {
    pub(super) fn of(period: &Period) -> Self {
        let state = match period.state {
            PeriodState::Complete => "complete",
            PeriodState::Gap { is_filled: false, .. } => "gap",
            PeriodState::Gap { is_filled: true, .. } => "filled",
            PeriodState::Unknown => "unknown",
        };
        Self { state, from_ms: period.from_ms, to_ms: period.to_ms, cause: period.state.cause_name() }
    }
}
