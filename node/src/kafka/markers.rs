//! What the last stable offset says of a transaction, and why anybody asks. Pure.
//!
//! EndTxn is answered once the coordinator has logged its decision; the markers that make it true in the partitions follow.
//! A partition that has no leader at that moment is taken for deleted: its marker is skipped, the transaction counts as
//! complete, and the records stay open (TransactionMarkerChannelManager.addTxnMarkersToBrokerQueue; met with Kafka 4.3.0
//! when its only broker is killed between decision and marker). The producer id's *next* marker there decides about them,
//! whatever it says: a commit commits them with its own records, an abort undoes a commit that was answered. An init sees
//! nothing of it, and a reader's tail ends before them. Hence two rules (docs/adr/0007):
//!
//! - A write is done when the last stable offset has passed its records, not when its commit is answered. So nothing is
//!   released that an abort could still undo.
//! - Before its first commit a producer looks whether something is open before its own records, and if so aborts: that
//!   closes what its predecessor left open, of which nothing was released, by the first rule.

use std::{
    ops::{Range, RangeInclusive},
    time::{Duration, Instant},
};

/// A marker that is not there for so long is taken for a forgotten one, where Kafka is at ease.
pub(super) const PATIENCE_MIN: Duration = Duration::from_secs(5);
/// Where markers have taken long lately, for so many times as long.
const PATIENCE_TIMES: u32 = 3;
/// How long the slowest markers are remembered.
const REMEMBERED: Duration = Duration::from_secs(60);

/// Where the last stable offset stands, seen from a committed transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sight {
    /// Behind its records: the marker is there.
    Closed,
    /// At its records: the marker is not there yet, or never will be.
    Open,
    /// Before its records: somebody else's transaction is open there, and hides them whether they are closed or not.
    Hidden,
}

impl Sight {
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

/// How long markers take at a Kafka, as all writers of a node see it. While it creates a thousand topics, markers take seconds: a
/// writer that took them for forgotten would open another producer, and Kafka would have even more to do.
#[derive(Debug, Default)]
pub(super) struct Pace {
    slowest: Option<(Duration, Instant)>,
}

impl Pace {
    pub(super) fn took(&mut self, took: Duration, now: Instant) {
        if self.lately(now) <= took {
            self.slowest = Some((took, now));
        }
    }

    /// How long to wait for markers, or for what takes no longer than they do: within these bounds.
    pub(super) fn patience(&self, bounds: RangeInclusive<Duration>, now: Instant) -> Duration {
        (self.lately(now) * PATIENCE_TIMES).clamp(*bounds.start(), *bounds.end())
    }

    fn lately(&self, now: Instant) -> Duration {
        let slowest = self.slowest.filter(|(_, at)| now.saturating_duration_since(*at) < REMEMBERED);
        slowest.map_or(Duration::ZERO, |(took, _)| took)
    }
}

/// Adds an offset to the span of a transaction's records in a partition; one without records is empty.
pub(super) fn widen(span: &mut Range<i64>, offset: i64) {
    *span = if span.is_empty() { offset..offset + 1 } else { span.start.min(offset)..span.end.max(offset + 1) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_open_only_where_the_stable_offset_stands_within_it() {
        let sights = [19, 20, 29, 30, 31].map(|stable| Sight::of(&(20..30), stable));
        assert_eq!(sights, [Sight::Hidden, Sight::Open, Sight::Open, Sight::Closed, Sight::Closed]);
    }

    #[test]
    fn a_kafka_that_was_slow_lately_gets_more_time_but_not_for_ever() {
        let (mut pace, began, max) = (Pace::default(), Instant::now(), Duration::from_secs(13));
        let at = |seconds| began + Duration::from_secs(seconds);
        assert_eq!(pace.patience(PATIENCE_MIN..=max, at(0)), PATIENCE_MIN);
        pace.took(Duration::from_secs(4), at(0));
        pace.took(Duration::from_millis(2), at(10));
        assert_eq!(pace.patience(PATIENCE_MIN..=max, at(59)), Duration::from_secs(12), "the slowest counts");
        pace.took(Duration::from_secs(9), at(59));
        assert_eq!(pace.patience(PATIENCE_MIN..=max, at(59)), max);
        assert_eq!(pace.patience(PATIENCE_MIN..=max, at(119)), PATIENCE_MIN);
    }

    #[test]
    fn a_span_holds_all_offsets_in_whatever_order_they_are_reported() {
        let mut span = 0..0;
        [7, 5, 6].into_iter().for_each(|offset| widen(&mut span, offset));
        assert_eq!(span, 5..8);
    }
}
