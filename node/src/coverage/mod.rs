//! The ledger of a stream's completeness as its records carry it (docs/coverage.md). Pure.
//!
//! `gap_log` decides which gaps a partition's next record lists. `search` finds those records again without reading a
//! whole partition, and `timeline` turns them into complete periods and gaps.

mod gap_log;
mod search;
mod timeline;

pub(crate) use gap_log::{GAP_HEADER, GapEntry, GapLog};
pub(crate) use search::{LOOK_BACK_MS, LedgerRecord, PartitionHistory, search};
pub(crate) use timeline::{Period, PeriodState, timeline};
