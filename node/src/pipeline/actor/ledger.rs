//! Passes the ledger between the writer and the topics.

use std::time::Instant;

use twinfeed_kafka::{
    kafka::{Batch, Committed, Ledgers},
    records::event_time,
};
use twinfeed_model::ids::StreamId;
use twinfeed_writer::{Fact, feed_lag::EventTimeReader};

use super::WriterActor;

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

    pub(super) fn learn_all(&mut self, facts: Vec<Fact>) {
        facts.into_iter().for_each(|fact| self.learn(fact));
    }

    /// Tells the writer how to read the own times of a stream's messages.
    pub(super) fn learn_event_times(&mut self, stream: StreamId) {
        let field = self.stream_table.setup(stream).and_then(|setup| setup.recipe.as_ref()?.timestamp.clone());
        let reader = field
            .map(|field| EventTimeReader::new(move |message| event_time::of_message(&field, message)?.try_into().ok()));
        self.learn(Fact::EventTimes { stream, reader });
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
