//! The actor's state for carrying one stream's ledger into its topics: the gaps that each partition's records carry, and
//! when an idle stream next says how far it is complete.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use twinfeed_kafka::{coverage::GapLog, kafka::StreamLedger};
use twinfeed_writer::completeness::BatchCompleteness;

pub(super) struct TopicLedger {
    /// Shared with the write in flight, and changed only between writes.
    gaps: Arc<GapLog>,
    /// The write in flight has the header fields of the ledger.
    is_carried: bool,
    /// When a record was last committed, or a notice requested.
    idle_since: Instant,
    /// No write has succeeded since the last notice was requested.
    is_notice_pending: bool,
}

impl TopicLedger {
    pub(super) fn new(now: Instant) -> Self {
        Self { gaps: Arc::default(), is_carried: false, idle_since: now, is_notice_pending: false }
    }

    /// Notes a write, and returns the ledger for its records if they may carry one. Otherwise its gaps stay unwritten.
    pub(super) fn write(&mut self, epoch: u64, batch: &BatchCompleteness, may_carry: bool) -> Option<StreamLedger> {
        self.is_carried = may_carry;
        if !self.gaps.is_current(epoch, batch.gap_count) {
            Arc::make_mut(&mut self.gaps).add(epoch, batch.gap_count, &batch.new_gaps);
        }
        if self.gaps.symbol_gaps != batch.symbol_gaps {
            Arc::make_mut(&mut self.gaps).symbol_gaps = batch.symbol_gaps;
        }
        may_carry.then(|| StreamLedger {
            complete_through_ms: batch.complete_through_ms,
            gap_count: batch.gap_count,
            gaps: Arc::clone(&self.gaps),
        })
    }

    /// Notes that the last write has committed records in these partitions, which may be none.
    pub(super) fn committed(&mut self, partitions: impl Iterator<Item = i32>, now: Instant) {
        self.is_notice_pending = false;
        for partition in partitions {
            self.idle_since = now;
            if self.is_carried && !self.gaps.unwritten_entries(partition).is_empty() {
                Arc::make_mut(&mut self.gaps).committed(partition);
            }
        }
    }

    /// Notes that the stream has another topic, which carries no gap yet. A write in flight goes to the former one.
    pub(super) fn topic_changed(&mut self) {
        self.is_carried = false;
        Arc::make_mut(&mut self.gaps).forget_partitions();
    }

    /// Returns whether to request a notice now. Notices do not pile up behind records that wait for Kafka.
    pub(super) fn take_notice_turn(&mut self, interval: Duration, has_waiting_records: bool, now: Instant) -> bool {
        let is_blocked = self.is_notice_pending && has_waiting_records;
        if is_blocked || now.duration_since(self.idle_since) < interval {
            return false;
        }
        self.idle_since = now;
        self.is_notice_pending = true;
        true
    }
}

#[cfg(test)]
mod tests {
    use twinfeed_writer::completeness::{GapCause, ReportedGap};

    use super::*;

    /// Writes a batch of an epoch with one gap, and returns how many entries partition 0 would list.
    fn write(ledger: &mut TopicLedger, is_gap_new: bool, may_carry: bool) -> Option<usize> {
        let mut batch = BatchCompleteness::default();
        batch.gap_count = 1;
        batch.new_gaps.extend(is_gap_new.then(|| ReportedGap::new(1, 2, GapCause::NotSubscribed)));
        ledger.write(7, &batch, may_carry).map(|ledger| ledger.gaps.unwritten_entries(0).len())
    }

    #[test]
    fn a_gap_is_listed_until_a_record_that_carries_it_is_committed() {
        let now = Instant::now();
        let mut ledger = TopicLedger::new(now);
        assert_eq!(write(&mut ledger, true, false), None, "the cluster version is too low");
        ledger.committed([0].into_iter(), now);
        assert_eq!(write(&mut ledger, false, true), Some(1));
        assert_eq!(write(&mut ledger, false, true), Some(1), "the write was aborted");
        ledger.committed([].into_iter(), now);
        assert_eq!(write(&mut ledger, false, true), Some(1), "all messages were filtered");
        ledger.committed([0].into_iter(), now);
        assert_eq!(write(&mut ledger, false, true), Some(0));
        ledger.topic_changed();
        ledger.committed([0].into_iter(), now);
        assert_eq!(write(&mut ledger, false, true), Some(1), "the last write went to the former topic");
    }

    #[test]
    fn a_notice_is_due_after_an_interval_without_a_record_unless_the_last_one_still_waits() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let interval = Duration::from_secs(10);
        let mut ledger = TopicLedger::new(start);
        ledger.committed([0].into_iter(), at(5));
        assert!(!ledger.take_notice_turn(interval, false, at(14)));
        assert!(ledger.take_notice_turn(interval, false, at(15)));
        assert!(!ledger.take_notice_turn(interval, false, at(16)));
        assert!(!ledger.take_notice_turn(interval, true, at(60)));
        assert!(ledger.take_notice_turn(interval, false, at(60)));
    }
}
