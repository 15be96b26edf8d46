//! The ledger of a stream's completeness as its records carry it (docs/coverage.md). Pure.
//!
//! `gap_log` decides which gaps a partition's next record lists. `search` finds those records again without reading a
//! whole partition, and `timeline` turns them into complete periods and gaps.

mod gap_log;
mod search;
mod timeline;

pub use gap_log::GapLog;
pub(crate) use gap_log::{GAP_HEADER, GapEntry};
pub use search::LOOK_BACK_MS;
pub(crate) use search::{LedgerRecord, PartitionHistory, search};
pub use timeline::{Period, PeriodState, open_gaps, timeline};
