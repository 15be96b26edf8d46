//! An owner's batch in flight: taken from the merge, and written in one transaction or, after a failure, in several.

use std::{collections::BTreeSet, sync::Arc};

use twinfeed_dedup::{Record, TailRecord};

use super::StreamOwner;
use crate::{
    frame::FrameKind, record::OutRecord, settings::FRAME_OVERHEAD_BYTES, stream::payload::Payload,
    writer::batch_limit::SentBatch,
};

impl StreamOwner {
    /// Takes the next batch, within the record and byte limits, and marks it as in flight. Returns the records that
    /// were skipped as too large for Kafka, or `None` if nothing is ready.
    pub(crate) fn take_batch(&mut self, records_max: usize, bytes_max: usize, now_ms: u64) -> Option<Vec<OutRecord>> {
        let records = self.merge.next_batch(now_ms, records_max, bytes_max)?;
        let mut oversize = Vec::new();
        let mut in_flight = Vec::with_capacity(records.len());
        let is_own = |record: &Record<Payload>| self.own == Some(record.subscription) || record.payload.is_notice;
        for record in records {
            if let Some(order) = self.order.as_mut().filter(|_| !is_own(&record)) {
                match record.subscription {
                    twinfeed_dedup::SubscriptionId::NONE => order.added(&record.payload, now_ms),
                    _ => order.written(&record.payload, now_ms),
                }
            }
            let Payload { bytes, received_at_ns, kind, is_notice } = record.payload;
            let out = OutRecord {
                stream: self.stream.0,
                sub_index: 0,
                epoch: record.id.epoch,
                sequence: record.id.sequence,
                fingerprint: record.fingerprint.as_u128(),
                mode: self.identity.mode(),
                subscription: record.subscription.0,
                index: record.index,
                received_at_ns,
                // Replaced if Kafka rejects it; see `timestamps`.
                timestamp_ms: (received_at_ns / 1_000_000) as i64,
                is_text: kind == FrameKind::Text,
                is_notice,
                payload: bytes,
                converted: None,
            };
            // A record that Kafka rejects would fail its whole transaction.
            if out.payload.len() > self.payload_bytes_max {
                oversize.push(out);
            } else {
                in_flight.push(out);
            }
        }
        self.in_flight = Arc::new(in_flight);
        if let Some(answerable) = &mut self.answerable
            && !self.merge.has_ready()
        {
            answerable.all_taken();
        }
        Some(oversize)
    }

    /// Returns the first records in flight, up to `bytes_max` but at least one, with `stamp` applied to their timestamps.
    /// Adds them to `sent`.
    pub(crate) fn send(
        &mut self,
        bytes_max: usize,
        stamp: impl Fn(i64) -> i64,
        sent: &mut SentBatch,
    ) -> Arc<Vec<OutRecord>> {
        let is_due = |record: &OutRecord| !self.committed_ahead.contains(&record.sequence);
        let mut passed = 0;
        let mut count = 0;
        let mut bytes = 0;
        for record in Arc::make_mut(&mut self.in_flight) {
            if is_due(record) {
                let with_it = bytes + record.payload.len() + FRAME_OVERHEAD_BYTES;
                if count > 0 && with_it > bytes_max {
                    break;
                }
                record.timestamp_ms = stamp(record.timestamp_ms);
                count += 1;
                bytes = with_it;
            }
            passed += 1;
            self.sent_through = record.sequence;
        }
        self.was_aborted = false;
        sent.records += count;
        sent.bytes += bytes;
        sent.is_full |= passed < self.in_flight.len() || self.merge.has_ready();
        if count == self.in_flight.len() {
            return Arc::clone(&self.in_flight);
        }
        Arc::new(self.in_flight[..passed].iter().filter(|record| is_due(record)).cloned().collect())
    }

    /// Returns whether no record waits for Kafka.
    pub(crate) fn has_written_all(&self) -> bool {
        self.in_flight.is_empty() && !self.merge.has_ready()
    }

    /// Returns the records in flight that were last handed to the producer.
    fn sent(&self) -> &[OutRecord] {
        &self.in_flight[..self.in_flight.partition_point(|record| record.sequence <= self.sent_through)]
    }

    /// Notes that the records sent are committed. Only now does a fingerprint count as seen, and a frame as resolved.
    /// Returns the records, for the metrics.
    pub(crate) fn committed(&mut self, next_offsets: impl IntoIterator<Item = (i32, i64)>) -> Arc<Vec<OutRecord>> {
        self.number_messages();
        let mut next_offsets = next_offsets.into_iter().peekable();
        if next_offsets.peek().is_some() {
            // The new offsets are smaller than the known ones if the topic was deleted and recreated.
            Arc::make_mut(&mut self.offsets).extend(next_offsets);
        }
        self.committed_ahead.retain(|sequence| *sequence > self.sent_through);
        let count = self.sent().len();
        let records = if count == self.in_flight.len() {
            self.merge.committed();
            std::mem::take(&mut self.in_flight)
        } else {
            self.merge.committed_up_to(self.sent_through);
            Arc::new(Arc::make_mut(&mut self.in_flight).drain(..count).collect())
        };
        if let Some(answerable) = &mut self.answerable {
            answerable.committed(&records, self.in_flight.is_empty());
        }
        if let Some(commits) = &mut self.recent_commits {
            commits.committed(&records);
        }
        records
    }

    /// Notes as committed what the tail shows of the records that were sent when the producer was lost. Returns those
    /// that are no longer in flight.
    ///
    /// If the commit was requested, a record proves all before it, which compaction may have removed since. If not, the
    /// records were committed by a late copy of an earlier request, and each partition may lack its last ones. Messages
    /// that transforms have filtered look missing too, and are filtered again.
    pub(crate) fn committed_in_tail(&mut self, tail: &[TailRecord]) -> Option<Arc<Vec<OutRecord>>> {
        let (Some(first), Some(last)) = (self.sent().first(), self.sent().last()) else {
            // If Kafka rejected all records of the batch, nothing is left to write.
            return self.in_flight.is_empty().then(|| self.committed([]));
        };
        let epoch = first.epoch;
        let sent = first.sequence..=last.sequence;
        let found = tail.iter().filter(|record| record.id.epoch == epoch && sent.contains(&record.id.sequence));
        let found = found.map(|record| record.id.sequence).filter(|sequence| !self.committed_ahead.contains(sequence));
        let found: Vec<u64> = found.collect();
        let proven = found.iter().copied().max().filter(|_| !self.was_aborted).unwrap_or(0);
        self.committed_ahead.extend(found);
        let is_committed = |sequence: &u64| *sequence <= proven || self.committed_ahead.contains(sequence);
        self.sent_through = self.sent().iter().map(|record| record.sequence).take_while(is_committed).last()?;
        Some(self.committed([]))
    }

    /// Removes these records from the batch in flight.
    pub(crate) fn skip_records(&mut self, sequences: &BTreeSet<u64>) -> Vec<OutRecord> {
        Arc::make_mut(&mut self.in_flight).extract_if(.., |record| sequences.contains(&record.sequence)).collect()
    }
}
