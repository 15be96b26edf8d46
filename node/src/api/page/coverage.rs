//! The periods of a stream's timeline, as the page reads them.

use std::{collections::BTreeSet, time::Duration};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::Instant;
use twinfeed_kafka::{checkpoints::CoverageRow, coverage::PeriodState};

use crate::admin::{Admin, Caller, CoverageWindow, Error};

/// The requested period: from `from_ms`, or else the last `seconds`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct CoverageQuery {
    seconds: Option<u64>,
    from_ms: Option<u64>,
    to_ms: Option<u64>,
    /// The period begins at the stream's creation at the earliest.
    since_creation: bool,
}

pub(super) async fn read(
    admin: &Admin,
    caller: &Caller,
    name: &str,
    query: CoverageQuery,
    deadline: Instant,
) -> Result<Value, Error> {
    let window = match query.from_ms {
        Some(from_ms) => CoverageWindow::Between { from_ms, to_ms: query.to_ms },
        None => CoverageWindow::Last(query.seconds.map(Duration::from_secs)),
    };
    let (bounds, coverage) = admin.coverage(caller, name, window, deadline).await?;
    let created_ms = admin.raft.state().borrow().connectors().get(name).map(|connector| connector.created_at_ms);
    let from_ms = created_ms.filter(|_| query.since_creation).unwrap_or(0).max(bounds.start).min(bounds.end);
    let mut rows = coverage.rows;
    rows.retain_mut(|row| {
        let is_unknown = row.state == PeriodState::Unknown;
        if is_unknown {
            row.from_ms = row.from_ms.max(from_ms);
        }
        !is_unknown || row.from_ms < row.to_ms
    });
    let periods: Vec<_> = rows.into_iter().map(TimelinePeriod::of).collect();
    Ok(
        json!({"from_ms": from_ms, "to_ms": bounds.end, "periods": periods, "checkpoint_problem": coverage.checkpoint_problem}),
    )
}

#[derive(Debug, Serialize)]
struct TimelinePeriod {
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
    fn of(period: CoverageRow) -> Self {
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
