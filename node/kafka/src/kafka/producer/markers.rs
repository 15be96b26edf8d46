//! Infers from the last stable offset whether a transaction's markers are written. Pure.
//!
//! The coordinator answers EndTxn once it has logged its decision, and writes the markers to the partitions afterwards.
//! It treats a partition without a leader at that moment as deleted: the marker is skipped, the transaction counts as
//! complete, and the records stay open (TransactionMarkerChannelManager.addTxnMarkersToBrokerQueue; seen with Kafka
//! 4.3.0 when its only broker is killed between decision and marker). The producer id's *next* marker in that partition
//! then applies to them: a commit commits them with its own records, and an abort undoes an acknowledged commit.
//! Producer initialisation does not notice them, and a reader's tail ends before them. Hence two rules (docs/adr/0007):
//!
//! - A write is done when the last stable offset has passed its records, not when its commit is acknowledged. So nothing
//!   is released that an abort could still undo.
//! - Before its first commit, a producer checks for open records before its own, and aborts if there are any. That closes
//!   what its predecessor left open, none of which was released, by the first rule.

use std::{ops::Range, time::Duration};

/// Time after which a missing marker is assumed skipped, when Kafka is not overloaded.
pub(super) const MARKER_TIMEOUT_MIN: Duration = Duration::from_secs(5);
/// The position of the last stable offset relative to a committed transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MarkerState {
    /// After its records: the marker is written.
    Closed,
    /// Within its records: the marker is not written yet, or never will be.
    Open,
    /// Before its records: another producer's open transaction hides them, whether or not they are closed.
    Hidden,
}

impl MarkerState {
    pub(super) fn of(records: &Range<i64>, stable: i64) -> Self {
        if stable >= records.end {
            Self::Closed
        } else if stable >= records.start {
            Self::Open
        } else {
            Self::Hidden
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_open_only_if_the_stable_offset_is_within_it() {
        let snapshots = [19, 20, 29, 30, 31].map(|stable| MarkerState::of(&(20..30), stable));
        assert_eq!(
            snapshots,
            [MarkerState::Hidden, MarkerState::Open, MarkerState::Open, MarkerState::Closed, MarkerState::Closed]
        );
    }
}
