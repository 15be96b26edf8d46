//! The fenced transactional producer of a writer. `handle` is its interface, `serving` its thread, and `client` one
//! librdkafka producer. `opening` initialises it, and `diagnosis` finds the cause of a failed write.

mod batch;
mod client;
mod committer;
mod diagnosis;
mod handle;
mod init_permits;
mod leadership;
mod ledger;
mod markers;
mod opening;
mod outcome;
mod preparation;
mod serving;
mod steps;
mod transaction;
mod visibility;

pub use batch::Batch;
pub use handle::{FencedProducer, WarmProducer};
pub use init_permits::{InitCause, InitPermit, InitPermits};
pub use ledger::{Ledgers, StreamLedger};
pub use outcome::{Committed, FlaggedRecord, WriteOutcome};
pub(super) use steps::{AbortError, abort_transaction, flush_within, spawn_polling};
pub(super) use visibility::{CLEARS_MAX, PartitionSpan, is_open_before, poll_stable_offsets, settle, wait_for_markers};
