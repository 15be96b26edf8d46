//! The periods of a stream's timeline, as the page reads them.

use std::collections::BTreeSet;

use serde::Serialize;
use twinfeed_kafka::{checkpoints::CoverageRow, coverage::PeriodState};

#[derive(Debug, Serialize)]
pub(super) struct TimelinePeriod {
    state: &'static str,
    from_ms: u64,
    to_ms: u64,
    cause: String,
    ongoing: bool,
    symbols: BTreeSet<String>,
    covers: String,
    has_books: bool,
    books_valid_ms: Option<u64>,
    problem: String,
    written: u64,
    expired: bool,
    unknown_reason: &'static str,
}

impl TimelinePeriod {
    pub(super) fn of(period: CoverageRow) -> Self {
        let state = match period.state {
            PeriodState::Complete => "complete",
            PeriodState::Gap { is_filled: false, .. } => "gap",
            PeriodState::Gap { is_filled: true, .. } => "filled",
            PeriodState::Unknown => "unknown",
        };
        Self {
            state,
            from_ms: period.from_ms,
            to_ms: period.to_ms,
            cause: period.state.cause_name(),
            ongoing: period.is_open,
            symbols: period.symbols,
            covers: period.covers,
            has_books: period.has_books,
            books_valid_ms: period.books_valid_ms,
            problem: period.problem,
            written: period.written,
            expired: period.is_expired,
            unknown_reason: period.unknown.map_or("", |reason| reason.name()),
        }
    }
}
