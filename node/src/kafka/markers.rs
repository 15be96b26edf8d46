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

use std::{
    ops::{Range, RangeInclusive},
    time::{Duration, Instant},
};

/// Time after which a missing marker is assumed skipped, when Kafka is not overloaded.
pub(super) const MARKER_TIMEOUT_MIN: Duration = Duration::from_secs(5);
/// If markers have been slow recently, the timeout is this multiple of the slowest.
const MARKER_TIMEOUT_FACTOR: u32 = 3;
/// How long the slowest markers are remembered.
const REMEMBERED: Duration = Duration::from_secs(60);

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

/// Recent marker latency, as observed by all writers of a node. While Kafka creates a thousand topics, markers take
/// seconds. A writer that assumed them skipped would open another producer and add to the load.
#[derive(Debug, Default)]
pub(super) struct MarkerLatency {
    slowest: Option<(Duration, Instant)>,
}

impl MarkerLatency {
    pub(super) fn took(&mut self, took: Duration, now: Instant) {
        if self.recent_max(now) <= took {
            self.slowest = Some((took, now));
        }
    }

    /// Returns the timeout for markers, or for anything that is no slower than they are, clamped to `bounds`.
    pub(super) fn timeout(&self, bounds: RangeInclusive<Duration>, now: Instant) -> Duration {
        (self.recent_max(now) * MARKER_TIMEOUT_FACTOR).clamp(*bounds.start(), *bounds.end())
    }

    fn recent_max(&self, now: Instant) -> Duration {
        let slowest = self.slowest.filter(|(_, at)| now.saturating_duration_since(*at) < REMEMBERED);
        slowest.map_or(Duration::ZERO, |(took, _)| took)
    }
}

/// Extends the span of a transaction's records in a partition to include `offset`. A span without records is empty.
pub(super) fn widen(span: &mut Range<i64>, offset: i64) {
    *span = if span.is_empty() { offset..offset + 1 } else { span.start.min(offset)..span.end.max(offset + 1) };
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

    #[test]
    fn recent_slow_markers_extend_the_timeout_for_a_limited_time() {
        let (mut pace, began, max) = (MarkerLatency::default(), Instant::now(), Duration::from_secs(13));
        let at = |seconds| began + Duration::from_secs(seconds);
        assert_eq!(pace.timeout(MARKER_TIMEOUT_MIN..=max, at(0)), MARKER_TIMEOUT_MIN);
        pace.took(Duration::from_secs(4), at(0));
        pace.took(Duration::from_millis(2), at(10));
        assert_eq!(pace.timeout(MARKER_TIMEOUT_MIN..=max, at(59)), Duration::from_secs(12), "the slowest counts");
        pace.took(Duration::from_secs(9), at(59));
        assert_eq!(pace.timeout(MARKER_TIMEOUT_MIN..=max, at(59)), max);
        assert_eq!(pace.timeout(MARKER_TIMEOUT_MIN..=max, at(119)), MARKER_TIMEOUT_MIN);
    }

    #[test]
    fn a_span_holds_all_offsets_in_whatever_order_they_are_reported() {
        let mut span = 0..0;
        [7, 5, 6].into_iter().for_each(|offset| widen(&mut span, offset));
        assert_eq!(span, 5..8);
    }
}
