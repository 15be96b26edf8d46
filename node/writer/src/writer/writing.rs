//! Builds batches and handles the results of writing them.

use std::collections::{BTreeMap, BTreeSet};

use super::{Writer, WriterProducerState};
use crate::{
    StreamId,
    io::{CommittedBatch, Now, Remedy, StreamBatch, WriterFailure, WriterOutput},
    writer::batch_limit::SentBatch,
    writer::commit_interval::TransactionLoad,
};

/// Limit of one transaction, besides the one on its bytes; the rest waits for the next.
const BATCH_RECORDS_MAX: usize = 10_000;
/// Record and byte limits of a quarantined stream's trial batch. Small, because the other streams wait for it.
const TRIAL_RECORDS_MAX: usize = 100;
const TRIAL_BYTES_MAX: usize = 256 * 1024;

impl Writer {
    pub(super) fn flush(&mut self, now: Now) {
        if self.producer != WriterProducerState::Idle {
            return;
        }
        if self.excluded.any_needs_reinit() && !self.is_draining {
            self.close_producer();
            return self.reopen();
        }
        let (batch, bytes_max) = match self.excluded.next(!self.ready.is_empty()) {
            Some(id) => (self.take_trial_batch(id, now), self.batch_limit.bytes().min(TRIAL_BYTES_MAX)),
            None => (self.take_shared_batch(now), self.batch_limit.bytes()),
        };
        let is_full = self.write(batch, bytes_max, now);
        let interval_us = self.asked_interval_us.unwrap_or(self.interval.us());
        // A pause makes the next transaction larger. If this one is full, a pause would only grow the backlog.
        self.next_flush_us = if is_full { now.us } else { next_flush_after(self.next_flush_us, now.us, interval_us) };
    }

    fn take_shared_batch(&mut self, now: Now) -> Vec<StreamId> {
        // Uncommitted batches are retried first: they already filled a transaction.
        let is_uncommitted = |id: &StreamId| self.streams.get(id).is_some_and(|stream| stream.has_uncommitted_batch());
        let again: Vec<StreamId> = self.ready.iter().copied().filter(is_uncommitted).collect();
        if !again.is_empty() {
            return again;
        }
        let ready: Vec<(StreamId, usize)> =
            self.ready.iter().filter_map(|id| Some((*id, self.streams.get(id)?.ready_records()))).collect();
        let shares = shares(&ready.iter().map(|(_, records)| *records).collect::<Vec<_>>(), BATCH_RECORDS_MAX);
        let bytes_max = self.batch_limit.bytes() / ready.len().max(1);
        let mut batch = Vec::new();
        for ((id, _), records_max) in ready.into_iter().zip(shares) {
            self.with(id, now, |stream, _| {
                if stream.take_batch(records_max, bytes_max, now) {
                    batch.push(id);
                }
            });
        }
        batch
    }

    /// Takes a quarantined stream's trial batch.
    fn take_trial_batch(&mut self, id: StreamId, now: Now) -> Vec<StreamId> {
        if self.held.contains(&id) {
            self.excluded.expect(id);
            return Vec::new();
        }
        let mut has_batch = false;
        self.with(id, now, |stream, _| {
            has_batch = stream.has_uncommitted_batch() || stream.take_batch(TRIAL_RECORDS_MAX, TRIAL_BYTES_MAX, now)
        });
        if !has_batch {
            // All its records were dropped meanwhile, so there is nothing to try.
            self.rejoin_shared_batches(id, now);
        }
        has_batch.then_some(id).into_iter().collect()
    }

    /// Hands these streams' in-flight records to the producer, for the first time or as a retry, up to `bytes_max`.
    /// Returns whether they have more to write.
    fn write(&mut self, streams: Vec<StreamId>, bytes_max: usize, now: Now) -> bool {
        let times = &self.timestamps;
        let stamp = |own_ms| times.stamp(own_ms, now.wall_ms(), now.ms());
        let bytes_max = bytes_max / streams.len().max(1);
        let mut sent = SentBatch::default();
        let records = streams.iter().filter_map(|id| self.streams.get_mut(id)?.send(bytes_max, stamp, &mut sent, now));
        let records: Vec<StreamBatch> = records.collect();
        if !records.is_empty() {
            self.in_flight = streams;
            self.sent = sent;
            self.producer = WriterProducerState::Writing;
            self.outputs.push(WriterOutput::Write(records));
        }
        sent.is_full
    }

    pub(super) fn written(&mut self, result: Result<CommittedBatch, WriterFailure>, now: Now) {
        if self.producer != WriterProducerState::Writing {
            return;
        }
        let in_flight = std::mem::take(&mut self.in_flight);
        match result {
            Ok(committed) => self.committed(in_flight, &committed, now),
            Err(failure) => self.not_written(in_flight, failure, now),
        }
    }

    fn committed(&mut self, in_flight: Vec<StreamId>, committed: &CommittedBatch, now: Now) {
        self.producer = WriterProducerState::Idle;
        self.timestamps.accepted(committed.timestamp_ms_max, now.ms());
        self.interval.committed(self.load(committed), committed.took_us + committed.settled_us, now.us);
        self.batch_limit.committed(self.sent, committed.took_us, now.ms());
        let next_offsets: BTreeMap<StreamId, &[(i32, i64)]> =
            committed.next_offsets.iter().map(|(id, offsets)| (*id, offsets.as_slice())).collect();
        for id in in_flight {
            if self.excluded.is_on_trial(id) {
                self.excluded.remove(id);
            }
            let offsets = next_offsets.get(&id).copied().unwrap_or_default();
            let unwritten =
                committed.unwritten.iter().find(|(stream, _)| *stream == id).map(|(_, unwritten)| unwritten);
            self.with(id, now, |stream, _| stream.committed(offsets, committed, unwritten, now));
        }
        if committed.recycle {
            self.close_producer();
            self.lost(Remedy::Reopen, now);
        }
    }

    /// Returns the load of a transaction. A partition shared by several streams counts once.
    fn load(&self, committed: &CommittedBatch) -> TransactionLoad {
        let written_to = committed.next_offsets.iter().flat_map(|(id, offsets)| {
            let topic = self.streams.get(id).map(|stream| stream.topic());
            offsets.iter().map(move |(partition, _)| (topic, partition))
        });
        let partitions = written_to.collect::<BTreeSet<_>>().len();
        let rates = self.streams.values().map(|stream| (stream.reporter.report().records_per_second, stream.topic()));
        let (rates, topics): (Vec<f64>, BTreeSet<&str>) = rates.filter(|(rate, _)| *rate >= 1.0).unzip();
        let records_per_second = rates.iter().sum();
        TransactionLoad {
            streams: rates.len(),
            topics: topics.len(),
            records_per_second,
            partitions,
            records: self.sent.records,
        }
    }

    /// Handles a failed write. If the transaction was aborted, the streams not at fault retry with the same producer.
    /// Otherwise (a fence or a timeout) the outcome is unknown: a new producer's init settles it, the assignment check
    /// shows whether this node may continue, and each stream's tail shows whether its records are in the topic.
    fn not_written(&mut self, in_flight: Vec<StreamId>, failure: WriterFailure, now: Now) {
        let remedy = self.remedy(&failure, now);
        let failure = WriterFailure { remedy, ..failure };
        let is_cured = matches!(remedy, Remedy::LeaveOut { .. } | Remedy::Restamp);
        if matches!(remedy, Remedy::Wait | Remedy::Reopen) && failure.at_fault.is_empty() {
            self.batch_limit.failed(self.sent);
        }
        if !matches!(remedy, Remedy::Reopen | Remedy::Follow | Remedy::Fenced) {
            in_flight.iter().for_each(|id| self.with(*id, now, |stream, _| stream.write_aborted()));
        }
        // In a trial batch, only the stream on trial can be at fault.
        let own = |id: &StreamId| failure.at_fault.iter().find(|(stream, _)| stream == id).map(|(_, own)| own);
        let is_at_fault = |id: &StreamId| !is_cured && (self.excluded.is_on_trial(*id) || own(id).is_some());
        let (at_fault, others): (Vec<StreamId>, Vec<StreamId>) = in_flight.into_iter().partition(is_at_fault);
        // The failure may last indefinitely, and a draining writer does not wait for it.
        let is_given_up = self.is_draining && !is_cured && at_fault.is_empty();
        if failure.undone && !is_given_up {
            self.producer = WriterProducerState::Idle;
            self.next_flush_us = now.us;
            if !is_cured && at_fault.is_empty() {
                self.next_flush_us = self.backoff.lost(remedy, now.ms(), self.random.unit()) * 1_000;
            }
        } else {
            self.close_producer();
        }
        // No event for a stream that merely has to retry because of another stream's fault.
        let is_reported = !failure.undone || at_fault.is_empty() && !is_cured;
        for id in others {
            self.with(id, now, |stream, _| stream.write_failed(&failure, is_reported, now));
            if self.excluded.is_on_trial(id) {
                self.excluded.admit(id);
            }
        }
        let has_others = self.has_others();
        for id in &at_fault {
            let own = own(id).map(|own| match own.remedy {
                // New timestamps have already been tried, without success.
                Remedy::Restamp => WriterFailure { remedy, ..own.clone() },
                _ => own.clone(),
            });
            self.quarantine(*id, own.as_ref().unwrap_or(&failure), now);
        }
        if self.producer == WriterProducerState::None {
            // The other streams do not wait for a quarantined one; its own backoff keeps this rare.
            if has_others && !at_fault.is_empty() { self.reopen() } else { self.lost(remedy, now) }
        }
    }

    /// Returns the remedy for a failure, and applies it if it concerns records (restamping or skipping).
    fn remedy(&mut self, failure: &WriterFailure, now: Now) -> Remedy {
        match failure.remedy {
            // New timestamps did not help, so the records are rejected for another reason, and a retry would fail too.
            Remedy::Restamp if !self.timestamps.refused(now.ms()) => Remedy::Operator,
            Remedy::LeaveOut { .. } => {
                let mut refused: BTreeMap<StreamId, BTreeSet<u64>> = BTreeMap::new();
                for remedy in failure.at_fault.iter().map(|(_, own)| own.remedy).chain([failure.remedy]) {
                    if let Remedy::LeaveOut { stream, sequence } = remedy {
                        refused.entry(stream).or_default().insert(sequence);
                    }
                }
                let mut is_known = false;
                for (id, sequences) in refused {
                    self.with(id, now, |stream, _| is_known |= stream.skip_records(&sequences));
                }
                if is_known { failure.remedy } else { Remedy::Wait }
            }
            remedy => remedy,
        }
    }

    /// Closes the producer and cancels all work that depends on it.
    pub(super) fn close_producer(&mut self) {
        self.producer = WriterProducerState::None;
        self.excluded.start_over();
        self.outputs.push(WriterOutput::Close);
    }
}

/// Divides `space` records among streams, given how many each has ready (max-min fairness). A stream that needs less
/// than an even share gets all it needs and leaves the rest, so a busy feed slows no other. Each gets at least one.
fn shares(ready: &[usize], space: usize) -> Vec<usize> {
    let mut order: Vec<usize> = (0..ready.len()).collect();
    order.sort_unstable_by_key(|position| ready[*position]);
    let mut left = space;
    let mut shares = vec![0; ready.len()];
    for (taken, position) in order.into_iter().enumerate() {
        let even = left / (ready.len() - taken);
        shares[position] = ready[position].min(even).max(1);
        left = left.saturating_sub(shares[position]);
    }
    shares
}

/// Returns when the next batch is due, after one that was due at `due` and is taken `now`, in microseconds. The
/// runtime's timer fires up to a millisecond late; keeping the schedule avoids drift, and a missed slot is not made up
/// for.
fn next_flush_after(due: u64, now: u64, interval: u64) -> u64 {
    if now.saturating_sub(due) < interval { due + interval } else { now + interval }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_schedule_does_not_drift_and_a_missed_slot_is_not_made_up_for() {
        let after = |late_ms: u64| next_flush_after(1_000_000, 1_000_000 + late_ms * 1_000, 10_000) - 1_000_000;
        assert_eq!([0, 1, 9].map(after), [10_000; 3]);
        assert_eq!([10, 5_000].map(after), [20_000, 5_010_000]);
    }

    #[test]
    fn a_busy_stream_gets_only_what_the_others_leave() {
        assert_eq!(shares(&[50_000], 10_000), [10_000]);
        assert_eq!(shares(&[50_000, 3, 20], 10_000), [9_977, 3, 20]);
        assert_eq!(shares(&[50_000, 3, 60_000, 4_000], 10_000), [3_332, 3, 3_333, 3_332]);
        assert_eq!(shares(&[5; 4], 2), [1; 4], "every stream makes progress, however many there are");
        assert_eq!(shares(&[], 10_000), [] as [usize; 0]);
    }
}
