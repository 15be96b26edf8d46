//! Fills a stream's gaps from the provider's archive (docs/backfill.md, docs/adr/0046).
//!
//! The topic is the only state: it lists the open gaps and shows which messages are missing, so any owner can continue
//! where another one stopped. `job` runs on the owner and does the I/O. `open_gaps` decides which gaps are due, `numbers`
//! finds the missing sequence numbers of a period, and `comparison` leaves out what the topic has.

mod comparison;
mod fetching;
mod job;
mod numbers;
mod open_gaps;
mod topics;

pub(super) use job::{FillJob, StreamRequest};
pub(super) use open_gaps::OpenGaps;
pub(super) use topics::Topics;

/// A period in Unix milliseconds, including both ends.
type Period = std::ops::RangeInclusive<u64>;
