//! Passes the ledger between the writer and the topics.

use std::time::Instant;

use twinfeed_kafka::kafka::{Committed, Ledgers};
use twinfeed_model::ids::StreamId;
use twinfeed_writer::{StreamBatch, TopicEvidence, WriterInput};

use super::WriterActor;

impl WriterActor {
    /// Returns the ledgers for the records of the write that the writer has just ordered.
    pub(super) fn ledgers(&mut self, batches: &[StreamBatch]) -> Ledgers {
        let may_carry = self.cluster_version.has_ledger();
        let mut ledgers = Ledgers::new();
        for StreamBatch { records, completeness } in batches {
            let Some(record) = records.first() else { continue };
            let ledger = self.stream_table.ledger(StreamId(record.stream));
            let ledger = ledger.and_then(|it| it.write(record.epoch, completeness, may_carry));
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

    pub(super) fn pass_evidence(&mut self, evidence: Vec<(StreamId, TopicEvidence)>) {
        for (stream, found) in evidence {
            self.step(WriterInput::Evidence { stream, found: Box::new(found) });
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
            self.step(WriterInput::AnnounceCompleteness(stream));
        }
    }
}
