//! Passes the ledger between the writer and the topics.

use std::time::Instant;

use twinfeed_kafka::kafka::{Batch, Committed, Ledgers};
use twinfeed_model::ids::StreamId;
use twinfeed_writer::Fact;

use super::WriterActor;
use crate::pipeline::tails::CompleteThrough;

impl WriterActor {
    /// Returns the ledgers for the records of the write that the writer has just ordered.
    pub(super) fn ledgers(&mut self, batches: &[Batch]) -> Ledgers {
        let may_carry = self.cluster_version.has_ledger();
        let mut ledgers = Ledgers::new();
        for record in batches.iter().filter_map(|batch| batch.records.first()) {
            let stream = StreamId(record.stream);
            self.archive_notes_write(stream);
            let completeness = self.writer.batch_completeness(stream);
            let ledger =
                self.stream_table.ledger(stream).and_then(|it| it.write(record.epoch, completeness, may_carry));
            ledgers.extend(ledger.map(|ledger| (record.stream, ledger)));
        }
        ledgers
    }

    /// Notes the partitions that a transaction has written to.
    pub(super) fn ledgers_committed(&mut self, committed: &Committed) {
        let now = Instant::now();
        let written = committed.next_offsets.iter().map(|(stream, offsets)| (*stream, offsets.as_slice()));
        let filtered = committed.unwritten.iter().map(|(stream, _)| (*stream, &[][..]));
        for (stream, offsets) in written.chain(filtered) {
            if let Some(ledger) = self.stream_table.ledger(StreamId(stream)) {
                ledger.committed(offsets.iter().map(|(partition, _)| *partition), now);
            }
        }
    }

    /// Tells the writer how far a lookup has found its streams complete. It must precede the lookup's result.
    pub(super) fn topics_complete_through(&mut self, complete_through: CompleteThrough) {
        for (stream, at_ms) in complete_through {
            self.learn(Fact::TopicCompleteThrough { stream, at_ms });
        }
    }

    /// Lets a stream that has been idle for its interval write a notice to its gap topic.
    pub(super) fn announce_if_idle(&mut self, stream: StreamId) {
        let Some(interval) = self.stream_table.setup(stream).and_then(|setup| setup.policy.heartbeat_interval) else {
            return;
        };
        let is_known = self.writer.complete_through_ms(stream).is_some();
        let has_waiting_records = self.writer.report(stream).is_some_and(|report| report.unacked_records > 0);
        let Some(ledger) = self.stream_table.ledger(stream).filter(|_| is_known) else { return };
        if ledger.take_notice_turn(interval, has_waiting_records, Instant::now()) {
            self.learn(Fact::AnnounceCompleteness(stream));
        }
    }
}
